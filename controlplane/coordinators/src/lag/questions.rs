//! What a measurement asks leaders and share coordinators. Its calls use the same connections as the acknowledgements
//! of share groups, so only a few are under way at a time.

use super::positions::Positions;
use crate::share::flows::ShareFlows;
use crate::share::terms::{LagQuestion, ShareKey, StateTask, partition_id};
use crate::turn::CoordinatorTurn;
use base::{Monotonic, SortedMap, SortedSet, TopicId};
use std::collections::VecDeque;
use std::time::Duration;
use wire::KafkaString;

/// How long a call waits for its answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// After this time, a measurement asks nothing more.
const MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(20);
const OPEN_CALLS_MAX: usize = 2_000;
/// The questions under way. They cannot share a request, so more would spend their time in the outbox.
const OPEN_QUESTIONS_MAX: usize = 4;

struct TopicCalls {
    question: LagQuestion,
    group: KafkaString,
    topic: TopicId,
    task: StateTask,
    /// Never empty.
    partitions: Vec<i32>,
}

pub(super) struct Questions {
    deadline: Monotonic,
    /// The ends of a topic are listed once, however many groups read it.
    listed: SortedSet<TopicId>,
    waiting: VecDeque<TopicCalls>,
    /// The number of calls without an answer.
    open: SortedMap<LagQuestion, usize>,
}

impl Questions {
    pub fn new(now: Monotonic) -> Questions {
        let deadline = now + MEASUREMENT_TIMEOUT;
        Questions { deadline, listed: SortedSet::new(), waiting: VecDeque::new(), open: SortedMap::new() }
    }

    /// Ends come first, so that a slow share coordinator does not make the lag of other groups unknown.
    pub fn add_ends(&mut self, positions: &Positions, partitions: u32) {
        if partitions > 0 && self.listed.insert(positions.topic_id) {
            self.waiting.push_front(TopicCalls {
                question: LagQuestion::End,
                group: KafkaString::default(),
                topic: positions.topic_id,
                task: StateTask::ListEnd { topic: positions.topic.clone() },
                partitions: (0..partitions as i32).collect(),
            });
        }
    }

    pub fn add_summaries(&mut self, series: usize, positions: &Positions, partitions: Vec<i32>) {
        if !partitions.is_empty() {
            self.waiting.push_back(TopicCalls {
                question: LagQuestion::Summary { series },
                group: positions.group.clone(),
                topic: positions.topic_id,
                task: StateTask::Summarize,
                partitions,
            });
        }
    }

    pub fn can_ask(&self) -> bool {
        let has_room =
            |next: &TopicCalls| self.open.len() < OPEN_QUESTIONS_MAX || self.open.contains_key(&next.question);
        self.waiting.front().is_some_and(has_room) && self.open.values().sum::<usize>() < OPEN_CALLS_MAX
    }

    pub fn are_answered(&self) -> bool {
        self.waiting.is_empty() && self.open.is_empty()
    }

    pub fn ask_next(&mut self, turn: &mut CoordinatorTurn<'_>, flows: &mut ShareFlows) {
        debug_assert!(self.can_ask());
        let calls = self.waiting.front_mut().expect("a question waits");
        let index = calls.partitions.pop().expect("a waiting question has a partition");
        let key = ShareKey { partition: partition_id(calls.topic.0, index), group: calls.group.clone() };
        let deadline = self.deadline.min(turn.context.now.monotonic + CALL_TIMEOUT);
        *self.open.entry(calls.question).or_default() += 1;
        flows.router().call_for_lag(turn, calls.question, key, calls.task.clone(), deadline);
        self.waiting.pop_front_if(|calls| calls.partitions.is_empty());
    }

    pub fn on_answer(&mut self, question: LagQuestion) {
        let open = self.open.get_mut(&question).expect("a call has one answer");
        *open -= 1;
        if *open == 0 {
            self.open.remove(&question);
        }
    }
}
