//! The requests of clients that no coordinator answers. Most of them go to the active controller.
//!
//! The controller's response waits twice. First this node has to publish its records. Then the data plane has to apply
//! them, so that the client's next request finds the change on every core.

pub(crate) mod client_request;
pub(crate) mod config_changes;
mod find_coordinator;
mod refusal_log;
mod topic_creation;

use crate::dataplane::link_end::{Caller, LinkOffsets};
use crate::inquiries::Asker;
use crate::metadata::pipeline::requests;
use crate::network::controller_client::{CLIENT_CALL_TIMEOUT, CallFailure, ControllerCall, ControllerClient};
use crate::network::envelope::{CREATION_ON_USE, Origin, is_forwarded};
use crate::network::frames::FrameHead;
use crate::network::sockets::Sockets;
use crate::security::audit::RefusalAudit;
use crate::security::sender::Sender;
use crate::surroundings::Surroundings;
use base::{Monotonic, NodeId};
use client_request::ClientRequest;
use config_changes::{Screen, ScreenedResources, StoreCheck};
use controller::{ReadContext, timeout_response, token_refusal};
use find_coordinator::{coordinator_kind, find_coordinator, lacks_coordinator};
use link::ForwardedRequest;
use refusal_log::RefusalLog;
use std::collections::VecDeque;
use topic_creation::TopicCreation;
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

struct AdminCall {
    request: RequestKind,
    /// `None` for the topics of the coordinators.
    origin: Option<Origin>,
    /// `None` for topics that are created on use.
    client: Option<Box<WaitingClient>>,
}

struct WaitingClient {
    caller: Caller,
    from: ForwardedRequest,
    /// The resources of a change of settings.
    screened: Option<ScreenedResources>,
}

impl ControllerCall for AdminCall {
    fn request(&self) -> &RequestKind {
        &self.request
    }

    fn awaits_records(&self) -> bool {
        self.request.api() != ApiKey::DescribeQuorum
    }

    fn client(&self) -> Option<&Origin> {
        self.origin.as_ref()
    }
}

struct Unapplied {
    /// The response is valid when the data plane has applied these.
    offsets: LinkOffsets,
    caller: Caller,
    response: ResponseKind,
}

pub(crate) struct AdminRequests {
    node: NodeId,
    controller: ControllerClient<AdminCall>,
    /// In the order of their offsets.
    unapplied: VecDeque<Unapplied>,
    topic_creation: TopicCreation,
    refusals: RefusalLog,
    audit: RefusalAudit,
    store_check: StoreCheck,
}

impl AdminRequests {
    pub fn new(node: NodeId) -> AdminRequests {
        AdminRequests {
            node,
            controller: ControllerClient::new(format!("broker-{node}-forwarding"), CLIENT_CALL_TIMEOUT),
            unapplied: VecDeque::new(),
            topic_creation: TopicCreation::default(),
            refusals: RefusalLog::default(),
            audit: RefusalAudit::default(),
            store_check: |_, _| Ok(()),
        }
    }

    pub fn serves(api: ApiKey) -> bool {
        is_forwarded(api) || ReadContext::APIS.contains(&api) || api == ApiKey::FindCoordinator
    }

    pub fn check_stores_with(&mut self, check: StoreCheck) {
        self.store_check = check;
    }

