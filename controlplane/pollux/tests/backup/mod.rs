//! `pollux backup`, from one node to another. tests/BACKUP.md has the campaigns with clusters, Kafka and an object store.

mod bad_days;
mod changes;
mod completeness;
mod disasters_page;
mod keeping;
mod locked_bucket;
mod producer;
mod restoring;
pub mod site;
pub mod stored;
pub mod whole_cluster;
