//! Kafka's group coordinator, with groups and committed offsets, and its transaction and share coordinators.
//!
//! `node` calls it with client requests, changes of leadership, results of appends, reads and jobs, and the time. It returns
//! responses, appends, reads, jobs and transaction markers. The crate knows no sockets or disks.
//! Invariants: a response leaves only when its records are appended, and a refused append leaves no trace
//! (controlplane/README.md rules 13 to 15). All records are Kafka's own.
//!
//! Each partition of the three internal topics has a shard (`runtime`) with a state machine
//! (`group`, `transaction`, `share`). Tests: in the modules, and in `tests/`, some with records that Kafka wrote.
#![forbid(unsafe_code)]

mod combined_responses;
mod coordinators;
mod deleted_topics;
mod group;
mod job;
mod lag;
mod marker_writes;
mod mentions;
mod messages;
mod modern_requests;
mod offset_guards;
mod pattern;
mod remote_calls;
mod requests;
mod response;
mod runtime;
mod shards;
mod share;
mod statistics;
mod stepped_requests;
mod transaction;
mod transaction_calls;
mod transaction_listings;
mod transaction_requests;
mod transaction_terms;
mod turn;

pub use coordinators::{CoordinatorOptions, Coordinators};
pub use group::MEMBERS_BYTES_MAX;
pub use job::{CoordinatorJob, JobKind, JobResult};
pub use messages::{
    AppendId, AppendResult, BrokerQuestion, Client, CoordinatorEvent, CoordinatorKind, CoordinatorRequest, LogSlice,
    Output, ReadId, ReadResult, RequestToken, TopicEvent, TopicLookup, TopicSnapshot,
};
pub use share::terms::{ShareEvent, ShareOutput, share_coordinator_key};
pub use statistics::{
    GroupCount, GroupLag, GroupStatistics, LagReport, LagSeries, LoadTimes, RebalanceCounts, ShareStatistics,
    TransactionStatistics,
};
