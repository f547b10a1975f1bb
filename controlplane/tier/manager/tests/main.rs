//! The integration tests of `controlplane/tier/manager`.

mod copies;
mod expiry;
mod model_log;
mod records;
mod rig;
mod topic;
