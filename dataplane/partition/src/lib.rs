//! The partitions of one core: produce, fetch, offsets, leader epochs, producers, transactions and high watermarks.
//!
//! `dataplane/core` hands `Partitions` commands, assignments, events of the store, finished jobs and the time. It takes
//! outcomes for other cores, jobs for helper threads, and messages for core 0. This crate does not know sockets,
//! correlation ids or extents, and does no I/O: each call gets the store as an argument.
//!
//! Invariants: each command but `Cancel` has exactly one outcome. Nothing is acknowledged, counted or shown to a
//! consumer before it is durable on this node. The appends of a partition keep the order of their commands. A refused
//! append uses no offset and changes nothing.
//!
//! Start with `partitions.rs`, then `produce.rs`. Tests are beside the code, and in `tests/` with a real store on a
//! simulated device.
#![forbid(unsafe_code)]

mod acknowledgements;
mod append;
mod append_queue;
mod append_requests;
mod assignments;
mod byte_count;
mod coordinator_append;
mod coordinator_read;
mod delete_records;
mod describe;
mod effects;
mod epochs;
mod fetch;
mod fetch_answer;
mod guards;
mod leadership;
mod list_offsets;
mod log_read;
mod marker_requests;
mod markers;
mod parked_batches;
mod partition_table;
mod partitions;
mod pieces;
mod produce;
mod producer_checks;
mod producer_expiry;
mod read_requests;
mod read_window;
mod refusals;
mod replica;
mod retries;
mod sequence;
mod settings_updates;
mod stored_ranges;
mod stray_search;
mod tokens;
mod topic_config;
mod transaction_watch;
mod waiting_fetches;

pub use assignments::{AssignmentError, ReplicaAssignment, ReplicaRemoval};
pub use describe::NamespaceSpace;
pub use effects::{JobId, PartitionCounts, PartitionOutputs, TransactionCounts, TransactionGauges};
pub use partitions::{PartitionOptions, Partitions};
pub use stray_search::{DROPPED_PER_TURN, SEARCHED_PER_TURN, StraySearch};
