//! The transactions of a partition that have ended, as far as consumers need them, and the ages of the open ones.

use crate::lists::archived_list::{Archived, ArchivedList, Section};
use crate::lists::paged_list::PagedList;
use crate::lists::{Listing, PageSink, Paging};
use crate::partition::producer_state::producers::ProducerTable;
use base::{Offset, SortedMap, WallMillis};
use mistakes::Mistake;
use nvme_format::blob::{AbortedRange, EndedTransaction, StoredProducer};
use nvme_format::pages::{PageKeys, StateList, StatePage, encode_page};
use nvme_format::record::TransactionEnded;
use std::collections::VecDeque;
use std::ops::Range;

const ENDED_PER_PAGE: u64 = 4096;

impl Archived for AbortedRange {
    const LIST: StateList = StateList::Aborted;
    const PAGE_ITEMS: usize = 2048;

    /// No transaction that ends after a marker begins below the last stable offset of that marker.
    fn keys(&self) -> PageKeys {
        PageKeys { first: self.last, last: self.last, lowest: self.first, lowest_after: self.last_stable }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Transactions {
    /// In the order of their markers.
    aborted: ArchivedList<AbortedRange>,
    /// Those whose marker is not below the high watermark. One that lies within a later one is left out, so both their
    /// first offsets and their markers rise.
    ended: PagedList<VecDeque<EndedTransaction>>,
    /// When the open ones began, by their first offsets. One that a truncation has opened again is missing.
    begun: SortedMap<Offset, WallMillis>,
}

/// Those of a section's transactions that overlap `offsets`, and whose markers lie at `markers_from` or after it.
pub fn overlapping(
    ranges: &[AbortedRange],
    offsets: Range<Offset>,
    markers_from: Offset,
) -> impl Iterator<Item = AbortedRange> {
    let later = &ranges[ranges.partition_point(|range| range.last < offsets.start.max(markers_from))..];
    let count = later.partition_point(|range| range.last_stable < offsets.end) + 1;
    later.iter().take(count).filter(move |range| range.first < offsets.end).copied()
}

/// Those of a section's transactions whose markers have these offsets.
pub fn with_markers(ranges: &[AbortedRange], markers: Range<Offset>) -> &[AbortedRange] {
    let later = &ranges[ranges.partition_point(|range| range.last < markers.start)..];
    &later[..later.partition_point(|range| range.last < markers.end)]
}

impl Transactions {
    /// `pages` are all pages of the blob.
    pub(crate) fn from_blob(
        aborted: Vec<AbortedRange>,
        ended: Vec<EndedTransaction>,
        producers: &[StoredProducer],
        pages: &[StatePage],
    ) -> Transactions {
        let mut this = Transactions {
            aborted: ArchivedList::from_blob(aborted, pages),
            ended: PagedList::from_blob(ended, StateList::Ended, pages),
            begun: producers.iter().filter_map(|stored| stored.state.transaction.zip(stored.began)).collect(),
        };
        if !this.ended.iter().is_sorted_by_key(|ended| ended.first) {
            // An older media format has them all.
            std::mem::take(&mut this.ended).iter().for_each(|ended| this.add_ended(*ended));
        }
        this
    }

    /// When the first batch of the open transaction at this offset was appended.
    pub fn began_at(&self, first: Offset) -> Option<WallMillis> {
        self.begun.get(&first).copied()
    }

    pub(crate) fn begin(&mut self, first: Offset, at: WallMillis) {
        self.begun.insert(first, at);
    }

    pub(crate) fn aborted(&self) -> &ArchivedList<AbortedRange> {
        &self.aborted
    }

    pub(crate) fn aborted_mut(&mut self) -> &mut ArchivedList<AbortedRange> {
        &mut self.aborted
    }

    /// The sections that may have transactions which overlap `offsets`, with markers at `markers_from` or after it.
    pub(crate) fn sections_over(
        &self,
        offsets: Range<Offset>,
        markers_from: Offset,
    ) -> impl Iterator<Item = &Section<AbortedRange>> {
        let mut may_follow = true;
        let sections = self.aborted.sections_from(offsets.start.max(markers_from));
        let sections =
            sections.take_while(move |it| std::mem::replace(&mut may_follow, it.keys().lowest_after < offsets.end));
        sections.filter(move |section| section.keys().lowest < offsets.end)
    }

    /// False only if no marker with one of these offsets aborts a transaction.
    pub(crate) fn may_have_aborts(&self, markers: Range<Offset>) -> bool {
        let sections = self.aborted.sections_from(markers.start);
        let mut sections = sections.take_while(|section| section.keys().first < markers.end);
        sections.any(|section| !section.items().is_ok_and(|ranges| with_markers(ranges, markers.clone()).is_empty()))
    }

    /// The first offset of an open transaction, or of one whose marker is not below the high watermark.
    #[inline]
    pub(crate) fn first_unstable(&self, producers: &ProducerTable, high_watermark: Offset) -> Option<Offset> {
        let unreplicated = self.first_unreplicated(high_watermark);
        let is_ignored = Mistake::StableOffsetPassesOpenTransaction.is_made() && unreplicated.is_some();
        producers.first_open().filter(|_| !is_ignored).into_iter().chain(unreplicated).min()
    }

    /// The first offset of the transactions whose marker is not below the high watermark.
    pub fn first_unreplicated(&self, high_watermark: Offset) -> Option<Offset> {
        if self.ended.is_empty() {
            return None;
        }
        self.ended.get(self.ended_before(high_watermark)).map(|ended| ended.first)
    }

    fn ended_before(&self, marker: Offset) -> usize {
        self.ended.partition_point(|ended| ended.marker < marker)
    }

    /// A transaction that began at `first` has ended. `first_open`: where the oldest open one begins.
    pub(crate) fn end(&mut self, ended: &TransactionEnded, first: Offset, first_open: Option<Offset>) {
        debug_assert!(first <= ended.marker && self.ended.back().is_none_or(|last| last.marker < ended.marker));
        self.begun.remove(&first);
        self.add_ended(EndedTransaction { first, marker: ended.marker });
        if ended.aborted {
            let last_stable = first_open.unwrap_or(ended.marker.plus(1));
            self.aborted.push(AbortedRange { producer: ended.producer, first, last: ended.marker, last_stable });
        }
    }

    /// A truncation that removes this marker opens the transaction again, or removes those within it too.
    fn add_ended(&mut self, ended: EndedTransaction) {
        self.ended.truncate(self.ended.partition_point(|earlier| earlier.first < ended.first));
        self.ended.push_back(ended);
    }

    pub(crate) fn on_high_watermark(&mut self, high_watermark: Offset) {
        if !self.ended.is_empty() {
            self.ended.drop_front(self.ended_before(high_watermark));
        }
    }

    pub(crate) fn truncate(&mut self, to: Offset) {
        self.aborted.truncate(to);
        self.ended.truncate(self.ended_before(to));
        self.take_begun_from(to);
    }

    /// Removes the start times of the open transactions that begin at this offset or later, and returns them.
    pub(crate) fn take_begun_from(&mut self, from: Offset) -> SortedMap<Offset, WallMillis> {
        self.begun.split_off(&from)
    }

    pub(crate) fn store_next(&mut self, sink: PageSink<'_>) -> Paging {
        let ended = self.ended.store_next(
            ENDED_PER_PAGE,
            |items, at| Some(encode_page::<EndedTransaction>(items.range(at))),
            sink,
        );
        ended.or_else(|| self.aborted.store_next(sink))
    }

    pub(crate) fn ended_to_blob(&self, listing: Listing, pages: &mut Vec<StatePage>) -> Vec<EndedTransaction> {
        self.ended.to_blob(StateList::Ended, listing, pages, Clone::clone)
    }
}
