//! Heartbeat, LeaveGroup, and members whose session ends.

use super::rebalance::{complete_join, rebalance, restart_session};
use crate::group::operation::{GroupContext, GroupOutcome, GroupTimer, join_error, respond, sync_error};
use crate::group::state::classic_group::ClassicGroup;
use crate::group::state::group_state::GroupState;
use crate::group::state::groups::Groups;
use crate::response::{Reply, WaitingClient};
use wire::messages::leave_group_request::MemberIdentity;
use wire::messages::leave_group_response::MemberResponse;
use wire::messages::{HeartbeatRequest, LeaveGroupResponse};
use wire::{ErrorCode, KafkaString};

pub(crate) fn heartbeat(
    context: &mut GroupContext<'_>,
    groups: &Groups,
    request: &HeartbeatRequest,
) -> Result<(), ErrorCode> {
    let group = groups.classic(&request.group_id).ok_or(ErrorCode::UnknownMemberId)?;
    group.validate(&request.member_id, request.group_instance_id.as_ref(), request.generation_id)?;
    restart_session(context, group, &request.member_id);
    match group.state() {
        GroupState::Empty => Err(ErrorCode::UnknownMemberId),
        GroupState::PreparingRebalance(_) => Err(ErrorCode::RebalanceInProgress),
        GroupState::CompletingRebalance | GroupState::Stable => Ok(()),
    }
}

/// Removes members from a group.
pub(crate) fn leave(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    client: WaitingClient,
    group: &str,
    members: &[MemberIdentity],
) -> GroupOutcome {
    let mut group = groups.classic_mut(group);
    let response = leave_response(members, |member| match &mut group {
        Some(group) => remove_member(context, group, member),
        None => Err(ErrorCode::UnknownMemberId),
    });
    let any_left = response.members.iter().any(|member| member.error_code == ErrorCode::None.code());
    let outcome = match group {
        Some(group) if any_left && group.state() != GroupState::Empty => rebalance(context, group),
        _ => GroupOutcome::nothing(),
    };
    outcome.with_reply(Reply::whole(client, response))
}

/// Calls `remove` for each member, and collects the results.
pub(crate) fn leave_response(
    members: &[MemberIdentity],
    mut remove: impl FnMut(&MemberIdentity) -> Result<(), ErrorCode>,
) -> LeaveGroupResponse {
    let response = |member: &MemberIdentity| MemberResponse {
        member_id: member.member_id.clone(),
        group_instance_id: member.group_instance_id.clone(),
        error_code: remove(member).err().unwrap_or(ErrorCode::None).code(),
        ..Default::default()
    };
    LeaveGroupResponse { members: members.iter().map(response).collect(), ..Default::default() }
}

fn remove_member(
    context: &mut GroupContext<'_>,
    group: &mut ClassicGroup,
    member: &MemberIdentity,
) -> Result<(), ErrorCode> {
    let instance = member.group_instance_id.as_ref();
    let id: KafkaString = if member.member_id.is_empty() {
        // Administrators remove static members by their group.instance.id.
        instance.and_then(|instance| group.member_of_instance(instance)).cloned().ok_or(ErrorCode::UnknownMemberId)?
    } else {
        if !group.pending_joins().contains(&member.member_id) {
            group.validate_member(&member.member_id, instance)?;
        }
        member.member_id.clone()
    };
    context.timers.cancel(&GroupTimer::Session(group.id().clone(), id.clone()));
    answer_join(context, group, &id);
    if let Some(client) = group.remove(&id).and_then(|member| member.awaiting_sync) {
        respond(context, client, sync_error(ErrorCode::UnknownMemberId));
    }
    Ok(())
}

/// If a removed member still waits to join, its client gets an error and joins as a new member.
fn answer_join(context: &mut GroupContext<'_>, group: &mut ClassicGroup, member: &str) {
    if let Some(client) = group.set_awaiting_join(member, None) {
        respond(context, client, join_error("", ErrorCode::UnknownMemberId));
    }
}

/// The session of a member has ended.
pub(crate) fn expire_member(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    group: &str,
    member: &str,
) -> GroupOutcome {
    let Some(group) = groups.classic_mut(group) else { return GroupOutcome::nothing() };
    let was_pending = group.pending_joins().contains(member);
    if !was_pending {
        // A member that waits for a response gets a new session with the response.
        if group.member(member).is_none_or(|member| member.may_skip_heartbeats()) {
            return GroupOutcome::nothing();
        }
        tracing::info!(
            group = &**group.id(),
            member,
            "removed a member: it sent no heartbeat within its session timeout"
        );
        answer_join(context, group, member);
    }
    group.remove(member);
    match group.state() {
        GroupState::Stable | GroupState::CompletingRebalance if !was_pending => rebalance(context, group),
        GroupState::PreparingRebalance(_) if group.all_have_joined() => complete_join(context, group),
        _ => GroupOutcome::nothing(),
    }
}
