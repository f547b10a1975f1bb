//! A shard: one partition of an internal topic with its state machine, from loading to unloading.

use super::budget::AT_ONCE;
use super::context::{ShardContext, SharedByShards};
use super::replay::SliceReplay;
use super::settings::ShardSettings;
use super::state_machine::{AppliedRecord, EncodedRecord, OperationContext, OperationOutcome, StateMachine};
use super::timers::Timers;
use super::write_queue::{BatchLimits, PendingOperation, Placement, WriteQueue};
use crate::job::JobId;
use crate::messages::{AppendId, AppendResult, Output, ReadId, ReadResult};
use base::{LeaderEpoch, Monotonic, Now, Offset, PartitionId, SortedSet};
use std::task::Poll;
use std::time::Duration;
use wire::{EncodeError, ErrorCode};

/// The pause before a shard tries again to load its partition.
const LOAD_RETRY_TIME: Duration = Duration::from_secs(1);
/// The pause before a shard reads on, when the rest of its partition is not below the high watermark yet.
const LAG_PAUSE: Duration = Duration::from_millis(40);
/// After so many of these pauses in a row, another broker may lead. Clients look for it only after NOT_COORDINATOR.
const LAG_PAUSES_MAX: u32 = 50;
/// How long records that nobody waits for may wait for later ones, with which they then share a commit of the device.
const LINGER_TIME: Duration = Duration::from_millis(10);
/// How long a shard is careful after an append whose result is unknown. A likely cause is that the partition refused a
/// transactional batch in the middle of the append. The producer will send that batch again. So during this time, each
/// transactional batch is the first of its append, where a refusal does not make the shard load again.
const DOUBT_TIME: Duration = Duration::from_secs(60);

#[derive(Debug)]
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
    /// A slice has been read, and a part of its records is loaded.
    Replaying(Box<SliceReplay>),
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
    /// The pauses for the followers since the load has last advanced.
    lag_pauses: u32,
    /// See `DOUBT_TIME`.
    doubts_until: Monotonic,
    /// The jobs whose results have not arrived.
    jobs: SortedSet<JobId>,
    /// The start of the load, until `take_load_time` has reported its end.
    load_began: Option<Monotonic>,
}

