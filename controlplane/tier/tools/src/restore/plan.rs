//! Chooses the segments of one partition. A store may also hold duplicates, overlaps, and records that an unclean
//! election has replaced.

use base::{LeaderEpoch, Offset};
use std::cmp::Reverse;
use std::ops::Range;
use tier_link::{EpochOffset, RemoteSegment, SegmentOrigin};

/// A segment of the source that has all its objects.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub segment: RemoteSegment,
    /// Its leader epoch checkpoint. It begins at the log start of the time of the copy.
    pub history: Vec<EpochOffset>,
    /// Kafka's plugins do not store it.
    pub partition_count: Option<u32>,
}

impl Candidate {
    fn epoch_before(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.history.iter().rfind(|entry| entry.offset < offset).map(|entry| entry.epoch)
    }

    /// The highest offset up to `end` before which this segment has records of the log of `newest`.
    fn shared_end(&self, newest: &Candidate, end: Offset) -> Option<Offset> {
        let first = self.segment.base.max(newest.log_start());
        let last = self.segment.end.min(end);
        let borders = self.history.iter().chain(&newest.history).map(|entry| entry.offset).chain([last]);
        borders.filter(|it| first < *it && *it <= last && self.epoch_before(*it) == newest.epoch_before(*it)).max()
    }

    fn log_start(&self) -> Offset {
        self.history.first().map_or(Offset::ZERO, |first| first.offset)
    }
}

/// The batches of a segment that lie before `end`.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub source: RemoteSegment,
    pub end: Offset,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The log start of the restored partition. It lies in the first step.
    pub start: Offset,
    /// Each begins where the one before it ends, unless the source has a gap there.
    pub steps: Vec<Step>,
    /// The last known log start of the original. Records before it were deleted on purpose.
    pub deleted_before: Offset,
}

impl Plan {
    /// Walks back from the newest segment, along its epochs, up to its log start or the oldest segment.
    pub fn new(mut candidates: Vec<Candidate>) -> Plan {
        candidates.retain(|it| it.segment.base.max(it.log_start()) < it.segment.end);
        let newest =
            candidates.iter().max_by_key(|it| (it.epoch_before(it.segment.end), it.segment.end, it.log_start()));
        let Some(newest) = newest.cloned() else { return Plan::default() };
        candidates.sort_by_key(|it| it.segment.end);
        let mut covering = Vec::new();
        let mut steps = Vec::new();
        let mut end = newest.segment.end;
        while end > newest.log_start() {
            covering.extend(std::iter::from_fn(|| candidates.pop_if(|it| it.segment.end >= end)));
            covering.retain(|it| it.segment.base < end);
            // Two logs that have the same epoch at an offset are equal up to that offset.
            let fitting = covering.iter().filter(|it| it.epoch_before(end) == newest.epoch_before(end));
            let merit =
                |it: &&RemoteSegment| (it.end == end, it.origin != SegmentOrigin::Kafka, Reverse(it.base), it.id);
            let Some(source) = fitting.map(|it| &it.segment).max_by_key(merit) else {
                let earlier = covering.iter().chain(&candidates).filter_map(|it| it.shared_end(&newest, end));
                let Some(before_gap) = earlier.max() else { break };
                debug_assert!(before_gap < end);
                end = before_gap;
                continue;
            };
            steps.push(Step { source: source.clone(), end });
            end = source.base;
        }
        steps.reverse();
        Plan { start: end.max(newest.log_start()), steps, deleted_before: newest.log_start() }
    }

    pub fn end(&self) -> Offset {
        self.steps.last().map_or(self.start, |last| last.end)
    }

    /// The offsets between a step and the next that the source lacks.
    pub fn gap_after(&self, index: usize) -> Option<Range<Offset>> {
        let gap = self.steps[index].end..self.steps.get(index + 1)?.source.base;
        (!gap.is_empty()).then_some(gap)
    }

    pub fn gaps(&self) -> impl Iterator<Item = Range<Offset>> {
        (0..self.steps.len()).filter_map(|index| self.gap_after(index))
    }

    /// An upper limit, because a step may take only the beginning of its segment.
    pub fn bytes(&self) -> u64 {
        self.steps.iter().map(|step| u64::from(step.source.bytes)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{NodeId, PartitionId, Uuid};
    use tier_link::SegmentId;

    /// The offsets of a segment, and the epochs of its history with their first offsets.
    type Stored<'a> = (Range<i64>, &'a [(i32, i64)]);
    const FIRST: &[(i32, i64)] = &[(0, 0)];

    /// Returns the log start, and for each step the number of its segment with its offsets.
    fn planned(stored: &[Stored<'_>]) -> (i64, Vec<(u128, Range<i64>)>) {
        let entry = |&(epoch, offset): &(i32, i64)| EpochOffset { epoch: LeaderEpoch(epoch), offset: Offset(offset) };
        let candidates = (0..).zip(stored).map(|(number, (offsets, history))| Candidate {
            segment: RemoteSegment {
                id: SegmentId(Uuid(number)),
                topic_name: "t".into(),
                partition: PartitionId::default(),
                base: Offset(offsets.start),
                end: Offset(offsets.end),
                bytes: 100,
                largest_timestamp: 0,
                epochs: Vec::new(),
                may_have_aborts: false,
                broker: NodeId(1),
                copied_at: 0,
                origin: SegmentOrigin::Pollux,
            },
            history: history.iter().map(entry).collect(),
            partition_count: None,
        });
        let plan = Plan::new(candidates.collect());
        (plan.start.0, plan.steps.iter().map(|step| (step.source.id.0.0, step.source.base.0..step.end.0)).collect())
    }

    #[test]
    fn duplicates_and_overlaps_give_each_offset_once() {
        let stored = [(0..10, FIRST), (0..10, FIRST), (10..20, FIRST), (15..30, &[(0, 0), (1, 25)])];
        assert_eq!(planned(&stored), (0, vec![(1, 0..10), (2, 10..15), (3, 15..30)]));
    }

    #[test]
    fn the_line_of_an_unclean_leader_wins_over_a_longer_one() {
        let unclean: &[_] = &[(0, 0), (1, 12)];
        let stored = [(18..25, unclean), (11..18, unclean), (0..18, FIRST), (18..90, FIRST)];
        assert_eq!(planned(&stored), (0, vec![(2, 0..11), (1, 11..18), (0, 18..25)]));
        assert_eq!(planned(&[(18..25, unclean), (0..18, FIRST)]), (0, vec![(1, 0..12), (0, 18..25)]));
    }

    #[test]
    fn the_log_start_ends_the_history_and_a_gap_does_not() {
        assert_eq!(planned(&[(0..10, FIRST), (20..30, FIRST)]), (0, vec![(0, 0..10), (1, 20..30)]));
        assert_eq!(planned(&[(0..10, FIRST), (20..30, &[(0, 15)])]), (20, vec![(1, 20..30)]));
        let trimmed = [(0..10, FIRST), (10..20, FIRST), (20..30, &[(0, 15)])];
        assert_eq!(planned(&trimmed), (15, vec![(1, 10..20), (2, 20..30)]));
        assert_eq!(planned(&[]), (0, vec![]));
    }
}
