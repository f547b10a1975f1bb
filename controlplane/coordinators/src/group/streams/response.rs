//! The response to the StreamsGroupHeartbeat of an admitted member.

use super::assignment::{StreamsEditor, next_assignment, request_tasks};
use crate::group::modern::reconcile::store;
use crate::group::modern::refusal::message;
use crate::group::modern::target::{TargetState, wait_for_target};
use crate::group::operation::{GroupContext, GroupOutcome, GroupTimer};
use crate::group::settings::wire_millis;
use crate::group::state::modern::{JOIN_EPOCH, ModernGroup, ModernMember, Role, Streams, by_subtopology};
use crate::group::state::waiting::{AdmittedRequest, ReplyInput};
use crate::response::Reply;
use settings::StreamsGroupSettings;
use wire::messages::StreamsGroupHeartbeatResponse;
use wire::messages::streams_group_heartbeat_response::{Endpoint, EndpointToPartitions, Status, TaskIds};

/// The codes of statuses. Those about topics come from `assignors`.
const STALE_TOPOLOGY: i8 = 0;
const SHUTDOWN_APPLICATION: i8 = 4;
const ASSIGNMENT_DELAYED: i8 = 5;
const MISSING_CLIENT_TAGS: i8 = 6;
/// From this version on, clients know the status MISSING_CLIENT_TAGS.
const CLIENT_TAGS_SINCE: i16 = 1;

/// Runs again if the request has to wait for the assignor.
pub(crate) fn answer_streams_heartbeat(
    context: &mut GroupContext<'_>,
    editor: &mut StreamsEditor<'_>,
    request: AdmittedRequest,
    settings: &StreamsGroupSettings,
) -> GroupOutcome {
    let delay = if context.timers.is_set(&GroupTimer::InitialDelay(editor.id().clone())) {
        Some("initial rebalance delay")
    } else {
        match request_tasks(context, editor, request.group_epoch, settings) {
            TargetState::Coming => return wait_for_target(context, editor, request),
            TargetState::Delayed => Some("assignment interval"),
            TargetState::Current => None,
        }
    };
    let ReplyInput::Streams(input) = &request.input else { unreachable!("the request is a heartbeat") };
    let id = &request.member;
    let next = next_assignment(editor.group(), editor.member(id), &input.claim);
    let has_changed = next.is_some_and(|next| store(context, editor, id, next));
    if has_changed && editor.member(id).profile.user_endpoint.is_some() {
        editor.group_mut().kind_mut().on_endpoints_changed();
    }
    let moves_endpoint = editor.group_mut().kind_mut().publish_endpoints(input.has_created_group);
    let group = editor.group();
    let member = editor.member(id);
    let assigned = member.current.assigned_items();
    // A member that reports other tasks may have missed a response.
    let differs = input.claim.owned.as_ref().is_some_and(|owned| !owned.iter().eq(assigned.clone()));
    let sends_tasks = has_changed || differs || input.claim.epoch == Some(JOIN_EPOCH);
    let ids = |(subtopology_id, partitions)| TaskIds { subtopology_id, partitions, ..Default::default() };
    let tasks = |role: Role| sends_tasks.then(|| by_subtopology(assigned.clone(), role).map(ids).collect());
    let sends_endpoints = moves_endpoint || input.endpoints_epoch != group.kind().endpoints_epoch();
    let mut status = statuses(group, member, delay);
    status.extend(missing_tags(member, settings).filter(|_| request.client.version >= CLIENT_TAGS_SINCE));
    let response = StreamsGroupHeartbeatResponse {
        member_id: id.clone(),
        member_epoch: member.current.epoch,
        heartbeat_interval_ms: wire_millis(settings.heartbeat_interval),
        task_offset_interval_ms: wire_millis(settings.task_offset_interval),
        acceptable_recovery_lag: settings.acceptable_recovery_lag,
        status: Some(status),
        active_tasks: tasks(Role::Active),
        standby_tasks: tasks(Role::Standby),
        warmup_tasks: tasks(Role::Warmup),
        endpoint_information_epoch: group.kind().endpoints_epoch(),
        partitions_by_user_endpoint: sends_endpoints.then(|| endpoints(context, group)),
        ..Default::default()
    };
    let missing = group.kind().configured().map(|topology| &topology.topics_to_create);
    GroupOutcome::reply(match missing.filter(|topics| !topics.is_empty()) {
        Some(topics) => Reply::MissingTopics(request.client, Box::new(response), topics.clone()),
        None => Reply::whole(request.client, response),
    })
}

fn status(status_code: i8, detail: &str) -> Status {
    Status { status_code, status_detail: message(detail), ..Default::default() }
}

/// `delay` names the setting that delays the assignment.
fn statuses(group: &ModernGroup<Streams>, member: &ModernMember<Streams>, delay: Option<&str>) -> Vec<Status> {
    let kind = group.kind();
    let mut statuses = Vec::new();
    let own = member.profile.topology_epoch;
    if let Some(epoch) = kind.topology().map(|topology| topology.epoch).filter(|epoch| own < *epoch) {
        let text = format!("The member's topology epoch {own} is behind the group's topology epoch {epoch}.");
        statuses.push(status(STALE_TOPOLOGY, &text));
    }
    if let Some(delay) = delay {
        statuses.push(status(ASSIGNMENT_DELAYED, &format!("Assignment delayed due to the configured {delay}.")));
    }
    if let Some(problem) = kind.configured().and_then(|topology| topology.problem.as_ref()) {
        statuses.push(status(problem.status_code, &problem.status_detail));
    }
    if let Some(requester) = kind.shutdown_requester() {
        let text = format!(
            "Streams group member {requester} encountered a fatal error and requested a shutdown for the entire \
             application."
        );
        statuses.push(status(SHUTDOWN_APPLICATION, &text));
    }
    statuses
}

fn missing_tags(member: &ModernMember<Streams>, settings: &StreamsGroupSettings) -> Option<Status> {
    let is_missing = |key: &&str| !member.profile.client_tags.iter().any(|tag| tag.key == *key);
    let missing: Vec<&str> = settings.rack_aware_tags.iter().map(String::as_str).filter(is_missing).collect();
    if missing.is_empty() {
        return None;
    }
    let text = format!(
        "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via \
         'client.tag.<tagKey>' in your Streams config.",
        missing.join(", ")
    );
    Some(status(MISSING_CLIENT_TAGS, &text))
}

/// Each member's endpoint with its partitions. Applications use the list to route interactive queries.
fn endpoints(context: &mut GroupContext<'_>, group: &ModernGroup<Streams>) -> Vec<EndpointToPartitions> {
    let topics = context.topics;
    let of_member = |member: &ModernMember<Streams>| {
        let endpoint = member.profile.user_endpoint.as_ref()?;
        let topology = group.kind().configured()?;
        context.budget.spend_record(size_of_val(&*member.current.assigned));
        let partitions = |is_active: bool| {
            let tasks = member.current.assigned_items().filter(|task| (task.role == Role::Active) == is_active);
            topology.partitions_of(tasks.map(|task| &task.id), &|name| topics.partitions(name))
        };
        Some(EndpointToPartitions {
            user_endpoint: Endpoint { host: endpoint.host.clone(), port: endpoint.port, ..Default::default() },
            active_partitions: partitions(true),
            standby_partitions: partitions(false),
            ..Default::default()
        })
    };
    group.members().filter_map(of_member).collect()
}
