//! Deletes a group, or its offsets in one topic.

use super::model::{GroupKind, active_group};
use crate::groups::views::group_details;
use client::{
    ClientError, ClientResult as Result, Cluster, CoordinatorType, Session, Subject, Target, check, check_in_group,
};
use wire::ErrorCode;
use wire::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use wire::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use wire::messages::{DeleteGroupsRequest, DeleteShareGroupOffsetsRequest, OffsetDeleteRequest};

/// Deletes a group of any kind with its offsets. The internal topics of a streams group stay.
pub fn delete_group(cluster: &mut Cluster, name: &str) -> Result<()> {
    let request = DeleteGroupsRequest { groups_names: vec![name.into()], ..Default::default() };
    delete_at_coordinator(cluster, name, &|session| {
        let response = session.call(3, &request)?;
        let result = response.results.first().ok_or_else(|| ClientError::unanswered(Subject::Group(name)))?;
        check(result.error_code, result.error_message.as_deref(), Subject::Group(name))
    })
}

/// No member may read the topic. A share group must have no members at all.
pub fn delete_group_offsets(cluster: &mut Cluster, name: &str, topic: &str) -> Result<()> {
    let group = group_details(cluster, name)?;
    let partitions = group.deletable_partitions(topic)?;
    delete_at_coordinator(cluster, name, &|session| match group.kind {
        GroupKind::Share => delete_share_offsets(session, name, topic),
        _ => delete_committed_offsets(session, name, topic, &partitions),
    })
}

fn delete_at_coordinator(
    cluster: &mut Cluster,
    group: &str,
    delete: &dyn Fn(&mut Session) -> Result<()>,
) -> Result<()> {
    let coordinator = Target::Coordinator(CoordinatorType::Group, group);
    cluster.retry_change(|cluster| delete(cluster.session(coordinator)?)).map_err(|error| match error.code() {
        Some(ErrorCode::NonEmptyGroup | ErrorCode::GroupSubscribedToTopic) => active_group(group),
        _ => error,
    })
}

fn delete_committed_offsets(session: &mut Session, group: &str, topic: &str, partitions: &[i32]) -> Result<()> {
    let partitions = partitions.iter().map(|index| OffsetDeleteRequestPartition { partition_index: *index });
    let topics = vec![OffsetDeleteRequestTopic { name: topic.into(), partitions: partitions.collect() }];
    let response = session.call(0, &OffsetDeleteRequest { group_id: group.into(), topics })?;
    check(response.error_code, None, Subject::Group(group))?;
    let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
    results.try_for_each(|result| check_in_group(result.error_code, None, group, topic))
}

fn delete_share_offsets(session: &mut Session, group: &str, topic: &str) -> Result<()> {
    let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: topic.into(), ..Default::default() }];
    let request = DeleteShareGroupOffsetsRequest { group_id: group.into(), topics, ..Default::default() };
    let response = session.call(0, &request)?;
    check(response.error_code, response.error_message.as_deref(), Subject::Group(group))?;
    response
        .responses
        .iter()
        .try_for_each(|it| check_in_group(it.error_code, it.error_message.as_deref(), group, topic))
}
