//! A shard: one partition of an internal topic with its state machine, from loading to unloading.

use super::replay::replay_slice;
use super::settings::ShardSettings;
use super::state_machine::{OperationContext, OperationOutcome, StateMachine};
use super::timers::Timers;
use super::write_queue::{BatchLimits, PendingOperation, Placement, WriteQueue};
use crate::messages::{AppendId, AppendResult, Output, ReadId, ReadResult};
use crate::response::Reply;
use crate::transaction_terms::MarkersOrder;
use base::{LeaderEpoch, Monotonic, Now, Offset, PartitionId, ProducerIdStock, Random};
use std::time::Duration;
use wire::ErrorCode;

/// The pause before a shard tries again to load its partition.
const LOAD_RETRY_TIME: Duration = Duration::from_secs(1);
/// The pause before a shard reads on, when the rest of its partition is not below the high watermark yet.
const LAG_PAUSE: Duration = Duration::from_millis(40);
/// How long records that nobody waits for may wait for later ones, with which they then share a commit of the device.
const LINGER_TIME: Duration = Duration::from_millis(10);
/// How long a shard is careful after an append whose result is unknown. A likely cause is that the partition refused a
/// transactional batch in the middle of the append. The producer will send that batch again. So during this time, each
/// transactional batch is the first of its append, where a refusal does not make the shard load again.
const DOUBT_TIME: Duration = Duration::from_secs(60);

/// What a shard gets with every call.
pub(crate) struct ShardContext<'a> {
    pub now: Now,
    pub random: &'a mut Random,
    /// The last number that named an append, a read, a call or markers.
    pub last_id: &'a mut u64,
    pub producer_ids: &'a mut ProducerIdStock,
    pub outputs: &'a mut Vec<Output>,
    pub replies: Vec<Reply>,
    pub markers_orders: Vec<MarkersOrder>,
}

