//! Builds the producers that a truncation leaves, beside the table in use and one page at a time. The table must not
//! change meanwhile.

use crate::partition::producer_state::earlier_states::EarlierStates;
use crate::partition::producer_state::producer_pages::{PAGE_STATES, ProducerPage, ProducerPages};
use base::{Offset, ProducerId, SortedMap, SortedSet, WallMillis, sorted_map};
use std::ops::Bound;
use std::rc::Rc;

/// The first offset of an open transaction, and its producer.
pub type OpenTransaction = (Offset, ProducerId);

/// `finish` changes at most so many open transactions one by one. With more, the steps build a new set.
const OPEN_CHANGES_MAX: usize = 9 * PAGE_STATES;
/// The transactions that one call of `Remains::drop_some` drops from each list.
const DROPPED_AT_ONCE: usize = 128;

pub struct Rollback {
    earlier: EarlierStates,
    /// The index of the next page of the table.
    next: usize,
    pages: Vec<Rc<ProducerPage>>,
    /// The open transactions of the changed producers after the truncation. A new set also gets those of the others.
    open_after: SortedSet<OpenTransaction>,
    open_change: OpenChange,
}

enum OpenChange {
    /// These were open before the truncation, and their producers change.
    Few(Vec<OpenTransaction>),
    /// A new set replaces the old one, which is copied from this bound on.
    NewSet(Bound<OpenTransaction>),
}

/// What a rollback has replaced. It may be large, so it leaves the memory in slices.
pub struct Remains {
    pages: Vec<Rc<ProducerPage>>,
    earlier: EarlierStates,
    open: sorted_map::IntoKeys<OpenTransaction, ()>,
    begun: sorted_map::IntoIter<Offset, WallMillis>,
}

impl Rollback {
    pub fn new(earlier: EarlierStates) -> Rollback {
        let open_change = OpenChange::Few(Vec::new());
        Rollback { earlier, next: 0, pages: Vec::new(), open_after: SortedSet::new(), open_change }
    }

    pub fn to(&self) -> Offset {
        self.earlier.to()
    }

    /// Builds the successor of the next page that changes, or copies as many open transactions. Returns false if nothing
    /// was left to do.
    pub fn step(&mut self, table: &ProducerPages, open: &SortedSet<OpenTransaction>) -> bool {
        while let Some(page) = table.all().get(self.next) {
            self.next += 1;
            if page.is_written_from(self.to()) {
                self.rebuild(self.next - 1, page);
                return true;
            }
            self.pages.push(page.clone());
        }
        self.copy_open(table, open)
    }

    fn rebuild(&mut self, index: usize, page: &ProducerPage) {
        let Rollback { earlier, pages, open_after, open_change, .. } = self;
        let mut states = Vec::with_capacity(page.states().len());
        for (at, state) in page.states().iter().enumerate() {
            if state.last_offset < earlier.to() {
                states.push(state.clone());
                continue;
            }
            if let OpenChange::Few(open_before) = open_change {
                open_before.extend(state.transaction.map(|first| (first, state.id)));
            }
            if let Some(before) = earlier.get(index, at) {
                debug_assert!(before.id == state.id && before.last_offset < earlier.to());
                open_after.extend(before.transaction.map(|first| (first, before.id)));
                states.push(before.clone());
            }
        }
        if matches!(open_change, OpenChange::Few(before) if before.len() + open_after.len() > OPEN_CHANGES_MAX) {
            *open_change = OpenChange::NewSet(Bound::Unbounded);
        }
        // Two small pages become one, if the table has neither.
        let joins = |last: &mut Rc<ProducerPage>| {
            Rc::strong_count(last) == 1 && last.states().len() + states.len() <= PAGE_STATES / 2
        };
        if let Some(last) = pages.pop_if(joins) {
            states.splice(..0, last.states().iter().cloned());
        }
        states.shrink_to_fit();
        pages.extend((!states.is_empty()).then(|| Rc::new(ProducerPage::new(states))));
    }

    /// Copies the next open transactions of unchanged producers into a new set. Returns false if none was left.
    fn copy_open(&mut self, table: &ProducerPages, open: &SortedSet<OpenTransaction>) -> bool {
        let to = self.to();
        let OpenChange::NewSet(from) = &mut self.open_change else { return false };
        let began_at = *from;
        let before_cut = open.range((began_at, Bound::Unbounded)).take_while(|(first, _)| *first < to);
        for transaction in before_cut.take(PAGE_STATES) {
            let is_unchanged = table.get(transaction.1).is_some_and(|state| state.last_offset < to);
            self.open_after.extend(is_unchanged.then_some(*transaction));
            *from = Bound::Excluded(*transaction);
        }
        *from != began_at
    }

    /// Changes the pages of the table, and its open transactions.
    pub fn finish(self, table: &mut ProducerPages, open: &mut SortedSet<OpenTransaction>) -> Remains {
        assert_eq!(self.next, table.all().len(), "the rollback has seen each page");
        let former_open = match self.open_change {
            OpenChange::NewSet(_) => std::mem::replace(open, self.open_after),
            OpenChange::Few(open_before) => {
                open_before.iter().for_each(|transaction| _ = open.remove(transaction));
                open.extend(self.open_after);
                SortedSet::new()
            }
        };
        debug_assert!(open.last().is_none_or(|(first, _)| *first < self.earlier.to()));
        Remains {
            pages: table.replace(self.earlier.to(), self.pages),
            earlier: self.earlier,
            open: former_open.into_iter(),
            begun: SortedMap::new().into_iter(),
        }
    }
}

impl Remains {
    /// Adds the times at which the removed transactions began.
    pub fn with_begun(self, begun: SortedMap<Offset, WallMillis>) -> Remains {
        Remains { begun: begun.into_iter(), ..self }
    }

    /// Returns false if nothing was left.
    pub fn drop_some(&mut self) -> bool {
        let had_page = self.pages.pop().is_some();
        let had_states = self.earlier.drop_some();
        let had_open = self.open.nth(DROPPED_AT_ONCE).is_some();
        let had_begun = self.begun.nth(DROPPED_AT_ONCE).is_some();
        had_page || had_states || had_open || had_begun
    }
}
