//! Builds the producers that a truncation leaves, beside the table in use and one page at a time. The table must not
//! change meanwhile.

use super::producer_pages::{PAGE_STATES, ProducerPage, ProducerPages};
use base::{Offset, ProducerId};
use nvme_format::blob::ProducerState;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// What the producers that a truncation changes had written before it. One that had written nothing is missing. The
/// boxes keep the nodes of the map small, which makes millions of insertions in any order much faster.
pub type EarlierStates = BTreeMap<ProducerId, Box<ProducerState>>;

pub struct Rollback {
    to: Offset,
    /// Those that no new page has yet.
    earlier: EarlierStates,
    /// The index of the next page of the table.
    next: usize,
    pages: Vec<Rc<ProducerPage>>,
    /// The open transactions of the changed producers, before and after the truncation.
    open_before: Vec<(Offset, ProducerId)>,
    open_after: Vec<(Offset, ProducerId)>,
}

impl Rollback {
    pub fn new(to: Offset, earlier: EarlierStates) -> Rollback {
        Rollback { to, earlier, next: 0, pages: Vec::new(), open_before: Vec::new(), open_after: Vec::new() }
    }

    /// Goes on to the next page that changes, and builds its successor. Returns false if there is none.
    pub fn step(&mut self, table: &ProducerPages) -> bool {
        while let Some(page) = table.all().get(self.next) {
            self.next += 1;
            if page.is_written_from(self.to) {
                self.rebuild(page);
                return true;
            }
            self.pages.push(page.clone());
        }
        false
    }

    fn rebuild(&mut self, page: &ProducerPage) {
        let Rollback { pages, open_before, open_after, .. } = self;
        let mut states = Vec::with_capacity(page.states().len());
        for state in page.states() {
            if state.last_offset < self.to {
                states.push(state.clone());
                continue;
            }
            open_before.extend(state.transaction.map(|first| (first, state.id)));
            if let Some(earlier) = self.earlier.remove(&state.id) {
                debug_assert!(earlier.last_offset < self.to);
                open_after.extend(earlier.transaction.map(|first| (first, earlier.id)));
                states.push(*earlier);
            }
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

    /// Takes the earlier states of producers that the table does not have.
    pub fn take_unknown(&mut self) -> EarlierStates {
        std::mem::take(&mut self.earlier)
    }

    /// Changes the pages of the table, and its open transactions. Returns the former pages.
    pub fn finish(self, table: &mut ProducerPages, open: &mut BTreeSet<(Offset, ProducerId)>) -> Vec<Rc<ProducerPage>> {
        assert_eq!(self.next, table.all().len(), "the rollback has seen each page");
        self.open_before.iter().for_each(|transaction| _ = open.remove(transaction));
        open.extend(self.open_after);
        table.replace(self.to, self.pages)
    }
}
