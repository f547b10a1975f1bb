//! A list in the order of offsets, of which only the newest items stay in memory. The others are read on demand.

use super::{PageSink, Paging};
use base::Offset;
use nvme_format::pages::{PageItems, PageKeys, StateList, StatePage, decode_page, encode_page};
use nvme_format::place::PagePlace;
use nvme_format::{Malformed, Stored};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// So many of the newest sections stay in memory, for readers near the end of the log.
const KEPT_SECTIONS: usize = 3;

pub trait Archived: for<'a> Stored<'a> + Clone {
    const LIST: StateList;
    const PAGE_ITEMS: usize;

    /// The keys of a page that has only this item.
    fn keys(&self) -> PageKeys;
}

/// Consecutive items: in memory, in a page, or both.
#[derive(Clone, Debug)]
pub struct Section<T> {
    keys: PageKeys,
    /// Empty if only the page has them.
    items: Vec<T>,
    place: Option<Arc<PagePlace>>,
}

#[derive(Clone, Debug)]
pub struct ArchivedList<T> {
    sections: VecDeque<Section<T>>,
    /// No section before this one waits for its page.
    first_unstored: usize,
    /// Changes when items leave the middle or the end of the list.
    revision: u32,
}

impl<T: Archived> Section<T> {
    pub fn keys(&self) -> PageKeys {
        self.keys
    }

    /// Returns the items, or the page that has to be read first.
    pub fn items(&self) -> Result<&[T], &PagePlace> {
        match &self.place {
            Some(place) if self.items.is_empty() => Err(place),
            _ => Ok(&self.items),
        }
    }

    /// Returns the items from the bytes of the section's page.
    pub fn decode(&self, bytes: &[u8]) -> Result<Vec<T>, Malformed> {
        let mut items: Vec<T> = decode_page(bytes)?;
        items.retain(|item| (self.keys.first..=self.keys.last).contains(&item.keys().first));
        Ok(items)
    }

    /// Keeps the items with these keys. Returns `None` if there are none.
    fn within(mut self, keys: Range<Offset>) -> Option<Section<T>> {
        let is_in_memory = !self.items.is_empty();
        if keys.end <= self.keys.last {
            // Later items may be about what the dropped ones were about.
            self.keys.lowest_after = Offset::ZERO;
        }
        self.keys.first = self.keys.first.max(keys.start);
        self.keys.last = self.keys.last.min(Offset(keys.end.0.saturating_sub(1)));
        self.items.retain(|item| keys.contains(&item.keys().first));
        let is_empty = self.keys.first > self.keys.last || (is_in_memory && self.items.is_empty());
        (!is_empty).then_some(self)
    }
}

impl<T> Default for ArchivedList<T> {
    fn default() -> ArchivedList<T> {
        ArchivedList { sections: VecDeque::new(), first_unstored: 0, revision: 0 }
    }
}

impl<T: Archived> ArchivedList<T> {
    /// Makes the list of a blob. `pages` are all pages of the blob.
    pub fn from_blob(items: Vec<T>, pages: &[StatePage]) -> ArchivedList<T> {
        let mut this = ArchivedList::default();
        let mut items = items.into_iter();
        let mut taken = 0;
        for page in pages.iter().filter(|page| page.list == T::LIST) {
            let PageItems::Keyed(keys) = page.items else { continue };
            items.by_ref().take(page.inline_before.saturating_sub(taken) as usize).for_each(|item| this.push(item));
            taken = page.inline_before;
            this.sections.push_back(Section { keys, items: Vec::new(), place: Some(page.place.clone()) });
        }
        items.for_each(|item| this.push(item));
        this
    }

    pub fn revision(&self) -> u32 {
        self.revision
    }

