//! Checks a StreamsGroupHeartbeat, and brings its parts into the form that a group keeps.

use crate::group::modern::admission::{SAME_TIMEOUT, keeps, updated, updated_timeout};
use crate::group::modern::refusal::{Refusal, check_entries, require, require_text};
use crate::group::state::modern::{AWAY_EPOCH, JOIN_EPOCH, Role, StreamsProfile, Task, Topology, sorted_set, tasks_of};
use crate::messages::Client;
use access::{AclOperation, AclResource, Rights};
use assignors::{ConfiguredTopology, TaskId};
use base::{SortedMap, SortedSet, is_internal_topic, is_valid_topic_name};
use std::sync::Arc;
use wire::messages::StreamsGroupHeartbeatRequest;
use wire::messages::streams_group_heartbeat_request as sent;
use wire::messages::streams_group_member_metadata_value::{Endpoint, KeyValue};
use wire::messages::streams_group_topology_value::{CopartitionGroup, Subtopology, TopicConfig, TopicInfo};
use wire::{ErrorCode, KafkaString};

/// Kafka Streams numbers its subtopologies. Each comparison of two tasks reads their ids.
const SUBTOPOLOGY_ID_BYTES_MAX: usize = 255;

/// The checks that need no group.
pub(crate) fn check_streams_heartbeat(request: &StreamsGroupHeartbeatRequest, rights: &Rights) -> Result<(), Refusal> {
    let parts = request.topology.as_ref().map_or(&[][..], |topology| &topology.subtopologies);
    check_lengths(request, parts)?;
    check_topics(parts, rights)?;
    let has_no_pattern = parts.iter().all(|part| part.source_topic_regex.is_empty());
    require(has_no_pattern, "Regular expressions for source topics are not supported yet.")?;
    require_text(&[
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_ref()),
        ("RackId", request.rack_id.as_ref()),
    ])?;
    let epoch = request.member_epoch;
    if epoch == JOIN_EPOCH {
        return check_join(request);
    }
    require(epoch != AWAY_EPOCH || request.instance_id.is_some(), "InstanceId can't be null.")?;
    if epoch < AWAY_EPOCH {
        return Err(Refusal::invalid(format!("MemberEpoch is {epoch}, but must be greater than or equal to -2.")));
    }
    let are_alike = task_lists(request).iter().all(|list| list.is_some() == request.active_tasks.is_some());
    require(are_alike, "If one task-type is non-null, all must be non-null.")?;
    require(request.topology.is_none(), "Topology can only be provided when (re-)joining.")
}

fn check_lengths(request: &StreamsGroupHeartbeatRequest, parts: &[sent::Subtopology]) -> Result<(), Refusal> {
    let tasks = || task_lists(request).into_iter().flatten().flatten();
    let offsets = || request.task_offsets.iter().chain(&request.task_end_offsets).flatten();
    let of_part = |part: &sent::Subtopology| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        let named = part.source_topics.len() + part.repartition_sink_topics.len() + part.copartition_groups.len();
        1 + named + internal.map(|topic| 1 + topic.topic_configs.len()).sum::<usize>()
    };
    let counts = parts.iter().map(of_part).chain(tasks().map(|ids| ids.partitions.len()));
    check_entries(counts.sum::<usize>() + offsets().count() + request.client_tags.as_ref().map_or(0, Vec::len))?;
    let ids = tasks().map(|ids| &ids.subtopology_id).chain(offsets().map(|offset| &offset.subtopology_id));
    if ids.chain(parts.iter().map(|part| &part.subtopology_id)).any(|id| id.len() > SUBTOPOLOGY_ID_BYTES_MAX) {
        return Err(Refusal::invalid(format!("A SubtopologyId may have at most {SUBTOPOLOGY_ID_BYTES_MAX} bytes.")));
    }
    Ok(())
}

