//! A simulated Ethernet segment with two cards. The node has one, with a queue and a TCP stack for each core. The
//! clients share the other, and a stack of their own.

use arena::Arena;
use base::{CongestionControl, CoreId, Monotonic, Random};
use net::sim::PeerState;
use packet::{Flow, Mac, Offloads};
use port::{Port, SegmentFaults, SimCard, SimSegment};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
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

    fn card(&self, host: u8, queues: usize) -> SimCard {
        let PortScenario { mtu, offloads, has_rss, release_delay, .. } = *self;
        SimCard { mtu, offloads, has_rss, release_delay, queues, ..SimCard::plain(Mac([2, 0, 0, 0, 0, host])) }
    }

    fn options(&self, host: u8, random: &mut Random) -> StackOptions {
        let mut secret = [0; 16];
        random.fill(&mut secret);
        StackOptions {
            mac: self.card(host, 1).mac,
            mtu: self.mtu,
            offloads: self.offloads,
            vlan: None,
            addresses: vec![format!("{}/24", self.address(host)).parse().expect("it is a network")],
            gateways: Vec::new(),
            allowed: None,
            speaks_for_port: true,
            secret,
            congestion_control: self.congestion_control,
            backlog: 128,
            receive_buffer: if host == NODE { MIB } else { self.clients_window },
            send_buffer: MIB,
            receive_budget: 32 * MIB,
            send_budget: if host == NODE { self.send_budget } else { 32 * MIB },
        }
    }
}

fn some_faults(random: &mut Random) -> SegmentFaults {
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

/// The clients' host.
struct ClientHost {
    port: Box<dyn Port>,
    stack: Stack,
    /// What clients have written and the stack has not taken, by the index of the connection.
    unsent: BTreeMap<usize, (ConnectionId, VecDeque<u8>)>,
    /// Whether a connection may have something to read, by its index.
    is_readable: BTreeMap<usize, bool>,
    node_starts: u64,
    events: PortEvents,
}

/// A clone is another handle to the same network.
#[derive(Clone)]
pub struct PortNetwork {
    scenario: PortScenario,
    segment: SimSegment,
    host: Rc<RefCell<ClientHost>>,
}

impl PortNetwork {
    pub fn new(now: Monotonic, scenario: PortScenario, random: &mut Random) -> PortNetwork {
        let segment = SimSegment::new(random.next_u64(), SegmentFaults::default());
        let stack = Stack::new(scenario.options(CLIENTS, random), Arena::heap(CoreId(0), 64 * MIB), now);
        let port = segment.attach(scenario.card(CLIENTS, 1)).remove(0);
        let (unsent, is_readable, events) = Default::default();
        let host = ClientHost { port, stack, unsent, is_readable, node_starts: 0, events };
        PortNetwork { scenario, segment, host: Rc::new(RefCell::new(host)) }
    }

    pub fn node_address(&self) -> SocketAddr {
        SocketAddr::new(self.scenario.address(NODE), 9092)
    }

    /// The port and the options of the stack for each core of a new process.
    pub fn attach_node(
        &self,
        cores: usize,
        receive_budget: usize,
        random: &mut Random,
    ) -> Vec<(Box<dyn Port>, StackOptions)> {
        let mut host = self.host.borrow_mut();
        host.node_starts += 1;
        host.events.starts_with_several_cores += u64::from(cores > 1);
        let options = StackOptions { receive_budget, ..self.scenario.options(NODE, random) };
        let ports = self.segment.attach(self.scenario.card(NODE, cores)).into_iter().enumerate();
        ports.map(|(core, port)| (port, StackOptions { speaks_for_port: core == 0, ..options.clone() })).collect()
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
        let mut host = self.host.borrow_mut();
        let id = host.stack.connect(now, Flow { local, remote: self.node_address() })?;
        Some(PortPeer { host: Rc::clone(&self.host), id, state: PeerState::Open, node_starts: host.node_starts })
    }

    /// A turn of the clients' host. Returns the number of frames that it has received.
    pub fn turn(&self, now: Monotonic) -> usize {
        let ClientHost { port, stack, unsent, is_readable, .. } = &mut *self.host.borrow_mut();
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
        let host = self.host.borrow();
        host.port.next_deadline().into_iter().chain(host.stack.next_deadline()).min()
    }

    pub fn events(&self) -> PortEvents {
        let (host, frames_lost) = (self.host.borrow(), self.segment.counts().lost);
        PortEvents { frames_lost, retransmissions: host.stack.counts().retransmissions, ..host.events }
    }
}

/// A client's end of a TCP connection.
pub struct PortPeer {
    host: Rc<RefCell<ClientHost>>,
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
