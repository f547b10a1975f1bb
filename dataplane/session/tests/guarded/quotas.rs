//! Quotas on simulated time. With the default windows, a client may use the quota of 10 s at once.

use super::node::{Client, Node, fetch, produce, record_bytes};
use super::rights::AUTHORIZER;
use crate::common;
use bytes::BytesMut;
use link::{SecurityChange, ToControlPlane};
use net::sim::PeerState;
use pollux_session::ThrottleCounts;
use std::time::Duration;
use wire::messages::*;

const PRODUCE: &str = "producer_byte_rate";
const FETCH: &str = "consumer_byte_rate";
const TIME: &str = "request_percentage";

fn limit(node: &mut Node, user: &str, name: &str, rate: f64) {
    node.secure(SecurityChange::Quotas {
        entity: vec![("user".into(), Some(user.into()))],
        values: vec![(name.into(), rate)],
    });
}

/// A request of version 8 that has so many bytes.
fn produce_of(bytes: usize) -> ProduceRequest {
    let around = common::frame(8, &produce(&["t"], b"")).len() - 4;
    produce(&["t"], &vec![0; bytes - around])
}

#[track_caller]
fn expect_muted(node: &mut Node, client: &mut Client, millis: i32) {
    client.send(0, &ApiVersionsRequest::default());
    node.pass(millis as u64 - 1);
    assert!(client.response::<ApiVersionsRequest>(0).is_none(), "the connection is muted");
    node.pass(1);
    assert!(client.response::<ApiVersionsRequest>(0).is_some(), "the throttle time is over");
}

#[test]
fn a_producer_above_its_quota_is_answered_at_once_and_then_muted() {
    let mut node = Node::new(1, &[]);
    let [mut alice, mut bob] = ["alice", "bob"].map(|user| node.connect(0, user));
    limit(&mut node, "alice", PRODUCE, 1000.0);
    assert_eq!(node.ask(&mut alice, 8, &produce_of(10_000)).throttle_time_ms, 0);
    assert_eq!(node.partitions.direct, 1);
    let response = node.ask(&mut alice, 8, &produce_of(2500));
    assert_eq!((response.throttle_time_ms, response.responses[0].partition_responses[0].error_code), (2500, 0));
    assert_eq!(node.ask(&mut bob, 8, &produce_of(50_000)).throttle_time_ms, 0);
    expect_muted(&mut node, &mut alice, 2500);
    assert_eq!(node.cores[0].sessions.throttle_counts(), ThrottleCounts { requests: 1, millis: 2500 });
    limit(&mut node, "alice", PRODUCE, 2000.0);
    assert_eq!(node.ask(&mut alice, 8, &produce_of(2500)).throttle_time_ms, 0, "a new quota counts at once");
}

#[test]
fn each_request_has_the_quota_of_its_own_client_id() {
    let mut node = Node::new(1, &[]);
    let entity = vec![("client-id".into(), Some("slow".into()))];
    node.secure(SecurityChange::Quotas { entity, values: vec![(PRODUCE.into(), 100.0)] });
    let mut alice = node.connect(0, "alice");
    for (client_id, throttle_ms) in [(Some("fast"), 0), (None, 0), (Some("slow"), 10_000)] {
        let mut frame = BytesMut::new();
        wire::encode_request(&mut frame, 8, 1, client_id, &produce_of(2000)).unwrap();
        alice.peer.write(&frame);
        node.settle();
        assert_eq!(alice.response::<ProduceRequest>(8).unwrap().throttle_time_ms, throttle_ms);
    }
}

