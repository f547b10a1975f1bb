//! The current replicas of this core that are being copied to other drives.
//!
//! A copy gets only committed records, until the appends are *held* for its end. So a change of the leader rarely
//! concerns it. If the two logs do differ, the copy begins anew.

use super::outputs::{Alarm, send, tell};
use super::read::CopyRead;
use super::{Content, CopyAnswer, CopyId, CopyMessage, CopyNews, FutureState, SourceState};
use crate::effects::{Context, Timer};
use crate::pace::throttle::{Throttle, ThrottlePortion, ThrottleTicket};
use crate::partition_table::PartitionTable;
use base::{CoreId, Monotonic, Offset, ProducerId};
use nvme_log::{LogCopies, LogSlot, Partition, ReadError, ReadTicket, SegmentAnswer, SegmentRequest, Store};
use std::collections::VecDeque;
use std::time::Duration;

/// Copies that a core feeds at a time. The others wait, and their logs are cleaned meanwhile.
const ACTIVE_MAX: usize = 4;
/// Bytes of an answer, unless its first batch is larger. To copy them takes about 50 us.
const ANSWER_BYTES: u32 = 512 << 10;
const PRODUCERS_A_PAGE: usize = 512;
/// The pause of a copy that has all committed records, or whose log is busy.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// A copy fails if its log has so often turned out to differ.
const DIVERGENCES_MAX: u32 = 8;

#[derive(Debug, Default)]
pub(crate) struct CopySources {
    /// In the order in which they began. The first `ACTIVE_MAX` are fed.
    all: VecDeque<Source>,
    alarm: Alarm,
}

#[derive(Debug)]
struct Source {
    copy: CopyId,
    target: CoreId,
    /// The question that has no answer yet.
    future: Option<FutureState>,
    start: Option<Start>,
    /// The cleaner has left the log alone since the future replica was empty, or was found to be a beginning of the log.
    is_unbroken: bool,
    divergences: u32,
    is_held: bool,
    /// The offset up to which the last step could have copied.
    last_upper: Option<Offset>,
    has_told_caught_up: bool,
    ticket: Option<ThrottleTicket>,
    portion: Option<ThrottlePortion>,
}

/// The producers at the local start, on their way to a future replica that begins there.
#[derive(Debug)]
struct Start {
    at: Offset,
    cuts: u64,
    /// `None` before the first page.
    next: Option<ProducerId>,
    reading: Option<ReadTicket>,
}

enum Step {
    Read(CopyRead),
    WaitUntil(Monotonic),
    /// A message or an event of the store continues the copy.
    Rest,
}

impl CopySources {
    /// Call `advance` afterwards.
    pub(crate) fn on_question(&mut self, copy: CopyId, target: CoreId, future: FutureState, throttle: &Throttle) {
        let known = self.all.iter().take(ACTIVE_MAX).position(|source| source.copy == copy);
        let Some(source) = known.map(|at| &mut self.all[at]) else {
            return self.all.push_back(Source::new(copy, target, future));
        };
        source.future = Some(future);
        if let Some(mut portion) = source.portion.take() {
            throttle.correct(&mut portion, future.copied);
        }
    }

    /// Call `advance` afterwards.
    pub(crate) fn forget(&mut self, store: &mut Store, copy: CopyId) {
        self.all.retain(|source| source.copy != copy);
        let is_fed = self.all.iter().take(ACTIVE_MAX).any(|source| source.copy.partition == copy.partition);
        if let Some(log) = store.find(copy.partition).filter(|_| !is_fed) {
            LogCopies::of(store).resume_cleaning(log);
        }
    }

    /// While the appends are held, the copy gets all records, and no throttle applies.
    pub(crate) fn set_held(&mut self, copy: CopyId, is_held: bool) {
        for source in self.all.iter_mut().take(ACTIVE_MAX).filter(|source| source.copy == copy) {
            // The other drive may have hung since it flushed for an earlier attempt.
            if let Some(future) = source.future.as_mut().filter(|_| is_held && !source.is_held) {
                future.is_flushed = false;
            }
            source.is_held = is_held;
            source.has_told_caught_up = is_held;
        }
    }

