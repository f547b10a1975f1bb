//! ConsumerGroupDescribe for one group.

use super::subscriptions::assignor_of;
use crate::group::modern::editor::find_group;
use crate::group::modern::refusal::Refusal;
use crate::group::operation::GroupContext;
use crate::group::state::groups::Groups;
use crate::group::state::modern::{Consumer, ModernMember, by_topic, sorted_set};
use crate::messages::TopicLookup;
use access::{AclOperation, AclResource, Rights};
use base::{PartitionId, TopicId};
use wire::ErrorCode;
use wire::messages::consumer_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};

/// The values of MemberType (KIP-1099).
const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

/// The client has to be allowed to describe all assigned topics.
pub(crate) fn describe_consumer_group(
    context: &GroupContext<'_>,
    groups: &Groups,
    id: &str,
    rights: &Rights,
) -> Result<DescribedGroup, Refusal> {
    let group = find_group::<Consumer>(groups, id)?;
    let members: Vec<Member> = group.members().map(|member| describe_member(context.topics, member)).collect();
    if !rights.are_unlimited() && !may_describe_topics(&members, rights) {
        let text = "The group has described topic(s) that the client is not authorized to describe.";
        return Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, text));
    }
    Ok(DescribedGroup {
        group_id: group.id().clone(),
        group_state: group.state().name().into(),
        group_epoch: group.epoch(),
        assignment_epoch: group.target_epoch().epoch,
        assignor_name: assignor_of(context, group).name().into(),
        members,
        ..Default::default()
    })
}

fn may_describe_topics(members: &[Member], rights: &Rights) -> bool {
    let assignments = members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    let names = sorted_set(assignments.flat_map(|it| &it.topic_partitions).map(|topic| &topic.topic_name));
    names.into_iter().all(|name| rights.allows(AclOperation::Describe, AclResource::Topic(name)))
}

fn describe_member(topics: &dyn TopicLookup, member: &ModernMember<Consumer>) -> Member {
    let profile = &member.profile;
    Member {
        member_id: member.id.clone(),
        instance_id: profile.instance_id.clone(),
        rack_id: profile.rack_id.clone(),
        member_epoch: member.current.epoch,
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        subscribed_topic_names: profile.subscribed_topic_names.clone(),
        subscribed_topic_regex: profile.subscribed_topic_regex.clone(),
        assignment: assignment(topics, sorted_set(member.current.held_items()).into_iter()),
        target_assignment: assignment(topics, member.target.iter()),
        member_type: if member.is_classic() { CLASSIC_MEMBER } else { CONSUMER_MEMBER },
        ..Default::default()
    }
}

/// Leaves out deleted topics.
fn assignment<'a>(topics: &dyn TopicLookup, partitions: impl Iterator<Item = &'a PartitionId>) -> Assignment {
    let named = |(id, partitions): (TopicId, Vec<i32>)| {
        Some(TopicPartitions { topic_id: id.0, topic_name: topics.name(id)?, partitions, ..Default::default() })
    };
    Assignment { topic_partitions: by_topic(partitions).filter_map(named).collect(), ..Default::default() }
}
