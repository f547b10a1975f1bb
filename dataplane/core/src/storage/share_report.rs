//! The metrics of a core's share partitions.

use counters::{CoreCounters, Counter};
use share::ShareCounts;

pub(crate) fn count_shares(counters: &CoreCounters, counts: ShareCounts) {
    counters.set(Counter::SharePartitions, counts.partitions);
    counters.set(Counter::ShareUsed, counts.used_bytes);
    for (total, value) in [
        (Counter::ShareLoads, counts.loads),
        (Counter::ShareLoadsRefused, counts.refused_loads),
        (Counter::ShareAcquired, counts.acquired),
        (Counter::ShareAccepted, counts.accepted),
        (Counter::ShareReleased, counts.released),
        (Counter::ShareRejected, counts.rejected),
        (Counter::ShareRenewed, counts.renewed),
        (Counter::ShareExpired, counts.expired),
        (Counter::ShareExhausted, counts.exhausted),
        (Counter::ShareWrites, counts.writes),
        (Counter::ShareWritesFailed, counts.failed_writes),
    ] {
        counters.add(total, value - counters.get(total));
    }
}
