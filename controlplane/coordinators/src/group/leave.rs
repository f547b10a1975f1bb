//! Heartbeat, LeaveGroup, and members whose session ends.

use super::classic_group::ClassicGroup;
use super::group_state::GroupState;
use super::groups::Groups;
use super::operation::{GroupContext, GroupOutcome, GroupTimer, join_error, respond, sync_error};
use super::rebalance::{complete_join, rebalance, restart_session};
use crate::response::{Reply, WaitingClient};
use wire::messages::leave_group_request::MemberIdentity;
use wire::messages::leave_group_response::MemberResponse;
use wire::messages::{HeartbeatRequest, HeartbeatResponse, LeaveGroupResponse};
use wire::{ErrorCode, KafkaString};

pub(crate) fn heartbeat(
    context: &mut GroupContext<'_>,
    groups: &Groups,
    client: WaitingClient,
    request: &HeartbeatRequest,
) -> GroupOutcome {
    let error = check_heartbeat(context, groups, request).err().unwrap_or(ErrorCode::None);
    let response = HeartbeatResponse { error_code: error.code(), ..Default::default() };
    GroupOutcome::reply(Reply::whole(client, response))
}

fn check_heartbeat(
    context: &mut GroupContext<'_>,
    groups: &Groups,
    request: &HeartbeatRequest,
) -> Result<(), ErrorCode> {
    let group = groups.get(&request.group_id).ok_or(ErrorCode::UnknownMemberId)?;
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
    let mut group = groups.get_mut(group);
    let mut any_left = false;
    let response = |member: &MemberIdentity| {
        let removed = match &mut group {
            Some(group) => remove_member(context, group, member),
            None => Err(ErrorCode::UnknownMemberId),
        };
        any_left |= removed.is_ok();
        MemberResponse {
            member_id: member.member_id.clone(),
            group_instance_id: member.group_instance_id.clone(),
            error_code: removed.err().unwrap_or(ErrorCode::None).code(),
            ..Default::default()
        }
    };
    let response = LeaveGroupResponse { members: members.iter().map(response).collect(), ..Default::default() };
    let outcome = match group {
        Some(group) if any_left && group.state() != GroupState::Empty => rebalance(context, group),
        _ => GroupOutcome::nothing(),
    };
    outcome.with_reply(Reply::whole(client, response))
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
pub(super) fn expire_member(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    group: &str,
    member: &str,
) -> GroupOutcome {
    let Some(group) = groups.get_mut(group) else { return GroupOutcome::nothing() };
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
