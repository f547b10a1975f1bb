//! Decides which segments are copied and deleted, and keeps the state of `__remote_log_metadata`.
#![forbid(unsafe_code)]

#[expect(dead_code, reason = "the decisions do not use the catalog yet")]
mod metadata;

pub use metadata::catalog::{Catalog, PartitionCatalog};
pub use metadata::partitioner::{metadata_partition, partition_of_key};
pub use metadata::records::{SegmentState, SegmentUpdate, TierRecord, TierRecordError};
pub use tier_link::METADATA_TOPIC;
