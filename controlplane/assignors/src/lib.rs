//! The calculations of consumer groups (KIP-848), streams groups (KIP-1071) and share groups (KIP-932): which member
//! gets which partition or task, which internal topics a topology needs, and the hash that tells a group that its
//! topics have changed.
//!
//! `coordinators` calls it. Every function is pure: the same arguments give the same result.
//! Invariants: each subscribed partition and each active task has exactly one owner, a process has at most one copy of
//! a task, and a group that has not changed keeps its assignment. In a share group, a partition may
//! have several owners.
//!
//! Tests: in `tests/`, with seeded random groups and with values that Kafka calculated.
#![forbid(unsafe_code)]

mod consumer;
mod java_order;
mod metadata_hash;
mod share;
mod streams;

pub use consumer::{PartitionAssignor, Subscriber};
pub use metadata_hash::{group_hash, topic_hash};
pub use share::assign_shares;
pub use streams::{
    AssignedTasks, ConfiguredSubtopology, ConfiguredTopology, MISSING_INTERNAL_TOPICS, StreamsWorker, SubtopologyTasks,
    TaskId, TopologyError, assign_tasks, configure_topology, describe_topology, required_topics,
};
