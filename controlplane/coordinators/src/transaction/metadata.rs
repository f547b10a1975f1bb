//! What the coordinator knows of one transactional id, and how each event changes it. Kafka calls this
//! TransactionMetadata. Each record of `__transaction_state` holds all of it.

use super::call::TransactionCall;
use super::table::{TransactionEvent, TransactionState};
use crate::transaction_terms::{PartitionNames, ProducerIdentity};
use base::{ProducerEpoch, ProducerId, ProducerIdStock, WallMillis};

/// The highest epoch that a producer gets. The coordinator keeps the one above it for markers.
const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);
const FIRST_EPOCH: ProducerEpoch = ProducerEpoch(0);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TransactionMetadata {
    pub state: TransactionState,
    pub producer: ProducerIdentity,
    /// The producer id before the last change. It differs from the current one after that change has replaced it.
    pub previous_id: Option<ProducerId>,
    /// The producer has used up its epochs, and gets this id when its markers are written.
    pub next_id: Option<ProducerId>,
    /// The epoch that the producer had before it asked for the current one.
    pub last_epoch: Option<ProducerEpoch>,
    pub timeout_ms: i32,
    pub partitions: PartitionNames,
    /// When the last transaction began.
    pub started: Option<WallMillis>,
    pub updated: WallMillis,
    /// The last request used transaction version 2. In a prepared transaction, the epoch is raised already.
    pub is_version_2: bool,
}

/// The stock of producer ids is empty. More are on their way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NoProducerId;

impl TransactionMetadata {
    /// The metadata after the first InitProducerId.
    pub fn first(timeout_ms: i32, now: WallMillis, ids: &mut ProducerIdStock) -> Result<Self, NoProducerId> {
        let id = ids.take().ok_or(NoProducerId)?;
        Ok(TransactionMetadata {
            state: TransactionState::Empty,
            producer: ProducerIdentity { id, epoch: FIRST_EPOCH },
            previous_id: Some(id),
            next_id: None,
            last_epoch: None,
            timeout_ms,
            partitions: PartitionNames::new(),
            started: None,
            updated: now,
            is_version_2: false,
        })
    }

    /// The row of the table for a call.
    pub fn event_of(&self, call: &TransactionCall) -> TransactionEvent {
        use TransactionEvent::*;
        let (producer, event) = match *call {
            TransactionCall::Init { expected, .. } => return expected.map_or(Init, |own| self.event_of_init(own)),
            TransactionCall::End { producer, commits, is_version_2: true } if self.has_ended(producer) => {
                return if commits { CommitAgain } else { AbortAgain };
            }
            TransactionCall::End { producer, commits, is_version_2: true } => {
                (producer, if commits { CommitV2 } else { AbortV2 })
            }
            TransactionCall::End { producer, commits, .. } => (producer, if commits { Commit } else { Abort }),
            TransactionCall::Add { producer, ref partitions, .. } => {
                (producer, if partitions.is_subset(&self.partitions) { AddAgain } else { Add })
            }
            TransactionCall::Verify { producer, .. } => (producer, Verify),
        };
        if producer.id != self.producer.id {
            OtherId
        } else if producer.epoch != self.producer.epoch {
            OtherEpoch
        } else {
            event
        }
    }

    fn event_of_init(&self, expected: ProducerIdentity) -> TransactionEvent {
        let was_replaced = Some(expected.id) == self.previous_id && expected.epoch >= LAST_EPOCH;
        if expected.id != self.producer.id && !was_replaced {
            TransactionEvent::InitOtherId
        } else if expected == self.producer {
            TransactionEvent::Init
        } else if Some(expected.epoch) == self.last_epoch {
            TransactionEvent::InitAgain
        } else {
            TransactionEvent::InitOtherEpoch
        }
    }

    /// Whether an EndTxn that raises the epoch leads from `producer` to the current id and epoch.
    fn has_ended(&self, producer: ProducerIdentity) -> bool {
        let is_raised =
            producer.id == self.producer.id && producer.epoch.0.checked_add(1) == Some(self.producer.epoch.0);
        let is_replaced =
            Some(producer.id) == self.previous_id && (producer.epoch, self.producer.epoch) == (LAST_EPOCH, FIRST_EPOCH);
        is_raised || is_replaced
    }

