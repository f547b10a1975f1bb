//! The calls that are under way. Each has one attempt at a time, and ends with exactly one result.

use super::late_writes::LateWrites;
use super::outbox::{CallPurpose, Outbox};
use super::remote_messages::results_of;
use crate::messages::Output;
use crate::response::Reply;
use crate::runtime::{AT_ONCE, Timers};
use crate::share::batches::BATCHES_MAX;
use crate::share::state::tasks::run_task;
use crate::share::terms::{
    LagQuestion, NO_START, Progress, ShareError, ShareEvent, ShareKey, ShareOutput, ShareReply, StateTask, TaskResult,
};
use crate::turn::CoordinatorTurn;
use base::{Monotonic, Offset, PartitionId, SHARE_TOPIC, SortedMap};
use link::{ShareAnswer, ShareCall, ShareResult, ShareState, ShareTask};
use std::time::Duration;
use wire::{ErrorCode, ResponseKind};

/// How long a share partition waits for its coordinator.
const PARTITION_CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two attempts doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// The time between two requests to create `__share_group_state`.
const CREATION_INTERVAL: Duration = Duration::from_secs(1);

/// Who waits for the result of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShareCaller {
    /// A share partition of the data plane, with the id of its call.
    Reader(u64),
    Writer(u64),
    Flow(u64),
    Lag(LagQuestion),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Attempts {
    /// Another broker has asked this node's coordinator, and repeats the call by itself.
    OnceHere,
    /// The call follows its coordinator to any broker, until this deadline.
    Until(Monotonic),
}

struct OpenCall {
    caller: ShareCaller,
    key: ShareKey,
    task: StateTask,
    attempts: Attempts,
    pause: Duration,
    was_remote: bool,
}

#[derive(Default)]
pub(crate) struct CallRouter {
    open: SortedMap<u64, OpenCall>,
    /// During an attempt, the deadline of the call. Otherwise the time of its next attempt.
    timers: Timers<u64>,
    outbox: Outbox,
    late_writes: LateWrites,
    next_creation: Monotonic,
}

impl CallRouter {
    pub fn call(
        &mut self,
        turn: &mut CoordinatorTurn<'_>,
        caller: ShareCaller,
        key: ShareKey,
        task: StateTask,
        attempts: Attempts,
    ) {
        let id = turn.context.next_id();
        self.open.insert(id, OpenCall { caller, key, task, attempts, pause: PAUSE_MIN, was_remote: false });
        if turn.context.budget.is_spent() { self.timers.set(id, AT_ONCE) } else { self.attempt(turn, id) }
    }

    /// Such a call has one attempt, because the next scrape asks again. It never creates `__share_group_state`.
    pub fn call_for_lag(
        &mut self,
        turn: &mut CoordinatorTurn<'_>,
        question: LagQuestion,
        key: ShareKey,
        task: StateTask,
        deadline: Monotonic,
    ) {
        if deadline > turn.context.now.monotonic {
            return self.call(turn, ShareCaller::Lag(question), key, task, Attempts::Until(deadline));
        }
        let result = Err(ErrorCode::RequestTimedOut.into());
        turn.context.replies.push(Reply::Share(ShareReply::Measured { question, partition: key.partition, result }));
    }

    pub fn on_event(&mut self, turn: &mut CoordinatorTurn<'_>, event: ShareEvent) {
        match event {
            ShareEvent::Call(call) => self.call_for_partition(turn, call),
            ShareEvent::Answered { id, response } => self.on_response(turn, id, response),
            ShareEvent::EndListed { id, end } => {
                let result = end.map(|end| Progress { start: end.0, ..Default::default() });
                // The answer may be meant for an earlier run of the control plane.
                if self.open.get(&id).is_some_and(|call| matches!(call.task, StateTask::ListEnd { .. })) {
                    self.finish(turn, id, result.map_err(|code| ShareError::from_code(code, None)));
                }
            }
        }
    }

