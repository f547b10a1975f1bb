//! The integration tests of `controlplane/controller`. They are one executable, because linking takes long.

mod apache;
mod common;
mod cordons;
mod fold;
mod maintenance;
mod million;
mod policy;
mod reads;
