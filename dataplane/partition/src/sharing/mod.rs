//! What share groups need of the logs. The share partitions themselves are in `dataplane/share`.

pub(crate) mod acquire;
mod batch_scan;
pub(crate) mod coordinator_commands;
pub(crate) mod led_logs;
pub(crate) mod shares;
pub(crate) mod start_lookup;
