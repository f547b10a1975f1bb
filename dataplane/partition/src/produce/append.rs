//! Appends the queued batches of a partition to its log, and acknowledges them: the last steps of a Produce request,
//! of an append by a coordinator, and of a transaction marker.

use crate::changes::retries::Retry;
use crate::effects::{Context, Effects};
use crate::partition_table::{Partition, PartitionTable};
use crate::produce::acknowledgements::PendingAck;
use crate::produce::append_queue::{AppendOwner, BatchBytes, BatchState, ProduceId};
use crate::produce::append_requests::AppendRequests;
use crate::produce::check_queue::CheckQueue;
use crate::produce::restore_turns::{RestoreStep, Restores};
use crate::producers::producer_checks::KnownProducer;
use crate::producers::refused_batches::{RefusedBatches, refused_batch};
use crate::refusals::{of_append, of_validation};
use crate::replica::Replica;
use crate::replica::leadership::Role;
use crate::tokens::{PartitionToken, QueuedBatchId, RequestToken};
use crate::transactions::guards::Guards;
use crate::transactions::marker_requests::MarkerRequests;
use crate::transactions::parked_batches::ParkedBatches;
use crate::transactions::transaction_watch::TransactionWatch;
use base::{Monotonic, Now, Offset};
use batch::long_check::CheckOutcome;
use batch::{AppendOrigin, AppendRules, BatchHeader, BatchView, EndTransaction, TimestampType, ValidationResult};
use handoff::{Acks, AppendedBatch, BatchTimes, DirectAnswer, PartitionError, ProduceError, Produced};
use mistakes::Mistake;
use nvme_log::{AppendError, AppendMode, Appended, Store};
use settings::BrokerSettings;

pub(crate) struct Appender {
    pub(crate) requests: AppendRequests,
    pub(crate) markers: MarkerRequests,
    pub(crate) parked: ParkedBatches,
    pub(crate) guards: Guards,
    pub(crate) refused: RefusedBatches,
    pub(crate) transaction_watch: TransactionWatch,
    /// Batches that a full namespace has refused. Only this core needs to know them.
    without_room: RefusedBatches,
    checks: CheckQueue,
    pub(crate) restores: Restores,
    /// `transaction.partition.verification.enable`.
    verifies: bool,
    /// `fast_failover`. A follower may then take over after a short fault, so `acks=1` waits for the followers.
    has_early_steps: bool,
    /// A copy of a received batch in which the leader changes the timestamps. The memory is reused.
    scratch: Vec<u8>,
    /// Tells the time within a turn, in the nanoseconds of `Now::monotonic`. Only the metrics depend on it.
    sample_clock: Option<fn() -> u64>,
}

impl Appender {
    pub(crate) fn new(broker: &BrokerSettings) -> Appender {
        Appender {
            requests: AppendRequests::default(),
            checks: CheckQueue::default(),
            restores: Restores::default(),
            markers: MarkerRequests::default(),
            parked: ParkedBatches::default(),
            guards: Guards::default(),
            refused: RefusedBatches::default(),
            without_room: RefusedBatches::default(),
            transaction_watch: TransactionWatch::default(),
            verifies: broker.typed().transaction_partition_verification_enable,
            has_early_steps: broker.has_fast_failover() && !Mistake::LeaderAloneAcknowledges.is_made(),
            scratch: Vec::new(),
            sample_clock: None,
        }
    }

    pub(crate) fn set_sample_clock(&mut self, clock: fn() -> u64) {
        self.sample_clock = Some(clock);
    }

    /// The time for a sampled batch. The time of the turn may be up to 200 us old.
    #[cold]
    fn sample_time(&self, now: Now) -> Monotonic {
        self.sample_clock.map_or(now.monotonic, |clock| Monotonic(clock()))
    }

    /// Whether a transaction may begin only after its coordinator has confirmed it.
    pub(crate) fn verifies(&self) -> bool {
        self.verifies
    }

    pub(crate) fn set_verifies(&mut self, verifies: bool) {
        self.verifies = verifies;
    }

    pub(crate) fn expire_refusals(&mut self, now: Monotonic) {
        self.refused.expire(now);
        self.without_room.expire(now);
    }

