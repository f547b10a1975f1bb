//! A flow is work of several steps. Each step changes a group or calls share coordinators, and names the next step.

use super::calls::router::{Attempts, CallRouter, ShareCaller};
use super::terms::{GROUP_CALL_TIMEOUT, ShareError, ShareKey, ShareReply, StateTasks, TaskResult, TaskResults};
use crate::group::{GroupContext, GroupOutcome, Groups, Refusal, all_or_nothing};
use crate::response::Reply;
use crate::turn::CoordinatorTurn;
use base::{Monotonic, PartitionId, SortedMap};
use wire::{ErrorCode, KafkaString};

type NextStep<T> = Box<dyn FnOnce(&mut Flow<'_, '_>, T) + Send>;

struct OpenCalls {
    missing: usize,
    results: TaskResults,
    next: NextStep<TaskResults>,
}

#[derive(Default)]
pub(crate) struct ShareFlows {
    router: CallRouter,
    calling: SortedMap<u64, OpenCalls>,
    storing: SortedMap<u64, NextStep<Result<(), ErrorCode>>>,
}

impl ShareFlows {
    pub fn router(&mut self) -> &mut CallRouter {
        &mut self.router
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.router.next_deadline()
    }

    pub fn during<'a, 'c>(&'a mut self, turn: &'a mut CoordinatorTurn<'c>) -> Flow<'a, 'c> {
        Flow { flows: self, turn }
    }
}

/// What a step works with. The next step runs exactly once.
pub(crate) struct Flow<'a, 'c> {
    flows: &'a mut ShareFlows,
    turn: &'a mut CoordinatorTurn<'c>,
}

impl<'c> Flow<'_, 'c> {
    pub fn turn(&mut self) -> &mut CoordinatorTurn<'c> {
        self.turn
    }

    /// Runs an operation in the shard of a group. The next step waits until its records are appended.
    pub fn in_group<T: Send + 'static>(
        &mut self,
        group: &str,
        operation: impl FnOnce(&mut GroupContext<'_>, &mut Groups) -> Result<T, Refusal>,
        next: impl FnOnce(&mut Flow<'_, '_>, Result<T, ShareError>) + Send + 'static,
    ) {
        let at = match self.turn.groups.of_key(group) {
            Ok(at) => at,
            Err(error) => return next(self, Err(error.into())),
        };
        self.turn.run_groups(at, |groups, context| {
            let value = all_or_nothing(context, groups, group, operation).map_err(ShareError::from);
            let flow = context.next_id();
            self.flows.storing.insert(flow, Box::new(|flow, stored| next(flow, stored.map_err(Into::into).and(value))));
            GroupOutcome::reply(Reply::Share(ShareReply::Stored { flow, result: Ok(()) }))
        });
    }

    /// Carries out tasks on any broker. The next step waits for all results.
    pub fn call(
        &mut self,
        group: &KafkaString,
        tasks: StateTasks,
        next: impl FnOnce(&mut Flow<'_, '_>, TaskResults) + Send + 'static,
    ) {
        self.call_with(Attempts::Until(self.turn.context.now.monotonic + GROUP_CALL_TIMEOUT), group, tasks, next);
    }

    pub fn call_with(
        &mut self,
        attempts: Attempts,
        group: &KafkaString,
        tasks: StateTasks,
        next: impl FnOnce(&mut Flow<'_, '_>, TaskResults) + Send + 'static,
    ) {
        let results = TaskResults::new();
        if tasks.is_empty() {
            return next(self, results);
        }
        let flow = self.turn.context.next_id();
        let group = group.detached();
        self.flows.calling.insert(flow, OpenCalls { missing: tasks.len(), results, next: Box::new(next) });
        for (partition, task) in tasks {
            let key = ShareKey { partition, group: group.clone() };
            self.flows.router.call(self.turn, ShareCaller::Flow(flow), key, task, attempts);
        }
    }

    pub fn on_called(&mut self, flow: u64, partition: PartitionId, result: TaskResult) {
        let calls = self.flows.calling.get_mut(&flow).expect("a flow waits for all its calls");
        // One request may have several writes of a partition. They share a result, which must not hide a failure.
        if calls.results.get(&partition).is_none_or(Result::is_ok) {
            calls.results.insert(partition, result);
        }
        calls.missing -= 1;
        if calls.missing == 0 {
            let OpenCalls { results, next, .. } = self.flows.calling.remove(&flow).expect("the flow was just found");
            next(self, results);
        }
    }

    pub fn on_stored(&mut self, flow: u64, result: Result<(), ErrorCode>) {
        self.flows.storing.remove(&flow).expect("an operation has one reply")(self, result);
    }
}

impl From<Refusal> for ShareError {
    fn from(Refusal { error, message }: Refusal) -> ShareError {
        ShareError { error, message }
    }
}
