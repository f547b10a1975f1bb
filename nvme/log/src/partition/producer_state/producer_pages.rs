//! The states of a partition's producers, sorted by id and cut into pages. A checkpoint writes only changed pages, and a
//! single page stays in the blob.
//!
//! A checkpoint shares the pages with the table while it writes them, over many turns. A page that changes meanwhile is
//! copied first, so the checkpoint has the producers of one moment.

use crate::partition::state_size::{PAGE_ENTRY_BYTES, PRODUCER_BYTES, StateSize};
use base::{BLOCK_SIZE, Offset, ProducerId};
use mistakes::Mistake;
use nvme_format::blob::{ProducerState, StoredProducer};
use nvme_format::pages::{PageItems, StateList, StatePage};
use nvme_format::place::PagePlace;
use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

/// Most producers of a page.
pub const PAGE_STATES: usize = 512;
/// Appends may copy so many pages between two steps of the checkpoint that shares them. Further ones wait.
const COPIES_A_STEP: u32 = 16;
/// A search in a page first finds a run of so many ids.
const IDS_A_RUN: usize = 32;
/// Pages that one call of `remove_some` looks at.
const PAGES_A_CALL: usize = 4;
/// The most that the change of one producer adds to the pages that have to be written: it may split its page.
pub const CHANGE_BYTES_MAX: u64 = 2 * unstored_bytes(PAGE_STATES);
/// The same for a call of `remove_some`, which may merge a page with the one before.
pub const REMOVAL_BYTES_MAX: u64 = (PAGES_A_CALL as u64 + 1) * unstored_bytes(PAGE_STATES);

/// Both copies of a page with so many producers.
const fn unstored_bytes(states: usize) -> u64 {
    2 * (states as u64 * PRODUCER_BYTES + BLOCK_SIZE as u64)
}

#[derive(Debug, Default)]
pub struct ProducerPage {
    states: Vec<ProducerState>,
    /// The id of each item of `states`. A search in this short list causes fewer cache misses than one in `states`.
    ids: Vec<ProducerId>,
    /// No producer of the page has written after this offset.
    newest: Offset,
    /// Where these states are stored.
    place: OnceCell<Arc<PagePlace>>,
}

#[derive(Debug, Default)]
pub struct ProducerPages {
    /// No page is empty.
    pages: Vec<Rc<ProducerPage>>,
    /// For each page but the first, the lowest id that belongs to it.
    bounds: Vec<ProducerId>,
    /// By how much the blob has grown since `take_blob_growth`, and the bytes of the pages that have to be written.
    size: StateSize,
    /// Pages that were copied since `allow_copies`.
    copies: u32,
}

/// The result of `ProducerPages::remove_some`.
pub struct Removal {
    pub has_removed: bool,
    /// The id at which to go on.
    pub next: Option<ProducerId>,
}

impl ProducerPage {
    pub fn new(states: Vec<ProducerState>) -> ProducerPage {
        let newest = states.iter().map(|state| state.last_offset).max().unwrap_or_default();
        let ids = states.iter().map(|state| state.id).collect();
        ProducerPage { states, ids, newest, place: OnceCell::new() }
    }

    pub fn states(&self) -> &[ProducerState] {
        &self.states
    }

    /// Returns the index of a producer, or the one at which it would be inserted.
    pub fn find(&self, id: ProducerId) -> Result<usize, usize> {
        if self.ids.len() <= IDS_A_RUN {
            return self.ids.binary_search(&id);
        }
        // The page may be in no cache of the processor. These loads do not wait for each other, unlike those of a binary
        // search.
        let start = self.ids[IDS_A_RUN..].iter().step_by(IDS_A_RUN).filter(|first| **first <= id).count() * IDS_A_RUN;
        let run = &self.ids[start..self.ids.len().min(start + IDS_A_RUN)];
        run.binary_search(&id).map(|at| start + at).map_err(|at| start + at)
    }

