//! Sends requests to other nodes, each in the highest version that both sides support.
//!
//! A connection carries one request at a time, because a Kafka server answers in order: a request that waits would hold
//! up those after it. Each request gets exactly one result, and is never repeated here.

use crate::network::denials::missing_right;
use crate::network::events::{PeerKind, SocketId};
use crate::network::frames::FrameHead;
use crate::network::sockets::{PeerAddress, Sockets};
use base::{Monotonic, SortedMap};
use bytes::Bytes;
use names::{ExpectedBroker, PeerSuspicion, WRONG_PEER, ip_literal};
use std::any::Any;
use std::collections::VecDeque;
use std::marker::PhantomData;
use std::time::Duration;
use wire::messages::ApiVersionsRequest;
use wire::messages::api_versions_response::ApiVersion;
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

/// Connections of one client to one address. Further requests wait for a free one.
pub(crate) const CONNECTIONS_MAX: usize = 8;
/// An unused connection is closed after this time, well before the peer or a firewall would close it.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// The log names a peer whose requests have failed for this long. Shorter gaps are normal while nodes start.
const FAILING_TO_REPORT: Duration = Duration::from_secs(3);
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
pub(crate) const SOFTWARE_NAME: &str = "pollux";
/// Every Kafka with KRaft supports this version.
const NEGOTIATION: FrameHead = FrameHead { api: ApiKey::ApiVersions, version: 3, correlation_id: 0 };
/// Asks a broker for its versions, and whether it is the expected one.
const IDENTIFICATION: FrameHead = FrameHead { version: ExpectedBroker::VERSION, ..NEGOTIATION };

pub(crate) trait PeerRequest: Any + Send {
    const PEER: PeerKind = PeerKind::Controller;
    /// An API by which the right kind of listener is known.
    const LISTENER_SERVES: Option<ApiKey> = None;
    /// The request fails if its broker hangs and hands partitions over.
    const ENDS_WITH_HANDOVER: bool = true;

    fn api(&self) -> ApiKey;
    fn in_version(&self, version: i16) -> Result<RequestKind, String>;
}

/// A request with its response. Without a response, the peer may or may not have carried it out.
pub(crate) type PeerResult<T> = (T, Option<ResponseKind>);

/// Only this type knows `T`. The rest works on boxed requests, so it is compiled once and not for each kind of request.
pub(crate) struct PeerClient<T> {
    peers: Peers,
    request: PhantomData<T>,
}

trait AnyRequest: Any + Send {
    fn api(&self) -> ApiKey;
    fn in_version(&self, version: i16) -> Result<RequestKind, String>;
}

impl<T: PeerRequest> AnyRequest for T {
    fn api(&self) -> ApiKey {
        PeerRequest::api(self)
    }

    fn in_version(&self, version: i16) -> Result<RequestKind, String> {
        PeerRequest::in_version(self, version)
    }
}

type BoxedRequest = Box<dyn AnyRequest>;

/// The name of a client, and the constants of its `PeerRequest`.
struct ClientOptions {
    client_id: String,
    timeout: Duration,
    peer: PeerKind,
    listener_serves: Option<ApiKey>,
    ends_with_handover: bool,
}

struct Peers {
    options: ClientOptions,
    peers: SortedMap<PeerAddress, Peer>,
}

struct Peer {
    connections: Vec<Connection>,
    /// In the order of their deadlines.
    waiting: VecDeque<(BoxedRequest, Monotonic)>,
    /// Set while requests fail: when the log next says so.
    report_at: Option<Monotonic>,
    /// Before this time, the log names no further denial.
    denial_report_at: Monotonic,
}

struct Connection {
    socket: SocketId,
    /// What the peer supports. `None` until it has answered ApiVersions.
    versions: Option<Vec<ApiVersion>>,
    /// `None` if the peer has confirmed who it is, or if it has no name that could lead to another address.
    suspicion: Option<PeerSuspicion>,
    /// Of the last frame that was sent.
    head: FrameHead,
    request: Option<BoxedRequest>,
    /// When the request times out, or when an unused connection is closed.
    deadline: Monotonic,
}

