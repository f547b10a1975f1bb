//! A simulated Ethernet segment with two cards. The node has one, with a queue and a TCP stack for each core. The
//! clients share the other, and a stack of their own.

use crate::node_card::{CoreQueue, NodeCard};
use arena::Arena;
use base::{CongestionControl, CoreId, Monotonic, Random, SortedMap};
use net::sim::PeerState;
use packet::{EthernetFrame, EthernetPayload, Flow, Mac, Offloads, TcpSegment};
use port::{Port, SegmentFaults, SimCard, SimSegment};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;
use tcp::{ConnectionId, Stack, StackEvent, StackOptions};

const MIB: usize = 1 << 20;
/// The last bytes of the addresses.
const CLIENTS: u8 = 1;
const NODE: u8 = 2;
const NO_BURST: &[Vec<u8>] = &[];

/// What a seed decides about the two cards and their stacks.
#[derive(Clone, Copy, Debug)]
pub struct PortScenario {
    is_ipv6: bool,
    mtu: u16,
    offloads: Offloads,
    has_rss: bool,
    release_delay: Duration,
    congestion_control: CongestionControl,
    clients_window: usize,
    send_budget: usize,
}

impl PortScenario {
    /// A card that computes checksums and tells its hash, and cuts no segments.
    pub const PLAIN: PortScenario = PortScenario {
        is_ipv6: false,
        mtu: 1500,
        offloads: Offloads { checksum: true, segmentation: false },
        has_rss: true,
        release_delay: Duration::ZERO,
        congestion_control: CongestionControl::Cubic,
        clients_window: MIB,
        send_budget: 8 * MIB,
    };

    pub fn some(random: &mut Random) -> PortScenario {
        let offloads = random.below(4);
        PortScenario {
            is_ipv6: random.chance(1, 3),
            mtu: if random.chance(1, 2) { 9000 } else { 1500 },
            offloads: Offloads { checksum: offloads > 0, segmentation: offloads > 1 },
            has_rss: random.chance(1, 2),
            release_delay: Duration::from_micros(random.below(2) * 200),
            congestion_control: if random.chance(1, 2) { CongestionControl::Cubic } else { CongestionControl::NewReno },
            clients_window: 1 << (15 + random.below(5)),
            send_budget: 1 << (17 + random.below(6)),
        }
    }

    fn address(&self, host: u8) -> IpAddr {
        if self.is_ipv6 { [0xfd00, 0, 0, 0, 0, 0, 0, host.into()].into() } else { [10, 0, 0, host].into() }
    }

    pub fn card(&self, mac: Mac, queues: usize) -> SimCard {
        let PortScenario { mtu, offloads, has_rss, release_delay, .. } = *self;
        SimCard { mtu, offloads, has_rss, release_delay, queues, ..SimCard::plain(mac) }
    }

    fn network(&self, host: u8) -> String {
        format!("{}/24", self.address(host))
    }

    /// `network` is the address with the length of its prefix.
    pub fn node_options(&self, mac: Mac, network: &str, random: &mut Random) -> StackOptions {
        let mut secret = [0; 16];
        random.fill(&mut secret);
        StackOptions {
            mac,
            mtu: self.mtu,
            offloads: self.offloads,
            vlan: None,
            addresses: vec![network.parse().expect("it is a network")],
            gateways: Vec::new(),
            allowed: None,
            speaks_for_port: true,
            secret,
            congestion_control: self.congestion_control,
            backlog: 128,
            receive_buffer: MIB,
            send_buffer: MIB,
            receive_budget: 32 * MIB,
            send_budget: self.send_budget,
        }
    }

    pub fn client_options(&self, mac: Mac, network: &str, random: &mut Random) -> StackOptions {
        let options = self.node_options(mac, network, random);
        StackOptions { receive_buffer: self.clients_window, send_budget: 32 * MIB, ..options }
    }
}

fn mac(host: u8) -> Mac {
    Mac([2, 0, 0, 0, 0, host])
}

