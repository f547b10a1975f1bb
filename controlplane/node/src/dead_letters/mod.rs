//! Writes the dead letters of share groups (KIP-1191). controlplane/pollux/docs/groups.md has the rules.
//!
//! A share partition calls with ranges of offsets. The call proceeds in *rounds*, and each round writes one batch: it
//! finds the route, reads the records if the group wants copies, builds the batch in a job, and produces it. Then the
//! call goes to the end of the queue, so a huge range neither takes much memory nor holds up other calls.
//!
//! Invariants: each call gets one answer, unless the link is lost. `Done` means that each letter is committed, or that
//! the configuration forbids it. Nothing is stored here: the share partition calls again after a failure or a crash.

mod call;
mod creation;
pub(crate) mod letter_job;
mod problem;
mod progress;
mod report;
mod route;

pub use report::DeadLetterStatistics;

use crate::network::batch_sender::BatchSender;
use crate::network::controller_client::{CLIENT_CALL_TIMEOUT, ControllerClient};
use crate::network::partition_leader::CodedError;
use crate::surroundings::Surroundings;
use base::{Monotonic, NodeId, Now, SortedMap};
use call::LetterCall;
use creation::{LetterTopicCreation, creation_result};
use letter_job::{BuiltLetters, LetterJob, LetterSummary, SourceRecords};
use link::{
    InternalReadRefusal, InternalSliceMessage, SHARE_ITEMS_MAX, ShareAnswer, ShareCall, ShareResult, ShareTask,
    ShareToControlPlane, ShareToDataplane, ToControlPlane, ToDataplane,
};
use problem::{Misconfiguration, Problem};
use progress::FailedCalls;
use report::LetterReport;
use route::{LetterRoute, LetterSource, Routing, find_route};
use settings::BrokerSettings;
use std::collections::VecDeque;
use wire::ErrorCode;

/// The most rounds under way. Each holds one slice of records or one batch of letters.
const ROUNDS_MAX: usize = 32;
/// The number of a round is the id of its read and its append on the link. The coordinators count theirs from 0.
const FIRST_ROUND: u64 = 1 << 63;

/// What a round waits for.
enum RoundStep {
    Topic,
    Read { route: LetterRoute, parts: Vec<u8> },
    Job { route: LetterRoute },
    Write { route: LetterRoute, summary: LetterSummary },
}

pub(crate) struct DeadLetters {
    waiting: VecDeque<LetterCall>,
    /// No number is used twice, so a late result for a lost link finds no round.
    rounds: SortedMap<u64, (LetterCall, RoundStep)>,
    next_round: u64,
    failed: FailedCalls,
    controller: ControllerClient<LetterTopicCreation>,
    producer: BatchSender,
    jobs: Vec<LetterJob>,
    answers: Vec<ShareAnswer>,
    report: LetterReport,
}

impl DeadLetters {
    pub fn new(node: NodeId, settings: &BrokerSettings) -> DeadLetters {
        DeadLetters {
            waiting: VecDeque::new(),
            rounds: SortedMap::new(),
            next_round: FIRST_ROUND,
            failed: FailedCalls::default(),
            controller: ControllerClient::new(format!("broker-{node}-dead-letter-topics"), CLIENT_CALL_TIMEOUT),
            producer: BatchSender::new(node, "dead-letters", settings),
            jobs: Vec::new(),
            answers: Vec::new(),
            report: LetterReport::default(),
        }
    }

