//! Static members that join again and get a new member id (KIP-345).

use super::rebalance::{complete_if_all_joined, join_response, restart_session, start_rebalance, update_member};
use crate::group::operation::{
    GroupContext, GroupEffect, GroupOutcome, GroupTimer, ReplacedMember, join_error, respond, sync_error,
};
use crate::group::state::classic_group::ClassicGroup;
use crate::group::state::group_state::GroupState;
use crate::group::state::groups::Groups;
use crate::group::state::records::GroupRecord;
use crate::response::WaitingClient;
use wire::messages::{JoinGroupRequest, JoinGroupResponse};
use wire::{ErrorCode, KafkaString};

/// From this version on, a leader that joins again learns that it need not assign partitions again (KIP-814).
const SKIPS_ASSIGNMENT_SINCE: i16 = 9;

/// A static member joins without a member id, although its group.instance.id has a member.
pub(crate) fn rejoin(
    context: &mut GroupContext<'_>,
    group: &mut ClassicGroup,
    client: WaitingClient,
    request: &JoinGroupRequest,
    old_id: &KafkaString,
    new_id: KafkaString,
) -> GroupOutcome {
    let old = group.member(old_id).expect("the group.instance.id names a member");
    let replaced = ReplacedMember {
        group: group.id().clone(),
        client,
        instance: old.instance.clone().expect("a static member has a group.instance.id"),
        new_id: new_id.clone(),
        old_id: old_id.clone(),
        old_leader: group.leader().cloned(),
        old_protocols: old.protocols.clone(),
        reservation: group.memory().reserve(old.protocols_bytes()),
        old_rebalance_timeout_ms: old.rebalance_timeout_ms,
        old_session_timeout_ms: old.session_timeout_ms,
    };
    replace(context, group, &replaced.instance, old_id, &new_id);
    update_member(context, group, client, request, &new_id);
    match group.state() {
        // If the members would choose the same protocol again, only the member id has changed. No rebalance is needed.
        GroupState::Stable if group.select_protocol().as_ref() == group.protocol() => {
            let record = group.to_record(|member| member.assignment.clone());
            GroupOutcome::records(vec![GroupRecord::Group(group.id().clone(), Some(record))])
                .with_effect(GroupEffect::StaticMemberReplaced(Box::new(replaced)))
        }
        // The leader may be making an assignment for the old member id.
        GroupState::Stable | GroupState::CompletingRebalance => start_rebalance(context, group),
        GroupState::PreparingRebalance(_) => complete_if_all_joined(context, group),
        GroupState::Empty => unreachable!("an empty group has no members"),
    }
}

/// Gives a static member a new member id. Clients that wait under the old id are fenced.
fn replace(
    context: &mut GroupContext<'_>,
    group: &mut ClassicGroup,
    instance: &KafkaString,
    old: &KafkaString,
    new: &KafkaString,
) {
    if let Some(client) = group.set_awaiting_join(old, None) {
        respond(context, client, join_error(old, ErrorCode::FencedInstanceId));
    }
    if let Some(client) = group.set_awaiting_sync(old, None) {
        respond(context, client, sync_error(ErrorCode::FencedInstanceId));
    }
    group.rename_static_member(instance, old, new);
    context.timers.cancel(&GroupTimer::Session(group.id().clone(), old.clone()));
    restart_session(context, group, new);
}

/// The record with the new member id was appended or refused.
pub(crate) fn settle_replacement(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    replaced: ReplacedMember,
    result: Result<(), ErrorCode>,
) {
    let Some(group) = groups.classic_mut(&replaced.group) else { return };
    let waits = group.member(&replaced.new_id).is_some_and(|member| member.awaiting_join == Some(replaced.client));
    match result {
        Ok(()) if waits && group.state() == GroupState::Stable => {
            group.set_awaiting_join(&replaced.new_id, None);
            let response = rejoin_response(group, &replaced);
            respond(context, replaced.client, response);
        }
        // A rebalance has begun meanwhile. It will answer the member.
        Ok(()) => {}
        Err(error) => undo_replacement(context, group, replaced, waits, error),
    }
}

fn rejoin_response(group: &ClassicGroup, replaced: &ReplacedMember) -> JoinGroupResponse {
    let response = join_response(group, &replaced.new_id);
    if replaced.client.version < SKIPS_ASSIGNMENT_SINCE {
        // With its old member id as leader, the client does not know that it leads, and makes no assignment.
        let leader = replaced.old_leader.clone().unwrap_or_default();
        return JoinGroupResponse { leader, members: Vec::new(), ..response };
    }
    JoinGroupResponse { skip_assignment: group.is_leader(&replaced.new_id), ..response }
}

/// Restores the old member id, because the new one is not in the log.
fn undo_replacement(
    context: &mut GroupContext<'_>,
    group: &mut ClassicGroup,
    replaced: ReplacedMember,
    waits: bool,
    error: ErrorCode,
) {
    if waits {
        group.set_awaiting_join(&replaced.new_id, None);
        let response = JoinGroupResponse {
            leader: replaced.old_leader.clone().unwrap_or_default(),
            error_code: error.code(),
            ..join_response(group, &KafkaString::default())
        };
        respond(context, replaced.client, response);
    }
    if group.member_of_instance(&replaced.instance) == Some(&replaced.new_id) {
        drop(replaced.reservation);
        let (rebalance_ms, session_ms) = (replaced.old_rebalance_timeout_ms, replaced.old_session_timeout_ms);
        group.update(&replaced.new_id, replaced.old_protocols, rebalance_ms, session_ms);
        replace(context, group, &replaced.instance, &replaced.new_id, &replaced.old_id);
    }
}
