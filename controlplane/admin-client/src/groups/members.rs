//! Finds the kind, the state and the members of groups. Each kind has its own request.

use super::model::{Group, GroupKind, Member, PartitionsByName, Tasks, unless_empty};
use client::{
    ClientError, ClientResult as Result, Cluster, CoordinatorType, ErrorKind, PerKey, Question, Session, Subject,
    ask_coordinators, check,
};
use wire::messages::streams_group_describe_response::{Subtopology, TaskIds};
use wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DescribeGroupsRequest, ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest,
};
use wire::{Decoder, ErrorCode, KafkaString, Message};

/// A broker answers each of these as if the groups of other kinds did not exist.
const KINDS: [Question<Group>; 4] = [classic_groups, consumer_groups, share_groups, streams_groups];

/// The groups without their offsets and their lag. Has a result for each name.
pub fn describe_memberships(cluster: &mut Cluster, names: &[&str]) -> PerKey<Group> {
    let mut groups = PerKey::new();
    let mut open = names.to_vec();
    for ask in KINDS {
        let answers = ask_coordinators(cluster, CoordinatorType::Group, &open, ask);
        let is_other_kind = |error: &ClientError| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Unsupported);
        groups.extend(answers.into_iter().filter(|(_, group)| !group.as_ref().is_err_and(is_other_kind)));
        open.retain(|name| !groups.contains_key(*name));
    }
    let missing = |name| ClientError::of_code(ErrorCode::GroupIdNotFound, None, Subject::Group(name));
    groups.extend(open.into_iter().map(|name| (name.to_owned(), Err(missing(name)))));
    groups
}

fn classic_groups(session: &mut Session, names: &[&str]) -> Result<PerKey<Group>> {
    let response = session.call(6, &DescribeGroupsRequest { groups: ids(names), ..Default::default() })?;
    let groups = response.groups.iter().map(|found| {
        let has_consumers = found.protocol_type == "consumer";
        let members = found.members.iter().map(|it| Member {
            assignment: has_consumers.then(|| embedded_assignment(&it.member_assignment)).flatten().unwrap_or_default(),
            ..member(&it.member_id, it.group_instance_id.as_deref(), &it.client_id, &it.client_host)
        });
        let group = Group {
            protocol_type: unless_empty(&found.protocol_type),
            assignor: unless_empty(&found.protocol_data),
            ..group(GroupKind::Classic, &found.group_id, &found.group_state, members.collect())
        };
        // Before version 6, only the state tells that there is no such group.
        let is_missing = found.error_code == 0 && found.group_state == "Dead";
        let code = if is_missing { ErrorCode::GroupIdNotFound.code() } else { found.error_code };
        checked(group, code, found.error_message.as_deref())
    });
    Ok(groups.collect())
}

/// The group's leader has written these bytes, and no broker has checked them. All versions begin like version 0.
fn embedded_assignment(bytes: &[u8]) -> Option<PartitionsByName> {
    let after_version = bytes.get(size_of::<i16>()..)?;
    let assignment = ConsumerProtocolAssignment::decode(&mut Decoder::new(after_version), 0).ok()?;
    Some(by_name(assignment.assigned_partitions.iter().map(|it| (&it.topic, &it.partitions))))
}

fn consumer_groups(session: &mut Session, names: &[&str]) -> Result<PerKey<Group>> {
    let response = session.call(1, &ConsumerGroupDescribeRequest { group_ids: ids(names), ..Default::default() })?;
    let groups = response.groups.iter().map(|found| {
        let members = found.members.iter().map(|it| Member {
            assignment: by_name(it.assignment.topic_partitions.iter().map(|it| (&it.topic_name, &it.partitions))),
            ..member(&it.member_id, it.instance_id.as_deref(), &it.client_id, &it.client_host)
        });
        let group = group(GroupKind::Consumer, &found.group_id, &found.group_state, members.collect());
        let group = Group { assignor: unless_empty(&found.assignor_name), epoch: Some(found.group_epoch), ..group };
        checked(group, found.error_code, found.error_message.as_deref())
    });
    Ok(groups.collect())
}

