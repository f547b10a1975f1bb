//! The extents of one part of a log, in the order of their positions. An extent is also found by its tenancy.

use crate::lists::paged_list::PagedList;
use crate::lists::{Listing, PageSink, Paging};
use crate::partition::extent::Extent;
use base::{PartitionId, SortedMap, Tenancy};
use nvme_format::blob::ExtentState;
use nvme_format::pages::{StateList, StatePage, encode_page};
use std::collections::{VecDeque, vec_deque};
use std::ops::{Deref, Range};

const EXTENTS_PER_PAGE: u64 = 256;

#[derive(Debug, Default)]
pub struct ExtentList {
    extents: PagedList<VecDeque<Extent>>,
    /// The number in `extents` of each extent but the last, which most searches ask for.
    numbers: SortedMap<Tenancy, u64>,
}

impl Deref for ExtentList {
    type Target = VecDeque<Extent>;

    fn deref(&self) -> &VecDeque<Extent> {
        &self.extents
    }
}

impl ExtentList {
    /// `pages` are all pages of the blob.
    pub fn from_blob(partition: PartitionId, states: Vec<ExtentState>, list: StateList, pages: &[StatePage]) -> Self {
        let extents = states.into_iter().map(|state| Extent::from_state(partition, state));
        let extents: PagedList<VecDeque<Extent>> = PagedList::from_blob(extents, list, pages);
        let tenancies = extents.iter().map(|extent| extent.state().tenancy).take(extents.len().saturating_sub(1));
        ExtentList { numbers: tenancies.zip(extents.first_number()..).collect(), extents }
    }

    pub fn index_of(&self, tenancy: Tenancy) -> Option<usize> {
        if self.extents.back()?.state().tenancy == tenancy {
            return Some(self.extents.len() - 1);
        }
        self.numbers.get(&tenancy).map(|number| (number - self.extents.first_number()) as usize)
    }

    pub fn push_back(&mut self, extent: Extent) {
        if let Some(last) = self.extents.back() {
            assert!(last.state().sealed && last.end() == extent.position(), "the extents of a log are contiguous");
            self.numbers.insert(last.state().tenancy, self.extents.first_number() + self.extents.len() as u64 - 1);
        }
        self.extents.push_back(extent);
    }

    pub fn back_mut(&mut self) -> Option<&mut Extent> {
        self.extents.back_mut()
    }

    /// See `PagedList::range_mut`.
    pub fn range_mut(&mut self, indexes: Range<usize>) -> vec_deque::IterMut<'_, Extent> {
        self.extents.range_mut(indexes)
    }

    /// See `PagedList::forget_page`.
    pub fn forget_page(&mut self, index: usize) -> u64 {
        self.extents.forget_page(index)
    }

    /// Removes and returns the first `count` extents.
    pub fn take_front(&mut self, count: usize) -> Vec<Extent> {
        let taken = self.extents.drain_front(count, |extents| extents.collect());
        self.forget(taken)
    }

    /// Removes and returns the extents from this index on.
    pub fn take_back(&mut self, from: usize) -> Vec<Extent> {
        let taken = self.extents.drain_back(from, |extents| extents.collect());
        self.forget(taken)
    }

    fn forget(&mut self, taken: Vec<Extent>) -> Vec<Extent> {
        for extent in taken.iter().chain(self.extents.back()) {
            self.numbers.remove(&extent.state().tenancy);
        }
        debug_assert_eq!(self.numbers.len(), self.extents.len().saturating_sub(1));
        taken
    }

    pub fn store_next(&mut self, sink: PageSink<'_>) -> Paging {
        let encode = |all: &VecDeque<Extent>, indexes: Range<usize>| {
            let extents = all.range(indexes);
            extents.clone().all(Extent::is_complete).then(|| encode_page::<ExtentState>(extents.map(Extent::to_state)))
        };
        self.extents.store_next(EXTENTS_PER_PAGE, encode, sink)
    }

    pub fn to_blob(&self, list: StateList, listing: Listing, pages: &mut Vec<StatePage>) -> Vec<ExtentState> {
        self.extents.to_blob(list, listing, pages, Extent::to_state)
    }
}