    /// Appends the batches at the front of the queue, up to the first one that is still being checked, or for which the
    /// store has no room.
    pub(crate) fn run_queue(&mut self, context: &mut Context<'_>, token: PartitionToken, partition: &mut Partition) {
        while let Some(first) = partition.append_queue.first_mut() {
            let owner = first.owner;
            let overdue = owner.produce_id().filter(|_| first.is_overdue);
            let is_answered = match owner {
                AppendOwner::Producer { .. } => false,
                AppendOwner::Coordinator { request } => !self.requests.is_coordinator_waiting(request),
                AppendOwner::Marker { request, .. } => self.markers.unanswered(request).is_none(),
            };
            if is_answered {
                partition.append_queue.remove_first();
                continue;
            }
            let result = match &mut first.state {
                BatchState::Checking { .. } => return,
                BatchState::Ready(bytes, checked) => self.append(context, &partition.replica, owner, (bytes, checked)),
                BatchState::Restoring(_) => match self.restores.append_some(context, token, partition) {
                    RestoreStep::Waits => return,
                    RestoreStep::NoRoom => None,
                    RestoreStep::Done(result) => Some(result.map(|pending| (pending, 0))),
                },
            };
            let Some(result) = result else {
                if partition.append_queue.block() {
                    context.effects.retries.push(Retry::Append(token));
                }
                return;
            };
            partition.append_queue.unblock();
            partition.append_queue.remove_first();
            self.on_appended(context, token, partition, owner, result);
            if let Some(request) = overdue {
                self.expire(context, partition, request);
            }
        }
    }

    /// Appends a checked batch at once if no other batch of the partition waits. Otherwise it waits, too.
    #[inline(always)]
    pub(crate) fn append_or_queue(
        &mut self,
        context: &mut Context<'_>,
        (token, partition): (PartitionToken, &mut Partition),
        owner: AppendOwner,
        mut bytes: BatchBytes,
        rules: &AppendRules,
        checked: Option<&ValidationResult>,
    ) {
        if let Some(checked) = checked.filter(|checked| checked.rebuild.is_none())
            && partition.append_queue.is_empty()
            && let Some(result) = self.append(context, &partition.replica, owner, (&mut bytes, checked))
        {
            return self.on_appended(context, token, partition, owner, result);
        }
        self.queue(context, (token, partition), owner, bytes, rules, checked.copied());
    }

    #[inline(never)]
    fn queue(
        &mut self,
        context: &mut Context<'_>,
        (token, partition): (PartitionToken, &mut Partition),
        owner: AppendOwner,
        bytes: BatchBytes,
        rules: &AppendRules,
        checked: Option<ValidationResult>,
    ) {
        if let Some((number, check)) = partition.append_queue.push(context.now.wall, owner, bytes, rules, checked) {
            self.checks.push(context.effects, QueuedBatchId { partition: token, number }, check);
        }
        self.run_queue(context, token, partition);
    }

    pub(crate) fn checks(&self) -> &CheckQueue {
        &self.checks
    }

    pub(crate) fn checks_mut(&mut self) -> &mut CheckQueue {
        &mut self.checks
    }

    /// Goes on with long checks for the rest of this turn's time, and appends the batches that pass.
    #[inline(always)]
    pub(crate) fn run_checks(&mut self, context: &mut Context<'_>, table: &mut PartitionTable) {
        while !self.checks.is_empty()
            && let Some((id, outcome)) = self.checks.next_outcome(context.effects)
        {
            self.on_checked(context, table, id, outcome);
        }
    }

    /// The long check of a batch has ended.
    pub(crate) fn on_checked(
        &mut self,
        context: &mut Context<'_>,
        table: &mut PartitionTable,
        id: QueuedBatchId,
        outcome: CheckOutcome,
    ) {
        if outcome.as_ref().is_ok_and(|(_, checked)| checked.is_recompressed) {
            context.effects.counts().recompressed += 1;
        }
        let Some(partition) = table.get_mut(id.partition) else { return };
        if let Some((owner, refusal)) = partition.append_queue.finish_check(id.number, outcome) {
            self.finish(context, &partition.replica, owner, Err(of_validation(refusal)));
        }
        self.run_queue(context, id.partition, partition);
    }

