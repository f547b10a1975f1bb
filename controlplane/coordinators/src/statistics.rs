//! What the coordinators count for the metrics.

use base::{Monotonic, SortedMap};
use std::time::Duration;
use wire::KafkaString;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatistics {
    /// One item for each state of each kind, also if no group is in that state.
    pub groups: Vec<GroupCount>,
    pub rebalances: RebalanceCounts,
    /// Of the partitions of `__consumer_offsets`.
    pub loads: LoadTimes,
    /// The memory that counts against `MEMBERS_BYTES_MAX`.
    pub members_bytes: usize,
    pub share: ShareStatistics,
    pub transactions: TransactionStatistics,
}

/// Of the transaction coordinator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionStatistics {
    /// The transactional ids in the loaded partitions of `__transaction_state`.
    pub ids: usize,
    pub loads: LoadTimes,
    /// The partitions that this node leads, and that do not serve requests yet.
    pub loading_partitions: usize,
    /// Operations whose records are not committed yet.
    pub queued_operations: usize,
    /// Markers that their partitions have not confirmed yet.
    pub pending_markers: usize,
}

/// The result of `CoordinatorEvent::MeasureLag`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LagReport {
    pub began: Monotonic,
    /// `None` if the lag of a partition is unknown.
    pub lags: SortedMap<LagSeries, Option<GroupLag>>,
    /// The series that are missing because of a limit.
    pub omitted: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupLag {
    pub records: u64,
    /// Since a measurement first saw the oldest of those records.
    pub time: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LagSeries {
    pub group: KafkaString,
    pub topic: KafkaString,
}

/// Of the share coordinator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareStatistics {
    /// The share partitions in the loaded partitions of `__share_group_state`.
    pub partitions: usize,
    /// Their estimated memory.
    pub bytes: usize,
    /// The calls since the start that have made a record.
    pub writes: u64,
    pub loads: LoadTimes,
}

/// The groups of one kind and state in the loaded partitions. The names are those of ListGroups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupCount {
    pub kind: &'static str,
    pub state: &'static str,
    pub count: usize,
}

/// New generations of classic groups, and new group epochs of the others, since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RebalanceCounts {
    pub classic: u64,
    pub consumer: u64,
    pub streams: u64,
    pub share: u64,
}

/// The loads that have ended since the start. Each lasts from its first read until the partition serves requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoadTimes {
    pub count: u64,
    pub total: Duration,
    pub longest: Duration,
}

impl LoadTimes {
    pub(crate) fn add(&mut self, time: Duration) {
        self.count += 1;
        self.total += time;
        self.longest = self.longest.max(time);
    }
}
