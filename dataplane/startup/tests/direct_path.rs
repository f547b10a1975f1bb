//! Produce requests get the same answers on the direct, the spread and the general path, and leave the same journal.

use crate::partitions::{self, Node, broker, format, new_disk, store_options};
use arena::Arena;
use base::*;
use batch::{BatchBuilder, BatchProducer, Codec, Compression};
use bytes::{Bytes, BytesMut};
use handoff::{Command, Outcome};
use link::{Provenance, ViewBroker, ViewChange, ViewPart, ViewPartition, ViewTopic};
use net::sim::{PeerState, SimFaults, SimNetwork, SimPeer, SimStreams};
use net::{StreamEvent, Streams};
use session::{NodeFacts, Sessions, Turn};
use settings::NodeConfig;
use std::net::SocketAddr;
use std::sync::Arc;
use wire::messages::ProduceRequest;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{KafkaString, encode_request};

const NODE: NodeId = NodeId(1);
const TOPICS: u128 = 3;
const PARTITIONS: i32 = 3;

/// Clients, sessions, and the partitions of one core.
struct World {
    node: Node,
    random: Random,
    arena: Arena,
    network: SimNetwork,
    net: SimStreams,
    sessions: Sessions,
    /// There is one client. With several, the order of their batches would depend on the path.
    peer: SimPeer,
    /// Produce commands, which the direct path does not send.
    commands: usize,
    /// Batches of the direct path.
    appends: usize,
}

fn topic_id(topic: u128) -> TopicId {
    TopicId(Uuid(1000 + topic))
}

/// The node leads all partitions but the last of each topic.
fn view() -> Arc<view::View> {
    let partition = |index: i32| ViewPartition {
        index: PartitionIndex(index),
        leader: Some(NodeId(if index == PARTITIONS - 1 { 2 } else { NODE.0 })),
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(0),
        replicas: vec![NODE],
        isr: vec![NODE],
        eligible_leader_replicas: vec![],
        last_known_elr: vec![],
        offline: vec![],
    };
    let node = |id: i32| ViewBroker {
        id: NodeId(id),
        epoch: BrokerEpoch(1),
        incarnation: Uuid(1),
        rack: None,
        fenced: false,
        in_controlled_shutdown: false,
        listeners: vec![("PLAINTEXT".into(), format!("host-{id}"), 9092, 0)],
    };
    let mut changes = vec![ViewChange::Broker(node(1)), ViewChange::Broker(node(2))];
    let mut placed = Vec::new();
    for topic in 0..TOPICS {
        let (id, partitions) = (topic_id(topic), (0..PARTITIONS).map(partition).collect());
        changes.push(ViewChange::Topic(ViewTopic { id, name: format!("topic-{topic}"), partitions }));
        let ids = (0..PARTITIONS).map(|index| PartitionId { topic: id, index: PartitionIndex(index) });
        placed.extend(ids.map(|id| (id, Some(CoreId(0)))));
    }
    let provenance = Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset: 9, caught_up: true };
    let mut builder = view::ViewBuilder::new("c".into(), view::View::default());
    builder.apply(ViewPart { provenance, is_whole: true, last: true, changes }).unwrap();
    builder.place(placed)
}

impl World {
    /// The partitions are on core 0. Sessions of another core have to send commands.
    fn new(sessions_core: CoreId) -> World {
        let (disk, mut now) = (new_disk(256, 5), partitions::START);
        format(&disk, &mut now);
        let mut node = Node::open(&disk, 5, now, &broker(&[]), store_options());
        for topic in 0..TOPICS {
            for index in 0..PARTITIONS - 1 {
                let id = PartitionId { topic: topic_id(topic), index: PartitionIndex(index) };
                // The second topic stamps the time of the append, and the third one recompresses.
                let configs: [&[(&str, &str)]; 3] =
                    [&[], &[("message.timestamp.type", "LogAppendTime")], &[("compression.type", "lz4")]];
                node.lead(id, 1, configs[topic as usize]);
            }
        }
        let arena = Arena::heap(CoreId(0), 64 << 20);
        let network = SimNetwork::new(Random::from_seed(5), SimFaults::none());
        let mut net = SimStreams::new(network.clone(), arena.clone(), node.now);
        net.listen(ListenerId(0), address()).unwrap();
        let facts = NodeFacts {
            node: NODE,
            cluster_id: "c".into(),
            listeners: vec!["PLAINTEXT".into()],
            drives: vec!["/data".into()],
            sasl: Default::default(),
        };
        let settings = NodeConfig::laptop(&[]).unwrap().broker;
        let mut sessions = Sessions::new(node.now, sessions_core, 1, Arc::new(facts), settings, 1 << 20);
        sessions.on_view(view());
        let (peer, random) = (connect(&network), Random::from_seed(9));
        World { node, random, arena, network, net, sessions, peer, commands: 0, appends: 0 }
    }

