//! What producers had written before the cut of a truncation. A producer's page and index in the table lead to its earlier
//! state, so no second search is needed. Therefore the table must not change meanwhile.

use crate::lists::chunked_list::ChunkedList;
use crate::partition::producer_state::producer_pages::{PAGE_STATES, ProducerPages};
use base::{Offset, ProducerId};
use nvme_format::blob::ProducerState;
use std::num::NonZeroU32;

#[derive(Default)]
pub struct EarlierStates {
    /// The offset of the cut.
    to: Offset,
    /// `numbers[page][at]` belongs to the producer at the index `at` of a page. It is the index of its earlier state in
    /// `states`, plus 1. The list of a page stays empty until one of its producers gets an earlier state.
    numbers: Vec<Vec<Option<NonZeroU32>>>,
    states: ChunkedList<ProducerState>,
}

impl EarlierStates {
    pub fn new(to: Offset, table: &ProducerPages) -> EarlierStates {
        EarlierStates { to, numbers: vec![Vec::new(); table.all().len()], states: ChunkedList::default() }
    }

    pub fn to(&self) -> Offset {
        self.to
    }

    /// Returns the earlier state of a producer. If it has none yet, `new` makes one. Returns `None` if the table does not
    /// have the producer, or if the cut does not change its page.
    pub fn entry(
        &mut self,
        table: &ProducerPages,
        id: ProducerId,
        new: impl FnOnce() -> ProducerState,
    ) -> Option<&mut ProducerState> {
        assert_eq!(self.numbers.len(), table.all().len(), "the table does not change during a truncation");
        let index = table.index_of(id);
        let page = table.all().get(index).filter(|page| page.is_written_from(self.to))?;
        let at = page.find(id).ok()?;
        let numbers = &mut self.numbers[index];
        numbers.resize(page.states().len(), None);
        let number = numbers[at].get_or_insert_with(|| {
            self.states.push_back(new());
            u32::try_from(self.states.len()).ok().and_then(NonZeroU32::new).expect("each state takes memory")
        });
        Some(&mut self.states[number.get() as usize - 1])
    }

    /// The earlier state of the producer at the index `at` of a page. `None` if it had written nothing.
    pub fn get(&self, page: usize, at: usize) -> Option<&ProducerState> {
        let number = (*self.numbers[page].get(at)?)?;
        Some(&self.states[number.get() as usize - 1])
    }

    /// The earlier states of the producers that the cut changes, in the order of their ids.
    pub fn of_changed(&self, table: &ProducerPages) -> impl Iterator<Item = &ProducerState> {
        let pages = table.all().iter().enumerate().filter(|(_, page)| page.is_written_from(self.to));
        pages.flat_map(move |(index, page)| {
            let changed = page.states().iter().enumerate().filter(|(_, state)| state.last_offset >= self.to);
            changed.filter_map(move |(at, _)| self.get(index, at))
        })
    }

    /// Frees the memory of about one page. Returns false if none was left.
    pub fn drop_some(&mut self) -> bool {
        self.states.truncate(self.states.len().saturating_sub(PAGE_STATES));
        self.numbers.pop().is_some()
    }
}
