//! The calls to the data plane. Each replica has at most one under way.
//!
//! A fast producer can fill a namespace within Kafka's task interval of 30 s. So that interval is only the longest
//! pause between two surveys. The pauses grow with the number of replicas, which limits the surveys of a node.

use crate::outputs::Outbox;
use crate::schedule::PartitionSchedule;
use base::{LeaderEpoch, Monotonic, PartitionId, SortedMap};
use link::{TierCall, TierStep};
use std::time::Duration;

const CALLS_MAX: usize = 64;
/// The pause for a log that grows, and its part for each replica of the node: at most 500 surveys a second.
const BUSY_PAUSE_MIN: Duration = Duration::from_millis(100);
const BUSY_PAUSE_PER_REPLICA: Duration = Duration::from_millis(2);
/// The pause for any other log is so many times longer.
const IDLE_FACTOR: u32 = 20;

#[derive(Debug, Default)]
pub(crate) struct Surveys {
    schedule: PartitionSchedule,
    /// The calls without an answer, and the id of the one that counts for each replica.
    calls: SortedMap<u64, (PartitionId, TierStep)>,
    current: SortedMap<PartitionId, u64>,
}

impl Surveys {
    /// The answer to a call under way leads to a new decision anyway.
    pub fn wake(&mut self, partition: PartitionId, now: Monotonic) {
        if !self.current.contains_key(&partition) {
            self.schedule.insert(partition, now);
        }
    }

    pub fn pause(&mut self, partition: PartitionId, is_busy: bool, interval: Duration, now: Monotonic) {
        let busy = (BUSY_PAUSE_PER_REPLICA * self.schedule.count() as u32).max(BUSY_PAUSE_MIN);
        let pause = if is_busy { busy } else { IDLE_FACTOR * busy };
        self.schedule.insert(partition, now + pause.min(interval));
    }

    /// The answer to a call under way is dropped.
    pub fn forget(&mut self, partition: PartitionId) {
        self.schedule.remove(partition);
        self.current.remove(&partition);
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.schedule.next_time().filter(|_| self.calls.len() < CALLS_MAX)
    }

    pub fn pop_due(&mut self, now: Monotonic) -> Option<PartitionId> {
        self.next_deadline().and_then(|_| self.schedule.pop_due(now))
    }

    pub fn call(&mut self, partition: PartitionId, leader_epoch: LeaderEpoch, step: TierStep, out: &mut Outbox) {
        let id = out.next_id();
        self.calls.insert(id, (partition, step.clone()));
        let earlier = self.current.insert(partition, id);
        debug_assert_eq!(earlier, None);
        out.outputs.calls.push(TierCall { id, partition, leader_epoch, step });
    }

    /// Returns what was asked, if the answer still counts.
    pub fn on_answer(&mut self, id: u64) -> Option<(PartitionId, TierStep)> {
        let (partition, step) =
            self.calls.remove(&id).filter(|(partition, _)| self.current.get(partition) == Some(&id))?;
        self.current.remove(&partition);
        Some((partition, step))
    }

    pub fn on_link_lost(&mut self, now: Monotonic) {
        self.calls.clear();
        std::mem::take(&mut self.current).into_keys().for_each(|partition| self.wake(partition, now));
    }
}
