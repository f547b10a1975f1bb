//! Leads through a migration: the replicas move first, then the votes, and at last the old nodes leave.

pub(crate) mod actions;
pub(crate) mod next;
pub(crate) mod reading;