    /// A batch is in the log, with this number of new bytes, or was refused.
    #[inline(always)]
    fn on_appended(
        &mut self,
        context: &mut Context<'_>,
        token: PartitionToken,
        partition: &mut Partition,
        owner: AppendOwner,
        result: Result<(PendingAck, usize), ProduceError>,
    ) {
        let (mut pending, bytes) = match result {
            Ok(appended) => appended,
            Err(error) => return self.finish(context, &partition.replica, owner, Err(error)),
        };
        if bytes > 0 {
            partition.byte_count.append(pending.end, bytes);
            context.effects.unannounced().note(token, partition.replica.leadership_mut());
        }
        if bytes > 0 && owner.origin() == AppendOrigin::Client {
            context.effects.counts().batches += 1;
            context.effects.counts().bytes += bytes as u64;
            partition.load.add(bytes as u64);
            partition.produced.add(bytes as u64, (pending.end.0 - pending.answer.base_offset.0) as u64);
        }
        if owner.is_sampled() {
            self.begin_sample(context, partition, &mut pending);
        }
        self.await_acknowledgement(context, partition, pending);
    }

    #[cold]
    fn begin_sample(&self, context: &Context<'_>, partition: &mut Partition, pending: &mut PendingAck) {
        pending.appended_at = self.sample_time(context.now);
        if pending.end <= context.store.partition(partition.replica.log()).durable_end() {
            // It repeats a batch that is durable already.
            pending.durable_at = Some(pending.appended_at);
        } else if matches!(pending.owner, AppendOwner::Producer { acks: Acks::All, .. }) {
            partition.acknowledgements.expect_sampled(pending.end);
        }
    }

    #[inline(always)]
    fn await_acknowledgement(&mut self, context: &mut Context<'_>, partition: &mut Partition, pending: PendingAck) {
        let Partition { replica, acknowledgements, .. } = partition;
        let durable = || context.store.partition(replica.log()).durable_end();
        match pending.owner {
            AppendOwner::Producer { acks: Acks::Leader, .. } if pending.end > durable() => {
                acknowledgements.await_durable(pending);
            }
            AppendOwner::Producer { acks: Acks::Leader, .. } if self.lacks_followers(replica, &pending) => {
                acknowledgements.await_replicated(pending, context.now.monotonic);
                self.acknowledge_replicated(context, partition);
            }
            AppendOwner::Producer { acks: Acks::All, .. } if pending.end > replica.high_watermark() => {
                acknowledgements.await_committed(pending);
            }
            AppendOwner::Producer { .. } => self.finish(context, replica, pending.owner, Ok(pending.answer)),
            AppendOwner::Coordinator { request } => {
                if self.requests.on_coordinator_batch(request, pending.answer.base_offset) {
                    acknowledgements.await_committed(pending);
                }
            }
            AppendOwner::Marker { .. } => acknowledgements.await_committed(pending),
        }
    }

