//! Notices when none of the running moves copies anything.
//!
//! One idle move proves nothing, because throttled partitions wait for each other.

use crate::model::PartitionName;
use crate::planning::sizes::ReplicaSizes;
use base::Monotonic;
use std::time::Duration;

pub(crate) const STANDSTILL_MAX: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct Standstill {
    /// The bytes that each filling replica has.
    copied: Vec<(Option<u64>, PartitionName)>,
    since: Option<Monotonic>,
}

impl Standstill {
    /// Returns true if the same replicas have had the same sizes for `STANDSTILL_MAX`. They are the new ones that are not
    /// in sync, because the others grow with each write.
    pub fn update(&mut self, filling: Vec<(PartitionName, i32)>, sizes: &ReplicaSizes, now: Monotonic) -> bool {
        let is_measured = filling.iter().all(|(_, node)| sizes.knows(*node));
        let copied: Vec<_> = filling.into_iter().map(|(name, node)| (sizes.of_replica(&name, node), name)).collect();
        if !is_measured || copied != self.copied {
            *self = Standstill { copied, since: Some(now) };
        }
        self.since.is_some_and(|since| now >= since + STANDSTILL_MAX)
    }
}
