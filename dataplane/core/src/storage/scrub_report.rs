//! Turns what the scrub finds into log lines and metrics (nvme/DECAY.md#the-scrub).

use base::counters::{CoreCounters, Counter};
use base::{Offset, PartitionId, WallMillis};
use nvme_log::BlockClass;
use std::collections::BTreeSet;
use std::ops::Range;

/// Most ranges that one cycle logs and remembers. A further range counts each time that it is found.
const RANGES_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct ScrubReport {
    /// The first offsets of the damaged ranges that this cycle has found.
    found: BTreeSet<(PartitionId, Offset)>,
    /// The damaged offsets that this cycle and the one before have found.
    offsets: u64,
    offsets_before: u64,
}

impl ScrubReport {
    pub(crate) fn on_damaged(
        &mut self,
        counters: &CoreCounters,
        topic: Option<&str>,
        partition: PartitionId,
        offsets: Range<Offset>,
    ) {
        if self.found.contains(&(partition, offsets.start)) {
            return;
        }
        self.offsets += offsets.end.0.abs_diff(offsets.start.0);
        counters.set(Counter::ScrubDamagedOffsets, self.offsets.max(self.offsets_before));
        if self.found.len() < RANGES_MAX {
            self.found.insert((partition, offsets.start));
            tracing::error!(
                topic,
                %partition,
                first = offsets.start.0,
                last = offsets.end.0 - 1,
                "the scrub has found damaged records; fetches of other records continue. To give them up, stop the node \
                 and run `pollux repair --extents --accept-loss`"
            );
        }
    }

    pub(crate) fn on_cycle_ended(&mut self, counters: &CoreCounters, began: WallMillis) {
        *self = ScrubReport { offsets_before: self.offsets, ..ScrubReport::default() };
        counters.set(Counter::ScrubDamagedOffsets, self.offsets_before);
        counters.set(Counter::ScrubCycleBegan, u64::try_from(began.0 / 1000).unwrap_or(0));
    }
}

pub(crate) fn report_repaired(counters: &CoreCounters, class: BlockClass) {
    counters.add(Counter::ScrubRepairs, 1);
    tracing::warn!(?class, "the scrub has repaired damaged blocks, and nothing is lost; check the health of the drive");
}

pub(crate) fn report_unrepaired(counters: &CoreCounters, class: BlockClass) {
    counters.add(Counter::ScrubFailedRepairs, 1);
    tracing::error!(?class, "the scrub cannot repair damaged blocks; stop the node and run `pollux check`");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_offsets_count_once_until_a_whole_cycle_no_longer_finds_them() {
        let mut report = ScrubReport::default();
        let counters = CoreCounters::new(base::counters::heap_words(1), base::CoreId(0));
        let damaged = || counters.get(Counter::ScrubDamagedOffsets);
        for _ in 0..2 {
            for offsets in [10..15, 10..15, 40..42] {
                report.on_damaged(&counters, None, PartitionId::default(), Offset(offsets.start)..Offset(offsets.end));
            }
            assert_eq!(damaged(), 7);
            report.on_cycle_ended(&counters, WallMillis(5000));
            assert_eq!(damaged(), 7);
        }
        report.on_cycle_ended(&counters, WallMillis(9000));
        assert_eq!(damaged(), 0);
        assert_eq!(counters.get(Counter::ScrubCycleBegan), 9);
    }
}
