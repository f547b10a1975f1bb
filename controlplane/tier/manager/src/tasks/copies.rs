//! The copies of this node: COPY_SEGMENT_STARTED, the objects, COPY_SEGMENT_FINISHED
//! (controlplane/tier/README.md rule 4).

use super::context::TierContext;
use super::copy_quota::CopyQuota;
use super::queue::TaskQueue;
use crate::metadata::records::{SegmentState, TierRecord};
use crate::metadata::waiter::WaitPurpose;
use base::{Monotonic, Now, PartitionId, Random, RepeatedEvents, SortedMap, Uuid};
use std::time::Duration;
use tier_link::{ControlToTier, CopyOrder, RemoteSegment, SegmentId};

struct RunningCopy {
    order: Box<CopyOrder>,
    /// `None` until its first record is read back.
    task: Option<u64>,
    is_cancelled: bool,
}

/// A partition is in at most one of the three maps.
pub(crate) struct Copies {
    waiting: SortedMap<PartitionId, Box<CopyOrder>>,
    /// These use the budget.
    running: SortedMap<PartitionId, RunningCopy>,
    /// These wait for their last record.
    finishing: SortedMap<PartitionId, SegmentId>,
    queue: TaskQueue,
    quota: CopyQuota,
    throttled_since: Option<Monotonic>,
    throttled: Duration,
    random: Random,
    failures: RepeatedEvents,
    /// The error of the last copy, if that has failed.
    last_error: Option<(PartitionId, String)>,
}

impl Copies {
    pub fn new(random: Random) -> Copies {
        Copies {
            waiting: SortedMap::new(),
            running: SortedMap::new(),
            finishing: SortedMap::new(),
            queue: TaskQueue::default(),
            quota: CopyQuota::default(),
            throttled_since: None,
            throttled: Duration::ZERO,
            random,
            failures: RepeatedEvents::default(),
            last_error: None,
        }
    }

    /// Replaces what the partition waits to copy. It keeps its place in the queue.
    pub fn want(&mut self, partition: PartitionId, order: Option<CopyOrder>, now: Monotonic) {
        match order {
            _ if self.under_way(partition).is_some() => {}
            Some(order) => {
                self.waiting.insert(partition, Box::new(order));
                self.queue.push(partition, now);
            }
            None => self.withdraw(partition),
        }
    }

    pub fn cancel(&mut self, partition: PartitionId, context: &mut TierContext) {
        self.withdraw(partition);
        let Some(copy) = self.running.get_mut(&partition).filter(|copy| !copy.is_cancelled) else { return };
        copy.is_cancelled = true;
        match copy.task {
            Some(task) => context.out.tell_process(ControlToTier::Cancel { task }),
            None => drop(self.running.remove(&partition)),
        }
    }

    pub fn under_way(&self, partition: PartitionId) -> Option<SegmentId> {
        self.running.get(&partition).map(|copy| copy.order.segment.id).or(self.finishing.get(&partition).copied())
    }

    pub fn advance(&mut self, context: &mut TierContext, now: Now) {
        while self.next_deadline(context).is_some_and(|at| at <= now.monotonic)
            && let Some(partition) = self.queue.pop_due(&context.settings, now.monotonic)
        {
            let mut order = self.waiting.remove(&partition).expect("each partition in the queue has an order");
            let id = SegmentId(Uuid::random(&mut self.random));
            order.segment.id = id;
            order.segment.broker = context.node;
            order.segment.copied_at = now.wall.0;
            self.quota.charge(order.segment.bytes, context.settings.copy_quota, now.monotonic);
            context.topic.write(
                partition,
                WaitPurpose::CopyStart(id),
                vec![TierRecord::Segment(order.segment.clone())],
            );
            self.running.insert(partition, RunningCopy { order, task: None, is_cancelled: false });
        }
        let is_throttled = !self.waiting.is_empty() && self.quota.free_at(context.settings.copy_quota) > now.monotonic;
        self.throttled += now.monotonic.since(self.throttled_since.unwrap_or(now.monotonic));
        self.throttled_since = is_throttled.then_some(now.monotonic);
    }

    pub fn next_deadline(&self, context: &TierContext) -> Option<Monotonic> {
        let has_room = context.is_process_connected && self.running.len() < context.settings.copies as usize;
        Some(self.queue.next_time().filter(|_| has_room)?.max(self.quota.free_at(context.settings.copy_quota)))
    }

    pub fn on_start_settled(&mut self, partition: PartitionId, id: SegmentId, context: &mut TierContext, now: Now) {
        let Some(copy) = self.running.get_mut(&partition).filter(|copy| copy.order.segment.id == id) else { return };
        let state = context.topic.catalog(partition).and_then(|catalog| catalog.state(id));
        if state != Some(SegmentState::CopyStarted) || !context.is_process_connected {
            self.running.remove(&partition);
            return self.queue.postpone(partition, &context.settings, now.monotonic);
        }
        let task = context.out.next_id();
        copy.task = Some(task);
        context.counts.add(partition.topic, |counters| counters.copies += 1);
        context.out.tell_process(ControlToTier::Copy { task, order: copy.order.clone() });
    }

    /// Returns the segment if the task was a copy.
    pub fn on_done(
        &mut self,
        task: u64,
        result: &Result<(), String>,
        context: &mut TierContext,
        now: Now,
    ) -> Option<RemoteSegment> {
        let (partition, copy) = self.running.extract_if(.., |_, copy| copy.task == Some(task)).next()?;
        let segment = &copy.order.segment;
        match result {
            _ if copy.is_cancelled => {}
            Ok(()) => {
                tracing::debug!(%partition, base = segment.base.0, end = segment.end.0, "copied a segment");
                self.last_error = None;
                self.queue.on_success(partition);
                self.finishing.insert(partition, segment.id);
                context.counts.add(partition.topic, |counters| counters.copied_bytes += u64::from(segment.bytes));
                let record = context.update(segment, SegmentState::CopyFinished, now);
                context.topic.write(partition, WaitPurpose::CopyFinish, vec![record]);
            }
            Err(error) => {
                self.last_error = Some((partition, error.clone()));
                self.queue.on_failure(partition, &context.settings, now.monotonic);
                context.counts.add(partition.topic, |counters| counters.copy_errors += 1);
                if self.failures.begins(now.monotonic, ()) {
                    tracing::warn!(
                        topic = segment.topic_name,
                        partition = partition.index.0,
                        base = segment.base.0,
                        error,
                        "a segment was not copied to the store; the node keeps it and tries again"
                    );
                }
            }
        }
        Some(copy.order.segment)
    }

    pub fn on_finish_settled(&mut self, partition: PartitionId) {
        self.finishing.remove(&partition);
    }

    /// What the tier process has not answered yet.
    pub fn tasks(&self) -> impl Iterator<Item = u64> {
        self.running.values().filter_map(|copy| copy.task)
    }

    /// Why the last copy has failed, as long as its partition wants another try.
    pub fn failure(&self) -> Option<&str> {
        let (partition, error) = self.last_error.as_ref()?;
        (self.waiting.contains_key(partition) || self.running.contains_key(partition)).then_some(error)
    }

    pub fn throttled(&self) -> Duration {
        self.throttled
    }

    fn withdraw(&mut self, partition: PartitionId) {
        self.waiting.remove(&partition);
        self.queue.forget(partition);
    }
}
