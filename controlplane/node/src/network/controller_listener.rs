//! Answers the requests that arrive on a controller listener: those of other quorum replicas, of brokers, and of tools.

use crate::balancing::relay::messages::{Part, mark};
use crate::balancing::relay::orders::RelayOrders;
use crate::health::messages::{Pulse, PulseReply, from_tags, to_tags};
use crate::inquiries::Asker;
use crate::metadata::pipeline::{Fate, Uncommitted, requests};
use crate::network::cluster_tag::is_of_other_cluster;
use crate::network::controller_descriptions::{
    QUORUM_APIS, api_versions, describe_cluster, is_served, unsupported_api_versions,
};
use crate::network::denials::quorum_denial;
use crate::network::envelope::{client_of, is_forwarded};
use crate::network::events::{ControllerAnswer, SocketId};
use crate::network::frames::{FrameHead, RequestFrame, decode_request};
use crate::network::peer_client::SOFTWARE_NAME;
use crate::network::voters::request::{VOTER_APIS, VoterRequest, name_leader, says_not_leader};
use crate::security::sender::Sender;
use crate::surroundings::Surroundings;
use access::{AclOperation, AclResource, Caller};
use base::{Monotonic, Principal, RepeatedEvents, SortedMap};
use bytes::Bytes;
use controller::{ApiError, ReadContext, Requester};
use quorum::{IncomingRequestId, QuorumEvent, protocol};
use settings::{BrokerSettings, SecurityProtocol};
use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use wire::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use wire::messages::{
    ApiVersionsRequest, ApiVersionsResponse, EnvelopeRequest, EnvelopeResponse, IncrementalAlterConfigsResponse,
    SaslAuthenticateResponse, SaslHandshakeResponse,
};
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

struct Connection {
    listener: String,
    protocol: SecurityProtocol,
    address: IpAddr,
    /// `None` until the peer has finished TLS and SASL.
    principal: Option<Principal>,
    /// What the peer says of itself. It counts only together with the right ClusterAction.
    is_pollux: bool,
    /// The end of the last throttle time.
    muted_until: Monotonic,
    /// Of the request that waits for its response.
    open: Option<FrameHead>,
    /// When that request began.
    began: Monotonic,
    /// The results of its changes to loggers. They follow those of the controller.
    logger_results: Vec<AlterConfigsResourceResponse>,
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

/// A request that takes the controller several events.
struct UnfinishedRequest {
    connection: u64,
    head: FrameHead,
    request: RequestKind,
    requester: Requester,
}

struct OpenVoterRequest {
    connection: u64,
    /// Of the request itself, if it came in an envelope.
    enveloped_head: Option<FrameHead>,
    request: VoterRequest,
}

/// The response if it is known at once, or why the connection has to be closed.
type Handled = Result<Option<ResponseKind>, String>;

#[derive(Default)]
pub(crate) struct ControllerListener {
    /// By the numbers of `SocketId::Accepted`. The quorum knows a connection's open request by the same number.
    connections: SortedMap<u64, Connection>,
    /// In the order of their offsets.
    decided: VecDeque<DecidedRequest>,
    unfinished: VecDeque<UnfinishedRequest>,
    voter_requests: Vec<OpenVoterRequest>,
    /// The requests of muted connections, by the end of the throttle time and the connection.
    muted: SortedMap<(Monotonic, u64), Bytes>,
    bad_requests: RepeatedEvents,
    answers: Vec<ControllerAnswer>,
}

impl ControllerListener {
    pub fn on_accepted(&mut self, id: u64, listener: String, peer_host: &str, settings: &BrokerSettings) {
        let protocol = settings.security_protocol(&listener);
        let connection = Connection {
            listener,
            protocol,
            // Only simulated peers have names.
            address: peer_host.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
            principal: (protocol == SecurityProtocol::Plaintext).then(Principal::anonymous),
            is_pollux: false,
            muted_until: Monotonic::ZERO,
            open: None,
            began: Monotonic::ZERO,
            logger_results: Vec::new(),
        };
        self.connections.insert(id, connection);
    }

