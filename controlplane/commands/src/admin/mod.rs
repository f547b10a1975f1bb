//! `pollux topic`, `pollux group`, `pollux cluster`, `pollux user`, `pollux acl`, `pollux quota` and `pollux transaction`.

pub(crate) mod acl;
pub(crate) mod cluster;
pub(crate) mod context;
pub(crate) mod group;
pub(crate) mod quota;
mod settings;
pub(crate) mod topic;
pub(crate) mod transaction;
pub(crate) mod user;