impl<M: StateMachine> Shard<M> {
    /// Starts to load a partition.
    pub fn load(
        context: &mut ShardContext<'_>,
        partition: PartitionId,
        epoch: LeaderEpoch,
        machine: M,
        settings: M::Settings,
        batch_bytes_max: usize,
    ) -> Shard<M> {
        let limits = BatchLimits { bytes_max: batch_bytes_max, compression: settings.compression() };
        let mut shard = Shard {
            partition,
            epoch,
            state: ShardState::Failed { retry: None },
            machine,
            settings,
            limits,
            timers: Timers::new(),
            writes: WriteQueue::new(Offset::ZERO),
            lag_pauses: 0,
            doubts_until: Monotonic::ZERO,
            jobs: SortedSet::new(),
            load_began: Some(context.now.monotonic),
        };
        shard.read(context, Offset::ZERO);
        shard
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub fn queued_operations(&self) -> usize {
        self.writes.operations()
    }

    pub fn has_failed(&self) -> bool {
        matches!(self.state, ShardState::Failed { .. })
    }

    /// Whether the load has waited so long for the followers that they may have another leader.
    pub fn is_stalled(&self) -> bool {
        self.lag_pauses >= LAG_PAUSES_MAX
    }

    pub fn set_settings(&mut self, settings: M::Settings, batch_bytes_max: usize) {
        self.limits = BatchLimits { bytes_max: batch_bytes_max, compression: settings.compression() };
        self.settings = settings;
    }

    /// `None` unless the shard is active.
    pub fn machine(&self) -> Option<&M> {
        self.refusal().is_none().then_some(&self.machine)
    }

    /// Returns the time of a load once, when it has ended.
    pub fn take_load_time(&mut self, now: Monotonic) -> Option<Duration> {
        self.load_began.take_if(|_| matches!(self.state, ShardState::Active)).map(|began| now.since(began))
    }

    /// Returns true once for each job that this shard has started since its load.
    pub fn end_job(&mut self, id: JobId) -> bool {
        self.jobs.remove(&id)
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
            ShardState::Loading { .. } | ShardState::AwaitsFollowers { .. } | ShardState::Replaying(_) => {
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
        assert!(self.refusal().is_none(), "only an active shard runs operations");
        let outcome = self.call(context, operation);
        let applied = self.machine.take_applied();
        let reply_deadline = context.now.monotonic + self.settings.reply_timeout();
        let OperationOutcome { records, divisible, owner, may_linger, effect, reply } = outcome;
        if applied.is_empty() && records.is_empty() {
            assert!(effect.is_none(), "only records have an effect");
            context.replies.extend(reply.and_then(|reply| self.writes.hold(reply, reply_deadline)));
            return;
        }
        let operation = PendingOperation { reply, reply_deadline, effect };
        let owner = if context.now.monotonic < self.doubts_until { owner.doubted() } else { owner };
        if let Err(error) = self.write(context, applied, records, Placement { divisible, owner, limits: self.limits }) {
            return self.refuse(context, operation, error);
        }
        self.writes.end(operation, may_linger.then(|| context.now.monotonic + LINGER_TIME));
    }

    /// Calls the state machine, and passes on the jobs that it starts.
    fn call<R>(
        &mut self,
        context: &mut ShardContext<'_>,
        function: impl FnOnce(&mut M, &mut OperationContext<'_, M::Timer, M::Settings>) -> R,
    ) -> R {
        let mut lent = OperationContext {
            now: context.now,
            partition: self.partition,
            epoch: self.epoch,
            settings: &self.settings,
            batch_bytes_max: self.limits.uncompressed_bytes_max(),
            stored_bytes_max: self.limits.bytes_max,
            topics: context.topics,
            shared: context.shared,
            budget: &mut context.budget,
            timers: &mut self.timers,
            replies: &mut context.replies,
            markers_orders: &mut context.markers_orders,
            jobs: Vec::new(),
        };
        let result = function(&mut self.machine, &mut lent);
        for job in lent.jobs {
            self.jobs.insert(job.id());
            context.outputs.push(Output::Job(job));
        }
        result
    }

    /// Queues the records that an operation has applied, and applies and queues its others. After an error, none of
    /// them is applied.
    fn write(
        &mut self,
        context: &mut ShardContext<'_>,
        applied: Vec<AppliedRecord<M::Undo>>,
        records: Vec<M::Record>,
        placement: Placement,
    ) -> Result<(), ErrorCode> {
        let (first, undos): (Vec<_>, Vec<_>) = applied.into_iter().map(|it| (it.encoded, it.undo)).unzip();
        let encoded = match self.begin_write(first.into_iter().chain(records.iter().map(M::encode)), placement) {
            Ok(encoded) => encoded,
            Err(error) => {
                undos.into_iter().rev().for_each(|undo| self.machine.undo(undo));
                self.call(context, |machine, context| machine.on_undone(context, error));
                return Err(error);
            }
        };
        encoded.iter().for_each(|record| context.budget.spend_record(record.bytes()));
        let (first, rest) = encoded.split_at(undos.len());
        for (undo, encoded) in undos.into_iter().zip(first) {
            self.writes.add(context.now.wall, encoded, placement, undo);
        }
        for (record, encoded) in records.into_iter().zip(rest) {
            let undo = self.machine.apply(self.writes.next_offset(), record);
            self.writes.add(context.now.wall, encoded, placement, undo);
        }
        Ok(())
    }

    /// Collects the records of an operation, and makes room for them in the queue.
    fn begin_write(
        &mut self,
        records: impl Iterator<Item = Result<EncodedRecord, EncodeError>>,
        placement: Placement,
    ) -> Result<Vec<EncodedRecord>, ErrorCode> {
        let mut encoded = Vec::new();
        let mut bytes = 0;
        for record in records {
            let record = record.map_err(|error| {
                tracing::warn!(partition = %self.partition, %error, "refused a request: its record cannot be encoded");
                ErrorCode::UnknownServerError
            })?;
            // Each record repeats the name of its group, so a short request could fill the memory with them.
            bytes += record.bytes();
            if !placement.divisible && bytes > placement.limits.uncompressed_bytes_max() {
                return Err(ErrorCode::UnknownServerError);
            }
            encoded.push(record);
        }
        self.writes.begin(&encoded, placement)?;
        Ok(encoded)
    }

    fn refuse(&mut self, context: &mut ShardContext<'_>, operation: PendingOperation<M::Effect>, error: ErrorCode) {
        context.replies.extend(operation.reply.map(|reply| reply.failed(error)));
        if let Some(effect) = operation.effect {
            self.run(context, |machine, context| machine.settle(context, effect, Err(error)));
        }
    }

    /// Sends the next append, if no other is under way.
    pub fn flush(&mut self, now: Now, shared: &mut SharedByShards, outputs: &mut Vec<Output>) {
        if let Some((id, batches)) = self.writes.next_append(now.monotonic, || AppendId(shared.next_id())) {
            let (partition, expected_epoch) = (self.partition, self.epoch);
            outputs.push(Output::Append { id, partition, expected_epoch, batches });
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
        let error_of_others = if is_personal { ErrorCode::CoordinatorNotAvailable } else { error };
        self.call(context, |machine, context| machine.on_undone(context, error_of_others));
        for (position, operation) in refused.operations.into_iter().enumerate() {
            self.refuse(context, operation, if position == 0 { error } else { error_of_others });
        }
    }

    /// Answers all waiting requests with an error. Afterwards the shard must be dropped or loaded again.
    pub fn unload(&mut self, context: &mut ShardContext<'_>, error: ErrorCode) {
        let operations = self.writes.take_refused().operations;
        let replies = operations.into_iter().filter_map(|operation| operation.reply);
        context.replies.extend(replies.map(|reply| reply.failed(error)));
        self.call(context, |machine, context| machine.on_unloading(context, error));
        self.jobs.clear();
        self.timers.clear();
    }

    fn reload(&mut self, context: &mut ShardContext<'_>) {
        self.machine = self.machine.emptied();
        self.timers.clear();
        self.load_began = Some(context.now.monotonic);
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
            ReadResult::Slice(ref slice) => {
                self.transition_to(ShardState::Replaying(Box::new(SliceReplay::new(position, slice.clone()))));
                self.replay(context);
            }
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

    fn replay(&mut self, context: &mut ShardContext<'_>) {
        let ShardState::Replaying(replay) = &mut self.state else { unreachable!("the caller has checked the state") };
        let Poll::Ready(result) = replay.poll(&mut self.machine, &mut context.budget) else { return };
        let position = replay.position();
        let slice = replay.slice().clone();
        let lag_pauses = std::mem::take(&mut self.lag_pauses);
        match result {
            Ok(()) if slice.next >= slice.high_watermark => {
                self.writes = WriteQueue::new(slice.next);
                self.transition_to(ShardState::Active);
                self.run(context, |machine, context| machine.on_loaded(context));
            }
            Ok(()) if slice.next > position => self.read(context, slice.next),
            Ok(()) if slice.batches.is_empty() => {
                self.lag_pauses = lag_pauses.saturating_add(1);
                let retry = context.now.monotonic + LAG_PAUSE;
                self.transition_to(ShardState::AwaitsFollowers { position, retry });
            }
            Ok(()) => self.fail_load(context, "a read returned no new records"),
            Err(why) => self.fail_load(context, &why),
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
            ShardState::Replaying(_) => Some(AT_ONCE),
            ShardState::AwaitsFollowers { retry, .. } => Some(retry),
            ShardState::Failed { retry } => retry,
            ShardState::Active => self.writes.next_deadline().into_iter().chain(self.timers.next()).min(),
        }
    }

    /// Runs the timers that are due at `until`, or goes on with a load, as far as the budget of the event allows.
    pub fn on_time(&mut self, context: &mut ShardContext<'_>, until: Monotonic) {
        match self.state {
            ShardState::AwaitsFollowers { position, retry } if retry <= until => self.read(context, position),
            ShardState::Loading { .. } | ShardState::AwaitsFollowers { .. } => {}
            ShardState::Replaying(_) => self.replay(context),
            ShardState::Failed { retry } => {
                if retry.is_some_and(|at| at <= until) {
                    self.reload(context);
                }
            }
            ShardState::Active => {
                let error = coordinator_error(ErrorCode::RequestTimedOut);
                let late = self.writes.take_late_replies(until).into_iter();
                context.replies.extend(late.map(|reply| reply.failed(error)));
                while !context.budget.is_spent()
                    && let Some(timer) = self.timers.pop_due(until)
                {
                    context.budget.spend_step();
                    self.run(context, |machine, context| machine.on_timer(context, timer));
                }
            }
        }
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
