//! Sends requests to the active controller, on this node or on another, and follows it when it moves.
//!
//! A request is repeated until a controller answers it or its time is up. So a controller may carry it out twice, as in
//! Kafka. A response of another node has no metadata offset. To learn when this node has the response's records, the
//! client then asks for the quorum's high watermark (controlplane/CLUSTER.md rule 1).

use crate::metadata::pipeline::{ControllerPlace, Fate, MetadataPipeline, Uncommitted, requests};
use crate::network::cluster_tag::with_cluster_id;
use crate::network::envelope::{Origin, wrap};
use crate::network::peer_client::{PeerClient, PeerRequest};
use crate::network::sockets::{PeerAddress, Sockets};
use crate::network::voters::request::{VoterRequest, says_not_leader};
use base::{Monotonic, Now};
use quorum::protocol::METADATA_TOPIC;
use std::collections::VecDeque;
use std::time::Duration;
use wire::messages::DescribeQuorumRequest;
use wire::messages::describe_quorum_request::{PartitionData, TopicData};
use wire::{ApiKey, ErrorCode, KafkaString, RequestKind, ResponseKind};

/// How long a client's request waits for an active controller. Kafka's clients give up after 30 s, so they still get
/// the error.
pub(crate) const CLIENT_CALL_TIMEOUT: Duration = Duration::from_secs(25);
/// The pause after a failed attempt. It ends early when the quorum has another leader.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How often the client looks for requests whose time is up.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);

