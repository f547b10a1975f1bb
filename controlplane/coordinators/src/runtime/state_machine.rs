//! What the runtime asks of a state machine, such as the group coordinator.

use super::budget::EventBudget;
use super::context::SharedByShards;
use super::settings::ShardSettings;
use super::timers::Timers;
use crate::job::{CoordinatorJob, JobId, JobKind};
use crate::messages::TopicLookup;
use crate::response::Reply;
use crate::transaction_terms::{MarkersOrder, ProducerIdentity};
use base::{LeaderEpoch, Now, Offset, PartitionId, ProducerId};
use bytes::Bytes;
use wire::{DecodeError, EncodeError, ErrorCode};

/// The state that the records of one partition make. It is deterministic: time and random numbers come as arguments.
///
/// An operation decides on the latest state, which includes records that are not appended yet. If their append is
/// refused, the runtime undoes the records, newest first.
pub(crate) trait StateMachine: Sized {
    type Record;
    /// What `undo` needs to take back a record.
    type Undo;
    /// Work that follows when an operation's records are appended or refused.
    type Effect;
    type Timer: Clone + Ord;
    type Settings: ShardSettings;

    /// A record adds to the earlier ones with its key, and does not replace them. The topic must not be compacted.
    const NEEDS_EVERY_RECORD: bool = false;

    /// Returns an empty state machine with the same limits, to load the records from the log again.
    fn emptied(&self) -> Self;

    /// Applies a record from the log. Compaction may have removed any record that a later one with the same key
    /// replaces, so this must not expect any earlier record (controlplane/README.md rule 18).
    fn load(&mut self, position: RecordPosition, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError>;
    /// Applies the end of a transaction from the log.
    fn load_marker(&mut self, producer: ProducerId, committed: bool);
    /// Called after the last record. Timers start here.
    fn on_loaded(&mut self, context: &mut Context<'_, Self>) -> Outcome<Self>;
    /// Called before the state is dropped. Clients whose requests wait get this error.
    fn on_unloading(&mut self, context: &mut Context<'_, Self>, error: ErrorCode);

    /// Fails if a name from a client is longer than its field in the record.
    fn encode(record: &Self::Record) -> Result<EncodedRecord, EncodeError>;
    /// Applies a record of an operation. The record will have this offset in the log.
    fn apply(&mut self, offset: Offset, record: Self::Record) -> Self::Undo;
    fn undo(&mut self, undo: Self::Undo);
    /// An operation of several steps applies its records itself, so that each step sees the earlier ones. This takes
    /// those of the operation that has just ended. In the log, they precede the records of its outcome.
    fn take_applied(&mut self) -> Vec<AppliedRecord<Self::Undo>> {
        Vec::new()
    }
    /// Called after records were undone because of this error.
    fn on_undone(&mut self, _context: &mut Context<'_, Self>, _error: ErrorCode) {}

    /// Does the work that follows from an operation whose records are now appended or refused.
    fn settle(
        &mut self,
        context: &mut Context<'_, Self>,
        effect: Self::Effect,
        result: Result<(), ErrorCode>,
    ) -> Outcome<Self>;
    fn on_timer(&mut self, context: &mut Context<'_, Self>, timer: Self::Timer) -> Outcome<Self>;
}

type Context<'a, M> = OperationContext<'a, <M as StateMachine>::Timer, <M as StateMachine>::Settings>;
type Outcome<M> = OperationOutcome<<M as StateMachine>::Record, <M as StateMachine>::Effect>;

/// The position of a record in the log, and its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordPosition {
    pub offset: Offset,
    pub transaction: Option<ProducerIdentity>,
}

/// A record as bytes. A record without a value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EncodedRecord {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

impl EncodedRecord {
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// See `StateMachine::take_applied`.
#[derive(Debug)]
pub(crate) struct AppliedRecord<U> {
    pub encoded: Result<EncodedRecord, EncodeError>,
    pub undo: U,
}

/// What an operation gets besides the state.
pub(crate) struct OperationContext<'a, T, S> {
    pub now: Now,
    /// The partition of the shard, and its leader epoch.
    pub partition: PartitionId,
    pub epoch: LeaderEpoch,
    pub settings: &'a S,
    /// The limit for the records of one operation. More cannot be stored.
    pub batch_bytes_max: usize,
    /// The limit for a batch after compression. Records of this size can certainly be stored.
    pub stored_bytes_max: usize,
    pub topics: &'a dyn TopicLookup,
    pub shared: &'a mut SharedByShards,
    pub budget: &'a mut EventBudget,
    pub timers: &'a mut Timers<T>,
    /// Replies that can leave at once.
    pub replies: &'a mut Vec<Reply>,
    pub markers_orders: &'a mut Vec<MarkersOrder>,
    pub jobs: Vec<CoordinatorJob>,
}

impl<T, S> OperationContext<'_, T, S> {
    pub fn next_id(&mut self) -> u64 {
        self.shared.next_id()
    }

    /// The result is dropped if the shard is unloaded before it arrives.
    pub fn start_job<R: Send + Sync + 'static>(
        &mut self,
        kind: JobKind,
        work: impl Fn() -> R + Send + Sync + 'static,
    ) -> JobId {
        let id = JobId(self.next_id());
        self.jobs.push(CoordinatorJob::new(id, kind, work));
        id
    }
}

/// Whose batch the records of an operation go into. `has_current_epoch` says that a transaction coordinator of this
/// node knows the epoch of the producer as the current one. Otherwise the partition may well refuse the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchOwner {
    /// Operations share their batches.
    Coordinator,
    Transaction {
        producer: ProducerIdentity,
        has_current_epoch: bool,
    },
    /// The only record is a transaction marker.
    Marker {
        producer: ProducerIdentity,
        has_current_epoch: bool,
    },
}

impl BatchOwner {
    pub fn may_be_refused(self) -> bool {
        use BatchOwner::{Marker, Transaction};
        matches!(self, Transaction { has_current_epoch: false, .. } | Marker { has_current_epoch: false, .. })
    }

