//! Creates the internal topics of streams groups, with the rights and the quota of the member whose heartbeat has found
//! them missing. No heartbeat waits for the controller. A later one tells why a creation has failed, in Kafka's words.

use super::creation_failures::CreationFailures;
use crate::network::controller_client::{CLIENT_CALL_TIMEOUT, CallFailure, ControllerCall, ControllerClient};
use crate::network::envelope::{CREATION_ON_USE, Origin};
use crate::security::sender::Sender;
use crate::surroundings::Surroundings;
use access::{AclOperation, AclResource, Rights};
use assignors::MISSING_INTERNAL_TOPICS;
use base::{Monotonic, NodeId, RepeatedEvents, SortedSet};
use std::time::Duration;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::streams_group_heartbeat_response::Status;
use wire::messages::{CreateTopicsRequest, StreamsGroupHeartbeatResponse};
use wire::{ApiKey, ErrorCode, KafkaString, RequestKind, ResponseKind};

/// The most topics that are being created at once. Later heartbeats ask for the others again.
const PENDING_MAX: usize = 1000;
/// As in Kafka, a topic is not requested again for this many heartbeat intervals after a failure.
const PAUSE_INTERVALS: u32 = 2;
/// As in Kafka, a status names this many failures and counts the others.
const NAMED_FAILURES_MAX: usize = 3;

struct Creation {
    request: RequestKind,
    origin: Origin,
    /// How long a failure is remembered.
    pause: Duration,
}

impl ControllerCall for Creation {
    fn request(&self) -> &RequestKind {
        &self.request
    }

    fn awaits_records(&self) -> bool {
        true
    }

    fn client(&self) -> Option<&Origin> {
        Some(&self.origin)
    }
}

pub(super) struct StreamsTopics {
    controller: ControllerClient<Creation>,
    pending: SortedSet<KafkaString>,
    failures: CreationFailures,
    /// By error code. Members repeat a failing creation for as long as they run.
    warnings: RepeatedEvents<i16>,
}

impl StreamsTopics {
    pub fn new(node: NodeId) -> StreamsTopics {
        StreamsTopics {
            controller: ControllerClient::new(format!("broker-{node}-streams-topics"), CLIENT_CALL_TIMEOUT),
            pending: SortedSet::new(),
            failures: CreationFailures::default(),
            warnings: RepeatedEvents::default(),
        }
    }

    /// Begins to create the topics if the member may create all of them. Adds to `response` what hinders that.
    pub fn create(
        &mut self,
        mut topics: Vec<CreatableTopic>,
        sender: Sender,
        response: &mut StreamsGroupHeartbeatResponse,
        node: &Surroundings<'_>,
    ) {
        let now = node.now.monotonic;
        let rights = node.metadata.rules().authorizer().rights(ApiKey::StreamsGroupHeartbeat, sender.caller.clone());
        if let Some(denial) = denial(&topics, &rights) {
            return add_to_status(response, &denial);
        }
        if let Some(failures) = self.failures_text(&topics, now) {
            add_to_status(response, &failures);
        }
        // A topic may have come while the response waited for the group's records.
        topics.retain(|topic| node.metadata.image().topics.id(&topic.name).is_none());
        topics.retain(|topic| self.failures.reason(&topic.name, now).is_none() && !self.pending.contains(&topic.name));
        topics.truncate(PENDING_MAX - self.pending.len());
        if topics.is_empty() {
            return;
        }
        self.pending.extend(topics.iter().map(|topic| topic.name.clone()));
        let timeout_ms = node.settings.typed().request_timeout_ms;
        let creation = Creation {
            request: CreateTopicsRequest { topics, timeout_ms, ..Default::default() }.into(),
            origin: Origin { sender, head: CREATION_ON_USE },
            pause: PAUSE_INTERVALS * Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into()),
        };
        self.controller.call(creation, now);
    }

    /// Returns true if anything happened.
    pub fn advance(&mut self, node: &mut Surroundings<'_>) -> bool {
        let has_work = self.controller.advance(node.metadata, node.sockets, node.now);
        for (creation, result) in self.controller.take_results() {
            self.on_result(&creation, result, node.now.monotonic);
        }
        has_work
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.controller.next_deadline()
    }

    fn on_result(&mut self, creation: &Creation, result: Result<ResponseKind, CallFailure>, now: Monotonic) {
        let RequestKind::CreateTopics(request) = &creation.request else { unreachable!("only topics are created") };
        for topic in &request.topics {
            self.pending.remove(&topic.name);
        }
        let response = result.unwrap_or_else(|failure| {
            let code = match failure {
                CallFailure::TimedOut => ErrorCode::RequestTimedOut,
                CallFailure::Refused => ErrorCode::UnknownServerError,
            };
            controller::error_response(CREATION_ON_USE.version, &creation.request, code)
        });
        let ResponseKind::CreateTopics(response) = response else { unreachable!("a response has its request's API") };
        for topic in &response.topics {
            let name = topic.name.as_str();
            if topic.error_code == ErrorCode::None.code() {
                tracing::info!(name, "created an internal topic of a streams group");
                continue;
            }
            let error = ErrorCode::name_of(topic.error_code);
            let reason = topic.error_message.as_deref().filter(|text| !text.is_empty()).unwrap_or(&error);
            self.failures.remember(name, reason, now + creation.pause);
            if self.warnings.begins(now, topic.error_code) {
                let reason = self.failures.reason(name, now);
                tracing::warn!(name, %error, reason, "an internal topic of a streams group cannot be created");
            }
        }
    }

    fn failures_text(&self, topics: &[CreatableTopic], now: Monotonic) -> Option<String> {
        let mut failed = topics.iter().filter_map(|topic| Some((&topic.name, self.failures.reason(&topic.name, now)?)));
        let named = failed.by_ref().take(NAMED_FAILURES_MAX).map(|(name, reason)| format!("{name} ({reason})"));
        let named = named.collect::<Vec<_>>().join(", ");
        match failed.count() {
            _ if named.is_empty() => None,
            0 => Some(format!("Creation failed: {named}.")),
            more => Some(format!("Creation failed: {named} and {more} more.")),
        }
    }
}

/// Names the topics that the member may not create, if there are any.
fn denial(topics: &[CreatableTopic], rights: &Rights) -> Option<String> {
    if rights.allows_quietly(AclOperation::Create, AclResource::Cluster) {
        return None;
    }
    let names = topics.iter().map(|topic| topic.name.as_str());
    let denied: Vec<&str> =
        names.filter(|name| !rights.allows(AclOperation::Create, AclResource::Topic(name))).collect();
    (!denied.is_empty()).then(|| format!("Unauthorized to CREATE on topics {}.", denied.join(",")))
}

fn add_to_status(response: &mut StreamsGroupHeartbeatResponse, text: &str) {
    let statuses = response.status.get_or_insert_default();
    match statuses.iter_mut().find(|status| status.status_code == MISSING_INTERNAL_TOPICS) {
        Some(status) => status.status_detail = KafkaString::truncated(&format!("{}; {text}", status.status_detail)),
        None => statuses.push(Status {
            status_code: MISSING_INTERNAL_TOPICS,
            status_detail: KafkaString::truncated(text),
            ..Default::default()
        }),
    }
}