impl<T: PeerRequest> PeerClient<T> {
    pub fn new(client_id: String, timeout: Duration) -> PeerClient<T> {
        let options = ClientOptions {
            client_id,
            timeout,
            peer: T::PEER,
            listener_serves: T::LISTENER_SERVES,
            ends_with_handover: T::ENDS_WITH_HANDOVER,
        };
        PeerClient { peers: Peers { options, peers: SortedMap::new() }, request: PhantomData }
    }

    /// The request leaves in `advance`.
    pub fn send(&mut self, to: PeerAddress, request: T, now: Monotonic) {
        self.peers.send(to, Box::new(request), now);
    }

    /// Whether a further request to this address would leave at once.
    pub fn has_room(&self, to: &PeerAddress) -> bool {
        self.peers.has_room(to)
    }

    pub fn has_connections(&self) -> bool {
        self.peers.has_connections()
    }

    /// Takes responses, ends what has timed out, and sends what waits.
    pub fn advance(&mut self, sockets: &mut Sockets, now: Monotonic) -> Vec<PeerResult<T>> {
        let mut results = Vec::new();
        for (request, response) in self.peers.advance(sockets, now) {
            results.push((Self::unboxed(request), response));
        }
        results
    }

    /// Gives up some requests, and returns them. They get no result.
    pub fn abandon(&mut self, sockets: &mut Sockets, is_meant: impl Fn(&T) -> bool) -> Vec<T> {
        let is_meant = |request: &BoxedRequest| (&**request as &dyn Any).downcast_ref().is_some_and(&is_meant);
        let mut abandoned = Vec::new();
        for request in self.peers.abandon(sockets, &is_meant) {
            abandoned.push(Self::unboxed(request));
        }
        abandoned
    }

    pub fn close_unused(&mut self, sockets: &mut Sockets) {
        self.peers.close_unused(sockets);
    }

    /// Closes the unused connections, because they have reached the wrong node. The next one looks for another address.
    pub fn leave_address(&mut self, sockets: &mut Sockets) {
        self.peers.leave_address(sockets);
    }

    /// A waiting request has no earlier deadline than those that occupy the connections.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.peers.next_deadline()
    }

    fn unboxed(request: Box<dyn Any>) -> T {
        *request.downcast().expect("`send` takes only this type")
    }
}

impl Peers {
    fn send(&mut self, to: PeerAddress, request: BoxedRequest, now: Monotonic) {
        if !self.peers.contains_key(&to) {
            self.peers.retain(|_, peer| !peer.is_forgotten(now));
        }
        let new = || Peer {
            connections: Vec::new(),
            waiting: VecDeque::new(),
            report_at: None,
            denial_report_at: Monotonic::ZERO,
        };
        self.peers.entry(to).or_insert_with(new).waiting.push_back((request, now + self.options.timeout));
    }

    fn has_room(&self, to: &PeerAddress) -> bool {
        let busy = |peer: &Peer| peer.connections.iter().filter(|one| one.request.is_some()).count();
        self.peers.get(to).is_none_or(|peer| busy(peer) + peer.waiting.len() < CONNECTIONS_MAX)
    }

    fn has_connections(&self) -> bool {
        self.peers.values().any(|peer| !peer.connections.is_empty())
    }

    fn advance(&mut self, sockets: &mut Sockets, now: Monotonic) -> Vec<PeerResult<BoxedRequest>> {
        let mut results = Vec::new();
        for (address, peer) in &mut self.peers {
            let mut turn = PeerTurn { address, options: &self.options, sockets, results: &mut results, now };
            peer.receive(&mut turn);
            peer.send_waiting(&mut turn);
        }
        results
    }

    fn abandon(&mut self, sockets: &mut Sockets, is_meant: &dyn Fn(&BoxedRequest) -> bool) -> Vec<BoxedRequest> {
        let mut abandoned = Vec::new();
        for peer in self.peers.values_mut() {
            for connection in peer.connections.extract_if(.., |one| one.request.as_ref().is_some_and(is_meant)) {
                sockets.close(connection.socket);
                abandoned.extend(connection.request);
            }
            for (request, deadline) in std::mem::take(&mut peer.waiting) {
                if is_meant(&request) {
                    abandoned.push(request);
                } else {
                    peer.waiting.push_back((request, deadline));
                }
            }
        }
        abandoned
    }

    fn close_unused(&mut self, sockets: &mut Sockets) {
        self.peers.values_mut().for_each(|peer| peer.close_unused(sockets, |_, _| true));
    }

