//! What the tier process does, without I/O of its own: copies, deletes and reads remote segments
//! (controlplane/tier/README.md).
//!
//! Invariants: no byte of a log leaves before it is verified. The crate has no clock, thread or random order, so the
//! same inputs give the same outputs. Tests: `src/tests/`, with a bucket in memory.
#![forbid(unsafe_code)]

pub mod bucket;
pub mod copy;
mod cores;
mod delete;
mod epochs;
mod lists;
mod open_reads;
mod options;
mod output;
mod read;
mod runtime;
mod segment_reader;
mod service;
mod store;

pub use options::{Buckets, ServiceOptions};
pub use output::ServiceOutput;
pub use segment_reader::SegmentReader;
pub use service::{ProtocolError, TierService};
pub use store::SegmentError;

#[cfg(test)]
mod tests;
