//! What a replica does so that its old segments can move to tiered storage (dataplane/TIERED.md).

pub(crate) mod copy_source;
pub(crate) mod snapshot;
pub(crate) mod steps;
mod survey;
