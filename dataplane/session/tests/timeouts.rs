//! The timeouts of connections, some with a request that waits. The test answers the commands to partitions, which
//! never have a record.

use crate::common;

use base::{Monotonic, Random};
use common::{Bench, frame};
use handoff::{Command, FetchedPartition, FetchedRecords, Outcome};
use link::ToControlPlane;
use net::sim::{PeerState, SimFaults, SimPeer, SimStreams};
use pollux_session::limits::{FINISHED_PEER_TIME_MAX, FRAME_TIME_MAX};
use pollux_session::{EndReason, Sessions, Turn};
use std::time::Duration;
use wire::KafkaString;
use wire::messages::*;

/// A test that takes longer has failed.
const EVER: Duration = Duration::from_secs(3600);
/// Turns of the loop may add this much to a timeout.
const TURNS: Duration = Duration::from_millis(100);

struct World {
    bench: Bench,
    random: Random,
    /// Fetches that wait for records.
    waiting: usize,
    ended: Vec<EndReason>,
    up: Vec<ToControlPlane>,
}

impl World {
    fn new(set: &[&str]) -> World {
        let bench = Bench::new(SimFaults::none(), 8 << 20, 1 << 20, set);
        let mut world = World { bench, random: Random::from_seed(1), waiting: 0, ended: Vec::new(), up: Vec::new() };
        world.with(|sessions, turn| sessions.on_link_up(turn));
        world
    }