#[test]
fn a_muted_connection_is_ended_neither_as_slow_nor_as_idle_nor_for_what_it_has_sent() {
    let mut node = Node::new(1, &["connections.max.idle.ms=5000"]);
    limit(&mut node, "alice", PRODUCE, 10.0);
    let frames = common::frame(8, &ProduceRequest { acks: 0, ..produce_of(2000) }).repeat(8);
    let mut clients: Vec<Client> = (0..16).map(|_| node.connect(0, "alice")).collect();
    clients.iter_mut().for_each(|client| client.peer.write(&frames[..15_000]));
    node.settle();
    node.pass(189_999);
    assert_eq!(node.partitions.commanded, 16, "one request of each");
    node.pass(1);
    assert_eq!(node.partitions.commanded, 17);
    assert!(clients.iter().all(|client| client.peer.state() == PeerState::Open));
    clients[15].peer.finish();
    node.settle();
    node.pass(5000);
    assert_ne!(clients[15].peer.state(), PeerState::Open, "a client that has gone does not keep its socket");
}

#[test]
fn a_throttled_fetch_answers_empty_is_not_counted_and_keeps_its_session() {
    let mut node = Node::new(1, &[]);
    limit(&mut node, "alice", FETCH, 1000.0);
    let mut alice = node.connect(0, "alice");
    node.partitions.record_bytes = 6000;
    let full = FetchRequest { session_epoch: 0, ..fetch(&["t"]) };
    let session_id = node.ask(&mut alice, 12, &full).session_id;
    let next = |session_epoch| FetchRequest { session_id, session_epoch, ..fetch(&[]) };
    node.partitions.high_watermark = 7;
    let throttled = node.ask(&mut alice, 12, &next(1));
    assert_eq!((throttled.error_code, throttled.session_id, throttled.responses.len()), (0, session_id, 0));
    assert!((2001..2100).contains(&throttled.throttle_time_ms), "{throttled:?}");
    expect_muted(&mut node, &mut alice, throttled.throttle_time_ms);
    node.partitions.record_bytes = 0;
    assert_eq!(node.ask(&mut alice, 12, &next(2)).responses[0].partitions[0].high_watermark, 7, "it is still news");
    node.partitions.record_bytes = 3500;
    assert_eq!(record_bytes(&node.ask(&mut alice, 12, &next(3))), 3500);
    assert_eq!(node.ask(&mut alice, 12, &full).session_id, 0);
    assert_eq!(node.cores[0].sessions.fetch_session_counts().sessions, 1);
    node.pass(20_000);
    node.partitions.record_bytes = 50_000;
    assert_eq!(record_bytes(&node.ask(&mut alice, 12, &next(4))), 10_000, "a larger response would never pass");
}

#[test]
fn a_follower_has_no_quota_but_a_pretender_has() {
    let mut node = Node::new(1, &AUTHORIZER);
    node.add_follower();
    node.partitions.record_bytes = 1000;
    node.turn_time = Duration::from_secs(1);
    node.secure(SecurityChange::Quotas {
        entity: vec![("user".into(), None)],
        values: vec![(FETCH.into(), 1.0), (TIME.into(), 0.001)],
    });
    let [mut broker, mut eve] = ["root", "eve"].map(|user| node.connect(0, user));
    let request = FetchRequest { replica_id: 2, session_epoch: 0, ..fetch(&["t"]) };
    for version in [12, 13, 12, 13] {
        assert_eq!(record_bytes(&node.ask(&mut broker, version, &request)), 1000);
    }
    assert_eq!(node.ask(&mut broker, 2, &ApiVersionsRequest::default()).throttle_time_ms, 0);
    node.ask(&mut eve, 13, &request);
    assert!(node.ask(&mut eve, 13, &request).throttle_time_ms > 0);
}

