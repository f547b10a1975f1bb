//! What the coordinators count for the metrics.

use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatistics {
    /// One item for each state of each kind, also if no group is in that state.
    pub groups: Vec<GroupCount>,
    pub rebalances: RebalanceCounts,
    /// Of the partitions of `__consumer_offsets`.
    pub loads: LoadTimes,
    /// The memory that counts against `MEMBERS_BYTES_MAX`.
    pub members_bytes: usize,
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
