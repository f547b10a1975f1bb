//! One share partition under one leader epoch: it loads its window, serves requests from it, and has its changes stored.

use crate::limits::{DEAD_LETTER_RANGES_MAX, IDLE_TIME_MAX, RETRY_PAUSE, SHARE_PARTITION_BYTES};
use crate::logs::{LogBounds, ReadBatch, SharedLogs};
use crate::outputs::{ShareOutputs, ShareToken, StartSearch};
use crate::persister::{Persister, error_of_call};
use crate::state_check::StateCheck;
use crate::watchers::Watchers;
use crate::window::Window;
use crate::window::acquisition::Room;
use base::{LeaderEpoch, Monotonic, Offset, PartitionId};
use handoff::{
    AcknowledgedRange, AcquiredRange, EntryIndex, FetchError, LockHolder, PartitionError, ShareAcquire, ShareConsumer,
    ShareError, ShareOutcome, ShareSupply,
};
use link::{DeadLetterRange, ShareCall, ShareResult, ShareState, ShareTask};
use mistakes::Mistake;
use settings::DeliverySettings;
use std::ops::Range;
use std::sync::Arc;

/// What a share partition gets with each input.
pub(crate) struct Context<'a> {
    pub now: Monotonic,
    pub token: ShareToken,
    pub logs: &'a mut dyn SharedLogs,
    pub bounds: LogBounds,
    /// The share partitions of the core are within their budget.
    pub has_memory: bool,
    pub outputs: &'a mut ShareOutputs,
}

#[derive(Debug)]
enum Phase {
    /// The state has to be read from the share coordinator.
    Loading,
    /// The stored state has no start offset, so the log is searched for one.
    Searching(ShareState),
    Active(Window),
}

#[derive(Debug)]
enum Letters {
    /// The next call may begin at this time.
    FreeAt(Monotonic),
    Writing {
        call: u64,
        ranges: Vec<DeadLetterRange>,
    },
}

#[derive(Debug)]
pub(crate) struct SharePartition {
    group: Arc<str>,
    partition: PartitionId,
    epoch: LeaderEpoch,
    /// Those of the newest request.
    settings: DeliverySettings,
    phase: Phase,
    persister: Persister,
    check: StateCheck,
    letters: Letters,
    watchers: Watchers,
    /// Offsets from the next delivery on, and their exact bytes. Only newer batches have to be counted.
    counted_offsets: Range<i64>,
    counted_bytes: u32,
    /// The last read has found no batch. Nothing is offered until this time, so that requests do not spin.
    offers_paused_until: Option<Monotonic>,
    /// When the share partition may leave the memory. `None` if it may do so now.
    kept_until: Option<Monotonic>,
}

impl SharePartition {
    pub(crate) fn new(consumer: &ShareConsumer, partition: PartitionId, epoch: LeaderEpoch) -> SharePartition {
        SharePartition {
            group: Arc::clone(&consumer.group),
            partition,
            epoch,
            settings: consumer.settings,
            phase: Phase::Loading,
            persister: Persister::default(),
            check: StateCheck::default(),
            letters: Letters::FreeAt(Monotonic::ZERO),
            watchers: Watchers::default(),
            counted_offsets: 0..0,
            counted_bytes: 0,
            offers_paused_until: None,
            kept_until: None,
        }
    }

    pub(crate) fn key(&self) -> (Arc<str>, PartitionId) {
        (Arc::clone(&self.group), self.partition)
    }

    /// Fails unless this node still leads the log under the epoch of the share partition.
    pub(crate) fn bounds(&self, logs: &dyn SharedLogs) -> Result<LogBounds, ShareError> {
        let bounds = logs.bounds(self.partition, self.settings.reads_committed).map_err(error_of_log)?;
        if bounds.epoch == self.epoch { Ok(bounds) } else { Err(error_of_log(PartitionError::NotLeader)) }
    }

    /// A request uses the share partition.
    pub(crate) fn on_request(&mut self, now: Monotonic, settings: DeliverySettings) {
        if self.is_retired() && self.window().is_some() {
            self.check.require();
        }
        self.settings = settings;
        self.kept_until = Some(now + IDLE_TIME_MAX);
    }

