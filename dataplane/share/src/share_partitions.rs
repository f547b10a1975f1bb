//! All share partitions of one core. `SharePartitions` hands each input to the share partition that it concerns, and
//! keeps what they have in common: the memory budget, the timers, and the calls to the control plane.

use crate::limits::{STATE_BATCHES_A_TURN, TIMERS_A_TURN};
use crate::logs::{ReadBatch, SharedLogs};
use crate::outputs::{ShareCounts, ShareOutputs, ShareToken};
use crate::share_partition::{Context, SharePartition, error_of_log};
use base::{IdMap, Monotonic, Offset, PartitionId, RepeatedEvents, Slots, SortedMap, SortedSet};
use handoff::{
    AcquiredRange, AcquiredRecords, EntryIndex, PartitionError, ShareAcquire, ShareCommand, ShareConsumer, ShareError,
    ShareOutcome, ShareSupply,
};
use link::{SHARE_ITEMS_MAX, ShareAnswer, ShareResult, ShareTask};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use wire::ErrorCode;

/// An acquisition has to read the batches at these offsets.
#[derive(Clone, Debug)]
pub struct ShareOffer {
    pub token: ShareToken,
    pub offsets: Range<i64>,
}

#[derive(Debug)]
struct Entry {
    share: SharePartition,
    /// Its part of `used_bytes`.
    bytes: usize,
    /// Its entry in `timers`, which may be earlier than needed.
    timer: Option<Monotonic>,
    /// It is in `calling`.
    is_calling: bool,
}

#[derive(Debug, Default)]
pub struct SharePartitions {
    entries: Slots<Box<Entry>>,
    by_group: SortedMap<Arc<str>, SortedMap<PartitionId, ShareToken>>,
    by_log: IdMap<PartitionId, Vec<ShareToken>>,
    timers: SortedSet<(Monotonic, ShareToken)>,
    /// They have a call for the next `begin_calls`.
    calling: VecDeque<ShareToken>,
    open_calls: SortedMap<u64, ShareToken>,
    last_call: u64,
    budget: usize,
    used_bytes: usize,
    /// Keeps refused loads and failed calls from filling the log with warnings. The key is an error code.
    warnings: RepeatedEvents<Option<i16>>,
    outputs: ShareOutputs,
}

