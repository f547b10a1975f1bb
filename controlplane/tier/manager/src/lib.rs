//! Decides which segments are copied and deleted, and keeps the state of `__remote_log_metadata`.
//!
//! `node` drives the `TierManager`, which does no I/O and reads no clock. The tools use the records and the `TierCatalog`.
//! Invariants: the rules of controlplane/tier/README.md. Tests: `tests/`, with models of the logs and of the store.
#![forbid(unsafe_code)]

mod decisions;
mod deleted_topics;
mod lists;
mod manager;
mod metadata;
mod outputs;
mod replicas;
mod schedule;
mod status;
mod tasks;

pub use decisions::recovery::RECOVERY_EPOCH_GAP;
pub use decisions::role::{ReplicaRole, TopicPolicy};
pub use manager::{TierEvent, TierManager};
pub use metadata::catalog::{PartitionCatalog, TierCatalog};
pub use metadata::partitioner::metadata_partition;
pub use metadata::records::{SegmentState, SegmentUpdate, TierRecord, TierRecordError};
pub use outputs::{RoleCheck, TierOutputs, TopicAppend, TopicRead, TopicReadResult};
pub use status::{TierCounters, TierStatus, TopicTierStatus};
pub use tier_link::TIER_TOPIC;
