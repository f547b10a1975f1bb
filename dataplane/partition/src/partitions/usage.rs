//! What the partitions contribute to the metrics of their topics.

use crate::partition_table::{Partition, PartitionTable};
use base::TopicId;
use link::{TopicUsage, USAGE_PAGE_ITEMS};
use nvme_log::Store;

/// The counts of partitions that were measured or dropped, until the core takes them.
#[derive(Debug, Default)]
pub(super) struct UsageCollector {
    produced: Vec<(TopicId, TopicUsage)>,
}

impl UsageCollector {
    pub(super) fn measure(
        &mut self,
        table: &mut PartitionTable,
        store: &Store,
        mut slot: usize,
    ) -> (Vec<(TopicId, TopicUsage)>, Option<usize>) {
        let mut sizes = Vec::new();
        while sizes.len() < USAGE_PAGE_ITEMS {
            let Some((token, _)) = table.iter_from(slot).next() else { return (sizes, None) };
            let partition = table.get_mut(token).expect("the table has just named it");
            self.collect(partition);
            let log = partition.replica.log();
            let mut usage = TopicUsage::default();
            if store.is_open(log) {
                usage.stored_bytes = store.partition(log).size();
                // This takes one step for each page of producers.
                usage.producer_ids = store.partition(log).producers().iter().count() as u64;
            }
            sizes.push((partition.replica.id().topic, usage));
            slot = token.0.index() + 1;
        }
        (sizes, Some(slot))
    }

    pub(super) fn collect(&mut self, partition: &mut Partition) {
        if let Some(usage) = partition.produced.take() {
            self.produced.push((partition.replica.id().topic, usage));
        }
    }

    pub(super) fn take(&mut self) -> Vec<(TopicId, TopicUsage)> {
        std::mem::take(&mut self.produced)
    }
}