/// What the owner of a client wants to ask.
pub(crate) trait ControllerCall: Send + 'static {
    fn request(&self) -> &RequestKind;

    /// The response is held back until this node has published its records.
    fn awaits_records(&self) -> bool;

    /// The client for which a broker asks.
    fn client(&self) -> Option<&Origin> {
        None
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallFailure {
    /// The controller may or may not have carried out the request.
    TimedOut,
    /// The request's records do not fit into the metadata log, or its envelope is impossible or refused.
    Refused,
}

pub(crate) type CallResult<T> = (T, Result<ResponseKind, CallFailure>);

struct OpenCall<T> {
    call: T,
    deadline: Monotonic,
    /// Once the controller has answered, further attempts ask for the high watermark.
    response: Option<ResponseKind>,
    /// This node's controller needs further events for it.
    is_unfinished: bool,
    /// It is set when the call goes to another node.
    cluster_id: KafkaString,
}

impl<T: ControllerCall> PeerRequest for OpenCall<T> {
    fn api(&self) -> ApiKey {
        match (&self.response, self.call.client()) {
            (Some(_), _) => ApiKey::DescribeQuorum,
            (None, Some(_)) => ApiKey::Envelope,
            (None, None) => self.call.request().api(),
        }
    }

    fn in_version(&self, _: i16) -> Result<RequestKind, String> {
        let request = match (&self.response, self.call.client()) {
            (Some(_), _) => describe_quorum(),
            (None, Some(from)) => wrap(from, self.call.request())?.into(),
            (None, None) => self.call.request().clone(),
        };
        Ok(with_cluster_id(request, &self.cluster_id))
    }
}

pub(crate) struct ControllerClient<T> {
    timeout: Duration,
    unsent: VecDeque<OpenCall<T>>,
    /// This node's controller has decided these. In the order of their offsets.
    local: VecDeque<(OpenCall<T>, Uncommitted)>,
    /// This node's quorum replica works on these.
    voter_requests: Vec<(OpenCall<T>, VoterRequest)>,
    remote: PeerClient<OpenCall<T>>,
    /// Where the calls in `remote` have gone.
    remote_address: Option<PeerAddress>,
    /// Answered calls, each with the metadata offset that this node has to publish.
    catching_up: VecDeque<(OpenCall<T>, i64)>,
    paused_until: Option<Monotonic>,
    next_expiry: Option<Monotonic>,
    results: Vec<CallResult<T>>,
}

impl<T: ControllerCall> ControllerClient<T> {
    pub fn new(client_id: String, timeout: Duration) -> ControllerClient<T> {
        ControllerClient {
            timeout,
            unsent: VecDeque::new(),
            local: VecDeque::new(),
            voter_requests: Vec::new(),
            remote: PeerClient::new(client_id, timeout.max(EXPIRY_INTERVAL)),
            remote_address: None,
            catching_up: VecDeque::new(),
            paused_until: None,
            next_expiry: None,
            results: Vec::new(),
        }
    }

    /// The request leaves in `advance`.
    pub fn call(&mut self, call: T, now: Monotonic) {
        self.unsent.push_back(OpenCall {
            call,
            deadline: now + self.timeout,
            response: None,
            is_unfinished: false,
            cluster_id: KafkaString::default(),
        });
    }

    /// These calls get no result. The controller may still carry them out.
    pub fn cancel(&mut self, sockets: &mut Sockets, is_meant: impl Fn(&T) -> bool) {
        self.unsent.retain(|open| !is_meant(&open.call));
        self.local.retain(|(open, _)| !is_meant(&open.call));
        for (_, mut request) in self.voter_requests.extract_if(.., |(open, _)| is_meant(&open.call)) {
            request.abandon(sockets);
        }
        self.remote.abandon(sockets, |open| is_meant(&open.call));
        self.catching_up.retain(|(open, _)| !is_meant(&open.call));
    }

    /// Returns true if anything happened. Call `take_results` afterwards.
    pub fn advance(&mut self, metadata: &mut MetadataPipeline, sockets: &mut Sockets, now: Now) -> bool {
        self.finish_local(metadata);
        let mut has_work = self.send(metadata, sockets, now);
        has_work |= self.advance_voter_requests(metadata, sockets, now);
        for (open, response) in self.remote.advance(sockets, now.monotonic) {
            self.on_response(open, response, now.monotonic);
            has_work = true;
        }
        let published = metadata.image().provenance.offset;
        while let Some((open, _)) = self.catching_up.pop_front_if(|(_, offset)| *offset <= published) {
            self.results.push((open.call, Ok(open.response.expect("only an answered call waits for its records"))));
        }
        self.expire(now.monotonic);
        has_work || !self.results.is_empty()
    }

    pub fn take_results(&mut self) -> Vec<CallResult<T>> {
        std::mem::take(&mut self.results)
    }

    /// Responses that wait for their records.
    pub fn held(&self) -> usize {
        self.local.len() + self.catching_up.len()
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        let voter_request = self.voter_requests.iter().map(|(_, request)| request.deadline()).min();
        Monotonic::earliest([self.remote.next_deadline(), self.paused_until, self.next_expiry, voter_request])
    }

    /// Returns true if a request has appended records.
    fn advance_voter_requests(&mut self, metadata: &mut MetadataPipeline, sockets: &mut Sockets, now: Now) -> bool {
        let end = metadata.controller().next_offset();
        for (open, mut request) in std::mem::take(&mut self.voter_requests) {
            match request.advance(metadata, sockets, now) {
                None => self.voter_requests.push((open, request)),
                Some(response) if says_not_leader(&response) && !metadata.is_controller() => {
                    self.unsent.push_back(open)
                }
                Some(response) => self.results.push((open.call, Ok(response))),
            }
        }
        metadata.controller().next_offset() != end
    }

    fn finish_local(&mut self, metadata: &MetadataPipeline) {
        while let Some((open, decided)) = self.local.pop_front_if(|(_, decided)| metadata.fate(decided).is_some()) {
            match metadata.fate(&decided).expect("the fate is known") {
                Fate::Published => self.results.push((open.call, Ok(open.response.unwrap_or(decided.into_response())))),
                Fate::Resigned => self.unsent.push_back(open),
                Fate::Dropped => self.results.push((open.call, Err(CallFailure::Refused))),
            }
        }
    }

    /// Returns true if this node's controller got a request.
    fn send(&mut self, metadata: &mut MetadataPipeline, sockets: &mut Sockets, now: Now) -> bool {
        self.paused_until = self.paused_until.filter(|until| *until > now.monotonic);
        let address = match metadata.controller_place() {
            ControllerPlace::Unknown => return false,
            ControllerPlace::Here => None,
            ControllerPlace::At(endpoint) => Some(PeerAddress::from(endpoint)),
        };
        if address != self.remote_address {
            self.unsent.extend(self.remote.abandon(sockets, |_| true));
            // When that controller leads again, its name may have another address.
            self.remote.close_unused(sockets);
            self.remote_address.clone_from(&address);
            self.paused_until = None;
        }
        if let Some(address) = address {
            let may_send = self.paused_until.is_none();
            while let Some(mut open) = self.unsent.pop_front_if(|_| may_send && self.remote.has_room(&address)) {
                open.cluster_id = sockets.cluster_id().clone();
                // This would fail in every attempt, and each time it would cost the others their connection.
                if open.api() == ApiKey::Envelope
                    && let Err(error) = open.in_version(0)
                {
                    tracing::debug!(error, "a request cannot be forwarded");
                    self.results.push((open.call, Err(CallFailure::Refused)));
                    continue;
                }
                self.remote.send(address.clone(), open, now.monotonic);
            }
            return false;
        }
        let mut has_any = false;
        for open in std::mem::take(&mut self.unsent) {
            if open.is_unfinished && !metadata.may_continue() {
                self.unsent.push_back(open);
                continue;
            }
            has_any = true;
            let request = open.call.request();
            let decided = match (&open.response, open.call.client()) {
                (Some(_), _) => requests::decide(metadata, 0, &describe_quorum(), None, now),
                (None, Some(from)) => {
                    let requester = metadata.rules().forwarded(request.api(), &from.sender);
                    if VoterRequest::is_needed(request, metadata) {
                        let request = VoterRequest::new(from.head.version, request.clone(), requester, now.monotonic);
                        self.voter_requests.push((open, request));
                        continue;
                    }
                    requests::decide(metadata, from.head.version, request, Some(&requester), now)
                }
                (None, None) => {
                    let Some(decided) =
                        requests::decide_in_steps(metadata, request.api().stable_versions().max, request, None, now)
                    else {
                        self.unsent.push_back(OpenCall { is_unfinished: true, ..open });
                        continue;
                    };
                    decided
                }
            };
            self.local.push_back((open, decided));
        }
        has_any
    }

    fn on_response(&mut self, mut open: OpenCall<T>, response: Option<ResponseKind>, now: Monotonic) {
        let Some(mut response) = response.filter(|response| !says_not_controller(response)) else {
            self.paused_until = Some(now + RETRY_PAUSE);
            return match now < open.deadline {
                true => self.unsent.push_back(open),
                false => self.results.push((open.call, Err(CallFailure::TimedOut))),
            };
        };
        if let (ResponseKind::Envelope(envelope), Some(from)) = (&response, open.call.client()) {
            let head = from.head;
            let frame = envelope.response_data.as_ref().filter(|_| envelope.error_code == 0);
            match frame.and_then(|frame| head.decode_response(frame).ok()) {
                Some(inner) if says_not_leader(&inner) => return self.on_response(open, None, now),
                Some(inner) => response = inner,
                None => {
                    tracing::warn!(api = %head.api, error_code = envelope.error_code, "the controller refused a forwarded request");
                    return self.results.push((open.call, Err(CallFailure::Refused)));
                }
            }
        }
        if !open.call.awaits_records() {
            return self.results.push((open.call, Ok(response)));
        }
        let high_watermark = high_watermark(&response);
        open.response.get_or_insert(response);
        match high_watermark {
            Some(high_watermark) => self.catching_up.push_back((open, high_watermark - 1)),
            None => self.unsent.push_front(open),
        }
    }

    fn expire(&mut self, now: Monotonic) {
        if self.next_expiry.take_if(|at| *at <= now).is_some() {
            let (late, unsent) = self.unsent.drain(..).partition(|open| open.deadline <= now);
            self.unsent = unsent;
            let (lagging, catching_up) = self.catching_up.drain(..).partition(|(open, _)| open.deadline <= now);
            self.catching_up = catching_up;
            let expired = late.into_iter().chain(lagging.into_iter().map(|(open, _)| open));
            self.results.extend(expired.map(|open| (open.call, Err(CallFailure::TimedOut))));
        }
        let is_waiting = !self.unsent.is_empty() || !self.catching_up.is_empty();
        self.next_expiry = is_waiting.then(|| self.next_expiry.unwrap_or(now + EXPIRY_INTERVAL));
    }
}

/// As a call that awaits its records, this request ends when this node has everything that was committed before.
pub(crate) fn describe_quorum() -> RequestKind {
    let partitions = vec![PartitionData::default()];
    let topic = TopicData { topic_name: METADATA_TOPIC.into(), partitions, ..Default::default() };
    DescribeQuorumRequest { topics: vec![topic], ..Default::default() }.into()
}

/// A new leader of the quorum has no high watermark until it has committed its first record.
fn high_watermark(response: &ResponseKind) -> Option<i64> {
    let ResponseKind::DescribeQuorum(response) = response else { return None };
    let partition = response.topics.first()?.partitions.first()?;
    (partition.error_code == 0 && partition.high_watermark > 0).then_some(partition.high_watermark)
}

fn says_not_controller(response: &ResponseKind) -> bool {
    let code = match response {
        ResponseKind::DescribeQuorum(_) => return high_watermark(response).is_none(),
        ResponseKind::CreateTopics(response) => response.topics.first().map_or(0, |topic| topic.error_code),
        ResponseKind::Envelope(response) => response.error_code,
        ResponseKind::AllocateProducerIds(response) => response.error_code,
        ResponseKind::AlterPartition(response) => response.error_code,
        ResponseKind::AssignReplicasToDirs(response) => response.error_code,
        ResponseKind::BrokerHeartbeat(response) => response.error_code,
        ResponseKind::BrokerRegistration(response) => response.error_code,
        ResponseKind::ControllerRegistration(response) => response.error_code,
        other => unreachable!("this node sends no {} to a controller", other.api()),
    };
    code == ErrorCode::NotController.code()
}
