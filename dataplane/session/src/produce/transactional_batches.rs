//! What Kafka demands of the transactional batches of one Produce request as a whole: the request has a transactional
//! id that the client may write with, and all batches have the same producer id and epoch.

use crate::request::PRINCIPAL;
use base::{AclOperation, AclResource, ProducerEpoch, ProducerId, authorize};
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
    pub fn refusal(&self, transactional_id: Option<&str>) -> Option<(ErrorCode, Option<&'static str>)> {
        let may_write = |id| authorize(PRINCIPAL, AclOperation::Write, AclResource::TransactionalId(id));
        if !transactional_id.is_some_and(may_write) {
            return Some((ErrorCode::TransactionalIdAuthorizationFailed, None));
        }
        let message = "The transactional batches of one request must have the same producer id and epoch.";
        self.has_several_producers.then_some((ErrorCode::InvalidProducerIdMapping, Some(message)))
    }
}
