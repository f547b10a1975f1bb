//! Runs model applications while the snapshots are taken, one log at a time, and judges the cut by what really happened.

use super::*;
use crate::format::log::{Commit, GroupOffset, Log, Marker};
use crate::run::snapshots::Window;
use base::Random;

/// The first log has the offsets of groups. Each producer reads one of the others, and writes to the next two.
const LOGS: usize = 6;
const PRODUCERS: usize = 4;

#[derive(Default)]
struct Transaction {
    producer: usize,
    /// The log and the first offset of each part.
    parts: Vec<(usize, i64)>,
    /// The transactions that it has read, and the one before it.
    sources: Vec<usize>,
    markers: usize,
}

struct World {
    random: Random,
    logs: Vec<Log>,
    transactions: Vec<Transaction>,
    current: [Option<usize>; PRODUCERS],
    epochs: [i16; PRODUCERS],
    raises_epochs: [bool; PRODUCERS],
}

fn name(log: usize) -> TopicPartition {
    TopicPartition::new("t", log as i32)
}

impl World {
    fn new(seed: u64) -> World {
        let mut random = Random::from_seed(seed);
        let raises_epochs = [(); PRODUCERS].map(|()| seed.is_multiple_of(2) || random.below(2) == 0);
        let logs = vec![Log::at(0); LOGS];
        World {
            random,
            logs,
            transactions: Vec::new(),
            current: [None; PRODUCERS],
            epochs: [0; PRODUCERS],
            raises_epochs,
        }
    }

    fn pass_time(&mut self, steps_max: u64) {
        for _ in 0..self.random.below(steps_max + 1) {
            let producer = self.random.below(PRODUCERS as u64) as usize;
            self.step(producer);
        }
    }

    /// Writes one batch or one marker.
    fn step(&mut self, producer: usize) {
        let index = *self.current[producer].get_or_insert(self.transactions.len());
        if index == self.transactions.len() {
            let sources = self.transactions.iter().rposition(|it| it.producer == producer).into_iter().collect();
            self.transactions.push(Transaction { producer, sources, ..Transaction::default() });
        }
        let targets = [producer + 2, (producer + 2) % (LOGS - 1) + 1, 0];
        let epoch = self.epochs[producer];
        if let Some(log) = targets.get(self.transactions[index].parts.len()).copied() {
            let first = self.logs[log].end;
            let commits = if log == 0 { vec![self.consume(index, producer + 1, first)] } else { Vec::new() };
            let part = Part { producer: producer as i64, epoch, first, marker: None, included: false, commits };
            self.logs[log].parts.push(part);
            self.logs[log].end += 1;
            return self.transactions[index].parts.push((log, first));
        }
        let log = &mut self.logs[targets[(index + self.transactions[index].markers) % targets.len()]];
        let marker = Marker { offset: log.end, epoch: epoch + i16::from(self.raises_epochs[producer]) };
        log.open_part(producer as i64).unwrap().marker = Some(marker);
        log.end += 1;
        self.transactions[index].markers += 1;
        if self.transactions[index].markers == targets.len() {
            self.epochs[producer] = marker.epoch;
            self.current[producer] = None;
        }
    }

    /// Reads a log up to its last stable offset.
    fn consume(&mut self, index: usize, input: usize, record: i64) -> Commit {
        let log = &self.logs[input];
        let offset = log.parts.iter().find(|part| part.marker.is_none()).map_or(log.end, |part| part.first);
        let was_read =
            |it: &usize| self.transactions[*it].parts.iter().any(|(log, first)| *log == input && *first < offset);
        let read: Vec<usize> = (0..self.transactions.len()).filter(was_read).collect();
        self.transactions[index].sources.extend(read);
        let key = CommitKey { group: "g".to_owned(), topic: "t".to_owned(), partition: input as i32 };
        Commit { key, value: GroupOffset { offset, metadata: String::new(), record } }
    }

    fn ends(&mut self, steps_max: u64) -> Vec<i64> {
        let end_of = |log: usize| {
            self.pass_time(steps_max);
            self.logs[log].end
        };
        (0..LOGS).map(end_of).collect()
    }

    fn window(&mut self, steps_max: u64) -> Window {
        self.pass_time(20);
        let before = self.ends(steps_max);
        let ending =
            self.current.iter().flatten().map(|index| &self.transactions[*index]).filter(|it| it.parts.len() == 3);
        let ending = ending.map(|it| it.producer as i64).collect();
        Window { before, ending, after: self.ends(steps_max) }
    }
}

/// Returns whether the cut is exact, and whether it has left out a whole transaction for what that has read.
fn judge(seed: u64) -> (bool, bool) {
    let mut world = World::new(seed);
    world.pass_time(60);
    // Only producers with epochs of their own can be cut at any speed.
    let steps_max = if seed.is_multiple_of(2) { 20 } else { 1 };
    let windows = (0..10).map(|_| world.window(steps_max)).collect();
    let snapshots = Snapshots { windows, visible: (0..PRODUCERS as i64).collect() };
    let ends = world.ends(steps_max);
    let mut settled = Settled::default();
    let mut included = SortedSet::new();
    for (index, log) in world.logs.iter_mut().enumerate() {
        log.parts.retain(|part| part.first < ends[index]);
        log.parts.iter_mut().for_each(|part| part.marker = part.marker.filter(|marker| marker.offset < ends[index]));
        included.extend(log.settle(snapshots.horizon()[index], &mut settled).iter().map(|part| (index, part.first)));
    }
    let names: Vec<TopicPartition> = (0..LOGS).map(name).collect();
    let logs: Vec<_> = names.iter().zip(&world.logs).map(|(name, log)| LogParts { name, parts: &log.parts }).collect();
    let cut = Cut::find(&logs, &snapshots, &settled);
    for (index, log) in world.logs.iter().enumerate() {
        included.extend(log.parts.iter().filter(|part| cut.includes(index, part)).map(|part| (index, part.first)));
    }
    if !cut.doubtful.is_empty() {
        assert!(!seed.is_multiple_of(2), "seed {seed}: a doubt although each transaction has its epoch");
        return (false, false);
    }
    let count = |transaction: &Transaction| transaction.parts.iter().filter(|part| included.contains(part)).count();
    for transaction in world.transactions.iter().filter(|transaction| count(transaction) > 0) {
        assert!(count(transaction) == 3 && transaction.markers > 0, "seed {seed}: a part of a transaction");
        let has_sources = transaction.sources.iter().all(|source| count(&world.transactions[*source]) == 3);
        assert!(has_sources, "seed {seed}: a transaction without what it has read");
    }
    (true, cut.producers.values().any(|producer| producer.epoch < producer.whole_epoch))
}

#[test]
fn a_point_has_whole_transactions_with_all_that_they_have_read() {
    let results: Vec<(bool, bool)> = (0..400).map(judge).collect();
    let exact_with_shared_epochs = results.iter().skip(1).step_by(2).filter(|(is_exact, _)| *is_exact).count();
    assert!(exact_with_shared_epochs >= 160, "only {exact_with_shared_epochs} of 200 cuts are exact");
    let with_dependents = results.iter().filter(|(_, has_taken_out)| *has_taken_out).count();
    assert!(with_dependents >= 4, "only {with_dependents} cuts had to take a transaction out");
}
