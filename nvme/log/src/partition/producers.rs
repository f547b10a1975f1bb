//! The producers of a partition: their epochs, the last five batches of each, and their transactions.

use base::{Offset, ProducerEpoch, ProducerId, WallMillis};
use batch::{BatchHeader, EndTransaction, NO_TIMESTAMP};
use mistakes::Mistake;
use nvme_format::blob::{
    AbortedRange, BegunTransaction, EndedTransaction, PRODUCER_BATCHES, ProducerBatch, ProducerState,
};
use nvme_format::record::{Cleaned, TransactionEnded};
use std::collections::{BTreeMap, BTreeSet};

/// Coordinator epoch of a producer without any transaction marker, as in Kafka.
pub const NO_COORDINATOR: i32 = -1;

/// Bytes that an aborted transaction takes in a checkpoint, and the most that an open one takes with its producer.
const ABORTED_BYTES: u64 = 32;
const OPEN_BYTES: u64 = 256;
/// A compacted log rolls its segment after this many aborted transactions, and is then due for a pass of the cleaner.
/// Nothing else removes them there, and a partition can hold only so many (`append.rs`).
const MANY_ABORTED: usize = 4096;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerTable {
    producers: BTreeMap<ProducerId, ProducerState>,
    /// Open transactions by their first offset.
    open: BTreeSet<(Offset, ProducerId)>,
}

impl ProducerTable {
    pub fn from_states(states: impl IntoIterator<Item = ProducerState>) -> ProducerTable {
        let mut table = ProducerTable::default();
        for state in states {
            table.insert(state);
        }
        table
    }