    fn leave_address(&mut self, sockets: &mut Sockets) {
        let connections = self.peers.values().flat_map(|peer| &peer.connections);
        connections.filter(|one| one.request.is_none()).for_each(|one| sockets.avoid_address(one.socket));
        self.close_unused(sockets);
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.peers.values().flat_map(|peer| &peer.connections).map(|connection| connection.deadline).min()
    }
}

struct PeerTurn<'a> {
    address: &'a PeerAddress,
    options: &'a ClientOptions,
    sockets: &'a mut Sockets,
    results: &'a mut Vec<PeerResult<BoxedRequest>>,
    now: Monotonic,
}

impl Peer {
    fn receive(&mut self, turn: &mut PeerTurn<'_>) {
        let mut at = 0;
        let mut has_failed = false;
        while let Some(connection) = self.connections.get_mut(at) {
            match connection.receive(turn) {
                Ok(has_response) => {
                    self.report_at = self.report_at.filter(|_| !has_response);
                    if has_response {
                        self.report_denial(turn);
                    }
                    at += 1;
                }
                Err(reason) => {
                    has_failed |= connection.request.is_some();
                    self.close(at, &reason, turn);
                }
            }
        }
        // If the peer has lost its power or its address, each unused connection would cost another timeout.
        self.close_unused(turn.sockets, |sockets, socket| has_failed || sockets.is_doubtful(socket));
    }

    fn close_unused(&mut self, sockets: &mut Sockets, is_meant: impl Fn(&Sockets, SocketId) -> bool) {
        self.connections.retain(|one| {
            let stays = one.request.is_some() || !is_meant(sockets, one.socket);
            if !stays {
                sockets.close(one.socket);
            }
            stays
        });
    }

    /// Whether nothing is left to remember. That happens to each earlier registration of a broker.
    fn is_forgotten(&self, now: Monotonic) -> bool {
        let is_failing = self.report_at.is_some_and(|at| now < at + REPORT_INTERVAL);
        self.connections.is_empty() && self.waiting.is_empty() && !is_failing && now >= self.denial_report_at
    }

    /// Looks at the response that has just come.
    fn report_denial(&mut self, turn: &PeerTurn<'_>) {
        let Some((request, Some(response))) = turn.results.last() else { return };
        if let Some(right) = missing_right(response).filter(|_| turn.now >= self.denial_report_at) {
            self.denial_report_at = turn.now + REPORT_INTERVAL;
            tracing::error!(
                address = %turn.address,
                api = %request.api(),
                "another node denies this node's requests; its audit log names this node's principal. Add that principal \
                 to super.users there, or allow it {right} on the cluster with kafka-acls"
            );
        }
    }

    fn send_waiting(&mut self, turn: &mut PeerTurn<'_>) {
        while let Some((request, _)) = self.waiting.pop_front_if(|(_, deadline)| *deadline <= turn.now) {
            turn.results.push((request, None));
        }
        loop {
            let at = self.connections.iter().position(|one| one.request.is_none()).unwrap_or(self.connections.len());
            let Some((request, deadline)) = self.waiting.pop_front_if(|_| at < CONNECTIONS_MAX) else { return };
            if at == self.connections.len() {
                let socket = turn.sockets.connect(turn.address, turn.options.peer);
                if let Some(broker) = turn.address.broker.filter(|_| turn.options.ends_with_handover) {
                    turn.sockets.end_with_handover(socket, broker.node);
                }
                self.connections.push(Connection {
                    socket,
                    versions: None,
                    suspicion: ip_literal(&turn.address.host).is_none().then(PeerSuspicion::default),
                    head: if turn.address.broker.is_some() { IDENTIFICATION } else { NEGOTIATION },
                    request: None,
                    deadline,
                });
            }
            let connection = &mut self.connections[at];
            connection.request = Some(request);
            connection.deadline = deadline;
            if let Err(reason) = connection.send(turn) {
                self.close(at, &reason, turn);
            }
        }
    }

