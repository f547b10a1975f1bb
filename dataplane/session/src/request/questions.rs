//! Tracks a request about several partitions: what their cores still have to be asked, and what they have answered.

use crate::request::entry_queue::{EntryQueue, send_batch};
use base::CoreId;
use handoff::{Command, EntryIndex};
use wire::KafkaString;

#[derive(Debug)]
pub struct Questions<A, E> {
    /// The answers for all partitions, topic by topic. An `EntryIndex` is a position in this list.
    answers: Vec<A>,
    /// The names of the topics, and where the answers of each end.
    topics: Vec<(KafkaString, usize)>,
    unsent: EntryQueue<E>,
}

impl<A, E> Questions<A, E> {
    pub fn new() -> Questions<A, E> {
        Questions { answers: Vec::new(), topics: Vec::new(), unsent: EntryQueue::default() }
    }

    pub fn partition_count(&self) -> usize {
        self.answers.len()
    }

    /// Asks the core about the partition whose answer is pushed next.
    pub fn ask(&mut self, core: CoreId, entry: impl FnOnce(EntryIndex) -> E) {
        self.unsent.push(core, entry(EntryIndex(self.answers.len() as u32)));
    }

    /// Asks the core again about a partition that it has answered in part.
    pub fn ask_again(&mut self, core: CoreId, entry: E) {
        self.unsent.push(core, entry);
    }

    /// Adds the answer for the next partition, as it is before its core has filled it.
    pub fn push(&mut self, answer: A) {
        self.answers.push(answer);
    }

    /// All partitions of the topic have an answer.
    pub fn end_topic(&mut self, name: &KafkaString) {
        self.topics.push((name.clone(), self.answers.len()));
    }

    /// Asks the cores about the next partitions, with one command for each core. Returns the number of commands.
    pub fn send(&mut self, commands: &mut Vec<(CoreId, Command)>, command: impl Fn(Vec<E>) -> Command) -> usize {
        send_batch(self.unsent.next_batch(|entry| entry), commands, command)
    }

    pub fn answer_mut(&mut self, index: EntryIndex) -> &mut A {
        &mut self.answers[index.0 as usize]
    }

    pub fn fill<T>(&mut self, results: Vec<(EntryIndex, T)>, fill: impl Fn(&mut A, T)) {
        results.into_iter().for_each(|(index, result)| fill(self.answer_mut(index), result));
    }

    pub fn into_topics<T>(self, topic: impl Fn(KafkaString, Vec<A>) -> T) -> Vec<T> {
        let mut answers = self.answers.into_iter();
        let mut begin = 0;
        let topics = self.topics.into_iter().map(|(name, end)| {
            let count = end - std::mem::replace(&mut begin, end);
            topic(name, answers.by_ref().take(count).collect())
        });
        topics.collect()
    }
}