    /// Returns whether one of its producers has written at this offset or after it.
    pub fn is_written_from(&self, offset: Offset) -> bool {
        self.newest >= offset
    }

    pub fn place(&self) -> Option<&Arc<PagePlace>> {
        self.place.get()
    }
}

impl ProducerPages {
    /// Takes the producers of a blob that has the items of its pages. `pages` are all pages of the blob.
    pub fn from_blob(producers: Vec<StoredProducer>, pages: &[StatePage]) -> ProducerPages {
        let mut this = ProducerPages::default();
        let mut states = producers.into_iter().map(|stored| stored.state);
        let mut taken = 0;
        for page in pages.iter().filter(|page| page.list == StateList::Producers) {
            let PageItems::Counted { count, .. } = page.items else { continue };
            this.add_pages(states.by_ref().take(page.inline_before.saturating_sub(taken) as usize));
            taken = page.inline_before;
            let states = states.by_ref().take(count as usize).collect();
            this.add_page(ProducerPage { place: page.place.clone().into(), ..ProducerPage::new(states) });
        }
        this.add_pages(states);
        this.count_unstored();
        this
    }

    fn add_pages(&mut self, states: impl Iterator<Item = ProducerState>) {
        let mut states = states.peekable();
        while states.peek().is_some() {
            self.add_page(ProducerPage::new(states.by_ref().take(PAGE_STATES).collect()));
        }
    }

    fn add_page(&mut self, page: ProducerPage) {
        let Some(first) = page.states.first() else { return };
        if !self.pages.is_empty() {
            self.bounds.push(first.id);
        }
        self.pages.push(Rc::new(page));
    }

    pub fn all(&self) -> &[Rc<ProducerPage>] {
        &self.pages
    }

    /// Returns whether the next change may add to the pages that have to be written.
    pub fn may_need_pages(&self) -> bool {
        self.pages.len() > 1 || self.pages.first().is_some_and(|only| only.states.len() >= PAGE_STATES)
    }

    /// Returns whether a change of this producer has to wait, because it would copy one page too many for a turn.
    pub fn has_to_wait(&self, id: ProducerId) -> bool {
        self.copies >= COPIES_A_STEP && self.pages.get(self.index_of(id)).is_some_and(|page| Rc::strong_count(page) > 1)
    }

    /// The checkpoint takes its next step. Returns whether changes may have waited for that.
    pub fn allow_copies(&mut self) -> bool {
        std::mem::take(&mut self.copies) >= COPIES_A_STEP
    }

    /// The index of the page to which an id belongs.
    pub fn index_of(&self, id: ProducerId) -> usize {
        self.bounds.partition_point(|bound| *bound <= id)
    }

    pub fn get(&self, id: ProducerId) -> Option<&ProducerState> {
        let page = self.pages.get(self.index_of(id))?;
        page.find(id).ok().map(|at| &page.states[at])
    }

    pub fn iter(&self) -> impl Iterator<Item = &ProducerState> {
        self.pages.iter().flat_map(|page| &page.states)
    }

    /// The producers from this id on.
    pub fn iter_from(&self, id: ProducerId) -> impl Iterator<Item = &ProducerState> {
        let pages = self.pages.iter().skip(self.index_of(id));
        pages.flat_map(|page| &page.states).skip_while(move |state| state.id < id)
    }

    /// The pages with producers that have written at this offset or after it.
    pub fn written_from(&self, offset: Offset) -> impl Iterator<Item = &Rc<ProducerPage>> + Clone {
        self.pages.iter().filter(move |page| page.is_written_from(offset))
    }

