//! Lists and describes groups, with their lag.

use super::model::{Group, GroupKind, GroupOffset, GroupSummary, Member, unless_empty};
use super::offsets::StoredOffsets;
use crate::groups::members::describe_memberships;
use crate::groups::offsets::stored_offsets;
use base::{SortedMap, SortedSet};
use clap::ValueEnum;
use client::{
    ClientError, ClientResult as Result, Cluster, OffsetSpec, PerKey, TopicPartition, ask_all_brokers,
    available_offsets,
};
use wire::messages::ListGroupsRequest;

type EndOffsets = SortedMap<TopicPartition, i64>;

/// The groups that the user may see, sorted by name, and without their lag.
pub fn list_groups(cluster: &mut Cluster) -> Result<Vec<GroupSummary>> {
    let responses = ask_all_brokers(cluster, 5, &ListGroupsRequest::default(), |response| response.error_code)?;
    let groups = responses.iter().flat_map(|response| &response.groups).map(|found| GroupSummary {
        name: found.group_id.to_string(),
        kind: match &*found.group_type {
            "" => GroupKind::Classic,
            kind => GroupKind::from_str(kind, true).unwrap_or(GroupKind::Unknown),
        },
        protocol_type: unless_empty(&found.protocol_type),
        state: unless_empty(&found.group_state),
        lag: None,
        topics: None,
    });
    let mut groups: Vec<GroupSummary> = groups.collect();
    groups.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    // Two brokers may list a group whose coordinator moves.
    groups.dedup_by(|a, b| a.name == b.name);
    Ok(groups)
}

/// Fills in the lag and the topics. A group whose offsets cannot be read stays as it is, and its error is returned.
pub fn add_lags(cluster: &mut Cluster, groups: &mut [GroupSummary]) -> Result<Vec<ClientError>> {
    let asked: Vec<_> = groups.iter().map(|group| (group.name.as_str(), group.kind)).collect();
    let stored = cluster.within(cluster.detail_time(), |cluster| stored_offsets(cluster, &asked));
    let ends = ends_of(cluster, &stored)?;
    for group in groups {
        let Ok(stored) = &stored[&group.name] else { continue };
        let offsets = group_offsets(group.kind, stored, &ends, &[]);
        group.lag = total_lag(&offsets);
        group.topics = Some(offsets.into_iter().map(|offset| offset.topic).collect());
    }
    Ok(stored.into_values().filter_map(Result::err).collect())
}

/// The error suggests a similar name.
pub fn group_details(cluster: &mut Cluster, name: &str) -> Result<Group> {
    describe_group(cluster, name).map_err(|error| cluster.suggest(error))
}

pub(super) fn describe_group(cluster: &mut Cluster, name: &str) -> Result<Group> {
    describe_groups(cluster, &[name])?.remove(name).expect("each name has a result")
}

/// Has a result for each name. It never creates a group.
pub fn describe_groups(cluster: &mut Cluster, names: &[&str]) -> Result<PerKey<Group>> {
    let mut groups = describe_memberships(cluster, names);
    remove_missing_inputs(cluster, &mut groups)?;
    let asked: Vec<_> = groups.values().flatten().map(|group| (group.name.as_str(), group.kind)).collect();
    let mut stored = stored_offsets(cluster, &asked);
    for group in groups.values().flatten() {
        let Some(Ok(stored)) = stored.get_mut(&group.name) else { continue };
        for partition in group.members.iter().flat_map(assigned) {
            stored.entry(partition).or_default();
        }
    }
    let ends = ends_of(cluster, &stored)?;
    let completed = |group: Group| {
        let stored = stored[&group.name].as_ref().map_err(Clone::clone)?;
        let offsets = group_offsets(group.kind, stored, &ends, &group.members);
        Ok(Group { lag: total_lag(&offsets), offsets, ..group })
    };
    Ok(groups.into_iter().map(|(name, group)| (name, group.and_then(completed))).collect())
}

/// A subtopology has a task for each partition of its largest source topic. Its other topics may have fewer.
fn remove_missing_inputs(cluster: &mut Cluster, groups: &mut PerKey<Group>) -> Result<()> {
    let streams = groups.values_mut().flatten().filter(|group| group.kind == GroupKind::Streams);
    let inputs: Vec<_> = streams.flat_map(|group| &mut group.members).flat_map(|it| &mut it.assignment).collect();
    if inputs.is_empty() {
        return Ok(());
    }
    let topics: SortedSet<&str> = inputs.iter().map(|(topic, _)| topic.as_str()).collect();
    let metadata = cluster.metadata(Some(&Vec::from_iter(topics)))?;
    for (topic, partitions) in inputs {
        let count = metadata.topic(topic).map_or(usize::MAX, |topic| topic.partitions.len());
        partitions.retain(|partition| (*partition as usize) < count);
    }
    Ok(())
}

/// Asks for each partition once, however many groups read it.
fn ends_of(cluster: &mut Cluster, stored: &PerKey<StoredOffsets>) -> Result<EndOffsets> {
    let partitions: SortedSet<&TopicPartition> = stored.values().flatten().flat_map(SortedMap::keys).collect();
    available_offsets(cluster, &partitions.into_iter().cloned().collect::<Vec<_>>(), OffsetSpec::End)
}

fn assigned(member: &Member) -> impl Iterator<Item = TopicPartition> {
    member.assignment.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| TopicPartition::new(topic, *index)))
}

fn group_offsets(kind: GroupKind, stored: &StoredOffsets, ends: &EndOffsets, members: &[Member]) -> Vec<GroupOffset> {
    let mut readers: SortedMap<TopicPartition, Vec<String>> = SortedMap::new();
    for member in members {
        assigned(member).for_each(|partition| readers.entry(partition).or_default().push(member.member_id.clone()));
    }
    let offsets = stored.iter().map(|(partition, stored)| {
        let end_offset = ends.get(partition).copied();
        // A consumer may commit any offset, also one after the end.
        let distance = end_offset.zip(stored.offset).map(|(end, offset)| end.saturating_sub(offset).max(0));
        GroupOffset {
            topic: partition.topic.clone(),
            partition: partition.partition,
            offset: stored.offset,
            end_offset,
            lag: if kind == GroupKind::Share { stored.share_lag } else { distance },
            members: readers.remove(partition).unwrap_or_default(),
        }
    });
    offsets.collect()
}

/// As `Group::lag`, for some of its partitions.
pub fn total_lag(offsets: &[GroupOffset]) -> Option<i64> {
    let lags = offsets.iter().filter(|it| it.offset.is_some()).map(|it| it.lag);
    lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
}

#[cfg(test)]
mod tests {
    use super::super::offsets::StoredOffset;
    use super::*;

    #[test]
    fn a_partition_without_a_leader_makes_the_total_unknown_and_not_smaller() {
        let partitions = || (0..).map(|index| TopicPartition::new("t", index));
        let stored = [Some(4), Some(9), None].map(|offset| StoredOffset { offset, ..StoredOffset::default() });
        let stored = partitions().zip(stored).collect();
        let total_with_leaders = |count| {
            let ends = partitions().take(count).map(|partition| (partition, 10)).collect();
            total_lag(&group_offsets(GroupKind::Classic, &stored, &ends, &[]))
        };
        assert_eq!([3, 2, 1].map(total_with_leaders), [Some(7), Some(7), None]);
    }
}
