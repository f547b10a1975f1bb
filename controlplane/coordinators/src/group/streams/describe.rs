//! StreamsGroupDescribe for one group.

use crate::group::modern::editor::find_group;
use crate::group::modern::refusal::Refusal;
use crate::group::state::groups::Groups;
use crate::group::state::modern::{ModernMember, Role, Streams, Task, by_subtopology};
use access::{AclOperation, AclResource, Rights};
use assignors::{TaskId, describe_topology};
use wire::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member, TaskIds, TaskOffset, Topology,
};
use wire::{ErrorCode, KafkaString};

/// The only task assignor.
const STICKY: &str = "sticky";

/// The client has to be allowed to describe all topics of the topology.
pub(crate) fn describe_streams_group(groups: &Groups, id: &str, rights: &Rights) -> Result<DescribedGroup, Refusal> {
    let group = find_group::<Streams>(groups, id)?;
    let ready = group.kind().configured().filter(|configured| configured.problem.is_none());
    let topology = group.kind().topology().map(|topology| match ready {
        Some(configured) => configured.describe(topology.epoch),
        None => describe_topology(topology),
    });
    if !topology.iter().flat_map(topics_of).all(|name| rights.allows(AclOperation::Describe, AclResource::Topic(name)))
    {
        let text = "The described group uses topics that the client is not authorized to describe.";
        return Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, text));
    }
    Ok(DescribedGroup {
        group_id: group.id().clone(),
        group_state: group.state().name().into(),
        group_epoch: group.epoch(),
        assignment_epoch: group.target_epoch().epoch,
        topology,
        members: group.members().map(describe_member).collect(),
        assignor_name: Some(KafkaString::from_static(STICKY)),
        ..Default::default()
    })
}

fn topics_of(topology: &Topology) -> impl Iterator<Item = &KafkaString> {
    topology.subtopologies.iter().flatten().flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        internal.map(|topic| &topic.name).chain(&part.source_topics).chain(&part.repartition_sink_topics)
    })
}

fn describe_member(member: &ModernMember<Streams>) -> Member {
    let profile = &member.profile;
    let endpoint = profile.user_endpoint.clone();
    let tags = profile.client_tags.iter().cloned();
    let offset = |(task, offset): &(TaskId, i64)| TaskOffset {
        subtopology_id: task.subtopology.clone(),
        partition: task.partition,
        offset: *offset,
        ..Default::default()
    };
    Member {
        member_id: member.id.clone(),
        member_epoch: member.current.epoch,
        instance_id: profile.instance_id.clone(),
        rack_id: profile.rack_id.clone(),
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        topology_epoch: profile.topology_epoch,
        process_id: profile.process_id.clone(),
        user_endpoint: endpoint.map(|it| Endpoint { host: it.host, port: it.port, ..Default::default() }),
        client_tags: tags.map(|tag| KeyValue { key: tag.key, value: tag.value, ..Default::default() }).collect(),
        task_offsets: member.report.offsets().iter().map(offset).collect(),
        task_end_offsets: member.report.end_offsets().iter().map(offset).collect(),
        assignment: assignment(member.current.assigned_items()),
        target_assignment: assignment(member.target.iter()),
        ..Default::default()
    }
}

fn assignment<'a>(tasks: impl Iterator<Item = &'a Task> + Clone) -> Assignment {
    let ids = |(subtopology_id, partitions)| TaskIds { subtopology_id, partitions, ..Default::default() };
    let in_role = |role: Role| by_subtopology(tasks.clone(), role).map(ids).collect();
    Assignment {
        active_tasks: in_role(Role::Active),
        standby_tasks: in_role(Role::Standby),
        warmup_tasks: in_role(Role::Warmup),
        ..Default::default()
    }
}