    /// Takes a request of an API that `serves` names. The controller checks the rights for what it decides.
    pub fn request(&mut self, from: ForwardedRequest, request: ClientRequest, node: &mut Surroundings<'_>) {
        let ClientRequest { caller, sender, body: mut request } = request;
        let Caller { api, version, correlation_id, .. } = caller;
        let listener = &from.listener_name;
        let requester = &node.metadata.rules().requester(api, &sender, node.settings.security_protocol(listener));
        let image = node.metadata.image();
        let reading = ReadContext { image, settings: node.settings, node: self.node, listener, loggers: &[] };
        let screen = Screen { reading, requester, store_check: self.store_check };
        let screened = match &mut request {
            RequestKind::IncrementalAlterConfigs(request) => {
                Some(ScreenedResources::screen_incremental(request, &screen, node.loggers))
            }
            RequestKind::AlterConfigs(request) => Some(ScreenedResources::screen_replacing(request, &screen)),
            _ => None,
        };
        let response = match (&request, &screened) {
            (_, Some(screened)) => screened.response_if_all_answered(api),
            _ if ReadContext::APIS.contains(&api) => {
                Some(ReadContext { loggers: node.loggers.described(), ..reading }.answer(version, &request, requester))
            }
            (RequestKind::FindCoordinator(request), _) => {
                let response = find_coordinator(request, version, &reading, &requester.rights);
                if let Some(kind) = coordinator_kind(request, version).filter(|_| lacks_coordinator(&response)) {
                    self.create_topics(&[kind.topic().to_owned()], None, node);
                }
                Some(response.into())
            }
            (RequestKind::DescribeQuorum(request), _) if node.metadata.is_controller() => {
                Some(requests::quorum_description(node.metadata, version, request, Some(requester), node.now))
            }
            _ => token_refusal(version, &request, requester).or_else(|| timeout_response(version, &request)),
        };
        if let Some(response) = response {
            self.refusals.on_response(&from, &request, &response, node.now.monotonic);
            self.audit.on_response(&sender.caller, &response, node.now.monotonic);
            let response = node.inquiries.hold(&request, response, &requester.rights, Asker::Client(caller));
            return response.into_iter().for_each(|response| node.link.respond(caller, &response));
        }
        let origin = Some(Origin { sender, head: FrameHead { api, version, correlation_id } });
        let client = Some(Box::new(WaitingClient { caller, from, screened }));
        self.controller.call(AdminCall { request, origin, client }, node.now.monotonic);
    }

    /// Creates those of the topics that do not exist, with the rights and the quota of `sender`. Without a sender, the
    /// node asks for itself.
    pub fn create_topics(&mut self, names: &[String], sender: Option<Sender>, node: &Surroundings<'_>) {
        if let Some(request) = self.topic_creation.create(names, node.metadata.image(), node.settings) {
            let origin = sender.map(|sender| Origin { sender, head: CREATION_ON_USE });
            self.controller.call(AdminCall { request: request.into(), origin, client: None }, node.now.monotonic);
        }
    }

    /// Returns true if anything happened.
    pub fn advance(&mut self, node: &mut Surroundings<'_>) -> bool {
        let has_work = self.controller.advance(node.metadata, node.sockets, node.now);
        for (call, result) in self.controller.take_results() {
            if let (Some(origin), Ok(response), false) = (&call.origin, &result, node.metadata.is_controller()) {
                self.audit.on_forwarded(&origin.sender.caller, response, node.now.monotonic);
            }
            match call.client {
                Some(client) => self.on_result(*client, &call.request, result, node),
                None => self.on_created(&call.request, result, node.now.monotonic),
            }
        }
        while let Some(next) = self.unapplied.pop_front_if(|next| node.link.applied().includes(next.offsets)) {
            node.link.respond(next.caller, &next.response);
        }
        has_work
    }

    /// The data plane has disconnected, so no client waits any more.
    pub fn on_link_lost(&mut self, sockets: &mut Sockets) {
        self.controller.cancel(sockets, |call| call.client.is_some());
        self.unapplied.clear();
    }

    /// Responses that wait for their records or for the data plane.
    pub fn held(&self) -> usize {
        self.controller.held() + self.unapplied.len()
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.controller.next_deadline()
    }

    fn on_result(
        &mut self,
        client: WaitingClient,
        request: &RequestKind,
        result: Result<ResponseKind, CallFailure>,
        node: &mut Surroundings<'_>,
    ) {
        let WaitingClient { caller, from, screened } = client;
        let mut response = match result {
            Ok(response) => response,
            Err(CallFailure::Refused) => return node.link.close_client(caller.id),
            Err(CallFailure::TimedOut) => {
                controller::error_response(caller.version, request, ErrorCode::RequestTimedOut)
            }
        };
        if let Some(screened) = screened {
            response = screened.complete(response);
        }
        self.refusals.on_response(&from, request, &response, node.now.monotonic);
        self.unapplied.push_back(Unapplied { offsets: node.link.sent(), caller, response });
    }

    /// After a failure, clients ask for the topics again.
    fn on_created(&mut self, request: &RequestKind, result: Result<ResponseKind, CallFailure>, now: Monotonic) {
        let RequestKind::CreateTopics(request) = request else { unreachable!("only topics are created on use") };
        let names: Vec<String> = request.topics.iter().map(|topic| topic.name.to_string()).collect();
        let Ok(ResponseKind::CreateTopics(response)) = result else { return self.topic_creation.on_lost(&names) };
        self.topic_creation.on_response(&names, &response);
        self.refusals.on_creation_on_use(&response, now);
    }
}
