//! How a group gets from one generation to the next: it waits until its members have joined, tells them the new
//! generation, and waits until they have asked for their assignments.

use crate::group::operation::{GroupContext, GroupOutcome, GroupTimer, join_error, respond, sync_error};
use crate::group::state::classic_group::ClassicGroup;
use crate::group::state::group_state::{GroupState, JoinPhase};
use crate::group::state::member::{protocols_of, timeout};
use crate::group::state::records::GroupRecord;
use crate::response::WaitingClient;
use bytes::Bytes;
use std::time::Duration;
use wire::messages::{JoinGroupRequest, JoinGroupResponse, SyncGroupResponse};
use wire::{ErrorCode, KafkaString};

/// Starts a rebalance after a change of the members. If one is in progress, it may end now.
pub(crate) fn rebalance(context: &mut GroupContext<'_>, group: &mut ClassicGroup) -> GroupOutcome {
    if group.is_preparing() { complete_if_all_joined(context, group) } else { start_rebalance(context, group) }
}

/// Starts a rebalance in a group that is not preparing one. The members learn of it from their next heartbeat.
pub(crate) fn start_rebalance(context: &mut GroupContext<'_>, group: &mut ClassicGroup) -> GroupOutcome {
    if group.state() == GroupState::CompletingRebalance {
        group.set_assignments(|_| Bytes::new());
        answer_syncs(context, group, Err(ErrorCode::RebalanceInProgress));
    }
    group.take_pending_syncs();
    context.timers.cancel(&GroupTimer::Sync(group.id().clone()));
    if group.state() == GroupState::Empty {
        let delay = context.settings.initial_rebalance_delay;
        let remaining = timeout(group.rebalance_timeout_ms()).saturating_sub(delay);
        let phase = JoinPhase::First { member_joined: false, delay, remaining };
        group.transition_to(GroupState::PreparingRebalance(phase), context.now.wall);
        set_join_timer(context, group, delay);
        return GroupOutcome::nothing();
    }
    group.transition_to(GroupState::PreparingRebalance(JoinPhase::Later), context.now.wall);
    if group.all_have_joined() {
        return complete_join(context, group);
    }
    set_join_timer(context, group, timeout(group.rebalance_timeout_ms()));
    GroupOutcome::nothing()
}

fn set_join_timer(context: &mut GroupContext<'_>, group: &ClassicGroup, delay: Duration) {
    context.timers.set(GroupTimer::Join(group.id().clone()), context.now.monotonic + delay);
}

/// The first rebalance of a group always lasts for its delay. Later ones end once all members have joined.
pub(crate) fn complete_if_all_joined(context: &mut GroupContext<'_>, group: &mut ClassicGroup) -> GroupOutcome {
    match group.state() {
        GroupState::PreparingRebalance(JoinPhase::Later) if group.all_have_joined() => complete_join(context, group),
        _ => GroupOutcome::nothing(),
    }
}

pub(crate) fn on_join_timer(context: &mut GroupContext<'_>, group: &mut ClassicGroup) -> GroupOutcome {
    match group.state() {
        GroupState::PreparingRebalance(JoinPhase::First { member_joined: true, delay, remaining })
            if !remaining.is_zero() =>
        {
            let next = context.settings.initial_rebalance_delay.min(remaining);
            let remaining = remaining.saturating_sub(delay);
            group.set_join_phase(JoinPhase::First { member_joined: false, delay: next, remaining });
            set_join_timer(context, group, next.max(Duration::from_millis(1)));
            GroupOutcome::nothing()
        }
        GroupState::PreparingRebalance(_) => complete_join(context, group),
        GroupState::Empty | GroupState::CompletingRebalance | GroupState::Stable => GroupOutcome::nothing(),
    }
}

/// Begins the next generation with the members that have joined. Dynamic members that have not are removed.
pub(crate) fn complete_join(context: &mut GroupContext<'_>, group: &mut ClassicGroup) -> GroupOutcome {
    context.timers.cancel(&GroupTimer::Join(group.id().clone()));
    let absent = group.members().filter(|member| member.awaiting_join.is_none() && !member.is_static());
    for member in absent.map(|member| member.id.clone()).collect::<Vec<KafkaString>>() {
        group.remove(&member);
        context.timers.cancel(&GroupTimer::Session(group.id().clone(), member));
    }
    if !group.elect_joined_leader() && group.members_count() > 0 {
        // Only static members are left, and none has joined. The group waits until they do or their sessions end.
        group.set_join_phase(JoinPhase::Later);
        set_join_timer(context, group, timeout(group.rebalance_timeout_ms()));
        return GroupOutcome::nothing();
    }
    group.begin_generation(context.now.wall);
    context.shared.rebalances.classic += 1;
    if group.state() == GroupState::Empty {
        let record = GroupRecord::Group(group.id().clone(), Some(group.to_record(|_| Bytes::new())));
        return GroupOutcome::records(vec![record]);
    }
    for id in group.member_ids() {
        if let Some(client) = group.set_awaiting_join(&id, None) {
            respond(context, client, join_response(group, &id));
        }
        restart_session(context, group, &id);
    }
    let deadline = context.now.monotonic + timeout(group.rebalance_timeout_ms());
    context.timers.set(GroupTimer::Sync(group.id().clone()), deadline);
    GroupOutcome::nothing()
}

