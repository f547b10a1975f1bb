//! The state machine of one partition of `__share_group_state`.

pub(crate) mod machine;
mod records;
pub(crate) mod settings;
pub(crate) mod store;
pub(super) mod tasks;