impl SharePartitions {
    /// `budget` is this core's part of `network.share_budget`.
    pub fn new(budget: usize) -> SharePartitions {
        SharePartitions { budget, ..SharePartitions::default() }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn outputs(&mut self) -> &mut ShareOutputs {
        &mut self.outputs
    }

    pub fn counts(&self) -> ShareCounts {
        ShareCounts { partitions: self.entries.len() as u64, used_bytes: self.used_bytes as u64, ..self.outputs.counts }
    }

    pub fn on_command(&mut self, now: Monotonic, logs: &mut dyn SharedLogs, command: ShareCommand) {
        match command {
            ShareCommand::Acknowledge { consumer, partition, ranges } => {
                let token = self.find_for_request(now, logs, &consumer, partition);
                let handled = token.and_then(|token| {
                    self.visit(now, logs, token, |share, context| share.acknowledge(context, &consumer, &ranges))
                });
                if handled.is_err() {
                    self.outputs.answer(consumer, ShareOutcome::Acknowledged(partition, handled));
                }
            }
            ShareCommand::Watch { consumer, bytes_min, entries } => self.watch(now, logs, consumer, bytes_min, entries),
            ShareCommand::Unwatch { consumer, entries } => {
                for (_, partition) in entries {
                    let Some(token) = self.find(&consumer.group, partition) else { continue };
                    self.tell(now, logs, token, |share| share.watchers().remove(&consumer));
                }
            }
            ShareCommand::Release { group, holder } => {
                for token in self.of_group(&group) {
                    let entry = self.entries.get_mut(token.0).expect("the index has no other tokens");
                    if entry.share.release(&holder, &mut self.outputs) {
                        self.tell(now, logs, token, |_| {});
                    }
                }
            }
            ShareCommand::Retire { group } => {
                self.of_group(&group).into_iter().for_each(|token| self.tell(now, logs, token, SharePartition::retire));
            }
        }
    }

    fn watch(
        &mut self,
        now: Monotonic,
        logs: &mut dyn SharedLogs,
        consumer: Arc<ShareConsumer>,
        bytes_min: u32,
        entries: Vec<(EntryIndex, PartitionId)>,
    ) {
        let mut supplies = Vec::with_capacity(entries.len());
        for (index, partition) in entries {
            let token = match self.find_for_request(now, logs, &consumer, partition) {
                Err(ShareError::NotLoaded) => self.insert(now, logs, &consumer, partition),
                found => found,
            };
            let supply = token.and_then(|token| {
                self.visit(now, logs, token, |share, context| share.watch(context, &consumer, index, bytes_min))
            });
            supplies.push((index, supply.unwrap_or_else(ShareSupply::Failed)));
        }
        self.outputs.answer(consumer, ShareOutcome::Watched(supplies));
    }

    /// The first step of an acquisition. `None` if there is nothing to acquire. The watch reports errors.
    pub fn offer(&mut self, now: Monotonic, logs: &mut dyn SharedLogs, command: &ShareAcquire) -> Option<ShareOffer> {
        let token = self.find(&command.consumer.group, command.partition)?;
        let offsets = self.visit(now, logs, token, |share, context| share.offer(context, command)).ok()??;
        Some(ShareOffer { token, offsets })
    }

    /// The second step. `batches` are the first batches of the log from the start of the offer on.
    pub fn acquire(
        &mut self,
        now: Monotonic,
        logs: &mut dyn SharedLogs,
        command: &ShareAcquire,
        offer: &ShareOffer,
        batches: &[ReadBatch],
    ) -> Vec<AcquiredRange> {
        let from = offer.offsets.start;
        let acquired =
            self.visit(now, logs, offer.token, |share, context| share.acquire(context, command, from, batches));
        acquired.unwrap_or_default()
    }

    /// The last step sends the outcome. A request that got nothing keeps its place among the watchers.
    pub fn end_acquisition(
        &mut self,
        now: Monotonic,
        logs: &mut dyn SharedLogs,
        command: &ShareAcquire,
        result: Result<Option<Box<AcquiredRecords>>, ShareError>,
    ) {
        let consumer = &command.consumer;
        let waits_again = matches!(result, Ok(None));
        self.outputs.answer(Arc::clone(consumer), ShareOutcome::Acquired(command.index, result));
        let Some(token) = self.find(&consumer.group, command.partition) else { return };
        self.tell(now, logs, token, |share| match waits_again {
            true => share.watchers().reset(consumer),
            false => share.watchers().remove(consumer),
        });
    }

    /// The result of a `StartSearch`. `None` if the log cannot tell the offset now.
    pub fn on_start_found(
        &mut self,
        now: Monotonic,
        logs: &mut dyn SharedLogs,
        token: ShareToken,
        start: Option<Offset>,
    ) {
        self.tell(now, logs, token, |share| share.on_start_found(now, start));
    }

    /// Consumers may see more records of the log.
    pub fn on_more_records(&mut self, now: Monotonic, logs: &mut dyn SharedLogs, partition: PartitionId) {
        for token in self.by_log.get(&partition).cloned().unwrap_or_default() {
            if self.entries.get_mut(token.0).is_some_and(|entry| !entry.share.watchers().is_empty()) {
                self.tell(now, logs, token, |_| {});
            }
        }
    }

    /// This node no longer leads the log under the same epoch. Its share partitions leave the memory.
    pub fn on_epoch_ended(&mut self, partition: PartitionId, error: PartitionError) {
        for token in self.by_log.remove(&partition).unwrap_or_default() {
            self.remove(token, &error_of_log(error));
        }
    }

    /// Whether some share group reads this log.
    pub fn has_log(&self, partition: PartitionId) -> bool {
        self.by_log.contains_key(&partition)
    }

    #[inline]
    pub fn has_calls(&self) -> bool {
        !self.calling.is_empty()
    }

    /// The caller calls this once in a turn, so that all acknowledgements of the turn share one write.
    pub fn begin_calls(&mut self, now: Monotonic, logs: &mut dyn SharedLogs) {
        let mut batches = 0;
        while self.outputs.calls.len() < SHARE_ITEMS_MAX
            && batches < STATE_BATCHES_A_TURN
            && let Some(token) = self.calling.pop_front()
        {
            let Some(entry) = self.entries.get_mut(token.0) else { continue };
            entry.is_calling = false;
            self.last_call += 1;
            let id = self.last_call;
            let Ok(Some(call)) = self.visit(now, logs, token, |share, context| share.next_call(context, id)) else {
                continue;
            };
            if let ShareTask::Write { state, .. } = &call.task {
                batches += state.batches.len();
            }
            self.open_calls.insert(id, token);
            self.outputs.calls.push(call);
        }
    }

    pub fn on_answer(&mut self, now: Monotonic, logs: &mut dyn SharedLogs, answer: ShareAnswer) {
        let ShareAnswer { id, result } = answer;
        let Some(token) = self.open_calls.remove(&id) else { return };
        if let ShareResult::Failed { error_code, message } = &result
            && let Some((group, partition)) = self.entries.get(token.0).map(|entry| entry.share.key())
            && self.warnings.begins(now, Some(*error_code))
        {
            let error = ErrorCode::name_of(*error_code);
            tracing::info!(?group, %partition, error, reason = ?message, "a share partition could not read or store its state or its dead letters; records may be delivered again");
        }
        if let Ok(Err(error)) = self.visit(now, logs, token, |share, context| share.on_answer(context, id, result)) {
            self.remove(token, &error);
        }
    }

    /// The control plane is gone, and answers no call that it got.
    pub fn on_link_down(&mut self, now: Monotonic, logs: &mut dyn SharedLogs) {
        while let Some((&id, _)) = self.open_calls.first_key_value() {
            self.on_answer(now, logs, SharePartitions::unanswered(id));
        }
    }

    /// What stands for the answer to a call that the control plane cannot take.
    pub fn unanswered(id: u64) -> ShareAnswer {
        let error_code = ErrorCode::CoordinatorNotAvailable.code();
        ShareAnswer {
            id,
            result: ShareResult::Failed { error_code, message: Some("the control plane is away".into()) },
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub fn on_time(&mut self, now: Monotonic, logs: &mut dyn SharedLogs) {
        for _ in 0..TIMERS_A_TURN {
            let Some(&(_, token)) = self.timers.first().filter(|(at, _)| *at <= now) else { return };
            self.timers.pop_first();
            self.entries.get_mut(token.0).expect("a timer ends with its share partition").timer = None;
            if let Ok(Err(error)) = self.visit(now, logs, token, |share, context| share.on_time(context)) {
                self.remove(token, &error);
            }
        }
    }

    fn find(&self, group: &str, partition: PartitionId) -> Option<ShareToken> {
        self.by_group.get(group)?.get(&partition).copied()
    }

    fn of_group(&self, group: &str) -> Vec<ShareToken> {
        self.by_group.get(group).into_iter().flat_map(SortedMap::values).copied().collect()
    }

    fn find_for_request(
        &mut self,
        now: Monotonic,
        logs: &dyn SharedLogs,
        consumer: &ShareConsumer,
        partition: PartitionId,
    ) -> Result<ShareToken, ShareError> {
        let mut found = self.find(&consumer.group, partition);
        let needs_load = |token: &mut ShareToken| self.entries.get(token.0).is_some_and(|it| it.share.needs_load());
        if let Some(retired) = found.take_if(needs_load) {
            self.remove(retired, &ShareError::NotLoaded);
        }
        let Some(token) = found else {
            return Err(logs.bounds(partition, false).map_or_else(error_of_log, |_| ShareError::NotLoaded));
        };
        self.entries.get_mut(token.0).expect("the index has no other tokens").share.on_request(now, consumer.settings);
        Ok(token)
    }

    fn insert(
        &mut self,
        now: Monotonic,
        logs: &dyn SharedLogs,
        consumer: &ShareConsumer,
        partition: PartitionId,
    ) -> Result<ShareToken, ShareError> {
        if self.used_bytes >= self.budget {
            self.outputs.counts.refused_loads += 1;
            if self.warnings.begins(now, None) {
                tracing::warn!(
                    "no memory is left for share partitions, so consumers of further ones wait; raise network.share_budget, or lower share.partition.max.record.locks"
                );
            }
            return Err(ShareError::NoMemory);
        }
        let epoch = logs.bounds(partition, false).map_err(error_of_log)?.epoch;
        let mut share = SharePartition::new(consumer, partition, epoch);
        share.on_request(now, consumer.settings);
        let token =
            ShareToken(self.entries.insert(Box::new(Entry { share, bytes: 0, timer: None, is_calling: false })));
        self.by_group.entry(Arc::clone(&consumer.group)).or_default().insert(partition, token);
        self.by_log.entry(partition).or_default().push(token);
        Ok(token)
    }

    /// Requests that still wait for the share partition get the error.
    fn remove(&mut self, token: ShareToken, error: &ShareError) {
        let Some(entry) = self.entries.remove(token.0) else { return };
        let (group, partition) = entry.share.key();
        let of_group = self.by_group.get_mut(&group).expect("each share partition is in the index");
        of_group.remove(&partition);
        if of_group.is_empty() {
            self.by_group.remove(&group);
        }
        if let Some(of_log) = self.by_log.get_mut(&partition) {
            of_log.retain(|other| *other != token);
            if of_log.is_empty() {
                self.by_log.remove(&partition);
            }
        }
        if let Some(at) = entry.timer {
            self.timers.remove(&(at, token));
        }
        self.used_bytes -= entry.bytes;
        entry.share.fail(error, &mut self.outputs);
    }

    /// As `visit`, for an input that nobody waits for.
    fn tell(
        &mut self,
        now: Monotonic,
        logs: &mut dyn SharedLogs,
        token: ShareToken,
        input: impl FnOnce(&mut SharePartition),
    ) {
        _ = self.visit(now, logs, token, |share, _| input(share));
    }

    /// Hands an input to a share partition, and sees to all that follows from it. Fails without doing so if the share
    /// partition has left the memory, or has to leave it because its leader epoch has ended.
    fn visit<T>(
        &mut self,
        now: Monotonic,
        logs: &mut dyn SharedLogs,
        token: ShareToken,
        input: impl FnOnce(&mut SharePartition, &mut Context<'_>) -> T,
    ) -> Result<T, ShareError> {
        let bounds = self.entries.get(token.0).ok_or(ShareError::NotLoaded)?.share.bounds(logs);
        let bounds = bounds.inspect_err(|error| self.remove(token, error))?;
        let entry = self.entries.get_mut(token.0).expect("it was just found");
        let has_memory = self.used_bytes < self.budget;
        let context = &mut Context { now, token, logs, bounds, has_memory, outputs: &mut self.outputs };
        let result = input(&mut entry.share, context);
        entry.share.report(context);
        let bytes = entry.share.bytes();
        self.used_bytes = self.used_bytes + bytes - std::mem::replace(&mut entry.bytes, bytes);
        if entry.share.may_leave() {
            self.remove(token, &ShareError::NotLoaded);
        } else {
            self.schedule(now, token);
        }
        Ok(result)
    }

    fn schedule(&mut self, now: Monotonic, token: ShareToken) {
        let entry = self.entries.get_mut(token.0).expect("it is in memory");
        let mut call_at = entry.share.next_call_at();
        if call_at.take_if(|at| *at <= now).is_some() && !std::mem::replace(&mut entry.is_calling, true) {
            self.calling.push_back(token);
        }
        let Some(deadline) = Monotonic::earliest([call_at, entry.share.next_deadline()]) else { return };
        if entry.timer.is_none_or(|armed| deadline < armed) {
            if let Some(later) = entry.timer.replace(deadline) {
                self.timers.remove(&(later, token));
            }
            self.timers.insert((deadline, token));
        }
    }
}
