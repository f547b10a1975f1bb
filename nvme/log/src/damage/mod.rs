//! The damage that a store knows of, and what can mend it (nvme/RECOVERY.md#repair-from-a-replica). Readers report
//! failed reads. The scrub reads these places again, and notes what is damaged. Checkpoints store only where
//! the scrub is.

pub mod place;
pub mod unknown_loss;

use crate::api::{LogEvent, LogSlot, Remedy};
use crate::partition::Partition;
use crate::partition_table::PartitionTable;
use base::{Block, Offset, SortedMap, Tenancy};
use batch::{BatchView, Batches};
use nvme_format::directory::ScrubPlace;
use nvme_format::record::JournalChange;
use place::{DamagedPlace, ProvenBytes};
use std::collections::VecDeque;
use std::ops::Range;

/// A log remembers at most this many damaged places for patches. The last place also covers all further damage.
const PLACES_MAX: usize = 4096;
/// Most failed reads that wait for their check. The cycle of the scrub finds further damage.
const FAILED_READS_MAX: usize = 64;

/// A place that a reader could not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailedRead {
    /// The index of an extent, or one of its stretches with these offsets.
    Extent { slot: LogSlot, tenancy: Tenancy, offsets: Range<Offset> },
    /// Records from this offset on, or a little later.
    From { slot: LogSlot, offset: Offset },
    /// The page whose first copy begins at this block.
    Page(Block),
}

#[derive(Default)]
pub struct KnownDamage {
    /// How far the cycle of the scrub has searched.
    scrub_place: Option<ScrubPlace>,
    /// The places of each log, in the order of their offsets.
    logs: SortedMap<LogSlot, Vec<DamagedPlace>>,
    failed_reads: VecDeque<FailedRead>,
    proven: VecDeque<(LogSlot, ProvenBytes)>,
}

impl KnownDamage {
    pub fn new(scrub_place: Option<ScrubPlace>) -> KnownDamage {
        KnownDamage { scrub_place, ..KnownDamage::default() }
    }

    pub fn scrub_place(&self) -> Option<ScrubPlace> {
        self.scrub_place
    }

    pub fn set_scrub_place(&mut self, place: ScrubPlace) {
        self.scrub_place = Some(place);
    }

    pub fn is_empty(&self) -> bool {
        self.logs.is_empty()
    }

    fn places(&self, slot: LogSlot) -> &[DamagedPlace] {
        self.logs.get(&slot).map_or(&[], Vec::as_slice)
    }

    #[cold]
    pub fn on_failed_read(&mut self, read: FailedRead) {
        if self.failed_reads.len() < FAILED_READS_MAX && !self.failed_reads.contains(&read) {
            self.failed_reads.push_back(read);
        }
    }

    /// Returns whether a failed read or a patch waits for the scrub.
    pub fn has_work(&self) -> bool {
        !self.failed_reads.is_empty() || !self.proven.is_empty()
    }

    pub fn take_failed_read(&mut self) -> Option<FailedRead> {
        self.failed_reads.pop_front()
    }

    pub fn take_proven(&mut self) -> Option<(LogSlot, ProvenBytes)> {
        self.proven.pop_front()
    }

    pub fn add(&mut self, slot: LogSlot, place: DamagedPlace, events: &mut Vec<LogEvent>) {
        let places = self.logs.entry(slot).or_default();
        if places.iter().any(|known| known.is_same(&place)) {
            return;
        }
        places.insert(places.partition_point(|known| known.offsets().start <= place.offsets().start), place);
        if let Some(surplus) = places.split_off(places.len().min(PLACES_MAX)).pop() {
            places[PLACES_MAX - 1].absorb(&surplus);
        }
        events.push(LogEvent::DamageChanged { slot });
    }

    /// Forgets the places that are not damaged any more.
    pub fn remove(&mut self, slot: LogSlot, is_over: &dyn Fn(&DamagedPlace) -> bool, events: &mut Vec<LogEvent>) {
        let Some(places) = self.logs.get_mut(&slot) else { return };
        if places.extract_if(.., |place| is_over(place)).count() > 0 {
            events.push(LogEvent::DamageChanged { slot });
        }
        if places.is_empty() {
            self.logs.remove(&slot);
        }
    }

