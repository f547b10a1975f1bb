//! A carrier on a network that the test answers by hand.

use super::*;
use crate::requests::{ACKS_ALL, produce_to};
use crate::{Excuse, ModelClient};
use bytes::{BufMut, Bytes, BytesMut};
use std::collections::VecDeque;
use wire::Response;
use wire::messages::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use wire::messages::{
    ApiVersionsResponse, FindCoordinatorResponse, HeartbeatRequest, HeartbeatResponse, MetadataResponse,
    ProduceResponse,
};

const SECOND: Duration = Duration::from_secs(1);

/// Sends one request again and again.
#[derive(Debug)]
struct Repeater(VersionedRequest);

impl ModelClient for Repeater {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        ClientAction::Send(vec![self.0.clone()])
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        Ok(if responses.is_empty() { ClientProgress::Retry } else { ClientProgress::Made })
    }
}

#[derive(Default)]
struct Network {
    /// The host of each connection.
    hosts: Vec<String>,
    unanswered: VecDeque<(u64, Bytes)>,
    lateness: Option<Duration>,
    deposed: Vec<NodeId>,
}

impl ClientTransport for Network {
    fn connect(&mut self, host: &str, _: u16) -> u64 {
        self.hosts.push(host.to_owned());
        self.hosts.len() as u64 - 1
    }

    fn send(&mut self, connection: u64, frame: Bytes, _: bool) {
        self.unanswered.push_back((connection, frame));
    }

    fn close(&mut self, connection: u64) {
        self.unanswered.retain(|(other, _)| *other != connection);
    }

    fn lateness(&self, _: u64) -> Option<Duration> {
        self.lateness
    }

    fn deposed_leaders(&self, _: &str, _: i32) -> Vec<NodeId> {
        self.deposed.clone()
    }
}

struct Bench {
    carrier: Carrier,
    network: Network,
    history: History,
    time: Monotonic,
}

impl Bench {
    fn new(dialect: Dialect, request: VersionedRequest) -> Bench {
        let options = CarrierOptions::new([(NodeId(0), ("bootstrap".to_owned(), 1))].into(), 1);
        let participant = Participant::new("a test", Repeater(request)).speaking(dialect);
        let carrier = Carrier::new(participant, &options, Random::from_seed(1));
        let mut bench =
            Bench { carrier, network: Network::default(), history: History::default(), time: Monotonic::ZERO };
        bench.wait(SECOND).unwrap();
        bench
    }

    /// A member that has found its coordinator.
    fn of_member(dialect: Dialect) -> Bench {
        let mut bench = Bench::new(dialect, VersionedRequest::new(4, HeartbeatRequest::default()));
        bench.answer(FindCoordinatorResponse { host: "advertised".into(), ..Default::default() });
        bench
    }

    fn wait(&mut self, time: Duration) -> Checked<()> {
        self.time = Monotonic(self.time.0 + time.as_nanos() as u64);
        while self.carrier.wakes_at().is_some_and(|at| at <= self.time) {
            self.carrier.turn(self.time, &mut self.history, &mut self.network)?;
        }
        Ok(())
    }

    /// Answers the oldest request, after any ApiVersions before it. Returns its version.
    fn answer<R: Response>(&mut self, response: R) -> i16 {
        if self.network.unanswered[0].1[4..6] == (ApiKey::ApiVersions as i16).to_be_bytes() {
            self.answer_next(ApiVersionsResponse::default());
        }
        self.answer_next(response)
    }

    fn answer_next<R: Response>(&mut self, response: R) -> i16 {
        let (connection, request) = self.network.unanswered.pop_front().unwrap();
        assert_eq!(request[4..6], (R::API as i16).to_be_bytes());
        let version = i16::from_be_bytes([request[6], request[7]]);
        let mut frame = BytesMut::from(&request[8..12]);
        frame.put_bytes(0, R::API.response_header_version(version) as usize);
        response.encode(&mut frame, version).unwrap();
        self.carrier.receive(connection, &(frame.len() as i32).to_be_bytes());
        self.carrier.receive(connection, &frame);
        self.wait(Duration::ZERO).unwrap();
        version
    }
}

#[test]
fn each_dialect_has_its_connections_and_versions() {
    let own = &["bootstrap", "advertised"][..];
    let shared = &["bootstrap"][..];
    for (dialect, of_member, of_producer, version) in
        [(Dialect::Java, own, shared, 11), (Dialect::Librdkafka, own, shared, 10), (Dialect::FranzGo, shared, own, 11)]
    {
        assert_eq!(Bench::of_member(dialect).network.hosts, of_member, "{dialect:?}");
        let mut bench = Bench::new(dialect, produce_to("topic", 0, ACKS_ALL, Bytes::new()));
        let partitions = vec![MetadataResponsePartition { leader_epoch: 0, ..Default::default() }];
        bench.answer(MetadataResponse {
            brokers: vec![MetadataResponseBroker { host: "advertised".into(), ..Default::default() }],
            topics: vec![MetadataResponseTopic { partitions, ..Default::default() }],
            ..Default::default()
        });
        assert_eq!(bench.answer(ProduceResponse::default()), version, "{dialect:?}");
        assert_eq!(bench.network.hosts, of_producer, "{dialect:?}");
    }
}

#[test]
fn a_throttle_puts_off_the_next_request_and_its_timeout() {
    for (dialect, sent_at_once) in [(Dialect::Java, 0), (Dialect::Librdkafka, 1)] {
        let mut bench = Bench::of_member(dialect);
        bench.carrier.expect_answers(bench.time);
        bench.answer(HeartbeatResponse { throttle_time_ms: 10_000, ..Default::default() });
        assert_eq!(bench.wait(9 * SECOND), Ok(()));
        assert_eq!(bench.network.unanswered.len(), sent_at_once);
        assert_eq!(bench.wait(SECOND), Ok(()));
        assert_eq!(bench.network.unanswered.len(), 1);
        assert!(bench.wait(4 * SECOND).is_err());
    }
}

#[test]
fn a_timeout_leaves_a_stray_and_leads_to_the_new_address() {
    let mut bench = Bench::of_member(Dialect::Java);
    bench.answer(HeartbeatResponse::default());
    bench.network.lateness = Some(SECOND);
    bench.wait(4 * SECOND).unwrap();
    assert_eq!(bench.history.situations().get("stray Heartbeat requests"), 1);
    bench.wait(SECOND).unwrap();
    bench.answer(FindCoordinatorResponse { host: "moved".into(), ..Default::default() });
    assert_eq!(bench.network.hosts, ["bootstrap", "advertised", "moved"]);
    assert!(!bench.carrier.has_advanced_since(bench.time));
    bench.answer(HeartbeatResponse::default());
    assert!(bench.carrier.has_advanced_since(bench.time));
}

#[test]
fn only_a_coordinator_that_was_deposed_before_the_request_is_excused() {
    let mut bench = Bench::of_member(Dialect::Java);
    bench.network.deposed = vec![NodeId(0)];
    bench.answer(HeartbeatResponse::default());
    assert!(bench.carrier.advanced_at.take().is_some());
    bench.answer(HeartbeatResponse::default());
    assert_eq!(bench.carrier.advanced_at, None);
    assert_eq!(bench.history.situations().get(Excuse::DEPOSED_COORDINATOR.name), 1);
}
