//! Turns what the scrub finds into log lines and metrics (nvme/RECOVERY.md#the-scrub).

use base::{Offset, PartitionId, SortedMap, SortedSet, WallMillis};
use counters::{CoreCounters, Counter};
use nvme_log::{BlockClass, LogSlot, Store};
use std::ops::Range;

/// Most ranges that one cycle logs and remembers.
const RANGES_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct ScrubReport {
    /// The first offsets of the damaged ranges that this cycle has found.
    found: SortedSet<(PartitionId, Offset)>,
    /// The number of damaged offsets in each log that has some.
    offsets: SortedMap<PartitionId, u64>,
    total: u64,
}

impl ScrubReport {
    pub(crate) fn on_changed(&mut self, counters: &CoreCounters, store: &Store, log: LogSlot) {
        if store.is_open(log) {
            self.count(counters, store.partition(log).id(), &store.damaged_offsets(log));
        }
    }

    /// Takes all damaged ranges of a partition.
    pub(crate) fn count(&mut self, counters: &CoreCounters, partition: PartitionId, damaged: &[Range<Offset>]) {
        let count: u64 = damaged.iter().map(|range| range.end.0.abs_diff(range.start.0)).sum();
        let before = if count == 0 { self.offsets.remove(&partition) } else { self.offsets.insert(partition, count) };
        self.total = self.total - before.unwrap_or(0) + count;
        counters.set(Counter::ScrubDamagedOffsets, self.total);
    }

    pub(crate) fn on_damaged(&mut self, topic: Option<&str>, partition: PartitionId, offsets: Range<Offset>) {
        if self.found.len() < RANGES_MAX && self.found.insert((partition, offsets.start)) {
            tracing::error!(
                topic,
                %partition,
                first = offsets.start.0,
                last = offsets.end.0 - 1,
                "the scrub has found damaged records; fetches of other records continue. If no other replica repairs \
                 them, stop the node and give them up with `pollux repair --extents --accept-loss`"
            );
        }
    }

    pub(crate) fn on_cycle_ended(&mut self, counters: &CoreCounters, began: WallMillis) {
        self.found.clear();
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
    fn damaged_offsets_count_until_they_are_repaired() {
        let mut report = ScrubReport::default();
        let counters = CoreCounters::new(counters::heap_words(1), base::CoreId(0));
        let ranges = [Offset(10)..Offset(15), Offset(40)..Offset(42)];
        for (repaired, damaged) in [(0, 7), (0, 7), (1, 2), (2, 0)] {
            report.count(&counters, PartitionId::default(), &ranges[repaired..]);
            report.on_cycle_ended(&counters, WallMillis(9000));
            assert_eq!(counters.get(Counter::ScrubDamagedOffsets), damaged);
        }
        assert_eq!(counters.get(Counter::ScrubCycleBegan), 9);
    }
}
