//! ConsumerGroupHeartbeat.

use super::assignment::{consumer_settings, reconcile, request_partitions};
use super::conversion::upgrade;
use super::leave::remove_consumers;
use super::subscriptions::{ConsumerEditor, check_pattern_job, follow_topics, refresh_pattern, update_profile};
use crate::group::classic::rebalance::release_waiting_members;
use crate::group::modern::admission::{
    Admitted, Applicant, SAME_TIMEOUT, admit, check_room, find_member, keeps, updated, updated_timeout,
};
use crate::group::modern::editor::{all_or_nothing, check_size};
use crate::group::modern::reconcile::check_state;
use crate::group::modern::refusal::{Refusal, check_entries, require, require_text};
use crate::group::modern::sessions::{begin_request, go_away};
use crate::group::modern::target::{TargetState, wait_for_target};
use crate::group::operation::{GroupContext, GroupOutcome, Sender};
use crate::group::settings::wire_millis;
use crate::group::state::any_group::Group;
use crate::group::state::groups::Groups;
use crate::group::state::modern::{
    AWAY_EPOCH, Consumer, ConsumerProfile, JOIN_EPOCH, LEAVE_EPOCH, by_topic, partitions_of, pattern_of, sorted_set,
};
use crate::group::state::waiting::{AdmittedRequest, Claim, ConsumerInput, ReplyInput};
use crate::pattern::TopicPattern;
use crate::response::Reply;
use access::{AclOperation, AclResource, Rights};
use base::{TopicId, Uuid};
use settings::ConsumerGroupSettings;
use wire::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use wire::{ErrorCode, KafkaString};

/// From this version on, a member makes its own id (KIP-1082).
const OWN_MEMBER_ID_SINCE: i16 = 1;
/// An error quotes this much of a pattern, so that the reason still fits into the message.
const QUOTED_BYTES_MAX: usize = 8 << 10;

