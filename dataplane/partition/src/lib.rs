//! The partitions of one core: produce, fetch, offsets, leader epochs, producers, transactions and high watermarks.
//!
//! `dataplane/core` hands `Partitions` commands, assignments, events of the store, finished jobs and the time. It takes
//! outcomes for other cores, jobs for helper threads, and messages for core 0. This crate does not know sockets,
//! correlation ids or extents, and does no I/O: each call gets the store as an argument.
//!
//! Invariants: a command has exactly one outcome, unless `handoff` says otherwise. Nothing is acknowledged, counted
//! or shown to a consumer before it is durable on this node. The appends of a partition keep the order of their
//! commands. A refused append uses no offset and changes nothing.
//!
//! Start with `partitions/mod.rs`, then `produce/mod.rs`. Tests are beside the code, and in `tests/` with a real store on a
//! simulated device.
#![forbid(unsafe_code)]

mod changes;
mod copying;
mod effects;
mod fetch;
mod follower;
mod leader;
mod pace;
mod partition_table;
mod partitions;
mod produce;
mod producers;
mod read;
mod refusals;
mod remote;
mod repair;
mod replica;
mod sharing;
mod tiering;
mod tokens;
mod transactions;

pub use changes::assignments::{AssignmentError, ReplicaAssignment, ReplicaRemoval};
pub use changes::stray_search::{DROPPED_PER_TURN, SEARCHED_PER_TURN, StraySearch};
pub use copying::{CopyId, CopyMessage, CopyNews, CopyOutput};
pub use effects::{
    JobId, LeaderMetrics, PartitionCounts, PartitionOutputs, ReplicaCounts, TransactionCounts, TransactionGauges,
};
pub use follower::{Cut, FetchPosition, FollowChange, FollowError, FollowedLog, FollowerStanding, RemoteState};
pub use pace::give_way::{GIVE_WAY_BYTES, LogEnds};
pub use pace::throttle::{ReplicationThrottles, Throttle, ThrottlePortion, ThrottleTicket};
pub use partitions::copies::PartitionCopies;
pub use partitions::moving::{EarlierReads, MovingPartition, PartitionMoves};
pub use partitions::{PartitionOptions, Partitions};
pub use remote::calls::TierFrame;
pub use repair::repairs::Repairs;
pub use repair::replica_repair::SourceAnswer;