    /// Whether the future replica equals the log, also after a power cut.
    pub(crate) fn is_complete(&self, copy: CopyId, log: &Partition) -> bool {
        self.all.iter().take(ACTIVE_MAX).any(|source| source.copy == copy && source.is_complete(log))
    }

    pub(crate) fn on_timer(&mut self) {
        self.alarm.on_fired();
    }

    /// Answers the questions that can be answered. The caller begins the returned reads.
    pub(crate) fn advance(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        throttle: &Throttle,
    ) -> Vec<CopyRead> {
        let mut reads = Vec::new();
        for source in self.all.iter_mut().take(ACTIVE_MAX) {
            match source.step(context, table, throttle) {
                Step::Read(read) => reads.push(read),
                Step::WaitUntil(at) => self.alarm.set(context.effects, at, Timer::FeedCopies),
                Step::Rest => {}
            }
        }
        reads
    }

    /// Returns the result if it is not for a copy.
    pub(crate) fn on_producers(
        &mut self,
        context: &mut Context<'_>,
        ticket: ReadTicket,
        result: Result<SegmentAnswer, ReadError>,
    ) -> Option<Result<SegmentAnswer, ReadError>> {
        let is_its = |source: &&mut Source| source.start.as_ref().is_some_and(|start| start.reading == Some(ticket));
        let Some(source) = self.all.iter_mut().take(ACTIVE_MAX).find(is_its) else { return Some(result) };
        if !source.send_start(context, result) {
            self.alarm.set(context.effects, context.now.monotonic + LOOK_INTERVAL, Timer::FeedCopies);
        }
        None
    }
}

impl Source {
    fn new(copy: CopyId, target: CoreId, future: FutureState) -> Source {
        Source {
            copy,
            target,
            future: Some(future),
            start: None,
            is_unbroken: future.end == Offset::ZERO,
            divergences: 0,
            is_held: false,
            last_upper: None,
            has_told_caught_up: false,
            ticket: None,
            portion: None,
        }
    }

    fn step(&mut self, context: &mut Context<'_>, table: &PartitionTable, throttle: &Throttle) -> Step {
        let Some(future) = self.future else { return Step::Rest };
        let later = Step::WaitUntil(context.now.monotonic + LOOK_INTERVAL);
        let replica = table.replica(self.copy.partition).filter(|replica| replica.is_whole() && !replica.has_failed());
        let Some(replica) = replica.filter(|replica| !context.store.is_truncating(replica.log())) else { return later };
        if !LogCopies::of(context.store).pause_cleaning(replica.log()) {
            return later;
        }
        let log = context.store.partition(replica.log());
        if self.start.is_some() || !self.continues(log, future) {
            return self.read_start(context, replica.log(), future);
        }
        self.is_unbroken = true;
        let upper = if self.is_held { log.durable_end() } else { replica.high_watermark().min(log.durable_end()) };
        let is_near = future.end >= self.last_upper.replace(upper).unwrap_or(upper).min(upper);
        if is_near && !std::mem::replace(&mut self.has_told_caught_up, true) {
            tell(context.effects, CopyNews::CaughtUp(self.copy));
        }
        if future.end < upper {
            return self.read_records(context, replica.log(), future.end..upper, throttle);
        }
        if self.is_held && log.is_durable() && !self.is_complete(log) {
            self.answer(context, replica.log(), Content::Finish);
            return Step::Rest;
        }
        later
    }

