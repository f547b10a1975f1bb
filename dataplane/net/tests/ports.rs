//! Streams on a port: our TCP at both ends of a simulated link, beside the sockets of the host.

use crate::common::{LISTENER, Node, pattern};
use arena::Arena;
use base::{CongestionControl, CoreId, ListenerId, Monotonic, Now, Random, WallMillis};
use packet::{Flow, Mac};
use pollux_net::sim::{SimFaults, SimNetwork, SimStreams};
use pollux_net::{Close, CloseReason, PortId, PortNotice, StreamEvent, StreamId, Streams};
use port::{Port, SegmentFaults, SimCard, SimSegment};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;
use tcp::{ConnectionId, Stack, StackCounts, StackOptions, TcpState};

const NODE: u8 = 1;
const CLIENT: u8 = 2;
const WINDOW: usize = 200_000;
const MSS: usize = 1448;
const TURN: Duration = Duration::from_micros(10);

fn mac(host: u8) -> Mac {
    Mac([2, 0, 0, 0, 0, host])
}

fn address(host: u8, port: u16) -> SocketAddr {
    (Ipv4Addr::new(10, 0, 0, host), port).into()
}

fn options(host: u8) -> StackOptions {
    StackOptions {
        mac: mac(host),
        mtu: 1500,
        offloads: Default::default(),
        vlan: None,
        addresses: vec![format!("10.0.0.{host}/24").parse().unwrap()],
        gateways: Vec::new(),
        allowed: None,
        speaks_for_port: true,
        secret: [host; 16],
        congestion_control: CongestionControl::Cubic,
        backlog: 16,
        receive_buffer: WINDOW,
        send_buffer: WINDOW,
        receive_budget: 1 << 20,
        send_budget: 1 << 20,
    }
}

fn node(segment: &SimSegment, host: &SimNetwork) -> Node<SimStreams> {
    let arena = Arena::heap(CoreId(0), 8 << 20);
    let mut node = Node::new(SimStreams::new(host.clone(), arena.clone(), Now::default()), arena);
    let port =
        node.streams.add_port(Now::default(), segment.attach(SimCard::plain(mac(NODE))).remove(0), options(NODE));
    node.streams.listen_on_port(LISTENER, port, address(NODE, 9092)).unwrap();
    node
}

/// A node with one port, and a client with one connection to it.
struct Link {
    segment: SimSegment,
    host: SimNetwork,
    node: Node<SimStreams>,
    client: Stack,
    client_port: Box<dyn Port>,
    connection: ConnectionId,
    unsent: Vec<u8>,
    got: Vec<u8>,
    now: Monotonic,
}

impl Link {
    fn new() -> Link {
        let (segment, host) =
            (SimSegment::new(1, SegmentFaults::default()), SimNetwork::new(Random::from_seed(1), SimFaults::none()));
        let (node, now) = (node(&segment, &host), Monotonic::ZERO);
        let mut client = Stack::new(options(CLIENT), Arena::heap(CoreId(1), 8 << 20), now);
        let connection =
            client.connect(now, Flow { local: address(CLIENT, 5000), remote: address(NODE, 9092) }).unwrap();
        let client_port = segment.attach(SimCard::plain(mac(CLIENT))).remove(0);
        Link { segment, host, node, client, client_port, connection, unsent: Vec::new(), got: Vec::new(), now }
    }

    fn connected() -> (Link, StreamId) {
        let mut link = Link::new();
        link.until("a client", |link| !link.node.opened.is_empty());
        let (stream, peer) = link.node.opened[0];
        assert_eq!(peer, address(CLIENT, 5000));
        (link, stream)
    }

    fn turn(&mut self) {
        self.now = self.now + TURN;
        self.node.turn_at(Now { monotonic: self.now, wall: WallMillis(0) }, 64);
        let (client, port, id) = (&mut self.client, &mut *self.client_port, self.connection);
        port.receive(self.now, 64);
        client.on_burst(self.now, port);
        client.on_time(self.now);
        let mut bytes = [0; 4096];
        while let Ok(count @ 1..) = client.receive(id, port, &mut bytes) {
            self.got.extend(&bytes[..count]);
        }
        client.end_burst(port);
        port.release();
        let room = client.send_room(id, self.unsent.len()).unwrap_or(0);
        client.send_copied(id, self.unsent.drain(..room).as_slice());
        client.transmit(self.now, port);
        port.flush(self.now);
        while client.next_event().is_some() {}
    }