    pub(crate) fn watch(
        &mut self,
        context: &mut Context<'_>,
        consumer: &Arc<ShareConsumer>,
        index: EntryIndex,
        bytes_min: u32,
    ) -> ShareSupply {
        if consumer.adds_partitions && self.window().is_some() {
            self.check.want();
        }
        let bytes = self.supply(context, bytes_min);
        self.watchers.add(Arc::clone(consumer), index, bytes_min, bytes);
        bytes.map_or(ShareSupply::Blocked, ShareSupply::Bytes)
    }

    pub(crate) fn watchers(&mut self) -> &mut Watchers {
        &mut self.watchers
    }

    /// Tells the watchers what the last input has changed.
    pub(crate) fn report(&mut self, context: &mut Context<'_>) {
        if let Some(bytes) = self.watchers.enough().and_then(|enough| self.supply(context, enough)) {
            self.watchers.report(bytes, context.outputs);
        }
    }

    /// The offsets from the next delivery to the end of the log. `None` if the share partition is blocked.
    fn backlog(&mut self, context: &Context<'_>) -> Option<Range<i64>> {
        let Phase::Active(window) = &mut self.phase else { return None };
        window.follow_log_start(context.bounds.start);
        let offsets = window.next_offset(Room::new(&self.settings, context.has_memory))?..context.bounds.end;
        let is_paused = self.offers_paused_until.is_some() || self.check.is_required();
        let is_open = !is_paused && (offsets.is_empty() || window.secure_start());
        is_open.then_some(offsets)
    }

    /// The bytes of the backlog, counted up to `enough`.
    fn supply(&mut self, context: &mut Context<'_>, enough: u32) -> Option<u32> {
        let offsets = self.backlog(context)?;
        if offsets.is_empty() || enough == 1 {
            return Some(u32::from(!offsets.is_empty()));
        }
        if self.counted_offsets.start != offsets.start || self.counted_offsets.end > offsets.end {
            self.counted_offsets = offsets.start..offsets.start;
            self.counted_bytes = 0;
        }
        let newer = context.logs.count_bytes(self.partition, self.counted_offsets.end..offsets.end, enough);
        let bytes = self.counted_bytes.saturating_add(newer);
        if bytes < enough {
            self.counted_offsets = offsets;
            self.counted_bytes = bytes;
        }
        Some(bytes.min(enough))
    }

    /// The offsets whose batches an acquisition has to read.
    pub(crate) fn offer(&mut self, context: &Context<'_>, command: &ShareAcquire) -> Option<Range<i64>> {
        let backlog = self.backlog(context).filter(|_| self.watchers.has(&command.consumer))?;
        let end = self.window()?.wanted_end(Room::new(&self.settings, context.has_memory), command.limits.records_max);
        Some(backlog.start..end.min(backlog.end)).filter(|offsets| !offsets.is_empty())
    }

    /// A request that no longer watches gets nothing, because its connection has closed during the read.
    pub(crate) fn acquire(
        &mut self,
        context: &mut Context<'_>,
        command: &ShareAcquire,
        from: i64,
        batches: &[ReadBatch],
    ) -> Vec<AcquiredRange> {
        let Phase::Active(window) = &mut self.phase else { unreachable!("only an active one makes an offer") };
        if batches.is_empty() {
            self.offers_paused_until = Some(context.now + RETRY_PAUSE);
        }
        if !self.watchers.has(&command.consumer) {
            return Vec::new();
        }
        window.follow_log_start(context.bounds.start);
        let room = Room::new(&self.settings, context.has_memory);
        let acquired = window.acquire(context.now, room, command, from, batches);
        context.outputs.counts.acquired += u64::from(AcquiredRange::count(&acquired));
        acquired
    }

