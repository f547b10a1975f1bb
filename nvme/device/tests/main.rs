//! The integration tests of `nvme/device`. They are one executable, because linking takes long.

mod full_systems;
mod loops;
mod lost_writes;
mod opening;
mod spdk_drives;
mod spdk_fake;
mod spdk_target;
mod store_suite;
mod suite;