    fn run_for(&mut self, time: Duration) {
        (0..time.as_nanos() / TURN.as_nanos()).for_each(|_| self.turn());
    }

    fn until(&mut self, what: &str, mut condition: impl FnMut(&mut Link) -> bool) {
        let deadline = self.now + Duration::from_secs(5);
        while !condition(self) {
            assert!(self.now < deadline, "timed out waiting for: {what}");
            self.turn();
        }
    }

    fn client_state(&self) -> TcpState {
        self.client.connections(0).next().unwrap().1.state
    }

    fn counts(&mut self) -> StackCounts {
        self.node.streams.ports().statuses().next().unwrap().tcp
    }
}

#[test]
fn a_stream_on_a_port_carries_both_directions_and_ends_once() {
    let (mut link, stream) = Link::connected();
    assert!(!link.node.streams.wakes_loop() && link.node.streams.detach(stream).is_none());
    let bytes = pattern(1, 1 << 20);
    link.unsent = bytes.clone();
    link.until("the request", |link| link.node.received(stream).len() == bytes.len());
    assert!(link.node.received(stream) == bytes);
    link.node.streams.send_copied(stream, &bytes[..100]);
    link.node.streams.send(stream, link.node.arena.copy(&bytes[100..900_000]).unwrap());
    link.node.streams.send_copied(stream, &bytes[900_000..]);
    link.node.streams.close(stream, Close::AfterSending);
    link.until("the response", |link| link.got.len() == bytes.len());
    assert!(link.got == bytes);
    link.client.close(link.connection);
    link.until("the end", |link| link.node.closed.get(&stream) == Some(&CloseReason::Local));
    assert_eq!((link.counts().unacknowledged_bytes, link.counts().waiting_bytes), (0, 0));
}

#[test]
fn neighboring_segments_arrive_as_one_piece_and_take_no_memory_of_the_stack() {
    let (mut link, stream) = Link::connected();
    link.unsent = pattern(2, 8 * MSS);
    link.turn();
    let mut events = Vec::new();
    link.node.streams.poll(Now { monotonic: link.now + TURN, wall: WallMillis(0) }, 64, &mut events);
    let [StreamEvent::Received { stream: from, bytes }] = &events[..] else { panic!("{events:?}") };
    assert_eq!((*from, bytes.len(), link.counts().waiting_bytes), (stream, 8 * MSS, 0));
}

#[test]
fn a_reset_reaches_the_peer_as_an_error() {
    let (mut link, stream) = Link::connected();
    link.node.streams.close(stream, pollux_net::Close::Reset);
    link.run_for(Duration::from_millis(5));
    let received = link.client.receive(link.connection, &*link.client_port, &mut [0]);
    assert_eq!(received.map_err(|error| error.kind()), Err(std::io::ErrorKind::ConnectionReset));
}

#[test]
fn the_window_of_a_paused_stream_closes() {
    let (mut link, stream) = Link::connected();
    link.node.streams.pause(stream);
    let bytes = pattern(3, 3 * WINDOW);
    link.unsent = bytes.clone();
    link.run_for(Duration::from_millis(50));
    assert!(link.node.received(stream).is_empty() && link.unsent.len() >= 2 * WINDOW);
    assert!((WINDOW - 2 * MSS..WINDOW + 4096).contains(&(link.counts().waiting_bytes as usize)));
    link.node.streams.resume(stream);
    link.until("all bytes", |link| link.node.received(stream).len() == bytes.len());
    assert!(link.node.received(stream) == bytes && link.counts().waiting_bytes == 0);
}

#[test]
fn only_unsent_bytes_are_queued_and_unacknowledged_ones_are_copied_after_200_ms() {
    let (mut link, stream) = Link::connected();
    let (log, bytes) = (Arena::heap(CoreId(0), 1 << 20), pattern(4, 100_000));
    link.segment.set_faults(SegmentFaults { loss: 1.0, ..SegmentFaults::default() });
    link.node.streams.send(stream, log.copy(&bytes).unwrap());
    link.turn();
    let sent = 10 * MSS;
    assert_eq!(
        (link.node.streams.queued(stream), link.counts().unacknowledged_bytes),
        (bytes.len() - sent, sent as u64)
    );
    assert_eq!(link.node.streams.truncate_queue(stream, 0), bytes.len() - sent);
    link.run_for(Duration::from_millis(195));
    assert!(log.used_bytes() > 0);
    link.run_for(Duration::from_millis(10));
    assert_eq!(log.used_bytes(), 0);
    link.segment.set_faults(SegmentFaults::default());
    link.until("what was sent", |link| link.got.len() == sent);
    assert!(link.got == bytes[..sent]);
}

