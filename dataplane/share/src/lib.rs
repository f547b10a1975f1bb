//! The share partitions of one core (KIP-932): which records of a log each share group has acquired and finished.
//!
//! `dataplane/partition` hands `SharePartitions` commands, batch headers, answers of the share coordinator and the
//! time. It takes outcomes for other cores, and calls for the control plane. This crate does no I/O.
//!
//! Invariants: an acknowledgement is confirmed only when it is stored. A record has one holder at most, and is
//! delivered again only when its release is stored. The start offset passes only finished records.
//!
//! Start with dataplane/FETCH.md#share-partitions, then `window/mod.rs`. The tests are in `tests/`.
#![forbid(unsafe_code)]

mod limits;
mod logs;
mod outputs;
mod persister;
mod share_partition;
mod share_partitions;
mod state_check;
mod watchers;
mod window;

pub use logs::{LogBounds, ReadBatch, SharedLogs};
pub use outputs::{ShareCounts, ShareOutputs, ShareToken, StartSearch};
pub use share_partitions::{ShareOffer, SharePartitions};