/// The checks that need no group.
pub(crate) fn check_consumer_heartbeat(
    request: &ConsumerGroupHeartbeatRequest,
    version: i16,
    assignors: &[&str],
    rights: &Rights,
) -> Result<(), Refusal> {
    let names = request.subscribed_topic_names.as_deref().unwrap_or_default();
    check_entries(
        names.len() + request.topic_partitions.iter().flatten().map(|it| it.partitions.len()).sum::<usize>(),
    )?;
    if !names.iter().all(|name| rights.allows(AclOperation::Describe, AclResource::Topic(name))) {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    let epoch = request.member_epoch;
    let needs_id = version >= OWN_MEMBER_ID_SINCE || epoch > JOIN_EPOCH || epoch == LEAVE_EPOCH;
    require_text(&[
        ("MemberId", needs_id.then_some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_ref()),
        ("RackId", request.rack_id.as_ref()),
    ])?;
    if epoch == JOIN_EPOCH {
        require(request.rebalance_timeout_ms != SAME_TIMEOUT, "RebalanceTimeoutMs must be provided in first request.")?;
        let owns_nothing = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
        require(owns_nothing, "TopicPartitions must be empty when (re-)joining.")?;
        let text = "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.";
        require(has_subscription(request), text)?;
    }
    require(epoch != AWAY_EPOCH || request.instance_id.is_some(), "InstanceId can't be null.")?;
    require(epoch >= AWAY_EPOCH, "MemberEpoch is invalid.")?;
    if let Some(name) = request.server_assignor.as_deref().filter(|name| !assignors.contains(name)) {
        let text = format!("ServerAssignor {name} is not supported. Supported assignors: {}.", assignors.join(", "));
        return Err(Refusal::new(ErrorCode::UnsupportedAssignor, text));
    }
    Ok(())
}

fn has_subscription(request: &ConsumerGroupHeartbeatRequest) -> bool {
    request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some()
}

pub(crate) fn consumer_heartbeat(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    sender: &Sender<'_>,
    request: &ConsumerGroupHeartbeatRequest,
) -> GroupOutcome {
    let handle = if request.member_epoch < JOIN_EPOCH { leave } else { take_part };
    handle(context, groups, sender, request)
        .unwrap_or_else(|refusal| GroupOutcome::reply(Reply::whole(sender.waiting, refusal.to_consumer())))
}

fn take_part(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    sender: &Sender<'_>,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<GroupOutcome, Refusal> {
    check_size(context, request.subscribed_topic_names.iter().flatten().map(|name| name.len() + 1).sum())?;
    let settings = consumer_settings(context, &request.group_id);
    let id = member_id(context, &request.member_id);
    let owned = request.topic_partitions.as_ref();
    let owned = owned.map(|topics| sorted_set(topics.iter().flat_map(|it| partitions_of(it.topic_id, &it.partitions))));
    let claim = Claim { epoch: Some(request.member_epoch), owned };
    let is_joining = request.member_epoch == JOIN_EPOCH;
    let applicant = Applicant { id: &id, instance: request.instance_id.as_ref(), is_joining, claim: &claim };
    let (admitted, has_new_subscription) = all_or_nothing(context, groups, &request.group_id, |context, groups| {
        let mut editor = open_group(context, groups, request, &settings)?;
        check_room(editor.group(), &applicant, settings.members_max)?;
        let admitted = admit(&mut editor, &applicant)?;
        let has_new_subscription = store_profile(context, &mut editor, &admitted, sender, request)?;
        check_pattern_job(&mut editor, &id)?;
        check_state(editor.member(&id), &claim)?;
        Ok((admitted, has_new_subscription))
    })?;
    if let Some(upgraded) = groups.deleted_classic() {
        release_waiting_members(context, upgraded);
    }
    let mut editor = ConsumerEditor::open(groups, &request.group_id)?;
    follow_topics(context, &mut editor, &id);
    refresh_pattern(context, &mut editor, &id, sender.rights, settings.regex_refresh_interval);
    // After an error or a timeout, a client sends all fields. It may have missed an assignment.
    let is_full = request.rebalance_timeout_ms != SAME_TIMEOUT && has_subscription(request) && claim.owned.is_some();
    let input = ReplyInput::Consumer(ConsumerInput { claim, has_new_subscription, wants_assignment: is_full });
    let request = begin_request(context, &mut editor, admitted, settings.session_timeout, sender.waiting, input);
    Ok(answer_heartbeat(context, &mut editor, request, &settings))
}

/// A member without an id gets one.
pub(super) fn member_id(context: &mut GroupContext<'_>, sent: &KafkaString) -> KafkaString {
    if sent.is_empty() { Uuid::random(&mut context.shared.random).to_string().into() } else { sent.clone() }
}

/// A joining member creates the group, or converts the classic group that has its id.
fn open_group<'a>(
    context: &mut GroupContext<'_>,
    groups: &'a mut Groups,
    request: &ConsumerGroupHeartbeatRequest,
    settings: &ConsumerGroupSettings,
) -> Result<ConsumerEditor<'a>, Refusal> {
    let id = &request.group_id;
    let is_joining = request.member_epoch == JOIN_EPOCH;
    match groups.get(id) {
        Some(group @ Group::Classic(_)) if is_joining && !group.is_empty() => upgrade(context, groups, id, settings),
        None | Some(Group::Classic(_)) if is_joining => Ok(ConsumerEditor::create(groups, id)),
        None => Err(Refusal::new(ErrorCode::GroupIdNotFound, format!("Consumer group {id} not found."))),
        Some(_) => ConsumerEditor::open(groups, id),
    }
}

