//! The copies in tiered storage. Each record that a replica has given up locally must be in a finished copy, under the
//! same leader epoch, until some replica's log start has passed it.

use base::{LeaderEpoch, NodeId, Offset, PartitionId, SortedMap, SortedSet, TopicId};
use std::ops::Range;
use tier_link::{ControlToTier, RemoteSegment, SegmentId, TierToControl};
use workloads::{Checked, Situations, Violation};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TierTask {
    Copy,
    Deletion,
}

type EpochRange = (LeaderEpoch, Range<Offset>);

/// The offsets of each epoch before `end`.
fn epoch_ranges(starts: impl Iterator<Item = (LeaderEpoch, Offset)>, end: Offset) -> Vec<EpochRange> {
    let starts: Vec<_> = starts.filter(|(_, start)| *start < end).collect();
    let ends = starts.iter().skip(1).map(|(_, start)| *start).chain([end]);
    starts.iter().zip(ends).map(|((epoch, start), end)| (*epoch, *start..end)).collect()
}

#[derive(Debug, Default)]
struct CopiedLog {
    highest_log_start: Offset,
    /// The latest epoch of a committed record at a log start. If a replica has an older epoch after that offset, an
    /// unclean election has replaced those records.
    first_epoch: Option<LeaderEpoch>,
    finished: SortedMap<SegmentId, Vec<EpochRange>>,
    /// What each replica has only in the store.
    needed: SortedMap<NodeId, Vec<EpochRange>>,
}

impl CopiedLog {
    fn first_missing(&self, needed: &[EpochRange]) -> Option<Offset> {
        needed.iter().filter(|(epoch, _)| Some(*epoch) >= self.first_epoch).find_map(|(epoch, offsets)| {
            let mut at = offsets.start.max(self.highest_log_start);
            while at < offsets.end {
                match self.finished.values().flatten().find(|(own, range)| own == epoch && range.contains(&at)) {
                    Some((_, range)) => at = range.end,
                    None => return Some(at),
                }
            }
            None
        })
    }
}

#[derive(Debug, Default)]
pub struct Copies {
    logs: SortedMap<PartitionId, CopiedLog>,
    tasks: SortedMap<(NodeId, u64), (TierTask, RemoteSegment)>,
    /// A deposed leader may finish a copy after its successor has ordered the deletion.
    deleted: SortedSet<SegmentId>,
    given_up: SortedSet<TopicId>,
    situations: Situations,
}

impl Copies {
    pub fn situations(&self) -> &Situations {
        &self.situations
    }

    /// The operator will delete this topic or its remote records, so its copies may go at any time.
    pub fn give_up(&mut self, topic: TopicId) {
        self.given_up.insert(topic);
    }

    pub fn node_with(&self, task: TierTask) -> Option<NodeId> {
        self.tasks.iter().find(|(_, (kind, _))| *kind == task).map(|((node, _), _)| *node)
    }

    /// Returns the first offset that is neither in this log nor in a copy.
    pub fn on_log(&mut self, node: NodeId, log: &nvme_log::Partition) -> Option<Offset> {
        let copied = self.logs.entry(log.id()).or_default();
        copied.highest_log_start = copied.highest_log_start.max(log.log_start());
        if log.high_watermark() > log.log_start() {
            copied.first_epoch = copied.first_epoch.max(log.epochs().epoch_at(log.log_start()));
        }
        if log.local_start() <= log.log_start() || self.given_up.contains(&log.id().topic) {
            copied.needed.remove(&node);
            return None;
        }
        let starts = log.epochs().starts().iter().map(|start| (start.epoch, start.offset));
        let needed = epoch_ranges(starts, log.local_start());
        if copied.needed.get(&node) == Some(&needed) {
            return None;
        }
        self.situations.count("changes of a replica's remote range");
        let missing = copied.first_missing(&needed);
        copied.needed.insert(node, needed);
        missing
    }

    pub fn on_order(&mut self, node: NodeId, order: &ControlToTier) -> Checked<()> {
        match order {
            ControlToTier::Copy { task, order } => {
                self.tasks.insert((node, *task), (TierTask::Copy, order.segment.clone()));
            }
            ControlToTier::Delete { task, segment } => {
                self.tasks.insert((node, *task), (TierTask::Deletion, (**segment).clone()));
                self.on_deletion(segment)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn on_deletion(&mut self, segment: &RemoteSegment) -> Checked<()> {
        let copied = self.logs.entry(segment.partition).or_default();
        let is_first_try = self.deleted.insert(segment.id);
        let was_finished = copied.finished.remove(&segment.id).is_some();
        self.situations.count_if(is_first_try && !was_finished, "unfinished copies deleted");
        let missing = copied.needed.iter().find_map(|(node, needed)| Some((node, copied.first_missing(needed)?)));
        match missing.filter(|_| !self.given_up.contains(&segment.partition.topic)) {
            Some((node, offset)) => {
                Err(Violation(format!("node {node} needs offset {offset} of a copy that is deleted: {segment:?}")))
            }
            None => Ok(()),
        }
    }

    pub fn on_answer(&mut self, node: NodeId, answer: &TierToControl) {
        let TierToControl::Done { task, result } = answer else { return };
        let Some((kind, segment)) = self.tasks.remove(&(node, *task)) else { return };
        self.situations.count(match (kind, result) {
            (TierTask::Copy, Ok(())) => "copies that finished",
            (TierTask::Copy, Err(_)) => "copies that failed",
            (TierTask::Deletion, Ok(())) => "deletions that finished",
            (TierTask::Deletion, Err(_)) => "deletions that failed",
        });
        if kind == TierTask::Copy && result.is_ok() && !self.deleted.contains(&segment.id) {
            let finished = &mut self.logs.entry(segment.partition).or_default().finished;
            let overlaps = finished.values().flatten().any(|(_, range)| range.contains(&segment.base));
            self.situations.count_if(overlaps, "copies that overlap another");
            let starts = segment.epochs.iter().map(|start| (start.epoch, start.offset));
            finished.insert(segment.id, epoch_ranges(starts, segment.end));
        }
    }

    /// The control plane or the tier process of this node has ended.
    pub fn on_connection_ended(&mut self, node: NodeId) {
        for (_, (kind, _)) in self.tasks.extract_if((node, 0)..=(node, u64::MAX), |_, _| true) {
            self.situations.count(match kind {
                TierTask::Copy => "copies that a kill interrupted",
                TierTask::Deletion => "deletions that a kill interrupted",
            });
        }
    }
}
