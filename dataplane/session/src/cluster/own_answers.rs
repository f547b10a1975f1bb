//! The requests that a core answers by itself: ApiVersions, InitProducerId without a transactional id, SASL requests
//! outside a login, and those of `view_requests.rs`.

use crate::api::{api_versions, init_producer_id};
use crate::cluster::view_requests::{self, Thread, TopicsToCreate, ViewResponse};
use crate::connection::Connection;
use crate::connection::client::Client;
use crate::context::{Context, NodeContext};
use crate::outputs::SessionOutputs;
use crate::request::response::{ResponseBytes, response_bytes};
use crate::request::{Request, RequestInfo};
use access::Rights;
use base::ProducerIdStock;
use link::{PART_BYTES, ToControlPlane};
use std::time::Duration;
use wire::messages::{ApiVersionsRequest, InitProducerIdRequest};
use wire::{ApiKey, DecodeError, ErrorCode, ErrorSet, Message, RequestKind};

/// With fewer producer ids left, the core asks for more.
const PRODUCER_IDS_LOW: u32 = 100;

/// The response, or `None` if only the control plane can answer the request.
pub fn respond<S>(
    context: &mut Context<'_, S>,
    producer_ids: &mut ProducerIdStock,
    connection: &mut Connection,
    rights: &Rights,
    request: &Request,
) -> Result<Option<Vec<u8>>, DecodeError> {
    let info = request.info;
    let outputs = &mut context.effects.outputs;
    let bytes = match info.api {
        ApiKey::ApiVersions => api_versions(context.node, connection, request)?,
        ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => {
            // Decoding copies the message, so a large one would hold the loop.
            if request.frame.len() <= sasl::LOGIN_FRAME_BYTES_MAX {
                RequestKind::decode(info.api, info.version, &mut request.body())?;
            }
            let frame = sasl::misplaced_request_reply(&request.frame).expect("the version is supported");
            ResponseBytes { frame, errors: ErrorSet::of(ErrorCode::IllegalSaslState.code()) }
        }
        ApiKey::InitProducerId => {
            let body = InitProducerIdRequest::decode(&mut request.body(), info.version)?;
            let response = init_producer_id::answer(producer_ids, rights, &body, request.frame.len());
            let Some(response) = response else { return Ok(None) };
            outputs.producer_ids_wanted |= producer_ids.count() < PRODUCER_IDS_LOW;
            response_bytes(info, &response)
        }
        _ => match view_requests::respond(context.node, rights, info, &request.frame, Thread::Loop)? {
            ViewResponse::Ready { bytes, create } => {
                create_topics(outputs, connection.client(), create);
                bytes
            }
            ViewResponse::Forward => return Ok(None),
        },
    };
    outputs.count_answer(info.api, Duration::ZERO, bytes.errors);
    Ok(Some(bytes.frame))
}

pub fn api_versions(
    node: &NodeContext,
    connection: &mut Connection,
    request: &Request,
) -> Result<ResponseBytes, DecodeError> {
    let info = request.info;
    if !ApiKey::ApiVersions.supports(info.version) {
        // Every client can decode version 0.
        return Ok(response_bytes(RequestInfo { version: 0, ..info }, &api_versions::unsupported_version()));
    }
    let body = ApiVersionsRequest::decode(&mut request.body(), info.version)?;
    if info.version >= 3 {
        connection.set_software(body.client_software_name.to_string(), body.client_software_version.to_string());
    }
    let mut response = api_versions::answer(node.client_view(info.listener), &body, info.version);
    if node.settings.receives_telemetry() {
        api_versions::advertise_telemetry(node.client_view(info.listener), &mut response);
    }
    if info.version >= 1 {
        response.throttle_time_ms = info.throttle_ms as i32;
    }
    Ok(response_bytes(info, &response))
}

/// Asks the control plane to create topics in the name of a client.
pub fn create_topics(outputs: &mut SessionOutputs, client: &Client, create: TopicsToCreate) {
    // A request may name more topics than fit into one message.
    let mut topics = create.names.into_iter().peekable();
    while topics.peek().is_some() {
        let mut bytes = 0;
        let mut fits = |topic: &String| {
            bytes += topic.len();
            bytes <= PART_BYTES
        };
        outputs.up.push(ToControlPlane::AutoCreateTopics {
            topics: std::iter::from_fn(|| topics.next_if(&mut fits)).collect(),
            principal: client.principal.to_string(),
            token_authenticated: client.principal.is_token_authenticated(),
            client_host: client.host(),
            client_id: create.client_id.clone(),
        });
    }
}
