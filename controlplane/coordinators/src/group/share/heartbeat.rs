//! ShareGroupHeartbeat.

use super::assignment::{ShareEditor, needs_rebalance, raise_epoch, reconcile, share_settings, start_assignor};
use super::partitions::initialize_subscribed;
use crate::group::modern::admission::{Admitted, Applicant, admit, check_room, find_member, keeps, updated};
use crate::group::modern::editor::{all_or_nothing, check_size};
use crate::group::modern::refusal::{Refusal, check_entries, require, require_text};
use crate::group::modern::sessions::{begin_request, forget_member};
use crate::group::modern::target::{TargetState, request_target, wait_for_target};
use crate::group::operation::{GroupContext, GroupEffect, GroupOutcome, Sender};
use crate::group::settings::wire_millis;
use crate::group::state::groups::Groups;
use crate::group::state::modern::{Change, JOIN_EPOCH, LEAVE_EPOCH, Share, ShareProfile, by_topic, sorted_set};
use crate::group::state::waiting::{AdmittedRequest, Claim, ReplyInput};
use crate::response::Reply;
use access::{AclOperation, AclResource, Rights};
use base::TopicId;
use settings::ShareGroupSettings;
use std::sync::Arc;
use wire::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use wire::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use wire::{ErrorCode, KafkaString};

/// Kafka's limit for a member id, in UTF-16 units.
const MEMBER_ID_UNITS_MAX: usize = 36;

/// The checks that need no group.
pub(crate) fn check_share_heartbeat(request: &ShareGroupHeartbeatRequest, rights: &Rights) -> Result<(), Refusal> {
    if !(1..=MEMBER_ID_UNITS_MAX).contains(&request.member_id.encode_utf16().count()) {
        return Err(ErrorCode::InvalidRequest.into());
    }
    let names = request.subscribed_topic_names.as_deref().unwrap_or_default();
    check_entries(names.len())?;
    if !names.iter().all(|name| rights.allows(AclOperation::Describe, AclResource::Topic(name))) {
        return Err(ErrorCode::TopicAuthorizationFailed.into());
    }
    require_text(&[
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("RackId", request.rack_id.as_ref()),
    ])?;
    let epoch = request.member_epoch;
    require(epoch != JOIN_EPOCH || !names.is_empty(), "SubscribedTopicNames must be set in first request.")?;
    require(epoch >= LEAVE_EPOCH, "MemberEpoch is invalid.")
}

pub(crate) fn share_heartbeat(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    sender: &Sender<'_>,
    request: &ShareGroupHeartbeatRequest,
) -> GroupOutcome {
    let handle = if request.member_epoch == LEAVE_EPOCH { leave } else { take_part };
    handle(context, groups, sender, request)
        .unwrap_or_else(|refusal| GroupOutcome::reply(Reply::whole(sender.waiting, refusal.to_share())))
}

fn take_part(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    sender: &Sender<'_>,
    request: &ShareGroupHeartbeatRequest,
) -> Result<GroupOutcome, Refusal> {
    check_size(context, request.subscribed_topic_names.iter().flatten().map(|name| name.len() + 1).sum())?;
    let id = &request.group_id;
    let settings = share_settings(context, id);
    let claim = Claim { epoch: Some(request.member_epoch), owned: Some(Vec::new()) };
    let is_joining = request.member_epoch == JOIN_EPOCH;
    let applicant = Applicant { id: &request.member_id, instance: None, is_joining, claim: &claim };
    let (admitted, has_raised_epoch) = all_or_nothing(context, groups, id, |context, groups| {
        let mut editor = match groups.get(id) {
            None if is_joining => ShareEditor::create(groups, id),
            None => return Err(Refusal::new(ErrorCode::GroupIdNotFound, format!("Share group {id} not found."))),
            Some(_) => ShareEditor::open(groups, id)?,
        };
        check_room(editor.group(), &applicant, settings.members_max)?;
        let admitted = admit(&mut editor, &applicant)?;
        let has_new_subscription = store_profile(&mut editor, &admitted, sender, request);
        let raises_epoch = has_new_subscription || needs_rebalance(context.topics, editor.group_mut());
        if raises_epoch {
            raise_epoch(context, &mut editor);
        }
        Ok((admitted, raises_epoch))
    })?;
    let mut editor = ShareEditor::open(groups, id)?;
    let input = ReplyInput::Share { has_raised_epoch, wants_assignment: request.subscribed_topic_names.is_some() };
    let request = begin_request(context, &mut editor, admitted, settings.session_timeout, sender.waiting, input);
    Ok(answer_share_heartbeat(context, &mut editor, request, &settings))
}