    pub fn get(&self, id: ProducerId) -> Option<&ProducerState> {
        self.producers.get(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &ProducerState> {
        self.producers.values()
    }

    pub fn states(&self) -> Vec<ProducerState> {
        self.producers.values().cloned().collect()
    }

    /// The first offset of the oldest open transaction.
    pub fn first_open(&self) -> Option<Offset> {
        self.open.first().map(|(first, _)| *first)
    }

    /// The producer of the oldest open transaction.
    pub fn oldest_open(&self) -> Option<&ProducerState> {
        self.get(self.open.first()?.1)
    }

    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Whether a batch of this producer would begin a transaction, if it is transactional.
    pub(crate) fn is_outside_transaction(&self, id: ProducerId) -> bool {
        self.get(id).is_none_or(|state| state.transaction.is_none())
    }

    pub(crate) fn insert(&mut self, state: ProducerState) {
        self.remove(state.id);
        if let Some(first) = state.transaction {
            self.open.insert((first, state.id));
        }
        self.producers.insert(state.id, state);
    }

    pub(crate) fn remove(&mut self, id: ProducerId) -> Option<ProducerState> {
        let state = self.producers.remove(&id)?;
        if let Some(first) = state.transaction {
            self.open.remove(&(first, id));
        }
        Some(state)
    }

    /// Notes an appended batch, and returns whether it begins a transaction. For transaction markers, the caller uses
    /// `end_transaction`.
    pub(crate) fn note(&mut self, header: &BatchHeader) -> bool {
        let Some(stamp) = header.producer() else { return false };
        if header.attributes.is_control() {
            return false;
        }
        let state = self.state_of(stamp.id, stamp.epoch);
        if state.batches.len() == PRODUCER_BATCHES {
            state.batches.remove(0);
        }
        state.batches.push(ProducerBatch {
            first_sequence: stamp.base_sequence,
            last_sequence: stamp.last_sequence,
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            timestamp: header.max_timestamp,
        });
        (state.last_timestamp, state.last_offset) = (header.max_timestamp, header.last_offset());
        let begins = header.attributes.is_transactional() && state.transaction.is_none();
        if begins {
            self.begin(stamp.id, header.base_offset);
        }
        begins
    }

    /// Returns the state of a producer that writes with this epoch. A new epoch begins without batches.
    fn state_of(&mut self, id: ProducerId, epoch: ProducerEpoch) -> &mut ProducerState {
        let state = self.producers.entry(id).or_insert_with(|| ProducerState {
            id,
            epoch,
            coordinator_epoch: NO_COORDINATOR,
            last_timestamp: NO_TIMESTAMP,
            last_offset: Offset::ZERO,
            transaction: None,
            batches: Vec::with_capacity(PRODUCER_BATCHES),
        });
        if state.epoch != epoch {
            state.epoch = epoch;
            state.batches.clear();
        }
        state
    }

    fn begin(&mut self, id: ProducerId, first: Offset) {
        if let Some(state) = self.producers.get_mut(&id)
            && state.transaction.is_none()
        {
            state.transaction = Some(first);
            self.open.insert((first, id));
        }
    }

    /// Ends the producer's transaction. Returns its first offset, if one was open.
    pub(crate) fn end_transaction(&mut self, ended: &TransactionEnded) -> Option<Offset> {
        let state = self.state_of(ended.producer, ended.epoch);
        state.coordinator_epoch = ended.coordinator_epoch;
        (state.last_timestamp, state.last_offset) = (ended.timestamp, ended.marker);
        let first = state.transaction.take()?;
        self.open.remove(&(first, ended.producer));
        Some(first)
    }

    /// Replaces the producers that wrote at or behind the offset `to` by their earlier states.
    pub(crate) fn truncate(&mut self, to: Offset, replacements: &[ProducerState]) {
        let beyond: Vec<_> = self.producers.values().filter(|state| state.last_offset >= to).map(|s| s.id).collect();
        for id in beyond {
            self.remove(id);
        }
        for state in replacements {
            self.insert(state.clone());
        }
    }

    /// Forgets producers that wrote nothing since `before` and have no open transaction. Returns their number.
    pub(crate) fn expire(&mut self, before: WallMillis) -> usize {
        let count = self.producers.len();
        self.producers.retain(|_, state| state.transaction.is_some() || state.last_timestamp >= before);
        count - self.producers.len()
    }
}

/// The end of a transaction, from the header and the record of its marker.
pub fn transaction_ended(header: &BatchHeader, marker: &EndTransaction) -> TransactionEnded {
    TransactionEnded {
        producer: header.producer_id,
        epoch: header.producer_epoch,
        coordinator_epoch: marker.coordinator_epoch,
        marker: header.base_offset,
        aborted: !marker.committed,
        timestamp: header.max_timestamp,
    }
}

/// The transactions of a partition that have ended, as far as consumers need them, and the ages of the open ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transactions {
    /// In the order of their markers.
    aborted: Vec<AbortedRange>,
    /// Those whose marker is not below the high watermark.
    ended: Vec<EndedTransaction>,
    /// When the open ones began, by their first offsets. One that a truncation has opened again is missing.
    begun: BTreeMap<Offset, WallMillis>,
}

impl Transactions {
    pub(crate) fn new(aborted: Vec<AbortedRange>, ended: Vec<EndedTransaction>, begun: &[BegunTransaction]) -> Self {
        Transactions { aborted, ended, begun: begun.iter().map(|begun| (begun.first, begun.at)).collect() }
    }

    /// When the first batch of the open transaction at this offset was appended.
    pub fn began_at(&self, first: Offset) -> Option<WallMillis> {
        self.begun.get(&first).copied()
    }

    pub(crate) fn begun(&self) -> Vec<BegunTransaction> {
        self.begun.iter().map(|(first, at)| BegunTransaction { first: *first, at: *at }).collect()
    }

    pub(crate) fn begin(&mut self, first: Offset, at: WallMillis) {
        self.begun.insert(first, at);
    }

    /// Bytes that no checkpoint may leave out, if so many transactions are open.
    pub(crate) fn checkpoint_bytes(&self, open: usize) -> u64 {
        self.aborted.len() as u64 * ABORTED_BYTES + open as u64 * OPEN_BYTES
    }

    /// The aborted transactions that overlap `from..upper`, in the order of their markers.
    pub fn aborted(&self, from: Offset, upper: Offset) -> impl Iterator<Item = &AbortedRange> {
        let later = &self.aborted[self.aborted.partition_point(|range| range.last < from)..];
        // No transaction that ends after a marker begins below the last stable offset of that marker. These offsets
        // never fall.
        let count = later.partition_point(|range| range.last_stable < upper) + 1;
        later.iter().take(count).filter(move |range| range.first < upper)
    }

