//! Changes of partitions that are not appends: assignments, settings and deletions.

pub(crate) mod assignments;
pub(crate) mod delete_records;
pub(crate) mod retention_report;
pub(crate) mod retries;
pub(crate) mod settings_updates;
pub(crate) mod stray_search;
