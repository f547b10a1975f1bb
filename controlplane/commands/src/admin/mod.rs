//! `pollux topic`, `pollux group`, `pollux cluster`, `pollux user` and `pollux acl`.

pub(crate) mod acl;
pub(crate) mod cluster;
pub(crate) mod context;
pub(crate) mod group;
mod settings;
pub(crate) mod topic;
pub(crate) mod user;

pub use settings::without_unit;
