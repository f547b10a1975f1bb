//! Tells the owner of the store what is durable, and carries out all other effects of durable commits. Under
//! `Durability::Cache`, flushes from time to time, and earlier where a topic sets `flush.messages` or `flush.ms`
//! (nvme/README.md#commit-policy).

use crate::api::{LogEvent, LogSlot};
use crate::config::LogConfig;
use crate::device::device_requests::Purpose;
use crate::journal::commit_effects::CommitEffect;
use crate::journal::commits::Appends;
use crate::partition_table::PartitionTable;
use crate::resources::Resources;
use base::{BLOCK_SIZE, Durability, Monotonic, Now};
use nvme_plan::Class;
use std::collections::VecDeque;
use std::time::Duration;

const FLUSH_INTERVAL_MIN: Duration = Duration::from_millis(1);

// The interval of the flushes hardly affects the latency of small requests. With large batches, a longer one gains no
// throughput, and each flush then keeps the device from other work for hundreds of milliseconds.
#[derive(Default)]
pub struct Acknowledgements {
    /// The store flushes from time to time, because commits are not flushed by themselves.
    flushes: bool,
    /// The shortest `flush.ms` of a partition, or the store's own interval.
    flush_interval: Duration,
    last_flush: Monotonic,
    /// Each flush also writes the shared blocks of all other cores. So several cores flush at the same moments.
    is_aligned: bool,
    /// When the first commit since the last flush was complete.
    unflushed_since: Option<Monotonic>,
    /// The store flushes, and some partition has had a `flush.messages`.
    counts_records: bool,
    /// An append waits for a flush.
    is_flush_wanted: bool,
    /// Appends that reached their topic's `flush.messages`, and later ones of the same partitions, with the sequence of
    /// their commit. They are acknowledged when they are flushed, as in Kafka. So are the log starts of tiered logs.
    held: VecDeque<(u64, CommitEffect)>,
}

impl Acknowledgements {
    pub fn new(durability: Durability, flush_interval: Duration, cores: u16) -> Acknowledgements {
        Acknowledgements {
            flushes: durability == Durability::Cache,
            flush_interval,
            is_aligned: cores > 1,
            ..Acknowledgements::default()
        }
    }

    /// Takes a partition's `flush.ms` and `flush.messages` into account.
    pub fn note_config(&mut self, config: &LogConfig) {
        let interval = self.flush_interval;
        self.flush_interval = config.flush_age.map_or(interval, |age| interval.min(age.max(FLUSH_INTERVAL_MIN)));
        self.counts_records |= self.flushes && config.flush_messages.is_some();
    }

    /// Carries out the effects of the commits that are durable, after one was completed. A commit is durable when all
    /// commits before it are, too.
    pub fn on_commit(&mut self, now: Now, resources: &mut Resources) {
        while let Some(mut commit) = resources.journal.commits_mut().next_durable(now) {
            let took = now.monotonic.since(commit.submitted);
            if let Some(share) = resources.requests.share().filter(|_| commit.appends == Appends::Clients) {
                share.on_commit(now.monotonic, commit.submitted, commit.bytes);
            }
            let shared = usize::from(commit.joins) * BLOCK_SIZE;
            resources.events.push(LogEvent::Committed { bytes: commit.bytes - shared, shared, took });
            for effect in commit.effects.drain(..) {
                if self.has_to_wait(&effect, &mut resources.partitions) {
                    self.held.push_back((commit.sequence, effect));
                } else {
                    carry_out(effect, resources);
                }
            }
            resources.journal.commits_mut().reuse_effects(commit.effects);
        }
        self.unflushed_since.get_or_insert(now.monotonic);
        resources.backpressure.on_freed();
    }