#[test]
fn the_time_of_a_turn_counts_for_its_requests_and_throttles_for_at_most_one_window() {
    let mut node = Node::new(1, &[]);
    limit(&mut node, "alice", TIME, 0.001);
    let [mut alice, mut bob] = ["alice", "bob"].map(|user| node.connect(0, user));
    node.turn_time = Duration::from_micros(210);
    let metadata = MetadataRequest::default();
    bob.send(12, &metadata);
    assert_eq!(node.ask(&mut alice, 12, &metadata).throttle_time_ms, 0);
    assert_eq!(node.ask(&mut alice, 12, &metadata).throttle_time_ms, 500, "105 us are 0.001 % of 10.5 s");
    expect_muted(&mut node, &mut alice, 500);
    macro_rules! expect_throttled {
        ($version:literal, $request:expr) => {
            node.pass(1000);
            assert_eq!(node.ask(&mut alice, $version, &$request).throttle_time_ms, 1000);
        };
    }
    expect_throttled!(2, ApiVersionsRequest::default());
    expect_throttled!(8, produce_of(100));
    expect_throttled!(12, fetch(&["t"]));
    expect_throttled!(12, FetchRequest { session_id: 5, session_epoch: 5, ..fetch(&[]) });
    expect_throttled!(7, ListOffsetsRequest::default());
    alice.send(8, &ProduceRequest { acks: 0, ..produce_of(100) });
    // A Produce without a response is exempt, so the next request begins at once.
    expect_throttled!(12, metadata);
}

#[test]
fn a_request_does_not_pay_for_the_other_work_of_a_long_turn() {
    let mut node = Node::new(1, &[]);
    limit(&mut node, "alice", TIME, 1.0);
    node.turn_time = Duration::from_millis(50);
    let mut alice = node.connect(0, "alice");
    assert!((0..20).all(|_| node.ask(&mut alice, 2, &ApiVersionsRequest::default()).throttle_time_ms == 0));
}

#[test]
fn neither_an_unknown_version_nor_a_reset_escapes_the_quota_on_time() {
    let mut node = Node::new(1, &[]);
    limit(&mut node, "alice", TIME, 1e-9);
    let [mut leaving, mut staying] = [(); 2].map(|()| node.connect(0, "alice"));
    node.partitions.holds_jobs = true;
    assert!(node.try_ask(&mut leaving, 12, &fetch(&["t"; 300])).is_none());
    leaving.peer.reset();
    node.settle();
    assert_eq!(node.cores[0].sessions.connections(), 1);
    node.partitions.holds_jobs = false;
    node.settle();
    staying.peer.write(&[0, 0, 0, 8, 0, 18, 0, 99, 0, 0, 0, 1]);
    node.settle();
    assert!(staying.response::<ApiVersionsRequest>(0).is_some());
    expect_muted(&mut node, &mut staying, 1000);
}

#[test]
fn a_removed_quota_wakes_its_clients_and_is_charged_no_more() {
    let mut node = Node::new(2, &[]);
    let entity = vec![("user".into(), None)];
    node.secure(SecurityChange::Quotas {
        entity: entity.clone(),
        values: vec![(PRODUCE.into(), 1.0), (TIME.into(), 50.0)],
    });
    let mut alice = node.connect(0, "alice");
    assert!(node.ask(&mut alice, 8, &produce_of(10_000)).throttle_time_ms > 3_600_000);
    node.pass(200);
    node.secure(SecurityChange::Quotas { entity, values: Vec::new() });
    node.ask(&mut alice, 2, &ApiVersionsRequest::default());
    let core = &node.cores[0];
    assert!(core.sessions.next_timer() > Some(core.now.monotonic + Duration::from_secs(1)), "no report is due");
}

#[test]
fn a_forwarded_request_is_throttled_for_the_longer_of_both_times() {
    for (turn_time, of_controller, expected) in [(0, 300, 300), (5, 300, 1000), (5, 4000, 4000)] {
        let mut node = Node::new(1, &[]);
        node.on_core_0(|sessions, turn| sessions.on_link_up(turn));
        limit(&mut node, "alice", TIME, 0.001);
        node.turn_time = Duration::from_secs(turn_time);
        let mut alice = node.connect(0, "alice");
        node.ask(&mut alice, 0, &ApiVersionsRequest::default());
        assert!(node.try_ask(&mut alice, 7, &CreateTopicsRequest::default()).is_none());
        let [ToControlPlane::Forward(forward)] = &node.take_up()[..] else { panic!("one request") };
        assert_eq!(forward.principal, "User:alice");
        let mut frame = BytesMut::new();
        let response = CreateTopicsResponse { throttle_time_ms: of_controller, ..Default::default() };
        wire::encode_response(&mut frame, 7, 1, &response).unwrap();
        node.on_core_0(|sessions, turn| sessions.on_forward_answer(turn, forward.id, Some(frame.freeze().slice(4..))));
        assert_eq!(alice.response::<CreateTopicsRequest>(7).unwrap().throttle_time_ms, expected);
        expect_muted(&mut node, &mut alice, expected);
    }
}