    fn call_for_partition(&mut self, turn: &mut CoordinatorTurn<'_>, call: ShareCall) {
        let now = turn.context.now.monotonic;
        let attempts = Attempts::Until(now + PARTITION_CALL_TIMEOUT);
        let key = ShareKey { partition: call.partition, group: call.group.into() };
        let leader_epoch = call.leader_epoch.0;
        match call.task {
            ShareTask::Read => {
                let late = self.late_writes.take(now, &key, leader_epoch);
                let task = late.map_or(StateTask::Read { leader_epoch }, StateTask::Write);
                self.call(turn, ShareCaller::Reader(call.id), key, task, attempts);
            }
            ShareTask::Write { state, delivery_complete_count } => {
                let write = Progress {
                    state_epoch: state.state_epoch,
                    leader_epoch,
                    start: state.start.map_or(NO_START, |start| start.0),
                    complete_count: delivery_complete_count,
                    batches: state.batches.into(),
                };
                self.call(turn, ShareCaller::Writer(call.id), key, StateTask::Write(write), attempts);
            }
            ShareTask::DeadLetters(_) => unreachable!("dead letters do not go to the coordinators"),
        }
    }

    fn attempt(&mut self, turn: &mut CoordinatorTurn<'_>, id: u64) {
        let call = self.open.get_mut(&id).expect("the timer ends with its call");
        turn.context.budget.spend_record(call.key.group.len());
        let topics = turn.context.topics;
        let key = call.key.coordinator_key();
        let is_for_lag = matches!(call.caller, ShareCaller::Lag(_));
        let lists_end = matches!(call.task, StateTask::ListEnd { .. });
        if let Attempts::Until(deadline) = call.attempts {
            if !topics.has_partition_id(call.key.partition) {
                return self.finish(turn, id, Err(ErrorCode::UnknownTopicOrPartition.into()));
            }
            self.timers.set(id, deadline);
            let home = topics.id(SHARE_TOPIC).zip(turn.shares.partition_of(&key));
            let home = home.map(|(topic, index)| PartitionId { topic, index });
            let destination = if lists_end { Some(call.key.partition) } else { home };
            if let Some(to) = destination.and_then(|partition| topics.other_leader(partition)) {
                call.was_remote = true;
                let purpose = if is_for_lag { CallPurpose::Lag } else { CallPurpose::Client };
                return self.outbox.add(to, purpose, id, call.key.clone(), call.task.clone());
            }
            let needs_topic = home.is_none() && !is_for_lag;
            if needs_topic && turn.context.now.monotonic >= self.next_creation {
                self.next_creation = turn.context.now.monotonic + CREATION_INTERVAL;
                turn.context.outputs.push(Output::Share(ShareOutput::CreateTopic));
            }
        }
        if lists_end {
            return turn
                .context
                .outputs
                .push(Output::Share(ShareOutput::ListEnd { id, partition: call.key.partition }));
        }
        match turn.shares.of_key(&key) {
            Ok(at) => turn.run_shares(at, |states, context| run_task(context, states, id, &call.key, &call.task)),
            Err(error) => self.on_attempted(turn, id, Err(error.into())),
        }
    }

    fn on_response(&mut self, turn: &mut CoordinatorTurn<'_>, request: u64, response: Option<Box<ResponseKind>>) {
        let mut results = response.map(|response| results_of(*response, turn.context.topics)).unwrap_or_default();
        for (partition, id) in self.outbox.end_request(request) {
            let Some(call) = self.open.get(&id) else { continue };
            let unavailable = Err(ErrorCode::CoordinatorNotAvailable.into());
            match (results.remove(&partition), &call.task) {
                (Some(result), _) => self.on_attempted(turn, id, result),
                // After a second copy had succeeded, the first one could arrive and erase acknowledgements.
                (None, StateTask::Initialize { .. } | StateTask::Delete) => self.finish(turn, id, unavailable),
                (None, StateTask::ListEnd { .. }) => self.finish(turn, id, Err(ErrorCode::NetworkException.into())),
                (None, _) => self.on_attempted(turn, id, unavailable),
            }
        }
    }

