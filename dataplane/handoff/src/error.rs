//! The errors of operations on a partition, with one enum for each operation. `session` maps them to Kafka's error
//! codes.

use base::{LeaderEpoch, Offset};

/// Errors that every operation on a partition can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionError {
    /// This node does not store the partition.
    Unknown,
    /// This node does not lead the partition.
    NotLeader,
    /// The client's leader epoch is older than this node's.
    FencedEpoch,
    /// The client's leader epoch is newer than this node's. The control plane has yet to send it.
    UnknownEpoch,
    /// The partition is offline on this node, because its namespace has failed or its records may be incomplete.
    Storage,
    /// The core has no memory for the operation, and has done nothing.
    Busy,
}

/// A record that made its batch invalid (KIP-467).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidRecord {
    pub index: i32,
    pub message: Option<String>,
}

/// Records that Kafka refuses while it reads the Produce request. The answer then has no log start offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MalformedRecords {
    /// There is not exactly one batch, or it has an old message format.
    NotOneBatch(String),
    /// The lengths of the batches do not fit the bytes.
    Framing(String),
    Zstd(String),
    UnknownCodec(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProduceError {
    Partition(PartitionError),
    Corrupt(String),
    InvalidRecord {
        message: String,
        records: Vec<InvalidRecord>,
    },
    InvalidTimestamp {
        message: String,
        records: Vec<InvalidRecord>,
    },
    TooLarge(String),
    /// The record set is larger than a segment.
    BatchTooLarge(String),
    UnsupportedForMessageFormat(String),
    /// The request has no batch that is valid for its version.
    Malformed(MalformedRecords),
    /// The CRC is right, but the records cannot be decompressed. Kafka answers UNKNOWN_SERVER_ERROR.
    Undecodable(String),
    NotEnoughReplicas,
    NotEnoughReplicasAfterAppend,
    TimedOut,
    OutOfOrderSequence(String),
    InvalidProducerEpoch(String),
    /// The producer's transaction ended before the batch was appended, or the batch is not a part of the open one.
    InvalidTransactionState(String),
    /// It is not certain that the partition belongs to the producer's transaction (KIP-890).
    Unverified(VerificationError),
    /// A transaction coordinator with a higher epoch has written a marker for the producer.
    CoordinatorFenced(String),
    UnknownProducer(String),
    /// The namespace is full.
    Full,
    Restore(RestoreError),
}

/// The refusals that a restore causes (dataplane/PRODUCE.md#restoring-appends).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreError {
    /// The topic is being restored, and takes no ordinary append.
    Running,
    /// The topic is not being restored, and takes no restoring append.
    NotRunning,
    OtherEnd {
        expected: Offset,
        end: Offset,
    },
    /// A batch is cut, or its CRC is wrong.
    Corrupt(String),
    Invalid(String),
}

/// Why a partition may not begin a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerificationError {
    /// The partition knows a higher epoch of the producer, and has not asked the transaction coordinator.
    StaleEpoch,
    /// The coordinator has not answered in time, or too many batches wait for its answers.
    NoAnswer,
    /// The coordinator has answered with this error code of AddPartitionsToTxn.
    Refused(i16),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchError {
    Partition(PartitionError),
    OutOfRange,
    /// The client's limit of bytes is negative, and there are records. Kafka answers UNKNOWN_SERVER_ERROR.
    NegativeSize,
    /// Stored data failed its checksum.
    Corrupt,
    /// An object of tiered storage is missing or damaged.
    RemoteDamaged,
    /// Tiered storage has not answered in time. A Fetch gets no records instead.
    RemoteTimedOut,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListOffsetsError {
    Partition(PartitionError),
    /// The new leader does not know its high watermark yet (KIP-207).
    OffsetNotAvailable,
    UnsupportedVersion,
    Corrupt,
    RemoteDamaged,
    RemoteTimedOut,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteRecordsError {
    Partition(PartitionError),
    OutOfRange,
    TimedOut,
    /// The topic's cleanup.policy does not include delete.
    PolicyViolation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalReadError {
    /// The offset is not in the log.
    OutOfRange {
        log_start: Offset,
    },
    Failed(FetchError),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InternalAppendError {
    /// The records were not appended.
    Refused(ProduceError),
    /// The partition has another leader epoch.
    OtherEpoch { current: Option<LeaderEpoch> },
    /// The records may or may not be in the log, from this offset on. The coordinator has to load the partition again.
    Unknown { from: Offset },
}