/// Returns true if the subscription has changed.
fn store_profile(
    editor: &mut ShareEditor<'_>,
    admitted: &Admitted<Share>,
    sender: &Sender<'_>,
    request: &ShareGroupHeartbeatRequest,
) -> bool {
    let old = &admitted.profile;
    let names =
        request.subscribed_topic_names.as_ref().map(|names| sorted_set(names.iter().map(KafkaString::detached)));
    let names = names.filter(|names| *names != old.subscribed_topic_names);
    let has_new_names = names.is_some();
    let is_same_client = sender.client.is_stored_as(&old.client_id, &old.client_host);
    if has_new_names || !is_same_client || !keeps(&request.rack_id, &old.rack_id) {
        let new = ShareProfile {
            rack_id: updated(&request.rack_id, &old.rack_id),
            client_id: sender.client.client_id.detached(),
            client_host: sender.client.stored_host(),
            subscribed_topic_names: names.unwrap_or_else(|| old.subscribed_topic_names.clone()),
            ..Default::default()
        };
        editor.write(Change::Profile(admitted.id.clone(), Some(Arc::new(new))));
    }
    has_new_names
}

/// Runs again if the request has to wait for the assignor.
pub(crate) fn answer_share_heartbeat(
    context: &mut GroupContext<'_>,
    editor: &mut ShareEditor<'_>,
    request: AdmittedRequest,
    settings: &ShareGroupSettings,
) -> GroupOutcome {
    let interval = settings.assignment_interval;
    if request_target(context, editor.group_mut(), request.group_epoch, interval, start_assignor) == TargetState::Coming
    {
        return wait_for_target(context, editor, request);
    }
    let ReplyInput::Share { has_raised_epoch, wants_assignment } = request.input else {
        unreachable!("the request is a heartbeat of a share group")
    };
    let id = editor.id().clone();
    let initialization = all_or_nothing(context, editor.groups(), &id, |context, groups| {
        Ok(initialize_subscribed(context, &mut ShareEditor::open(groups, &id)?))
    });
    let effect = match initialization {
        Ok(initialization) => initialization.map(GroupEffect::Initializing),
        Err(refusal) => return GroupOutcome::reply(refusal.reply_to(&request)),
    };
    let may_change = has_raised_epoch || !editor.group().is_reconciled(editor.member(&request.member));
    let has_changed = may_change && reconcile(context, editor, &request.member);
    let current = &editor.member(&request.member).current;
    let topic = |(TopicId(topic_id), partitions)| TopicPartitions { topic_id, partitions, ..Default::default() };
    let assignment = || Assignment {
        topic_partitions: by_topic(current.assigned_items()).map(topic).collect(),
        ..Default::default()
    };
    let response = ShareGroupHeartbeatResponse {
        member_id: Some(request.member),
        member_epoch: current.epoch,
        heartbeat_interval_ms: wire_millis(settings.heartbeat_interval),
        assignment: (has_changed || wants_assignment).then(assignment),
        ..Default::default()
    };
    GroupOutcome { effect, ..GroupOutcome::reply(Reply::whole(request.client, response)) }
}

fn leave(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    sender: &Sender<'_>,
    request: &ShareGroupHeartbeatRequest,
) -> Result<GroupOutcome, Refusal> {
    let mut editor = ShareEditor::open(groups, &request.group_id)?;
    let id = find_member(editor.group(), &request.member_id, None)?.id.clone();
    remove_share_member(context, &mut editor, &id);
    let response = ShareGroupHeartbeatResponse { member_id: Some(id), member_epoch: LEAVE_EPOCH, ..Default::default() };
    Ok(GroupOutcome::reply(Reply::whole(sender.waiting, response)))
}

pub(crate) fn remove_share_member(context: &mut GroupContext<'_>, editor: &mut ShareEditor<'_>, id: &KafkaString) {
    let group = editor.id().clone();
    editor.remove_member(id);
    forget_member(context, editor.groups(), &group, id);
    raise_epoch(context, editor);
}