    /// The most by which the next checkpoint grows if the pages of `written_from` are replaced by ones that are not longer.
    pub fn growth_by_rollback(&self, to: Offset) -> StateSize {
        let changed = self.written_from(to);
        if self.pages.len() <= 1 {
            let stored = changed.filter(|page| page.place().is_some());
            return StateSize { blob: stored.map(|page| page.states.len() as u64 * PRODUCER_BYTES).sum(), pages: 0 };
        }
        let may_leave_one = changed.clone().count() + 1 >= self.pages.len();
        let uncounted = changed.filter(|page| page.place().is_some() || Rc::strong_count(page) > 1);
        StateSize {
            blob: if may_leave_one { PAGE_STATES as u64 * PRODUCER_BYTES } else { 0 },
            pages: uncounted.map(|page| unstored_bytes(page.states.len())).sum(),
        }
    }

    /// Takes the pages of a rollback to this offset, and returns the former ones that nothing else has. Those have no
    /// place, because the blocks of a page are freed only if a checkpoint is the last to have its place.
    pub fn replace(&mut self, to: Offset, pages: Vec<Rc<ProducerPage>>) -> Vec<Rc<ProducerPage>> {
        let growth = self.growth_by_rollback(to);
        self.size.blob += growth.blob;
        self.size.pages += growth.pages;
        self.bounds = pages.iter().skip(1).map(|page| page.states[0].id).collect();
        debug_assert!(self.bounds.is_sorted() && !pages.iter().any(|page| page.is_written_from(to)));
        let mut former = std::mem::replace(&mut self.pages, pages);
        former.retain_mut(|page| Rc::get_mut(page).map(|page| page.place.take()).is_some());
        former
    }

    /// Returns a page for a change. The next checkpoint has to write it.
    fn page_mut(&mut self, index: usize) -> &mut ProducerPage {
        let is_paged = self.pages.len() > 1;
        let page = &mut self.pages[index];
        let is_shared = Rc::strong_count(page) > 1;
        if Mistake::ChangedPageNotWritten.is_made() && !is_shared {
            return Rc::get_mut(page).expect("it is not shared");
        }
        if is_paged && (is_shared || page.place.get().is_some()) {
            self.size.pages += unstored_bytes(page.states.len());
        } else if page.place.get().is_some() {
            self.size.blob += page.states.len() as u64 * PRODUCER_BYTES;
        }
        if is_shared {
            self.copies += 1;
            let ProducerPage { states, ids, newest, .. } = &**page;
            *page = Rc::new(ProducerPage {
                states: states.clone(),
                ids: ids.clone(),
                newest: *newest,
                place: OnceCell::new(),
            });
        }
        let page = Rc::get_mut(page).expect("a shared page was copied");
        debug_assert_eq!(page.ids.len(), page.states.len());
        page.place.take();
        page
    }

    /// Changes the state of a producer, which will have written up to `last_offset`. `new` makes the state of an unknown
    /// one, and `change` learns whether it did.
    pub fn change<R>(
        &mut self,
        id: ProducerId,
        last_offset: Offset,
        new: impl FnOnce() -> ProducerState,
        change: impl FnOnce(&mut ProducerState, bool) -> R,
    ) -> R {
        if self.pages.is_empty() {
            self.pages.push(Rc::default());
        }
        let index = self.index_of(id);
        let page = self.page_mut(index);
        page.newest = page.newest.max(last_offset);
        let at = match page.find(id) {
            Ok(at) => return change(&mut page.states[at], false),
            Err(at) => at,
        };
        // Most partitions have one producer, or a few.
        page.states.reserve_exact(if page.states.len() < page.states.capacity() {
            0
        } else {
            page.states.len() / 2 + 1
        });
        page.states.insert(at, new());
        page.ids.insert(at, id);
        let result = change(&mut page.states[at], true);
        self.on_added(index, at);
        result
    }

