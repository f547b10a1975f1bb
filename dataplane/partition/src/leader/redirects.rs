//! Notices that consumers come back from a follower without their records (dataplane/FETCH.md#reading-from-a-follower).
//!
//! A follower that cannot read a record may stay in the ISR, and the protocol lets it tell its leader nothing.

use base::{IdMap, Monotonic, Offset, PartitionId};
use std::time::Duration;

/// The leader answers one Fetch itself after so many redirects for an offset, if the first is `PATIENCE` old.
const REDIRECTS_MAX: u32 = 4;
const PATIENCE: Duration = Duration::from_secs(2);
/// All counts begin again after this time, or when so many offsets have one.
const MEMORY: Duration = Duration::from_secs(60);
const OFFSETS_MAX: usize = 16_384;

struct Count {
    redirects: u32,
    since: Monotonic,
}

#[derive(Default)]
pub(crate) struct Redirects {
    counts: IdMap<(PartitionId, Offset), Count>,
    forget_at: Monotonic,
}

impl Redirects {
    /// Counts a redirect for an offset that has records. Returns false if the leader has to serve them instead.
    #[inline(never)]
    pub(crate) fn admit(&mut self, now: Monotonic, partition: PartitionId, offset: Offset) -> bool {
        if now >= self.forget_at || self.counts.len() >= OFFSETS_MAX {
            self.counts.clear();
            self.forget_at = now + MEMORY;
        }
        let count = self.counts.entry((partition, offset)).or_insert(Count { redirects: 0, since: now });
        count.redirects += 1;
        let is_in_vain = count.redirects > REDIRECTS_MAX && now >= count.since + PATIENCE;
        if is_in_vain {
            self.counts.remove(&(partition, offset));
        }
        !is_in_vain
    }
}
