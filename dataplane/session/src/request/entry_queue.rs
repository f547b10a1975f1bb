//! The partitions of a request that their cores have not been asked about yet. They are sent in batches, so that a
//! request about thousands of partitions holds no core for long.

use crate::limits::ENTRIES_A_COMMAND;
use base::CoreId;
use handoff::Command;
use std::collections::VecDeque;

/// Entries in the order of the request, each with the core that owns its partition.
#[derive(Debug)]
pub struct EntryQueue<E>(VecDeque<(CoreId, E)>);

impl<E> Default for EntryQueue<E> {
    fn default() -> EntryQueue<E> {
        EntryQueue(VecDeque::new())
    }
}

impl<E> EntryQueue<E> {
    pub fn push(&mut self, core: CoreId, entry: E) {
        self.0.push_back((core, entry));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes the next batch out of the queue: for each core that it concerns, the entries of one command.
    pub fn next_batch<T>(&mut self, mut make: impl FnMut(E) -> T) -> Vec<(CoreId, Vec<T>)> {
        let count = self.0.len().min(ENTRIES_A_COMMAND);
        group_by_core(self.0.drain(..count).map(|(core, entry)| (core, make(entry))), count)
    }
}

/// Sends one command to each core of a batch. Returns the number of commands.
pub fn send_batch<E>(
    batch: Vec<(CoreId, Vec<E>)>,
    commands: &mut Vec<(CoreId, Command)>,
    command: impl Fn(Vec<E>) -> Command,
) -> usize {
    let count = batch.len();
    commands.extend(batch.into_iter().map(|(core, entries)| (core, command(entries))));
    count
}

/// Groups `count` entries by core and keeps their order.
pub fn group_by_core<E>(entries: impl Iterator<Item = (CoreId, E)>, count: usize) -> Vec<(CoreId, Vec<E>)> {
    let mut groups: Vec<(CoreId, Vec<E>)> = Vec::new();
    for (core, entry) in entries {
        match groups.iter_mut().find(|(known, _)| *known == core) {
            Some((_, entries)) => entries.push(entry),
            None => {
                let mut entries = Vec::with_capacity(count);
                entries.push(entry);
                groups.push((core, entries));
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_grouped_by_core_and_keeps_the_order_of_the_request() {
        let mut queue = EntryQueue::default();
        (0..ENTRIES_A_COMMAND + 1).for_each(|n| queue.push(CoreId(n as u16 % 2), n));
        let batch = queue.next_batch(|n| n);
        let expected = [0, 1].map(|core| (CoreId(core), (usize::from(core)..ENTRIES_A_COMMAND).step_by(2).collect()));
        assert_eq!(batch, expected);
        assert_eq!(queue.next_batch(|n| n), [(CoreId(0), vec![ENTRIES_A_COMMAND])]);
        assert!(queue.is_empty() && queue.next_batch(|n| n).is_empty());
    }
}
