//! Repairs the partitions that a node refuses.

pub(crate) mod new_index;
pub(crate) mod page_substitutes;
pub(crate) mod repair;
pub(crate) mod unreadable;