    /// The device does not keep these bytes, so their stretch cannot be patched.
    pub fn on_patch_failed(&mut self, slot: LogSlot, bytes: &ProvenBytes, events: &mut Vec<LogEvent>) {
        let places = self.logs.get_mut(&slot).into_iter().flatten();
        places.filter(|place| place.is_stretch(bytes.tenancy, &bytes.entry)).for_each(DamagedPlace::rule_out_patch);
        events.push(LogEvent::DamageChanged { slot });
    }

    /// The partition has made this change.
    #[cold]
    pub fn on_changed(
        &mut self,
        slot: LogSlot,
        partition: &Partition,
        change: &JournalChange<'_>,
        events: &mut Vec<LogEvent>,
    ) {
        match change {
            JournalChange::Deleted => drop(self.logs.remove(&slot)),
            JournalChange::Restarted { .. } | JournalChange::Continued(_) => self.remove(slot, &|_| true, events),
            JournalChange::TransactionEnded(_) | JournalChange::ExtentGrown { .. } => {}
            _ => self.remove(slot, &|place| !place.is_in(partition), events),
        }
    }

    /// The damaged offsets of a log, in order. No two ranges touch.
    pub fn offsets(&self, slot: LogSlot) -> Vec<Range<Offset>> {
        let mut ranges: Vec<Range<Offset>> = Vec::new();
        for next in self.places(slot).iter().map(DamagedPlace::offsets) {
            match ranges.last_mut().filter(|last| next.start <= last.end) {
                Some(last) => last.end = last.end.max(next.end),
                None => ranges.push(next),
            }
        }
        ranges
    }

    pub fn remedy(&self, slot: LogSlot, partition: &Partition) -> Remedy {
        match self.places(slot).first() {
            None if partition.suspect_from().is_none() => Remedy::Nothing,
            first => first
                .and_then(|place| place.next_step(partition))
                .unwrap_or_else(|| Remedy::Drop { from: self.sound_until(slot, partition) }),
        }
    }

    /// The end of the records that may stay when the log drops its damage.
    pub fn sound_until(&self, slot: LogSlot, partition: &Partition) -> Offset {
        let start = partition.local_start();
        // The leader may have removed tombstones and markers that the records before the damage need.
        let is_compacted = partition.config().compaction.is_some() || partition.parts().appended_from() > start;
        match self.places(slot).first() {
            _ if partition.suspect_from().is_some_and(|from| from != partition.end()) => start,
            Some(_) if is_compacted => start,
            Some(first) => first.offsets().start.clamp(start, partition.end()),
            None => partition.end(),
        }
    }

    /// Takes what another replica has sent for a fetch from this offset. Returns the bytes that prove to be right.
    pub fn receive(&mut self, slot: LogSlot, partition: &Partition, from: Offset, records: &[u8]) -> u64 {
        let batches: Vec<BatchView<'_>> = Batches::new(records).map_while(Result::ok).collect();
        let from = if from <= partition.local_start() { Offset::ZERO } else { from };
        let mut bytes = 0;
        for proven in self.logs.get_mut(&slot).into_iter().flatten().filter_map(|it| it.receive(from, &batches)) {
            bytes += u64::from(proven.entry.length);
            self.proven.push_back((slot, proven));
        }
        bytes
    }

    /// Where the scrub has to go on after a restart, so that it soon finds the damage again that a replica can mend.
    pub fn place_after_restart(&self, partitions: &PartitionTable) -> Option<ScrubPlace> {
        let damaged = self.logs.iter().filter_map(|(slot, places)| {
            let partition = partitions.get(*slot).filter(|partition| partition.history().keeps_recent())?;
            Some((partition.id(), places.first()?.offsets().start))
        });
        self.scrub_place.map(|place| ScrubPlace { next: damaged.chain(place.next).min(), ..place })
    }
}
