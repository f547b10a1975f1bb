//! The future replicas of this core. They take batches as a follower does, so the store derives their producers,
//! transactions and leader epochs. Nobody reads them.

use super::outputs::{Alarm, send, tell};
use super::{Content, CopyAnswer, CopyId, CopyMessage, CopyNews, FutureState, SourceState};
use crate::effects::{Context, Effects, Timer};
use base::{CoreId, Monotonic, Offset, PartitionId, SortedMap};
use batch::CheckedBatch;
use handoff::LogFacts;
use nvme_log::{
    AppendError, AppendMode, AwaitedFlush, ChangeError, LogConfig, LogCopies, LogSlot, ProducerState, RestartState,
    Store,
};
use std::collections::VecDeque;
use std::time::Duration;

/// Future replicas that one turn works for.
const STEPS_A_TURN: usize = 4;
/// One step appends no further batch after so many, or after so many bytes.
const BATCHES_A_STEP: usize = 32;
const BYTES_A_STEP: usize = 128 << 10;
/// The pause while the store has no room, or writes.
const STORE_PAUSE: Duration = Duration::from_millis(1);
/// The pause after the current replica could not be read.
const READ_PAUSE: Duration = Duration::from_millis(250);
/// A copy fails after so many of these pauses in a row, which take 30 s.
const READ_PAUSES_MAX: u32 = 120;

#[derive(Debug, Default)]
pub(crate) struct FutureReplicas {
    all: SortedMap<PartitionId, Future>,
    /// Those that wait for no answer, each with the time of its next step.
    busy: VecDeque<(PartitionId, Monotonic)>,
    alarm: Alarm,
}

#[derive(Debug)]
struct Future {
    copy: CopyId,
    source: CoreId,
    created_at: i64,
    /// The pages that have come of a start.
    start: Option<RestartState>,
    /// Those of the start, until the first batch shows where the log really begins.
    producers: Vec<ProducerState>,
    read_pauses: u32,
    task: Task,
}

#[derive(Debug)]
enum Task {
    Create,
    Await,
    Ask { copied: u32, is_flushed: bool },
    Restart,
    Append { bytes: Vec<u8>, done: usize, source: SourceState },
    Finish(SourceState),
    Flush(AwaitedFlush),
}

/// Why a step has not ended its task.
enum Halt {
    NextTurn,
    Store,
    Failed(&'static str),
}

const FULL: &str = "the drive has no room for the replica";
const DELETED: &str = "the copy was deleted";
const STOPPED: &str = "the drive takes no records";

impl From<ChangeError> for Halt {
    fn from(error: ChangeError) -> Halt {
        match error {
            ChangeError::Pressure => Halt::Store,
            ChangeError::Full => Halt::Failed(FULL),
            ChangeError::Stopped => Halt::Failed(STOPPED),
            _ => Halt::Failed("the copy does not fit the current replica"),
        }
    }
}

impl From<AppendError> for Halt {
    fn from(error: AppendError) -> Halt {
        match error {
            AppendError::Pressure => Halt::Store,
            AppendError::Full => Halt::Failed(FULL),
            AppendError::Stopped => Halt::Failed(STOPPED),
            AppendError::TooLarge { .. } => Halt::Failed("a batch is too large for the drive"),
            _ => Halt::Failed("the copy is damaged"),
        }
    }
}

impl FutureReplicas {
    /// Call `advance` afterwards.
    pub(crate) fn begin(&mut self, effects: &mut Effects, copy: CopyId, source: CoreId, created_at: i64) {
        self.end(effects, copy.partition);
        let future =
            Future { copy, source, created_at, start: None, producers: Vec::new(), read_pauses: 0, task: Task::Create };
        self.all.insert(copy.partition, future);
        self.busy.push_front((copy.partition, Monotonic::ZERO));
    }

    /// The log stays in the store.
    pub(crate) fn end(&mut self, effects: &mut Effects, partition: PartitionId) {
        let Some(future) = self.all.remove(&partition) else { return };
        self.busy.retain(|(id, _)| *id != partition);
        send(effects, future.source, CopyMessage::Forget(future.copy));
    }

    pub(crate) fn on_removed(&mut self, effects: &mut Effects, partition: PartitionId) {
        if let Some(future) = self.all.get(&partition) {
            tell(effects, CopyNews::Failed(future.copy, DELETED));
        }
        self.end(effects, partition);
    }