fn share_groups(session: &mut Session, names: &[&str]) -> Result<PerKey<Group>> {
    let response = session.call(1, &ShareGroupDescribeRequest { group_ids: ids(names), ..Default::default() })?;
    let groups = response.groups.iter().map(|found| {
        let members = found.members.iter().map(|it| Member {
            assignment: by_name(it.assignment.topic_partitions.iter().map(|it| (&it.topic_name, &it.partitions))),
            ..member(&it.member_id, None, &it.client_id, &it.client_host)
        });
        let group = group(GroupKind::Share, &found.group_id, &found.group_state, members.collect());
        let group = Group { assignor: unless_empty(&found.assignor_name), epoch: Some(found.group_epoch), ..group };
        checked(group, found.error_code, found.error_message.as_deref())
    });
    Ok(groups.collect())
}

fn streams_groups(session: &mut Session, names: &[&str]) -> Result<PerKey<Group>> {
    let response = session.call(1, &StreamsGroupDescribeRequest { group_ids: ids(names), ..Default::default() })?;
    let tasks = |tasks: &[TaskIds]| by_name(tasks.iter().map(|it| (&it.subtopology_id, &it.partitions)));
    let groups = response.groups.iter().map(|found| {
        let subtopologies = found.topology.as_ref().and_then(|it| it.subtopologies.as_deref()).unwrap_or_default();
        let members = found.members.iter().map(|it| Member {
            assignment: inputs(&it.assignment.active_tasks, subtopologies),
            tasks: Some(Tasks {
                active: tasks(&it.assignment.active_tasks),
                standby: tasks(&it.assignment.standby_tasks),
                warmup: tasks(&it.assignment.warmup_tasks),
            }),
            ..member(&it.member_id, it.instance_id.as_deref(), &it.client_id, &it.client_host)
        });
        let group = Group {
            assignor: found.assignor_name.as_deref().and_then(unless_empty),
            epoch: Some(found.group_epoch),
            ..group(GroupKind::Streams, &found.group_id, &found.group_state, members.collect())
        };
        checked(group, found.error_code, found.error_message.as_deref())
    });
    Ok(groups.collect())
}

/// A task reads the partition with its number in each source topic of its subtopology.
fn inputs(tasks: &[TaskIds], subtopologies: &[Subtopology]) -> PartitionsByName {
    let mut inputs = Vec::new();
    for task in tasks {
        for part in subtopologies.iter().filter(|it| *it.subtopology_id == *task.subtopology_id) {
            let topics = part.source_topics.iter().chain(part.repartition_source_topics.iter().map(|it| &it.name));
            inputs.extend(topics.map(|topic| (topic, &task.partitions)));
        }
    }
    by_name(inputs.into_iter())
}

fn ids(names: &[&str]) -> Vec<KafkaString> {
    names.iter().map(|name| (*name).into()).collect()
}

fn by_name<'a>(lists: impl Iterator<Item = (&'a KafkaString, &'a Vec<i32>)>) -> PartitionsByName {
    let mut named = PartitionsByName::new();
    for (name, partitions) in lists.filter(|(_, partitions)| !partitions.is_empty()) {
        named.entry(name.to_string()).or_default().extend(partitions);
    }
    named
}

fn member(id: &str, instance_id: Option<&str>, client_id: &str, host: &str) -> Member {
    Member {
        member_id: id.to_owned(),
        instance_id: instance_id.map(str::to_owned),
        client_id: client_id.to_owned(),
        // Java prints an address without a name as "/127.0.0.1".
        host: host.trim_start_matches('/').to_owned(),
        assignment: PartitionsByName::new(),
        tasks: None,
    }
}

fn group(kind: GroupKind, name: &str, state: &str, mut members: Vec<Member>) -> Group {
    members.sort_unstable_by(|a, b| a.member_id.cmp(&b.member_id));
    let protocol_type = Some(kind.to_string());
    Group { name: name.to_owned(), kind, protocol_type, state: state.to_owned(), members, ..Group::default() }
}

fn checked(group: Group, code: i16, message: Option<&str>) -> (String, Result<Group>) {
    (group.name.clone(), check(code, message, Subject::Group(&group.name)).map(|()| group))
}
