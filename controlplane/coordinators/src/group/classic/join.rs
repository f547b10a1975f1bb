//! JoinGroup.

use super::rebalance::{complete_if_all_joined, join_response, rebalance, set_session, start_rebalance, update_member};
use super::static_members::rejoin;
use crate::group::operation::{GroupContext, GroupOutcome, join_error, log_full_memory, respond};
use crate::group::state::any_group::Group;
use crate::group::state::classic_group::ClassicGroup;
use crate::group::state::group_state::{GroupState, JoinPhase};
use crate::group::state::groups::Groups;
use crate::group::state::member::{Member, joining_bytes, protocols_of, timeout};
use crate::group::state::records::GroupRecord;
use crate::messages::Client;
use crate::response::WaitingClient;
use bytes::Bytes;
use std::time::Duration;
use wire::messages::{JoinGroupRequest, JoinGroupResponse};
use wire::{ErrorCode, KafkaString};

/// From this version on, a new member first gets a member id, and then joins with it (KIP-394).
pub(crate) const MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// How long a new member may wait for its first response without heartbeats. If its client still waits then, it joins
/// again.
const NEW_MEMBER_JOIN_TIME: Duration = Duration::from_secs(5 * 60);
/// The longest string in a message of Kafka.
const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// A JoinGroup request and its client.
pub(crate) struct JoinAttempt<'a> {
    pub waiting: WaitingClient,
    pub client: &'a Client,
    pub request: &'a JoinGroupRequest,
}

impl JoinAttempt<'_> {
    fn refuse(&self, context: &mut GroupContext<'_>, member: &str, error: ErrorCode) -> GroupOutcome {
        self.respond(context, join_error(member, error))
    }

    fn respond(&self, context: &mut GroupContext<'_>, response: JoinGroupResponse) -> GroupOutcome {
        respond(context, self.waiting, response);
        GroupOutcome::nothing()
    }
}

pub(crate) fn join(context: &mut GroupContext<'_>, groups: &mut Groups, attempt: &JoinAttempt<'_>) -> GroupOutcome {
    let request = attempt.request;
    let is_new_group = groups.classic(&request.group_id).is_none();
    let keeps_id = |other: &Group| !other.is_empty() || matches!(other, Group::Share(_));
    if is_new_group && groups.get(&request.group_id).is_some_and(keeps_id) {
        return attempt.refuse(context, "", ErrorCode::InconsistentGroupProtocol);
    }
    if is_new_group && !request.member_id.is_empty() {
        return attempt.refuse(context, &request.member_id, ErrorCode::UnknownMemberId);
    }
    let id = request.group_id.detached();
    if is_new_group {
        // An empty group of another kind gives up its id. Its offsets stay.
        groups.write_tombstones(&id);
        let group = ClassicGroup::new(id.clone(), context.now.wall, groups.memory());
        // As in Kafka, the first record of a group has no members.
        let first = GroupRecord::Group(id.clone(), Some(group.to_record(|_| Bytes::new())));
        groups.write_classic(group, &first);
    }
    let group = groups.classic_mut(&id).expect("the group exists now");
    if !has_room_for(context, group, &request.member_id) {
        group.remove(&request.member_id);
        attempt.refuse(context, "", ErrorCode::GroupMaxSizeReached)
    } else if request.member_id.is_empty() {
        join_new(context, group, attempt)
    } else {
        join_existing(context, group, attempt)
    }
}

/// Whether group.max.size allows this member.
fn has_room_for(context: &GroupContext<'_>, group: &ClassicGroup, member: &str) -> bool {
    match group.state() {
        GroupState::Empty => true,
        // During a rebalance, the members that have joined count. So if the limit was lowered, the last ones to join
        // again are refused.
        GroupState::PreparingRebalance(_) => {
            group.member(member).is_some_and(|member| member.awaiting_join.is_some())
                || group.awaiting_join_count() < context.settings.members_max
        }
        GroupState::CompletingRebalance | GroupState::Stable => {
            group.member(member).is_some() || group.members_count() < context.settings.members_max
        }
    }
}