fn check_join(request: &StreamsGroupHeartbeatRequest) -> Result<(), Refusal> {
    require(request.rebalance_timeout_ms != SAME_TIMEOUT, "RebalanceTimeoutMs must be provided in first request.")?;
    for (role, list) in Role::ALL.into_iter().zip(task_lists(request)) {
        require(list.is_some_and(Vec::is_empty), &format!("{role:?}Tasks must be empty when (re-)joining."))?;
    }
    let topology =
        request.topology.as_ref().ok_or_else(|| Refusal::invalid("Topology must be non-null when (re-)joining."))?;
    let mut changelogs = topology.subtopologies.iter().flat_map(|part| &part.state_changelog_topics);
    if let Some(sent::TopicInfo { name, partitions, .. }) = changelogs.find(|topic| topic.partitions != 0) {
        let text =
            format!("Changelog topic {name} must have an undefined partition count, but it is set to {partitions}.");
        return Err(Refusal::new(ErrorCode::StreamsInvalidTopology, text));
    }
    // Kafka could not load such a topology.
    if topology.epoch < 0 {
        return Err(Refusal::new(ErrorCode::StreamsInvalidTopologyEpoch, "Topology epoch must be non-negative."));
    }
    Ok(())
}

fn check_topics(parts: &[sent::Subtopology], rights: &Rights) -> Result<(), Refusal> {
    let all = parts.iter().flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        part.source_topics.iter().chain(&part.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
    });
    let mut seen = SortedSet::new();
    let names: Vec<&str> = all.map(KafkaString::as_str).filter(|name| seen.insert(*name)).collect();
    let list = |is_wrong: fn(&str) -> bool| {
        let wrong: Vec<&str> = names.iter().copied().filter(|name| is_wrong(name)).collect();
        (!wrong.is_empty()).then(|| wrong.join(","))
    };
    let invalid = |text: String| Err(Refusal::new(ErrorCode::StreamsInvalidTopology, text));
    if let Some(list) = list(is_internal_topic) {
        return invalid(format!("Use of Kafka internal topics {list} in a Kafka Streams topology is prohibited."));
    }
    if let Some(list) = list(|name| !is_valid_topic_name(name)) {
        return invalid(format!("Topic names {list} are not valid topic names."));
    }
    let may_describe = names.iter().all(|name| rights.allows(AclOperation::Describe, AclResource::Topic(name)));
    if may_describe { Ok(()) } else { Err(ErrorCode::TopicAuthorizationFailed.into()) }
}

/// In the order of `Role::ALL`.
fn task_lists(request: &StreamsGroupHeartbeatRequest) -> [Option<&Vec<sent::TaskIds>>; 3] {
    [request.active_tasks.as_ref(), request.standby_tasks.as_ref(), request.warmup_tasks.as_ref()]
}

pub(super) fn owned_tasks(request: &StreamsGroupHeartbeatRequest) -> Option<Vec<Task>> {
    let mut tasks = Vec::new();
    for (role, list) in Role::ALL.into_iter().zip(task_lists(request)) {
        tasks.extend(list?.iter().flat_map(|ids| tasks_of(role, &ids.subtopology_id, &ids.partitions)));
    }
    Some(sorted_set(tasks))
}

/// Refuses owned tasks that the topology does not have.
pub(super) fn check_tasks(
    request: &StreamsGroupHeartbeatRequest,
    topology: &ConfiguredTopology,
) -> Result<(), Refusal> {
    let Some(parts) = topology.subtopologies.as_ref().filter(|_| topology.problem.is_none()) else { return Ok(()) };
    for sent::TaskIds { subtopology_id: id, partitions, .. } in task_lists(request).into_iter().flatten().flatten() {
        let unknown = || Refusal::invalid(format!("Subtopology {id} does not exist in the topology."));
        let count = parts.get(id).ok_or_else(unknown)?.tasks;
        if let Some(task) = partitions.iter().find(|task| !u32::try_from(**task).is_ok_and(|task| task < count)) {
            let text =
                format!("Task {task} for subtopology {id} is invalid. Number of tasks for this subtopology: {count}");
            return Err(Refusal::invalid(text));
        }
    }
    Ok(())
}