#[test]
fn a_paused_listener_keeps_its_clients_waiting() {
    let mut link = Link::new();
    link.node.streams.set_listener_paused(LISTENER, true);
    link.run_for(Duration::from_millis(5));
    assert!(link.node.opened.is_empty() && link.node.streams.next_deadline() > Some(link.now));
    link.node.streams.set_listener_paused(LISTENER, false);
    link.turn();
    assert_eq!(link.node.opened.len(), 1);
}

#[test]
fn the_host_is_asked_every_50_us() {
    let (mut link, path) = (Link::new(), Path::new("link"));
    link.node.streams.listen_local(ListenerId(9), path).unwrap();
    let mut peer = link.host.connect_local(path).unwrap();
    link.until("the local client", |link| !link.node.local.is_empty());
    let mut arrivals = 0;
    for _ in 0..100 {
        peer.write(b"x");
        link.turn();
        arrivals += link.node.received.remove(&link.node.local[0]).iter().count();
    }
    assert_eq!(arrivals, 20);
}

#[test]
fn a_link_that_goes_down_and_comes_up_is_reported() {
    let mut link = Link::new();
    for is_up in [false, true] {
        link.segment.set_link(mac(NODE), is_up);
        link.until("the notice", |link| {
            link.node.streams.ports().next_notice().is_some_and(|(_, notice)| notice == PortNotice::Link { is_up })
        });
    }
}

#[test]
fn a_silent_client_learns_at_once_that_the_node_was_killed_and_restarted() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("ledger");
    let mut link = Link::new();
    link.node.streams.ports().keep_ledger(PortId(0), &path).unwrap();
    link.until("a client", |link| !link.node.opened.is_empty());
    // A killed process runs no destructors.
    let _killed = std::mem::replace(&mut link.node, node(&link.segment, &link.host));
    link.run_for(Duration::from_millis(10));
    assert_eq!(link.client_state(), TcpState::Established);
    link.node.streams.ports().keep_ledger(PortId(0), &path).unwrap();
    std::fs::remove_file(&path).unwrap();
    link.run_for(Duration::from_millis(1));
    assert_eq!(link.client_state(), TcpState::Closed);
}

#[test]
fn a_node_that_stops_tells_its_clients() {
    let (mut link, _) = Link::connected();
    let ports = link.node.streams.ports();
    ports.close_all();
    assert!(ports.flush_for_exit(link.now));
    link.run_for(Duration::from_millis(1));
    assert_eq!(link.client_state(), TcpState::CloseWait);
}

#[test]
fn no_poll_is_complete_until_a_port_has_had_no_frame() {
    let (mut link, stream) = Link::connected();
    link.unsent = pattern(5, 100);
    link.turn();
    // A short burst does not prove that the port is empty: a TAP device ends a burst after so many bytes.
    let complete = [1, 2].map(|millis| {
        let before = link.node.streams.complete_polls();
        link.node.turn_at(Now { monotonic: link.now + Duration::from_millis(millis), wall: WallMillis(0) }, 64);
        link.node.streams.complete_polls() - before
    });
    assert_eq!((complete, link.node.received(stream).len()), ([0, 1], 100));
}

#[test]
fn frames_from_before_a_drain_do_not_make_a_poll_complete() {
    let (mut link, stream) = Link::connected();
    let mut now = Now { monotonic: link.now, wall: WallMillis(0) };
    // While the clock stands still, the host is not asked, as on a core whose lookout is quiet.
    for _ in 0..20_000 {
        link.now = now.monotonic;
        link.unsent = vec![0];
        link.turn();
    }
    link.node.received.remove(&stream);
    for _ in 0..200 {
        link.client.send_room(link.connection, 1).unwrap();
        link.client.send_copied(link.connection, &[0]);
        link.client.transmit(link.now, &mut *link.client_port);
    }
    link.client_port.flush(link.now);
    let before = link.node.streams.complete_polls();
    while link.node.streams.complete_polls() == before {
        now.monotonic = now.monotonic + 10 * TURN;
        link.node.turn_at(now, 1000);
    }
    assert!(link.node.received(stream).len() >= 200);
}

