//! Checks a batch against what its partition knows of the producer, in the turn that appends the batch. The order of
//! the checks is Kafka's.

use crate::producers::sequence::{Verdict, judge};
use crate::refusals::{of_ended_transaction, of_sequence};
use crate::transactions::guards::Guards;
use base::{Offset, PartitionId, ProducerEpoch, ProducerId, Sequence, WallMillis};
use batch::header::ProducerStamp;
use batch::{BatchHeader, EndTransaction};
use handoff::ProduceError;
use nvme_log::{ProducerState, ProducerTable};

/// What a partition knows of the producer of a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownProducer<'a> {
    partition: PartitionId,
    state: Option<&'a ProducerState>,
}

/// The first offset, the last offset and the timestamp of a batch that is in the log already.
pub(crate) type Original = (Offset, Offset, WallMillis);

impl<'a> KnownProducer<'a> {
    pub(crate) fn find(partition: PartitionId, producers: &'a ProducerTable, id: ProducerId) -> KnownProducer<'a> {
        KnownProducer { partition, state: producers.get(id) }
    }

    pub(crate) fn is_unknown(self) -> bool {
        self.state.is_none()
    }

    pub(crate) fn has_open_transaction(self, epoch: ProducerEpoch) -> bool {
        self.state.is_some_and(|state| state.transaction.is_some() && state.epoch == epoch)
    }

    /// Refuses an epoch below the producer's.
    pub(crate) fn check_epoch(self, batch: &ProducerStamp) -> Result<(), ProduceError> {
        match self.state {
            Some(state) if batch.epoch < state.epoch => Err(self.stale_epoch(batch, state.epoch)),
            _ => Ok(()),
        }
    }

    /// Checks the batch of a client. Returns the original if the batch is a duplicate. `verifies` is
    /// `transaction.partition.verification.enable`. `overtaken` is called only for an unknown producer (see `judge`).
    pub(crate) fn check_client_batch(
        self,
        (header, batch): (&BatchHeader, &ProducerStamp),
        overtaken: impl FnOnce() -> Option<Sequence>,
        guards: &Guards,
        verifies: bool,
    ) -> Result<Option<Original>, ProduceError> {
        let (partition, id) = (self.partition, batch.id);
        let verdict = match judge(self.state, batch, overtaken) {
            Verdict::Duplicate { base, last, timestamp } => return Ok(Some((base, last, timestamp))),
            Verdict::StaleEpoch { current } => return Err(self.stale_epoch(batch, current)),
            verdict => verdict,
        };
        let (guard, is_transactional) = (guards.get(partition, id), header.attributes.is_transactional());
        let is_verified = || guard.is_some_and(|guard| guard.is_verified(batch.epoch));
        if is_transactional && verifies && !self.has_open_transaction(batch.epoch) && !is_verified() {
            return Err(of_ended_transaction(id, partition));
        }
        let has_batches = || self.state.is_some_and(|state| !state.batches.is_empty());
        if let Some(highest) = guard.and_then(|guard| guard.highest_first_sequence(batch.epoch, has_batches()))
            && batch.base_sequence > highest
        {
            return Err(ProduceError::OutOfOrderSequence(format!(
                "producer {id} begins a transaction in {partition} with sequence {} instead of {highest}",
                batch.base_sequence
            )));
        }
        if verdict != Verdict::Append {
            return Err(of_sequence(verdict, partition, batch).expect("the verdict is a refusal"));
        }
        if !is_transactional && self.state.is_some_and(|state| state.transaction.is_some()) {
            let message = format!("producer {id} has an open transaction in {partition}, and the batch is outside it");
            return Err(ProduceError::InvalidTransactionState(message));
        }
        Ok(None)
    }

    /// Checks a transaction marker. A marker that has raised the epoch must not end a transaction of that epoch, which
    /// began after it (KIP-1228). The largest epoch begins no transaction. A repeated marker passes.
    pub(crate) fn check_marker(
        self,
        batch: &ProducerStamp,
        marker: EndTransaction,
        raises_epoch: bool,
    ) -> Result<(), ProduceError> {
        self.check_epoch(batch)?;
        let Some(state) = self.state else { return Ok(()) };
        if raises_epoch && self.has_open_transaction(batch.epoch) && batch.epoch != ProducerEpoch(i16::MAX) {
            return Err(ProduceError::InvalidProducerEpoch(format!(
                "producer {} has begun a transaction with epoch {} in {}, and the marker is for an earlier one",
                batch.id, batch.epoch, self.partition
            )));
        }
        if marker.coordinator_epoch < state.coordinator_epoch {
            return Err(ProduceError::CoordinatorFenced(format!(
                "the marker of producer {} has coordinator epoch {}, and {} has seen epoch {}",
                batch.id, marker.coordinator_epoch, self.partition, state.coordinator_epoch
            )));
        }
        Ok(())
    }

    #[cold]
    fn stale_epoch(self, batch: &ProducerStamp, current: ProducerEpoch) -> ProduceError {
        of_sequence(Verdict::StaleEpoch { current }, self.partition, batch).expect("the verdict is a refusal")
    }
}
