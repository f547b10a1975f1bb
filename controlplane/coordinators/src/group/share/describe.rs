//! ShareGroupDescribe for one group.

use crate::group::modern::editor::find_group;
use crate::group::modern::refusal::Refusal;
use crate::group::operation::GroupContext;
use crate::group::state::groups::Groups;
use crate::group::state::modern::{ModernMember, Share, by_topic, sorted_set};
use crate::messages::TopicLookup;
use access::{AclOperation, AclResource, Rights};
use base::TopicId;
use wire::ErrorCode;
use wire::messages::share_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};

/// The client has to be allowed to describe all assigned topics.
pub(crate) fn describe_share_group(
    context: &GroupContext<'_>,
    groups: &Groups,
    id: &str,
    rights: &Rights,
) -> Result<DescribedGroup, Refusal> {
    let group = find_group::<Share>(groups, id)?;
    let members: Vec<Member> = group.members().map(|member| describe_member(context.topics, member)).collect();
    let names = members.iter().flat_map(|it| &it.assignment.topic_partitions).map(|topic| &topic.topic_name);
    if !sorted_set(names).into_iter().all(|name| rights.allows(AclOperation::Describe, AclResource::Topic(name))) {
        let text = "The group has described topic(s) that the client is not authorized to describe.";
        return Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, text));
    }
    Ok(DescribedGroup {
        group_id: group.id().clone(),
        group_state: group.state().name().into(),
        group_epoch: group.epoch(),
        assignment_epoch: group.target_epoch().epoch,
        assignor_name: "simple".into(),
        members,
        ..Default::default()
    })
}

/// Leaves out deleted topics.
fn describe_member(topics: &dyn TopicLookup, member: &ModernMember<Share>) -> Member {
    let named = |(id, partitions): (TopicId, Vec<i32>)| {
        Some(TopicPartitions { topic_id: id.0, topic_name: topics.name(id)?, partitions, ..Default::default() })
    };
    let topic_partitions = by_topic(member.current.assigned_items()).filter_map(named).collect();
    Member {
        member_id: member.id.clone(),
        rack_id: member.profile.rack_id.clone(),
        member_epoch: member.current.epoch,
        client_id: member.profile.client_id.clone(),
        client_host: member.profile.client_host.clone(),
        subscribed_topic_names: member.profile.subscribed_topic_names.clone(),
        assignment: Assignment { topic_partitions, ..Default::default() },
        ..Default::default()
    }
}
