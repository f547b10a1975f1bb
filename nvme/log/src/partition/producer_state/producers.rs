//! The producers of a partition: their epochs, the last five batches of each, and their open transactions.

use crate::partition::producer_state::earlier_states::EarlierStates;
use crate::partition::producer_state::producer_pages::{ProducerPages, Removal};
use crate::partition::producer_state::rollback::{OpenTransaction, Remains, Rollback};
use base::{Offset, ProducerEpoch, ProducerId, SortedSet, WallMillis};
use batch::header::ProducerStamp;
use batch::{BatchHeader, EndTransaction, NO_TIMESTAMP};
use nvme_format::blob::{ProducerBatch, ProducerState};
use nvme_format::record::TransactionEnded;

/// Coordinator epoch of a producer without any transaction marker, as in Kafka.
pub const NO_COORDINATOR: i32 = -1;

#[derive(Debug, Default)]
pub struct ProducerTable {
    pages: ProducerPages,
    open: SortedSet<OpenTransaction>,
}

impl ProducerTable {
    pub(crate) fn from_pages(pages: ProducerPages) -> ProducerTable {
        let open = pages.iter().filter_map(|state| Some((state.transaction?, state.id))).collect();
        ProducerTable { pages, open }
    }

    pub(crate) fn pages(&self) -> &ProducerPages {
        &self.pages
    }

    pub(crate) fn pages_mut(&mut self) -> &mut ProducerPages {
        &mut self.pages
    }

    pub fn get(&self, id: ProducerId) -> Option<&ProducerState> {
        self.pages.get(id)
    }

    /// In the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &ProducerState> {
        self.pages.iter()
    }

    /// The producers from this id on.
    pub fn iter_from(&self, id: ProducerId) -> impl Iterator<Item = &ProducerState> {
        self.pages.iter_from(id)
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

    /// Notes an appended batch, and returns whether it begins a transaction. `replaced` gets the producer's state from
    /// before, if it has one. For transaction markers, the caller uses `end_transaction`.
    pub(crate) fn note(&mut self, header: &BatchHeader, replaced: impl FnOnce(&ProducerState)) -> bool {
        let Some(stamp) = header.producer().filter(|_| !header.attributes.is_control()) else { return false };
        let begins = self.write(stamp.id, header.last_offset(), replaced, |state| note_batch(state, header, stamp));
        if begins {
            self.open.insert((header.base_offset, stamp.id));
        }
        begins
    }

    /// Ends the producer's transaction. Returns its first offset, if one was open.
    pub(crate) fn end_transaction(
        &mut self,
        ended: &TransactionEnded,
        replaced: impl FnOnce(&ProducerState),
    ) -> Option<Offset> {
        let first = self.write(ended.producer, ended.marker, replaced, |state| note_marker(state, ended))?;
        let was_open = self.open.remove(&(first, ended.producer));
        debug_assert!(was_open, "each open transaction is listed");
        Some(first)
    }

    /// Changes the state of a producer that has written up to `last_offset`.
    fn write<R>(
        &mut self,
        id: ProducerId,
        last_offset: Offset,
        replaced: impl FnOnce(&ProducerState),
        change: impl FnOnce(&mut ProducerState) -> R,
    ) -> R {
        self.pages.change(
            id,
            last_offset,
            || unknown(id),
            |state, is_new| {
                if !is_new {
                    replaced(state);
                }
                change(state)
            },
        )
    }

    /// Replaces the producers that wrote at or after the offset `to` by their earlier states.
    pub(crate) fn truncate(&mut self, to: Offset, replacements: &[ProducerState]) {
        if replacements.is_empty() && self.pages.written_from(to).next().is_none() {
            return;
        }
        // A checkpoint of an older media format may have left producers out.
        let is_known = |state: &&ProducerState| self.get(state.id).is_some_and(|today| today.last_offset >= to);
        let (known, left_out): (Vec<&ProducerState>, Vec<&ProducerState>) = replacements.iter().partition(is_known);
        let mut earlier = EarlierStates::new(to, &self.pages);
        for state in known {
            earlier.entry(&self.pages, state.id, || state.clone()).expect("the cut changes its page");
        }
        let mut rollback = Rollback::new(earlier);
        while self.step_rollback(&mut rollback) {}
        self.roll_back(rollback);
        left_out.into_iter().for_each(|earlier| self.insert(earlier.clone()));
    }

    /// Adds a producer, or replaces its state.
    pub(crate) fn insert(&mut self, state: ProducerState) {
        let ProducerState { id, last_offset, transaction, .. } = state;
        if let Some(first) = self.write(id, last_offset, |_| (), |old| std::mem::replace(old, state).transaction) {
            self.open.remove(&(first, id));
        }
        self.open.extend(transaction.map(|first| (first, id)));
    }

    /// See `Rollback::step`.
    pub(crate) fn step_rollback(&self, rollback: &mut Rollback) -> bool {
        rollback.step(&self.pages, &self.open)
    }

    /// Takes the producers of a complete rollback.
    pub(crate) fn roll_back(&mut self, rollback: Rollback) -> Remains {
        rollback.finish(&mut self.pages, &mut self.open)
    }

    /// Forgets producers that wrote nothing since `before` and have no open transaction, in some pages from the id
    /// `from` on.
    pub(crate) fn expire(&mut self, before: WallMillis, from: ProducerId) -> Removal {
        self.pages.remove_some(from, |state| state.transaction.is_none() && state.last_timestamp < before)
    }
}

/// Notes a batch that is no transaction marker. Returns whether it begins a transaction.
pub fn note_batch(state: &mut ProducerState, header: &BatchHeader, stamp: ProducerStamp) -> bool {
    note_write(state, stamp.epoch, header.last_offset(), header.max_timestamp);
    if state.batches.is_full() {
        state.batches.remove(0);
    }
    state.batches.push(ProducerBatch {
        first_sequence: stamp.base_sequence,
        last_sequence: stamp.last_sequence,
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        timestamp: header.max_timestamp,
    });
    let begins = header.attributes.is_transactional() && state.transaction.is_none();
    state.transaction = state.transaction.or(begins.then_some(header.base_offset));
    begins
}

/// Ends the producer's transaction. Returns its first offset, if one was open.
pub fn note_marker(state: &mut ProducerState, ended: &TransactionEnded) -> Option<Offset> {
    note_write(state, ended.epoch, ended.marker, ended.timestamp);
    state.coordinator_epoch = ended.coordinator_epoch;
    state.transaction.take()
}

/// A new epoch begins without batches.
fn note_write(state: &mut ProducerState, epoch: ProducerEpoch, last_offset: Offset, timestamp: WallMillis) {
    if state.epoch != epoch {
        state.epoch = epoch;
        state.batches.clear();
    }
    state.last_offset = last_offset;
    state.last_timestamp = timestamp;
}

/// A producer that has written nothing.
pub fn unknown(id: ProducerId) -> ProducerState {
    ProducerState {
        id,
        epoch: ProducerEpoch(0),
        coordinator_epoch: NO_COORDINATOR,
        last_timestamp: NO_TIMESTAMP,
        last_offset: Offset::ZERO,
        transaction: None,
        batches: Default::default(),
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
