//! A list that is in memory as a whole, and knows which of its items a page holds.

use super::chunked_list::ChunkedList;
use super::{Listing, PageSink, Paging};
use nvme_format::pages::{PageItems, StateList, StatePage};
use nvme_format::place::PagePlace;
use std::collections::{VecDeque, vec_deque};
use std::ops::{Deref, IndexMut, Range};
use std::sync::Arc;

/// What holds the items of a list in memory.
pub trait Items: Default + IndexMut<usize, Output: Sized> + FromIterator<Self::Output> {
    fn count(&self) -> usize;
    fn last_mut(&mut self) -> Option<&mut Self::Output>;
    fn add(&mut self, item: Self::Output);
    fn remove_first(&mut self, count: usize);
    fn keep_first(&mut self, count: usize);
}

/// No page holds the first or the last item, so these two may change.
#[derive(Clone, Debug, Default)]
pub struct PagedList<L> {
    items: L,
    /// The number of the first item. An item keeps its number while it is in the list.
    first: u64,
    /// In the order of their items.
    pages: VecDeque<ListPage>,
}

#[derive(Clone, Debug)]
struct ListPage {
    /// The number of the page's first item, which may have left the list.
    start: u64,
    /// The items that the list has from this page.
    numbers: Range<u64>,
    place: Arc<PagePlace>,
}

impl<T> Items for VecDeque<T> {
    fn count(&self) -> usize {
        self.len()
    }

    fn last_mut(&mut self) -> Option<&mut T> {
        self.back_mut()
    }

    fn add(&mut self, item: T) {
        self.push_back(item);
    }

    fn remove_first(&mut self, count: usize) {
        self.drain(..count);
    }

    fn keep_first(&mut self, count: usize) {
        self.truncate(count);
    }
}

impl<T> Items for ChunkedList<T> {
    fn count(&self) -> usize {
        self.len()
    }

    fn last_mut(&mut self) -> Option<&mut T> {
        self.back_mut()
    }

    fn add(&mut self, item: T) {
        self.push_back(item);
    }

    fn remove_first(&mut self, count: usize) {
        self.drop_front(count);
    }

    fn keep_first(&mut self, count: usize) {
        self.truncate(count);
    }
}

impl<L> Deref for PagedList<L> {
    type Target = L;

    fn deref(&self) -> &L {
        &self.items
    }
}

