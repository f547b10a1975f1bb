//! Follows one partition of `__remote_log_metadata`, and keeps its catalog.

use super::catalog::{ListChange, TierCatalog};
use super::records::TierRecord;
use super::waiter::{TopicNews, TopicWaiter};
use crate::outputs::TopicReadResult;
use base::{LeaderEpoch, Monotonic, Offset, SortedMap, TopicId};
use batch::{BatchView, Batches, InflateLimits, Walk, walk_records};
use std::time::Duration;

/// The pause after a read with records. It doubles with each read that brings none.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(20);
const POLL_PAUSE_MAX: Duration = Duration::from_secs(5);
const INFLATE_LIMITS: InflateLimits = InflateLimits { batch_bytes_max: 16 << 20, record_bytes_max: 16 << 20 };

#[derive(Debug, Default)]
pub(super) struct TopicReader {
    catalog: TierCatalog,
    /// For each topic, the leader epoch of the last batch that changed its catalog.
    last_epochs: SortedMap<TopicId, LeaderEpoch>,
    next: Offset,
    /// The catalog has once had every committed record.
    is_loaded: bool,
    read: Option<u64>,
    /// The read under way began before these came, so its result may lack their records.
    newcomers: Vec<TopicWaiter>,
    /// Each waits until `next` reaches its offset.
    waiting: Vec<(Offset, TopicWaiter)>,
    pause: Duration,
    read_at: Monotonic,
}

impl TopicReader {
    /// `None` while the partition loads.
    pub fn catalog(&self) -> Option<&TierCatalog> {
        self.is_loaded.then_some(&self.catalog)
    }

    pub fn last_epoch(&self, topic: TopicId) -> Option<LeaderEpoch> {
        self.last_epochs.get(&topic).copied()
    }

    /// The waiter is settled when the catalog has every record that is acknowledged by now.
    pub fn catch_up(&mut self, waiter: TopicWaiter) {
        self.newcomers.push(waiter);
    }

    /// Ends the pause, because the partition may have a new leader.
    pub fn hurry(&mut self) {
        self.pause = Duration::ZERO;
        self.read_at = Monotonic::ZERO;
    }

    /// When to call `begin`.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.read.is_none().then_some(if self.newcomers.is_empty() { self.read_at } else { Monotonic::ZERO })
    }

    /// Returns the offset to read.
    pub fn begin(&mut self, id: u64) -> Offset {
        self.read = Some(id);
        if !self.newcomers.is_empty() {
            self.pause = Duration::ZERO;
        }
        self.waiting.extend(self.newcomers.drain(..).map(|waiter| (Offset(i64::MAX), waiter)));
        self.next
    }

    pub fn awaits(&self, id: u64) -> bool {
        self.read == Some(id)
    }

    /// No pause is longer than `interval`.
    pub fn on_read(&mut self, result: TopicReadResult, interval: Duration, now: Monotonic, news: &mut Vec<TopicNews>) {
        self.read = None;
        self.pause = (2 * self.pause).min(interval).clamp(POLL_PAUSE_MIN, POLL_PAUSE_MAX);
        // Idle partitions are read at the same times, so that the processes wake seldom.
        self.read_at = Monotonic((now.0 + 1).next_multiple_of(self.pause.as_nanos() as u64));
        match result {
            TopicReadResult::Slice { batches, next, end } => {
                let before = self.next;
                match self.apply_batches(&batches, news) {
                    Ok(()) => self.next = self.next.max(next),
                    Err(error) => self.fail(error, news),
                }
                if self.next > before {
                    self.pause = Duration::ZERO;
                    self.read_at = if self.next < end { now } else { now + POLL_PAUSE_MIN };
                }
                self.settle(end, news);
            }
            TopicReadResult::OutOfRange { log_start } if log_start > self.next => {
                tracing::error!(
                    before = log_start.0,
                    "old records of __remote_log_metadata were deleted, so their segments cannot be read; give that \
                     topic unlimited retention, and run `pollux tier check`"
                );
                self.next = log_start;
            }
            TopicReadResult::OutOfRange { .. } if self.next > Offset::ZERO => {
                self.forget_records();
                news.push(TopicNews::Emptied);
            }
            TopicReadResult::OutOfRange { .. } => self.fail("its first offset is out of range".to_owned(), news),
            TopicReadResult::Failed(error) => self.fail(error, news),
        }
    }

    /// The waiters stay.
    pub fn forget_records(&mut self) {
        let mut newcomers = std::mem::take(&mut self.newcomers);
        newcomers.extend(self.waiting.iter().map(|(_, waiter)| *waiter));
        *self = TopicReader { newcomers, ..Default::default() };
    }

    fn settle(&mut self, end: Offset, news: &mut Vec<TopicNews>) {
        // A waiter keeps its first end, so that other writers cannot hold it up.
        self.waiting.iter_mut().for_each(|(until, _)| *until = end.min(*until));
        let settled: Vec<_> = self.waiting.extract_if(.., |(until, _)| *until <= self.next).collect();
        if !self.is_loaded && (self.next >= end || !settled.is_empty()) {
            self.is_loaded = true;
            let stored = self.catalog.partitions().filter(|(_, partition)| partition.has_objects());
            news.extend(stored.map(|(id, _)| TopicNews::Changed(id, ListChange::Same)));
        }
        news.extend(settled.into_iter().map(|(_, waiter)| TopicNews::Settled(waiter)));
    }

    fn fail(&mut self, error: String, news: &mut Vec<TopicNews>) {
        let ended = self.waiting.extract_if(.., |(_, waiter)| waiter.ends_at_failure());
        news.extend(ended.map(|(_, waiter)| TopicNews::Settled(waiter)));
        news.push(TopicNews::ReadFailed(error));
    }

    /// A damaged batch is read again and never skipped, because it may start a deletion.
    fn apply_batches(&mut self, batches: &[u8], news: &mut Vec<TopicNews>) -> Result<(), String> {
        for batch in Batches::new(batches) {
            let batch = batch.and_then(|batch| batch.check_crc().map(|()| batch));
            let batch = batch.map_err(|error| format!("the batch at offset {} is damaged: {error}", self.next))?;
            if !batch.is_control() {
                self.apply_records(&batch, news);
            }
            self.next = self.next.max(batch.next_offset());
        }
        Ok(())
    }

    fn apply_records(&mut self, batch: &BatchView<'_>, news: &mut Vec<TopicNews>) {
        let header = batch.header();
        let walked = walk_records(batch, INFLATE_LIMITS, |_, record| {
            if header.offset_at(record.offset_delta) >= self.next {
                news.extend(self.apply_value(record.value.unwrap_or_default(), header.partition_leader_epoch));
            }
            Walk::Continue
        });
        news.extend(walked.err().map(|error| TopicNews::Ignored { reason: Some(error.to_string()) }));
    }

    fn apply_value(&mut self, value: &[u8], epoch: LeaderEpoch) -> Option<TopicNews> {
        match TierRecord::decode(value).map(|record| record.partition().zip(self.catalog.apply(record))) {
            Ok(Some((partition, change))) => {
                self.last_epochs.insert(partition.topic, epoch);
                self.is_loaded.then_some(TopicNews::Changed(partition, change))
            }
            Ok(None) => Some(TopicNews::Ignored { reason: None }),
            Err(error) => Some(TopicNews::Ignored { reason: Some(error.to_string()) }),
        }
    }
}