    /// The page has a new producer at the index `at`.
    fn on_added(&mut self, index: usize, at: usize) {
        let was_paged = self.pages.len() > 1;
        self.size.pages += if was_paged { 2 * PRODUCER_BYTES } else { 0 };
        self.size.blob += if was_paged { 0 } else { PRODUCER_BYTES };
        let page = Rc::get_mut(&mut self.pages[index]).expect("the page has just changed");
        if page.states.len() <= PAGE_STATES {
            return;
        }
        // New producers have rising ids, so a page that grows at its end stays full.
        let rest = page.states.split_off(if at == PAGE_STATES { at } else { PAGE_STATES / 2 });
        page.states.shrink_to_fit();
        page.ids.truncate(page.states.len());
        page.ids.shrink_to_fit();
        self.bounds.insert(index, rest[0].id);
        self.pages.insert(index + 1, Rc::new(ProducerPage::new(rest)));
        self.size.pages += unstored_bytes(0) + if was_paged { 0 } else { unstored_bytes(PAGE_STATES + 1) };
        self.size.blob += 2 * PAGE_ENTRY_BYTES;
    }

    /// Removes the producers that `is_removed` in some pages from the id `from` on.
    pub fn remove_some(&mut self, from: ProducerId, is_removed: impl Fn(&ProducerState) -> bool) -> Removal {
        let first = self.index_of(from);
        let mut removal = Removal { has_removed: false, next: self.bounds.get(first + PAGES_A_CALL - 1).copied() };
        for index in (first..self.pages.len().min(first + PAGES_A_CALL)).rev() {
            removal.has_removed |= self.remove_in(index, &is_removed);
        }
        removal
    }

    /// A page that has become small joins the one before it, if that has room. Returns whether a producer was removed.
    fn remove_in(&mut self, index: usize, is_removed: impl Fn(&ProducerState) -> bool) -> bool {
        if !self.pages[index].states.iter().any(&is_removed) {
            return false;
        }
        let was_paged = self.pages.len() > 1;
        let page = self.page_mut(index);
        page.states.retain(|state| !is_removed(state));
        *page = ProducerPage::new(std::mem::take(&mut page.states));
        let len = page.states.len();
        if len == 0 {
            self.pages.remove(index);
            self.bounds.drain(index.saturating_sub(1)..index.max(1).min(self.bounds.len()));
        } else if index > 0 && self.pages[index - 1].states.len() + len <= PAGE_STATES / 2 {
            let page = self.pages.remove(index);
            self.bounds.remove(index - 1);
            let before = self.page_mut(index - 1);
            before.states.extend_from_slice(&page.states);
            before.ids.extend_from_slice(&page.ids);
            before.newest = before.newest.max(page.newest);
        }
        debug_assert_eq!(self.bounds.len(), self.pages.len().saturating_sub(1));
        if was_paged && self.pages.len() == 1 {
            self.size.blob += self.pages[0].states.len() as u64 * PRODUCER_BYTES;
        }
        true
    }

    /// The bytes by which the blob has grown since the last call.
    pub fn take_blob_growth(&mut self) -> u64 {
        std::mem::take(&mut self.size.blob)
    }

    /// The bytes of the pages that have to be written.
    pub fn unstored_bytes(&self) -> u64 {
        self.size.pages
    }

    /// A checkpoint has stored a page, which may have left the table since.
    pub fn on_stored(&mut self, page: &ProducerPage, place: Arc<PagePlace>) {
        page.place.set(place).expect("a page is stored once");
        self.size.pages = self.size.pages.saturating_sub(unstored_bytes(page.states.len()));
    }

    /// No checkpoint shares the pages. Finds out how many bytes the next one has to write.
    pub fn count_unstored(&mut self) {
        let unstored = self.pages.iter().filter(|page| self.pages.len() > 1 && page.place.get().is_none());
        self.size.pages = unstored.map(|page| unstored_bytes(page.states.len())).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::producer_state::producers::unknown;

    #[test]
    fn a_page_of_any_length_finds_each_id_and_each_gap() {
        for len in 0..=PAGE_STATES as i64 + 1 {
            let page = ProducerPage::new((0..len).map(|number| unknown(ProducerId(2 * number))).collect());
            for id in (-1..=2 * len).map(ProducerId) {
                assert_eq!(page.find(id), page.ids.binary_search(&id), "{id:?} among {len}");
            }
        }
    }
}
