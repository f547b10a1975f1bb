//! An operator with a list of tasks: topics appear and grow, settings change, and coordinators move.

use crate::{Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest, all_succeed, some_time};
use base::Random;
use std::collections::VecDeque;
use std::time::Duration;
use wire::{ErrorCode, ResponseKind};

/// A repeated request gets these if its first attempt has succeeded.
const ALREADY_DONE: [ErrorCode; 2] = [ErrorCode::TopicAlreadyExists, ErrorCode::InvalidPartitions];

#[derive(Debug)]
struct Task {
    pause: Duration,
    requests: Vec<VersionedRequest>,
}

#[derive(Debug)]
pub struct Operator {
    tasks: VecDeque<Task>,
}

impl Operator {
    pub fn without_pauses(requests: Vec<VersionedRequest>) -> Operator {
        Operator::in_order(requests.into_iter().map(|request| vec![request]).collect())
    }

    /// Makes each change as soon as the one before it has succeeded.
    pub fn in_order(changes: Vec<Vec<VersionedRequest>>) -> Operator {
        Operator { tasks: changes.into_iter().map(|requests| Task { pause: Duration::ZERO, requests }).collect() }
    }

    /// Spreads changes over about this time, in any order.
    pub fn spreading(mut changes: Vec<Vec<VersionedRequest>>, time: Duration, random: &mut Random) -> Operator {
        let pause_max = time * 3 / 2 / changes.len().max(1) as u32;
        let mut tasks = VecDeque::new();
        while !changes.is_empty() {
            let requests = changes.swap_remove(random.below(changes.len() as u64) as usize);
            tasks.push_back(Task { pause: some_time(random, pause_max), requests });
        }
        Operator { tasks }
    }
}

impl ModelClient for Operator {
    fn is_operator(&self) -> bool {
        true
    }

    fn next_action(&mut self, history: &mut History) -> ClientAction {
        match self.tasks.front_mut() {
            None => ClientAction::Done,
            Some(task) if task.pause.is_zero() || history.is_ending() => ClientAction::Send(task.requests.clone()),
            Some(task) => ClientAction::Wait(std::mem::take(&mut task.pause)),
        }
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        let Some(response) = responses.first() else { return Ok(ClientProgress::Retry) };
        let code = match response {
            ResponseKind::CreateTopics(response) => response.topics[0].error_code,
            ResponseKind::CreatePartitions(response) => response.results[0].error_code,
            ResponseKind::DeleteTopics(response) => match response.responses[0].error_code {
                code if code == ErrorCode::UnknownTopicOrPartition.code() => 0,
                code => code,
            },
            ResponseKind::FindCoordinator(response) => response.error_code,
            ResponseKind::IncrementalAlterConfigs(response) => response.responses[0].error_code,
            ResponseKind::AlterPartitionReassignments(response) => response.error_code,
            other => unreachable!("no task begins with {}", other.api()),
        };
        let lacks_brokers = code == ErrorCode::InvalidReplicationFactor.code();
        let errors = Some(code).filter(|code| !ALREADY_DONE.map(ErrorCode::code).contains(code));
        if lacks_brokers || !all_succeed(response.api().name(), errors)? {
            return Ok(ClientProgress::Retry);
        }
        self.tasks.pop_front();
        Ok(ClientProgress::Made)
    }
}
