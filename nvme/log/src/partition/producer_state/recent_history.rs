//! Dense boundaries near the end of a replicated log, in memory only (nvme/RECOVERY.md#truncations). A change of
//! leader often cuts the last batches of a replica, and producers wait for that. With these boundaries, it reads little.

use base::Offset;
use nvme_format::blob::{EarlierState, HistoryMark, ProducerState};
use std::collections::VecDeque;

/// A mark follows the last one after so many bytes.
const MARK_INTERVAL: u64 = 256 * 1024;
/// While the high watermark stands still, the oldest marks go when there are more of them, or more states.
const MARKS_MAX: usize = 256;
const STATES_MAX: usize = 4096;

#[derive(Clone, Debug, Default)]
pub struct RecentHistory {
    marks: VecDeque<HistoryMark>,
    /// The state of each producer before its first batch after a mark, in the order of these batches.
    states: VecDeque<EarlierState>,
}

impl RecentHistory {
    /// Whether the batch at this position gets a mark.
    pub fn is_mark_due(&self, position: u64) -> bool {
        self.marks.back().is_none_or(|last| position - last.position.0 >= MARK_INTERVAL)
    }

    /// Adds a mark, and drops those that only a cut below the high watermark would need.
    #[cold]
    pub fn add_mark(&mut self, mark: HistoryMark, high_watermark: Offset) {
        self.marks.push_back(mark);
        while let Some(second) = self.marks.get(1).map(|mark| mark.offset)
            && (second <= high_watermark || self.marks.len() > MARKS_MAX || self.states.len() > STATES_MAX)
        {
            self.marks.pop_front();
            self.states.drain(..self.states.partition_point(|earlier| earlier.replaced_at < second));
        }
    }

    /// The batch at this offset replaces the state of a producer.
    pub fn on_replaced(&mut self, state: &ProducerState, replaced_at: Offset) {
        if self.marks.back().is_some_and(|last| state.last_offset < last.offset) {
            self.states.push_back(EarlierState { replaced_at, state: state.clone() });
        }
    }

    /// The last mark at or below the offset.
    pub fn mark_at(&self, offset: Offset) -> Option<HistoryMark> {
        self.marks.iter().rev().find(|mark| mark.offset <= offset).copied()
    }

    /// The states at a mark of those producers that have written since.
    pub fn states_at(&self, mark: Offset) -> impl Iterator<Item = &ProducerState> {
        let at_mark = self.states.iter().filter(move |it| it.state.last_offset < mark && mark <= it.replaced_at);
        at_mark.map(|earlier| &earlier.state)
    }

    pub fn truncate(&mut self, to: Offset) {
        self.marks.truncate(self.marks.partition_point(|mark| mark.offset <= to));
        self.states.truncate(self.states.partition_point(|earlier| earlier.replaced_at < to));
    }
}
