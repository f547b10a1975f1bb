//! Finds what can take the place of a page of which both copies are lost.

use crate::checking::copies::LostPage;
use base::{Offset, ProducerId, SortedMap, SortedSet};
use batch::{BatchView, EndTransaction};
use nvme_format::blob::AbortedRange;
use nvme_format::pages::{PageItems, StateList};
use nvme_format::place::PagePlace;
use nvme_log::PageSubstitute;

/// Follows the transactions of a log through its batches.
#[derive(Default)]
pub(crate) struct AbortedSearch {
    /// The first offset of each open transaction, by producer and in order.
    open: SortedMap<ProducerId, Offset>,
    first_offsets: SortedSet<Offset>,
    aborted: Vec<AbortedRange>,
}

impl AbortedSearch {
    /// Takes the next batch of the log.
    pub fn on_batch(&mut self, batch: &BatchView<'_>) {
        let Some(producer) = batch.producer().filter(|_| batch.is_transactional()).map(|stamp| stamp.id) else {
            return;
        };
        let offset = batch.base_offset();
        if !batch.is_control() {
            self.first_offsets.insert(*self.open.entry(producer).or_insert(offset));
            return;
        }
        let Some(first) = self.open.remove(&producer) else { return };
        self.first_offsets.remove(&first);
        if matches!(EndTransaction::from_batch(batch), Ok(Some(EndTransaction { committed: false, .. }))) {
            let last_stable = self.first_offsets.first().copied().unwrap_or(offset.plus(1));
            self.aborted.push(AbortedRange { producer, first, last: offset, last_stable });
        }
    }

    /// `first_gap` is the first offset of the log whose batch the search has not got. Aborted transactions after it have no
    /// substitute: without a marker, consumers would take aborted records for committed ones, or the reverse.
    pub fn substitute(&self, lost: &LostPage, first_gap: Option<Offset>) -> Option<PageSubstitute> {
        let place = PagePlace::clone(&lost.page.place);
        let (StateList::Aborted, PageItems::Keyed(keys)) = (lost.page.list, lost.page.items) else {
            return Some(PageSubstitute::History(place));
        };
        if first_gap.is_some_and(|gap| gap <= keys.last) {
            return None;
        }
        let of_page = self.aborted.iter().filter(|range| (keys.first..=keys.last).contains(&range.last));
        Some(PageSubstitute::Aborted(place, of_page.copied().collect()))
    }
}