#[test]
fn the_rest_of_a_long_frame_goes_from_its_burst_straight_to_its_buffer() {
    let (mut link, stream) = Link::connected();
    let bytes = pattern(6, 8 * MSS);
    link.node.streams.note_frame(stream, 1 << 20);
    link.unsent = bytes.clone();
    link.turn();
    let (now, mut events) = (Now { monotonic: link.now + TURN, wall: WallMillis(0) }, Vec::new());
    link.node.streams.poll(now, 64, &mut events);
    let Some(StreamEvent::Received { bytes: head, .. }) = events.pop() else { panic!("{events:?}") };
    assert!(link.node.streams.holds_frames() && link.counts().waiting_bytes == 0);
    let mut buffer = link.node.arena.try_allocate(bytes.len()).unwrap();
    buffer[..head.len()].copy_from_slice(&head);
    link.node.streams.set_target(stream, buffer, head.len());
    link.node.streams.poll(now, 64, &mut events);
    assert!(matches!(&events[..], [StreamEvent::Filled { buffer, .. }] if buffer[..] == bytes));
    assert!(!link.node.streams.holds_frames());
}

#[test]
fn tls_runs_on_a_port() {
    let mut link = Link::new();
    link.node.tls = Some(crate::secure::server());
    let mut client = crate::secure::TlsClient::new();
    let [request, response] = [1, 2].map(|seed| pattern(seed, 500_000));
    client.write(&request);
    let mut carry = |link: &mut Link| {
        link.unsent.extend(client.exchange(&std::mem::take(&mut link.got)));
        client.got == response && client.has_seen_close
    };
    link.until("the request", |link| !carry(link) && link.node.received.values().any(|bytes| *bytes == request));
    let stream = link.node.opened[0].0;
    link.node.streams.send(stream, arena::BufferRef::from_vec(response.clone()));
    link.node.streams.close(stream, Close::AfterSending);
    link.until("the response and close_notify", carry);
}

#[test]
fn a_loop_with_a_lookout_asks_the_kernel_only_when_it_is_told() {
    use pollux_net::kernel_socket::{KernelStreams, Poller, SocketOptions};
    let mut pollers = [Poller::new().unwrap()];
    let (release, released) = std::sync::mpsc::channel();
    let _lookout = Poller::start_lookout(&mut pollers, move || released.recv().unwrap_or_default()).unwrap();
    // If the test fails, the sender has to end before the lookout.
    let release = release;
    let ([poller], arena) = (pollers, Arena::heap(CoreId(0), 8 << 20));
    let mut node =
        Node::new(KernelStreams::new(poller, arena.clone(), SocketOptions::default(), Now::default()), arena);
    let port = SimSegment::new(1, SegmentFaults::default()).attach(SimCard::plain(mac(NODE))).remove(0);
    node.streams.add_port(Now::default(), port, options(NODE));
    let kernel = node.streams.listen(LISTENER, (Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let mut now = Now::default();
    let mut clients_after_turns = |node: &mut Node<KernelStreams>| {
        for _ in 0..1000 {
            now.monotonic = now.monotonic + TURN;
            node.turn_at(now, 64);
        }
        node.opened.len()
    };
    assert_eq!(clients_after_turns(&mut node), 0);
    let _first = std::net::TcpStream::connect(kernel).unwrap();
    assert_eq!(clients_after_turns(&mut node), 0);
    let deadline = std::time::Instant::now() + crate::common::PATIENCE;
    while clients_after_turns(&mut node) == 0 {
        assert!(std::time::Instant::now() < deadline, "somebody waits for a complete poll");
        node.streams.complete_polls();
    }
    release.send(()).unwrap();
    for count in 2..5 {
        let _next = std::net::TcpStream::connect(kernel).unwrap();
        while clients_after_turns(&mut node) < count {
            assert!(std::time::Instant::now() < deadline, "the lookout tells of a client");
        }
    }
}