    pub(crate) fn contains(&self, partition: PartitionId) -> bool {
        self.all.contains_key(&partition)
    }

    pub(crate) fn describe(&self, store: &Store) -> impl Iterator<Item = LogFacts> {
        self.all.keys().map(|id| {
            let log = store.find(*id).map(|log| store.partition(log));
            let end = log.map_or(Offset::ZERO, |log| log.end());
            let size = log.map_or(0, |log| log.size());
            LogFacts { partition: *id, size, evictable: 0, lag: 0, end, future: true }
        })
    }

    /// Call `advance` afterwards.
    pub(crate) fn on_answer(&mut self, context: &mut Context<'_>, copy: CopyId, answer: CopyAnswer) {
        let Some(future) = self.all.get_mut(&copy.partition).filter(|future| future.copy == copy) else { return };
        debug_assert!(matches!(future.task, Task::Await), "each question has one answer");
        let CopyAnswer { source, content } = answer;
        if let Some(log) = context.store.find(copy.partition) {
            context.store.configure(log, source.config.clone()).expect("the log was just found");
        }
        let ask = Task::Ask { copied: 0, is_flushed: false };
        future.read_pauses = if matches!(content, Content::Unreadable) { future.read_pauses + 1 } else { 0 };
        if future.read_pauses > READ_PAUSES_MAX {
            return tell(context.effects, CopyNews::Failed(copy, "the current replica cannot be read"));
        }
        let pause = if future.read_pauses > 0 { READ_PAUSE } else { Duration::ZERO };
        future.task = match content {
            Content::Start { at, epochs, producers, is_first, is_last } => {
                if is_first {
                    future.start = Some(RestartState::new(source.log_start, at, epochs));
                    future.producers.clear();
                }
                future.producers.extend_from_slice(&producers);
                let start = future.start.as_mut().expect("the first page comes first");
                producers.into_iter().for_each(|producer| start.add_producer(producer));
                if is_last { Task::Restart } else { ask }
            }
            Content::Records(bytes) => Task::Append { bytes, done: 0, source },
            Content::Finish => Task::Finish(source),
            Content::Unreadable => ask,
        };
        self.busy.push_back((copy.partition, context.now.monotonic + pause));
    }

    pub(crate) fn on_timer(&mut self) {
        self.alarm.on_fired();
    }

