//! What each producer had written at earlier offsets (nvme/RECOVERY.md#producer-history).
//!
//! A *boundary* is the base of a segment, or a mark within one. When a producer writes for the first time after a
//! boundary, the history gets its state from before. So a new boundary costs nothing, however many producers there are.

use crate::lists::archived_list::{Archived, ArchivedList};
use crate::partition::layout::segments::Segments;
use crate::partition::producer_state::recent_history::RecentHistory;
use crate::partition::state_size::PRODUCER_BYTES;
use base::{Offset, Position};
use batch::NO_TIMESTAMP;
use nvme_format::blob::{EarlierState, HistoryMark, ProducerState, Segment};
use nvme_format::pages::{PageKeys, StateList};

/// A mark follows the last boundary after so many bytes, so that a truncation reads no more.
const MARK_INTERVAL: u64 = 64 * 1024 * 1024;
/// Number of marks that are kept.
const MARKS_MAX: usize = 4;

impl Archived for EarlierState {
    const LIST: StateList = StateList::History;
    const PAGE_ITEMS: usize = 512;

    fn keys(&self) -> PageKeys {
        let key = self.replaced_at;
        PageKeys { first: key, last: key, lowest: self.state.last_offset, lowest_after: Offset::ZERO }
    }
}

#[derive(Clone, Debug, Default)]
pub struct History {
    states: ArchivedList<EarlierState>,
    /// The states are complete for the boundaries from this offset on.
    complete_from: Offset,
    marks: Vec<HistoryMark>,
    /// The newest boundary.
    boundary: Offset,
    boundary_position: u64,
    /// Only in a log with other replicas.
    recent: Option<Box<RecentHistory>>,
}

fn mark_at(segment: &Segment) -> HistoryMark {
    let (offset, position) = (segment.base, segment.position);
    HistoryMark { offset, position, largest_timestamp: NO_TIMESTAMP, offset_of_largest: offset }
}

/// A mark before the next batch, which has this offset and position.
fn mark_at_end(offset: Offset, position: u64, segments: &Segments) -> HistoryMark {
    let Segment { largest_timestamp, offset_of_largest, .. } = *segments.active();
    HistoryMark { offset, position: Position(position), largest_timestamp, offset_of_largest }
}

impl History {
    pub fn new(states: ArchivedList<EarlierState>, from: Offset, marks: Vec<HistoryMark>, segments: &Segments) -> Self {
        let mut history = History { states, complete_from: from, marks, ..History::default() };
        history.find_boundary(segments);
        history
    }

    pub fn states(&self) -> &ArchivedList<EarlierState> {
        &self.states
    }

    pub fn states_mut(&mut self) -> &mut ArchivedList<EarlierState> {
        &mut self.states
    }

    pub fn complete_from(&self) -> Offset {
        self.complete_from
    }

    pub fn marks(&self) -> &[HistoryMark] {
        &self.marks
    }

    /// The last boundary at or below the offset. `None` if the history does not have the state of all producers there.
    pub fn boundary_at(&self, offset: Offset, segments: &Segments) -> Option<HistoryMark> {
        Some(self.any_boundary_at(offset, segments)).filter(|boundary| boundary.offset >= self.complete_from)
    }

    /// True in a log with other replicas.
    pub fn keeps_recent(&self) -> bool {
        self.recent.is_some()
    }

    pub fn keep_recent(&mut self) {
        self.recent.get_or_insert_default();
    }

    /// A boundary in memory that is nearer to the offset than `boundary_at`, with the states of producers there.
    pub fn recent_boundary_at(
        &self,
        offset: Offset,
        segments: &Segments,
    ) -> Option<(HistoryMark, impl Iterator<Item = &ProducerState>)> {
        let recent = self.recent.as_ref()?;
        let mark = recent.mark_at(offset).filter(|mark| mark.offset > self.any_boundary_at(offset, segments).offset)?;
        Some((mark, recent.states_at(mark.offset)))
    }

    fn any_boundary_at(&self, offset: Offset, segments: &Segments) -> HistoryMark {
        let segment = segments.containing(offset);
        let mark = self.marks.iter().rev().find(|mark| (segment.base..=offset).contains(&mark.offset));
        mark.copied().unwrap_or_else(|| mark_at(segment))
    }

    /// The segments have changed.
    pub fn find_boundary(&mut self, segments: &Segments) {
        let boundary = self.any_boundary_at(Offset(i64::MAX), segments);
        self.boundary = boundary.offset;
        self.boundary_position = boundary.position.0;
    }

    /// A batch with this offset and position comes next. Returns the bytes by which a blob has grown.
    pub fn before_batch(&mut self, offset: Offset, position: u64, segments: &Segments, high_watermark: Offset) -> u64 {
        debug_assert!(self.boundary <= offset && self.boundary_position <= position);
        if let Some(recent) = self.recent.as_mut().filter(|recent| recent.is_mark_due(position)) {
            recent.add_mark(mark_at_end(offset, position, segments), high_watermark);
        }
        if position - self.boundary_position < MARK_INTERVAL {
            return 0;
        }
        self.marks.drain(..self.marks.len().saturating_sub(MARKS_MAX - 1));
        self.marks.push(mark_at_end(offset, position, segments));
        self.find_boundary(segments);
        size_of::<HistoryMark>() as u64
    }

    /// The batch at this offset replaces the state of a producer. Returns the bytes by which a blob has grown.
    pub fn on_replaced(&mut self, state: &ProducerState, replaced_at: Offset) -> u64 {
        if let Some(recent) = &mut self.recent {
            recent.on_replaced(state, replaced_at);
        }
        if state.last_offset >= self.boundary {
            return 0;
        }
        self.states.push(EarlierState { replaced_at, state: state.clone() });
        PRODUCER_BYTES
    }

    /// The first segments are gone.
    pub fn delete_before(&mut self, segments: &Segments) {
        let first = segments.first().base;
        self.states.delete_before(first);
        self.marks.retain(|mark| mark.offset > first);
        self.find_boundary(segments);
    }

    /// The cleaner has replaced a part of the first segment. Its new base is no boundary.
    pub fn on_segment_split(&mut self, segments: &Segments) {
        self.complete_from = self.complete_from.max(segments.first().base.plus(1));
        self.marks.retain(|mark| mark.offset > segments.first().base);
        self.find_boundary(segments);
    }

    pub fn truncate(&mut self, to: Offset, segments: &Segments) {
        self.states.truncate(to);
        self.recent.iter_mut().for_each(|recent| recent.truncate(to));
        self.marks.retain(|mark| mark.offset <= to && mark.offset > segments.first().base);
        self.complete_from = self.complete_from.min(to.plus(1));
        self.find_boundary(segments);
    }

    /// Forgets everything. The history begins again with the active segment.
    pub fn clear(&mut self, segments: &Segments) {
        self.states.truncate(Offset(i64::MIN));
        self.recent.iter_mut().for_each(|recent| recent.truncate(Offset(i64::MIN)));
        self.marks.clear();
        self.complete_from = segments.active().base;
        self.find_boundary(segments);
    }
}
