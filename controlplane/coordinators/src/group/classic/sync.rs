//! SyncGroup: the leader sends the assignment, and each member gets its part.

use super::rebalance::{answer_syncs, on_synced, rebalance, sync_response};
use crate::group::operation::{GroupContext, GroupEffect, GroupOutcome, log_full_memory, respond, sync_error};
use crate::group::state::classic_group::ClassicGroup;
use crate::group::state::group_state::GroupState;
use crate::group::state::groups::Groups;
use crate::group::state::records::GroupRecord;
use crate::response::WaitingClient;
use base::SortedMap;
use bytes::Bytes;
use wire::messages::SyncGroupRequest;
use wire::{ErrorCode, KafkaString};

/// The estimated memory of a member's assignment until it is appended, without the member id and the assignment itself.
const ASSIGNMENT_BYTES: usize = 192;

pub(crate) fn sync(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    client: WaitingClient,
    request: &SyncGroupRequest,
) -> GroupOutcome {
    let refuse = |context: &mut GroupContext<'_>, error: ErrorCode| {
        respond(context, client, sync_error(error));
        GroupOutcome::nothing()
    };
    let Some(group) = groups.classic_mut(&request.group_id) else {
        return refuse(context, ErrorCode::UnknownMemberId);
    };
    if let Err(error) = validate(group, request) {
        return refuse(context, error);
    }
    match group.state() {
        GroupState::Empty => refuse(context, ErrorCode::UnknownMemberId),
        GroupState::PreparingRebalance(_) => refuse(context, ErrorCode::RebalanceInProgress),
        GroupState::Stable => {
            on_synced(context, group, &request.member_id);
            respond(context, client, sync_response(group, &request.member_id));
            GroupOutcome::nothing()
        }
        GroupState::CompletingRebalance => {
            if let Some(superseded) = group.set_awaiting_sync(&request.member_id, Some(client)) {
                respond(context, superseded, sync_error(ErrorCode::RebalanceInProgress));
            }
            on_synced(context, group, &request.member_id);
            if !group.is_leader(&request.member_id) {
                return GroupOutcome::nothing();
            }
            let known = request.assignments.iter().filter(|one| group.member(&one.member_id).is_some());
            let bytes = known.map(|one| ASSIGNMENT_BYTES + one.member_id.len() + one.assignment.len()).sum();
            if bytes <= group.memory().available() {
                return write_assignment(group, request, bytes);
            }
            log_full_memory(context, "an assignment", group.id(), bytes);
            refuse_assignment(context, group, ErrorCode::CoordinatorNotAvailable)
        }
    }
}

fn validate(group: &ClassicGroup, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
    if group.state() == GroupState::Empty {
        return Err(ErrorCode::UnknownMemberId);
    }
    group.validate(&request.member_id, request.group_instance_id.as_ref(), request.generation_id)?;
    let differs = |requested: &Option<KafkaString>, actual: Option<&KafkaString>| {
        requested.as_ref().zip(actual).is_some_and(|(requested, actual)| requested != actual)
    };
    if differs(&request.protocol_type, group.protocol_type()) || differs(&request.protocol_name, group.protocol()) {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    Ok(())
}

/// Writes the assignment. Members that the leader left out get an empty one. `bytes` is the memory that the assignment
/// needs until it is appended.
fn write_assignment(group: &ClassicGroup, request: &SyncGroupRequest, bytes: usize) -> GroupOutcome {
    let assignment: SortedMap<KafkaString, Bytes> = request
        .assignments
        .iter()
        .filter(|one| group.member(&one.member_id).is_some())
        .map(|one| (one.member_id.detached(), Bytes::copy_from_slice(&one.assignment)))
        .collect();
    let record = group.to_record(|member| assignment.get(&member.id).cloned().unwrap_or_default());
    GroupOutcome::records(vec![GroupRecord::Group(group.id().clone(), Some(record))]).with_effect(
        GroupEffect::Assigned {
            group: group.id().clone(),
            generation: group.generation(),
            assignment,
            reservation: group.memory().reserve(bytes),
        },
    )
}

/// The record with the assignment was appended or refused. If another rebalance has begun meanwhile, the assignment is
/// void.
pub(crate) fn settle_assignment(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    group: &KafkaString,
    generation: i32,
    assignment: &SortedMap<KafkaString, Bytes>,
    result: Result<(), ErrorCode>,
) -> GroupOutcome {
    let Some(group) = groups.classic_mut(group) else { return GroupOutcome::nothing() };
    if group.state() != GroupState::CompletingRebalance || group.generation() != generation {
        return GroupOutcome::nothing();
    }
    if let Err(error) = result {
        return refuse_assignment(context, group, error);
    }
    group.set_assignments(|member| assignment.get(member).cloned().unwrap_or_default());
    answer_syncs(context, group, Ok(()));
    group.transition_to(GroupState::Stable, context.now.wall);
    GroupOutcome::nothing()
}

/// Answers the waiting members with an error, and starts another rebalance.
fn refuse_assignment(context: &mut GroupContext<'_>, group: &mut ClassicGroup, error: ErrorCode) -> GroupOutcome {
    group.set_assignments(|_| Bytes::new());
    answer_syncs(context, group, Err(error));
    rebalance(context, group)
}