    /// Handles what a message says about dead letters, and returns the rest of it.
    pub fn take_own(&mut self, message: ToControlPlane, node: &Surroundings<'_>) -> Option<ToControlPlane> {
        match message {
            ToControlPlane::Share(ShareToControlPlane::Calls(calls)) => {
                let others = calls.into_iter().filter_map(|call| self.take_call(call, node.now.monotonic));
                return Some(ToControlPlane::Share(ShareToControlPlane::Calls(others.collect())));
            }
            ToControlPlane::InternalReadPart { id, bytes } if id >= FIRST_ROUND => {
                if let Some((_, RoundStep::Read { parts, .. })) = self.rounds.get_mut(&id) {
                    parts.extend_from_slice(&bytes);
                }
            }
            ToControlPlane::InternalRead { id, result } if id >= FIRST_ROUND => self.on_read(id, result, node),
            ToControlPlane::InternalAppended { id, result } if id >= FIRST_ROUND => {
                self.producer.on_appended(id, result)
            }
            other => return Some(other),
        }
        None
    }

    /// Returns true if anything happened.
    pub fn advance(&mut self, node: &mut Surroundings<'_>) -> bool {
        let mut has_work = self.controller.advance(node.metadata, node.sockets, node.now);
        for (creation, result) in self.controller.take_results() {
            let Some((call, RoundStep::Topic)) = self.rounds.remove(&creation.round()) else { continue };
            match creation_result(result, node) {
                Ok(()) => self.proceed(call),
                Err(problem) => self.end_with(call, problem, node),
            }
        }
        for (round, result) in self.producer.advance(node) {
            self.on_written(round, result, node);
        }
        // An image that is still catching up may lack the group's settings, and then letters would be dropped. A data
        // plane that has not applied a new topic would refuse the append.
        let is_up_to_date = node.link.is_initialized() && node.link.applied().includes(node.link.sent());
        while let Some(call) = self.waiting.pop_front_if(|_| is_up_to_date && self.rounds.len() < ROUNDS_MAX) {
            self.begin_round(call, node);
            has_work = true;
        }
        if node.link.is_initialized() {
            for answers in std::mem::take(&mut self.answers).chunks(SHARE_ITEMS_MAX) {
                node.link.send(ToDataplane::Share(ShareToDataplane::Answers(answers.to_vec())));
            }
        }
        has_work
    }

    pub fn take_jobs(&mut self) -> Vec<LetterJob> {
        std::mem::take(&mut self.jobs)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.controller.next_deadline(), self.producer.next_deadline()])
    }

    /// No call is answered. A data plane that connects again repeats its calls.
    pub fn on_link_lost(&mut self, node: &mut Surroundings<'_>) {
        self.controller.cancel(node.sockets, |_| true);
        self.producer.cancel(node.sockets);
        self.answers.clear();
        let under_way = std::mem::take(&mut self.rounds).into_values().map(|(call, _)| call);
        for call in under_way.chain(self.waiting.drain(..)) {
            call.suspend(&mut self.failed, node.now.monotonic);
        }
    }

    pub fn statistics(&self) -> DeadLetterStatistics {
        DeadLetterStatistics { pending_calls: self.waiting.len() + self.rounds.len(), ..self.report.statistics() }
    }
}

/// The steps of a call, in their order.
impl DeadLetters {
    /// Returns the call if it has another task.
    fn take_call(&mut self, call: ShareCall, now: Monotonic) -> Option<ShareCall> {
        let ShareTask::DeadLetters(ranges) = call.task else { return Some(call) };
        if LetterCall::are_valid(&ranges) {
            let source = LetterSource { group: call.group, partition: call.partition, leader_epoch: call.leader_epoch };
            let progress = self.failed.take(&source, now);
            self.proceed(LetterCall::new(call.id, source, ranges, progress));
        } else {
            let message = "the offsets of dead letters do not ascend; this is a bug in Pollux";
            tracing::error!(group = call.group, "{message}");
            self.answer_error(call.id, CodedError::new(ErrorCode::InvalidRequest, message));
        }
        None
    }

    fn proceed(&mut self, call: LetterCall) {
        if call.is_finished() {
            self.answers.push(ShareAnswer { id: call.id(), result: ShareResult::Done });
        } else {
            self.waiting.push_back(call);
        }
    }

