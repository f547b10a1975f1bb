//! Members of a consumer group that speak the classic protocol. Their generation is their member epoch, and none of
//! them leads. A Heartbeat tells a member to join when it can take a step. JoinGroup takes the step, and SyncGroup
//! fetches its result.

use super::assignment::{consumer_settings, reconcile, request_partitions};
use super::conversion::{downgrade, may_downgrade};
use super::embedded::{classic_metadata, decode, encode_assignment, owned_partitions, rack_of};
use super::heartbeat::member_id;
use super::leave::remove_consumers;
use super::subscriptions::{ConsumerEditor, follow_topics, update_profile};
use crate::group::classic::join::{JoinAttempt, MEMBER_ID_REQUIRED_SINCE};
use crate::group::classic::leave::leave_response;
use crate::group::classic::rebalance::set_session;
use crate::group::modern::admission::{Applicant, admit, check_room, find_member, updated, updated_timeout};
use crate::group::modern::editor::{all_or_nothing, check_size};
use crate::group::modern::reconcile::check_state;
use crate::group::modern::refusal::Refusal;
use crate::group::modern::sessions::{begin_request, set_rebalance_timer};
use crate::group::modern::target::{TargetState, wait_for_target};
use crate::group::operation::{GroupContext, GroupOutcome, GroupTimer, join_error};
use crate::group::state::classic_group::CONSUMER;
use crate::group::state::member::{protocols_of, timeout};
use crate::group::state::modern::{
    Consumer, ConsumerProfile, MemberState, ModernGroup, ModernMember, ModernState, Unset, sorted_set,
};
use crate::group::state::waiting::{AdmittedRequest, Claim, ConsumerInput, ReplyInput};
use crate::response::Reply;
use settings::ConsumerGroupSettings;
use wire::messages::consumer_group_member_metadata_value::ClassicMemberMetadata;
use wire::messages::leave_group_request::MemberIdentity;
use wire::messages::{
    ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupResponse, LeaveGroupResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use wire::{ErrorCode, KafkaString};

pub(crate) fn join(
    context: &mut GroupContext<'_>,
    mut editor: ConsumerEditor<'_>,
    attempt: &JoinAttempt<'_>,
) -> Result<GroupOutcome, Refusal> {
    let request = attempt.request;
    check_size(context, request.protocols.iter().map(|offer| 2 + offer.name.len() + offer.metadata.len()).sum())?;
    let settings = consumer_settings(context, editor.id());
    let id = member_id(context, &request.member_id);
    let instance = request.group_instance_id.as_ref();
    let subscription: Option<ConsumerProtocolSubscription> =
        request.protocols.first().and_then(|it| decode(&it.metadata));
    let claim = Claim { epoch: None, owned: subscription.as_ref().map(|it| owned_partitions(context.topics, it)) };
    let is_joining = instance.is_none() || request.member_id.is_empty();
    let applicant = Applicant { id: &id, instance, is_joining, claim: &claim };
    check_room(editor.group(), &applicant, settings.members_max)?;
    let may_migrate = context.settings.protocols.allows_upgrade() || context.settings.protocols.allows_downgrade();
    let fits = request.protocols.iter().any(|offer| editor.group().kind().all_classic_members_support(&offer.name));
    if !may_migrate || request.protocol_type != CONSUMER || !fits {
        return Err(ErrorCode::InconsistentGroupProtocol.into());
    }
    if request.member_id.is_empty() && instance.is_none() && attempt.waiting.version >= MEMBER_ID_REQUIRED_SINCE {
        return Ok(GroupOutcome::reply(Reply::whole(attempt.waiting, join_error(&id, ErrorCode::MemberIdRequired))));
    }
    let (admitted, has_new_subscription) =
        all_or_nothing(context, editor.groups(), &request.group_id, |context, groups| {
            let mut editor = ConsumerEditor::open(groups, &request.group_id)?;
            let admitted = admit(&mut editor, &applicant)?;
            let profile =
                profile_of(attempt, subscription.ok_or(ErrorCode::InconsistentGroupProtocol)?, &admitted.profile);
            let has_new_subscription = update_profile(context, &mut editor, &admitted, profile);
            check_state(editor.member(&id), &claim)?;
            Ok((admitted, has_new_subscription))
        })?;
    follow_topics(context, &mut editor, &id);
    context.timers.cancel(&GroupTimer::Rebalance(editor.id().clone(), id));
    let replaces_consumer = admitted.replaced.is_some() && admitted.profile.classic_member_metadata.is_none();
    let input = ReplyInput::ClassicJoin(ConsumerInput { claim, has_new_subscription, wants_assignment: false });
    let request = begin_request(context, &mut editor, admitted, settings.session_timeout, attempt.waiting, input);
    if replaces_consumer && may_downgrade(context, editor.group()) {
        return Ok(join_and_downgrade(context, editor, request, &settings));
    }
    Ok(answer_join(context, &mut editor, request, &settings))
}

fn profile_of(
    attempt: &JoinAttempt<'_>,
    subscription: ConsumerProtocolSubscription,
    old: &ConsumerProfile,
) -> ConsumerProfile {
    let JoinAttempt { client, request, .. } = attempt;
    ConsumerProfile {
        instance_id: updated(&request.group_instance_id, &old.instance_id),
        rack_id: updated(&rack_of(&subscription), &old.rack_id),
        client_id: client.client_id.detached(),
        client_host: client.stored_host(),
        subscribed_topic_names: sorted_set(subscription.topics),
        rebalance_timeout_ms: updated_timeout(request.rebalance_timeout_ms, old.rebalance_timeout_ms),
        server_assignor: old.server_assignor.clone(),
        classic_member_metadata: Some(classic_metadata(request.session_timeout_ms, protocols_of(&request.protocols))),
        ..Unset::unset()
    }
}

/// A static member has replaced the last member of the consumer protocol. A stable group needs no rebalance for that.
fn join_and_downgrade(
    context: &mut GroupContext<'_>,
    mut editor: ConsumerEditor<'_>,
    request: AdmittedRequest,
    settings: &ConsumerGroupSettings,
) -> GroupOutcome {
    let ReplyInput::ClassicJoin(input) = &request.input else { unreachable!("the request is a JoinGroup") };
    if editor.group().state() != ModernState::Assigning {
        reconcile(context, &mut editor, &request.member, input);
    }
    let response = join_response(editor.member(&request.member));
    let needs_rebalance = editor.group().state() != ModernState::Stable;
    let group = editor.id().clone();
    if downgrade(context, editor.groups(), &group, needs_rebalance) {
        return GroupOutcome::reply(Reply::whole(request.client, response));
    }
    answer_join(context, &mut editor, request, settings)
}

/// Runs again if the request has to wait for the assignor. The member then has its rebalance timeout for SyncGroup.
pub(crate) fn answer_join(
    context: &mut GroupContext<'_>,
    editor: &mut ConsumerEditor<'_>,
    request: AdmittedRequest,
    settings: &ConsumerGroupSettings,
) -> GroupOutcome {
    if request_partitions(context, editor, request.group_epoch, settings) == TargetState::Coming {
        return wait_for_target(context, editor, request);
    }
    let ReplyInput::ClassicJoin(input) = &request.input else { unreachable!("the request is a JoinGroup") };
    reconcile(context, editor, &request.member, input);
    let member = editor.member(&request.member);
    set_rebalance_timer(context, editor.id(), member);
    GroupOutcome::reply(Reply::whole(request.client, join_response(member)))
}

fn join_response(member: &ModernMember<Consumer>) -> JoinGroupResponse {
    JoinGroupResponse {
        generation_id: member.current.epoch,
        protocol_type: Some(KafkaString::from_static(CONSUMER)),
        protocol_name: member.profile.classic_member_metadata.as_ref().and_then(first_protocol).cloned(),
        member_id: member.id.clone(),
        ..Default::default()
    }
}

fn first_protocol(classic: &ClassicMemberMetadata) -> Option<&KafkaString> {
    classic.supported_protocols.first().map(|protocol| &protocol.name)
}

/// Checks the protocol and the generation of a member, and restarts its session.
fn hear_from<'a>(
    context: &mut GroupContext<'_>,
    group: &KafkaString,
    member: &'a ModernMember<Consumer>,
    generation: i32,
) -> Result<&'a ClassicMemberMetadata, ErrorCode> {
    let classic = member.profile.classic_member_metadata.as_ref().ok_or(ErrorCode::UnknownMemberId)?;
    if generation != member.current.epoch {
        return Err(ErrorCode::IllegalGeneration);
    }
    set_session(context, group, &member.id, timeout(classic.session_timeout_ms));
    Ok(classic)
}

