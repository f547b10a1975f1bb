//! What administrators read and change.

pub(crate) mod acl_selection;
pub(crate) mod acls;
pub(crate) mod auto_creation;
pub(crate) mod batches;
pub(crate) mod drives;
pub(crate) mod elections;
pub(crate) mod features;
pub(crate) mod health;
pub(crate) mod hidden_topics;
pub(crate) mod insight;
pub(crate) mod maintenance;
pub(crate) mod nodes;
pub(crate) mod quorum;
pub(crate) mod quotas;
pub(crate) mod settings;
mod spreading;
mod storage;
pub(crate) mod tier;
pub(crate) mod topic_acls;
pub(crate) mod topic_changes;
pub(crate) mod topics;
pub(crate) mod trimming;
pub(crate) mod users;
pub(crate) mod voters;
