//! Answers the requests that arrive on a controller listener: those of other quorum replicas, of brokers, and of tools.

use crate::metadata::pipeline::{Fate, Uncommitted};
use crate::network::controller_descriptions::{
    QUORUM_APIS, api_versions, describe_cluster, is_served, unsupported_api_versions,
};
use crate::network::envelope::is_forwarded;
use crate::network::events::SocketId;
use crate::network::frames::{FrameHead, decode_request};
use crate::surroundings::Surroundings;
use base::{Principal, RepeatedEvents};
use bytes::Bytes;
use controller::ReadContext;
use quorum::{IncomingRequestId, QuorumEvent, protocol};
use std::collections::{BTreeMap, VecDeque};
use wire::messages::{EnvelopeRequest, EnvelopeResponse};
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

struct Connection {
    listener: String,
    peer_host: String,
    principal: Option<Principal>,
    /// Of the request that waits for its response.
    open: Option<FrameHead>,
}

/// A request that this node's controller has decided.
struct DecidedRequest {
    connection: u64,
    /// Of the request itself, also if it came in an envelope.
    head: FrameHead,
    request: RequestKind,
    is_enveloped: bool,
    outcome: Uncommitted,
}

/// The response if it is known at once, or why the connection has to be closed.
type Handled = Result<Option<ResponseKind>, String>;

#[derive(Default)]
pub(crate) struct ControllerListener {
    /// By the numbers of `SocketId::Accepted`. The quorum knows a connection's open request by the same number.
    connections: BTreeMap<u64, Connection>,
    /// In the order of their offsets.
    decided: VecDeque<DecidedRequest>,
    bad_requests: RepeatedEvents,
}

impl ControllerListener {
    pub fn on_accepted(&mut self, connection: u64, listener: String, peer_host: String) {
        self.connections.insert(connection, Connection { listener, peer_host, principal: None, open: None });
    }

    pub fn on_authenticated(&mut self, connection: u64, principal: Principal) {
        if let Some(connection) = self.connections.get_mut(&connection) {
            connection.principal = Some(principal);
        }
    }

    pub fn on_closed(&mut self, connection: u64) {
        self.connections.remove(&connection);
    }

    pub fn on_frame(&mut self, connection: u64, frame: &Bytes, context: &mut Surroundings<'_>) {
        if let Some(response) = self.handle(connection, frame, context).transpose() {
            self.respond(connection, response, context);
        }
    }

    /// Sends the responses that have become valid.
    pub fn advance(&mut self, context: &mut Surroundings<'_>) {
        for (IncomingRequestId(connection), reply) in context.metadata.take_quorum_replies() {
            if let Some(Connection { listener, open: Some(head), .. }) = self.connections.get(&connection) {
                let response = protocol::encode_reply(&reply, head.version, listener);
                self.respond(connection, Ok(response), context);
            }
        }
        while let Some(fate) = self.decided.front().and_then(|decided| context.metadata.fate(&decided.outcome)) {
            let decided = self.decided.pop_front().expect("it was just looked at");
            self.respond(decided.connection, decided.into_response(fate), context);
        }
    }