#[test]
fn the_time_of_the_control_plane_counts_even_if_the_client_has_left() {
    let mut node = Node::new(1, &[]);
    node.on_core_0(|sessions, turn| sessions.on_link_up(turn));
    limit(&mut node, "alice", TIME, 1.0);
    let [mut leaving, mut staying] = [(); 2].map(|()| node.connect(0, "alice"));
    assert!(node.try_ask(&mut leaving, 4, &ListGroupsRequest::default()).is_none());
    let [ToControlPlane::Forward(forward)] = &node.take_up()[..] else { panic!("one request") };
    leaving.peer.reset();
    node.settle();
    node.on_core_0(|sessions, turn| sessions.on_forward_time(turn.now, forward.id, Duration::from_millis(103)));
    assert_eq!(node.ask(&mut staying, 2, &ApiVersionsRequest::default()).throttle_time_ms, 300);
}

#[test]
fn cores_report_much_at_once_and_little_soon_and_then_rest() {
    let mut node = Node::new(3, &["connections.max.idle.ms=-1"]);
    limit(&mut node, "alice", PRODUCE, 1000.0);
    let [mut first, mut second, mut third] = [0, 1, 2].map(|core| node.connect(core, "alice"));
    node.ask(&mut first, 8, &produce_of(10_000));
    assert_eq!(node.ask(&mut second, 8, &produce_of(80)).throttle_time_ms, 80);
    node.pass(100);
    assert_eq!(node.ask(&mut third, 8, &produce_of(90)).throttle_time_ms, 70);
    node.pass(61_000);
    assert!(node.cores.iter().all(|core| core.sessions.next_deadline(core.now).is_none()));
}

/// The part of its quota that a user gets whose clients ignore their throttle times.
fn share_of_quota<R: wire::Request>(
    name: &str,
    connections: usize,
    request: &R,
    bytes: fn(&R::Response) -> usize,
) -> f64 {
    const RATE: f64 = 20_000.0;
    const TICK_MS: u64 = 50;
    const WARM_UP_MS: u64 = 30_000;
    const MEASURED_MS: u64 = 120_000;
    let mut node = Node::new(4, &[]);
    node.partitions.record_bytes = 2000;
    limit(&mut node, "alice", name, RATE);
    let frame = common::frame(8, request);
    let mut clients: Vec<Client> = (0..connections).map(|number| node.connect(number % 4, "alice")).collect();
    clients.iter_mut().for_each(|client| client.peer.write(&frame));
    let mut sum = 0;
    for tick in 0..(WARM_UP_MS + MEASURED_MS) / TICK_MS {
        node.tick(TICK_MS);
        for client in &mut clients {
            if let Some(response) = client.response::<R>(8) {
                sum += if tick * TICK_MS < WARM_UP_MS { 0 } else { bytes(&response) };
                client.peer.write(&frame);
            }
        }
    }
    sum as f64 / (RATE * MEASURED_MS as f64 / 1000.0)
}

#[test]
fn one_connection_and_64_on_four_cores_get_the_same_quota() {
    let produced = [1, 64].map(|connections| share_of_quota(PRODUCE, connections, &produce_of(2000), |_| 2000));
    let fetched = [1, 64].map(|connections| share_of_quota(FETCH, connections, &fetch(&["t"]), record_bytes));
    println!("produced {produced:.3?}, fetched {fetched:.3?}");
    assert!(produced.iter().chain(&fetched).all(|share| (0.9..1.1).contains(share)));
}
