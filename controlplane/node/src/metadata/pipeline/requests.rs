//! Gives requests to this node's active controller.

use super::{MetadataPipeline, Uncommitted};
use crate::security::audit::record_changes;
use base::health::IllNode;
use base::{NodeId, Now};
use controller::{ControllerOutcome, RequestContext, Requester};
use quorum::protocol::describe_quorum_response;
use settings::MAINTENANCE_TAG;
use wire::messages::DescribeQuorumRequest;
use wire::{ApiKey, RequestKind, ResponseKind};

/// Lets the active controller handle a request of its APIs, or DescribeQuorum. `requester` is `None` only if this
/// process asks for itself.
pub(crate) fn decide(
    metadata: &mut MetadataPipeline,
    version: i16,
    request: &RequestKind,
    requester: Option<&Requester>,
    now: Now,
) -> Uncommitted {
    loop {
        if let Some(decided) = decide_some(metadata, version, request, requester, now) {
            return decided;
        }
    }
}

/// Like `decide`, but does only one step of a heartbeat or a registration. Returns `None` if steps are left.
/// The caller then repeats the request once `MetadataPipeline::may_continue` is true.
pub(crate) fn decide_in_steps(
    metadata: &mut MetadataPipeline,
    version: i16,
    request: &RequestKind,
    requester: Option<&Requester>,
    now: Now,
) -> Option<Uncommitted> {
    match request.api() {
        ApiKey::BrokerHeartbeat | ApiKey::BrokerRegistration => decide_some(metadata, version, request, requester, now),
        _ => Some(decide(metadata, version, request, requester, now)),
    }
}

fn decide_some(
    metadata: &mut MetadataPipeline,
    version: i16,
    request: &RequestKind,
    requester: Option<&Requester>,
    now: Now,
) -> Option<Uncommitted> {
    assert!(metadata.is_controller(), "only the active controller decides");
    let deactivations = metadata.deactivations;
    if let RequestKind::DescribeQuorum(request) = request {
        let response = quorum_description(metadata, version, request, requester, now);
        return Some(Uncommitted { offset: metadata.controller.next_offset() - 1, deactivations, response });
    }
    let caller = requester.map(|requester| requester.rights.caller());
    let before = caller.map(|_| metadata.controller.image().clone());
    let kraft_version = metadata.quorum.kraft_version();
    let context = RequestContext { now, version, choices: &mut metadata.random, kraft_version, requester };
    let outcome = metadata.controller.handle(context, request);
    if let Some((caller, before)) = caller.zip(before) {
        record_changes(caller, request.api(), &before, outcome.append().records());
    }
    metadata.steps.on_decided(outcome.append().records().count());
    match outcome {
        ControllerOutcome::Again { append } => {
            metadata.append(append);
            metadata.steps.on_unfinished();
            None
        }
        ControllerOutcome::Done { append, answer_at, response } => {
            metadata.append(append);
            if let Some(caller) = caller {
                metadata.refusals.on_response(caller, &response, now.monotonic);
            }
            Some(Uncommitted { offset: answer_at, deactivations, response })
        }
    }
}

/// Only a request that asks for the ill nodes gets them, so other clients see Kafka's response.
pub(crate) fn quorum_description(
    metadata: &MetadataPipeline,
    version: i16,
    request: &DescribeQuorumRequest,
    requester: Option<&Requester>,
    now: Now,
) -> ResponseKind {
    if let Some(Err(error)) = requester.map(|requester| requester.check_cluster(ApiKey::DescribeQuorum)) {
        return controller::refusal(version, &request.clone().into(), &error);
    }
    let mut response = describe_quorum_response(request, metadata.quorum.describe(now).as_ref(), version);
    if request.unknown_tags.iter().any(|(tag, _)| *tag == IllNode::TAG) {
        let lines: String = metadata.controller.ill_nodes().iter().map(|case| case.to_line()).collect();
        response.unknown_tags.push(IllNode::TAG, lines.into());
    }
    if request.unknown_tags.iter().any(|(tag, _)| *tag == MAINTENANCE_TAG) {
        let nodes: Vec<String> =
            metadata.controller.state().nodes_in_maintenance().iter().map(NodeId::to_string).collect();
        response.unknown_tags.push(MAINTENANCE_TAG, nodes.join(",").into());
    }
    response.into()
}
