//! StreamsGroupHeartbeat, until the member is admitted or has left.

use super::assignment::{StreamsEditor, streams_settings};
use super::request::{check_tasks, keeps_profile, owned_tasks, profile_of, task_offsets, topology_of};
use super::response::answer_streams_heartbeat;
use crate::group::modern::admission::{Admitted, Applicant, admit, check_room, find_member};
use crate::group::modern::editor::{all_or_nothing, check_size};
use crate::group::modern::reconcile::check_state;
use crate::group::modern::refusal::{Refusal, message, require};
use crate::group::modern::sessions::{begin_request, forget_member, go_away};
use crate::group::operation::{GroupContext, GroupOutcome, GroupTimer, Sender};
use crate::group::state::any_group::Group;
use crate::group::state::groups::Groups;
use crate::group::state::modern::{AWAY_EPOCH, Change, JOIN_EPOCH, Streams, Topology, Unset};
use crate::group::state::waiting::{Claim, ReplyInput, StreamsInput};
use crate::response::Reply;
use crate::runtime::batch_bytes;
use base::SortedMap;
use settings::StreamsGroupSettings;
use std::sync::Arc;
use wire::messages::streams_group_metadata_value::LastAssignmentConfig;
use wire::messages::streams_group_topology_value::Subtopology;
use wire::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, StreamsGroupMetadataValue};
use wire::{ErrorCode, KafkaString};

/// The validated topology epoch while the topics do not fit the topology.
const NOT_VALIDATED: i32 = -1;

pub(crate) fn streams_heartbeat(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    sender: &Sender<'_>,
    request: &StreamsGroupHeartbeatRequest,
) -> GroupOutcome {
    let handle = if request.member_epoch < JOIN_EPOCH { leave } else { take_part };
    handle(context, groups, sender, request)
        .unwrap_or_else(|refusal| GroupOutcome::reply(Reply::whole(sender.waiting, refusal.to_streams())))
}

fn take_part(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    sender: &Sender<'_>,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<GroupOutcome, Refusal> {
    let settings = streams_settings(context, &request.group_id);
    let claim = Claim { epoch: Some(request.member_epoch), owned: owned_tasks(request) };
    let offsets = request.task_offsets.as_deref().map(task_offsets).transpose()?;
    let end_offsets = request.task_end_offsets.as_deref().map(task_offsets).transpose()?;
    let is_joining = request.member_epoch == JOIN_EPOCH;
    let applicant =
        Applicant { id: &request.member_id, instance: request.instance_id.as_ref(), is_joining, claim: &claim };
    let has_created_group = groups.get(&request.group_id).is_none();
    let was_empty = groups.get(&request.group_id).is_none_or(Group::is_empty);
    let admitted = all_or_nothing(context, groups, &request.group_id, |context, groups| {
        let mut editor = open_group(groups, &request.group_id, is_joining)?;
        if is_joining {
            check_room(editor.group(), &applicant, settings.members_max)?;
        }
        let admitted = admit(&mut editor, &applicant)?;
        let needs_rebalance = store_profile(&mut editor, &admitted, sender, request);
        let metadata = current_metadata(context, &mut editor, request, &settings)?;
        if needs_rebalance || metadata != **editor.group().metadata() {
            raise_epoch(context, &mut editor, metadata);
        }
        check_state(editor.member(&admitted.id), &claim)?;
        Ok(admitted)
    })?;
    let memory = groups.memory().clone();
    let mut editor = StreamsEditor::open(groups, &request.group_id)?;
    let group = editor.group_mut();
    group.report_of(&admitted.id).expect("the member is admitted").update(offsets, end_offsets, &memory);
    if was_empty {
        group.kind_mut().end_shutdown();
    }
    if request.shutdown_application {
        group.kind_mut().request_shutdown(&admitted.id);
    }
    if was_empty && !settings.initial_rebalance_delay.is_zero() {
        let end = context.now.monotonic + settings.initial_rebalance_delay;
        context.timers.set_if_absent(GroupTimer::InitialDelay(group.id().clone()), end);
    }
    if editor.member(&admitted.id).profile.user_endpoint != admitted.profile.user_endpoint {
        editor.group_mut().kind_mut().on_endpoints_changed();
    }
    let input = ReplyInput::Streams(StreamsInput {
        claim,
        endpoints_epoch: request.endpoint_information_epoch,
        has_created_group,
    });
    let request = begin_request(context, &mut editor, admitted, settings.session_timeout, sender.waiting, input);
    Ok(answer_streams_heartbeat(context, &mut editor, request, &settings))
}

/// A joining member creates the group. It may take the id, and so the offsets, of an empty classic group.
fn open_group<'a>(groups: &'a mut Groups, id: &KafkaString, is_joining: bool) -> Result<StreamsEditor<'a>, Refusal> {
    match groups.get(id) {
        Some(group @ Group::Classic(_)) if is_joining && group.is_empty() => Ok(StreamsEditor::create(groups, id)),
        None if is_joining => Ok(StreamsEditor::create(groups, id)),
        None => Err(Refusal::new(ErrorCode::GroupIdNotFound, format!("Streams group {id} not found."))),
        Some(_) => StreamsEditor::open(groups, id),
    }
}