    /// Returns whether the effect of a complete commit has to wait for a flush.
    fn has_to_wait(&mut self, effect: &CommitEffect, partitions: &mut PartitionTable) -> bool {
        let slot = match effect {
            CommitEffect::Appended { slot, .. } => slot,
            CommitEffect::LogStartMoved { slot, .. } if self.flushes => return self.holds_log_start(*slot, partitions),
            _ => return false,
        };
        if !self.counts_records {
            return false;
        }
        let is_same = |held: &CommitEffect| matches!(held, CommitEffect::Appended { slot: other, .. } if other == slot);
        let Some(partition) = partitions.get_mut(*slot) else { return false };
        let waits = partition.takes_flush() || self.held.iter().any(|(_, held)| is_same(held));
        self.is_flush_wanted |= waits;
        waits
    }

    /// The objects before a tiered log's start get deleted, so no power cut may bring an earlier start back.
    #[cold]
    fn holds_log_start(&mut self, slot: LogSlot, partitions: &PartitionTable) -> bool {
        let is_same =
            |held: &CommitEffect| matches!(held, CommitEffect::LogStartMoved { slot: other, .. } if *other == slot);
        let is_tiered = partitions.get(slot).is_some_and(|log| log.config().tiering.is_on());
        let waits = is_tiered || self.held.iter().any(|(_, held)| is_same(held));
        self.is_flush_wanted |= waits;
        waits
    }

    /// A periodic flush up to this commit is complete. Carries out the effects that waited for it.
    pub fn on_flush(&mut self, sequence: u64, resources: &mut Resources) {
        assert!(sequence <= resources.journal.commits().flushed(), "held effects wait until their commit is flushed");
        resources.page_cache.on_flushed(&mut resources.requests);
        while let Some(effect) = self.release(sequence) {
            carry_out(effect, resources);
        }
    }

    /// Returns the next effect whose commit is flushed.
    fn release(&mut self, flushed: u64) -> Option<CommitEffect> {
        self.held.pop_front_if(|(sequence, _)| *sequence <= flushed).map(|(_, effect)| effect)
    }

    /// The next flush does not wait for its interval.
    pub fn want_flush(&mut self) {
        self.is_flush_wanted = self.flushes;
    }

    /// Returns whether an effect waits for a flush.
    pub fn any_waits(&self) -> bool {
        !self.held.is_empty()
    }

    /// Begins a flush when it is due.
    pub fn poll(&mut self, now: Now, resources: &mut Resources) {
        if self.next_flush(resources).is_none_or(|due| due > now.monotonic) {
            return;
        }
        let Resources { journal, requests, page_cache, backpressure, .. } = resources;
        let Some(sequence) = journal.prepare_flush() else { return };
        (self.is_flush_wanted, self.last_flush) = (false, now.monotonic);
        self.unflushed_since = None;
        requests.flush(now, Class::Background, Purpose::PeriodicFlush { sequence });
        page_cache.on_flush_begun();
        backpressure.on_freed();
    }

    /// When `poll` has something to do though no request completes.
    #[inline]
    pub fn next_deadline(&self, resources: &Resources) -> Option<Monotonic> {
        self.next_flush(resources).filter(|_| !resources.journal.commits().is_rewriting())
    }

    fn next_flush(&self, resources: &Resources) -> Option<Monotonic> {
        if !self.flushes || resources.page_cache.is_flushing() {
            return None;
        }
        if resources.page_cache.is_full() {
            return Some(Monotonic::ZERO);
        }
        let commits = resources.journal.commits();
        let is_needed = commits.durable() > commits.flushed();
        is_needed.then(|| if self.is_flush_wanted { Monotonic::ZERO } else { self.next_periodic_flush() })
    }

    fn next_periodic_flush(&self) -> Monotonic {
        let interval = self.flush_interval.as_nanos() as u64;
        let aligned = |since: Monotonic| (since.0 + 1).checked_next_multiple_of(interval).map(Monotonic);
        self.unflushed_since
            .filter(|_| self.is_aligned)
            .and_then(aligned)
            .unwrap_or(self.last_flush + self.flush_interval)
    }
}

