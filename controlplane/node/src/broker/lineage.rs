//! Whether the metadata continues the history that the data plane has followed. Only then does the absence of a
//! partition prove that it was moved or deleted (controlplane/README.md rule 29).
//!
//! A restored or newly formatted log soon has higher offsets and epochs than the lost one. So the evidence is stored
//! before the log grows, and a partition that was once in doubt stays so.

use crate::dataplane::stored_partitions::StoredPartitions;
use base::{NodeId, PartitionId, PartitionIndex, SortedSet, TopicId};
use image::MetadataImage;
use link::StoredPartition;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// The metadata offset of the last check.
    checked_at: i64,
    /// The end of this node's metadata log at the first start after that check.
    loaded_end: Option<i64>,
    /// The stray partitions that are in doubt.
    kept: SortedSet<PartitionId>,
}

/// What the broker knows when it has caught up with the quorum, and has not registered yet.
pub(crate) struct Evidence<'a> {
    pub node: NodeId,
    pub image: &'a MetadataImage,
    pub stored: &'a StoredPartitions,
    /// The metadata offset that the data plane has applied.
    pub applied: Option<i64>,
    /// The image has the registration that the run file names.
    pub has_last_registration: bool,
}

impl Lineage {
    pub fn on_load(&mut self, log_end: i64) {
        self.loaded_end = Some(self.loaded_end.map_or(log_end, |end| end.min(log_end)));
    }

    /// `last` is `None` if the run file is missing, or says nothing about the lineage.
    pub fn check(last: Option<&Lineage>, evidence: &Evidence<'_>) -> Lineage {
        let Evidence { node, image, stored, .. } = evidence;
        let unbroken = last.filter(|last| last.is_continued(evidence));
        let is_obsolete = |stray: &StoredPartition| {
            // The removal of a replica raises the leader epoch.
            let is_newer =
                image.topics.partition(stray.partition).is_none_or(|it| Some(it.leader_epoch) > stray.leader_epoch);
            is_newer && unbroken.is_some_and(|last| !last.kept.contains(&stray.partition))
        };
        let kept = stored.strays(&image.topics, *node).filter(|stray| !is_obsolete(stray));
        Lineage { checked_at: image.provenance.offset, loaded_end: None, kept: kept.map(|it| it.partition).collect() }
    }

    fn is_continued(&self, evidence: &Evidence<'_>) -> bool {
        let Some(applied) = evidence.applied else { return false };
        // The run file names a registration before the controller has it.
        let was_interrupted = applied <= self.checked_at && evidence.image.cluster.broker(evidence.node).is_some();
        self.loaded_end.is_none_or(|end| applied < end) && (evidence.has_last_registration || was_interrupted)
    }

    pub fn kept(&self) -> &SortedSet<PartitionId> {
        &self.kept
    }

    /// The next check may find these partitions obsolete.
    pub fn release(&mut self, partitions: &SortedSet<PartitionId>) {
        self.kept.retain(|id| !partitions.contains(id));
    }

    /// One line. It has the number of kept partitions, so that a shortened line is invalid.
    pub fn encode(&self) -> String {
        let kept: String = self.kept.iter().map(|id| format!(" {}:{}", id.index.0, id.topic.0)).collect();
        format!("{} {} {}{kept}", self.checked_at, self.loaded_end.unwrap_or(-1), self.kept.len())
    }

    pub fn decode(line: &str) -> Option<Lineage> {
        let mut words = line.split(' ');
        let checked_at = words.next()?.parse().ok()?;
        let loaded_end = Some(words.next()?.parse().ok()?).filter(|end| *end >= 0);
        let count: usize = words.next()?.parse().ok()?;
        let partition = |word: &str| {
            let (index, topic) = word.split_once(':')?;
            Some(PartitionId { topic: TopicId(topic.parse().ok()?), index: PartitionIndex(index.parse().ok()?) })
        };
        let kept: SortedSet<PartitionId> = words.map(partition).collect::<Option<_>>()?;
        (kept.len() == count).then_some(Lineage { checked_at, loaded_end, kept })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortened_line_never_loses_a_kept_partition() {
        let id = |index| PartitionId { topic: TopicId(base::Uuid(u128::MAX / 3)), index: PartitionIndex(index) };
        let lineage = Lineage { checked_at: 70, loaded_end: Some(81), kept: (0..12).map(id).collect() };
        let line = lineage.encode();
        assert_eq!(Lineage::decode(&line), Some(lineage));
        assert!((0..line.len()).all(|end| Lineage::decode(&line[..end]).is_none()));
    }
}
