//! Streams with TLS, against a client of rustls on the simulated network, and against each other through the kernel.

use crate::common::{LISTENER, Node, kernel_node, pattern};
use arena::{Arena, BufferRef};
use base::{CoreId, Now, Random};
use pollux_net::sim::{SimFaults, SimNetwork, SimPeer, SimStreams};
use pollux_net::{Close, StreamId, Streams};
use settings::SecurityProperties;
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::LazyLock;
use std::time::Duration;
use tls::rustls::{ClientConnection, Error};
use tls::{ClientTls, Side};

const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9093);

fn properties(key: &str, client_auth: &str) -> SecurityProperties {
    let file = |name| format!("{}/../../tests/golden/tls/{name}.pem", env!("CARGO_MANIFEST_DIR"));
    let pairs =
        [("keystore.location", file(key)), ("truststore.location", file("ca")), ("client.auth", client_auth.into())];
    SecurityProperties::of_client(pairs.map(|(name, value)| (format!("ssl.{name}"), value))).unwrap()
}

pub fn server() -> Side {
    Side::server(properties("node-renewed", "none")).unwrap()
}

pub struct TlsClient {
    connection: ClientConnection,
    pub got: Vec<u8>,
    pub has_seen_close: bool,
    error: Option<Error>,
}

impl TlsClient {
    pub fn new() -> TlsClient {
        static TLS: LazyLock<ClientTls> = LazyLock::new(|| ClientTls::new(&properties("alice", "none")).unwrap());
        let mut connection = ClientConnection::new(TLS.config(), tls::server_name("localhost").unwrap()).unwrap();
        connection.set_buffer_limit(None);
        TlsClient { connection, got: Vec::new(), has_seen_close: false, error: None }
    }

    pub fn write(&mut self, bytes: &[u8]) {
        self.connection.writer().write_all(bytes).unwrap();
    }

    /// Reads the records that the node has sent. Returns the records that this client sends next.
    pub fn exchange(&mut self, mut bytes: &[u8]) -> Vec<u8> {
        while !bytes.is_empty() && self.error.is_none() {
            self.connection.read_tls(&mut bytes).unwrap();
            self.error = self.connection.process_new_packets().err();
            self.has_seen_close = self.connection.reader().read_to_end(&mut self.got).is_ok();
        }
        let mut out = Vec::new();
        while self.connection.write_tls(&mut out).unwrap() > 0 {}
        out
    }
}

struct World {
    network: SimNetwork,
    node: Node<SimStreams>,
    now: Now,
}

struct Client {
    peer: SimPeer,
    tls: TlsClient,
    stream: StreamId,
}

fn core(network: &SimNetwork) -> Node<SimStreams> {
    let arena = Arena::heap(CoreId(0), 8 << 20);
    Node::new(SimStreams::new(network.clone(), arena.clone(), Now::default()), arena)
}

impl World {
    fn new(seed: u64, faults: SimFaults) -> World {
        let network = SimNetwork::new(Random::from_seed(seed), faults);
        let mut node = core(&network);
        node.tls = Some(server());
        node.streams.listen(LISTENER, ADDRESS).unwrap();
        World { network, node, now: Now::default() }
    }

    fn turns(&mut self, count: usize) {
        for _ in 0..count {
            self.node.turn_at(self.now, 64);
        }
    }

    fn dial(&self) -> SimPeer {
        self.network.connect(ADDRESS, ADDRESS).unwrap()
    }

    fn accept(&mut self) -> Client {
        let peer = self.dial();
        let before = self.node.opened.len();
        while self.node.opened.len() == before {
            self.turns(1);
        }
        Client { peer, tls: TlsClient::new(), stream: self.node.opened[before].0 }
    }

    fn connect(&mut self) -> Client {
        let mut client = self.accept();
        self.until(&mut client, |node, client| node.secured.contains_key(&client.stream));
        client
    }

    #[track_caller]
    fn until(&mut self, client: &mut Client, condition: impl Fn(&Node<SimStreams>, &Client) -> bool) {
        for _ in 0..10_000 {
            let out = client.tls.exchange(&client.peer.read());
            client.peer.write(&out);
            self.turns(1);
            if condition(&self.node, client) {
                return;
            }
        }
        panic!("timed out: {:?}, {:?}", self.node.tls_failures, client.tls.error);
    }

    fn held(&self) -> usize {
        self.node.streams.tls_counts().held_bytes
    }
}

