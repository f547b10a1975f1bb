//! The producers of a log as they were at the end of a segment (nvme/RECOVERY.md#producer-history). The log
//! takes appends meanwhile.

use crate::api::SegmentAnswer;
use crate::lists::archived_list::Section;
use crate::partition::Partition;
use base::{Offset, ProducerId, SortedMap};
use nvme_format::blob::{EarlierState, ProducerState};

/// The states that one call of `drop_some` frees.
const DROPPED_AT_ONCE: usize = 512;

pub struct PastProducers {
    at: Offset,
    /// The states at that offset of the producers that have written since.
    replaced: SortedMap<ProducerId, ProducerState>,
    /// The sections of the history from `at` on that were looked at, and that cannot grow.
    sections_done: usize,
}

impl PastProducers {
    pub fn new(at: Offset) -> PastProducers {
        PastProducers { at, replaced: SortedMap::new(), sections_done: 0 }
    }

    /// The section of the history that `add` needs next. `None` if `page` can follow.
    pub fn next_section<'a>(&mut self, log: &'a Partition) -> Option<&'a Section<EarlierState>> {
        let mut sections = log.history().states().sections_from(self.at).skip(self.sections_done).peekable();
        while let Some(section) = sections.next() {
            if section.keys().lowest < self.at {
                return Some(section);
            }
            self.sections_done += usize::from(sections.peek().is_some());
        }
        None
    }

    /// Takes the items of `next_section`. Returns whether `page` can follow.
    pub fn add(&mut self, log: &Partition, items: &[EarlierState]) -> bool {
        for earlier in items.iter().filter(|it| it.state.last_offset < self.at && self.at <= it.replaced_at) {
            self.replaced.insert(earlier.state.id, earlier.state.clone());
        }
        let mut sections = log.history().states().sections_from(self.at).skip(self.sections_done);
        let is_last = sections.len() == 1;
        let may_grow = is_last && sections.all(|last| last.items().is_ok());
        self.sections_done += usize::from(!may_grow);
        is_last
    }

    /// Looks at `count_max` of today's producers. So it leaves out those that have expired.
    pub fn page(&self, log: &Partition, from: ProducerId, count_max: usize) -> SegmentAnswer {
        let mut today = log.producers().iter_from(from);
        let then = today.by_ref().take(count_max).filter_map(|state| match state.last_offset < self.at {
            true => Some(state),
            false => self.replaced.get(&state.id),
        });
        let states = then.cloned().collect();
        SegmentAnswer::Producers { states, next: today.next().map(|state| state.id) }
    }

    /// Returns whether states are left.
    pub fn drop_some(&mut self) -> bool {
        (0..DROPPED_AT_ONCE).all(|_| self.replaced.pop_last().is_some())
    }
}
