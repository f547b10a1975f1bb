//! The gauges of a core's log.

use counters::{CoreCounters, Counter};
use nvme_log::Store;
use partition::Partitions;

pub(super) fn set_gauges(counters: &CoreCounters, store: &Store, partitions: &Partitions) {
    let block = base::BLOCK_SIZE as u64;
    let (journal_used, journal) = store.journal_use();
    for (gauge, value) in [
        (Counter::JournalUsed, journal_used * block),
        (Counter::JournalCapacity, journal * block),
        (Counter::NamespaceFree, store.free_bytes()),
        (Counter::NamespaceUsed, store.used_bytes()),
        (Counter::BlockCacheUsed, store.block_cache_use().bytes as u64),
        (Counter::BlockCacheCapacity, store.block_cache_use().capacity as u64),
        (Counter::Leaders, partitions.leader_count() as u64),
        (Counter::Partitions, store.partition_count() as u64),
    ] {
        counters.set(gauge, value);
    }
}