    /// Does nothing if the call has ended meanwhile.
    pub fn on_attempted(&mut self, turn: &mut CoordinatorTurn<'_>, id: u64, result: TaskResult) {
        let Some(call) = self.open.get_mut(&id) else { return };
        // Another broker may not know a new topic yet.
        let may_pass = |it: &ShareError| it.is_temporary() || it.error == ErrorCode::UnknownTopicOrPartition;
        if let Attempts::Until(deadline) = call.attempts
            && result.as_ref().is_err_and(may_pass)
            && !matches!(call.caller, ShareCaller::Lag(_))
        {
            self.timers.set(id, deadline.min(turn.context.now.monotonic + call.pause));
            call.pause = PAUSE_MAX.min(2 * call.pause);
        } else if let (ShareCaller::Reader(_), StateTask::Write(late)) = (call.caller, &call.task) {
            // The counts of a late write are now stored or fenced, so the read itself follows. See `LateWrites`.
            call.task = StateTask::Read { leader_epoch: late.leader_epoch };
            self.attempt(turn, id);
        } else {
            self.finish(turn, id, result);
        }
    }

    fn finish(&mut self, turn: &mut CoordinatorTurn<'_>, id: u64, result: TaskResult) {
        let call = self.close(id);
        let answer = match call.caller {
            ShareCaller::Flow(flow) => {
                let reply = ShareReply::Called { flow, partition: call.key.partition, result };
                return turn.context.replies.push(Reply::Share(reply));
            }
            ShareCaller::Lag(question) => {
                let reply = ShareReply::Measured { question, partition: call.key.partition, result };
                return turn.context.replies.push(Reply::Share(reply));
            }
            ShareCaller::Reader(id) => ShareAnswer { id, result: result.map_or_else(failed, read_result) },
            ShareCaller::Writer(id) => ShareAnswer { id, result: result.map_or_else(failed, |_| ShareResult::Done) },
        };
        turn.context.outputs.push(Output::Share(ShareOutput::Answer(answer)));
    }

    fn close(&mut self, id: u64) -> OpenCall {
        self.timers.cancel(&id);
        self.outbox.cancel(id);
        self.open.remove(&id).expect("a call ends once")
    }

    /// The call is about to end without a result. This node's coordinator keeps the order of calls by itself.
    fn note_late_write(&mut self, now: Monotonic, id: u64) {
        let call = &self.open[&id];
        if let StateTask::Write(write) = &call.task
            && (call.was_remote || matches!(call.caller, ShareCaller::Reader(_)))
        {
            self.late_writes.note(now, &call.key, write);
        }
    }

    /// The next data plane may use the same ids for other calls.
    pub fn on_link_lost(&mut self, now: Monotonic) {
        let of_partitions =
            self.open.iter().filter(|(_, call)| matches!(call.caller, ShareCaller::Reader(_) | ShareCaller::Writer(_)));
        for id in of_partitions.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.note_late_write(now, id);
            self.close(id);
        }
    }

    pub fn on_time(&mut self, turn: &mut CoordinatorTurn<'_>, until: Monotonic) {
        let now = turn.context.now.monotonic;
        while !turn.context.budget.is_spent()
            && let Some(id) = self.timers.pop_due(until)
        {
            if matches!(self.open[&id].attempts, Attempts::Until(deadline) if deadline <= now.max(until)) {
                turn.context.budget.spend_step();
                self.note_late_write(now, id);
                self.finish(turn, id, Err(ErrorCode::CoordinatorNotAvailable.into()));
            } else {
                self.attempt(turn, id);
            }
        }
    }

    pub fn end_turn(&mut self, outputs: &mut Vec<Output>) {
        self.outbox.flush(outputs);
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.timers.next()
    }
}

fn failed(error: ShareError) -> ShareResult {
    ShareResult::Failed { error_code: error.code(), message: error.text().map(|text| text.to_string()) }
}

/// Kafka has no limit for the batches, but the answer has to fit into a message of the link.
fn read_result(progress: Progress) -> ShareResult {
    if progress.batches.len() > BATCHES_MAX {
        let text = format!("The share partition has more than {BATCHES_MAX} state batches. Reset its offset.");
        return failed(ShareError::new(ErrorCode::UnknownServerError, text));
    }
    ShareResult::State(ShareState {
        state_epoch: progress.state_epoch,
        start: (progress.start >= 0).then_some(Offset(progress.start)),
        batches: progress.batches.to_vec(),
    })
}