    fn with<T>(&mut self, act: impl FnOnce(&mut Sessions, &mut Turn<'_, SimStreams>) -> T) -> T {
        let mut turn = Turn { now: self.node.now, random: &mut self.random, net: &mut self.net, arena: &self.arena };
        act(&mut self.sessions, &mut turn)
    }

    /// Returns whether the network had something.
    fn poll_network(&mut self) -> bool {
        let mut events = Vec::new();
        let count = self.net.poll(self.node.now, 64, &mut events);
        for event in events {
            self.with(|sessions, turn| match event {
                StreamEvent::Opened { stream, listener, peer } => {
                    sessions.on_opened(turn.now, stream, listener, peer, base::Principal::anonymous())
                }
                StreamEvent::Closed { stream, .. } => sessions.on_closed(stream),
                event => sessions.on_event(turn, event),
            });
        }
        self.with(|sessions, turn| sessions.on_events_taken(turn));
        count > 0
    }

    fn turn(&mut self) {
        // The number of polls for a large request depends on the room that earlier ones left in the receive memory.
        while self.poll_network() {}
        self.exchange();
        self.node.turn();
        self.exchange();
        self.with(|sessions, turn| sessions.on_time(turn));
        self.exchange();
        self.net.flush(self.node.now);
        self.with(|sessions, turn| sessions.on_flushed(turn));
        self.exchange();
    }

    /// Carries everything between sessions and partitions until nothing is left.
    fn exchange(&mut self) {
        loop {
            let answers = std::mem::take(self.node.partitions.direct_answers());
            let outcomes = std::mem::take(&mut self.node.outcomes);
            let outputs = self.sessions.outputs();
            let (appends, commands) = (std::mem::take(&mut outputs.appends), std::mem::take(&mut outputs.commands));
            if answers.is_empty() && outcomes.is_empty() && appends.is_empty() && commands.is_empty() {
                return;
            }
            for answer in answers {
                self.with(|sessions, turn| sessions.on_appended(turn, answer));
            }
            for outcome in outcomes {
                assert!(matches!(outcome, Outcome::Produced { .. }));
                self.with(|sessions, turn| sessions.on_outcome(turn, outcome));
            }
            for append in appends {
                self.appends += 1;
                let Node { partitions, store, now, .. } = &mut self.node;
                partitions.append_directly(*now, store, append);
                self.node.collect();
            }
            for (_, command) in commands {
                assert!(matches!(command, Command::Produce(_) | Command::NoteRefusals(_)));
                self.commands += usize::from(matches!(command, Command::Produce(_)));
                self.node.send(command);
            }
        }
    }

    /// Takes what the client has received, and whether its connection is open. If not, the client connects again.
    fn receive(&mut self) -> (Vec<u8>, bool) {
        let (bytes, is_open) = (self.peer.read(), matches!(self.peer.state(), PeerState::Open));
        if !is_open {
            self.peer = connect(&self.network);
        }
        (bytes, is_open)
    }
}

fn address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 9092))
}

fn connect(network: &SimNetwork) -> SimPeer {
    network.connect(address(), "10.0.0.9:1".parse().unwrap()).expect("the node listens")
}

/// Sends requests of every kind, valid and invalid.
struct Client {
    random: Random,
    /// The next sequence number of one idempotent producer in each partition.
    sequences: Vec<i32>,
}

