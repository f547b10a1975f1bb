//! The replicas of this node, and when each is surveyed.

mod backlog;
pub(crate) mod replica;
pub(crate) mod surveys;
