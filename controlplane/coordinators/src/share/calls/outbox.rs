//! The attempts that go to other brokers. Those of one turn share a request, and so do those that have had to wait.

use super::remote_messages::request_for;
use crate::messages::Output;
use crate::share::terms::{ShareKey, ShareOutput, StateTask};
use base::{NodeId, PartitionId, SortedMap};

/// The requests under way to one broker. Each has its own connection.
const REQUESTS_MAX: usize = 8;
/// How many of them may measure lag. The others stay free for acknowledgements.
const LAG_REQUESTS_MAX: usize = 2;
/// A request takes no further partition when it has this many partitions and state batches.
const ENTRIES_MAX: usize = 2_000;

/// The calls of clients go first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CallPurpose {
    Client,
    Lag,
}

struct Attempt {
    key: ShareKey,
    task: StateTask,
}

struct SentRequest {
    to: NodeId,
    purpose: CallPurpose,
    /// A response names only partitions, so a request has each partition once.
    calls: SortedMap<PartitionId, u64>,
}

#[derive(Default)]
pub(super) struct Outbox {
    /// By the ids of their calls, so the oldest comes first.
    waiting: SortedMap<(NodeId, CallPurpose), SortedMap<u64, Attempt>>,
    sent: SortedMap<u64, SentRequest>,
    last_id: u64,
}

impl Outbox {
    pub fn add(&mut self, to: NodeId, purpose: CallPurpose, call: u64, key: ShareKey, task: StateTask) {
        self.waiting.entry((to, purpose)).or_default().insert(call, Attempt { key, task });
    }

    /// An attempt must not leave after its call has ended.
    pub fn cancel(&mut self, call: u64) {
        self.waiting.values_mut().for_each(|attempts| drop(attempts.remove(&call)));
    }

    /// Returns the calls of a request.
    pub fn end_request(&mut self, id: u64) -> SortedMap<PartitionId, u64> {
        self.sent.remove(&id).expect("a request has one result").calls
    }

    pub fn flush(&mut self, outputs: &mut Vec<Output>) {
        for (&(to, purpose), waiting) in &mut self.waiting {
            while !waiting.is_empty() && has_room(&self.sent, to, purpose) {
                let calls = next_calls(waiting);
                let attempts: Vec<Attempt> = calls.values().filter_map(|call| waiting.remove(call)).collect();
                let group = attempts[0].key.group.clone();
                let tasks = attempts.into_iter().map(|it| (it.key.partition, it.task)).collect();
                self.last_id += 1;
                self.sent.insert(self.last_id, SentRequest { to, purpose, calls });
                let request = Box::new(request_for(group, tasks));
                outputs.push(Output::Share(ShareOutput::Ask { id: self.last_id, to, request }));
            }
        }
    }
}

fn has_room(sent: &SortedMap<u64, SentRequest>, to: NodeId, purpose: CallPurpose) -> bool {
    let open = sent.values().filter(|request| request.to == to);
    let for_lag = open.clone().filter(|request| request.purpose == CallPurpose::Lag);
    open.count() < REQUESTS_MAX && (purpose == CallPurpose::Client || for_lag.count() < LAG_REQUESTS_MAX)
}

/// The oldest call, and others with its group and its API.
fn next_calls(waiting: &SortedMap<u64, Attempt>) -> SortedMap<PartitionId, u64> {
    let first = waiting.values().next().expect("an attempt waits");
    let mut calls = SortedMap::new();
    let mut entries = 0;
    for (call, Attempt { key, task }) in waiting.iter().take(ENTRIES_MAX) {
        if entries < ENTRIES_MAX && task.api() == first.task.api() && key.group == first.key.group {
            calls.entry(key.partition).or_insert(*call);
            entries += 1 + if let StateTask::Write(write) = task { write.batches.len() } else { 0 };
        }
    }
    calls
}