    /// The sections that have items with this key or higher ones.
    pub fn sections_from(&self, key: Offset) -> std::collections::vec_deque::Iter<'_, Section<T>> {
        self.sections.range(self.index_of(key)..)
    }

    fn index_of(&self, key: Offset) -> usize {
        self.sections.partition_point(|section| section.keys.last < key)
    }

    pub fn push(&mut self, item: T) {
        let keys = item.keys();
        match self.sections.back_mut().filter(|last| last.place.is_none() && last.items.len() < T::PAGE_ITEMS) {
            None => self.sections.push_back(Section { keys, items: vec![item], place: None }),
            Some(last) => {
                last.keys = PageKeys { first: last.keys.first, lowest: last.keys.lowest.min(keys.lowest), ..keys };
                last.items.push(item);
            }
        }
    }

    pub fn delete_before(&mut self, key: Offset) {
        if self.sections.front().is_some_and(|first| first.keys.first < key) {
            let count = self.index_of(key);
            self.sections.drain(..count);
            self.first_unstored = self.first_unstored.saturating_sub(count + 1);
            if let Some(first) = self.sections.pop_front().and_then(|first| first.within(key..Offset(i64::MAX))) {
                self.sections.push_front(first);
            }
        }
    }

    /// Removes the items from this key on.
    pub fn truncate(&mut self, key: Offset) {
        self.replace(key..Offset(i64::MAX), Vec::new());
    }

    /// Replaces the items with these keys. A page that has items from both sides of them must have none of them.
    pub fn replace(&mut self, keys: Range<Offset>, items: Vec<T>) {
        let spans = |it: &Section<T>| it.place.is_some() && it.keys.first < keys.start && keys.end <= it.keys.last;
        if self.sections_from(keys.start).next().is_some_and(spans) {
            return assert!(items.is_empty(), "a page belongs to one section");
        }
        let mut later = self.sections.split_off(self.index_of(keys.start));
        self.first_unstored = self.first_unstored.min(self.sections.len().saturating_sub(1));
        self.revision = self.revision.wrapping_add(1);
        let before = later.front().cloned().and_then(|first| first.within(Offset(i64::MIN)..keys.start));
        later.drain(..later.partition_point(|section| section.keys.last < keys.end));
        let after = later.pop_front().and_then(|first| first.within(keys.end..Offset(i64::MAX)));
        self.sections.extend(before);
        items.into_iter().for_each(|item| self.push(item));
        self.sections.extend(after);
        self.sections.append(&mut later);
    }

    /// Stores the oldest section that is at least half full and takes no further item.
    pub fn store_next(&mut self, sink: PageSink<'_>) -> Paging {
        while self.first_unstored + 1 < self.sections.len() {
            let section = &mut self.sections[self.first_unstored];
            if section.place.is_none() && section.items.len() * 2 >= T::PAGE_ITEMS {
                section.place = sink(encode_page::<T>(section.items.iter()));
                return if section.place.is_some() { Paging::Stored } else { Paging::Refused };
            }
            self.first_unstored += 1;
        }
        Paging::NothingDue
    }

    /// All pages are written. Drops the items of at most `count` of them from memory. Returns whether more are left.
    pub fn release(&mut self, count: usize) -> bool {
        let older = self.sections.len().saturating_sub(KEPT_SECTIONS);
        let mut held = self.sections.range_mut(..older).filter(|it| it.place.is_some() && !it.items.is_empty());
        held.by_ref().take(count).for_each(|section| section.items = Vec::new());
        held.next().is_some()
    }

    /// Returns the items that are in no page, and adds the pages to `pages`.
    pub fn to_blob(&self, pages: &mut Vec<StatePage>) -> Vec<T> {
        let mut inline = Vec::new();
        for Section { keys, items, place } in &self.sections {
            match place.clone() {
                None => inline.extend_from_slice(items),
                Some(place) => {
                    let inline_before = inline.len() as u32;
                    pages.push(StatePage { list: T::LIST, inline_before, items: PageItems::Keyed(*keys), place });
                }
            }
        }
        inline
    }
}
