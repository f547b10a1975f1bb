//! Random inputs with failed writes and elections. A confirmed record never comes again, and no record is left out.

use crate::queue::*;
use base::{Random, SortedMap, SortedSet};
use handoff::AcknowledgeKind::*;
use std::ops::Range;
use wire::ErrorCode;

struct Run {
    queue: Queue,
    random: Random,
    held: Vec<(u32, Range<i64>)>,
    /// By member: the offsets that the acknowledgement under way would finish.
    unconfirmed: SortedMap<u32, Range<i64>>,
    confirmed: SortedSet<i64>,
    /// Offsets that a consumer has accepted or rejected, or has got for the last time.
    may_be_finished: SortedSet<i64>,
}

impl Run {
    fn below(&mut self, bound: i64) -> i64 {
        (self.random.next_u64() % bound as u64) as i64
    }

    fn step(&mut self) {
        let member = NEWCOMER - self.below(4) as u32;
        let number = 1 + self.below(9);
        match self.below(40) {
            0..4 => self.queue.append(number, true),
            4 => self.queue.append(number, false),
            5 if self.queue.log.batches.len() > 10 => {
                _ = self.queue.log.batches.remove(self.queue.log.batches.len() - 1 - number as usize)
            }
            6 => self.queue.log.start = self.queue.log.end.min(self.queue.log.start + number),
            7 => self.queue.elect(),
            8 => self.queue.disconnect(member),
            9 | 10 => self.queue.pass(LOCK / number as u32),
            11 => {
                _ = self
                    .queue
                    .fail_next(ErrorCode::NotCoordinator)
                    .filter(|_| number > 4)
                    .map(|task| self.queue.carry_out(task))
            }
            12..20 => self.fetch(member, number as u32),
            20..30 if !self.unconfirmed.contains_key(&member) => self.acknowledge(member, number),
            _ => _ = self.queue.answer_next(),
        }
        for (member, result) in self.queue.confirmations() {
            assert_ne!(result, Err(handoff::ShareError::Fenced), "nobody else changes the stored state");
            let offsets = self.unconfirmed.remove(&member).expect("one outcome for each command");
            self.confirmed.extend(offsets.filter(|_| result.is_ok()));
        }
    }

    fn fetch(&mut self, member: u32, records_max: u32) {
        self.queue.limits.is_exact = self.below(2) == 0;
        self.queue.limits.batch_size = self.below(8) as u32;
        let consumer = self.queue.watch(member, 1);
        let mut records = 0;
        for (first, last, count) in self.queue.acquire(consumer, records_max) {
            assert!(count <= self.queue.settings.delivery_limit);
            assert!((first..=last).all(|offset| self.is_record(offset) && !self.confirmed.contains(&offset)));
            self.may_be_finished.extend((first..=last).filter(|_| count == self.queue.settings.delivery_limit));
            self.held.push((member, first..last + 1));
            records += last + 1 - first;
        }
        assert!(!self.queue.limits.is_exact || records <= records_max.into());
    }

    fn acknowledge(&mut self, member: u32, most: i64) {
        let kind = [Accept, Accept, Reject, Release, Release, Renew][self.below(6) as usize];
        let Some((_, held)) = self.held.iter_mut().rfind(|(holder, held)| *holder == member && !held.is_empty()) else {
            return;
        };
        let offsets = held.start.max(held.end - most)..held.end;
        held.end = offsets.start;
        self.queue.send(member, &[(offsets.clone(), kind)]);
        let finished = if matches!(kind, Accept | Reject) { offsets } else { 0..0 };
        self.may_be_finished.extend(finished.clone());
        self.unconfirmed.insert(member, finished);
    }

    fn is_record(&self, offset: i64) -> bool {
        let log = &self.queue.log;
        offset >= log.start && log.batches.iter().any(|batch| batch.is_deliverable && batch.offsets.contains(&offset))
    }

    fn drain(&mut self) {
        self.queue.answer_all();
        self.queue.pass(LOCK);
        loop {
            let deliveries = self.queue.fetch(9, 100);
            if deliveries.is_empty() {
                return;
            }
            for (first, last, _) in deliveries {
                assert_eq!(self.confirmed.range(first..=last).next(), None);
                self.queue.acknowledge(9, first..last + 1, Accept).unwrap();
                self.may_be_finished.extend(first..=last);
            }
        }
    }
}

#[test]
fn no_confirmed_record_comes_again_and_none_is_left_out() {
    let mut confirmed = 0;
    for seed in 0..100 {
        let mut run = Run {
            queue: Queue::of(&[]),
            random: Random::from_seed(seed),
            held: Vec::new(),
            unconfirmed: SortedMap::new(),
            confirmed: SortedSet::new(),
            may_be_finished: SortedSet::new(),
        };
        run.queue.settings.record_locks_max = 5 + run.below(60) as u32;
        run.queue.settings.delivery_limit = 2 + run.below(5) as i16;
        run.queue.settings.has_dead_letters = seed % 2 == 0;
        (0..600).for_each(|_| run.step());
        run.drain();
        let left_out =
            (0..run.queue.log.end).find(|offset| run.is_record(*offset) && !run.may_be_finished.contains(offset));
        assert_eq!(left_out, None, "seed {seed}");
        confirmed += run.confirmed.len();
    }
    assert!(confirmed > 3000, "{confirmed}");
}