pub fn some_faults(random: &mut Random) -> SegmentFaults {
    let mut rate = || [0.0, 0.001, 0.02][random.below(3) as usize];
    SegmentFaults {
        loss: rate(),
        duplication: rate(),
        corruption: rate() / 2.0,
        reordering: 2.0 * rate(),
        wrong_queue: 5.0 * rate(),
        reordering_delay: Duration::from_micros(random.below(3000)),
        delay: Duration::from_micros(random.below(200)),
    }
}

/// The TCP segment of a frame, and the address of its sender.
pub fn segment_in(frame: &[u8]) -> Option<(IpAddr, TcpSegment<'_>)> {
    let EthernetPayload::Ip(packet) = EthernetFrame::decode(frame)?.payload else { return None };
    Some((packet.source, TcpSegment::decode(&packet)?))
}

/// What the runs over a port have done.
#[derive(Clone, Copy, Debug, Default)]
pub struct PortEvents {
    frames_lost: u64,
    retransmissions: u64,
    /// Resets of connections that an earlier process of the node had accepted.
    resets_after_restart: u64,
    starts_with_several_cores: u64,
}

impl PortEvents {
    /// All counts by name.
    pub fn list(&self) -> [(&'static str, u64); 4] {
        [
            ("frames lost", self.frames_lost),
            ("segments that clients sent again", self.retransmissions),
            ("resets from a restarted node", self.resets_after_restart),
            ("starts with several queues", self.starts_with_several_cores),
        ]
    }
}

struct HostState {
    port: Box<dyn Port>,
    stack: Stack,
    /// What clients have written and the stack has not taken, by the index of the connection.
    unsent: SortedMap<usize, (ConnectionId, VecDeque<u8>)>,
    /// Whether a connection may have something to read, by its index.
    is_readable: SortedMap<usize, bool>,
    node_starts: u64,
    events: PortEvents,
}

/// A host of clients, with one card and one stack. A clone is another handle to it.
#[derive(Clone)]
pub struct ClientHost(Rc<RefCell<HostState>>);

impl ClientHost {
    pub fn new(now: Monotonic, segment: &SimSegment, card: SimCard, options: StackOptions) -> ClientHost {
        ClientHost(Rc::new(RefCell::new(HostState {
            stack: Stack::new(options, Arena::heap(CoreId(0), 64 * MIB), now),
            port: segment.attach(card).remove(0),
            unsent: SortedMap::new(),
            is_readable: SortedMap::new(),
            node_starts: 0,
            events: PortEvents::default(),
        })))
    }

    /// None if the source port is in use.
    pub fn connect(&self, now: Monotonic, flow: Flow) -> Option<PortPeer> {
        let mut host = self.0.borrow_mut();
        let id = host.stack.connect(now, flow)?;
        Some(PortPeer { host: Rc::clone(&self.0), id, state: PeerState::Open, node_starts: host.node_starts })
    }

    /// Returns the number of frames that it has received.
    pub fn turn(&self, now: Monotonic) -> usize {
        let HostState { port, stack, unsent, is_readable, .. } = &mut *self.0.borrow_mut();
        let frames = port.receive(now, usize::MAX);
        stack.on_burst(now, &**port);
        stack.end_burst(&**port);
        port.release();
        stack.on_time(now);
        while let Some(event) = stack.next_event() {
            let StackEvent::News(id, news) = event else { panic!("the clients' address is theirs alone: {event:?}") };
            *is_readable.entry(id.index()).or_default() |= news.readable;
        }
        unsent.retain(|_, (id, bytes)| {
            let room = stack.send_room(*id, bytes.len()).unwrap_or(0);
            stack.send_copied(*id, &bytes.make_contiguous()[..room]);
            bytes.drain(..room);
            !bytes.is_empty()
        });
        stack.transmit(now, &mut **port);
        port.flush(now);
        frames
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        let host = self.0.borrow();
        host.port.next_deadline().into_iter().chain(host.stack.next_deadline()).min()
    }
}

/// A clone is another handle to the same network.
#[derive(Clone)]
pub struct PortNetwork {
    scenario: PortScenario,
    segment: SimSegment,
    host: ClientHost,
}

impl PortNetwork {
    pub fn new(now: Monotonic, scenario: PortScenario, random: &mut Random) -> PortNetwork {
        let segment = SimSegment::new(random.next_u64(), SegmentFaults::default());
        let options = scenario.client_options(mac(CLIENTS), &scenario.network(CLIENTS), random);
        let host = ClientHost::new(now, &segment, scenario.card(mac(CLIENTS), 1), options);
        PortNetwork { scenario, segment, host }
    }