impl<T> PagedList<VecDeque<T>> {
    /// For changes of what no page stores. For others, the caller also uses `forget_page`.
    pub fn range_mut(&mut self, indexes: Range<usize>) -> vec_deque::IterMut<'_, T> {
        self.items.range_mut(indexes)
    }

    /// Removes the first `count` items. `take` gets them.
    pub fn drain_front<R>(&mut self, count: usize, take: impl FnOnce(vec_deque::Drain<'_, T>) -> R) -> R {
        let taken = take(self.items.drain(..count));
        self.first += count as u64;
        self.trim_pages();
        taken
    }

    /// Removes the items from this index on. `take` gets them.
    pub fn drain_back<R>(&mut self, from: usize, take: impl FnOnce(vec_deque::Drain<'_, T>) -> R) -> R {
        let taken = take(self.items.drain(from..));
        self.trim_pages();
        taken
    }
}

impl<L: Items> PagedList<L> {
    /// Makes a list without pages.
    pub fn new(items: impl IntoIterator<Item = L::Output>) -> PagedList<L> {
        PagedList { items: items.into_iter().collect(), ..PagedList::default() }
    }

    /// Makes the list of a blob that has the items of its pages. `pages` are all pages of the blob.
    pub fn from_blob(items: impl IntoIterator<Item = L::Output>, list: StateList, pages: &[StatePage]) -> PagedList<L> {
        // Numbers begin so high that a page's skipped items have some too.
        let mut this = Self { first: u32::MAX.into(), ..Self::new(items) };
        let mut paged = 0;
        for page in pages.iter().filter(|page| page.list == list) {
            let PageItems::Counted { skipped, count } = page.items else { continue };
            let from = this.first + u64::from(page.inline_before) + paged;
            let numbers = from..from + u64::from(count);
            this.pages.push_back(ListPage { start: from - u64::from(skipped), numbers, place: page.place.clone() });
            paged += u64::from(count);
        }
        this.trim_pages();
        this
    }

    /// The number of the first item.
    pub fn first_number(&self) -> u64 {
        self.first
    }

    pub fn push_back(&mut self, item: L::Output) {
        self.items.add(item);
    }

    pub fn front_mut(&mut self) -> Option<&mut L::Output> {
        (self.items.count() > 0).then(|| &mut self.items[0])
    }

    pub fn back_mut(&mut self) -> Option<&mut L::Output> {
        self.items.last_mut()
    }

    /// The item with this index changes. Returns the bytes that are in no page because of that.
    pub fn forget_page(&mut self, index: usize) -> u64 {
        let number = self.first + index as u64;
        let at = self.pages.partition_point(|page| page.numbers.end <= number);
        let is_paged = self.pages.get(at).is_some_and(|page| page.numbers.contains(&number));
        is_paged.then(|| self.pages.remove(at)).flatten().map_or(0, |page| page.place.copies[0].len.into())
    }

    pub fn drop_front(&mut self, count: usize) {
        self.items.remove_first(count);
        self.first += count as u64;
        self.trim_pages();
    }

    pub fn truncate(&mut self, len: usize) {
        self.items.keep_first(len);
        self.trim_pages();
    }

    /// The numbers of all items but the first and the last.
    pub fn inner(&self) -> Range<u64> {
        self.first + 1..(self.first + self.items.count() as u64).saturating_sub(1)
    }

    fn trim_pages(&mut self) {
        let inner = self.inner();
        while self.pages.pop_front_if(|page| page.numbers.end <= inner.start || inner.is_empty()).is_some() {}
        while self.pages.pop_back_if(|page| page.numbers.start >= inner.end).is_some() {}
        if let Some(page) = self.pages.front_mut() {
            page.numbers.start = page.numbers.start.max(inner.start);
        }
        if let Some(page) = self.pages.back_mut() {
            page.numbers.end = page.numbers.end.min(inner.end);
        }
    }

    pub fn indexes_of(&self, numbers: Range<u64>) -> Range<usize> {
        (numbers.start - self.first) as usize..(numbers.end - self.first) as usize
    }

    /// Stores `count` items that are in no page, if there are so many in a row. `encode` gets their indexes. It
    /// returns `None` if one of them may still change.
    pub fn store_next(
        &mut self,
        count: u64,
        encode: impl FnOnce(&L, Range<usize>) -> Option<Vec<u8>>,
        sink: PageSink<'_>,
    ) -> Paging {
        let inner = self.inner();
        let gap_before = |at: usize| {
            let start = at.checked_sub(1).map_or(inner.start, |before| self.pages[before].numbers.end);
            start..self.pages.get(at).map_or(inner.end, |page| page.numbers.start)
        };
        let is_long = |at: &usize| gap_before(*at).start + count <= gap_before(*at).end;
        let Some(at) = (0..=self.pages.len()).rev().find(is_long) else { return Paging::NothingDue };
        let start = gap_before(at).start;
        let Some(bytes) = encode(&self.items, self.indexes_of(start..start + count)) else { return Paging::NothingDue };
        let Some(place) = sink(bytes) else { return Paging::Refused };
        self.pages.insert(at, ListPage { start, numbers: start..start + count, place });
        Paging::Stored
    }

    /// Returns the list for a blob, and adds its pages to `pages`.
    pub fn to_blob<U>(
        &self,
        list: StateList,
        listing: Listing,
        pages: &mut Vec<StatePage>,
        convert: impl Fn(&L::Output) -> U,
    ) -> Vec<U> {
        let converted = |numbers| self.indexes_of(numbers).map(|index| convert(&self.items[index]));
        let mut items = Vec::new();
        let mut next = self.first;
        let mut inline_before = 0;
        for ListPage { start, numbers, place } in &self.pages {
            debug_assert!(*start <= numbers.start && next <= numbers.start && !numbers.is_empty());
            inline_before += (numbers.start - next) as u32;
            let until = if listing == Listing::Filled { numbers.end } else { numbers.start };
            if next < until {
                items.extend(converted(next..until));
            }
            let skipped = (numbers.start - start) as u32;
            let counted = PageItems::Counted { skipped, count: (numbers.end - numbers.start) as u32 };
            pages.push(StatePage { list, inline_before, items: counted, place: place.clone() });
            next = numbers.end;
        }
        items.extend(converted(next..self.first + self.items.count() as u64));
        items
    }
}