pub(crate) fn sync(
    context: &mut GroupContext<'_>,
    group: &ModernGroup<Consumer>,
    request: &SyncGroupRequest,
) -> Result<SyncGroupResponse, Refusal> {
    let member = find_member(group, &request.member_id, request.group_instance_id.as_ref())?;
    let classic = hear_from(context, group.id(), member, request.generation_id)?;
    if request.protocol_type.as_ref().is_some_and(|name| *name != CONSUMER)
        || request.protocol_name.as_ref().is_some_and(|name| Some(name) != first_protocol(classic))
    {
        return Err(ErrorCode::InconsistentGroupProtocol.into());
    }
    // A member that has to revoke partitions stays in its epoch, and learns here which ones.
    if member.current.epoch < group.target_epoch().epoch && member.current.state != MemberState::Unrevoked {
        set_rebalance_timer(context, group.id(), member);
        return Err(ErrorCode::RebalanceInProgress.into());
    }
    context.timers.cancel(&GroupTimer::Rebalance(group.id().clone(), member.id.clone()));
    Ok(SyncGroupResponse {
        protocol_type: request.protocol_type.clone(),
        protocol_name: request.protocol_name.clone(),
        assignment: encode_assignment(context.topics, classic, member.current.assigned_items()),
        ..Default::default()
    })
}

