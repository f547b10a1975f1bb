//! Checkpoints: when they are written, and where they lie.

pub(crate) mod checkpoint_storage;
pub(crate) mod checkpointer;