impl Client {
    fn records(&mut self, partition: usize) -> Option<Bytes> {
        let random = &mut self.random;
        let count = 1 + random.below(4) as i32;
        let mut builder = BatchBuilder::new();
        if random.chance(1, 8) {
            builder.compression(Compression { codec: Codec::Lz4, level: None });
        }
        if random.chance(1, 2) {
            // Most batches continue the sequence. Some repeat a batch, and some leave a gap.
            let sequence = self.sequences[partition] + [0, 0, 0, 0, 0, -1, 1][random.below(7) as usize];
            self.sequences[partition] = sequence.max(0) + count;
            let base_sequence = Some(Sequence(sequence.max(0)));
            builder.producer(BatchProducer {
                id: ProducerId(partition as i64),
                epoch: ProducerEpoch(0),
                base_sequence,
            });
        }
        let sizes = [10, 1000, 70_000];
        let size = sizes[if random.chance(1, 10) { 2 } else { random.below(2) as usize }];
        for _ in 0..count {
            let at = if random.chance(1, 50) { i64::MAX / 2 } else { partitions::START.wall.0 };
            let value: Vec<u8> = (0..size).map(|_| random.next_u64() as u8).collect();
            builder.append(WallMillis(at), None, Some(&value), &[]);
        }
        let mut batch = builder.build();
        match random.below(40) {
            0 => return None,
            1 => batch.truncate(batch.len() / 2),
            2 => batch.extend(batch.clone()),
            3..5 => {
                let at = random.below(batch.len() as u64) as usize;
                batch[at] ^= 1;
            }
            _ => {}
        }
        Some(batch.into())
    }

    /// The same request twice, with each of these timeouts. `None` chooses one at random.
    fn request(&mut self, correlation_id: i32, timeouts: Option<[i32; 2]>) -> [Vec<u8>; 2] {
        let version = 3 + self.random.below(11) as i16;
        let mut topic_data = Vec::new();
        for _ in 0..[1, 1, 1, 0, 2, 3][self.random.below(6) as usize] {
            let topic = self.random.below(TOPICS as u64) as usize;
            let count = [1, 1, 1, 2, 0][self.random.below(5) as usize];
            let mut partition_data = Vec::new();
            for _ in 0..count {
                // Some partitions are led elsewhere, or do not exist.
                let index = if self.random.chance(1, 10) { 2 + self.random.below(2) } else { self.random.below(2) };
                let records = self.records(topic * 4 + index as usize);
                partition_data.push(PartitionProduceData { index: index as i32, records, ..Default::default() });
            }
            let mut data = TopicProduceData { partition_data, ..Default::default() };
            match version >= 13 {
                true => data.topic_id = topic_id(topic as u128).0,
                false => data.name = KafkaString::from(format!("topic-{topic}")),
            }
            topic_data.push(data);
        }
        let acks = [-1, -1, -1, 1, 1, 0, 7][self.random.below(7) as usize];
        let timeout_ms = [30_000, 30_000, 0, -5][self.random.below(4) as usize];
        timeouts.unwrap_or([timeout_ms; 2]).map(|timeout_ms| {
            let request = ProduceRequest { acks, timeout_ms, topic_data: topic_data.clone(), ..Default::default() };
            let mut frame = BytesMut::new();
            encode_request(&mut frame, version, correlation_id, Some("client"), &request).unwrap();
            frame.to_vec()
        })
    }
}

#[test]
fn the_spread_path_gives_the_answers_and_the_journal_of_the_direct_one() {
    compare_paths(None);
}

/// A negative timeout means the same as 0, but only the general path takes it.
#[test]
fn the_general_path_gives_the_answers_and_the_journal_of_the_direct_one() {
    compare_paths(Some([0, -5]));
}

fn compare_paths(timeouts: Option<[i32; 2]>) {
    let (mut direct, mut general) = (World::new(CoreId(0)), World::new(CoreId(1)));
    let mut client = Client { random: Random::from_seed(77), sequences: vec![0; 4 * TOPICS as usize] };
    let mut answered = 0;
    for step in 0..1200 {
        for number in 0..client.random.below(6) {
            let request = client.request(step * 10 + number as i32, timeouts);
            direct.peer.write(&request[0]);
            general.peer.write(&request[1]);
        }
        for _ in 0..client.random.below(12) {
            direct.turn();
            general.turn();
            let received = [direct.receive(), general.receive()];
            assert!(received[0] == received[1], "step {step}: {received:?}");
            answered += received[0].0.len();
        }
    }
    assert!(answered > 100_000 && direct.appends > 1000, "{answered} bytes, {} batches", direct.appends);
    assert!(general.appends == 0 && general.commands > direct.commands);
    let [one, other] = [&direct, &general].map(|world| world.node.disk.seen());
    assert_eq!(one.blocks(), other.blocks());
    for block in (0..one.blocks()).step_by(256) {
        let range = BlockRange::new(Block(block), 256.min(one.blocks() - block) as u32);
        assert!(one.read_range(range) == other.read_range(range), "blocks from {block} on differ");
    }
}
