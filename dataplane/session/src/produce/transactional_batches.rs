//! The transactional batches of one Produce request. Kafka demands that they have the same producer id and epoch.

use base::{ProducerEpoch, ProducerId};
use batch::BatchView;
use batch::header::looks_transactional;
use wire::ErrorCode;

#[derive(Debug, Default)]
pub struct TransactionalBatches {
    any: bool,
    producer: Option<(ProducerId, ProducerEpoch)>,
    has_several_producers: bool,
}

impl TransactionalBatches {
    /// Looks at the records of one partition. `exists`: the cluster has the partition.
    #[inline]
    pub fn note(&mut self, records: &[u8], exists: bool) {
        if looks_transactional(records) {
            self.note_transactional(records, exists);
        }
    }

    #[inline(never)]
    fn note_transactional(&mut self, records: &[u8], exists: bool) {
        let Ok((batch, _)) = BatchView::parse(records) else { return };
        self.any = true;
        if let Some(stamp) = batch.producer().filter(|_| exists) {
            let producer = (stamp.id, stamp.epoch);
            self.has_several_producers |= *self.producer.get_or_insert(producer) != producer;
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        !self.any
    }

    /// The error for all partitions of a request that has such batches, and its message.
    pub fn refusal(&self) -> Option<(ErrorCode, Option<&'static str>)> {
        let message = "The transactional batches of one request must have the same producer id and epoch.";
        self.has_several_producers.then_some((ErrorCode::InvalidProducerIdMapping, Some(message)))
    }
}