    pub fn on_authenticated(&mut self, connection: u64, principal: Principal) {
        if let Some(connection) = self.connections.get_mut(&connection) {
            connection.principal = Some(principal);
        }
    }

    pub fn on_closed(&mut self, connection: u64) {
        if let Some(closed) = self.connections.remove(&connection) {
            self.muted.remove(&(closed.muted_until, connection));
        }
    }

    pub fn on_frame(&mut self, connection: u64, frame: &Bytes, context: &mut Surroundings<'_>) {
        if let Some(muted) = self.connections.get(&connection).filter(|it| it.muted_until > context.now.monotonic) {
            self.muted.insert((muted.muted_until, connection), frame.clone());
        } else if let Some(response) = self.handle(connection, frame, context).transpose() {
            self.respond(connection, response, context);
        }
    }

    /// Sends the responses that have become valid. Returns true if another component may have got work.
    pub fn advance(&mut self, context: &mut Surroundings<'_>) -> bool {
        for (IncomingRequestId(connection), reply) in context.metadata.take_quorum_replies() {
            if let Some(Connection { listener, open: Some(head), .. }) = self.connections.get(&connection) {
                let response = protocol::encode_reply(&reply, head.version, listener);
                self.respond(connection, Ok(response), context);
            }
        }
        while let Some(fate) = self.decided.front().and_then(|decided| context.metadata.fate(&decided.outcome)) {
            let decided = self.decided.pop_front().expect("it was just looked at");
            self.respond(decided.connection, Ok(decided.into_response(fate, context.relay_orders)), context);
        }
        if self.advance_voter_requests(context) || self.continue_request(context) {
            return true;
        }
        let Some(due) = self.muted.first_entry().filter(|it| it.key().0 <= context.now.monotonic) else { return false };
        let ((_, connection), frame) = due.remove_entry();
        self.on_frame(connection, &frame, context);
        true
    }

    pub fn take_answers(&mut self) -> Vec<ControllerAnswer> {
        std::mem::take(&mut self.answers)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        let voter_requests = self.voter_requests.iter().map(|open| open.request.deadline());
        voter_requests.chain(self.muted.keys().next().map(|(until, _)| *until)).min()
    }

    /// Returns true if a request has had its next step.
    fn continue_request(&mut self, context: &mut Surroundings<'_>) -> bool {
        self.unfinished.retain(|open| self.connections.contains_key(&open.connection));
        let Some(open) = self.unfinished.pop_front_if(|_| context.metadata.may_continue()) else { return false };
        let UnfinishedRequest { connection, head, request, requester } = open;
        if let Some(response) = self.handle_as(&requester, connection, head, request, context).transpose() {
            self.respond(connection, response, context);
        }
        true
    }

    /// Returns true if a request has appended records.
    fn advance_voter_requests(&mut self, context: &mut Surroundings<'_>) -> bool {
        let end = context.metadata.controller().next_offset();
        for mut open in std::mem::take(&mut self.voter_requests) {
            // The sender has given up. A late change could undo what it asks for next.
            let Some(connection) = self.connections.get(&open.connection) else {
                open.request.abandon(context.sockets);
                continue;
            };
            let Some(mut response) = open.request.advance(context.metadata, context.sockets, context.now) else {
                self.voter_requests.push(open);
                continue;
            };
            name_leader(&mut response, context.metadata, &connection.listener);
            let response = match open.enveloped_head {
                Some(_) if says_not_leader(&response) => refused_envelope(ErrorCode::NotController),
                Some(head) => enveloped(head, &response),
                None => response,
            };
            self.respond(open.connection, Ok(response), context);
        }
        context.metadata.controller().next_offset() != end
    }

