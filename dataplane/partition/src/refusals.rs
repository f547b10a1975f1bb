//! Translates errors of batch validation and of the store into those that clients get.

use crate::producers::sequence::Verdict;
use crate::remote::calls::CallError;
use base::{PartitionId, ProducerId};
use batch::header::ProducerStamp;
use batch::restore::{Flaw, RestoreRefusal};
use batch::{BatchError, BatchRefusal, InvalidBatch};
use handoff::{InvalidRecord, MalformedRecords, PartitionError, ProduceError, RestoreError};
use nvme_log::{AppendError, ReadError};
use tier_link::RemoteError;

#[cold]
pub(crate) fn of_ended_transaction(producer: ProducerId, partition: PartitionId) -> ProduceError {
    let message = format!("the transaction of producer {producer} ended before its batch reached {partition}");
    ProduceError::InvalidTransactionState(message)
}

pub(crate) fn of_validation(refusal: BatchRefusal) -> ProduceError {
    let message = refusal.to_string();
    match refusal {
        BatchRefusal::Corrupt(BatchError::UnknownMagic(_) | BatchError::Length(_)) => {
            ProduceError::Malformed(MalformedRecords::Framing(message))
        }
        BatchRefusal::Corrupt(_) => ProduceError::Corrupt(message),
        BatchRefusal::Invalid(InvalidBatch::None | InvalidBatch::Several | InvalidBatch::OldMagic(_)) => {
            ProduceError::Malformed(MalformedRecords::NotOneBatch(message))
        }
        BatchRefusal::Invalid(_) => ProduceError::InvalidRecord { message, records: Vec::new() },
        BatchRefusal::Records(ref refused) => {
            let invalid = |one: &batch::RecordRefusal| InvalidRecord {
                index: i32::try_from(one.index).unwrap_or(i32::MAX),
                message: Some(one.reason.to_string()),
            };
            let records = refused.iter().map(invalid).collect();
            if refusal.is_timestamp() {
                ProduceError::InvalidTimestamp { message, records }
            } else {
                ProduceError::InvalidRecord { message, records }
            }
        }
        BatchRefusal::TooLarge { .. } | BatchRefusal::InflatesTooFar { .. } => ProduceError::TooLarge(message),
        BatchRefusal::LargerThanSegment { .. } => ProduceError::BatchTooLarge(message),
        BatchRefusal::ZstdNotAllowed => ProduceError::Malformed(MalformedRecords::Zstd(message)),
        BatchRefusal::UnknownCodec(_) => ProduceError::Malformed(MalformedRecords::UnknownCodec(message)),
        BatchRefusal::Undecodable(_) => ProduceError::Undecodable(message),
    }
}

pub(crate) fn of_restore(refusal: RestoreRefusal) -> ProduceError {
    let message = refusal.to_string();
    ProduceError::Restore(match refusal.flaw {
        Flaw::Corrupt(_) => RestoreError::Corrupt(message),
        _ => RestoreError::Invalid(message),
    })
}

/// None if the store has no room now. The append waits for room, and is no error.
pub(crate) fn of_append(error: AppendError) -> Option<ProduceError> {
    Some(match error {
        AppendError::Pressure => return None,
        AppendError::Full => ProduceError::Full,
        AppendError::Stopped | AppendError::Suspect => ProduceError::Partition(PartitionError::Storage),
        AppendError::Unknown => ProduceError::Partition(PartitionError::NotLeader),
        AppendError::TooLarge { .. } => ProduceError::TooLarge(error.to_string()),
        AppendError::Malformed => ProduceError::InvalidRecord { message: error.to_string(), records: Vec::new() },
    })
}

/// None if the batch can be appended, or is a duplicate.
pub(crate) fn of_sequence(verdict: Verdict, partition: PartitionId, batch: &ProducerStamp) -> Option<ProduceError> {
    let (id, epoch, first) = (batch.id, batch.epoch, batch.base_sequence);
    Some(match verdict {
        Verdict::Append | Verdict::Duplicate { .. } => return None,
        Verdict::StaleEpoch { current } => ProduceError::InvalidProducerEpoch(format!(
            "producer {id} writes to {partition} with epoch {epoch}, and its epoch is {current} by now"
        )),
        Verdict::NewEpochNotAtZero => ProduceError::OutOfOrderSequence(format!(
            "producer {id} begins its epoch {epoch} in {partition} with sequence {first} instead of 0"
        )),
        Verdict::Overtakes { refused } => ProduceError::OutOfOrderSequence(format!(
            "producer {id} begins with sequence {first} in {partition}, and has yet to repeat sequence {refused}"
        )),
        Verdict::OutOfOrder { last } => {
            let before = last.map_or_else(|| "nothing".to_owned(), |last| format!("sequence {last}"));
            ProduceError::OutOfOrderSequence(format!(
                "producer {id} with epoch {epoch} writes sequence {first} to {partition} after {before}"
            ))
        }
    })
}

pub(crate) fn of_call(error: CallError) -> handoff::FetchError {
    match error {
        CallError::Remote(RemoteError::NoSegment) => handoff::FetchError::OutOfRange,
        CallError::Remote(RemoteError::Damaged) => handoff::FetchError::RemoteDamaged,
        _ => handoff::FetchError::RemoteTimedOut,
    }
}

pub(crate) fn of_read(error: ReadError) -> handoff::FetchError {
    match error {
        ReadError::Corrupt => handoff::FetchError::Corrupt,
        ReadError::Gone => handoff::FetchError::OutOfRange,
        ReadError::Device(_) | ReadError::Stopped => handoff::FetchError::Partition(PartitionError::Storage),
        ReadError::NoMemory => handoff::FetchError::Partition(PartitionError::Busy),
    }
}
