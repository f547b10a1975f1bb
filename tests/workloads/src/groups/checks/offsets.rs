//! Checks that no committed offset is lost, and that no refused one appears.
//!
//! Each commit has an offset of its own, and offsets rise in the order in which commits are sent.

use crate::groups::terms::{ModelGroup, Partition};
use crate::groups::topics::topic_named;
use crate::{Checked, Violation};
use base::SortedMap;
use wire::messages::offset_fetch_response::OffsetFetchResponseGroup;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitEnd {
    Acknowledged,
    Refused,
    /// The commit may be stored, now or later.
    Unknown,
}

#[derive(Debug)]
struct Commit {
    group: ModelGroup,
    partition: Partition,
    is_refused: bool,
    /// Commits from this offset on were sent after this one was known to be stored.
    replaced_from: Option<i64>,
}

/// What was known to be stored when an OffsetFetch for all offsets of a group was sent.
#[derive(Debug)]
pub struct OffsetRead {
    group: ModelGroup,
    stored: SortedMap<Partition, i64>,
}

#[derive(Debug, Default)]
pub struct Offsets {
    /// The index is the offset.
    commits: Vec<Commit>,
    /// The highest offsets that were acknowledged or read back.
    stored: SortedMap<ModelGroup, SortedMap<Partition, i64>>,
}

impl Offsets {
    /// Returns the offset to commit.
    pub fn begin_commit(&mut self, group: ModelGroup, partition: Partition) -> i64 {
        self.commits.push(Commit { group, partition, is_refused: false, replaced_from: None });
        self.commits.len() as i64 - 1
    }

    pub fn end_commit(&mut self, offset: i64, end: CommitEnd) {
        let next = self.commits.len() as i64;
        let commit = &mut self.commits[offset as usize];
        commit.is_refused = end == CommitEnd::Refused;
        if end == CommitEnd::Acknowledged {
            commit.replaced_from.get_or_insert(next);
            let stored = self.stored.entry(commit.group).or_default().entry(commit.partition).or_default();
            *stored = offset.max(*stored);
        }
    }

    pub fn begin_read(&self, group: ModelGroup) -> OffsetRead {
        OffsetRead { group, stored: self.stored.get(&group).cloned().unwrap_or_default() }
    }

    /// Returns the number of offsets in the response.
    pub fn end_read(&mut self, read: &OffsetRead, response: &OffsetFetchResponseGroup) -> Checked<u64> {
        let mut found = SortedMap::new();
        for entry in &response.topics {
            let topic = topic_named(&entry.name)?;
            for one in &entry.partitions {
                found.insert(Partition { topic, index: one.partition_index }, one.committed_offset);
            }
        }
        let group = read.group;
        for (partition, offset) in &found {
            let commit = self.commits.get(*offset as usize).filter(|commit| !commit.is_refused);
            if !commit.is_some_and(|commit| commit.group == group && commit.partition == *partition) {
                return Err(Violation(format!("{group:?} has never committed the offset {offset} for {partition:?}")));
            }
            self.end_commit(*offset, CommitEnd::Acknowledged);
        }
        for (partition, stored) in &read.stored {
            let is_replaced = |offset: &i64| self.commits[*offset as usize].replaced_from <= Some(*stored);
            let offset = found.get(partition);
            if offset.is_none_or(is_replaced) {
                return Err(Violation(format!("{group:?} has lost the offset {stored} of {partition:?}: {offset:?}")));
            }
        }
        Ok(found.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::topics::ORDERS;
    use wire::messages::offset_fetch_response::{OffsetFetchResponsePartitions, OffsetFetchResponseTopics};

    /// Commits the offsets 0 to 3, and then reads these, one after the other.
    fn accepts(reads: &[Option<i64>]) -> bool {
        let mut offsets = Offsets::default();
        for end in [CommitEnd::Acknowledged, CommitEnd::Acknowledged, CommitEnd::Refused, CommitEnd::Unknown] {
            let offset = offsets.begin_commit(ModelGroup::Consumers, Partition { topic: ORDERS, index: 0 });
            offsets.end_commit(offset, end);
        }
        reads.iter().all(|found| {
            let partition = |committed_offset| OffsetFetchResponsePartitions { committed_offset, ..Default::default() };
            let partitions = found.map(partition).into_iter().collect();
            let topics = vec![OffsetFetchResponseTopics { name: ORDERS.into(), partitions, ..Default::default() }];
            let read = offsets.begin_read(ModelGroup::Consumers);
            offsets.end_read(&read, &OffsetFetchResponseGroup { topics, ..Default::default() }).is_ok()
        })
    }

    #[test]
    fn only_the_last_acknowledged_offset_or_an_unanswered_one_may_be_read() {
        assert!(accepts(&[Some(1), Some(3)]));
        for wrong in [None, Some(-1), Some(0), Some(2), Some(4)] {
            assert!(!accepts(&[wrong]), "{wrong:?}");
        }
        assert!(!accepts(&[Some(3), Some(1)]), "an offset that was read is stored");
    }
}
