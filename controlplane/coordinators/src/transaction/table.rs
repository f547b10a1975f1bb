//! The table of the transaction coordinator: the next state, the record and the answer for each state and event.

use wire::ErrorCode;

/// The states that the log can hold, with their numbers in Kafka's records. Kafka has two more, which exist only for a
/// moment in its memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TransactionState {
    /// The producer has not begun a transaction since InitProducerId.
    Empty = 0,
    Ongoing = 1,
    /// The transaction is committed, and its markers are being written.
    PrepareCommit = 2,
    PrepareAbort = 3,
    /// All markers are written.
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl TransactionState {
    pub const ALL: [TransactionState; 6] = {
        use TransactionState::*;
        [Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort]
    };

    /// The name in ListTransactions and DescribeTransactions.
    pub fn name(self) -> &'static str {
        ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"][self as usize]
    }

    /// Whether the result of the transaction is decided, and its markers are missing.
    pub fn is_prepared(self) -> bool {
        matches!(self, TransactionState::PrepareCommit | TransactionState::PrepareAbort)
    }
}

/// What happens to a transactional id. The event of a request depends on the producer id and the epoch that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TransactionEvent {
    /// InitProducerId without an epoch, or with the current one.
    Init,
    /// InitProducerId with the epoch before the current one, whose answer the producer has missed.
    InitAgain,
    /// InitProducerId with any other epoch.
    InitOtherEpoch,
    /// InitProducerId with another producer id.
    InitOtherId,
    /// Partitions are added, and the transaction lacks at least one of them.
    Add,
    /// Partitions are added, and the transaction lacks none of them.
    AddAgain,
    Verify,
    /// EndTxn before version 5, which keeps the epoch. A repeated request looks like the first one.
    Commit,
    Abort,
    /// EndTxn from version 5 on, which raises the epoch.
    CommitV2,
    AbortV2,
    /// The first `CommitV2` that follows the last record within a moment. Kafka's Java producer has a race in which it
    /// sends EndTxn before the first batch of the transaction. After CONCURRENT_TRANSACTIONS it sends them in order,
    /// and after INVALID_TXN_STATE it gives up. Kafka hides the race while it is still writing the last markers.
    HastyCommit,
    /// EndTxn from version 5 on, with the epoch before the current one.
    CommitAgain,
    AbortAgain,
    /// Any request but InitProducerId with an epoch that none of the events above allows.
    OtherEpoch,
    /// Any request but InitProducerId with another producer id.
    OtherId,
    /// A check finds that the timeout of the transaction has passed.
    Timeout,
    MarkersWritten,
    /// The id was not used for `transactional.id.expiration.ms`.
    Expiry,
}

/// A cell of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transition {
    /// The state stays. A request gets this answer, perhaps after the coordinator has repeated its last record.
    Stay(ErrorCode),
    /// One record with the next state is written. A request gets the answer when the record is stored.
    Write(TransactionState, ErrorCode),
    /// A tombstone is written, and the id is forgotten.
    Delete,
}

const NONE: Transition = Transition::Stay(ErrorCode::None);
const BUSY: Transition = Transition::Stay(ErrorCode::ConcurrentTransactions);
const FENCED: Transition = Transition::Stay(ErrorCode::ProducerFenced);
const INVALID: Transition = Transition::Stay(ErrorCode::InvalidTxnState);
const UNMAPPED: Transition = Transition::Stay(ErrorCode::InvalidProducerIdMapping);
const EMPTY: Transition = Transition::Write(TransactionState::Empty, ErrorCode::None);
const ONGOING: Transition = Transition::Write(TransactionState::Ongoing, ErrorCode::None);
const COMMIT: Transition = Transition::Write(TransactionState::PrepareCommit, ErrorCode::None);
const ABORT: Transition = Transition::Write(TransactionState::PrepareAbort, ErrorCode::None);
/// The open transaction is aborted first. The client repeats its request.
const FENCE: Transition = Transition::Write(TransactionState::PrepareAbort, ErrorCode::ConcurrentTransactions);
const COMMITTED: Transition = Transition::Write(TransactionState::CompleteCommit, ErrorCode::None);
const ABORTED: Transition = Transition::Write(TransactionState::CompleteAbort, ErrorCode::None);
const DELETE: Transition = Transition::Delete;

/// The table.
#[rustfmt::skip]
pub(super) fn transition(state: TransactionState, event: TransactionEvent) -> Transition {
    use TransactionEvent::*;
    let row = match event {
        //                                     Prepare    Prepare  Complete  Complete
        //                 Empty     Ongoing   Commit     Abort    Commit    Abort
        Init           => [EMPTY,    FENCE,    BUSY,      BUSY,    EMPTY,    EMPTY],
        InitAgain      => [EMPTY,    FENCE,    BUSY,      BUSY,    EMPTY,    EMPTY],
        // As in Kafka, even a request that will be refused aborts the open transaction.
        InitOtherEpoch => [FENCED,   FENCE,    BUSY,      BUSY,    FENCED,   FENCED],
        InitOtherId    => [FENCED,   FENCED,   BUSY,      BUSY,    FENCED,   FENCED],
        Add            => [ONGOING,  ONGOING,  BUSY,      BUSY,    ONGOING,  ONGOING],
        AddAgain       => [ONGOING,  NONE,     BUSY,      BUSY,    ONGOING,  ONGOING],
        Verify         => [NONE,     NONE,     BUSY,      BUSY,    NONE,     NONE],
        Commit         => [INVALID,  COMMIT,   BUSY,      INVALID, NONE,     INVALID],
        Abort          => [INVALID,  ABORT,    INVALID,   BUSY,    INVALID,  NONE],
        CommitV2       => [INVALID,  COMMIT,   BUSY,      BUSY,    INVALID,  INVALID],
        HastyCommit    => [INVALID,  COMMIT,   BUSY,      BUSY,    BUSY,     BUSY],
        AbortV2        => [ABORT,    ABORT,    BUSY,      BUSY,    ABORT,    ABORT],
        // A commit that finds an abort came after the timeout. The producer can recover from PRODUCER_FENCED (KAFKA-20785).
        CommitAgain    => [FENCED,   FENCED,   BUSY,      BUSY,    NONE,     FENCED],
        AbortAgain     => [FENCED,   FENCED,   INVALID,   BUSY,    INVALID,  NONE],
        // While markers are written, a producer may already use its next producer id, so it must not be refused.
        OtherEpoch     => [FENCED,   FENCED,   BUSY,      BUSY,    FENCED,   FENCED],
        OtherId        => [UNMAPPED, UNMAPPED, BUSY,      BUSY,    UNMAPPED, UNMAPPED],
        Timeout        => [NONE,     ABORT,    NONE,      NONE,    NONE,     NONE],
        MarkersWritten => [NONE,     NONE,     COMMITTED, ABORTED, NONE,     NONE],
        Expiry         => [DELETE,   NONE,     NONE,      NONE,    DELETE,   DELETE],
    };
    row[state as usize]
}