    /// The same owner, for a partition that has refused a batch unexpectedly.
    pub fn doubted(self) -> BatchOwner {
        match self {
            BatchOwner::Transaction { producer, .. } => BatchOwner::Transaction { producer, has_current_epoch: false },
            BatchOwner::Marker { producer, .. } => BatchOwner::Marker { producer, has_current_epoch: false },
            BatchOwner::Coordinator => self,
        }
    }
}

/// What an operation wants to append, and what follows.
#[must_use]
pub(crate) struct OperationOutcome<R, E> {
    pub records: Vec<R>,
    /// Whether the records may be spread over several batches. Otherwise all of them are appended, or none.
    pub divisible: bool,
    pub owner: BatchOwner,
    /// The append may wait a moment for the records of later operations.
    pub may_linger: bool,
    pub effect: Option<E>,
    /// This reply leaves when the records are appended. Without records, it waits for the records of earlier
    /// operations.
    pub reply: Option<Reply>,
}

impl<R, E> OperationOutcome<R, E> {
    pub fn nothing() -> Self {
        OperationOutcome {
            records: Vec::new(),
            divisible: false,
            owner: BatchOwner::Coordinator,
            may_linger: false,
            effect: None,
            reply: None,
        }
    }

    pub fn reply(reply: Reply) -> Self {
        OperationOutcome { reply: Some(reply), ..Self::nothing() }
    }

    pub fn records(records: Vec<R>) -> Self {
        OperationOutcome { records, ..Self::nothing() }
    }

    pub fn with_effect(self, effect: E) -> Self {
        assert!(self.effect.is_none() && !self.records.is_empty(), "an operation with records has at most one effect");
        OperationOutcome { effect: Some(effect), ..self }
    }

    pub fn with_reply(self, reply: Reply) -> Self {
        assert!(self.reply.is_none(), "an operation has at most one reply");
        OperationOutcome { reply: Some(reply), ..self }
    }
}