    fn begin_round(&mut self, call: LetterCall, node: &mut Surroundings<'_>) {
        let round = self.next_round;
        self.next_round += 1;
        match find_route(call.source(), node.metadata.image(), node.settings) {
            Ok(Routing::CreateTopic(name)) => {
                self.controller.call(LetterTopicCreation::new(round, name, node.settings), node.now.monotonic);
                self.rounds.insert(round, (call, RoundStep::Topic));
            }
            Ok(Routing::Ready(route)) if route.copies_records => {
                node.link.send(ToDataplane::InternalRead(call.next_read(round, &route)));
                self.rounds.insert(round, (call, RoundStep::Read { route, parts: Vec::new() }));
            }
            Ok(Routing::Ready(route)) => self.build(round, call, route, SourceRecords::NONE, node.now),
            Err(problem) => self.end_with(call, problem, node),
        }
    }

    fn on_read(
        &mut self,
        round: u64,
        mut result: Result<InternalSliceMessage, InternalReadRefusal>,
        node: &Surroundings<'_>,
    ) {
        let Some((mut call, RoundStep::Read { route, mut parts })) = self.rounds.remove(&round) else { return };
        if let Ok(slice) = &mut result {
            parts.extend_from_slice(&slice.batches);
            slice.batches = parts.into();
        }
        match call.on_read(result) {
            Ok(records) => self.build(round, call, route, records, node.now),
            Err(problem) => self.end_with(call, problem, node),
        }
    }

    fn build(&mut self, round: u64, call: LetterCall, route: LetterRoute, records: SourceRecords, now: Now) {
        self.jobs.push(call.next_job(round, &route, records, now.wall));
        self.rounds.insert(round, (call, RoundStep::Job { route }));
    }

    pub fn on_built(&mut self, built: BuiltLetters, node: &mut Surroundings<'_>) {
        let BuiltLetters { round, batch, summary } = built;
        let Some((call, RoundStep::Job { route })) = self.rounds.remove(&round) else { return };
        if summary.letters == 0 {
            return self.end_round(call, &summary, node);
        }
        self.producer.send(round, &route.leader, batch, node);
        self.rounds.insert(round, (call, RoundStep::Write { route, summary }));
    }

    fn on_written(&mut self, round: u64, result: Result<(), CodedError>, node: &Surroundings<'_>) {
        let Some((mut call, RoundStep::Write { route, summary })) = self.rounds.remove(&round) else { return };
        match result.map_err(Problem::of_write) {
            Ok(()) => self.report.on_written(&call.source().group, &route, &summary, node.now.monotonic),
            Err(Problem::Permanent(Misconfiguration::TooLarge)) if call.shrink(&summary) => return self.proceed(call),
            Err(Problem::Permanent(reason)) => {
                self.report.on_dropped(&call.source().group, summary.letters, &reason, node)
            }
            Err(temporary) => return self.end_with(call, temporary, node),
        }
        self.end_round(call, &summary, node);
    }

    fn end_round(&mut self, mut call: LetterCall, summary: &LetterSummary, node: &Surroundings<'_>) {
        if let Some(reason) = &summary.drop_reason {
            self.report.on_dropped(&call.source().group, summary.dropped, reason, node);
        }
        call.finish_before(summary.end);
        self.proceed(call);
    }

    fn end_with(&mut self, call: LetterCall, problem: Problem, node: &Surroundings<'_>) {
        match problem {
            Problem::Permanent(reason) => {
                self.report.on_dropped(&call.source().group, call.open_offsets(), &reason, node);
                self.answers.push(ShareAnswer { id: call.id(), result: ShareResult::Done });
            }
            Problem::Temporary(error) => {
                self.report.on_failed(&call.source().group, &error, node);
                self.answer_error(call.id(), error);
                call.suspend(&mut self.failed, node.now.monotonic);
            }
        }
    }

    fn answer_error(&mut self, id: u64, error: CodedError) {
        let result = ShareResult::Failed { error_code: error.code.code(), message: Some(error.message) };
        self.answers.push(ShareAnswer { id, result });
    }
}