    /// More of the log may be durable here or on followers. Moves the high watermark, and acknowledges the batches that
    /// waited for that. Returns whether the high watermark moved.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>, partition: &mut Partition) -> bool {
        let Partition { replica, acknowledgements, .. } = partition;
        let durable = context.store.partition(replica.log()).durable_end();
        let moved = replica.advance_high_watermark(context.now, context.store, durable);
        if acknowledgements.has_sampled_below(durable) {
            acknowledgements.time_sampled(self.sample_time(context.now), durable);
        }
        while let Some(pending) = acknowledgements.pop_durable(durable) {
            if !pending.late && self.lacks_followers(replica, &pending) {
                let now = context.now;
                let durable_at = if pending.owner.is_sampled() { self.sample_time(now) } else { now.monotonic };
                acknowledgements.await_replicated(pending, durable_at);
                continue;
            }
            count_append_time(context, &pending);
            let is_timed_out = pending.late && pending.end > replica.high_watermark();
            let result = if is_timed_out { Err(ProduceError::TimedOut) } else { Ok(pending.answer) };
            self.finish_pending(context, replica, &pending, result);
        }
        while let Some(pending) = acknowledgements.pop_committed(replica.high_watermark()) {
            debug_assert!(
                !matches!(replica.leadership().role(), Role::Follower { .. }),
                "a follower's high watermark may cover other records at these offsets"
            );
            count_append_time(context, &pending);
            let has_min_isr = replica.has_min_isr();
            let result = if has_min_isr { Ok(pending.answer) } else { Err(ProduceError::NotEnoughReplicasAfterAppend) };
            self.finish_pending(context, replica, &pending, result);
        }
        if acknowledgements.first_unreplicated().is_some() {
            self.acknowledge_replicated(context, partition);
        }
        moved
    }

    /// Whether a follower may lack a durable batch with `acks=1`, and take over after a short fault of this node.
    #[inline]
    fn lacks_followers(&self, replica: &Replica, pending: &PendingAck) -> bool {
        self.has_early_steps && replica.leadership().has_followers() && pending.end > replica.high_watermark()
    }

    /// Acknowledges the batches with `acks=1` that each replica has that may be elected.
    #[inline(never)]
    fn acknowledge_replicated(&mut self, context: &mut Context<'_>, partition: &mut Partition) {
        let Partition { replica, acknowledgements, .. } = partition;
        let replicated = replica.leadership().replicated_end(context.store.partition(replica.log()).durable_end());
        while let Some(pending) = acknowledgements.pop_replicated(replicated) {
            replica.leadership_mut().on_acknowledged(pending.end);
            count_append_time(context, &pending);
            self.finish_pending(context, replica, &pending, Ok(pending.answer));
        }
    }

    /// A batch is acknowledged or refused, and has not waited in the log.
    #[inline]
    pub(crate) fn finish(
        &mut self,
        context: &mut Context<'_>,
        replica: &Replica,
        owner: AppendOwner,
        result: Result<AppendedBatch, ProduceError>,
    ) {
        self.answer(context, replica, owner, result, BatchTimes::default());
    }

    /// The same for a batch that has waited there.
    #[inline]
    fn finish_pending(
        &mut self,
        context: &mut Context<'_>,
        replica: &Replica,
        pending: &PendingAck,
        result: Result<AppendedBatch, ProduceError>,
    ) {
        let times = pending.owner.is_sampled().then(|| pending.times(self.sample_time(context.now)));
        self.answer(context, replica, pending.owner, result, times.unwrap_or_default());
    }

    #[inline(always)]
    fn answer(
        &mut self,
        context: &mut Context<'_>,
        replica: &Replica,
        owner: AppendOwner,
        result: Result<AppendedBatch, ProduceError>,
        times: BatchTimes,
    ) {
        let Context { store, effects, .. } = context;
        match owner {
            AppendOwner::Producer { request, index, .. } => {
                let log_start = match &result {
                    Ok(appended) => appended.log_start,
                    Err(_) if store.is_open(replica.log()) => store.partition(replica.log()).log_start(),
                    Err(_) => Offset::ZERO,
                };
                let produced = Produced { index, result, log_start, times };
                match request {
                    ProduceId::Command(request) => self.requests.answer_entry(effects, request, produced),
                    ProduceId::Direct(request_id) => effects.answer_directly(DirectAnswer { request_id, produced }),
                }
            }
            AppendOwner::Coordinator { request } => {
                self.requests.answer_coordinator(effects, request, result.map(|_| ()));
            }
            AppendOwner::Marker { request, .. } => {
                self.markers.answer(effects, request, replica.id(), result.map(|_| ()));
            }
        }
    }

    /// Refuses all batches that are not in the log yet.
    pub(crate) fn refuse_queue(&mut self, context: &mut Context<'_>, partition: &mut Partition, error: PartitionError) {
        let id = partition.replica.id();
        self.guards.remove_partition(id);
        let queued = partition.append_queue.take_all().map(|batch| (batch.owner, batch.producer()));
        let parked = self.parked.take_partition(id).into_iter().map(|batch| (batch.owner, batch.producer()));
        for (owner, producer) in queued.chain(parked) {
            if let Some(producer) = producer.filter(|_| owner.origin() == AppendOrigin::Client) {
                self.refused.refuse(context.now.monotonic, context.effects, id, &producer);
            }
            self.finish(context, &partition.replica, owner, Err(ProduceError::Partition(error)));
        }
    }

    /// Answers all batches that wait for an acknowledgement with an error, because nobody knows whether they will stay
    /// in the log.
    pub(crate) fn refuse_acks(&mut self, context: &mut Context<'_>, partition: &mut Partition, error: PartitionError) {
        for pending in partition.acknowledgements.take_all() {
            self.finish_pending(context, &partition.replica, &pending, Err(ProduceError::Partition(error)));
        }
    }

    /// The time that a Produce request gives the replicas is over. Batches that are not durable on this node still wait
    /// for its device, whose time does not count. Batches that wait for room in the store were never appended, and are
    /// taken back.
    pub(crate) fn on_produce_deadline(
        &mut self,
        context: &mut Context<'_>,
        table: &mut PartitionTable,
        request: RequestToken,
    ) {
        for token in self.requests.expire_produce(request) {
            if let Some(partition) = table.get_mut(token) {
                self.expire(context, partition, ProduceId::Command(request));
            }
        }
    }

    /// The deadline of a Produce request has passed, of which the partition may have a batch. This is called once for
    /// each batch of the request.
    pub(crate) fn expire(&mut self, context: &mut Context<'_>, partition: &mut Partition, request: ProduceId) {
        let Partition { replica, acknowledgements, append_queue, .. } = partition;
        let durable = context.store.partition(replica.log()).durable_end();
        self.parked.note_overdue(replica.id(), request);
        let mut late = acknowledgements.take_expired(request);
        if let Some(pending) = late.take_if(|pending| pending.end > durable) {
            acknowledgements.await_durable(PendingAck { late: true, ..pending });
        }
        if let Some(pending) = late {
            self.finish_pending(context, replica, &pending, Err(ProduceError::TimedOut));
        }
        for owner in append_queue.expire(request) {
            self.finish(context, replica, owner, Err(ProduceError::TimedOut));
        }
    }

    /// The deadline of a coordinator's append has passed. `run_queue` drops those of its batches that are still queued.
    pub(crate) fn on_coordinator_deadline(
        &mut self,
        effects: &mut Effects,
        table: &mut PartitionTable,
        request: RequestToken,
    ) {
        let token = self.requests.coordinator_partition(request);
        if let Some(partition) = token.and_then(|token| table.get_mut(token)) {
            partition.acknowledgements.forget_coordinator(request);
        }
        self.requests.answer_coordinator(effects, request, Err(ProduceError::TimedOut));
    }

    /// Checks the batch against the state of its producer (dataplane/README.md rule 10), and appends it. Returns the
    /// number of new bytes in the log, which is 0 for a duplicate. `None` if the store has no room now.
    #[inline(always)]
    fn append(
        &mut self,
        context: &mut Context<'_>,
        replica: &Replica,
        owner: AppendOwner,
        (bytes, checked): (&mut BatchBytes, &ValidationResult),
    ) -> Option<Result<(PendingAck, usize), ProduceError>> {
        let Context { now, store, effects } = context;
        if !replica.leadership().is_leader() {
            return Some(Err(ProduceError::Partition(PartitionError::NotLeader)));
        }
        let log = replica.log();
        let log_start = store.partition(log).log_start();
        let pending =
            |end, answer| PendingAck { owner, end, answer, appended_at: now.monotonic, late: false, durable_at: None };
        let (header, mut marker) = (&checked.header, None);
        let mut is_first_of_producer = false;
        if let Some(producer) = header.producer() {
            let known = KnownProducer::find(replica.id(), store.partition(log).producers(), producer.id);
            if owner.origin() == AppendOrigin::Client {
                is_first_of_producer = known.is_unknown();
                let lacked_room = || self.without_room.overtaken_by(now.monotonic, replica, &producer);
                let overtaken = || self.refused.overtaken_by(now.monotonic, replica, &producer).or_else(lacked_room);
                match known.check_client_batch((header, &producer), overtaken, &self.guards, self.verifies) {
                    Ok(None) => {}
                    Ok(Some((base_offset, last, timestamp))) => {
                        // Kafka tells the timestamp of a duplicate on CreateTime topics too.
                        let answer = AppendedBatch { base_offset, append_time: Some(timestamp.0), log_start };
                        return Some(Ok((pending(last.plus(1), answer), 0)));
                    }
                    Err(ProduceError::OutOfOrderSequence(_)) if lacked_room().is_some() => {
                        return Some(Err(ProduceError::Full));
                    }
                    Err(error) => return Some(Err(error)),
                }
            } else {
                marker = marker_in(bytes.as_slice());
                let check = |marker| known.check_marker(&producer, marker, owner.raises_epoch());
                if let Err(error) = marker.map_or_else(|| known.check_epoch(&producer), check) {
                    return Some(Err(error));
                }
            }
        }
        match self.write(*now, store, replica, bytes, checked) {
            Ok(appended) => {
                if is_first_of_producer {
                    self.refused.on_first_batch(effects, replica, header.producer_id);
                }
                if header.attributes.is_transactional() {
                    self.on_transactional_batch(now.monotonic, effects, replica, owner, header, marker);
                }
                let is_append_time = replica.rules().timestamp_type == TimestampType::LogAppendTime;
                let append_time = is_append_time.then_some(now.wall.0);
                let answer = AppendedBatch { base_offset: appended.first, append_time, log_start };
                Some(Ok((pending(appended.last.plus(1), answer), checked.size())))
            }
            Err(error) => self.on_write_failed(now.monotonic, replica, header, error).map(Err),
        }
    }

    #[cold]
    fn on_write_failed(
        &mut self,
        now: Monotonic,
        replica: &Replica,
        header: &BatchHeader,
        error: AppendError,
    ) -> Option<ProduceError> {
        if let Some(producer) = header.producer().filter(|it| error == AppendError::Full && it.base_sequence.0 >= 0) {
            self.without_room.note(now, refused_batch(replica.id(), &producer));
        }
        of_append(error)
    }

    /// Gives a batch that has passed all checks to the store.
    #[inline(always)]
    fn write(
        &mut self,
        now: Now,
        store: &mut Store,
        replica: &Replica,
        bytes: &mut BatchBytes,
        checked: &ValidationResult,
    ) -> Result<Appended, AppendError> {
        let log = replica.log();
        let mode = AppendMode::Leader { epoch: replica.leadership().epoch() };
        debug_assert!(
            store.partition(log).epochs().latest().is_none_or(|latest| latest.epoch <= replica.leadership().epoch()),
            "the leader epochs of a log never fall"
        );
        match bytes {
            BatchBytes::InFrame(frame, range) if checked.is_stored_as_sent() => {
                store.append_from_request(now, log, &checked.header, (frame, range.start), mode)
            }
            BatchBytes::Rebuilt(rebuilt) => store.append_batch(now, log, &checked.stamp(rebuilt, now.wall), mode),
            received => {
                let batch = checked.as_sent(received.as_slice()).unwrap_or_else(|| {
                    self.scratch.clear();
                    self.scratch.extend_from_slice(&received.as_slice()[..checked.size()]);
                    checked.stamp(&mut self.scratch, now.wall)
                });
                store.append_batch(now, log, &batch, mode)
            }
        }
    }

    /// A batch of a transaction, or its marker, is in the log.
    #[inline(never)]
    fn on_transactional_batch(
        &mut self,
        now: Monotonic,
        effects: &mut Effects,
        replica: &Replica,
        owner: AppendOwner,
        header: &BatchHeader,
        marker: Option<EndTransaction>,
    ) {
        let Some(marker) = marker else {
            self.guards.remove(replica.id(), header.producer_id);
            return self.transaction_watch.watch(now, effects, replica.id());
        };
        self.guards.on_marker(replica.id(), header.producer_id, header.producer_epoch, owner.raises_epoch());
        if !owner.raises_epoch() && !Mistake::BatchOutlivesTransaction.is_made() {
            self.parked.on_marker(replica.id(), header.producer_id, header.producer_epoch);
        }
        let counts = effects.transaction_counts();
        *if marker.committed { &mut counts.commit_markers } else { &mut counts.abort_markers } += 1;
    }
}

fn count_append_time(context: &mut Context<'_>, pending: &PendingAck) {
    if pending.owner.origin() == AppendOrigin::Client {
        let times = &mut context.effects.counts().append_times;
        match times.last_mut() {
            Some((at, batches)) if *at == pending.appended_at => *batches += 1,
            _ => times.push((pending.appended_at, 1)),
        }
    }
}

/// A malformed marker is none. The store refuses it.
fn marker_in(batch: &[u8]) -> Option<EndTransaction> {
    EndTransaction::from_batch(&BatchView::parse(batch).ok()?.0).ok()?
}
