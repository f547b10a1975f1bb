//! Rights and quotas of clients (dataplane/SECURITY.md). The handler of each API checks the rights. Here is what
//! happens before any request begins, on a node that has quotas or does not know its ACLs yet.

pub(crate) mod decisions;
pub(crate) mod meters;
pub(crate) mod requester;
pub(crate) mod throttle_field;

use crate::connection::Connection;
use crate::connection::end_reason::EndReason;
use crate::context::Context;
use crate::request::{Request, open_frame};
use access::{AclOperation, AclResource};
use wire::messages::ProduceRequest;
use wire::{ApiKey, Message};

/// Counts a request towards its quotas. If one is exceeded, the request gets a throttle time and is the last that its
/// connection begins for so long.
#[inline(never)]
pub(crate) fn screen<S>(
    context: &mut Context<'_, S>,
    connection: &mut Connection,
    request: &mut Request,
) -> Result<(), EndReason> {
    let Context { now, node, .. } = *context;
    let api = request.info.api;
    // As in Kafka, a login counts towards no quota.
    if connection.is_renewed_by(api, now) {
        return Ok(());
    }
    if api != ApiKey::ApiVersions && !node.authorizer.is_ready_for(&connection.client().principal) {
        return Err(EndReason::AclsNotLoaded(api));
    }
    if !node.has_quotas {
        return Ok(());
    }
    let is_exempt = match api {
        ApiKey::Produce => acks_of(request) == Some(0),
        ApiKey::WriteTxnMarkers => {
            let rights = node.authorizer.rights(api, connection.client().caller());
            let operations = [AclOperation::ClusterAction, AclOperation::Alter];
            operations.into_iter().any(|operation| rights.allows_quietly(operation, AclResource::Cluster))
        }
        _ => false,
    };
    // The header of an unknown version of ApiVersions cannot be read.
    let client_id = if api.supports(request.info.version) { open_frame(&request.frame).0 } else { None };
    let client_id = client_id.map(|id| id.lossy()).unwrap_or_default();
    let quotas = connection.decisions(node).begin_request(node, api, &client_id, is_exempt);
    // Only its body says whether a Fetch is exempt, and only its response how large it is.
    if api == ApiKey::Fetch {
        return Ok(());
    }
    let meters = &mut context.effects.meters;
    meters.note_work(quotas.request, request.frame.len());
    let mut throttle_ms = meters.request_throttle_ms(now, quotas.request);
    if api == ApiKey::Produce {
        let bytes = request.frame.len() as f64;
        throttle_ms = throttle_ms.max(meters.throttle_ms(now, quotas.produce, bytes));
        context.effects.charge(now, quotas.produce, bytes);
    }
    request.info.throttle_ms = throttle_ms;
    if throttle_ms > 0 {
        connection.mute(now, throttle_ms, context.effects);
    }
    Ok(())
}

fn acks_of(produce: &Request) -> Option<i16> {
    let mut body = produce.body();
    body.nullable_text_bytes(ProduceRequest::message_version(produce.info.version)?.flexible).ok()?;
    body.i16().ok()
}
