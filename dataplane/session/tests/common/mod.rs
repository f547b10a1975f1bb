//! The sessions of one core on the simulated network, with a view of one broker and one partition.

use arena::Arena;
use base::*;
use bytes::BytesMut;
use link::*;
use net::sim::{SimFaults, SimNetwork, SimPeer, SimStreams};
use net::{StreamEvent, Streams};
use pollux_session::{NodeFacts, Sessions, Turn};
use settings::NodeConfig;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use wire::{Request, encode_request};

pub const TOPIC: TopicId = TopicId(Uuid(77));

pub struct Bench {
    pub now: Now,
    pub arena: Arena,
    pub network: SimNetwork,
    pub net: SimStreams,
    pub sessions: Sessions,
}

/// The bytes of a request.
pub fn frame<R: Request>(version: i16, body: &R) -> Vec<u8> {
    let mut out = BytesMut::new();
    encode_request(&mut out, version, 1, Some("test"), body).unwrap();
    out.to_vec()
}

fn address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 9092))
}

impl Bench {
    /// With the size of the receive memory, one request's share of it, and settings, each `KEY=VALUE`.
    pub fn new(faults: SimFaults, arena_bytes: usize, receive_share: usize, set: &[&str]) -> Bench {
        Bench::knowing(view(), faults, arena_bytes, receive_share, set)
    }

    /// The same, with a view of the cluster.
    pub fn knowing(
        view: Arc<::view::View>,
        faults: SimFaults,
        arena_bytes: usize,
        receive_share: usize,
        set: &[&str],
    ) -> Bench {
        let arena = Arena::heap(CoreId(0), arena_bytes);
        let now = Now { monotonic: Monotonic(1_000_000_000), wall: WallMillis(1) };
        let network = SimNetwork::new(Random::from_seed(5), faults);
        let mut net = SimStreams::new(network.clone(), arena.clone(), now);
        net.listen(ListenerId(0), address()).unwrap();
        // Core 0 leads all partitions, and the sessions are on core 1, so Produce requests need commands.
        let sessions = sessions_on(CoreId(1), now, view, receive_share, set);
        Bench { now, arena, network, net, sessions }
    }

    /// One turn of a loop, which takes 100 us. The outputs stay in `Sessions::outputs`.
    pub fn turn(&mut self, random: &mut Random) {
        let Bench { now, arena, net, sessions, .. } = self;
        let mut events = Vec::new();
        net.poll(*now, 64, &mut events);
        let mut turn = Turn { now: *now, random, net, arena };
        for event in events {
            on_event(sessions, &mut turn, event);
        }
        sessions.on_events_taken(&mut turn);
        sessions.on_time(&mut turn);
        turn.net.flush(*now);
        sessions.on_flushed(&mut turn);
        arena.poll_returns(64);
        now.monotonic = now.monotonic + Duration::from_micros(100);
    }
}

pub fn sessions_on(core: CoreId, now: Now, view: Arc<::view::View>, receive_share: usize, set: &[&str]) -> Sessions {
    let set: Vec<String> = set.iter().map(|set| (*set).to_owned()).collect();
    let settings = NodeConfig::laptop(&set).unwrap().broker;
    let listeners = vec!["PLAINTEXT".into()];
    let sasl = sasl::NodeSasl::new(&settings, &listeners).unwrap();
    let facts = NodeFacts { node: NodeId(1), cluster_id: "c".into(), listeners, drives: vec!["/data".into()], sasl };
    let mut sessions = Sessions::new(now, core, 1, Arc::new(facts), settings, receive_share);
    sessions.on_view(view);
    sessions
}

pub fn connect(network: &SimNetwork) -> SimPeer {
    network.connect(address(), "10.0.0.9:1".parse().unwrap()).expect("the node listens")
}

pub fn on_event(sessions: &mut Sessions, turn: &mut Turn<'_, SimStreams>, event: StreamEvent) {
    match event {
        StreamEvent::Opened { stream, listener, peer } => {
            sessions.on_opened(turn.now, stream, listener, peer, base::Principal::anonymous())
        }
        StreamEvent::Closed { stream, .. } => sessions.on_closed(stream),
        event => sessions.on_event(turn, event),
    }
}

fn view() -> Arc<::view::View> {
    view_of([("t".to_owned(), TOPIC)])
}

/// A view of topics with one partition each, which core 0 leads.
pub fn view_of(topics: impl IntoIterator<Item = (String, TopicId)>) -> Arc<::view::View> {
    view_on_cores(topics, 1)
}

/// The same, but so many cores take turns in leading the partitions.
pub fn view_on_cores(topics: impl IntoIterator<Item = (String, TopicId)>, cores: u16) -> Arc<::view::View> {
    let partition = ViewPartition {
        index: PartitionIndex(0),
        leader: Some(NodeId(1)),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        replicas: vec![NodeId(1)],
        isr: vec![NodeId(1)],
        eligible_leader_replicas: vec![],
        last_known_elr: vec![],
        offline: vec![],
    };
    let mut changes = vec![ViewChange::Broker(ViewBroker {
        id: NodeId(1),
        epoch: BrokerEpoch(1),
        incarnation: Uuid(1),
        rack: None,
        fenced: false,
        in_controlled_shutdown: false,
        listeners: vec![("PLAINTEXT".into(), "localhost".into(), 9092, 0)],
    })];
    let mut placed = Vec::new();
    for ((name, id), core) in topics.into_iter().zip((0..cores).cycle()) {
        placed.push((PartitionId { topic: id, index: PartitionIndex(0) }, Some(CoreId(core))));
        changes.push(ViewChange::Topic(ViewTopic { id, name, partitions: vec![partition.clone()] }));
    }
    let provenance = Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset: 9, caught_up: true };
    let mut builder = ::view::ViewBuilder::new("c".into(), ::view::View::default());
    builder.apply(ViewPart { provenance, is_whole: true, last: true, changes }).unwrap();
    builder.place(placed)
}
