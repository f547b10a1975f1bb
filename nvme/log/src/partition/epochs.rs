//! The start offset of each leader epoch (KIP-101). Both the epochs and the offsets rise.

use crate::lists::paged_list::PagedList;
use crate::lists::{Listing, PageSink, Paging};
use base::{LeaderEpoch, Offset};
use nvme_format::blob::EpochStart;
use nvme_format::pages::{StateList, StatePage, encode_page};
use std::collections::VecDeque;

const EPOCHS_PER_PAGE: u64 = 2048;
/// A journal record that starts this epoch removes the epoch that starts at its offset, and adds none.
pub(crate) const NO_EPOCH: LeaderEpoch = LeaderEpoch(-1);

#[derive(Clone, Debug, Default)]
pub struct EpochTable {
    starts: PagedList<VecDeque<EpochStart>>,
}

impl EpochTable {
    /// `pages` are all pages of the blob.
    pub(crate) fn from_blob(starts: Vec<EpochStart>, pages: &[StatePage]) -> EpochTable {
        EpochTable { starts: PagedList::from_blob(starts, StateList::Epochs, pages) }
    }

    pub fn starts(&self) -> &VecDeque<EpochStart> {
        &self.starts
    }

    pub fn latest(&self) -> Option<EpochStart> {
        self.starts.back().copied()
    }

    /// Returns the epoch of the record at this offset.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let next = self.starts.partition_point(|start| start.offset <= offset);
        self.starts.get(next.checked_sub(1)?).map(|start| start.epoch)
    }

    /// Begins an epoch, unless it is known. It replaces an epoch with the same start, which has no records. Returns
    /// whether the table is longer than before.
    pub(crate) fn start(&mut self, epoch: LeaderEpoch, offset: Offset) -> bool {
        if epoch.0 < 0 || self.latest().is_some_and(|last| epoch <= last.epoch) {
            return false;
        }
        let before = self.starts.len();
        self.truncate(offset);
        self.starts.push_back(EpochStart { epoch, offset });
        self.starts.len() > before
    }

    pub(crate) fn truncate(&mut self, to: Offset) {
        self.starts.truncate(self.starts.partition_point(|start| start.offset < to));
    }

    /// Keeps the epoch that contains the new log start. It starts there now.
    pub(crate) fn delete_before(&mut self, log_start: Offset) {
        let covering = self.starts.partition_point(|start| start.offset <= log_start);
        if covering > 0 {
            self.starts.drop_front(covering - 1);
            self.starts.front_mut().expect("one epoch stays").offset = log_start;
        }
    }

    pub(crate) fn store_next(&mut self, sink: PageSink<'_>) -> Paging {
        self.starts.store_next(EPOCHS_PER_PAGE, |items, at| Some(encode_page::<EpochStart>(items.range(at))), sink)
    }

    pub(crate) fn to_blob(&self, listing: Listing, pages: &mut Vec<StatePage>) -> Vec<EpochStart> {
        self.starts.to_blob(StateList::Epochs, listing, pages, Clone::clone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> EpochTable {
        let mut table = EpochTable::default();
        for (epoch, offset) in [(1, 0), (3, 10), (4, 20)] {
            table.start(LeaderEpoch(epoch), Offset(offset));
        }
        table
    }

    #[test]
    fn an_epoch_ends_where_the_next_starts() {
        let table = table();
        let epochs = [0, 9, 10, 19, 20, 99].map(|offset| table.epoch_at(Offset(offset)).map(|epoch| epoch.0));
        assert_eq!(epochs, [Some(1), Some(1), Some(3), Some(3), Some(4), Some(4)]);
    }

    #[test]
    fn both_fields_rise_and_trimming_keeps_the_covering_entry() {
        let mut table = table();
        table.start(LeaderEpoch(4), Offset(30));
        table.start(LeaderEpoch(2), Offset(30));
        assert_eq!(table.starts().len(), 3);
        table.start(LeaderEpoch(7), Offset(20));
        assert_eq!(table.latest(), Some(EpochStart { epoch: LeaderEpoch(7), offset: Offset(20) }));
        assert_eq!(table.starts().len(), 3);
        table.delete_before(Offset(15));
        assert_eq!(table.starts()[0], EpochStart { epoch: LeaderEpoch(3), offset: Offset(15) });
        table.truncate(Offset(20));
        assert_eq!(table.starts().len(), 1);
    }
}
