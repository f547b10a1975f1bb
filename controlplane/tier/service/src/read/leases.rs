//! Holds the verified bytes of an answer until the core has fetched all of them.

use crate::store::Run;
use base::{Monotonic, SortedMap};
use bytes::Bytes;
use std::ops::Range;
use std::time::Duration;
use tier_link::SegmentId;

/// The core does not say when its client has gone, so an unused lease ends by itself.
const IDLE_TIME: Duration = Duration::from_secs(10);
/// So many leases stay whatever their size. Otherwise a batch that is larger than the cache would be downloaded and
/// verified again for each of its parts.
const LEASES_KEPT: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    segment: SegmentId,
    end: u64,
    number: u64,
}

struct Lease {
    start: u64,
    run: Run,
    used_at: Monotonic,
}

#[derive(Default)]
pub(super) struct Leases {
    leases: SortedMap<Key, Lease>,
    last_number: u64,
    bytes: u64,
    bytes_max: u64,
}

impl Leases {
    pub fn new(bytes_max: u64) -> Leases {
        Leases { bytes_max, ..Leases::default() }
    }

    pub fn hold(&mut self, segment: SegmentId, verified: Range<u64>, run: Run, now: Monotonic) {
        if verified.is_empty() {
            return;
        }
        self.bytes += run.held_bytes();
        while self.bytes > self.bytes_max && self.leases.len() >= LEASES_KEPT {
            let oldest = self.leases.iter().min_by_key(|(key, lease)| (lease.used_at, key.number));
            self.end(*oldest.expect("there are leases").0);
        }
        self.last_number += 1;
        let key = Key { segment, end: verified.end, number: self.last_number };
        self.leases.insert(key, Lease { start: verified.start, run, used_at: now });
    }

    /// Reading the last byte of a lease ends it.
    pub fn read(&mut self, segment: SegmentId, range: Range<u64>, now: Monotonic) -> Option<Vec<Bytes>> {
        let key = |end| Key { segment, end, number: 0 };
        let mut reaching = self.leases.range_mut(key(range.end)..key(u64::MAX));
        let (&key, lease) = reaching.find(|(_, lease)| lease.start <= range.start)?;
        lease.used_at = now;
        let pieces = lease.run.pieces(range.clone());
        if key.end == range.end {
            self.end(key);
        }
        Some(pieces)
    }

    fn end(&mut self, key: Key) {
        self.bytes -= self.leases.remove(&key).map_or(0, |lease| lease.run.held_bytes());
    }

    pub fn expire(&mut self, now: Monotonic) {
        self.leases.retain(|_, lease| now < lease.used_at + IDLE_TIME);
        self.bytes = self.leases.values().map(|lease| lease.run.held_bytes()).sum();
    }
}