    fn close(&mut self, at: usize, reason: &str, turn: &mut PeerTurn<'_>) {
        let connection = self.connections.remove(at);
        if connection.request.is_some() {
            turn.sockets.avoid_address(connection.socket);
        }
        turn.sockets.close(connection.socket);
        let Some(request) = connection.request else { return };
        if turn.now >= *self.report_at.get_or_insert(turn.now + FAILING_TO_REPORT) {
            self.report_at = Some(turn.now + REPORT_INTERVAL);
            tracing::warn!(
                address = %turn.address,
                api = %request.api(),
                reason,
                "requests to another node fail; this node keeps trying. Check that the other node runs and listens there, \
                 and that DNS has its address"
            );
        }
        turn.results.push((request, None));
    }
}

impl Connection {
    /// Sends the request, or first asks for the versions.
    fn send(&mut self, turn: &mut PeerTurn<'_>) -> Result<(), String> {
        let request = self.request.as_ref().expect("only a connection with a request sends");
        let body = match &self.versions {
            Some(versions) => {
                let api = request.api();
                let correlation_id = self.head.correlation_id.wrapping_add(1);
                self.head = FrameHead { api, version: common_version(api, versions)?, correlation_id };
                request.in_version(self.head.version)?
            }
            None => match turn.sockets.expected_at(turn.address).filter(|_| self.head == IDENTIFICATION) {
                Some(broker) => broker.request().into(),
                None => versions_request().into(),
            },
        };
        turn.sockets.send(self.socket, self.head.encode_request(Some(&turn.options.client_id), &body)?);
        Ok(())
    }

    /// Returns whether the request was answered, or why the connection has to be closed.
    fn receive(&mut self, turn: &mut PeerTurn<'_>) -> Result<bool, String> {
        let had_request = self.request.is_some();
        while let Some(arrival) = turn.sockets.next_arrival(self.socket) {
            self.on_frame(&arrival?, turn)?;
        }
        if turn.now >= self.deadline {
            return Err("no response came in time".to_owned());
        }
        Ok(had_request && self.request.is_none())
    }

    fn on_frame(&mut self, frame: &Bytes, turn: &mut PeerTurn<'_>) -> Result<(), String> {
        if self.head == IDENTIFICATION && refuses_version(frame) {
            self.head = NEGOTIATION;
            return self.send(turn);
        }
        match self.head.decode_response(frame)? {
            ResponseKind::ApiVersions(response) if ExpectedBroker::is_denied_by(response.error_code) => {
                Err(WRONG_PEER.to_owned())
            }
            ResponseKind::ApiVersions(response) if response.error_code != 0 => {
                Err(format!("the node refused ApiVersions with error code {}", response.error_code))
            }
            ResponseKind::ApiVersions(response) if self.versions.is_none() => {
                turn.options.listener_serves.map(|api| common_version(api, &response.api_keys)).transpose()?;
                turn.sockets.on_api_versions(&response.api_keys);
                self.suspicion = self.suspicion.filter(|_| self.head != IDENTIFICATION);
                self.versions = Some(response.api_keys);
                self.send(turn)
            }
            response => {
                let request = self.request.take().ok_or("the node sent a response twice")?;
                let suspicion = self.suspicion.as_mut();
                let is_wrong = suspicion.is_some_and(|it| it.condemns(turn.now, response.errors(self.head.version)));
                turn.results.push((request, Some(response)));
                if is_wrong {
                    turn.sockets.avoid_address(self.socket);
                    return Err(WRONG_PEER.to_owned());
                }
                self.deadline = turn.now + IDLE_MAX;
                Ok(())
            }
        }
    }
}

/// A node answers an unknown version of ApiVersions in version 0. In each version, the error follows the correlation id.
fn refuses_version(frame: &[u8]) -> bool {
    frame
        .get(size_of::<i32>()..)
        .is_some_and(|body| body.starts_with(&ErrorCode::UnsupportedVersion.code().to_be_bytes()))
}

pub(crate) fn versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: SOFTWARE_NAME.into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    }
}