pub(super) fn task_offsets(list: &[sent::TaskOffset]) -> Result<Arc<[(TaskId, i64)]>, Refusal> {
    let mut offsets = SortedMap::new();
    for sent::TaskOffset { subtopology_id: id, partition, offset, .. } in list {
        if offsets.insert(TaskId { subtopology: id.detached(), partition: *partition }, *offset).is_some() {
            let text =
                format!("Task offsets contain a duplicate entry for subtopology {id} and partition {partition}.");
            return Err(Refusal::invalid(text));
        }
    }
    Ok(offsets.into_iter().collect())
}

/// True for most heartbeats. They then copy no profile.
pub(super) fn keeps_profile(request: &StreamsGroupHeartbeatRequest, client: &Client, old: &StreamsProfile) -> bool {
    request.member_epoch != JOIN_EPOCH
        && request.process_id.is_none()
        && request.user_endpoint.is_none()
        && request.client_tags.is_none()
        && updated_timeout(request.rebalance_timeout_ms, old.rebalance_timeout_ms) == old.rebalance_timeout_ms
        && keeps(&request.instance_id, &old.instance_id)
        && keeps(&request.rack_id, &old.rack_id)
        && client.is_stored_as(&old.client_id, &old.client_host)
}

pub(super) fn profile_of(
    request: &StreamsGroupHeartbeatRequest,
    client: &Client,
    old: &StreamsProfile,
) -> StreamsProfile {
    let endpoint =
        |sent: &sent::Endpoint| Endpoint { host: sent.host.detached(), port: sent.port, ..Default::default() };
    let kept_endpoint = || old.user_endpoint.clone().filter(|_| request.member_epoch != JOIN_EPOCH);
    StreamsProfile {
        instance_id: updated(&request.instance_id, &old.instance_id),
        rack_id: updated(&request.rack_id, &old.rack_id),
        client_id: client.client_id.detached(),
        client_host: client.stored_host(),
        rebalance_timeout_ms: updated_timeout(request.rebalance_timeout_ms, old.rebalance_timeout_ms),
        topology_epoch: request.topology.as_ref().map_or(old.topology_epoch, |topology| topology.epoch),
        process_id: request.process_id.as_ref().map_or_else(|| old.process_id.clone(), KafkaString::detached),
        user_endpoint: request.user_endpoint.as_ref().map(endpoint).or_else(kept_endpoint),
        client_tags: request.client_tags.as_deref().map_or_else(|| old.client_tags.clone(), tags_of),
        ..Default::default()
    }
}

/// The last value of a key counts.
fn tags_of(tags: &[sent::KeyValue]) -> Vec<KeyValue> {
    let tags: SortedMap<_, _> = tags.iter().map(|tag| (tag.key.detached(), tag.value.detached())).collect();
    tags.into_iter().map(|(key, value)| KeyValue { key, value, ..Default::default() }).collect()
}

pub(super) fn topology_of(topology: &sent::Topology) -> Topology {
    let names = |names: &[KafkaString]| names.iter().map(KafkaString::detached).collect();
    let config =
        |it: &sent::KeyValue| TopicConfig { key: it.key.detached(), value: it.value.detached(), ..Default::default() };
    let topic = |topic: &sent::TopicInfo| TopicInfo {
        name: topic.name.detached(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: topic.topic_configs.iter().map(config).collect(),
        ..Default::default()
    };
    let copartition = |group: &sent::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
        ..Default::default()
    };
    let part = |part: &sent::Subtopology| Subtopology {
        subtopology_id: part.subtopology_id.detached(),
        source_topics: names(&part.source_topics),
        state_changelog_topics: part.state_changelog_topics.iter().map(topic).collect(),
        repartition_sink_topics: names(&part.repartition_sink_topics),
        repartition_source_topics: part.repartition_source_topics.iter().map(topic).collect(),
        copartition_groups: part.copartition_groups.iter().map(copartition).collect(),
        ..Default::default()
    };
    Topology {
        epoch: topology.epoch,
        subtopologies: topology.subtopologies.iter().map(part).collect(),
        ..Default::default()
    }
}
