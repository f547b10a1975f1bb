//! ListGroups, DescribeGroups and DeleteGroups for the groups of one shard.

use super::group_state::GroupState;
use super::groups::Groups;
use super::operation::GroupOutcome;
use super::records::GroupRecord;
use crate::response::{CombinedId, Reply, ResponsePart};
use wire::messages::delete_groups_response::DeletableGroupResult;
use wire::messages::describe_groups_response::DescribedGroup;
use wire::messages::list_groups_response::ListedGroup;
use wire::{ErrorCode, KafkaString};

/// The type of all groups that this node serves, as ListGroups shows it.
const CLASSIC: &str = "classic";
/// From this version on, DescribeGroups returns an error for a group that does not exist. Before, its state is Dead.
const GROUP_ID_NOT_FOUND_SINCE: i16 = 6;

/// The filters of ListGroups. An empty list selects all groups.
#[derive(Clone, Debug)]
pub(crate) struct GroupFilter {
    pub states: Vec<KafkaString>,
    pub types: Vec<KafkaString>,
}

impl GroupFilter {
    fn selects(&self, state: GroupState) -> bool {
        let contains = |filter: &[KafkaString], name: &str| {
            filter.is_empty() || filter.iter().any(|one| one.trim().eq_ignore_ascii_case(name))
        };
        contains(&self.states, state.name()) && contains(&self.types, CLASSIC)
    }
}

pub(crate) fn list_groups(
    groups: &Groups,
    id: CombinedId,
    filter: &GroupFilter,
    may_see: impl Fn(&str) -> bool,
) -> GroupOutcome {
    let selected = groups.iter().filter(|group| filter.selects(group.state()) && may_see(group.id()));
    let listed = selected.map(|group| ListedGroup {
        group_id: group.id().clone(),
        protocol_type: group.protocol_type().cloned().unwrap_or_default(),
        group_state: group.state().name().into(),
        group_type: CLASSIC.into(),
        ..Default::default()
    });
    GroupOutcome::reply(Reply::Part(id, ResponsePart::Listed(Ok(listed.collect()))))
}

/// Each group comes with its position in the request.
pub(crate) fn describe_groups(
    groups: &Groups,
    id: CombinedId,
    requested: &[(usize, KafkaString)],
    version: i16,
) -> GroupOutcome {
    let described = requested.iter().map(|(position, group)| (*position, describe_group(groups, group, version)));
    GroupOutcome::reply(Reply::Part(id, ResponsePart::Described(described.collect())))
}

fn describe_group(groups: &Groups, id: &KafkaString, version: i16) -> DescribedGroup {
    let Some(group) = groups.get(id) else {
        let mut response = DescribedGroup { group_id: id.clone(), group_state: "Dead".into(), ..Default::default() };
        if version >= GROUP_ID_NOT_FOUND_SINCE {
            response.error_code = ErrorCode::GroupIdNotFound.code();
            let why = if groups.is_of_other_type(id) { "is not a classic group." } else { "not found." };
            response.error_message = Some(format!("Group {id} {why}").into());
        }
        return response;
    };
    let protocol = group.protocol().map(KafkaString::as_str).filter(|_| group.state() == GroupState::Stable);
    DescribedGroup {
        group_id: id.clone(),
        group_state: group.state().name().into(),
        protocol_type: group.protocol_type().cloned().unwrap_or_default(),
        protocol_data: protocol.unwrap_or_default().into(),
        members: group.members().map(|member| member.describe(protocol)).collect(),
        ..Default::default()
    }
}

/// Deletes empty groups and their offsets. Each group comes with its position in the request.
pub(crate) fn delete_groups(groups: &Groups, id: CombinedId, requested: &[(usize, KafkaString)]) -> GroupOutcome {
    let mut records = Vec::new();
    let delete = |(position, group): &(usize, KafkaString)| {
        let error = match groups.get(group).map(|group| group.state()) {
            Some(GroupState::Empty) => {
                let offsets = groups.offsets().keys_of(group).into_iter();
                records.extend(offsets.map(|key| GroupRecord::Commit(key, None)));
                records.push(GroupRecord::Group(group.detached(), None));
                ErrorCode::None
            }
            Some(_) => ErrorCode::NonEmptyGroup,
            None if groups.is_of_other_type(group) => ErrorCode::NonEmptyGroup,
            None => ErrorCode::GroupIdNotFound,
        };
        let result = DeletableGroupResult { group_id: group.clone(), error_code: error.code(), ..Default::default() };
        (*position, result)
    };
    let results = requested.iter().map(delete).collect();
    GroupOutcome::records(records).with_reply(Reply::Part(id, ResponsePart::Deleted(results)))
}