#[inline(always)]
fn carry_out(effect: CommitEffect, resources: &mut Resources) {
    let Resources { partitions, space, journal, events, requests, .. } = resources;
    match effect {
        CommitEffect::Appended { slot, version, up_to } => {
            let partition = partitions.get_mut(slot);
            if let Some(up_to) = partition.and_then(|partition| partition.on_append_durable(version, up_to)) {
                match events.last_mut() {
                    // For several appends of a partition, the last event is enough.
                    Some(LogEvent::Durable { slot: other, up_to: before }) if *other == slot => *before = up_to,
                    _ => events.push(LogEvent::Durable { slot, up_to }),
                }
            }
        }
        CommitEffect::Truncated { slot, version } => {
            requests.clearing_work().note_copies();
            if let Some(partition) = partitions.get_mut(slot) {
                partition.on_truncation_durable(version);
            }
        }
        CommitEffect::LogStartMoved { slot, to } => {
            if let Some(partition) = partitions.get_mut(slot) {
                partition.on_log_start_durable(to);
            }
            events.push(LogEvent::LogStartMoved { slot, to });
        }
        CommitEffect::Cleaned { slot } => {
            if let Some(partition) = partitions.get_mut(slot) {
                partition.parts_mut().on_step_durable();
            }
        }
        CommitEffect::ExtentsFreed { extents } => {
            if extents.iter().any(|freed| freed.tenancy.is_some()) {
                requests.clearing_work().note_copies();
            }
            space.quarantine_mut().add(journal.commits().durable(), extents);
        }
        CommitEffect::Event(event) => events.push(event),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::Partition;
    use base::{Offset, PartitionId, ShardId};
    use nvme_format::record::Version;

    #[test]
    fn several_cores_flush_at_the_same_moments() {
        let at = |millis| Monotonic::ZERO + Duration::from_millis(millis);
        let due = |cores, commit| {
            let mut flushes = Acknowledgements::new(Durability::Cache, Duration::from_millis(20), cores);
            flushes.last_flush = at(7);
            flushes.unflushed_since = Some(at(commit));
            flushes.next_periodic_flush()
        };
        assert_eq!([due(1, 45), due(2, 45), due(2, 59)], [at(27), at(60), at(60)]);
    }

    #[test]
    fn appends_behind_one_that_waits_for_a_flush_wait_too() {
        let mut partitions = PartitionTable::default();
        let mut slots = [1, 2].map(|index| {
            let mut id = PartitionId::default();
            id.index.0 = index;
            let mut partition = Partition::new(id, ShardId(0), Version(1), 0);
            let flush_messages = (index == 1).then_some(0);
            partition.configure(LogConfig { flush_messages, ..LogConfig::default() });
            partitions.insert(partition)
        });
        slots.sort();
        let append = |slot: LogSlot| CommitEffect::Appended { slot, version: Version(1), up_to: Offset(1) };
        let mut flush = Acknowledgements::new(Durability::Cache, Duration::from_millis(20), 1);
        let counting = LogConfig { flush_messages: Some(0), ..LogConfig::default() };
        flush.note_config(&counting);
        assert!(flush.has_to_wait(&append(slots[0]), &mut partitions));
        flush.held.push_back((7, append(slots[0])));
        partitions.get_mut(slots[0]).expect("open").configure(LogConfig::default());
        assert!(flush.has_to_wait(&append(slots[0]), &mut partitions), "it is behind the first");
        assert!(!flush.has_to_wait(&append(slots[1]), &mut partitions));
        assert!(flush.release(6).is_none() && flush.release(7).is_some() && !flush.any_waits());
        let mut other = Acknowledgements::new(Durability::Flush, Duration::ZERO, 1);
        other.note_config(&counting);
        partitions.get_mut(slots[0]).expect("open").configure(counting);
        assert!(!other.has_to_wait(&append(slots[0]), &mut partitions));
    }
}