    /// The id and the epoch with which the producer continues.
    pub fn next_producer(&self) -> ProducerIdentity {
        self.next_id.map_or(self.producer, |id| ProducerIdentity { id, epoch: FIRST_EPOCH })
    }

    /// The metadata after a call for which the table names a `next` state. `aborts_as_version_2` is passed to `fenced`.
    pub fn after_call(
        &self,
        call: &TransactionCall,
        next: TransactionState,
        (now, ids): (WallMillis, &mut ProducerIdStock),
        aborts_as_version_2: bool,
    ) -> Result<Self, NoProducerId> {
        match *call {
            TransactionCall::Init { .. } if next.is_prepared() => self.fenced(next, (now, ids), aborts_as_version_2),
            TransactionCall::Init { expected, timeout_ms } => {
                let mut after = TransactionMetadata { timeout_ms, started: None, ..self.changed(next, now) };
                if expected.is_none_or(|expected| expected == self.producer) {
                    after.last_epoch = expected.map(|expected| expected.epoch);
                    after.producer = match self.take_next_id(ids)? {
                        Some(id) => ProducerIdentity { id, epoch: FIRST_EPOCH },
                        None => self.raised(),
                    };
                }
                Ok(after)
            }
            TransactionCall::Add { ref partitions, is_version_2, .. } => {
                let mut after = TransactionMetadata { is_version_2, ..self.begun(next, now) };
                after.partitions.extend(partitions.iter().cloned());
                Ok(after)
            }
            TransactionCall::End { is_version_2: true, .. } => self.ended_with_new_epoch(next, now, ids),
            TransactionCall::End { .. } => Ok(TransactionMetadata { is_version_2: false, ..self.changed(next, now) }),
            TransactionCall::Verify { .. } => unreachable!("the table writes no record for a verification"),
        }
    }

    /// The metadata after the coordinator has aborted the transaction on its own. The epoch rises, so that the producer
    /// cannot continue the transaction. With `is_version_2`, this looks like an abort by the producer, which may
    /// therefore ask for the new epoch.
    pub fn fenced(
        &self,
        next: TransactionState,
        (now, ids): (WallMillis, &mut ProducerIdStock),
        is_version_2: bool,
    ) -> Result<Self, NoProducerId> {
        if is_version_2 {
            return self.ended_with_new_epoch(next, now, ids);
        }
        Ok(TransactionMetadata { producer: self.raised(), last_epoch: None, is_version_2, ..self.changed(next, now) })
    }

    /// The metadata after all markers are written.
    pub fn completed(&self, next: TransactionState, now: WallMillis) -> Self {
        let (producer, partitions) = (self.next_producer(), PartitionNames::new());
        TransactionMetadata { producer, next_id: None, partitions, ..self.changed(next, now) }
    }

    fn ended_with_new_epoch(
        &self,
        next: TransactionState,
        now: WallMillis,
        ids: &mut ProducerIdStock,
    ) -> Result<Self, NoProducerId> {
        Ok(TransactionMetadata {
            producer: self.raised(),
            next_id: self.take_next_id(ids)?,
            last_epoch: Some(self.producer.epoch),
            is_version_2: true,
            ..self.begun(next, now)
        })
    }

    /// As `changed`. If no transaction is open, one begins now.
    fn begun(&self, state: TransactionState, now: WallMillis) -> Self {
        let started = if self.state == TransactionState::Ongoing { self.started } else { Some(now) };
        TransactionMetadata { started, ..self.changed(state, now) }
    }

    fn changed(&self, state: TransactionState, now: WallMillis) -> Self {
        // A clock that is set back must not make the id look unused after a restart.
        let updated = self.updated.max(now);
        TransactionMetadata { state, previous_id: Some(self.producer.id), updated, ..self.clone() }
    }

    fn raised(&self) -> ProducerIdentity {
        ProducerIdentity { epoch: ProducerEpoch(self.producer.epoch.0.saturating_add(1)), ..self.producer }
    }

    /// A new producer id, if the current one has used up its epochs.
    fn take_next_id(&self, ids: &mut ProducerIdStock) -> Result<Option<ProducerId>, NoProducerId> {
        (self.producer.epoch >= LAST_EPOCH).then(|| ids.take().ok_or(NoProducerId)).transpose()
    }
}
