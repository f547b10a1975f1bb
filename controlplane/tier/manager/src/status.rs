//! The manager's numbers for the metrics.

use base::{SortedMap, TopicId};
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct TierStatus {
    pub process_connected: bool,
    /// Tiered replicas that wait for the records of `__remote_log_metadata`.
    pub loading_partitions: u64,
    pub running_copies: u64,
    pub running_deletions: u64,
    /// How long the quota has held copies back, in total.
    pub copy_throttled: Duration,
    pub metadata_write_errors: u64,
    /// Records that were malformed or repeated, or did not fit the state of their segment.
    pub ignored_records: u64,
    pub oldest_pending_age: Duration,
    /// The sums for all topics, also for those whose leaders have moved to other nodes.
    pub totals: TierCounters,
    pub topics: SortedMap<String, TopicTierStatus>,
}

/// Totals since the control plane started. `copies` and `deletions` count attempts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierCounters {
    pub copies: u64,
    pub copy_errors: u64,
    pub copied_bytes: u64,
    pub deletions: u64,
    pub deletion_errors: u64,
}

/// The partitions of one topic that this node leads.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct TopicTierStatus {
    pub counters: TierCounters,
    /// As in Kafka, these include segments whose deletion is not finished.
    pub remote_bytes: u64,
    pub remote_segments: u64,
    /// Rolled segments without a finished copy.
    pub copy_lag_bytes: u64,
    pub copy_lag_segments: u64,
    pub delete_lag_bytes: u64,
    pub delete_lag_segments: u64,
    /// How long the oldest rolled segment has waited for its copy, without the topic's copy lag.
    pub oldest_pending_age: Duration,
    /// The size of the fullest partition, divided by its limit. `None` without a limit.
    pub retention_ratio: Option<f64>,
    pub local_retention_ratio: Option<f64>,
}

#[derive(Debug, Default)]
pub(crate) struct TaskCounts {
    pub totals: TierCounters,
    /// Has an entry for each living topic that was tiered on this node.
    pub topics: SortedMap<TopicId, TierCounters>,
}

impl TaskCounts {
    pub fn add(&mut self, topic: TopicId, change: impl Fn(&mut TierCounters)) {
        change(&mut self.totals);
        self.topics.entry(topic).and_modify(change);
    }
}
