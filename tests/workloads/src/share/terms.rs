//! The names that the clients and the checks have in common.

use std::fmt;
use std::time::Duration;

/// All consumers subscribe to this topic.
pub const TOPIC: &str = "jobs";
pub const PARTITIONS: i32 = 3;
/// A dead letter may be written so long after the lag has gone.
pub const DEAD_LETTER_PATIENCE: Duration = Duration::from_secs(15);
pub const DEAD_LETTER_TOPIC: &str = "dlq.jobs";
pub const GROUPS: [&str; 2] = ["early", "late"];

/// A share partition: one partition of `TOPIC` as one group sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueueId {
    pub group: &'static str,
    pub partition: i32,
}

impl QueueId {
    pub fn all() -> impl Iterator<Item = QueueId> {
        GROUPS.into_iter().flat_map(|group| (0..PARTITIONS).map(move |partition| QueueId { group, partition }))
    }

    pub fn find(group: &str, partition: i32) -> Option<QueueId> {
        QueueId::all().find(|id| id.group == group && id.partition == partition)
    }
}

impl fmt::Display for QueueId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.group, self.partition)
    }
}

/// The types of acknowledgement, with their numbers on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// Orders the events of a run. A later event has a higher tick.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tick(pub u64);