/// Refuses a member if the group's record would become too large, or if there is no memory for the member. Kafka
/// refuses it later, when it writes the record.
fn check_size(
    context: &mut GroupContext<'_>,
    group: &ClassicGroup,
    attempt: &JoinAttempt<'_>,
    id: &str,
) -> Result<(), ErrorCode> {
    let JoinAttempt { client, request, .. } = attempt;
    let instance = request.group_instance_id.as_ref();
    let replaced = instance.and_then(|instance| group.member_of_instance(instance)).map_or(id, KafkaString::as_str);
    let metadata = || request.protocols.iter().map(|offer| offer.metadata.len());
    let (least, most) = (metadata().min().unwrap_or(0), metadata().max().unwrap_or(0));
    // The group may choose any of the member's protocols.
    if group.metadata_with(replaced, least).max(most) > context.batch_bytes_max {
        tracing::info!(
            group = &**group.id(),
            most,
            "refused a member: its metadata makes the group too large to store"
        );
        return Err(ErrorCode::UnknownServerError);
    }
    let strings =
        id.len() + instance.map_or(0, |name| name.len()) + client.client_id.len() + "/".len() + client.host.len();
    let bytes = joining_bytes(strings, &request.protocols);
    if !group.has_memory_for(id, bytes) {
        log_full_memory(context, "a member", group.id(), bytes);
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    Ok(())
}

/// A random UUID in the form of Java's `UUID.randomUUID`.
fn random_uuid(context: &mut GroupContext<'_>) -> String {
    let high = (context.shared.random.next_u64() & !0xF000) | 0x4000;
    let low = (context.shared.random.next_u64() & !(0b11 << 62)) | (0b10 << 62);
    format!(
        "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
        high >> 32,
        (high >> 16) & 0xFFFF,
        high & 0xFFFF,
        low >> 48,
        low & 0xFFFF_FFFF_FFFF
    )
}

/// A member without a member id joins.
fn join_new(context: &mut GroupContext<'_>, group: &mut ClassicGroup, attempt: &JoinAttempt<'_>) -> GroupOutcome {
    let request = attempt.request;
    if !group.supports(&request.protocol_type, &request.protocols) {
        return attempt.refuse(context, "", ErrorCode::InconsistentGroupProtocol);
    }
    let prefix = request.group_instance_id.as_ref().unwrap_or(&attempt.client.client_id);
    let new_id = KafkaString::from(format!("{prefix}-{}", random_uuid(context)));
    if new_id.len() > STRING_BYTES_MAX {
        return attempt.refuse(context, "", ErrorCode::UnknownServerError);
    }
    if let Err(error) = check_size(context, group, attempt, &new_id) {
        return attempt.refuse(context, "", error);
    }
    if let Some(instance) = &request.group_instance_id {
        return match group.member_of_instance(instance).cloned() {
            Some(old_id) => rejoin(context, group, attempt.waiting, request, &old_id, new_id),
            None => add(context, group, attempt, new_id),
        };
    }
    if attempt.waiting.version < MEMBER_ID_REQUIRED_SINCE {
        return add(context, group, attempt, new_id);
    }
    group.add_pending_join(new_id.clone());
    set_session(context, group.id(), &new_id, timeout(request.session_timeout_ms));
    attempt.refuse(context, &new_id, ErrorCode::MemberIdRequired)
}

/// A member joins with a member id.
fn join_existing(context: &mut GroupContext<'_>, group: &mut ClassicGroup, attempt: &JoinAttempt<'_>) -> GroupOutcome {
    let request = attempt.request;
    let id = &request.member_id;
    if !group.supports(&request.protocol_type, &request.protocols) {
        return attempt.refuse(context, id, ErrorCode::InconsistentGroupProtocol);
    }
    if group.pending_joins().contains(id) {
        if request.group_instance_id.is_some() {
            // Only dynamic members get an id before they join. Kafka fails an assertion here.
            return attempt.refuse(context, "", ErrorCode::UnknownServerError);
        }
        if let Err(error) = check_size(context, group, attempt, id) {
            return attempt.refuse(context, id, error);
        }
        return add(context, group, attempt, id.detached());
    }
    let valid = group.validate_member(id, request.group_instance_id.as_ref());
    if let Err(error) = valid.and_then(|()| check_size(context, group, attempt, id)) {
        return attempt.refuse(context, id, error);
    }
    let same = group.member(id).is_some_and(|member| member.has_protocols(&request.protocols));
    match group.state() {
        // The leader joins again to get a new assignment, for example because a topic has new partitions.
        GroupState::Stable if same && !group.is_leader(id) => attempt.respond(context, join_response(group, id)),
        // The member has probably not received its first response.
        GroupState::CompletingRebalance if same => attempt.respond(context, join_response(group, id)),
        GroupState::PreparingRebalance(_) | GroupState::CompletingRebalance | GroupState::Stable => {
            update_member(context, group, attempt.waiting, request, id);
            rebalance(context, group)
        }
        GroupState::Empty => attempt.refuse(context, id, ErrorCode::UnknownMemberId),
    }
}

fn add(
    context: &mut GroupContext<'_>,
    group: &mut ClassicGroup,
    attempt: &JoinAttempt<'_>,
    id: KafkaString,
) -> GroupOutcome {
    let JoinAttempt { waiting, client, request } = attempt;
    let member = Member {
        id: id.clone(),
        instance: request.group_instance_id.as_ref().map(KafkaString::detached),
        client_id: client.client_id.detached(),
        client_host: client.stored_host(),
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        session_timeout_ms: request.session_timeout_ms,
        protocols: protocols_of(&request.protocols),
        assignment: Bytes::new(),
        awaiting_join: Some(*waiting),
        awaiting_sync: None,
        is_new: true,
    };
    if let GroupState::PreparingRebalance(JoinPhase::First { delay, remaining, .. }) = group.state() {
        group.set_join_phase(JoinPhase::First { member_joined: true, delay, remaining });
    }
    group.add(member, &request.protocol_type);
    set_session(context, group.id(), &id, NEW_MEMBER_JOIN_TIME);
    if group.is_preparing() { complete_if_all_joined(context, group) } else { start_rebalance(context, group) }
}
