//! Modern groups, as Kafka calls those in which the coordinator assigns: consumer groups (KIP-848), streams groups
//! (KIP-1071) and share groups (KIP-932).
//!
//! A group is a set of slots, one for each key of its records. Applying a record swaps the content of its slot, and
//! the old content is the undo. So the state depends only on the last record of each key, whatever compaction has
//! removed.

mod assignment;
mod consumer;
mod consumer_records;
mod group;
mod kind;
mod share;
mod share_records;
mod slot;
mod streams;
mod streams_records;
mod tally;
mod task_offsets;

pub(crate) use assignment::{
    AWAY_EPOCH, CurrentAssignment, Held, JOIN_EPOCH, LEAVE_EPOCH, MemberState, find, sorted_set,
};
pub(crate) use consumer::{
    Consumer, ConsumerChange, ConsumerProfile, PatternFailure, Resolution, by_topic, partitions_of, pattern_of,
};
pub(crate) use consumer_records::{decode_consumer, encode_consumer};
pub(crate) use group::{Assigning, ModernGroup, ModernState, NewTarget, TargetChange};
pub(crate) use kind::{Change, GroupKind, ModernMember, TargetEpoch};
pub(crate) use share::{Share, ShareProfile, SharedTopic, SharedTopics};
pub(crate) use share_records::{decode_share, encode_share};
pub(crate) use slot::Unset;
pub(crate) use streams::{Role, Streams, StreamsProfile, Task, Topology, by_subtopology, held_as, tasks_of};
pub(crate) use streams_records::{decode_streams, encode_streams};