    fn handle(&mut self, id: u64, frame: &Bytes, context: &mut Surroundings<'_>) -> Handled {
        let Some(connection) = self.connections.get_mut(&id) else { return Ok(None) };
        let (head, request) = decode_request(frame, is_served)?;
        if connection.open.replace(head).is_some() {
            return Err("a request came before the response to the last one".to_owned());
        }
        let metadata = &mut *context.metadata;
        let listener = &connection.listener;
        Ok(Some(match request {
            None if head.api == ApiKey::ApiVersions => {
                connection.open = Some(FrameHead { version: 0, ..head });
                unsupported_api_versions().into()
            }
            None => return Err(format!("a controller does not serve version {} of {}", head.version, head.api)),
            Some(RequestKind::ApiVersions(_)) => api_versions(metadata, head.version).into(),
            Some(RequestKind::DescribeCluster(request)) => describe_cluster(metadata, &request, listener).into(),
            Some(RequestKind::DescribeQuorum(request)) => metadata.describe_quorum(head.version, &request, context.now),
            Some(RequestKind::DescribeConfigs(request)) => {
                let node = metadata.quorum().local().id;
                let reading = ReadContext { image: metadata.image(), settings: context.settings, node, listener };
                reading.describe_configs(&request).into()
            }
            Some(RequestKind::Envelope(envelope)) => return self.open_envelope(id, &envelope, context),
            Some(request) if QUORUM_APIS.contains(&head.api) => {
                match protocol::decode_request(&request, metadata.cluster_id()) {
                    Ok(request) => {
                        let event = QuorumEvent::IncomingRequest { id: IncomingRequestId(id), request };
                        metadata.handle(event, context.now);
                        return Ok(None);
                    }
                    Err(refusal) => protocol::refuse(&request, refusal),
                }
            }
            Some(request) if !metadata.is_controller() => {
                controller::error_response(head.version, &request, ErrorCode::NotController)
            }
            Some(request) => return Ok(self.decide(id, head, request, context)),
        }))
    }

    fn open_envelope(&mut self, id: u64, envelope: &EnvelopeRequest, context: &mut Surroundings<'_>) -> Handled {
        let error = match decode_request(&envelope.request_data, is_forwarded) {
            Err(_) => ErrorCode::InvalidRequest,
            Ok((_, None)) => ErrorCode::UnsupportedVersion,
            Ok(_) if !context.metadata.is_controller() => ErrorCode::NotController,
            Ok((head, Some(request))) => {
                return self.decide(id, head, request, context).map(|response| enveloped(head, &response)).transpose();
            }
        };
        Ok(Some(refused_envelope(error)))
    }

    /// Passes a request to the active controller, unless the request has no time left.
    fn decide(
        &mut self,
        connection: u64,
        head: FrameHead,
        request: RequestKind,
        context: &mut Surroundings<'_>,
    ) -> Option<ResponseKind> {
        let timed_out = controller::timeout_response(head.version, &request);
        if timed_out.is_none() {
            let is_enveloped = self.connections[&connection].open.is_some_and(|outer| outer.api == ApiKey::Envelope);
            let outcome = context.metadata.request(head.version, &request, context.now);
            self.decided.push_back(DecidedRequest { connection, head, request, is_enveloped, outcome });
        }
        timed_out
    }

    fn respond(&mut self, id: u64, response: Result<ResponseKind, String>, context: &mut Surroundings<'_>) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let head = connection.open.take();
        match response.and_then(|response| head.expect("a response has a request").encode_response(&response)) {
            Ok(frame) => context.sockets.send(SocketId::Accepted(id), frame),
            Err(reason) => {
                if self.bad_requests.begins(context.now.monotonic, ()) {
                    tracing::warn!(
                        peer = connection.peer_host,
                        reason,
                        "closed a connection to the controller listener; clients have to use the listener of a broker"
                    );
                }
                self.connections.remove(&id);
                context.sockets.close(SocketId::Accepted(id));
            }
        }
    }
}

impl DecidedRequest {
    fn into_response(self, fate: Fate) -> Result<ResponseKind, String> {
        let error = match fate {
            Fate::Published if self.is_enveloped => return enveloped(self.head, &self.outcome.into_response()),
            Fate::Published => return Ok(self.outcome.into_response()),
            Fate::Resigned => ErrorCode::NotController,
            Fate::Dropped => ErrorCode::UnknownServerError,
        };
        Ok(match self.is_enveloped {
            true => refused_envelope(error),
            false => controller::error_response(self.head.version, &self.request, error),
        })
    }
}

fn enveloped(head: FrameHead, response: &ResponseKind) -> Result<ResponseKind, String> {
    Ok(EnvelopeResponse { response_data: Some(head.encode_response(response)?), ..Default::default() }.into())
}

fn refused_envelope(error: ErrorCode) -> ResponseKind {
    EnvelopeResponse { error_code: error.code(), ..Default::default() }.into()
}
