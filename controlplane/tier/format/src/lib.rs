//! The objects of a remote segment: their names, Kafka's indexes, and our checksums (controlplane/tier/README.md).
//!
//! This crate does no I/O. Invariant: no input makes a parser panic, or allocate more than a small multiple of its
//! size. Tests: `tests.rs`, with objects that Apache Kafka has written.
#![forbid(unsafe_code)]

mod checksums;
mod error;
mod indexer;
mod indexes;
mod keys;
mod manifest;
mod objects;
mod state;
#[cfg(test)]
mod tests;

pub use checksums::{BLOCK_BYTES, Checksums, SegmentProvenance};
pub use error::ObjectError;
pub use indexer::{IndexedLog, Indexer};
pub use indexes::{OffsetIndex, TimeIndex};
pub use keys::{IndexKind, IndexLocation, Layout, ObjectKind, SegmentName};
pub use manifest::Manifest;
pub use objects::{PartitionHistory, side_objects};
pub use state::{parse_aborted, parse_epochs, parse_producers};
