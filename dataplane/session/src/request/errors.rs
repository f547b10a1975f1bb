//! Kafka's error codes for the errors of partitions.

use handoff::{
    DeleteRecordsError, FetchError, InvalidRecord, ListOffsetsError, MalformedRecords, PartitionError, ProduceError,
    RestoreError, VerificationError,
};
use wire::ErrorCode;

pub fn of_partition(error: PartitionError) -> ErrorCode {
    match error {
        PartitionError::Unknown | PartitionError::NotLeader | PartitionError::Busy => ErrorCode::NotLeaderOrFollower,
        PartitionError::FencedEpoch => ErrorCode::FencedLeaderEpoch,
        PartitionError::UnknownEpoch => ErrorCode::UnknownLeaderEpoch,
        PartitionError::Storage => ErrorCode::KafkaStorageError,
    }
}

/// The error code of a failed append, for clients and for coordinators.
pub fn produce_error_code(error: &ProduceError) -> ErrorCode {
    match error {
        ProduceError::Partition(error) => of_partition(*error),
        ProduceError::Corrupt(_) | ProduceError::Malformed(MalformedRecords::Framing(_)) => ErrorCode::CorruptMessage,
        ProduceError::InvalidRecord { .. } | ProduceError::Malformed(MalformedRecords::NotOneBatch(_)) => {
            ErrorCode::InvalidRecord
        }
        ProduceError::InvalidTimestamp { .. } => ErrorCode::InvalidTimestamp,
        ProduceError::TooLarge(_) => ErrorCode::MessageTooLarge,
        ProduceError::BatchTooLarge(_) => ErrorCode::RecordListTooLarge,
        ProduceError::Malformed(MalformedRecords::Zstd(_)) => ErrorCode::UnsupportedCompressionType,
        ProduceError::Malformed(MalformedRecords::UnknownCodec(_)) | ProduceError::Undecodable(_) => {
            ErrorCode::UnknownServerError
        }
        ProduceError::UnsupportedForMessageFormat(_) => ErrorCode::UnsupportedForMessageFormat,
        ProduceError::NotEnoughReplicas => ErrorCode::NotEnoughReplicas,
        ProduceError::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
        ProduceError::TimedOut => ErrorCode::RequestTimedOut,
        ProduceError::OutOfOrderSequence(_) => ErrorCode::OutOfOrderSequenceNumber,
        ProduceError::InvalidProducerEpoch(_) => ErrorCode::InvalidProducerEpoch,
        ProduceError::InvalidTransactionState(_) => ErrorCode::InvalidTxnState,
        ProduceError::Unverified(VerificationError::StaleEpoch) => ErrorCode::InvalidProducerEpoch,
        ProduceError::Unverified(VerificationError::NoAnswer) => ErrorCode::NotEnoughReplicas,
        ProduceError::Unverified(VerificationError::Refused(code)) => match ErrorCode::from_code(*code) {
            Some(ErrorCode::ProducerFenced) => ErrorCode::InvalidProducerEpoch,
            // Clients do not expect an error about a coordinator from Produce. All of them retry after this one.
            None
            | Some(
                ErrorCode::NetworkException
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator,
            ) => ErrorCode::NotEnoughReplicas,
            Some(error) => error,
        },
        ProduceError::CoordinatorFenced(_) => ErrorCode::TransactionCoordinatorFenced,
        ProduceError::UnknownProducer(_) => ErrorCode::UnknownProducerId,
        ProduceError::Full => ErrorCode::KafkaStorageError,
        // All clients retry after this one.
        ProduceError::Restore(RestoreError::Running) => ErrorCode::NotEnoughReplicas,
        ProduceError::Restore(RestoreError::NotRunning) => ErrorCode::InvalidRequest,
        ProduceError::Restore(RestoreError::OtherEnd { .. }) => ErrorCode::OffsetOutOfRange,
        ProduceError::Restore(RestoreError::Corrupt(_)) => ErrorCode::CorruptMessage,
        ProduceError::Restore(RestoreError::Invalid(_)) => ErrorCode::InvalidRecord,
    }
}

/// From these versions of Produce on, clients know TRANSACTION_ABORTABLE and CONCURRENT_TRANSACTIONS (KIP-890).
const ABORTABLE_SINCE: i16 = 11;
const CONCURRENT_SINCE: i16 = 12;

/// The error code in the response to a Produce request of this version.
pub fn produce_response_code(error: &ProduceError, version: i16) -> ErrorCode {
    match produce_error_code(error) {
        ErrorCode::TransactionAbortable if version < ABORTABLE_SINCE => ErrorCode::InvalidTxnState,
        ErrorCode::ConcurrentTransactions if version < CONCURRENT_SINCE => ErrorCode::NotEnoughReplicas,
        code => code,
    }
}