    /// Whether the future replica is a beginning of the log. Two logs with the same epoch at one offset have the same
    /// records up to there, unless one was cleaned: then the copy may have a key whose tombstone is gone. So a copy of an
    /// earlier run counts only if the log was never compacted, and if it has a record whose epoch can be compared.
    fn continues(&self, log: &Partition, future: FutureState) -> bool {
        let may_lack_tombstones = log.config().compaction.is_some() || log.dirty_offset() > log.local_start();
        let is_proven = self.is_unbroken || (!may_lack_tombstones && future.end > log.log_start());
        let has_same_epoch = match future.last_epoch {
            Some(last) if last.offset >= future.end => {
                log.epochs().starts().iter().any(|own| own.epoch == last.epoch && own.offset <= future.end)
            }
            _ if future.end <= log.log_start() => true,
            last => log.epochs().epoch_at(Offset(future.end.0 - 1)) == last.map(|last| last.epoch),
        };
        let is_within = (log.local_start()..=log.end()).contains(&future.end) && future.log_start <= log.log_start();
        is_proven && is_within && has_same_epoch
    }

    fn is_complete(&self, log: &Partition) -> bool {
        let epoch = |start: nvme_log::EpochStart| start.epoch;
        self.future.filter(|future| self.start.is_none() && self.continues(log, *future)).is_some_and(|future| {
            future.is_flushed
                && future.end == log.end()
                && future.log_start == log.log_start()
                && future.last_epoch.map(epoch) >= log.epochs().latest().map(epoch)
        })
    }

    fn read_records(
        &mut self,
        context: &mut Context<'_>,
        log: LogSlot,
        offsets: std::ops::Range<Offset>,
        throttle: &Throttle,
    ) -> Step {
        let now = context.now.monotonic;
        let mut bytes_max = ANSWER_BYTES;
        if throttle.has_rate() && !self.is_held {
            let ticket = *self.ticket.get_or_insert_with(|| throttle.draw_ticket());
            let Some(portion) = throttle.take_portion(now, ticket, ANSWER_BYTES) else {
                return Step::WaitUntil(throttle.next_try(now, ticket));
            };
            bytes_max = portion.bytes();
            self.ticket = None;
            self.portion = Some(portion);
        }
        self.future = None;
        let cuts = context.store.partition(log).cuts();
        Step::Read(CopyRead { copy: self.copy, target: self.target, log, cuts, offsets, bytes_max })
    }

    fn read_start(&mut self, context: &mut Context<'_>, slot: LogSlot, future: FutureState) -> Step {
        let log = context.store.partition(slot);
        if self.start.is_none() && future.end >= log.local_start() {
            self.divergences += 1;
        }
        if self.divergences > DIVERGENCES_MAX {
            self.future = None;
            tell(context.effects, CopyNews::Failed(self.copy, "the log was cut again and again during the copy"));
            return Step::Rest;
        }
        let start =
            self.start.get_or_insert(Start { at: log.local_start(), cuts: log.cuts(), next: None, reading: None });
        if start.reading.is_none() {
            let request =
                SegmentRequest::Producers { from: start.next.unwrap_or_default(), count_max: PRODUCERS_A_PAGE };
            start.reading = Some(context.store.read_segment(slot, start.at..start.at, request));
        }
        Step::Rest
    }

    /// Returns false if the start has to be read anew.
    fn send_start(&mut self, context: &mut Context<'_>, result: Result<SegmentAnswer, ReadError>) -> bool {
        let start = self.start.take().expect("the read belongs to it");
        let slot =
            context.store.find(self.copy.partition).filter(|log| context.store.partition(*log).cuts() == start.cuts);
        let (Some(slot), Ok(SegmentAnswer::Producers { states, next })) = (slot, result) else { return false };
        let is_first = start.next.is_none();
        let starts = context.store.partition(slot).epochs().starts().iter().copied();
        let epochs = starts.take_while(|epoch| is_first && epoch.offset <= start.at).collect();
        let content = Content::Start { at: start.at, epochs, producers: states, is_first, is_last: next.is_none() };
        self.start = next.map(|_| Start { next, reading: None, ..start });
        self.is_unbroken |= next.is_none();
        self.answer(context, slot, content);
        true
    }

    fn answer(&mut self, context: &mut Context<'_>, log: LogSlot, content: Content) {
        self.future = None;
        let answer = CopyAnswer { source: SourceState::of(context.store.partition(log)), content };
        send(context.effects, self.target, CopyMessage::Answer(self.copy, Box::new(answer)));
    }
}