    pub(crate) fn acknowledge(
        &mut self,
        context: &mut Context<'_>,
        consumer: &Arc<ShareConsumer>,
        ranges: &[AcknowledgedRange],
    ) {
        let waits = match &mut self.phase {
            Phase::Active(window) => window.acknowledge(context.now, consumer, ranges, &mut context.outputs.counts),
            Phase::Loading | Phase::Searching(_) => Err(ShareError::NotAcquired),
        };
        if waits == Ok(true) && !Mistake::ConfirmBeforeStoring.is_made() {
            self.persister.await_write(Arc::clone(consumer));
        } else {
            context.outputs.answer(Arc::clone(consumer), ShareOutcome::Acknowledged(self.partition, waits.map(drop)));
        }
    }

    /// Returns whether the holder had records.
    pub(crate) fn release(&mut self, holder: &LockHolder, outputs: &mut ShareOutputs) -> bool {
        let Phase::Active(window) = &mut self.phase else { return false };
        window.release(holder, &self.settings, &mut outputs.counts)
    }

    pub(crate) fn retire(&mut self) {
        self.kept_until = None;
    }

    /// When `next_call` has a call.
    pub(crate) fn next_call_at(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.state_call_at(), self.letters_call_at()])
    }

    fn state_call_at(&self) -> Option<Monotonic> {
        self.persister.free_at().filter(|_| match &self.phase {
            Phase::Loading => true,
            Phase::Searching(_) => false,
            Phase::Active(window) => self.check.is_due() || window.has_changes(),
        })
    }

    fn letters_call_at(&self) -> Option<Monotonic> {
        let Letters::FreeAt(at) = self.letters else { return None };
        self.window()?.dead_letters().next().map(|_| at)
    }

    pub(crate) fn next_call(&mut self, context: &mut Context<'_>, id: u64) -> Option<ShareCall> {
        let is_due = |at: Option<Monotonic>| at.is_some_and(|at| at <= context.now);
        let task = if is_due(self.state_call_at()) {
            let is_write = !self.check.begin_call(self.persister.is_write_awaited()) && self.window().is_some();
            self.persister.begin(context.now, id, is_write);
            match &mut self.phase {
                Phase::Active(window) if is_write => {
                    context.outputs.counts.writes += 1;
                    window.begin_write()
                }
                _ => ShareTask::Read,
            }
        } else if is_due(self.letters_call_at()) {
            let ranges: Vec<DeadLetterRange> = self.window()?.dead_letters().take(DEAD_LETTER_RANGES_MAX).collect();
            self.letters = Letters::Writing { call: id, ranges: ranges.clone() };
            ShareTask::DeadLetters(ranges)
        } else {
            return None;
        };
        Some(ShareCall { id, group: self.group.to_string(), partition: self.partition, leader_epoch: self.epoch, task })
    }

    /// After an error, the share partition has to leave the memory. The next request loads it again.
    pub(crate) fn on_answer(
        &mut self,
        context: &mut Context<'_>,
        id: u64,
        result: ShareResult,
    ) -> Result<(), ShareError> {
        if self.persister.open_call() == Some(id) {
            return self.on_state_answer(context, result);
        }
        if let (Letters::Writing { call, ranges }, Phase::Active(window)) = (&self.letters, &mut self.phase)
            && *call == id
        {
            let is_done = result == ShareResult::Done;
            if is_done {
                window.archive(ranges);
            }
            self.letters = Letters::FreeAt(if is_done { context.now } else { context.now + RETRY_PAUSE });
        }
        Ok(())
    }

    fn on_state_answer(&mut self, context: &mut Context<'_>, result: ShareResult) -> Result<(), ShareError> {
        match (result, &mut self.phase) {
            (ShareResult::State(state), Phase::Loading) => self.on_loaded(context, state),
            (ShareResult::State(state), Phase::Active(window)) if !self.persister.is_writing() => {
                if !window.agrees_with(state, &self.settings) {
                    return Err(ShareError::Fenced);
                }
                self.check.on_passed();
            }
            (ShareResult::Done, Phase::Active(window)) if self.persister.is_writing() => window.on_written(),
            (ShareResult::Failed { error_code, .. }, _) => return self.on_failure(context, error_of_call(error_code)),
            (_, _) => return Err(ShareError::CoordinatorAway),
        }
        self.end_call(context, &Ok(()));
        Ok(())
    }

    fn on_failure(&mut self, context: &mut Context<'_>, error: ShareError) -> Result<(), ShareError> {
        if let Phase::Active(window) = &mut self.phase
            && self.persister.is_writing()
        {
            context.outputs.counts.failed_writes += 1;
            window.on_write_failed();
        }
        self.persister.pause(context.now);
        self.end_call(context, &Err(error.clone()));
        // Java's consumer throws at COORDINATOR_NOT_AVAILABLE as the error of a fetch, so the watchers keep waiting.
        if error == ShareError::CoordinatorAway { Ok(()) } else { Err(error) }
    }

    fn end_call(&mut self, context: &mut Context<'_>, result: &Result<(), ShareError>) {
        for consumer in self.persister.end() {
            context.outputs.answer(consumer, ShareOutcome::Acknowledged(self.partition, result.clone()));
        }
    }

    fn on_loaded(&mut self, context: &mut Context<'_>, state: ShareState) {
        context.outputs.counts.loads += 1;
        self.phase = match state.start {
            Some(start) => Phase::Active(Window::load(start, state, &self.settings)),
            None => {
                let reset = self.settings.offset_reset;
                context.outputs.searches.push(StartSearch { token: context.token, partition: self.partition, reset });
                Phase::Searching(state)
            }
        };
    }

    /// Without an offset, the load begins again after a pause.
    pub(crate) fn on_start_found(&mut self, now: Monotonic, start: Option<Offset>) {
        let Phase::Searching(state) = std::mem::replace(&mut self.phase, Phase::Loading) else {
            unreachable!("each search has one result")
        };
        match start {
            Some(start) => self.phase = Phase::Active(Window::load(start, state, &self.settings)),
            None => self.persister.pause(now),
        }
    }

    pub(crate) fn on_time(&mut self, context: &mut Context<'_>) -> Result<(), ShareError> {
        let now = context.now;
        if self.persister.deadline().is_some_and(|at| at <= now) {
            self.on_failure(context, ShareError::CoordinatorAway)?;
        }
        self.offers_paused_until.take_if(|until| *until <= now);
        let is_idle = self.kept_until.take_if(|until| *until <= now).is_some();
        if let Phase::Active(window) = &mut self.phase {
            window.expire(now, &self.settings, &mut context.outputs.counts);
            // The group still has sessions, and expects the records that come from now on.
            if is_idle {
                window.secure_start();
            }
        }
        Ok(())
    }

    /// When `on_time` has something to do.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        let expiry = self.window().and_then(Window::next_expiry);
        Monotonic::earliest([self.persister.deadline(), self.offers_paused_until, self.kept_until, expiry])
    }

    pub(crate) fn may_leave(&self) -> bool {
        self.is_retired() && self.window().is_none_or(|window| window.dead_letters().next().is_none())
    }

    /// Whether the next request loads it again. False while dead letters are under way, because a load repeats them.
    pub(crate) fn needs_load(&self) -> bool {
        self.is_retired() && matches!(self.letters, Letters::FreeAt(_))
    }

    /// Only dead letters keep it in memory. An operator may have changed the stored state since its last request.
    fn is_retired(&self) -> bool {
        self.kept_until.is_none() && self.watchers.is_empty() && self.window().is_none_or(Window::is_restorable)
    }

    /// What the share partition counts towards the budget.
    pub(crate) fn bytes(&self) -> usize {
        SHARE_PARTITION_BYTES + self.group.len() + self.watchers.bytes() + self.window().map_or(0, Window::bytes_max)
    }

    /// Ends all requests that wait for the share partition.
    pub(crate) fn fail(self, error: &ShareError, outputs: &mut ShareOutputs) {
        for consumer in self.persister.into_acknowledgers() {
            outputs.answer(consumer, ShareOutcome::Acknowledged(self.partition, Err(error.clone())));
        }
        self.watchers.fail(error, outputs);
    }

    fn window(&self) -> Option<&Window> {
        match &self.phase {
            Phase::Active(window) => Some(window),
            Phase::Loading | Phase::Searching(_) => None,
        }
    }
}

pub(crate) fn error_of_log(error: PartitionError) -> ShareError {
    ShareError::Log(FetchError::Partition(error))
}