    /// Takes some of the steps that are due. `core` is this one.
    pub(crate) fn advance(&mut self, context: &mut Context<'_>, core: CoreId) {
        let now = context.now.monotonic;
        for _ in 0..self.busy.len().min(STEPS_A_TURN) {
            let (id, due) = self.busy.pop_front().expect("it was counted");
            let future = self.all.get_mut(&id).expect("a busy future replica exists");
            match if due <= now { future.step(context, core) } else { Err(Halt::NextTurn) } {
                Ok(()) => {}
                Err(Halt::NextTurn) => self.busy.push_back((id, due)),
                Err(Halt::Store) => self.busy.push_back((id, now + STORE_PAUSE)),
                Err(Halt::Failed(reason)) => tell(context.effects, CopyNews::Failed(future.copy, reason)),
            }
        }
        if let Some(due) = self.busy.iter().take(STEPS_A_TURN).map(|(_, due)| *due).min() {
            self.alarm.set(context.effects, due.max(now), Timer::FillFutures);
        }
    }
}

impl Future {
    /// Goes on until a question is sent.
    fn step(&mut self, context: &mut Context<'_>, core: CoreId) -> Result<(), Halt> {
        let Context { now, store, effects } = context;
        if store.stop_reason().is_some() {
            return Err(Halt::Failed(STOPPED));
        }
        let log = match (store.find(self.copy.partition), &self.task) {
            (Some(log), _) => log,
            (None, Task::Create) => store.create(*now, self.copy.partition, self.created_at, LogConfig::default())?,
            (None, _) => return Err(Halt::Failed(DELETED)),
        };
        loop {
            if store.is_truncating(log) {
                return Err(Halt::Store);
            }
            if store.partition(log).suspect_from().is_some() || !store.damaged_offsets(log).is_empty() {
                return Err(Halt::Failed("the copy is damaged"));
            }
            self.task = match &mut self.task {
                Task::Await => return Ok(()),
                Task::Create => {
                    store.mark_replicated(log, true);
                    Task::Ask { copied: 0, is_flushed: false }
                }
                Task::Restart => {
                    store.restart_with(*now, log, self.start.as_mut().expect("all pages have come"))?;
                    self.start = None;
                    Task::Ask { copied: 0, is_flushed: false }
                }
                Task::Append { bytes, done, source } => {
                    // One answer is on its way to the device at a time, so that the commits of clients stay short.
                    if *done == 0 && !bytes.is_empty() {
                        settle(*now, store, log, source)?;
                        let producers = std::mem::take(&mut self.producers);
                        if let Some(base) = base_before_start(store, log, bytes) {
                            let start = self.start.get_or_insert_with(|| RestartState::new(base, base, []));
                            producers.into_iter().for_each(|producer| start.add_producer(producer));
                            store.restart_with(*now, log, start)?;
                            self.start = None;
                            return Err(Halt::Store);
                        }
                    }
                    append_some(*now, store, log, bytes, done)?;
                    Task::Ask { copied: u32::try_from(bytes.len()).unwrap_or(u32::MAX), is_flushed: false }
                }
                Task::Finish(source) => {
                    settle(*now, store, log, source)?;
                    start_last_epoch(store, log, source)?;
                    Task::Flush(LogCopies::of(store).next_flush())
                }
                Task::Flush(flush) if LogCopies::of(store).poll_flush(*flush) => {
                    Task::Ask { copied: 0, is_flushed: true }
                }
                Task::Flush(_) => return Err(Halt::Store),
                &mut Task::Ask { copied, is_flushed } => {
                    let stored = store.partition(log);
                    let last_epoch = stored.epochs().latest();
                    let future = FutureState {
                        log_start: stored.log_start(),
                        end: stored.end(),
                        last_epoch,
                        is_flushed,
                        copied,
                    };
                    send(effects, self.source, CopyMessage::Question { copy: self.copy, from: core, future });
                    Task::Await
                }
            };
        }
    }
}

/// Waits until the log is durable, and takes the high watermark and the log start as far as it reaches.
fn settle(now: base::Now, store: &mut Store, log: LogSlot, source: &SourceState) -> Result<(), Halt> {
    let stored = store.partition(log);
    if !stored.is_durable() {
        return Err(Halt::Store);
    }
    let end = stored.end();
    let log_start = source.log_start.min(end);
    let moves_start = log_start > stored.log_start();
    store.record_high_watermark(now, log, source.high_watermark.min(end));
    if moves_start {
        store.set_log_start(log, log_start)?;
    }
    Ok(())
}

/// A leader notes its epoch before it has a record. The next run must not lead under that epoch again.
fn start_last_epoch(store: &mut Store, log: LogSlot, source: &SourceState) -> Result<(), Halt> {
    let stored = store.partition(log);
    let own = stored.epochs().latest().map(|start| start.epoch);
    match source.last_epoch.filter(|last| Some(last.epoch) > own && stored.end() == source.end) {
        Some(last) => Ok(store.start_epoch(log, last.epoch, source.end)?),
        None => Ok(()),
    }
}

/// The base offset of the first batch, if DeleteRecords has moved the start of the empty log into that batch.
fn base_before_start(store: &Store, log: LogSlot, bytes: &[u8]) -> Option<Offset> {
    let stored = store.partition(log);
    let (batch, _) = (stored.end() == stored.log_start()).then(|| CheckedBatch::check(bytes).ok())??;
    Some(batch.header().base_offset).filter(|base| *base < stored.end())
}

fn append_some(now: base::Now, store: &mut Store, log: LogSlot, bytes: &[u8], done: &mut usize) -> Result<(), Halt> {
    let until = *done + BYTES_A_STEP;
    for _ in 0..BATCHES_A_STEP {
        if *done >= until.min(bytes.len()) {
            break;
        }
        let (batch, _) = CheckedBatch::check(&bytes[*done..]).map_err(|_| Halt::Failed("a batch is damaged"))?;
        if batch.header().base_offset < store.partition(log).end() {
            return Err(Halt::Failed("the copy does not fit the current replica"));
        }
        store.append_batch(now, log, &batch, AppendMode::Follower)?;
        *done += batch.bytes().len();
    }
    if *done < bytes.len() { Err(Halt::NextTurn) } else { Ok(()) }
}
