//! What a checkpoint is doing, so that a simulation can cut the power in each phase.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckpointPhase {
    /// It writes the pages of a partition's lists that have grown.
    ListPages,
    /// It has a snapshot of a partition, and writes the changed pages of its producers.
    ProducerPages,
    Blobs,
    /// It waits for the writes to the extents to which the blobs refer.
    Extents,
    View,
    Directory,
    /// It waits for all those writes.
    Body,
    BodyFlush,
    RootWrite,
    RootFlush,
}