impl<'a> ShardContext<'a> {
    pub fn new(
        now: Now,
        random: &'a mut Random,
        last_id: &'a mut u64,
        producer_ids: &'a mut ProducerIdStock,
        outputs: &'a mut Vec<Output>,
    ) -> ShardContext<'a> {
        ShardContext { now, random, last_id, producer_ids, outputs, replies: Vec::new(), markers_orders: Vec::new() }
    }

    /// A number that the coordinators of this run have not used before.
    pub fn next_id(&mut self) -> u64 {
        *self.last_id += 1;
        *self.last_id
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShardState {
    /// The records before `position` are loaded.
    Loading {
        read: ReadId,
        position: Offset,
    },
    /// The same, but the records from `position` on are not committed yet.
    AwaitsFollowers {
        position: Offset,
        retry: Monotonic,
    },
    Active,
    /// The partition could not be read, or it has a leader epoch that this shard does not know.
    Failed {
        retry: Option<Monotonic>,
    },
}

pub(crate) struct Shard<M: StateMachine> {
    partition: PartitionId,
    epoch: LeaderEpoch,
    state: ShardState,
    machine: M,
    settings: M::Settings,
    limits: BatchLimits,
    timers: Timers<M::Timer>,
    writes: WriteQueue<M::Undo, M::Effect>,
    /// See `DOUBT_TIME`.
    doubts_until: Monotonic,
}

impl<M: StateMachine> Shard<M> {
    /// Starts to load a partition.
    pub fn load(
        context: &mut ShardContext<'_>,
        partition: PartitionId,
        epoch: LeaderEpoch,
        machine: M,
        (settings, batch_bytes_max): (M::Settings, usize),
    ) -> Shard<M> {
        let limits = BatchLimits { bytes_max: batch_bytes_max, compression: settings.compression() };
        let (state, writes) = (ShardState::Failed { retry: None }, WriteQueue::new(Offset::ZERO));
        let (timers, doubts_until) = (Timers::new(), Monotonic::ZERO);
        let mut shard = Shard { partition, epoch, state, machine, settings, limits, timers, writes, doubts_until };
        shard.read(context, Offset::ZERO);
        shard
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub fn has_failed(&self) -> bool {
        matches!(self.state, ShardState::Failed { .. })
    }

    pub fn set_settings(&mut self, settings: M::Settings, batch_bytes_max: usize) {
        self.settings = settings;
        self.limits = BatchLimits { bytes_max: batch_bytes_max, compression: settings.compression() };
    }

    pub fn awaits_append(&self, id: AppendId) -> bool {
        self.writes.is_appending(id)
    }

    pub fn awaits_read(&self, id: ReadId) -> bool {
        matches!(self.state, ShardState::Loading { read, .. } if read == id)
    }

    /// The error for requests that this shard cannot serve now. `None` if the shard is active.
    pub fn refusal(&self) -> Option<ErrorCode> {
        match self.state {
            ShardState::Loading { .. } | ShardState::AwaitsFollowers { .. } => {
                Some(ErrorCode::CoordinatorLoadInProgress)
            }
            ShardState::Active => None,
            ShardState::Failed { .. } => Some(ErrorCode::NotCoordinator),
        }
    }

    /// Runs an operation of the state machine, and queues its records.
    pub fn run(
        &mut self,
        context: &mut ShardContext<'_>,
        operation: impl FnOnce(
            &mut M,
            &mut OperationContext<'_, M::Timer, M::Settings>,
        ) -> OperationOutcome<M::Record, M::Effect>,
    ) {
        assert!(self.state == ShardState::Active, "only an active shard runs operations");
        let outcome = operation(
            &mut self.machine,
            &mut operation_context(context, (&self.settings, self.limits), &mut self.timers),
        );
        let reply_deadline = context.now.monotonic + self.settings.reply_timeout();
        let OperationOutcome { records, divisible, owner, may_linger, effect, reply } = outcome;
        if records.is_empty() {
            assert!(effect.is_none(), "only records have an effect");
            context.replies.extend(reply.and_then(|reply| self.writes.hold(reply, reply_deadline)));
            return;
        }
        let operation = PendingOperation { reply, reply_deadline, effect };
        let owner = if context.now.monotonic < self.doubts_until { owner.doubted() } else { owner };
        if let Err(error) = self.write(context.now, records, Placement { divisible, owner, limits: self.limits }) {
            return self.refuse(context, operation, error);
        }
        self.writes.end(operation, may_linger.then(|| context.now.monotonic + LINGER_TIME));
    }

    fn write(&mut self, now: Now, records: Vec<M::Record>, placement: Placement) -> Result<(), ErrorCode> {
        let (mut encoded, mut bytes) = (Vec::new(), 0);
        for record in &records {
            let record = M::encode(record).map_err(|error| {
                tracing::warn!(partition = %self.partition, %error, "refused a request: its record cannot be encoded");
                ErrorCode::UnknownServerError
            })?;
            // Each record repeats the name of its group, so a short request could fill the memory with them.
            bytes += record.key.len() + record.value.as_ref().map_or(0, |value| value.len());
            if !placement.divisible && bytes > placement.limits.uncompressed_bytes_max() {
                return Err(ErrorCode::UnknownServerError);
            }
            encoded.push(record);
        }
        self.writes.begin(&encoded, placement)?;
        for (record, encoded) in records.into_iter().zip(&encoded) {
            let undo = self.machine.apply(self.writes.next_offset(), record);
            self.writes.add(now.wall, encoded, placement, undo);
        }
        Ok(())
    }

    fn refuse(&mut self, context: &mut ShardContext<'_>, operation: PendingOperation<M::Effect>, error: ErrorCode) {
        context.replies.extend(operation.reply.map(|reply| reply.failed(error)));
        if let Some(effect) = operation.effect {
            self.run(context, |machine, context| machine.settle(context, effect, Err(error)));
        }
    }

    /// Sends the next append, if no other is under way.
    pub fn flush(&mut self, context: &mut ShardContext<'_>) {
        if let Some((id, batches)) = self.writes.next_append(context.now.monotonic, || AppendId(context.next_id())) {
            let (partition, expected_epoch) = (self.partition, self.epoch);
            context.outputs.push(Output::Append { id, partition, expected_epoch, batches });
        }
    }

    pub fn on_appended(&mut self, context: &mut ShardContext<'_>, id: AppendId, result: AppendResult) {
        assert!(self.awaits_append(id), "the caller has checked awaits_append");
        match result {
            AppendResult::Refused(error) => return self.roll_back(context, coordinator_error(error)),
            AppendResult::OtherEpoch => {
                self.unload(context, ErrorCode::NotCoordinator);
                return self.transition_to(ShardState::Failed { retry: None });
            }
            AppendResult::Done { base } => {
                if let Some(operations) = self.writes.on_appended(base) {
                    return self.commit(context, operations);
                }
            }
            AppendResult::Unknown => self.doubts_until = context.now.monotonic + DOUBT_TIME,
        }
        // Either nobody knows whether the batch is in the log, or the log has records that this shard has not seen.
        tracing::warn!(
            partition = %self.partition,
            ?result,
            "an append of a coordinator had an unexpected result: the coordinator loads its partition again"
        );
        self.unload(context, ErrorCode::NotCoordinator);
        self.reload(context);
    }

    fn commit(&mut self, context: &mut ShardContext<'_>, operations: Vec<PendingOperation<M::Effect>>) {
        for operation in operations {
            context.replies.extend(operation.reply);
            if let Some(effect) = operation.effect {
                self.run(context, |machine, context| machine.settle(context, effect, Ok(())));
            }
        }
    }

    fn roll_back(&mut self, context: &mut ShardContext<'_>, error: ErrorCode) {
        let refused = self.writes.take_refused();
        refused.undos.into_iter().for_each(|undo| self.machine.undo(undo));
        // These errors are about the producer of the first batch. The other clients repeat their requests.
        let is_personal = matches!(error, ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced);
        for (position, operation) in refused.operations.into_iter().enumerate() {
            let error = if is_personal && position > 0 { ErrorCode::CoordinatorNotAvailable } else { error };
            self.refuse(context, operation, error);
        }
    }

    /// Answers all waiting requests with an error. Afterwards the shard must be dropped or loaded again.
    pub fn unload(&mut self, context: &mut ShardContext<'_>, error: ErrorCode) {
        let operations = self.writes.take_refused().operations;
        let replies = operations.into_iter().filter_map(|operation| operation.reply);
        context.replies.extend(replies.map(|reply| reply.failed(error)));
        self.machine
            .on_unloading(&mut operation_context(context, (&self.settings, self.limits), &mut self.timers), error);
        self.timers.clear();
    }

    fn reload(&mut self, context: &mut ShardContext<'_>) {
        self.machine = self.machine.emptied();
        self.timers.clear();
        self.read(context, Offset::ZERO);
    }

    fn read(&mut self, context: &mut ShardContext<'_>, offset: Offset) {
        let read = ReadId(context.next_id());
        self.transition_to(ShardState::Loading { read, position: offset });
        context.outputs.push(Output::Read {
            id: read,
            partition: self.partition,
            expected_epoch: self.epoch,
            offset,
            bytes_max: self.settings.read_bytes_max(),
        });
    }

    pub fn on_read(&mut self, context: &mut ShardContext<'_>, id: ReadId, result: &ReadResult) {
        let ShardState::Loading { read, position } = self.state else { unreachable!("only a loading shard reads") };
        assert!(read == id, "the caller has checked awaits_read");
        match *result {
            ReadResult::Slice(ref slice) => match replay_slice(&mut self.machine, position, slice) {
                Ok(()) if slice.next >= slice.high_watermark => {
                    self.writes = WriteQueue::new(slice.next);
                    self.transition_to(ShardState::Active);
                    self.run(context, |machine, context| machine.on_loaded(context));
                }
                Ok(()) if slice.next > position => self.read(context, slice.next),
                Ok(()) if slice.batches.is_empty() => {
                    let retry = context.now.monotonic + LAG_PAUSE;
                    self.transition_to(ShardState::AwaitsFollowers { position, retry });
                }
                Ok(()) => self.fail_load(context, "a read returned no new records"),
                Err(why) => self.fail_load(context, &why),
            },
            ReadResult::OutOfRange { log_start } if log_start > position => {
                // Old records were deleted meanwhile. Those that are loaded already may be among them.
                self.machine = self.machine.emptied();
                self.read(context, log_start);
            }
            ReadResult::OutOfRange { .. } => self.fail_load(context, "the log ends before the records already read"),
            ReadResult::OtherEpoch => self.transition_to(ShardState::Failed { retry: None }),
            ReadResult::Failed(ref why) => self.fail_load(context, why),
        }
    }

    fn fail_load(&mut self, context: &mut ShardContext<'_>, why: &str) {
        tracing::error!(
            partition = %self.partition,
            epoch = %self.epoch,
            why,
            "a coordinator cannot load its partition: its groups or transactional ids are not available. The node tries \
             again every second. If the log of the data plane reports damaged data, stop the node and run \
             `pollux repair --extents`"
        );
        self.transition_to(ShardState::Failed { retry: Some(context.now.monotonic + LOAD_RETRY_TIME) });
    }

    fn transition_to(&mut self, state: ShardState) {
        tracing::debug!(partition = %self.partition, epoch = %self.epoch, from = ?self.state, to = ?state, "shard");
        self.state = state;
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        match self.state {
            ShardState::Loading { .. } => None,
            ShardState::AwaitsFollowers { retry, .. } => Some(retry),
            ShardState::Failed { retry } => retry,
            ShardState::Active => self.writes.next_deadline().into_iter().chain(self.timers.next()).min(),
        }
    }

    /// Runs the timers that are due at `until`.
    pub fn on_time(&mut self, context: &mut ShardContext<'_>, until: Monotonic) {
        match self.state {
            ShardState::AwaitsFollowers { position, retry } if retry <= until => self.read(context, position),
            ShardState::Loading { .. } | ShardState::AwaitsFollowers { .. } => {}
            ShardState::Failed { retry } => {
                if retry.is_some_and(|at| at <= until) {
                    self.reload(context);
                }
            }
            ShardState::Active => {
                let error = coordinator_error(ErrorCode::RequestTimedOut);
                let late = self.writes.take_late_replies(until).into_iter();
                context.replies.extend(late.map(|reply| reply.failed(error)));
                while let Some(timer) = self.timers.pop_due(until) {
                    self.run(context, |machine, context| machine.on_timer(context, timer));
                }
            }
        }
    }
}

fn operation_context<'a, T, S>(
    context: &'a mut ShardContext<'_>,
    (settings, limits): (&'a S, BatchLimits),
    timers: &'a mut Timers<T>,
) -> OperationContext<'a, T, S> {
    OperationContext {
        now: context.now,
        settings,
        batch_bytes_max: limits.uncompressed_bytes_max(),
        random: &mut *context.random,
        timers,
        replies: &mut context.replies,
        markers_orders: &mut context.markers_orders,
        producer_ids: &mut *context.producer_ids,
        last_id: &mut *context.last_id,
    }
}

/// The error that Kafka's coordinators return for a failed append.
fn coordinator_error(append: ErrorCode) -> ErrorCode {
    match append {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::NotEnoughReplicas | ErrorCode::RequestTimedOut => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => {
            ErrorCode::UnknownServerError
        }
        other => other,
    }
}