/// Returns true if the group needs a rebalance. A static member may come back from another host without one.
fn store_profile(
    editor: &mut StreamsEditor<'_>,
    admitted: &Admitted<Streams>,
    sender: &Sender<'_>,
    request: &StreamsGroupHeartbeatRequest,
) -> bool {
    let old = &admitted.profile;
    if keeps_profile(request, sender.client, old) {
        return false;
    }
    let new = profile_of(request, sender.client, old);
    if new == **old {
        return false;
    }
    let needs_rebalance = new.instance_id.is_none()
        || new.topology_epoch != old.topology_epoch
        || new.rack_id != old.rack_id
        || new.client_tags != old.client_tags
        || new.process_id != old.process_id;
    editor.write(Change::Profile(admitted.id.clone(), Some(Arc::new(new))));
    // The heartbeat may have to wait for the assignor. Kafka cannot serve a member that lacks this record.
    if !editor.member(&admitted.id).current.has_record() {
        editor.write(Change::Current(admitted.id.clone(), Some(Unset::unset())));
    }
    needs_rebalance
}

/// The first member's topology becomes that of the group. Returns its epoch.
fn store_topology(editor: &mut StreamsEditor<'_>, sent: Option<Topology>) -> Result<i32, Refusal> {
    fn by_id(topology: &Topology) -> SortedMap<&KafkaString, &Subtopology> {
        topology.subtopologies.iter().map(|part| (&part.subtopology_id, part)).collect()
    }
    if let Some(known) = editor.group().kind().topology() {
        let fits =
            |sent: Topology| sent.epoch < known.epoch || (sent.epoch == known.epoch && by_id(&sent) == by_id(known));
        require(sent.is_none_or(fits), "Topology updates are not supported yet.")?;
        return Ok(known.epoch);
    }
    // With this error, the member joins again and sends its topology.
    let sent = sent.ok_or(ErrorCode::UnknownMemberId)?;
    let epoch = sent.epoch;
    editor.write(Change::Own(Some(Arc::new(sent))));
    Ok(epoch)
}

/// Checks the topology against the topics. The result differs from the group's record if the assignor has new input.
fn current_metadata(
    context: &GroupContext<'_>,
    editor: &mut StreamsEditor<'_>,
    request: &StreamsGroupHeartbeatRequest,
    settings: &StreamsGroupSettings,
) -> Result<StreamsGroupMetadataValue, Refusal> {
    let topology_epoch = store_topology(editor, request.topology.as_ref().map(topology_of))?;
    check_size(context, batch_bytes(editor.groups().written()))?;
    let checked = editor.group_mut().kind_mut().configure(context.topics);
    let (metadata_hash, configured) =
        checked.map_err(|error| Refusal { error: error.code, message: error.message.as_deref().map(message) })?;
    check_tasks(request, &configured)?;
    let config = |key, value: String| LastAssignmentConfig {
        key: KafkaString::from_static(key),
        value: value.into(),
        ..Default::default()
    };
    let mut configs = vec![config("num.standby.replicas", settings.standby_replicas.to_string())];
    if !settings.rack_aware_tags.is_empty() {
        configs.push(config("rack.aware.assignment.tags", settings.rack_aware_tags.join(",")));
    }
    Ok(StreamsGroupMetadataValue {
        metadata_hash,
        validated_topology_epoch: if configured.problem.is_none() { topology_epoch } else { NOT_VALIDATED },
        last_assignment_configs: Some(configs),
        ..(**editor.group().metadata()).clone()
    })
}

fn raise_epoch(context: &mut GroupContext<'_>, editor: &mut StreamsEditor<'_>, metadata: StreamsGroupMetadataValue) {
    editor.raise_epoch(|epoch| StreamsGroupMetadataValue { epoch, ..metadata });
    context.shared.rebalances.streams += 1;
}

fn leave(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    sender: &Sender<'_>,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<GroupOutcome, Refusal> {
    let mut editor = StreamsEditor::open(groups, &request.group_id)?;
    // A member that was fenced may ask for this, too.
    if request.shutdown_application {
        editor.group_mut().kind_mut().request_shutdown(&request.member_id.detached());
    }
    let member_id = find_member(editor.group(), &request.member_id, request.instance_id.as_ref())?.id.clone();
    let member_epoch = request.member_epoch;
    if member_epoch == AWAY_EPOCH {
        go_away(context, &mut editor, &member_id);
    } else {
        remove_streams_member(context, &mut editor, &member_id);
    }
    let response = StreamsGroupHeartbeatResponse { member_id, member_epoch, ..Default::default() };
    Ok(GroupOutcome::reply(Reply::whole(sender.waiting, response)))
}

pub(crate) fn remove_streams_member(context: &mut GroupContext<'_>, editor: &mut StreamsEditor<'_>, id: &KafkaString) {
    let group = editor.id().clone();
    editor.remove_member(id);
    forget_member(context, editor.groups(), &group, id);
    raise_epoch(context, editor, (**editor.group().metadata()).clone());
}