    /// Answers what needs no right.
    fn handle(&mut self, id: u64, frame: &Bytes, context: &mut Surroundings<'_>) -> Handled {
        let Some(connection) = self.connections.get_mut(&id) else { return Ok(None) };
        let RequestFrame { head, client_id, request } = decode_request(frame, is_served)?;
        if connection.open.replace(head).is_some() {
            return Err("a request came before the response to the last one".to_owned());
        }
        connection.began = context.now.monotonic;
        // The caller has taken the requests that belong to a login.
        let error_code = ErrorCode::IllegalSaslState.code();
        Ok(Some(match request {
            None if head.api == ApiKey::ApiVersions => {
                connection.open = Some(FrameHead { version: 0, ..head });
                unsupported_api_versions().into()
            }
            None => {
                return Err(format!(
                    "a controller does not serve version {} of {}; clients have to use the listener of a broker",
                    head.version, head.api
                ));
            }
            Some(RequestKind::ApiVersions(request)) => {
                connection.is_pollux = request.client_software_name == SOFTWARE_NAME;
                let reply = match Part::from_tags(&request.unknown_tags) {
                    Some(part) => connection.take_part(part, client_id, context).then(mark),
                    None => connection.take_pulse(id, &request, client_id, context).map(|reply| to_tags(&reply)),
                };
                match reply {
                    Some(unknown_tags) => ApiVersionsResponse { unknown_tags, ..Default::default() }.into(),
                    None => api_versions(context.metadata, head.version).into(),
                }
            }
            Some(RequestKind::SaslHandshake(_)) => SaslHandshakeResponse { error_code, ..Default::default() }.into(),
            Some(RequestKind::SaslAuthenticate(_)) => {
                let error_message = Some("No login is under way on this connection.".into());
                SaslAuthenticateResponse { error_code, error_message, ..Default::default() }.into()
            }
            Some(mut request) => {
                let requester = connection.requester(head.api, client_id, context)?;
                if let RequestKind::IncrementalAlterConfigs(changes) = &mut request {
                    connection.logger_results = context.loggers.alter_on_controller(changes, &requester);
                    if changes.resources.is_empty() {
                        return Ok(Some(IncrementalAlterConfigsResponse::default().into()));
                    }
                }
                return self.handle_as(&requester, id, head, request, context);
            }
        }))
    }

    fn handle_as(
        &mut self,
        requester: &Requester,
        id: u64,
        head: FrameHead,
        request: RequestKind,
        context: &mut Surroundings<'_>,
    ) -> Handled {
        let Connection { listener, is_pollux, .. } = &self.connections[&id];
        let metadata = &mut *context.metadata;
        let version = head.version;
        let is_foreign = is_of_other_cluster(&request, metadata.cluster_id());
        Ok(Some(match &request {
            RequestKind::Envelope(_) if is_foreign => refused_envelope(ErrorCode::NotController),
            _ if is_foreign => controller::refusal(version, &request, &ApiError::code_only(ErrorCode::NotController)),
            RequestKind::DescribeCluster(body) => match requester.require(AclOperation::Alter) {
                Ok(()) => describe_cluster(metadata, version, body, &requester.rights, listener).into(),
                Err(error) => controller::refusal(version, &request, &error),
            },
            RequestKind::DescribeQuorum(body) => {
                // Unlike Kafka's, our brokers ask for the high watermark. The right to fetch the log is enough for that.
                let fetching = metadata.rules().authorizer().rights(ApiKey::Fetch, requester.rights.caller().clone());
                let is_node = *is_pollux && fetching.allows_quietly(AclOperation::ClusterAction, AclResource::Cluster);
                requests::quorum_description(metadata, version, body, (!is_node).then_some(requester), context.now)
            }
            RequestKind::Envelope(envelope) => match requester.check_cluster(head.api) {
                Ok(()) => return self.open_envelope(id, envelope, context),
                Err(error) => refused_envelope(error.code),
            },
            _ if ReadContext::APIS.contains(&head.api) => {
                let node = metadata.quorum().local().id;
                let loggers = context.loggers.described();
                let reading =
                    ReadContext { image: metadata.image(), settings: context.settings, node, listener, loggers };
                let response = reading.answer(version, &request, requester);
                return Ok(context.inquiries.hold(&request, response, &requester.rights, Asker::Peer(id)));
            }
            _ if QUORUM_APIS.contains(&head.api) => {
                if requester.require(AclOperation::ClusterAction).is_err() {
                    return Ok(Some(quorum_denial(version, &request)));
                }
                match protocol::decode_request(&request, metadata.cluster_id()) {
                    Ok(request) => {
                        let event = QuorumEvent::IncomingRequest { id: IncomingRequestId(id), request };
                        metadata.handle(event, context.now);
                        return Ok(None);
                    }
                    Err(refusal) => protocol::refuse(&request, refusal),
                }
            }
            _ if !metadata.is_controller() && !VOTER_APIS.contains(&head.api) => {
                let denial = requester.check_cluster(head.api).err();
                controller::refusal(version, &request, &denial.unwrap_or(ApiError::code_only(ErrorCode::NotController)))
            }
            _ => return Ok(self.decide(requester, id, head, request, context)),
        }))
    }

