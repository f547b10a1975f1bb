//! The work that the manager orders from the tier process. Copies and deletions have separate budgets.

pub(crate) mod context;
pub(crate) mod copies;
mod copy_quota;
pub(crate) mod deletions;
mod queue;
