//! The credit of the link: if the control plane does not answer, requests to it take limited memory, and all other
//! requests go on.

use crate::common;

use base::*;
use bytes::Bytes;
use common::{Bench, frame};
use handoff::Command;
use link::{FORWARD_CREDIT_BYTES, ToControlPlane};
use net::sim::{SimFaults, SimPeer, SimStreams};
use pollux_session::{Sessions, Turn};
use wire::KafkaString;
use wire::messages::*;

/// Nearly the size of the largest request that is sent to the control plane in one message.
const LARGE: usize = 120_000;
const CLIENTS: usize = 150;

struct World {
    bench: Bench,
    random: Random,
    commands: Vec<Command>,
    /// The ids of requests that were sent to the control plane, in order.
    forwarded: Vec<u64>,
}

impl World {
    fn new() -> World {
        let bench = Bench::new(SimFaults::none(), 8 << 20, 8 << 20, &["client_telemetry=true"]);
        let mut world = World { bench, random: Random::from_seed(1), commands: Vec::new(), forwarded: Vec::new() };
        world.with(|sessions, turn| sessions.on_link_up(turn));
        world
    }

    fn with(&mut self, act: impl FnOnce(&mut Sessions, &mut Turn<'_, SimStreams>)) {
        let Bench { now, arena, net, sessions, .. } = &mut self.bench;
        act(sessions, &mut Turn { now: *now, random: &mut self.random, net, arena });
        self.collect();
    }

    fn collect(&mut self) {
        let sessions = &mut self.bench.sessions;
        self.commands.extend(sessions.outputs().commands.drain(..).map(|(_, command)| command));
        self.forwarded.extend(sessions.outputs().up.drain(..).filter_map(|up| match up {
            ToControlPlane::Forward(forward) => Some(forward.id),
            _ => None,
        }));
    }

    fn settle(&mut self) {
        for _ in 0..200 {
            self.bench.turn(&mut self.random);
            self.collect();
        }
    }

    fn answer(&mut self, id: u64) {
        self.with(|sessions, turn| sessions.on_forward_answer(turn, id, Some(Bytes::from_static(b"answer"))));
        self.settle();
    }

    /// The bytes of requests that the control plane has not answered, and how many requests had to wait for credit.
    fn facts(&self) -> (usize, u64) {
        self.bench.sessions.forward_counts()
    }
}

fn large() -> SyncGroupRequest {
    use sync_group_request::SyncGroupRequestAssignment;
    let assignment = Bytes::from(vec![1; LARGE]);
    let assignments = vec![SyncGroupRequestAssignment { assignment, ..Default::default() }];
    SyncGroupRequest { group_id: KafkaString::from("g"), assignments, ..Default::default() }
}

fn produce() -> ProduceRequest {
    use produce_request::{PartitionProduceData, TopicProduceData};
    let records = Some(Bytes::from_static(b"batch"));
    let partition_data = vec![PartitionProduceData { index: 0, records, ..Default::default() }];
    let topic = TopicProduceData { name: KafkaString::from("t"), partition_data, ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 1000, topic_data: vec![topic], ..Default::default() }
}

#[test]
fn a_control_plane_that_does_not_answer_gets_no_more_requests_than_the_credit_covers() {
    let mut world = World::new();
    let mut peers: Vec<SimPeer> = (0..CLIENTS).map(|_| common::connect(&world.bench.network)).collect();
    for peer in &mut peers {
        peer.write(&frame(3, &large()));
        world.settle();
    }
    let within = FORWARD_CREDIT_BYTES / LARGE;
    let (charged, waited) = world.facts();
    assert_eq!((world.forwarded.len(), waited), (within, (CLIENTS - within) as u64));
    assert!(charged <= FORWARD_CREDIT_BYTES, "{charged} bytes are under way");

    let used = world.bench.arena.used_bytes();
    assert!(used < 3 * LARGE, "{used} bytes of the receive memory are taken by who waits");

    // Small requests of other connections wait too. Requests that need no control plane go on.
    let mut small = common::connect(&world.bench.network);
    small.write(&frame(4, &HeartbeatRequest { group_id: KafkaString::from("g".repeat(20_000)), ..Default::default() }));
    let mut other = common::connect(&world.bench.network);
    other.write(&frame(9, &produce()));
    world.settle();
    assert_eq!(world.forwarded.len(), within);
    assert!(matches!(world.commands.as_slice(), [Command::Produce(_)]));

    // The end of a connection releases no credit, since the control plane still has the request.
    peers[0].reset();
    world.settle();
    assert_eq!(world.facts().0, charged);
    assert_eq!(world.forwarded.len(), within);
    let first = world.forwarded[0];
    world.answer(first);
    assert_eq!(world.forwarded.len(), within + 1, "the response releases credit");
    assert!(world.facts().0 <= FORWARD_CREDIT_BYTES);

    // Requests that waited are sent, first come first served.
    for at in 1..CLIENTS {
        let id = world.forwarded[at];
        world.answer(id);
    }
    assert_eq!(world.forwarded.len(), CLIENTS + 1);
    let last = world.forwarded[CLIENTS];
    world.answer(last);
    assert_eq!(world.facts().0, 0);
    assert!(!small.read().is_empty());
}

#[test]
fn all_credit_is_released_when_the_link_goes_down() {
    let mut world = World::new();
    let mut peers: Vec<SimPeer> = (0..CLIENTS).map(|_| common::connect(&world.bench.network)).collect();
    for peer in &mut peers {
        peer.write(&frame(3, &large()));
        world.settle();
    }
    world.with(|sessions, turn| sessions.on_link_down(turn));
    world.settle();
    assert_eq!(world.facts().0, 0);
    // Requests that waited for credit now wait for the link. They are sent when it is back.
    let before = world.forwarded.len();
    world.with(|sessions, turn| sessions.on_link_up(turn));
    world.settle();
    assert_eq!(world.forwarded.len(), before + CLIENTS - FORWARD_CREDIT_BYTES / LARGE);
}

#[test]
fn telemetry_waits_neither_for_credit_nor_for_the_link() {
    let mut world = World::new();
    let mut peers: Vec<SimPeer> = (0..CLIENTS).map(|_| common::connect(&world.bench.network)).collect();
    let push = frame(0, &PushTelemetryRequest { metrics: vec![1; LARGE].into(), ..Default::default() });
    let is_throttled = |peer: &mut SimPeer| peer.read().ends_with(&[0, 89, 0]);
    for peer in &mut peers {
        peer.write(&push);
        world.settle();
    }
    let (sent, refused) = peers.split_at_mut(FORWARD_CREDIT_BYTES / LARGE);
    assert_eq!(world.forwarded.len(), sent.len());
    assert!(refused.iter_mut().all(is_throttled));

    world.with(|sessions, turn| sessions.on_link_down(turn));
    refused[0].write(&[push, frame(9, &produce())].concat());
    world.settle();
    assert!(sent.iter_mut().chain(&mut refused[..1]).all(is_throttled));
    assert!(matches!(world.commands.as_slice(), [Command::Produce(_)]));
}
