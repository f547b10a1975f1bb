//! Notices when none of the running moves copies anything.
//!
//! One idle move proves nothing, because throttled partitions wait for each other.

use crate::model::{Move, PartitionName};
use crate::planning::sizes::ReplicaSizes;
use base::Monotonic;
use std::time::Duration;

pub(super) const STANDSTILL_MAX: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct Standstill {
    /// The bytes that the new replicas of each move have.
    copied: Vec<(PartitionName, u64)>,
    since: Option<Monotonic>,
}

impl Standstill {
    /// Returns true if the same moves have had the same sizes for `STANDSTILL_MAX`.
    pub fn update(&mut self, moves: &[&Move], sizes: &ReplicaSizes, now: Monotonic) -> bool {
        let bytes = |planned: &Move| planned.added().filter_map(|node| sizes.of_replica(&planned.name, node)).sum();
        let copied: Vec<_> = moves.iter().map(|planned| (planned.name.clone(), bytes(planned))).collect();
        let is_measured = moves.iter().all(|planned| planned.added().all(|node| sizes.knows(node)));
        if !is_measured || copied != self.copied {
            *self = Standstill { copied, since: Some(now) };
        }
        self.since.is_some_and(|since| now >= since + STANDSTILL_MAX)
    }
}
