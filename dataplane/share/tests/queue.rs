//! One share partition with its log and its share coordinator.

use base::*;
use handoff::*;
use link::*;
use pollux_share::*;
use settings::{DeliverySettings, ShareOffsetReset};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use wire::ErrorCode;

pub const PARTITION: PartitionId = PartitionId { topic: TopicId(Uuid(7)), index: PartitionIndex(0) };
pub const LOCK: Duration = Duration::from_secs(30);
/// Each request of this member adds the partition to its session.
pub const NEWCOMER: u32 = 8;
pub const BATCH_BYTES: u32 = 100;

/// The first offset, the last one, and the delivery count.
pub type Delivery = (i64, i64, i16);

#[derive(Default)]
pub struct Log {
    pub batches: Vec<ReadBatch>,
    pub start: i64,
    pub end: i64,
    pub epoch: i32,
}

impl Log {
    fn read(&self, offsets: &Range<i64>) -> &[ReadBatch] {
        let first = self.batches.partition_point(|batch| batch.offsets.end <= offsets.start);
        let last = self.batches.partition_point(|batch| batch.offsets.end < offsets.end);
        &self.batches[first..self.batches.len().min(last + 1)]
    }
}

impl SharedLogs for Log {
    fn bounds(&self, _: PartitionId, _: bool) -> Result<LogBounds, PartitionError> {
        Ok(LogBounds { epoch: LeaderEpoch(self.epoch), start: self.start, end: self.end })
    }

    fn count_bytes(&mut self, _: PartitionId, offsets: Range<i64>, _: u32) -> u32 {
        self.read(&offsets).len() as u32 * BATCH_BYTES
    }
}

pub struct Queue {
    pub shares: SharePartitions,
    pub log: Log,
    pub now: Monotonic,
    pub group: &'static str,
    /// The session of the next request or disconnection.
    pub session: ShareSessionNumber,
    pub settings: DeliverySettings,
    pub limits: AcquireLimits,
    /// Calls without an answer.
    pub calls: VecDeque<ShareCall>,
    pub stored: ShareState,
    pub letters: Vec<DeadLetterRange>,
}

impl Queue {
    /// A log with batches of so many records.
    pub fn of(batches: &[i64]) -> Queue {
        let mut queue = Queue {
            shares: SharePartitions::new(1 << 30),
            log: Log::default(),
            now: Monotonic(1),
            group: "g",
            session: ShareSessionNumber(1),
            settings: DeliverySettings {
                lock_duration: LOCK,
                delivery_limit: 5,
                record_locks_max: 2000,
                reads_committed: false,
                allows_renew: true,
                offset_reset: ShareOffsetReset::Earliest,
                has_dead_letters: false,
            },
            limits: AcquireLimits {
                records_max: 0,
                is_exact: false,
                batch_size: 500,
                bytes_max: 1 << 20,
                is_first: true,
                ready_max: 0,
            },
            calls: VecDeque::new(),
            stored: ShareState::default(),
            letters: Vec::new(),
        };
        batches.iter().for_each(|records| queue.append(*records, true));
        queue
    }

    pub fn append(&mut self, records: i64, is_deliverable: bool) {
        self.log.batches.push(ReadBatch { offsets: self.log.end..self.log.end + records, is_deliverable });
        self.log.end += records;
        self.shares.on_more_records(self.now, &mut self.log, PARTITION);
    }

    fn consumer(&self, member: u32) -> Arc<ShareConsumer> {
        Arc::new(ShareConsumer {
            connection: connection(member),
            group: self.group.into(),
            member: member.to_string().into(),
            session: self.session,
            settings: self.settings,
            adds_partitions: member == NEWCOMER,
        })
    }

    pub fn command(&mut self, command: ShareCommand) {
        self.shares.on_command(self.now, &mut self.log, command);
    }

    pub fn watch(&mut self, member: u32, bytes_min: u32) -> Arc<ShareConsumer> {
        let consumer = self.consumer(member);
        self.command(ShareCommand::Watch {
            consumer: consumer.clone(),
            bytes_min,
            entries: vec![(EntryIndex(0), PARTITION)],
        });
        consumer
    }

    pub fn unwatch(&mut self, consumer: Arc<ShareConsumer>) {
        self.command(ShareCommand::Unwatch { consumer, entries: vec![(EntryIndex(0), PARTITION)] });
    }

    /// Acquires records and ends the watch.
    pub fn acquire(&mut self, consumer: Arc<ShareConsumer>, records_max: u32) -> Vec<Delivery> {
        let limits = AcquireLimits { records_max, ..self.limits };
        let command = ShareAcquire {
            consumer: consumer.clone(),
            index: EntryIndex(0),
            partition: PARTITION,
            limits,
            began: Monotonic::ZERO,
        };
        let mut acquired = Vec::new();
        while acquired.is_empty()
            && let Some(offer) = self.shares.offer(self.now, &mut self.log, &command)
        {
            let batches = self.log.read(&offer.offsets).to_vec();
            acquired = self.shares.acquire(self.now, &mut self.log, &command, &offer, &batches);
        }
        self.unwatch(consumer);
        acquired.iter().map(|range| (range.offsets.start, range.offsets.end - 1, range.delivery_count)).collect()
    }

