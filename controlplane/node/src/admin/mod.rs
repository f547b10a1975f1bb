//! The requests of clients that no coordinator answers. Most of them go to the active controller.
//!
//! The controller's response waits twice. First this node has to publish its records. Then the data plane has to apply
//! them, so that the client's next request finds the change on every core.

pub(crate) mod client_request;
mod config_changes;
mod find_coordinator;
mod refusal_log;
mod topic_creation;

use crate::dataplane::link_end::{Caller, LinkOffsets};
use crate::network::controller_client::{CallFailure, ControllerCall, ControllerClient};
use crate::network::envelope::is_forwarded;
use crate::network::sockets::Sockets;
use crate::surroundings::Surroundings;
use base::{Monotonic, NodeId};
use config_changes::ScreenedResources;
use controller::ReadContext;
use find_coordinator::{coordinator_kind, find_coordinator};
use link::ForwardedRequest;
use refusal_log::RefusalLog;
use std::collections::VecDeque;
use std::time::Duration;
use topic_creation::TopicCreation;
use wire::messages::DescribeQuorumResponse;
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

/// How long a request waits for an active controller. Kafka's clients give up after 30 s, so they still get the error.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(25);

struct AdminCall {
    request: RequestKind,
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

    fn client(&self) -> Option<&ForwardedRequest> {
        self.client.as_ref().map(|client| &client.from)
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
}

impl AdminRequests {
    pub fn new(node: NodeId) -> AdminRequests {
        AdminRequests {
            node,
            controller: ControllerClient::new(format!("broker-{node}-forwarding"), CONTROLLER_TIMEOUT),
            unapplied: VecDeque::new(),
            topic_creation: TopicCreation::default(),
            refusals: RefusalLog::default(),
        }
    }

    pub fn serves(api: ApiKey) -> bool {
        is_forwarded(api)
            || matches!(api, ApiKey::DescribeConfigs | ApiKey::ListConfigResources | ApiKey::FindCoordinator)
    }

    /// Takes a request of an API that `serves` names.
    pub fn request(
        &mut self,
        caller: Caller,
        from: ForwardedRequest,
        mut request: RequestKind,
        node: &mut Surroundings<'_>,
    ) {
        let listener = &from.listener_name;
        let reading = ReadContext { image: node.metadata.image(), settings: node.settings, node: self.node, listener };
        let screened = match &mut request {
            RequestKind::IncrementalAlterConfigs(request) => {
                Some(ScreenedResources::screen_incremental(request, &reading))
            }
            RequestKind::AlterConfigs(request) => Some(ScreenedResources::screen_replacing(request, &reading)),
            _ => None,
        };
        let response = match (&request, &screened) {
            (_, Some(screened)) => screened.response_if_all_refused(caller.api),
            (RequestKind::DescribeConfigs(request), _) => Some(reading.describe_configs(request).into()),
            (RequestKind::ListConfigResources(request), _) => {
                Some(reading.list_config_resources(caller.version, request).into())
            }
            (RequestKind::FindCoordinator(request), _) => {
                if let Some(kind) = coordinator_kind(request, caller.version) {
                    self.create_topics(&[kind.topic().to_owned()], node);
                }
                Some(find_coordinator(request, caller.version, node.metadata.image(), &from).into())
            }
            (RequestKind::DescribeQuorum(request), _) if node.metadata.is_controller() => {
                Some(node.metadata.describe_quorum(caller.version, request, node.now))
            }
            _ => controller::timeout_response(caller.version, &request),
        };
        if let Some(response) = response {
            self.refusals.on_response(&from, &request, &response, node.now.monotonic);
            return node.link.respond(caller, &response);
        }
        let client = Some(Box::new(WaitingClient { caller, from, screened }));
        self.controller.call(AdminCall { request, client }, node.now.monotonic);
    }

    /// Creates those of the topics that do not exist.
    pub fn create_topics(&mut self, names: &[String], node: &Surroundings<'_>) {
        if let Some(request) = self.topic_creation.create(names, &node.metadata.image().topics, node.settings) {
            self.controller.call(AdminCall { request: request.into(), client: None }, node.now.monotonic);
        }
    }

    /// Returns true if anything happened.
    pub fn advance(&mut self, node: &mut Surroundings<'_>) -> bool {
        let has_work = self.controller.advance(node.metadata, node.sockets, node.now);
        for (call, result) in self.controller.take_results() {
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
            Err(CallFailure::TimedOut) if caller.api == ApiKey::DescribeQuorum => {
                DescribeQuorumResponse { error_code: ErrorCode::RequestTimedOut.code(), ..Default::default() }.into()
            }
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
