//! The segments of one partition that have the same state, in the order of their ends.

use base::{LeaderEpoch, NodeId, Offset, PartitionId, SortedMap};
use std::collections::{VecDeque, vec_deque};
use tier_link::{EpochOffset, RemoteSegment, SegmentId, SegmentOrigin};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentKey {
    pub end: Offset,
    pub id: SegmentId,
}

/// A `RemoteSegment` without what all segments of its partition share. That halves the memory of a catalog.
#[derive(Debug)]
pub(crate) struct ListedSegment {
    pub id: SegmentId,
    pub base: Offset,
    pub end: Offset,
    pub bytes: u32,
    pub largest_timestamp: i64,
    /// Never empty.
    pub epochs: Box<[EpochOffset]>,
    pub origin: SegmentOrigin,
    may_have_aborts: bool,
    broker: NodeId,
    copied_at: i64,
}

impl ListedSegment {
    pub fn new(segment: RemoteSegment) -> ListedSegment {
        let RemoteSegment {
            id, base, end, bytes, largest_timestamp, origin, may_have_aborts, broker, copied_at, ..
        } = segment;
        let epochs = segment.epochs.into();
        ListedSegment { id, base, end, bytes, largest_timestamp, epochs, origin, may_have_aborts, broker, copied_at }
    }

    pub fn to_remote(&self, topic_name: &str, partition: PartitionId) -> RemoteSegment {
        RemoteSegment {
            id: self.id,
            topic_name: topic_name.to_owned(),
            partition,
            base: self.base,
            end: self.end,
            bytes: self.bytes,
            largest_timestamp: self.largest_timestamp,
            epochs: self.epochs.to_vec(),
            may_have_aborts: self.may_have_aborts,
            broker: self.broker,
            copied_at: self.copied_at,
            origin: self.origin,
        }
    }

    pub fn key(&self) -> SegmentKey {
        SegmentKey { end: self.end, id: self.id }
    }

    /// The first offset that can be read. Earlier ones lay before the log start when the segment was copied.
    pub fn first(&self) -> Offset {
        self.base.max(self.epochs[0].offset)
    }

    pub fn last_epoch(&self) -> LeaderEpoch {
        self.epochs[self.epochs.len() - 1].epoch
    }

    pub fn is_restored(&self) -> bool {
        matches!(self.origin, SegmentOrigin::Restored { .. })
    }
}

/// Nearly all segments come at the back and leave at the front, which takes constant time.
#[derive(Debug, Default)]
pub(crate) struct SegmentList {
    segments: VecDeque<ListedSegment>,
    bytes: u64,
    /// How many segments end in each epoch.
    last_epochs: SortedMap<LeaderEpoch, usize>,
}

impl SegmentList {
    pub fn insert(&mut self, segment: ListedSegment) {
        self.bytes += u64::from(segment.bytes);
        *self.last_epochs.entry(segment.last_epoch()).or_default() += 1;
        let at = self.position(segment.key()).expect_err("the catalog adds each segment once");
        self.segments.insert(at, segment);
    }

    pub fn remove(&mut self, key: SegmentKey) -> Option<ListedSegment> {
        let segment = self.segments.remove(self.position(key).ok()?)?;
        self.bytes -= u64::from(segment.bytes);
        if let Some(count @ 2..) = self.last_epochs.remove(&segment.last_epoch()) {
            self.last_epochs.insert(segment.last_epoch(), count - 1);
        }
        if self.segments.len() <= self.segments.capacity() / 4 {
            self.segments.shrink_to(2 * self.segments.len());
        }
        Some(segment)
    }

    pub fn get(&self, key: SegmentKey) -> Option<&ListedSegment> {
        self.segments.get(self.position(key).ok()?)
    }

    pub fn iter(&self) -> vec_deque::Iter<'_, ListedSegment> {
        self.segments.iter()
    }

    /// The segments that have this offset or later ones.
    pub fn ending_after(&self, offset: Offset) -> vec_deque::Iter<'_, ListedSegment> {
        self.segments.range(self.segments.partition_point(|segment| segment.end <= offset)..)
    }

    /// All segments for `None`.
    pub fn after(&self, key: Option<SegmentKey>) -> vec_deque::Iter<'_, ListedSegment> {
        self.segments.range(self.segments.partition_point(|segment| Some(segment.key()) <= key)..)
    }

    /// The oldest epoch in which a segment ends.
    pub fn oldest_epoch(&self) -> Option<LeaderEpoch> {
        self.last_epochs.keys().next().copied()
    }

    pub fn count(&self) -> u64 {
        self.segments.len() as u64
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    fn position(&self, key: SegmentKey) -> Result<usize, usize> {
        self.segments.binary_search_by_key(&key, ListedSegment::key)
    }
}
