//! ListGroups, DescribeGroups and DeleteGroups for the groups of one shard, and the numbers of groups.

use super::modern::refusal::message;
use super::operation::{GroupContext, GroupOutcome};
use super::state::any_group::{CLASSIC, Group};
use super::state::group_state::{GroupState, JoinPhase};
use super::state::groups::Groups;
use super::state::modern::{Consumer, GroupKind, ModernState, Share, Streams};
use super::state::records::GroupRecord;
use crate::response::{CombinedId, Reply, ResponsePart};
use crate::statistics::GroupCount;
use wire::messages::delete_groups_response::DeletableGroupResult;
use wire::messages::describe_groups_response::DescribedGroup;
use wire::messages::list_groups_response::ListedGroup;
use wire::{ErrorCode, KafkaString};

/// From this version on, DescribeGroups returns an error for a group that does not exist. Before, its state is Dead.
const GROUP_ID_NOT_FOUND_SINCE: i16 = 6;
/// What listing a group costs of the budget of an event.
const ITEMS_PER_GROUP: usize = 4;

/// The filters of ListGroups. An empty list selects all groups.
#[derive(Clone, Debug)]
pub(crate) struct GroupFilter {
    pub states: Vec<KafkaString>,
    pub types: Vec<KafkaString>,
}

impl GroupFilter {
    fn selects(&self, group: &Group) -> bool {
        let contains = |filter: &[KafkaString], name: &str| {
            filter.is_empty() || filter.iter().any(|one| one.trim().eq_ignore_ascii_case(name))
        };
        let state = group.state_name();
        // Kafka's filter spells this one state in another way than its responses.
        let spelling = if state == ModernState::NotReady.name() { "not_ready" } else { state };
        (contains(&self.states, state) || contains(&self.states, spelling)) && contains(&self.types, group.kind_name())
    }
}

pub(crate) fn list_groups(
    context: &mut GroupContext<'_>,
    groups: &Groups,
    id: CombinedId,
    filter: &GroupFilter,
    may_see: impl Fn(&str) -> bool,
) -> GroupOutcome {
    context.budget.spend_items(ITEMS_PER_GROUP * groups.iter().len());
    let selected = groups.iter().filter(|group| filter.selects(group) && may_see(group.id()));
    let listed = selected.map(|group| ListedGroup {
        group_id: group.id().clone(),
        protocol_type: group.protocol_type(),
        group_state: KafkaString::from_static(group.state_name()),
        group_type: KafkaString::from_static(group.kind_name()),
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
    let Some(group) = groups.classic(id) else {
        let mut response = DescribedGroup { group_id: id.clone(), group_state: "Dead".into(), ..Default::default() };
        if version >= GROUP_ID_NOT_FOUND_SINCE {
            response.error_code = ErrorCode::GroupIdNotFound.code();
            let why = if groups.get(id).is_some() { "is not a classic group." } else { "not found." };
            response.error_message = Some(message(&format!("Group {id} {why}")));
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
        let error = match groups.get(group) {
            Some(found) if found.is_empty() => {
                let offsets = groups.offsets().keys_of(group).into_iter();
                records.extend(offsets.map(|key| GroupRecord::Commit(key, None)));
                records.extend(found.tombstones());
                ErrorCode::None
            }
            Some(_) => ErrorCode::NonEmptyGroup,
            None => ErrorCode::GroupIdNotFound,
        };
        let result = DeletableGroupResult { group_id: group.clone(), error_code: error.code(), ..Default::default() };
        (*position, result)
    };
    let results = requested.iter().map(delete).collect();
    GroupOutcome::records(records).with_reply(Reply::Part(id, ResponsePart::Deleted(results)))
}

/// One count for each state of each kind.
pub(crate) fn count_groups<'a>(shards: impl Iterator<Item = &'a Groups>) -> Vec<GroupCount> {
    let preparing = GroupState::PreparingRebalance(JoinPhase::Later);
    let classic = [GroupState::Empty, preparing, GroupState::CompletingRebalance, GroupState::Stable];
    let modern = [ModernState::Empty, ModernState::Assigning, ModernState::Reconciling, ModernState::Stable];
    let zero = |kind, state| GroupCount { kind, state, count: 0 };
    let mut counts = classic.map(|state| zero(CLASSIC, state.name())).to_vec();
    counts.extend(modern.map(|state| zero(Consumer::NAME, state.name())));
    counts.extend(modern.map(|state| zero(Streams::NAME, state.name())));
    counts.push(zero(Streams::NAME, ModernState::NotReady.name()));
    counts.extend([ModernState::Empty, ModernState::Stable].map(|state| zero(Share::NAME, state.name())));
    for group in shards.flat_map(Groups::iter) {
        let key = (group.kind_name(), group.state_name());
        counts.iter_mut().find(|it| (it.kind, it.state) == key).expect("all states are listed").count += 1;
    }
    counts
}