/// From this version on, Kafka checks the compression of a batch when it appends the batch. Before, it does so when it
/// reads the request.
const COMPRESSION_CHECKED_LATE_SINCE: i16 = 7;

/// Whether the response to a failed Produce has the log start offset. Kafka sets it if the log refused single records
/// or the producer, but not if the batch was refused before.
pub fn has_log_start(error: &ProduceError, version: i16) -> bool {
    match error {
        ProduceError::Malformed(MalformedRecords::UnknownCodec(_)) => version >= COMPRESSION_CHECKED_LATE_SINCE,
        ProduceError::InvalidRecord { .. }
        | ProduceError::InvalidTimestamp { .. }
        | ProduceError::Undecodable(_)
        | ProduceError::OutOfOrderSequence(_)
        | ProduceError::InvalidProducerEpoch(_)
        | ProduceError::InvalidTransactionState(_) => true,
        _ => false,
    }
}

/// The error message in the response to a failed Produce, and the errors of single records. Kafka sends a message with
/// errors of single records, if it cannot read the batches, and with two errors of a verification. Pollux also sends
/// one with errors that only it has, to say what helps.
pub fn produce_error_message(error: ProduceError, version: i16) -> Option<(String, Vec<InvalidRecord>)> {
    match error {
        ProduceError::InvalidRecord { message, records } | ProduceError::InvalidTimestamp { message, records } => {
            Some((message, records)).filter(|(_, records)| !records.is_empty())
        }
        ProduceError::Malformed(MalformedRecords::Framing(message)) => Some((message, Vec::new())),
        ProduceError::Unverified(reason) => {
            let message = match (produce_response_code(&error, version), reason) {
                (ErrorCode::InvalidTxnState, _) => "The partition is not a part of the producer's transaction.".into(),
                (ErrorCode::NotEnoughReplicas, VerificationError::Refused(code)) => format!(
                    "The transaction coordinator cannot confirm the transaction now ({}). Send the batch again.",
                    ErrorCode::name_of(code)
                ),
                (ErrorCode::NotEnoughReplicas, _) => {
                    "The transaction coordinator has not confirmed the transaction yet. Send the batch again.".into()
                }
                _ => return None,
            };
            Some((message, Vec::new()))
        }
        ProduceError::Full => {
            let message = "The namespace is full: delete topics, lower retention or enlarge data.size.";
            Some((message.into(), Vec::new()))
        }
        ProduceError::Restore(error) => Some((restore_message(error), Vec::new())),
        _ => None,
    }
}

fn restore_message(error: RestoreError) -> String {
    match error {
        RestoreError::Running => "The topic is being restored. It takes records when the restore has finished.".into(),
        RestoreError::NotRunning => {
            "The topic is not being restored: restore.source is empty, or restore.finished.ms is set.".into()
        }
        RestoreError::OtherEnd { expected, end } => format!("The log ends at offset {end}, and not at {expected}."),
        RestoreError::Corrupt(message) | RestoreError::Invalid(message) => message,
    }
}

pub fn of_fetch(error: FetchError) -> ErrorCode {
    match error {
        FetchError::Partition(error) => of_partition(error),
        FetchError::OutOfRange => ErrorCode::OffsetOutOfRange,
        FetchError::RemoteTimedOut => ErrorCode::RequestTimedOut,
        FetchError::NegativeSize | FetchError::RemoteDamaged => ErrorCode::UnknownServerError,
        FetchError::Corrupt => ErrorCode::KafkaStorageError,
    }
}

pub fn of_list_offsets(error: ListOffsetsError) -> ErrorCode {
    match error {
        ListOffsetsError::Partition(error) => of_partition(error),
        ListOffsetsError::OffsetNotAvailable => ErrorCode::OffsetNotAvailable,
        ListOffsetsError::UnsupportedVersion => ErrorCode::UnsupportedVersion,
        ListOffsetsError::RemoteDamaged => ErrorCode::UnknownServerError,
        ListOffsetsError::RemoteTimedOut => ErrorCode::RequestTimedOut,
        ListOffsetsError::Corrupt => ErrorCode::KafkaStorageError,
    }
}

pub fn of_delete_records(error: DeleteRecordsError) -> ErrorCode {
    match error {
        DeleteRecordsError::Partition(error) => of_partition(error),
        DeleteRecordsError::OutOfRange => ErrorCode::OffsetOutOfRange,
        DeleteRecordsError::TimedOut => ErrorCode::RequestTimedOut,
        DeleteRecordsError::PolicyViolation => ErrorCode::PolicyViolation,
    }
}