    /// The request inside has the rights of the client that the envelope names, and not those of the broker.
    fn open_envelope(&mut self, id: u64, envelope: &EnvelopeRequest, context: &mut Surroundings<'_>) -> Handled {
        let rules = context.metadata.rules();
        let error = match (client_of(envelope), decode_request(&envelope.request_data, is_forwarded)) {
            (Err(error), _) => error,
            (_, Err(_)) => ErrorCode::InvalidRequest,
            (_, Ok(RequestFrame { request: None, .. })) => ErrorCode::UnsupportedVersion,
            (Ok(caller), Ok(RequestFrame { head, client_id, request: Some(request) }))
                if context.metadata.is_controller() && rules.authorizer().is_ready_for(&caller.principal) =>
            {
                let requester = rules.forwarded(head.api, &Sender { caller, client_id });
                let response = self.decide(&requester, id, head, request, context);
                return Ok(response.map(|response| enveloped(head, &response)));
            }
            _ => ErrorCode::NotController,
        };
        Ok(Some(refused_envelope(error)))
    }

    /// Passes a request to the active controller, unless the request has no time left.
    fn decide(
        &mut self,
        requester: &Requester,
        connection: u64,
        head: FrameHead,
        request: RequestKind,
        context: &mut Surroundings<'_>,
    ) -> Option<ResponseKind> {
        let timed_out = controller::timeout_response(head.version, &request);
        let is_enveloped = self.connections[&connection].open.is_some_and(|outer| outer.api == ApiKey::Envelope);
        if VoterRequest::is_needed(&request, context.metadata) {
            let request = VoterRequest::new(head.version, request, requester.clone(), context.now.monotonic);
            let enveloped_head = is_enveloped.then_some(head);
            self.voter_requests.push(OpenVoterRequest { connection, enveloped_head, request });
        } else if timed_out.is_none() {
            match requests::decide_in_steps(context.metadata, head.version, &request, Some(requester), context.now) {
                Some(outcome) => {
                    self.decided.push_back(DecidedRequest { connection, head, request, is_enveloped, outcome })
                }
                None => self.unfinished.push_back(UnfinishedRequest {
                    connection,
                    head,
                    request,
                    requester: requester.clone(),
                }),
            }
        }
        timed_out
    }

    pub fn respond(&mut self, id: u64, mut response: Result<ResponseKind, String>, context: &mut Surroundings<'_>) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let head = connection.open.take();
        if let Ok(ResponseKind::IncrementalAlterConfigs(response)) = &mut response {
            response.responses.append(&mut connection.logger_results);
        }
        connection.muted_until = context.now.monotonic + response.as_ref().map_or(Duration::ZERO, throttle_time);
        if let (Some(head), Ok(response)) = (head, &response) {
            let waited = context.now.monotonic.since(connection.began);
            self.answers.push(ControllerAnswer { api: head.api, waited, errors: response.errors(head.version) });
        }
        match response.and_then(|response| head.expect("a response has a request").encode_response(&response)) {
            Ok(frame) => context.sockets.send(SocketId::Accepted(id), frame),
            Err(reason) => {
                if self.bad_requests.begins(context.now.monotonic, ()) {
                    tracing::warn!(peer = %connection.address, reason, "closed a connection to the controller listener");
                }
                self.connections.remove(&id);
                context.sockets.close(SocketId::Accepted(id));
            }
        }
    }
}

impl Connection {
    /// `None` if the request has no pulse that counts. A pulse needs the same right as a heartbeat.
    fn take_pulse(
        &self,
        id: u64,
        request: &ApiVersionsRequest,
        client_id: Option<String>,
        node: &mut Surroundings<'_>,
    ) -> Option<PulseReply> {
        if request.unknown_tags.is_empty() || self.principal.is_none() || !node.settings.has_fast_failover() {
            return None;
        }
        // The rights are not known before the quorum has a leader.
        let Ok(requester) = self.requester(ApiKey::BrokerHeartbeat, client_id, node) else { return Some(None) };
        if !requester.rights.allows_quietly(AclOperation::ClusterAction, AclResource::Cluster) {
            return None;
        }
        let pulse =
            from_tags::<Pulse>(&request.unknown_tags).filter(|pulse| pulse.cluster_id == node.metadata.cluster_id())?;
        node.diagnosis.on_pulse(pulse, Some(id), node.metadata, node.now.monotonic);
        Some(node.diagnosis.reply())
    }