/// Pieces of any size go both ways, while the stream pauses, changes its core and its keys, and takes bytes back.
fn converse(world: &mut World, seed: u64) {
    let held_by_others = world.held();
    let random = &mut Random::from_seed(seed);
    let mut client = world.accept();
    let [up, down] = [seed, !seed].map(|seed| pattern(seed, 400_000));
    let [mut written, mut queued] = [100, 0];
    client.tls.write(&up[..written]);
    world.until(&mut client, |node, client| node.secured.contains_key(&client.stream));
    let mut received = Vec::new();
    while written < up.len() || queued < down.len() {
        let most = 1 << random.below(19);
        let len = 1 + random.below(most) as usize;
        let streams = &mut world.node.streams;
        let piece = &down[queued..down.len().min(queued + len)];
        match random.below(10) {
            0 | 1 => {
                client.tls.write(&up[written..up.len().min(written + len)]);
                written = up.len().min(written + len);
            }
            2 => {
                streams.send(client.stream, BufferRef::from_vec(piece.to_vec()));
                queued += piece.len();
            }
            3 => {
                streams.send_copied(client.stream, piece);
                queued += piece.len();
            }
            4 => queued -= streams.truncate_queue(client.stream, len - 1),
            5 if random.chance(1, 3) => streams.pause(client.stream),
            5 => streams.resume(client.stream),
            6 if random.chance(1, 4) => {
                let detached = streams.detach(client.stream).unwrap();
                assert_eq!(streams.tls_counts().held_bytes, held_by_others);
                received.extend(world.node.received.remove(&client.stream).unwrap_or_default());
                client.stream = streams.attach(detached).unwrap();
            }
            6 => streams.note_frame(client.stream, 1 << 20),
            7 if random.chance(1, 4) => client.tls.connection.refresh_traffic_keys().unwrap(),
            _ => world.until(&mut client, |_, _| true),
        }
    }
    world.node.streams.resume(client.stream);
    world.until(&mut client, |node, it| node.received(it.stream) == &up[received.len()..] && it.tls.got == down);
    assert!(up.starts_with(&received));
    world.until(&mut client, |node, _| node.streams.tls_counts().held_bytes == held_by_others);
    client.tls.connection.send_close_notify();
    world.until(&mut client, |node, client| node.finished.contains(&client.stream));
}

#[test]
fn bytes_stay_in_order_and_an_idle_stream_holds_no_buffer() {
    for seed in 0..30 {
        converse(&mut World::new(seed, SimFaults::some()), seed);
    }
}

#[test]
fn a_large_frame_is_decrypted_straight_into_its_buffer() {
    let mut world = World::new(1, SimFaults::none());
    let mut client = world.connect();
    let frame = pattern(1, 1 << 20);
    world.node.streams.set_target(client.stream, world.node.arena.try_allocate(frame.len()).unwrap(), 0);
    client.tls.write(&frame);
    world.until(&mut client, |node, _| !node.filled.is_empty());
    assert!(world.node.filled[0].1[..] == frame[..]);
    // Only the last record of each call is decrypted in place.
    assert!(world.node.streams.tls_counts().copied_bytes <= frame.len() as u64 / 16);
}

#[test]
fn bytes_that_are_queued_behind_unsent_records_get_their_event() {
    let mut world = World::new(1, SimFaults { window: 4000, ..SimFaults::none() });
    let mut client = world.connect();
    world.node.streams.send_copied(client.stream, &[1; 10_000]);
    world.turns(3);
    assert_eq!(world.node.streams.queued(client.stream), 0);
    world.node.streams.send_copied(client.stream, &[2; 10]);
    world.until(&mut client, |node, client| node.writable.last() == Some(&(client.stream, 0)));
}

#[test]
fn slow_peers_hold_less_and_less_and_others_are_served() {
    let mut world = World::new(1, SimFaults { window: 2000, ..SimFaults::none() });
    let response = BufferRef::from_vec(vec![0; 1 << 20]);
    let mut clients = Vec::new();
    let mut last_cost = 0;
    for _ in 0..200 {
        let before = world.held();
        let mut client = world.connect();
        client.peer.write(&[23, 3, 3, 64, 0, 1]);
        world.node.streams.send(client.stream, response.clone());
        world.turns(2);
        last_cost = world.held() - before;
        clients.push(client);
    }
    assert!((1..8 << 10).contains(&last_cost), "{last_cost} bytes");
    converse(&mut world, 1);
}

#[test]
fn peers_that_stall_within_a_record_end_only_while_memory_is_exhausted() {
    let mut world = World::new(1, SimFaults::none());
    let idle = world.connect();
    let almost_a_record = [&[23, 3, 3, 64, 0][..], &[1; 16_383]].concat();
    let mut peers = Vec::new();
    while world.held() <= 66 << 20 {
        let mut peer = world.connect().peer;
        peer.write(&almost_a_record);
        peers.push(peer);
    }
    assert!(world.node.closed.is_empty());
    world.now.monotonic = world.now.monotonic + Duration::from_secs(1);
    world.turns(100);
    assert!((48 << 20..=64 << 20).contains(&world.held()), "{} bytes", world.held());
    assert!(world.node.closed.keys().all(|stream| world.node.tls_failures[stream].contains("stalls within a record")));
    assert!(!world.node.closed.contains_key(&idle.stream));
}