    /// The first offset of an open transaction, or of one whose marker is not below the high watermark.
    pub(crate) fn first_unstable(&self, producers: &ProducerTable, high_watermark: Offset) -> Option<Offset> {
        let unreplicated = self.first_unreplicated(high_watermark);
        let is_ignored = Mistake::StableOffsetPassesOpenTransaction.is_made() && unreplicated.is_some();
        producers.first_open().filter(|_| !is_ignored).into_iter().chain(unreplicated).min()
    }

    /// Whether so many transactions were aborted at these offsets that the cleaner should remove them.
    pub(crate) fn has_many_aborted(&self, offsets: std::ops::Range<Offset>) -> bool {
        let before = |offset| self.aborted.partition_point(|range| range.last < offset);
        self.aborted.len() >= MANY_ABORTED && before(offsets.end) >= before(offsets.start) + MANY_ABORTED
    }

    pub fn all_aborted(&self) -> &[AbortedRange] {
        &self.aborted
    }

    pub(crate) fn ended(&self) -> &[EndedTransaction] {
        &self.ended
    }

    /// The first offset of the transactions whose marker is not below the high watermark.
    pub fn first_unreplicated(&self, high_watermark: Offset) -> Option<Offset> {
        self.ended.iter().filter(|ended| ended.marker >= high_watermark).map(|ended| ended.first).min()
    }

    /// A transaction that began at `first` has ended. `first_open`: where the oldest open one begins.
    pub(crate) fn end(&mut self, ended: &TransactionEnded, first: Offset, first_open: Option<Offset>) {
        self.begun.remove(&first);
        self.ended.push(EndedTransaction { first, marker: ended.marker });
        if ended.aborted {
            let last_stable = first_open.unwrap_or(Offset(ended.marker.0 + 1));
            self.add_aborted(AbortedRange { producer: ended.producer, first, last: ended.marker, last_stable });
        }
    }

    fn add_aborted(&mut self, range: AbortedRange) {
        self.aborted.push(range);
    }

    pub(crate) fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.ended.retain(|ended| ended.marker >= high_watermark);
    }

    /// Forgets the aborted transactions whose batches a pass of the cleaner has removed.
    pub(crate) fn on_cleaned(&mut self, cleaned: &Cleaned) {
        let is_kept =
            |marker: Offset| marker >= cleaned.dirty_offset || cleaned.aborted_kept.binary_search(&marker).is_ok();
        self.aborted.retain(|range| is_kept(range.last));
    }

    pub(crate) fn delete_before(&mut self, log_start: Offset) {
        self.aborted.drain(..self.aborted.partition_point(|range| range.last < log_start));
    }

    pub(crate) fn truncate(&mut self, to: Offset) {
        self.aborted.retain(|range| range.last < to);
        self.ended.retain(|ended| ended.marker < to);
        self.begun.split_off(&to);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Random;

    /// Transactions of several producers overlap at random, and one of them is rare and so stays open for long.
    #[test]
    fn the_search_for_aborted_transactions_finds_all_that_overlap() {
        let (mut random, mut transactions) = (Random::from_seed(1), Transactions::default());
        let mut open = BTreeMap::new();
        for offset in (0..300).map(Offset) {
            let producer = ProducerId(if random.chance(1, 40) { 9 } else { random.below(4) as i64 });
            let Some(first) = open.remove(&producer) else {
                open.insert(producer, offset);
                continue;
            };
            let (epoch, aborted, timestamp) = (ProducerEpoch(0), random.chance(2, 3), WallMillis(0));
            let ended = TransactionEnded { producer, epoch, coordinator_epoch: 0, marker: offset, aborted, timestamp };
            transactions.end(&ended, first, open.values().copied().min());
        }
        for (from, upper) in (0..300).flat_map(|from| [1, 2, 9, 300].map(|more| (Offset(from), Offset(from + more)))) {
            let all = transactions.all_aborted().iter().filter(|range| range.last >= from && range.first < upper);
            assert!(transactions.aborted(from, upper).eq(all), "{from}..{upper}");
        }
    }
}