    /// Returns whether this part of a relay's answer counts. It needs the same right as a heartbeat.
    fn take_part(&self, part: Part, client_id: Option<String>, node: &mut Surroundings<'_>) -> bool {
        let requester = self.requester(ApiKey::BrokerHeartbeat, client_id, node);
        requester.is_ok_and(|it| it.rights.allows_quietly(AclOperation::ClusterAction, AclResource::Cluster))
            && part.cluster_id() == node.metadata.cluster_id()
            && node.relay_orders.on_part(part)
    }

    /// Fails if the peer's rights are not known yet. A peer repeats its request after a close, but not after a denial.
    fn requester(&self, api: ApiKey, client_id: Option<String>, node: &Surroundings<'_>) -> Result<Requester, String> {
        let principal = self.principal.clone().ok_or_else(|| format!("{api} came before the login"))?;
        let rules = node.metadata.rules();
        if !rules.authorizer().is_ready_for(&principal) {
            return Err(format!(
                "this node serves only super users until the quorum has a leader; if {principal} is a controller, add it \
                 to super.users"
            ));
        }
        let sender = Sender { caller: Caller { principal, address: self.address }, client_id };
        Ok(rules.requester(api, &sender, self.protocol))
    }
}

/// For a response in an envelope, the broker mutes the client.
fn throttle_time(response: &ResponseKind) -> Duration {
    let millis = match response {
        ResponseKind::CreateTopics(response) => response.throttle_time_ms,
        ResponseKind::CreatePartitions(response) => response.throttle_time_ms,
        ResponseKind::DeleteTopics(response) => response.throttle_time_ms,
        _ => 0,
    };
    Duration::from_millis(millis.unsigned_abs().into())
}

impl DecidedRequest {
    fn into_response(self, fate: Fate, relay_orders: &mut RelayOrders) -> ResponseKind {
        let error = match fate {
            Fate::Published if self.is_enveloped => return enveloped(self.head, &self.outcome.into_response()),
            Fate::Published => {
                let mut response = self.outcome.into_response();
                if let (RequestKind::BrokerHeartbeat(request), ResponseKind::BrokerHeartbeat(response)) =
                    (&self.request, &mut response)
                {
                    relay_orders.on_heartbeat(request, response);
                }
                return response;
            }
            Fate::Resigned => ErrorCode::NotController,
            Fate::Dropped => ErrorCode::UnknownServerError,
        };
        match self.is_enveloped {
            true => refused_envelope(error),
            false => controller::error_response(self.head.version, &self.request, error),
        }
    }
}

/// A failure must not close the connection, because the broker would then repeat the change.
fn enveloped(head: FrameHead, response: &ResponseKind) -> ResponseKind {
    match head.encode_response(response) {
        Ok(frame) => EnvelopeResponse { response_data: Some(frame), ..Default::default() }.into(),
        Err(_) => refused_envelope(ErrorCode::UnknownServerError),
    }
}

fn refused_envelope(error: ErrorCode) -> ResponseKind {
    EnvelopeResponse { error_code: error.code(), ..Default::default() }.into()
}
