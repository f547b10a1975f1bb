//! `pollux backup`, from one node to another. tests/CLUSTERS.md#backups has the campaigns with clusters.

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
