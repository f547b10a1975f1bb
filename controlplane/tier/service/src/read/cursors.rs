//! Where the recent readers are. Requests do not name their reader, so a reader is known by the offset that it will
//! ask for next.

use crate::store::Place;
use base::{Monotonic, Offset, PartitionId, SortedMap};
use std::time::Duration;
use tier_link::SegmentId;

/// A reader that is silent for so long loses its share of the cache.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The last answer of a reader.
#[derive(Clone, Copy)]
pub(super) struct Trail {
    pub segment: SegmentId,
    pub start: Place,
    pub end: Place,
    /// The bytes that the reader has read in sequence before this answer.
    pub streak: u64,
}

struct Cursor {
    trail: Option<Trail>,
    seen_at: Monotonic,
}

#[derive(Default)]
pub(super) struct Cursors(SortedMap<(PartitionId, Offset), Cursor>);

impl Cursors {
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Notes a request. Returns the answer that it follows, or from which it asks for records again.
    pub fn arrive(&mut self, partition: PartitionId, from: Offset, now: Monotonic) -> Option<Trail> {
        let nearest = self.0.range((partition, from)..=(partition, Offset(i64::MAX))).next();
        let known = nearest.filter(|(_, cursor)| cursor.trail.is_some_and(|trail| trail.start.offset <= from));
        let trail = known.map(|(key, _)| *key).and_then(|key| self.0.remove(&key)?.trail);
        self.0.insert((partition, from), Cursor { trail, seen_at: now });
        trail
    }

    pub fn advance(&mut self, partition: PartitionId, from: Offset, trail: Trail, now: Monotonic) {
        self.0.remove(&(partition, from));
        self.0.insert((partition, trail.end.offset.max(from)), Cursor { trail: Some(trail), seen_at: now });
    }

    pub fn has_reader_before(&self, partition: PartitionId, offset: Offset) -> bool {
        self.0.range((partition, Offset(i64::MIN))..(partition, offset)).next().is_some()
    }

    pub fn expire(&mut self, now: Monotonic) {
        self.0.retain(|_, cursor| now < cursor.seen_at + SILENCE_MAX);
    }
}
