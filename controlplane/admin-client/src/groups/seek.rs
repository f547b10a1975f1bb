//! Moves the offsets of a group. A plan has absolute offsets, so it is harmless to apply it twice.

use super::model::{Group, GroupKind, PartitionsByName, active_group};
use super::storing::{NewOffset, store_offsets};
use crate::groups::views::describe_group;
use base::{SortedMap, SortedSet};
use client::{
    ClientError, ClientResult as Result, Cluster, ErrorKind, OffsetSpec, SeekPosition, Subject, TopicPartition,
    locate_position,
};
use serde::Serialize;

#[derive(Clone, Copy, Debug)]
pub enum SeekTarget {
    To(SeekPosition),
    /// Adds to each offset. Partitions without an offset stay as they are.
    By(i64),
}

#[derive(Clone, Debug)]
pub struct Seek {
    pub group: String,
    pub target: SeekTarget,
    /// Without topics, the seek is for all topics of the group. A topic without partitions stands for all of them.
    pub topics: PartitionsByName,
    /// If the group is missing, it is created with this kind.
    pub create: Option<GroupKind>,
}

#[derive(Clone, Debug, Serialize)]
pub struct SeekPlan {
    #[serde(rename = "name")]
    pub group: String,
    pub kind: GroupKind,
    /// The plan can be applied only to a group without members.
    pub member_count: usize,
    /// Sorted by topic and partition.
    pub offsets: Vec<OffsetMove>,
}

#[derive(Clone, Debug, Serialize)]
pub struct OffsetMove {
    pub topic: String,
    pub partition: i32,
    pub old_offset: Option<i64>,
    pub new_offset: i64,
    /// The lag after the move.
    pub lag: i64,
    /// The target lies outside the partition, so the new offset is its start or its end.
    pub clamped: bool,
}

/// Finds the new offsets, and changes nothing.
pub fn plan_seek(cluster: &mut Cluster, seek: &Seek) -> Result<SeekPlan> {
    let group = match (describe_group(cluster, &seek.group), seek.create) {
        (Err(error), Some(kind)) if error.kind() == ErrorKind::NotFound => Group { kind, ..Group::default() },
        (group, _) => group.map_err(|error| cluster.suggest(error))?,
    };
    let old = group.offsets.iter().filter_map(|it| Some((TopicPartition::new(&it.topic, it.partition), it.offset?)));
    let old: SortedMap<TopicPartition, i64> = old.collect();
    let mut partitions = partitions_to_seek(cluster, seek, &group)?;
    partitions.retain(|partition| matches!(seek.target, SeekTarget::To(_)) || old.contains_key(partition));
    if partitions.is_empty() {
        let error = ClientError::usage(format!("{} has no offsets to move", Subject::Group(&seek.group)));
        return Err(error.with_advice("name a topic and a position"));
    }
    let position = match seek.target {
        SeekTarget::To(position) => position,
        SeekTarget::By(_) => SeekPosition::Start,
    };
    let offsets =
        locate_position(cluster, &partitions, position, OffsetSpec::End)?.into_iter().map(|(key, mut place)| {
            if let SeekTarget::By(count) = seek.target {
                place.offset = old[&key].saturating_add(count);
            }
            let new_offset = place.nearest();
            OffsetMove {
                old_offset: old.get(&key).copied(),
                topic: key.topic,
                partition: key.partition,
                new_offset,
                lag: place.end.saturating_sub(new_offset),
                clamped: new_offset != place.offset,
            }
        });
    let member_count = group.members.len();
    Ok(SeekPlan { group: seek.group.clone(), kind: group.kind, member_count, offsets: offsets.collect() })
}

/// A partition that does not exist stays in the list. It fails the seek when its offsets are read.
fn partitions_to_seek(cluster: &mut Cluster, seek: &Seek, group: &Group) -> Result<Vec<TopicPartition>> {
    let own: PartitionsByName = group.offsets.iter().map(|it| (it.topic.clone(), SortedSet::new())).collect();
    let topics = if seek.topics.is_empty() { &own } else { &seek.topics };
    let metadata = cluster.metadata(Some(&topics.keys().map(String::as_str).collect::<Vec<_>>()))?;
    let mut partitions = Vec::new();
    for (name, chosen) in topics {
        let topic = metadata.topic(name).map_err(|error| cluster.suggest(error))?;
        match chosen.is_empty() {
            true => partitions.extend(topic.topic_partitions()),
            false => partitions.extend(chosen.iter().map(|index| TopicPartition::new(name, *index))),
        }
    }
    Ok(partitions)
}

/// A broker may refuse some topics and accept others. The error then names those that have moved.
pub fn apply_seek(cluster: &mut Cluster, plan: &SeekPlan) -> Result<()> {
    plan.ensure_inactive()?;
    let offsets = plan.offsets.iter().map(|it| NewOffset {
        topic: &it.topic,
        partition: it.partition,
        offset: it.new_offset,
        metadata: "",
    });
    store_offsets(cluster, &plan.group, plan.kind, &offsets.collect::<Vec<_>>())
}

impl SeekPlan {
    pub fn ensure_inactive(&self) -> Result<()> {
        if self.member_count == 0 { Ok(()) } else { Err(active_group(&self.group)) }
    }
}