fn common_version(api: ApiKey, theirs: &[ApiVersion]) -> Result<i16, String> {
    let ours = api.stable_versions();
    let Some(theirs) = theirs.iter().find(|one| one.api_key == api.code()) else {
        return Err(format!(
            "this listener does not serve {api}; the ports of broker and controller may be mixed up, or the \
             node runs an older release"
        ));
    };
    let version = ours.max.min(theirs.max_version);
    if version < ours.min.max(theirs.min_version) {
        return Err(format!("the node supports no version of {api} that this release supports"));
    }
    Ok(version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::events::NetworkWork;
    use crate::network::frames::{RequestFrame, decode_request};
    use crate::network::sockets::BrokerRun;
    use base::{BrokerEpoch, NodeId};
    use wire::messages::{ApiVersionsResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse};

    const TIMEOUT: Duration = Duration::from_secs(1);
    const FIRST: SocketId = SocketId::Dialed(1);
    const AVOIDED: [NetworkWork; 2] =
        [NetworkWork::AvoidAddress { socket: FIRST }, NetworkWork::Close { socket: FIRST }];

    impl PeerRequest for usize {
        fn api(&self) -> ApiKey {
            ApiKey::BrokerHeartbeat
        }

        fn in_version(&self, _: i16) -> Result<RequestKind, String> {
            Ok(BrokerHeartbeatRequest::default().into())
        }
    }

    /// Broker 2 under this epoch, or a controller.
    fn peer(epoch: Option<i64>) -> PeerAddress {
        let broker = epoch.map(|epoch| BrokerRun { node: NodeId(2), epoch: BrokerEpoch(epoch) });
        PeerAddress { host: "peer".into(), port: 1, broker }
    }

    fn last_sent(sockets: &mut Sockets) -> RequestFrame {
        let Some(NetworkWork::Send { frame, .. }) = sockets.take_work().pop() else { panic!("nothing was sent") };
        decode_request(&frame, |_| true).unwrap()
    }

    fn sending_to_broker() -> (PeerClient<usize>, Sockets) {
        let mut client = PeerClient::new("test".to_owned(), TIMEOUT);
        let mut sockets = Sockets::new("ours");
        client.send(peer(Some(1)), 0, Monotonic::ZERO);
        assert_eq!(client.advance(&mut sockets, Monotonic::ZERO), []);
        (client, sockets)
    }

    fn refusal(version: i16, error: ErrorCode) -> Result<Bytes, String> {
        let response = ApiVersionsResponse { error_code: error.code(), ..Default::default() };
        FrameHead { version, ..NEGOTIATION }.encode_response(&response.into())
    }

    fn sending(requests: usize) -> (PeerClient<usize>, Sockets) {
        let mut client = PeerClient::new("test".to_owned(), TIMEOUT);
        let mut sockets = Sockets::default();
        for request in 0..requests {
            client.send(peer(None), request, Monotonic::ZERO);
        }
        assert_eq!(client.advance(&mut sockets, Monotonic::ZERO), []);
        (client, sockets)
    }

    fn versions(min_version: i16, max_version: i16) -> Bytes {
        let api =
            ApiVersion { api_key: ApiKey::BrokerHeartbeat.code(), min_version, max_version, ..Default::default() };
        NEGOTIATION.encode_response(&ApiVersionsResponse { api_keys: vec![api], ..Default::default() }.into()).unwrap()
    }

    #[test]
    fn a_request_has_the_highest_version_of_an_older_peer() {
        let (mut client, mut sockets) = sending(1);
        sockets.on_arrival(FIRST, Ok(versions(0, 1)));
        assert_eq!(client.advance(&mut sockets, Monotonic::ZERO), []);
        let head = last_sent(&mut sockets).head;
        assert_eq!(head.version, 1);
        let response = ResponseKind::from(BrokerHeartbeatResponse::default());
        sockets.on_arrival(FIRST, head.encode_response(&response));
        sockets.on_arrival(FIRST, head.encode_response(&response));
        assert_eq!(client.advance(&mut sockets, Monotonic::ZERO), [(0, Some(response))]);
        assert_eq!(sockets.take_work(), [NetworkWork::Close { socket: FIRST }], "the second response is an error");
    }

    #[test]
    fn a_peer_that_cannot_be_understood_fails_the_request() {
        for arrival in [Ok(versions(90, 99)), Ok(Bytes::from_static(b"HTTP/1.1 400")), Err("reset".to_owned())] {
            let (mut client, mut sockets) = sending(1);
            sockets.on_arrival(FIRST, arrival);
            assert_eq!(client.advance(&mut sockets, Monotonic::ZERO), [(0, None)]);
            assert_eq!(client.next_deadline(), None);
        }
    }

    #[test]
    fn a_silent_peer_gets_few_connections_and_all_requests_time_out() {
        let (mut client, mut sockets) = sending(100);
        let connects = sockets.take_work().into_iter().filter(|work| matches!(work, NetworkWork::Connect { .. }));
        assert_eq!(connects.count(), CONNECTIONS_MAX);
        assert_eq!(client.next_deadline(), Some(Monotonic::ZERO + TIMEOUT));
        assert_eq!(client.advance(&mut sockets, Monotonic::ZERO + TIMEOUT).len(), 100);
    }

    #[test]
    fn another_broker_at_the_address_gets_no_request() {
        let (mut client, mut sockets) = sending_to_broker();
        let Some(RequestKind::ApiVersions(asked)) = last_sent(&mut sockets).request else { panic!("another API") };
        assert_eq!(asked.cluster_id.as_deref(), Some("ours"));
        assert_eq!(asked.node_id, 2);
        sockets.on_arrival(FIRST, refusal(5, ErrorCode::RebootstrapRequired));
        assert_eq!(client.advance(&mut sockets, Monotonic::ZERO), [(0, None)]);
        assert_eq!(sockets.take_work(), AVOIDED);
    }

    #[test]
    fn an_older_broker_is_served_and_its_next_registration_gets_a_new_connection() {
        let (mut client, mut sockets) = sending_to_broker();
        sockets.on_arrival(FIRST, refusal(0, ErrorCode::UnsupportedVersion));
        assert_eq!(client.advance(&mut sockets, Monotonic::ZERO), []);
        assert_eq!(last_sent(&mut sockets).head, NEGOTIATION);
        sockets.on_arrival(FIRST, Ok(versions(0, 1)));
        assert_eq!(client.advance(&mut sockets, Monotonic::ZERO), []);
        let response = ResponseKind::from(BrokerHeartbeatResponse::default());
        let frame = last_sent(&mut sockets).head.encode_response(&response);
        sockets.on_arrival(FIRST, frame);
        client.send(peer(Some(2)), 1, Monotonic::ZERO);
        assert_eq!(client.advance(&mut sockets, Monotonic::ZERO), [(0, Some(response))]);
        assert!(matches!(sockets.take_work()[0], NetworkWork::Connect { .. }));
    }

    #[test]
    fn an_unused_connection_ends_when_another_client_fails_at_its_broker() {
        let (mut client, mut sockets) = sending_to_broker();
        sockets.on_arrival(FIRST, refusal(0, ErrorCode::UnsupportedVersion));
        sockets.on_arrival(FIRST, Ok(versions(0, 1)));
        client.advance(&mut sockets, Monotonic::ZERO);
        let frame = last_sent(&mut sockets).head.encode_response(&BrokerHeartbeatResponse::default().into());
        sockets.on_arrival(FIRST, frame);
        assert_eq!(client.advance(&mut sockets, Monotonic::ZERO).len(), 1);
        let other = sockets.connect(&peer(Some(1)), PeerKind::Broker);
        sockets.avoid_address(other);
        sockets.take_work();
        client.send(peer(Some(1)), 1, Monotonic::ZERO);
        client.advance(&mut sockets, Monotonic::ZERO);
        assert!(matches!(
            sockets.take_work()[..2],
            [NetworkWork::Close { socket: FIRST }, NetworkWork::Connect { .. }]
        ));
    }

    #[test]
    fn a_controller_that_disowns_requests_for_a_second_is_avoided() {
        let (mut client, mut sockets) = sending(0);
        let error_code = ErrorCode::NotController.code();
        let response = ResponseKind::from(BrokerHeartbeatResponse { error_code, ..Default::default() });
        for now in [Monotonic::ZERO, Monotonic::ZERO + Duration::from_secs(1)] {
            client.send(peer(None), 0, now);
            client.advance(&mut sockets, now);
            if now == Monotonic::ZERO {
                sockets.on_arrival(FIRST, Ok(versions(0, 1)));
                client.advance(&mut sockets, now);
            }
            let frame = last_sent(&mut sockets).head.encode_response(&response);
            sockets.on_arrival(FIRST, frame);
            assert_eq!(client.advance(&mut sockets, now), [(0, Some(response.clone()))]);
        }
        assert_eq!(sockets.take_work(), AVOIDED);
    }
}