/// Removes the members that have joined but not sent SyncGroup in time, even if they send heartbeats.
pub(crate) fn on_sync_timer(context: &mut GroupContext<'_>, group: &mut ClassicGroup) -> GroupOutcome {
    if !matches!(group.state(), GroupState::CompletingRebalance | GroupState::Stable) {
        return GroupOutcome::nothing();
    }
    let late = group.take_pending_syncs();
    if late.is_empty() {
        return GroupOutcome::nothing();
    }
    for member in late {
        group.remove(&member);
        context.timers.cancel(&GroupTimer::Session(group.id().clone(), member));
    }
    start_rebalance(context, group)
}

/// Notes that a member has sent SyncGroup.
pub(crate) fn on_synced(context: &mut GroupContext<'_>, group: &mut ClassicGroup, member: &str) {
    if group.remove_pending_sync(member) {
        context.timers.cancel(&GroupTimer::Sync(group.id().clone()));
    }
}

/// Answers all members that wait for their assignment. Their sessions did not count while they waited, so they start
/// anew.
pub(crate) fn answer_syncs(context: &mut GroupContext<'_>, group: &mut ClassicGroup, result: Result<(), ErrorCode>) {
    for id in group.member_ids() {
        let Some(client) = group.set_awaiting_sync(&id, None) else { continue };
        let response = match result {
            Ok(()) => sync_response(group, &id),
            Err(error) => sync_error(error),
        };
        respond(context, client, response);
        restart_session(context, group, &id);
    }
}

/// Stores what a member says in JoinGroup, and lets it wait for the response.
pub(crate) fn update_member(
    context: &mut GroupContext<'_>,
    group: &mut ClassicGroup,
    client: WaitingClient,
    request: &JoinGroupRequest,
    id: &str,
) {
    let protocols = protocols_of(&request.protocols);
    group.update(id, protocols, request.rebalance_timeout_ms, request.session_timeout_ms);
    if let Some(superseded) = group.set_awaiting_join(id, Some(client)) {
        // The member has sent a second request, probably on a new connection.
        respond(context, superseded, join_error(id, ErrorCode::RebalanceInProgress));
    }
}

/// Answers all members that wait to join or to sync with an error.
pub(crate) fn refuse_waiting_members(context: &mut GroupContext<'_>, group: &ClassicGroup, error: ErrorCode) {
    for member in group.members() {
        if let Some(client) = member.awaiting_join {
            respond(context, client, join_error(&member.id, error));
        }
        if let Some(client) = member.awaiting_sync {
            respond(context, client, sync_error(error));
        }
    }
}

/// Tells all members that wait for a response to join again. Their sessions start anew.
pub(crate) fn release_waiting_members(context: &mut GroupContext<'_>, group: &mut ClassicGroup) {
    refuse_waiting_members(context, group, ErrorCode::RebalanceInProgress);
    for id in group.member_ids() {
        group.set_awaiting_join(&id, None);
        group.set_awaiting_sync(&id, None);
        restart_session(context, group, &id);
    }
}

/// Sets the timers that a group lacks after a load or an undo.
pub(crate) fn restore_classic_timers(context: &mut GroupContext<'_>, group: &ClassicGroup) {
    let now = context.now.monotonic;
    let sessions = group.members().map(|member| (&member.id, timeout(member.session_timeout_ms)));
    let pending = group.pending_joins().iter().map(|id| (id, context.settings.session_timeout_min));
    for (member, session) in sessions.chain(pending) {
        context.budget.spend_step();
        context.timers.set_if_absent(GroupTimer::Session(group.id().clone(), member.clone()), now + session);
    }
    let timer = match group.state() {
        GroupState::PreparingRebalance(_) => GroupTimer::Join(group.id().clone()),
        GroupState::CompletingRebalance => GroupTimer::Sync(group.id().clone()),
        GroupState::Empty | GroupState::Stable => return,
    };
    context.timers.set_if_absent(timer, now + timeout(group.rebalance_timeout_ms()));
}

/// Restarts the session of a member that has sent a request.
pub(crate) fn restart_session(context: &mut GroupContext<'_>, group: &ClassicGroup, member: &str) {
    if let Some(member) = group.member(member) {
        set_session(context, group.id(), &member.id, timeout(member.session_timeout_ms));
    }
}

pub(crate) fn set_session(
    context: &mut GroupContext<'_>,
    group: &KafkaString,
    member: &KafkaString,
    timeout: Duration,
) {
    context.timers.set(GroupTimer::Session(group.clone(), member.clone()), context.now.monotonic + timeout);
}

/// A member's response with the present generation. The leader gets all members, and makes the assignment from them.
pub(crate) fn join_response(group: &ClassicGroup, member: &KafkaString) -> JoinGroupResponse {
    JoinGroupResponse {
        generation_id: group.generation(),
        protocol_type: group.protocol_type().cloned(),
        protocol_name: group.protocol().cloned(),
        leader: group.leader().cloned().unwrap_or_default(),
        member_id: member.clone(),
        members: if group.is_leader(member) { group.members_for_leader() } else { Vec::new() },
        ..Default::default()
    }
}

/// A member's response with its assignment.
pub(crate) fn sync_response(group: &ClassicGroup, member: &str) -> SyncGroupResponse {
    SyncGroupResponse {
        protocol_type: group.protocol_type().cloned(),
        protocol_name: group.protocol().cloned(),
        assignment: group.member(member).map(|member| member.assignment.clone()).unwrap_or_default(),
        ..Default::default()
    }
}