    fn node_address(&self) -> SocketAddr {
        SocketAddr::new(self.scenario.address(NODE), 9092)
    }

    pub fn change_faults(&self, random: &mut Random) {
        self.segment.set_faults(some_faults(random));
    }

    pub fn end_faults(&self) {
        self.segment.set_faults(SegmentFaults::default());
    }

    /// None if the source port is in use.
    pub fn connect(&self, now: Monotonic, source_port: u16) -> Option<PortPeer> {
        let local = SocketAddr::new(self.scenario.address(CLIENTS), source_port);
        self.host.connect(now, Flow { local, remote: self.node_address() })
    }

    /// A turn of the clients' host. Returns the number of frames that it has received.
    pub fn turn(&self, now: Monotonic) -> usize {
        self.host.turn(now)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.host.next_deadline()
    }

    pub fn events(&self) -> PortEvents {
        let (host, frames_lost) = (self.host.0.borrow(), self.segment.counts().lost);
        PortEvents { frames_lost, retransmissions: host.stack.counts().retransmissions, ..host.events }
    }
}

impl NodeCard for PortNetwork {
    fn attach(&self, cores: usize, random: &mut Random) -> Vec<CoreQueue> {
        let mut host = self.host.0.borrow_mut();
        host.node_starts += 1;
        host.events.starts_with_several_cores += u64::from(cores > 1);
        let options = self.scenario.node_options(mac(NODE), &self.scenario.network(NODE), random);
        let queue = |port| CoreQueue { port, options: options.clone(), address: self.node_address(), peers: None };
        self.segment.attach(self.scenario.card(mac(NODE), cores)).into_iter().map(queue).collect()
    }
}

/// A client's end of a TCP connection.
pub struct PortPeer {
    host: Rc<RefCell<HostState>>,
    id: ConnectionId,
    state: PeerState,
    /// How often the node had started when the connection began.
    node_starts: u64,
}

impl PortPeer {
    pub fn write(&mut self, bytes: &[u8]) {
        let mut host = self.host.borrow_mut();
        host.unsent.entry(self.id.index()).or_insert_with(|| (self.id, VecDeque::new())).1.extend(bytes);
    }

    /// Takes at most `count` received bytes.
    pub fn read(&mut self, count: usize) -> Vec<u8> {
        let host = &mut *self.host.borrow_mut();
        let mut bytes = Vec::new();
        let Some(is_readable) = host.is_readable.get_mut(&self.id.index()) else { return bytes };
        while *is_readable && bytes.len() < count && self.state == PeerState::Open {
            let mut space = [0; 16 << 10];
            let len = space.len().min(count - bytes.len());
            match host.stack.receive(self.id, NO_BURST, &mut space[..len]).map_err(|error| error.kind()) {
                Ok(0) => self.state = PeerState::Finished,
                Ok(len) => bytes.extend_from_slice(&space[..len]),
                Err(ErrorKind::WouldBlock) => *is_readable = false,
                Err(error) => {
                    self.state = PeerState::Broken;
                    let has_restarted = host.node_starts > self.node_starts;
                    host.events.resets_after_restart += u64::from(has_restarted && error == ErrorKind::ConnectionReset);
                }
            }
        }
        bytes
    }

    pub fn reset(self) {
        self.host.borrow_mut().stack.abort(self.id);
    }

    /// What the last read has found.
    pub fn state(&self) -> PeerState {
        self.state
    }
}

impl Drop for PortPeer {
    fn drop(&mut self) {
        let mut host = self.host.borrow_mut();
        host.unsent.remove(&self.id.index());
        host.is_readable.remove(&self.id.index());
        host.stack.close(self.id);
    }
}