/// Returns true if the subscription has changed.
fn store_profile(
    context: &mut GroupContext<'_>,
    editor: &mut ConsumerEditor<'_>,
    admitted: &Admitted<Consumer>,
    sender: &Sender<'_>,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<bool, Refusal> {
    let old = &admitted.profile;
    if says_nothing_new(old, sender, request) {
        return Ok(false);
    }
    let names =
        request.subscribed_topic_names.as_ref().map(|names| sorted_set(names.iter().map(KafkaString::detached)));
    let new = ConsumerProfile {
        instance_id: updated(&request.instance_id, &old.instance_id),
        rack_id: updated(&request.rack_id, &old.rack_id),
        client_id: sender.client.client_id.detached(),
        client_host: sender.client.stored_host(),
        subscribed_topic_names: names.unwrap_or_else(|| old.subscribed_topic_names.clone()),
        subscribed_topic_regex: updated(&request.subscribed_topic_regex, &old.subscribed_topic_regex),
        rebalance_timeout_ms: updated_timeout(request.rebalance_timeout_ms, old.rebalance_timeout_ms),
        server_assignor: updated(&request.server_assignor, &old.server_assignor),
        classic_member_metadata: None,
        ..Default::default()
    };
    if let Some(pattern) = pattern_of(&new).filter(|pattern| !editor.group().kind().uses_pattern(pattern)) {
        TopicPattern::check(pattern).map_err(|why| {
            let quoted = &pattern[..pattern.floor_char_boundary(QUOTED_BYTES_MAX)];
            let text = format!("SubscribedTopicRegex `{quoted}` is not a valid regular expression: {why}.");
            Refusal::new(ErrorCode::InvalidRegularExpression, text)
        })?;
    }
    Ok(update_profile(context, editor, admitted, new))
}

/// True for most heartbeats. Their cost then does not grow with the number of subscribed topics.
fn says_nothing_new(old: &ConsumerProfile, sender: &Sender<'_>, request: &ConsumerGroupHeartbeatRequest) -> bool {
    !has_subscription(request)
        && updated_timeout(request.rebalance_timeout_ms, old.rebalance_timeout_ms) == old.rebalance_timeout_ms
        && keeps(&request.instance_id, &old.instance_id)
        && keeps(&request.rack_id, &old.rack_id)
        && keeps(&request.server_assignor, &old.server_assignor)
        && sender.client.is_stored_as(&old.client_id, &old.client_host)
        && old.classic_member_metadata.is_none()
}

/// Runs again if the request has to wait for the assignor.
pub(crate) fn answer_heartbeat(
    context: &mut GroupContext<'_>,
    editor: &mut ConsumerEditor<'_>,
    request: AdmittedRequest,
    settings: &ConsumerGroupSettings,
) -> GroupOutcome {
    if request_partitions(context, editor, request.group_epoch, settings) == TargetState::Coming {
        return wait_for_target(context, editor, request);
    }
    let ReplyInput::Consumer(input) = &request.input else { unreachable!("the request is a heartbeat") };
    let has_changed = reconcile(context, editor, &request.member, input);
    let current = &editor.member(&request.member).current;
    let topic = |(TopicId(topic_id), partitions)| TopicPartitions { topic_id, partitions, ..Default::default() };
    let assignment = || Assignment {
        topic_partitions: by_topic(current.assigned_items()).map(topic).collect(),
        ..Default::default()
    };
    let response = ConsumerGroupHeartbeatResponse {
        member_id: Some(request.member),
        member_epoch: current.epoch,
        heartbeat_interval_ms: wire_millis(settings.heartbeat_interval),
        assignment: (has_changed || input.wants_assignment).then(assignment),
        ..Default::default()
    };
    GroupOutcome::reply(Reply::whole(request.client, response))
}

fn leave(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    sender: &Sender<'_>,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<GroupOutcome, Refusal> {
    let mut editor = ConsumerEditor::open(groups, &request.group_id)?;
    let id = find_member(editor.group(), &request.member_id, request.instance_id.as_ref())?.id.clone();
    let member_epoch = request.member_epoch;
    if member_epoch == AWAY_EPOCH {
        go_away(context, &mut editor, &id);
    } else {
        remove_consumers(context, editor, std::slice::from_ref(&id));
    }
    let response = ConsumerGroupHeartbeatResponse { member_id: Some(id), member_epoch, ..Default::default() };
    Ok(GroupOutcome::reply(Reply::whole(sender.waiting, response)))
}
