//! The integration tests of `nvme/tools`. They are one executable, because linking takes long.

mod check;
mod checkpoints;
mod cleaned;
mod common;
mod copies;
mod files;
mod import;
mod spdk;
mod unreadable;
