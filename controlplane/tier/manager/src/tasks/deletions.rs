//! The deletions of this node: DELETE_SEGMENT_STARTED, the objects, DELETE_SEGMENT_FINISHED
//! (controlplane/tier/README.md rule 4).
//!
//! The first record needs neither the store nor the budget. The second step takes any segment with that record, so it
//! also finishes what an earlier leader has begun.

use super::context::TierContext;
use super::queue::TaskQueue;
use crate::metadata::catalog::PartitionCatalog;
use crate::metadata::records::SegmentState;
use crate::metadata::segment_list::{ListedSegment, SegmentKey};
use crate::metadata::waiter::WaitPurpose;
use base::{Monotonic, Now, PartitionId, RepeatedEvents, SortedMap, SortedSet};
use tier_link::{ControlToTier, RemoteSegment, SegmentId};

/// The most deletions that one decision starts.
const STARTS_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct Deletions {
    /// These wait for their first records.
    starting: SortedSet<PartitionId>,
    /// By task. These use the budget.
    running: SortedMap<u64, RemoteSegment>,
    /// These have a running task, or wait for its last record.
    busy: SortedSet<PartitionId>,
    /// The next attempt takes another segment, so that one protected object keeps no others.
    last_failed: SortedMap<PartitionId, SegmentKey>,
    queue: TaskQueue,
    failures: RepeatedEvents,
}

/// The first of these segments, without the one that this node is still writing.
pub(crate) fn first_to_delete<'a>(
    catalog: &PartitionCatalog,
    segments: impl Iterator<Item = &'a ListedSegment>,
    own_copy: Option<SegmentId>,
) -> Vec<RemoteSegment> {
    segments.filter(|it| Some(it.id) != own_copy).take(STARTS_MAX).map(|it| catalog.to_remote(it)).collect()
}

impl Deletions {
    /// The catalog may list segments as finished that this node has given up.
    pub fn is_starting(&self, partition: PartitionId) -> bool {
        self.starting.contains(&partition)
    }

    /// Starts the deletion of these segments, and goes on with those of the partition that have started before.
    pub fn want(&mut self, partition: PartitionId, segments: &[RemoteSegment], context: &mut TierContext, now: Now) {
        if !segments.is_empty() && self.starting.insert(partition) {
            let records = segments.iter().map(|it| context.update(it, SegmentState::DeleteStarted, now)).collect();
            context.topic.write(partition, WaitPurpose::DeletionStart, records);
        }
        if !self.busy.contains(&partition) && self.next_segment(partition, context).is_some() {
            self.queue.push(partition, now.monotonic);
        }
    }

    /// A running task goes on, because any node may finish a deletion.
    pub fn withdraw(&mut self, partition: PartitionId) {
        self.queue.forget(partition);
        self.last_failed.remove(&partition);
    }

    pub fn advance(&mut self, context: &mut TierContext, now: Monotonic) {
        while self.next_deadline(context).is_some()
            && let Some(partition) = self.queue.pop_due(&context.settings, now)
        {
            let Some(segment) = self.next_segment(partition, context) else {
                self.withdraw(partition);
                continue;
            };
            let task = context.out.next_id();
            context.counts.add(partition.topic, |counters| counters.deletions += 1);
            context.out.tell_process(ControlToTier::Delete { task, segment: Box::new(segment.clone()) });
            self.running.insert(task, segment);
            self.busy.insert(partition);
        }
    }

    pub fn next_deadline(&self, context: &TierContext) -> Option<Monotonic> {
        let has_room = context.is_process_connected && self.running.len() < context.settings.deletions as usize;
        self.queue.next_time().filter(|_| has_room)
    }

    pub fn on_start_settled(&mut self, partition: PartitionId) {
        self.starting.remove(&partition);
    }

    /// Returns the partition if the task was a deletion.
    pub fn on_done(
        &mut self,
        task: u64,
        result: &Result<(), String>,
        context: &mut TierContext,
        now: Now,
    ) -> Option<PartitionId> {
        let segment = self.running.remove(&task)?;
        let partition = segment.partition;
        let Err(error) = result else {
            tracing::debug!(%partition, base = segment.base.0, end = segment.end.0, "deleted a remote segment");
            self.queue.on_success(partition);
            let record = context.update(&segment, SegmentState::DeleteFinished, now);
            context.topic.write(partition, WaitPurpose::DeletionFinish, vec![record]);
            return Some(partition);
        };
        self.busy.remove(&partition);
        self.last_failed.insert(partition, SegmentKey { end: segment.end, id: segment.id });
        self.queue.on_failure(partition, &context.settings, now.monotonic);
        context.counts.add(partition.topic, |counters| counters.deletion_errors += 1);
        if self.failures.begins(now.monotonic, ()) {
            let topic = segment.topic_name;
            tracing::warn!(topic, error, "a segment was not deleted from the store; the node tries again");
        }
        Some(partition)
    }

    pub fn on_finish_settled(&mut self, partition: PartitionId) {
        self.busy.remove(&partition);
    }

    /// What the tier process has not answered yet.
    pub fn tasks(&self) -> impl Iterator<Item = u64> {
        self.running.keys().copied()
    }

    fn next_segment(&self, partition: PartitionId, context: &TierContext) -> Option<RemoteSegment> {
        let catalog = context.topic.catalog(partition)?;
        let later = catalog.deleting().after(self.last_failed.get(&partition).copied());
        later.chain(catalog.deleting().iter()).next().map(|segment| catalog.to_remote(segment))
    }
}