    /// Answers all calls first.
    pub fn fetch(&mut self, member: u32, records_max: u32) -> Vec<Delivery> {
        let consumer = self.watch(member, 1);
        self.answer_all();
        self.acquire(consumer, records_max)
    }

    pub fn send(&mut self, member: u32, ranges: &[(Range<i64>, AcknowledgeKind)]) {
        let ranges = ranges.iter().cloned().map(|(offsets, kind)| AcknowledgedRange { offsets, kind }).collect();
        self.command(ShareCommand::Acknowledge { consumer: self.consumer(member), partition: PARTITION, ranges });
    }

    pub fn acknowledge(&mut self, member: u32, offsets: Range<i64>, kind: AcknowledgeKind) -> Result<(), ShareError> {
        self.send(member, &[(offsets, kind)]);
        self.answer_all();
        self.confirmations().pop().expect("an outcome").1
    }

    pub fn disconnect(&mut self, member: u32) {
        self.command(ShareCommand::Release {
            group: self.group.into(),
            holder: LockHolder { member: member.to_string().into(), session: self.session },
        });
    }

    /// Takes all outcomes, and returns those that `pick` wants with their members.
    fn outcomes<T>(&mut self, pick: impl Fn(ShareOutcome) -> Option<T>) -> Vec<(u32, T)> {
        let picked = self.shares.outputs().outcomes.drain(..).filter_map(|(_, outcome)| {
            let Outcome::Share(consumer, outcome) = outcome else { panic!("{outcome:?}") };
            Some((consumer.connection.slot, pick(outcome)?))
        });
        picked.collect()
    }

    pub fn confirmations(&mut self) -> Vec<(u32, Result<(), ShareError>)> {
        self.outcomes(|outcome| if let ShareOutcome::Acknowledged(_, result) = outcome { Some(result) } else { None })
    }

    pub fn supplies(&mut self) -> Vec<(u32, ShareSupply)> {
        self.outcomes(|outcome| match outcome {
            ShareOutcome::Supply(_, supply) => Some(supply),
            ShareOutcome::Watched(mut supplies) => Some(supplies.pop()?.1),
            _ => None,
        })
    }

    pub fn end_turn(&mut self) {
        self.shares.begin_calls(self.now, &mut self.log);
        self.calls.extend(self.shares.outputs().calls.drain(..));
    }

    pub fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        self.shares.on_time(self.now, &mut self.log);
    }

    pub fn answer_all(&mut self) {
        while self.answer_next() {}
    }

    pub fn answer_next(&mut self) -> bool {
        self.end_turn();
        let Some(call) = self.calls.pop_front() else { return false };
        let result = self.carry_out(call.task);
        self.shares.on_answer(self.now, &mut self.log, ShareAnswer { id: call.id, result });
        while let Some(search) = self.shares.outputs().searches.pop() {
            let start = if search.reset == ShareOffsetReset::Earliest { self.log.start } else { self.log.end };
            self.shares.on_start_found(self.now, &mut self.log, search.token, Some(Offset(start)));
        }
        true
    }

    pub fn fail_next(&mut self, error: ErrorCode) -> Option<ShareTask> {
        self.end_turn();
        let call = self.calls.pop_front()?;
        let result = ShareResult::Failed { error_code: error.code(), message: None };
        self.shares.on_answer(self.now, &mut self.log, ShareAnswer { id: call.id, result });
        Some(call.task)
    }

    pub fn carry_out(&mut self, task: ShareTask) -> ShareResult {
        match task {
            ShareTask::Read => return ShareResult::State(self.stored.clone()),
            ShareTask::DeadLetters(ranges) => self.letters.extend(ranges),
            ShareTask::Write { state, .. } => {
                assert!(state.start >= self.stored.start);
                self.stored.start = state.start;
                for new in state.batches {
                    let rest = self.stored.batches.iter().flat_map(|old| {
                        let before = ShareStateBatch { last: old.last.min(Offset(new.first.0 - 1)), ..*old };
                        [before, ShareStateBatch { first: old.first.max(new.last.plus(1)), ..*old }]
                    });
                    let is_kept = |old: &ShareStateBatch| old.first <= old.last && Some(old.last) >= state.start;
                    self.stored.batches = rest.filter(is_kept).chain([new]).collect();
                }
            }
        }
        ShareResult::Done
    }

    /// The calls of the old epoch are lost.
    pub fn elect(&mut self) {
        self.log.epoch += 1;
        self.calls.clear();
        self.shares.on_epoch_ended(PARTITION, PartitionError::NotLeader);
    }
}

fn connection(member: u32) -> PendingRequestId {
    PendingRequestId { core: CoreId(0), slot: member, generation: 0 }
}
