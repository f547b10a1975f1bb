//! Appends to one partition of `__remote_log_metadata`, one batch at a time. So its records keep their order.

use super::records::TierRecord;
use super::waiter::TopicWaiter;
use base::{Monotonic, WallMillis};
use batch::BatchBuilder;
use bytes::Bytes;
use std::collections::VecDeque;
use std::time::Duration;

/// A batch takes no further write once it has this size.
const BATCH_BYTES: usize = 16 << 10;
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct TopicWriter {
    queue: VecDeque<(TopicWaiter, Vec<TierRecord>)>,
    /// The id of the append under way, and how many writes from the front of the queue it has.
    append: Option<(u64, usize)>,
    pause: Duration,
    paused_until: Monotonic,
}

impl TopicWriter {
    pub fn push(&mut self, waiter: TopicWaiter, records: Vec<TierRecord>) {
        assert!(!records.is_empty(), "a batch has records");
        self.queue.push_back((waiter, records));
    }

    /// When to call `begin`.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        (self.append.is_none() && !self.queue.is_empty()).then_some(self.paused_until)
    }

    pub fn begin(&mut self, id: u64, now: WallMillis) -> Bytes {
        let mut batch = BatchBuilder::new();
        let mut writes = 0;
        while let Some((_, records)) = self.queue.get(writes).filter(|_| batch.size() < BATCH_BYTES) {
            for record in records {
                batch.append(now, None, Some(&record.encode()), &[]);
            }
            writes += 1;
        }
        self.append = Some((id, writes));
        batch.build().into()
    }

    pub fn awaits(&self, id: u64) -> bool {
        self.append.is_some_and(|(own, _)| own == id)
    }

    /// Returns the waiters whose records are committed.
    pub fn on_success(&mut self) -> Vec<TopicWaiter> {
        let (_, writes) = self.append.take().expect("an append is under way");
        self.pause = Duration::ZERO;
        self.queue.drain(..writes).map(|(waiter, _)| waiter).collect()
    }

    /// Returns the waiters whose records are given up. These may or may not be in the log.
    pub fn on_failure(&mut self, now: Monotonic) -> Vec<TopicWaiter> {
        self.append = None;
        self.pause = (2 * self.pause).clamp(PAUSE_MIN, PAUSE_MAX);
        self.paused_until = now + self.pause;
        let waiters = self.queue.iter().map(|(waiter, _)| *waiter);
        let given_up = waiters.filter(|waiter| !waiter.repeats_records()).collect();
        self.queue.retain(|(waiter, _)| waiter.repeats_records());
        given_up
    }
}
