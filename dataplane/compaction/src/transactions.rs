//! Follows the transactions of a log during a pass. The records of an aborted transaction are removed. A transaction
//! marker has to remain as long as a batch of its transaction does.

use crate::plan::AbortedTransaction;
use base::{Offset, ProducerId, SortedMap, SortedSet};
use batch::BatchHeader;

pub(crate) struct TransactionTracker {
    /// The first offset of each aborted transaction, by its producer and the offset of its marker.
    aborted: SortedMap<(ProducerId, Offset), Offset>,
    /// Producers whose present transaction has a batch in the log, each with whether that batch is aborted.
    with_batches: SortedSet<(ProducerId, bool)>,
    /// The markers of the aborted transactions of which a batch remains.
    aborted_kept: SortedSet<Offset>,
}

impl TransactionTracker {
    pub(crate) fn new(aborted: &[AbortedTransaction]) -> TransactionTracker {
        let aborted = aborted.iter().map(|aborted| ((aborted.producer, aborted.marker), aborted.first)).collect();
        TransactionTracker { aborted, with_batches: SortedSet::new(), aborted_kept: SortedSet::new() }
    }

    /// Returns the offset of the marker that has aborted the batch's transaction, if one has.
    pub(crate) fn aborted_by(&self, header: &BatchHeader) -> Option<Offset> {
        if !header.attributes.is_transactional() || header.attributes.is_control() {
            return None;
        }
        let (producer, offset) = (header.producer_id, header.last_offset());
        let ((found, marker), first) = self.aborted.range((producer, offset)..).next()?;
        (*found == producer && *first <= offset).then_some(*marker)
    }

    /// The pass has read a batch that is no control batch.
    pub(crate) fn on_batch(&mut self, header: &BatchHeader) {
        if header.attributes.is_transactional() {
            self.with_batches.insert((header.producer_id, self.aborted_by(header).is_some()));
        }
    }

    /// The pass has read a marker. Returns whether its transaction had no batch left before the pass. As in Kafka, a
    /// transaction that was aborted below the log start is forgotten, so its batches do not keep its marker.
    pub(crate) fn on_marker(&mut self, producer: ProducerId, is_commit: bool) -> bool {
        !self.with_batches.remove(&(producer, !is_commit))
    }

    /// An empty batch of the transaction that this marker has aborted remains.
    pub(crate) fn keep_aborted(&mut self, marker: Offset) {
        self.aborted_kept.insert(marker);
    }

    pub(crate) fn take_aborted_kept(&mut self, until: Offset) -> Vec<Offset> {
        let later = self.aborted_kept.split_off(&until);
        std::mem::replace(&mut self.aborted_kept, later).into_iter().collect()
    }
}