#[test]
fn a_damaged_record_ends_the_stream_after_the_good_ones() {
    let mut world = World::new(1, SimFaults::none());
    let mut client = world.connect();
    client.tls.write(b"good");
    client.tls.write(b"bad");
    let mut records = client.tls.exchange(&[]);
    *records.last_mut().unwrap() ^= 1;
    client.peer.write(&records);
    world.until(&mut client, |node, client| node.closed.contains_key(&client.stream) && client.tls.error.is_some());
    assert_eq!(world.node.received(client.stream), b"good");
    assert!(world.node.tls_failures[&client.stream].contains("changed on its way"));
    assert_eq!(world.held(), 0);
}

#[test]
fn a_client_without_tls_is_named_and_a_health_check_is_not() {
    let mut world = World::new(1, SimFaults::none());
    let [mut plain, mut check] = [(); 2].map(|()| world.accept());
    plain.peer.write(b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff");
    check.peer.finish();
    world.turns(5);
    assert!(world.node.tls_failures[&plain.stream].contains("does not speak TLS"));
    assert_eq!(plain.peer.read()[..3], [21, 3, 3]);
    assert!(world.node.closed.contains_key(&check.stream) && !world.node.tls_failures.contains_key(&check.stream));
    assert!(world.node.received.is_empty());
}

#[test]
fn a_handshake_has_a_time_limit_and_an_open_stream_has_none() {
    let mut world = World::new(1, SimFaults::none());
    let _open = world.connect();
    let mut half = world.accept();
    half.peer.write(&half.tls.exchange(&[]));
    world.turns(5);
    world.now.monotonic = world.now.monotonic + Duration::from_secs(31);
    world.turns(5);
    assert_eq!(Vec::from_iter(world.node.closed.keys()), [&half.stream]);
    assert!(world.node.tls_failures[&half.stream].contains("more than 30 s"));
    assert_eq!((world.held(), world.node.streams.tls_counts().open_handshakes), (0, 0));
}

#[test]
fn tiny_records_get_one_receive_in_a_poll() {
    let mut world = World::new(1, SimFaults::none());
    let mut client = world.connect();
    (0..2000).for_each(|_| client.tls.write(b"x"));
    client.peer.write(&client.tls.exchange(&[]));
    world.turns(1);
    assert!((1..=256).contains(&world.node.received(client.stream).len()));
    world.until(&mut client, |node, client| node.received(client.stream).len() == 2000);
}

#[test]
fn the_largest_handshakes_make_room_for_good_clients() {
    let mut world = World::new(1, SimFaults::none());
    let mut early = world.accept();
    early.peer.write(&early.tls.exchange(&[]));
    let almost_a_record = [&[22, 3, 1, 64, 0][..], &[1; 16_383]].concat();
    let mut peers: Vec<SimPeer> = (0..4400).map(|_| world.dial()).collect();
    peers.iter_mut().for_each(|peer| peer.write(&almost_a_record));
    world.turns(300);
    assert!((60 << 20..=64 << 20).contains(&world.held()));
    assert!(world.node.tls_failures[&world.node.opened[1].0].contains("makes room"));
    world.until(&mut early, |node, client| node.secured.contains_key(&client.stream));
    world.connect();
}

#[test]
fn a_connection_to_another_node_sends_its_queue_only_to_a_trusted_peer() {
    for (own, peers, host, failure) in [
        ("alice", "node", "127.0.0.1", None),
        ("alice", "node", "elsewhere", Some("does not name its host")),
        ("alice", "stranger", "localhost", Some("not signed by a trusted")),
        ("expired", "node", "localhost", Some("renew this side's certificate")),
    ] {
        let (mut node, address) = kernel_node(8 << 20);
        node.tls = Some(Side::server(properties(peers, "required")).unwrap());
        let dialed = node.streams.connect(address, None).unwrap();
        node.streams.start_tls(dialed, Side::client(properties(own, "none"), host).unwrap());
        node.streams.send_copied(dialed, b"request");
        let accepted = node.next_stream();
        if let Some(text) = failure {
            node.until("both ends", |node| node.closed.len() == 2);
            assert!(node.tls_failures[&dialed].contains(text), "{:?}", node.tls_failures);
            assert!(node.received(accepted).is_empty() && node.secured.is_empty());
            continue;
        }
        node.until("the request", |node| node.received(accepted) == b"request");
        assert_eq!(node.secured[&accepted].as_str(), "User:CN=alice,O=Pollux");
        let response = pattern(1, 5 << 20);
        node.streams.send(accepted, BufferRef::from_vec(response.clone()));
        node.streams.close(accepted, Close::AfterSending);
        node.until("the end", |node| node.closed.contains_key(&dialed));
        assert!(node.received(dialed) == response && node.tls_failures.is_empty());
    }
}