pub(crate) fn heartbeat(
    context: &mut GroupContext<'_>,
    editor: &mut ConsumerEditor<'_>,
    request: &HeartbeatRequest,
) -> Result<(), Refusal> {
    let group = editor.group();
    let member = find_member(group, &request.member_id, request.group_instance_id.as_ref())?;
    hear_from(context, group.id(), member, request.generation_id)?;
    if can_take_step(group, member) {
        set_rebalance_timer(context, group.id(), member);
        return Err(ErrorCode::RebalanceInProgress.into());
    }
    // With only classic members, this heartbeat has to notice changed topics and start the assignor.
    if group.kind().classic_members() == group.members().len() {
        follow_topics(context, editor, &request.member_id);
        let settings = consumer_settings(context, editor.id());
        request_partitions(context, editor, editor.group().epoch(), &settings);
    }
    Ok(())
}

/// A join stops an eager consumer. So a member that waits joins only when all its new partitions are free.
fn can_take_step(group: &ModernGroup<Consumer>, member: &ModernMember<Consumer>) -> bool {
    let current = &member.current;
    let all_are_free = || member.target.iter().all(|it| current.held(it).is_some() || group.kind().holders(it) == 0);
    current.epoch < group.target_epoch().epoch
        || current.state == MemberState::Unrevoked
        || (current.state == MemberState::Unreleased && all_are_free())
}

/// Administrators remove members of both protocols with LeaveGroup, static ones by their group.instance.id alone.
pub(crate) fn leave(
    context: &mut GroupContext<'_>,
    editor: ConsumerEditor<'_>,
    members: &[MemberIdentity],
) -> LeaveGroupResponse {
    let group = editor.group();
    let mut leaving = Vec::new();
    let response = leave_response(members, |named| {
        let member = match named.group_instance_id.as_ref() {
            Some(instance) if named.member_id.is_empty() => {
                group.static_member(instance).ok_or(ErrorCode::UnknownMemberId)
            }
            instance => find_member(group, &named.member_id, instance).map_err(|refusal| refusal.error),
        };
        member.map(|member| leaving.push(member.id.clone()))
    });
    if !leaving.is_empty() {
        remove_consumers(context, editor, &sorted_set(leaving));
    }
    response
}
