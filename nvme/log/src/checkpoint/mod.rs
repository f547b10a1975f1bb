//! Checkpoints: when they are written, and where they lie (nvme/RECOVERY.md#checkpoints).

pub(crate) mod checkpoint_storage;
pub(crate) mod checkpointer;
pub(crate) mod phase;
pub(crate) mod saved_view;

mod pace;
mod round;
mod visit;
mod writer;
