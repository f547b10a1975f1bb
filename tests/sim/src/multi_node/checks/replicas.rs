//! The logs of all replicas of one partition, by their offsets and leader epochs. Only one run of one node appends in
//! an epoch, so two records with the same offset and epoch are equal. The audit confirms that byte for byte.

use base::{LeaderEpoch, NodeId, Offset, SortedMap};
use nvme_log::Partition;
use std::fmt;

/// The leader epochs of a log, by their first offsets.
#[derive(Debug, Default)]
struct Epochs(SortedMap<Offset, LeaderEpoch>);

impl Epochs {
    /// The epoch of the last record below `end`.
    fn before(&self, end: Offset) -> Option<LeaderEpoch> {
        self.0.range(..end).next_back().map(|(_, epoch)| *epoch)
    }
}

impl fmt::Display for Epochs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 4;
        let mut last = self.0.iter().skip(self.0.len().saturating_sub(SHOWN));
        last.try_for_each(|(offset, epoch)| write!(f, ", epoch {} from {}", epoch.0, offset.0))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogMarks {
    pub start: Offset,
    pub local_start: Offset,
    pub high_watermark: Offset,
    pub durable_end: Offset,
    pub end: Offset,
    pub is_suspect: bool,
    last_epoch: Option<LeaderEpoch>,
}

impl LogMarks {
    pub fn of(log: &Partition) -> LogMarks {
        LogMarks {
            start: log.log_start(),
            local_start: log.local_start(),
            high_watermark: log.high_watermark().max(log.log_start()),
            durable_end: log.durable_end(),
            end: log.end(),
            is_suspect: log.suspect_from().is_some(),
            last_epoch: log.epochs().latest().map(|start| start.epoch),
        }
    }
}

#[derive(Debug)]
struct Replica {
    marks: LogMarks,
    epochs: Epochs,
}

#[derive(Debug)]
pub struct Replicas {
    /// As they were last seen.
    replicas: SortedMap<NodeId, Replica>,
    /// The highest high watermark that any replica has had.
    committed_end: Offset,
    committed: Epochs,
    is_compacted: bool,
}

impl Default for Replicas {
    fn default() -> Replicas {
        Replicas {
            replicas: SortedMap::new(),
            committed_end: Offset(0),
            committed: Epochs::default(),
            is_compacted: false,
        }
    }
}

impl Replicas {
    pub fn committed_end(&self) -> Offset {
        self.committed_end
    }

    pub fn marks_of(&self, node: NodeId) -> Option<LogMarks> {
        self.replicas.get(&node).map(|replica| replica.marks)
    }

    pub fn update(&mut self, node: NodeId, log: &Partition, is_compacted: bool) {
        self.is_compacted = is_compacted;
        let epochs = Epochs(log.epochs().starts().iter().map(|start| (start.offset, start.epoch)).collect());
        self.replicas.insert(node, Replica { marks: LogMarks::of(log), epochs });
    }

    pub fn remove(&mut self, node: NodeId) {
        self.replicas.remove(&node);
    }

    /// Takes what lies below a replica's high watermark as committed. Returns false if it contradicts earlier commits.
    pub fn commit(&mut self, node: NodeId) -> bool {
        let replica = &self.replicas[&node];
        let watermark = replica.marks.high_watermark;
        if watermark > replica.marks.end || !self.agrees(replica, watermark.min(self.committed_end)) {
            return false;
        }
        if watermark > self.committed_end {
            self.committed.0.extend(replica.epochs.0.range(self.committed_end..watermark));
            self.committed_end = watermark;
        }
        true
    }

    /// Returns whether all committed records are durable on this node.
    pub fn is_complete(&self, node: NodeId) -> bool {
        self.replicas.get(&node).map_or(self.committed_end == Offset(0), |replica| {
            replica.marks.durable_end >= self.committed_end && self.agrees(replica, self.committed_end)
        })
    }

    /// Counts a log as durable while it is between two cores, because only a durable log may leave its core. The
    /// observer misses the last commit if the log leaves in the same turn. `update` reads the real marks on arrival.
    pub fn on_left_core(&mut self, node: NodeId) {
        self.replicas.entry(node).and_modify(|replica| replica.marks.durable_end = replica.marks.end);
    }

    /// Returns whether these replicas have the same end, and know that all their records are committed.
    pub fn are_level(&self, nodes: &[NodeId]) -> bool {
        let end = nodes.iter().filter_map(|node| self.marks_of(*node)).map(|marks| marks.end).max();
        nodes.iter().all(|node| self.marks_of(*node).is_some_and(|marks| Some(marks.high_watermark) == end))
    }

    fn agrees(&self, replica: &Replica, end: Offset) -> bool {
        let is_equal_before = |end| replica.epochs.before(end) == self.committed.before(end);
        if end <= replica.marks.start || is_equal_before(end) {
            return true;
        }
        // A follower begins an epoch at its first batch that the leader's cleaner has left. That batch decides then.
        let next_epoch = replica.epochs.0.range(end..).next().map(|(start, _)| *start);
        self.is_compacted
            && replica.epochs.before(end) < self.committed.before(end)
            && next_epoch.is_some_and(|start| start < self.committed_end && is_equal_before(Offset(start.0 + 1)))
    }
}

impl fmt::Display for LogMarks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LogMarks { start, local_start, high_watermark, durable_end, end, .. } = self;
        write!(f, "offsets {start}..{end}, durable to {durable_end}, high watermark {high_watermark}")?;
        if local_start > start { write!(f, ", local from {local_start}") } else { Ok(()) }
    }
}

impl fmt::Display for Replicas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "    committed to {}{}", self.committed_end.0, self.committed)?;
        let mut replicas = self.replicas.iter();
        replicas.try_for_each(|(node, replica)| writeln!(f, "    node {}: {}{}", node.0, replica.marks, replica.epochs))
    }
}