    fn with(&mut self, act: impl FnOnce(&mut Sessions, &mut Turn<'_, SimStreams>)) {
        let Bench { now, arena, net, sessions, .. } = &mut self.bench;
        act(sessions, &mut Turn { now: *now, random: &mut self.random, net, arena });
    }

    fn turn(&mut self) {
        self.bench.turn(&mut self.random);
        self.ended.extend(self.bench.sessions.outputs().ended.drain(..).map(|(_, reason)| reason));
        self.up.append(&mut self.bench.sessions.outputs().up);
        for (_, command) in std::mem::take(&mut self.bench.sessions.outputs().commands) {
            let Command::Fetch(fetch) = command else { continue };
            self.waiting += usize::from(fetch.wait);
            let nothing = |index| FetchedPartition { index, result: Ok(FetchedRecords::default()) };
            let entries = fetch.entries.iter().map(|entry| nothing(entry.index)).collect();
            let outcome = Outcome::Fetched { request_id: fetch.request_id, spent: None, entries };
            self.with(|sessions, turn| sessions.on_outcome(turn, outcome));
        }
    }

    fn settle(&mut self) {
        (0..50).for_each(|_| self.turn());
    }

    /// Lets time pass. Like a loop that sleeps, this skips to the next deadline.
    fn pass(&mut self, time: Duration) {
        let end = self.bench.now.monotonic + time;
        while self.bench.now.monotonic < end {
            let next = self.bench.sessions.next_deadline(self.bench.now).unwrap_or(end);
            self.bench.now.monotonic = self.bench.now.monotonic.max(next.min(end));
            self.turn();
        }
    }

    /// How long it takes until the node ends the connection.
    fn until_ended(&mut self, peer: &SimPeer) -> Duration {
        self.until(|_| peer.state() != PeerState::Open)
    }

    fn until(&mut self, mut condition: impl FnMut(&World) -> bool) -> Duration {
        let began = self.bench.now.monotonic;
        while !condition(self) {
            assert!(self.passed(began) < EVER, "it never comes");
            self.pass(Duration::from_millis(10));
        }
        self.passed(began)
    }

    fn passed(&self, since: Monotonic) -> Duration {
        self.bench.now.monotonic.since(since)
    }

    fn connect(&self) -> SimPeer {
        common::connect(&self.bench.network)
    }
}

/// A fetch that waits for a record for this long.
fn fetch(max_wait_ms: i32) -> Vec<u8> {
    let partition = fetch_request::FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let topic =
        fetch_request::FetchTopic { topic: KafkaString::from("t"), partitions: vec![partition], ..Default::default() };
    let (min_bytes, max_bytes, topics) = (1, 1 << 20, vec![topic]);
    frame(4, &FetchRequest { max_wait_ms, min_bytes, max_bytes, topics, ..Default::default() })
}

fn join_group() -> Vec<u8> {
    let request = JoinGroupRequest { group_id: "g".into(), session_timeout_ms: 10_000, ..Default::default() };
    frame(2, &request)
}

fn about(time: Duration, expected: Duration) -> bool {
    time >= expected && time < expected + TURNS
}

#[test]
fn a_client_that_does_not_complete_a_frame_in_time_is_disconnected() {
    for (before, whole_frames) in [(0, 0), (2, 0), (30, 1), (59, 0), (61, 2), (400, 1)] {
        let mut world = World::new(&[]);
        let mut peer = world.connect();
        world.settle();
        world.pass(Duration::from_secs(before));
        for _ in 0..whole_frames {
            // Each comes in two parts, so that the timer is armed for it too.
            let asked = frame(12, &MetadataRequest::default());
            peer.write(&asked[..9]);
            world.settle();
            peer.write(&asked[9..]);
            world.pass(Duration::from_secs(7));
            assert!(!peer.read().is_empty());
        }
        peer.write(&[0, 0, 1]);
        let took = world.until_ended(&peer);
        assert!(about(took, FRAME_TIME_MAX), "{before} s after connecting: {took:?}");
        assert_eq!(world.ended, [EndReason::RequestTimedOut]);
    }
}

#[test]
fn a_client_that_is_sending_a_frame_is_not_idle() {
    let mut world = World::new(&["connections.max.idle.ms=10000"]);
    let mut peer = world.connect();
    world.settle();
    peer.write(&(20i32 << 20).to_be_bytes());
    // The frame may take 60 s.
    for _ in 0..35 {
        peer.write(&[0; 1000]);
        world.pass(Duration::from_secs(1));
    }
    assert!(world.ended.is_empty(), "{:?}", world.ended);
    let took = world.until_ended(&peer);
    assert!(
        took < Duration::from_secs(21) && world.ended == [EndReason::Idle { max_ms: 10_000 }],
        "{took:?} {:?}",
        world.ended
    );
}

#[test]
fn an_idle_client_is_disconnected_although_its_request_waits() {
    let idle_max = Duration::from_secs(100);
    for request in [fetch(i32::MAX), join_group()] {
        let mut world = World::new(&["connections.max.idle.ms=100000"]);
        let mut peer = world.connect();
        world.settle();
        world.pass(Duration::from_secs(30));
        peer.write(&request);
        let took = world.until_ended(&peer);
        assert!(about(took, idle_max), "{took:?}");
        assert_eq!((peer.read(), &world.ended[..]), (vec![], &[EndReason::Idle { max_ms: 100_000 }][..]));
    }
}

#[test]
fn a_response_after_a_long_wait_restarts_the_idle_time() {
    let mut world = World::new(&["connections.max.idle.ms=100000"]);
    let mut peer = world.connect();
    peer.write(&fetch(90_000));
    let waited = world.until(|_| !peer.read().is_empty());
    assert!(about(waited, Duration::from_secs(90)), "{waited:?}");
    let took = world.until_ended(&peer);
    assert!(took > Duration::from_secs(99), "{took:?}");
}

#[test]
fn the_connection_of_a_client_that_is_gone_ends_although_its_request_waits() {
    let (at_once, granted) = (Duration::ZERO, FINISHED_PEER_TIME_MAX);
    // The second request is still unread when the client closes the connection.
    let cases = [
        (fetch(i32::MAX), vec![], at_once),
        (fetch(i32::MAX), fetch(i32::MAX), at_once),
        (join_group(), vec![], granted),
        (join_group(), fetch(i32::MAX), granted),
    ];
    for (number, (request, behind, expected)) in cases.into_iter().enumerate() {
        for in_one_poll in [false, true] {
            let mut world = World::new(&[]);
            let mut peer = world.connect();
            world.settle();
            peer.write(&request);
            if !in_one_poll {
                world.pass(Duration::from_secs(50));
                assert_eq!(world.waiting + world.up.len(), 1, "it waits");
            }
            peer.write(&behind);
            drop(peer);
            let took = world.until(|world| world.bench.sessions.connections() == 0);
            assert!(about(took, expected), "case {number}, {in_one_poll}: {took:?}");
            assert!(world.ended.is_empty(), "the client has ended the connection, not this node");
        }
    }
}

#[test]
fn a_client_that_has_finished_sending_still_gets_the_response_to_its_fetch() {
    let mut world = World::new(&[]);
    let mut peer = world.connect();
    peer.write(&fetch(i32::MAX));
    world.settle();
    world.pass(Duration::from_secs(3));
    assert_eq!((world.waiting, peer.read()), (1, vec![]));
    peer.finish();
    world.settle();
    assert!(!peer.read().is_empty() && peer.state() == PeerState::Finished);
}
