//! How far the groups have read their topics.

use super::ends::Ends;
use crate::group::{Groups, shared_partitions};
use crate::messages::TopicLookup;
use crate::share::terms::{NO_COUNT, NO_START, TaskResult};
use crate::statistics::{GroupLag, LagSeries};
use crate::turn::CoordinatorTurn;
use base::{Monotonic, PartitionId, PartitionIndex, SortedSet, TopicId};
use wire::KafkaString;

/// Of one group in one topic.
pub(super) struct Positions {
    pub group: KafkaString,
    pub topic: KafkaString,
    pub topic_id: TopicId,
    /// For each partition, the high watermark at which it would have no lag. `None` if that is unknown.
    reached: Vec<(PartitionIndex, Option<i64>)>,
}

impl Positions {
    pub fn series(&self) -> LagSeries {
        LagSeries { group: self.group.clone(), topic: self.topic.clone() }
    }

    pub fn partitions(&self) -> usize {
        self.reached.len()
    }

    /// A share partition that has not begun to deliver has no lag yet, like a partition without a committed offset.
    pub fn add_summary(&mut self, index: PartitionIndex, summary: TaskResult) {
        if summary.as_ref().is_ok_and(|it| it.start == NO_START) {
            return;
        }
        let known = summary.ok().filter(|it| it.complete_count != NO_COUNT);
        self.reached.push((index, known.map(|it| it.start.saturating_add(it.complete_count.into()))));
    }

    /// `None` if the lag of any partition is unknown. A sum without that partition would look like progress.
    ///
    /// With `has_markers`, the last offset of a partition may be a transaction marker. Many consumers never commit
    /// past that, so it does not count as a record that waits.
    pub fn lag(&self, ends: &mut Ends, has_markers: bool, now: Monotonic) -> Option<GroupLag> {
        let mut lag = GroupLag::default();
        let mut is_known = true;
        // Each history has to learn what this group awaits, also if the sum is unknown.
        for &(index, reached) in &self.reached {
            let history = ends.entry(PartitionId { topic: self.topic_id, index }).or_default();
            let seen = history.first_seen(reached.unwrap_or(i64::MIN));
            let Some((end, reached)) = history.end().zip(reached) else {
                is_known = false;
                continue;
            };
            // A client may commit an offset after the end.
            let records: u64 = end.saturating_sub(reached).try_into().unwrap_or(0);
            lag.records = lag.records.saturating_add(records);
            if let Some(seen) = seen.filter(|_| records > u64::from(has_markers)) {
                lag.time = lag.time.max(now.since(seen));
            }
        }
        is_known.then_some(lag)
    }
}

/// A topic of a group, with the partitions whose positions the share coordinators have.
pub(super) type FoundTopic = (Positions, Vec<i32>);

/// Visits each group once. Groups may come and go between its steps.
pub(super) struct GroupWalk {
    shards: SortedSet<PartitionIndex>,
    /// The walk goes on at this id in the first shard.
    next: KafkaString,
}

impl GroupWalk {
    pub fn new(shards: SortedSet<PartitionIndex>) -> GroupWalk {
        GroupWalk { shards, next: KafkaString::default() }
    }

    pub fn has_ended(&self) -> bool {
        self.shards.is_empty()
    }

    /// Returns the topics of the next group.
    pub fn step(&mut self, turn: &CoordinatorTurn<'_>) -> Vec<FoundTopic> {
        let groups = self.shards.first().and_then(|at| turn.groups.machine(*at));
        let from = std::mem::take(&mut self.next);
        let mut ids = groups.map(|groups| groups.iter_from(from)).into_iter().flatten().map(|group| group.id());
        let found = groups.zip(ids.next()).map(|(groups, id)| topics_of(groups, id, turn.context.topics));
        match ids.next() {
            Some(id) => self.next = id.clone(),
            None => _ = self.shards.pop_first(),
        }
        found.unwrap_or_default()
    }
}

fn topics_of(groups: &Groups, group: &KafkaString, topics: &dyn TopicLookup) -> Vec<FoundTopic> {
    let mut found = Vec::new();
    for (topic, commits) in groups.offsets().of_group(group).into_iter().flatten() {
        let Some(topic_id) = topics.id(topic) else { continue };
        // An offset may belong to a deleted topic of the same name.
        let valid = commits.iter().filter(|(_, it)| it.offset >= 0 && it.topic.is_none_or(|id| id == topic_id));
        let reached = valid.map(|(index, commit)| (*index, Some(commit.offset))).collect();
        found.push((Positions { group: group.clone(), topic: topic.clone(), topic_id, reached }, Vec::new()));
    }
    for (topic_id, partitions) in shared_partitions(groups, group) {
        let Some(topic) = topics.name(topic_id) else { continue };
        found.push((Positions { group: group.clone(), topic, topic_id, reached: Vec::new() }, partitions));
    }
    found
}
