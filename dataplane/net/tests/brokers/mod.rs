//! Connections between brokers through ports, on a simulated switch.

mod catching_up;
mod connecting;
mod losses;
mod tunnels;

use crate::common::LISTENER;
use arena::{Arena, BufferRef};
use base::{CongestionControl, CoreId, Monotonic, Now, Random, SortedMap, WallMillis};
use packet::Mac;
use pollux_net::sim::{SimFaults, SimNetwork, SimStreams};
use pollux_net::{CloseReason, StreamEvent, StreamId, Streams};
use port::{SegmentFaults, SimCard, SimSegment};
use std::net::SocketAddr;
use std::time::Duration;
use tcp::{PeerOptions, PortTransfers, StackCounts, StackOptions};

const TURN: Duration = Duration::from_micros(5);
const ONE_WAY: Duration = Duration::from_micros(10);
const BYTES_PER_SECOND: u64 = 12_500_000_000;
const SEND_BUDGET: usize = 1 << 20;

fn address(host: usize) -> SocketAddr {
    format!("10.0.0.{}:9092", host + 1).parse().unwrap()
}

fn mac(host: usize) -> Mac {
    Mac([2, 0, 0, 0, 0, host as u8])
}

fn with_loss(loss: f64) -> SegmentFaults {
    SegmentFaults { loss, delay: ONE_WAY, ..SegmentFaults::default() }
}

/// One core. It answers each request of four bytes with as many bytes as that says.
struct Core {
    streams: SimStreams,
    host: SimNetwork,
    /// Whether it takes its clients for brokers.
    serves_brokers: bool,
    /// Operations of one poll.
    budget: usize,
    clients: Vec<(StreamId, SocketAddr)>,
    requests: SortedMap<StreamId, Vec<u8>>,
    /// Bytes that each outgoing stream still expects.
    expected: SortedMap<StreamId, usize>,
    closed: SortedMap<StreamId, CloseReason>,
}

impl Core {
    fn connect(&mut self, to: SocketAddr) -> StreamId {
        self.streams.connect(to, None).unwrap()
    }

    fn ask(&mut self, stream: StreamId, bytes: usize) {
        self.streams.send_copied(stream, &(bytes as u32).to_be_bytes());
        *self.expected.entry(stream).or_default() += bytes;
    }

    fn has_all(&self) -> bool {
        self.expected.values().all(|left| *left == 0)
    }

    fn counts(&mut self) -> StackCounts {
        self.streams.ports().statuses().next().unwrap().tcp
    }

    fn turn(&mut self, now: Now, room: &mut [u8]) {
        let mut events = Vec::new();
        self.streams.poll(now, self.budget, &mut events);
        for event in events {
            match event {
                StreamEvent::Opened { stream, listener, peer } => {
                    assert_eq!(listener, LISTENER);
                    self.clients.push((stream, peer.unwrap()));
                    if self.serves_brokers {
                        self.streams.set_essential(stream);
                    }
                }
                StreamEvent::Received { stream, bytes } => self.answer(stream, &bytes),
                StreamEvent::Readable { stream } => {
                    *self.expected.entry(stream).or_default() -= self.streams.receive(stream, room);
                }
                StreamEvent::Closed { stream, reason } => assert!(self.closed.insert(stream, reason).is_none()),
                _ => {}
            }
        }
        self.streams.flush(now);
    }

    fn answer(&mut self, stream: StreamId, bytes: &[u8]) {
        let pending = self.requests.entry(stream).or_default();
        pending.extend(bytes);
        let (requests, rest) = pending.as_chunks();
        for len in requests.iter().map(|len| u32::from_be_bytes(*len)).filter(|len| *len > 0) {
            self.streams.send(stream, BufferRef::from_vec(vec![7; len as usize]));
        }
        *pending = rest.to_vec();
    }
}

struct Rack {
    segment: SimSegment,
    mtu: u16,
    /// The cores of each host.
    hosts: Vec<Vec<Core>>,
    now: Monotonic,
    room: Vec<u8>,
}

impl Rack {
    /// `cores` has the number of cores of each host.
    fn new(cores: &[usize], mtu: u16) -> Rack {
        let segment = SimSegment::new(1, with_loss(0.0));
        let mut rack = Rack { segment, mtu, hosts: Vec::new(), now: Monotonic::ZERO, room: vec![0; 512 << 10] };
        rack.hosts = Vec::from_iter(cores.iter().enumerate().map(|(host, cores)| rack.start(host, *cores, true)));
        // The ports claim their addresses meanwhile.
        for _ in 0..150 {
            rack.now = rack.now + Duration::from_millis(1);
            rack.turn();
        }
        rack
    }

    fn start(&self, host: usize, cores: usize, shares_window: bool) -> Vec<Core> {
        let bytes_per_second = Some(BYTES_PER_SECOND);
        let card =
            SimCard { mtu: self.mtu, queues: cores, has_rss: true, bytes_per_second, ..SimCard::plain(mac(host)) };
        let shared = PortTransfers::default();
        let now = Now { monotonic: self.now, wall: WallMillis(0) };
        let start = |(core, port)| {
            let network = SimNetwork::new(Random::from_seed(1), SimFaults::none());
            let mut streams = SimStreams::new(network.clone(), Arena::heap(CoreId(0), 4 << 20), now);
            let id = streams.add_port(now, port, self.options(host, core));
            streams.listen_on_port(LISTENER, id, "[::]:9092".parse().unwrap()).unwrap();
            let transfers = if shares_window { shared.clone() } else { PortTransfers::default() };
            let options = PeerOptions { receive_buffer: 6 << 20, send_buffer: 4 << 20, transfers };
            streams.ports().reach_brokers_through(id, options);
            Core {
                streams,
                host: network,
                serves_brokers: true,
                budget: 64,
                clients: Vec::new(),
                requests: SortedMap::new(),
                expected: SortedMap::new(),
                closed: SortedMap::new(),
            }
        };
        self.segment.attach(card).into_iter().enumerate().map(start).collect()
    }

    fn options(&self, host: usize, core: usize) -> StackOptions {
        let addresses = [format!("10.0.0.{}/24", host + 1), format!("fd00::{}/64", host + 1)];
        StackOptions {
            mac: mac(host),
            mtu: self.mtu,
            offloads: Default::default(),
            vlan: None,
            addresses: addresses.iter().map(|network| network.parse().unwrap()).collect(),
            gateways: Vec::new(),
            allowed: None,
            speaks_for_port: core == 0,
            secret: (((host as u128) << 8) + core as u128).to_be_bytes(),
            congestion_control: CongestionControl::Cubic,
            backlog: 64,
            receive_buffer: 200_000,
            send_buffer: 4 << 20,
            receive_budget: 2 << 20,
            send_budget: SEND_BUDGET,
        }
    }

    /// The first core of a host.
    fn core(&mut self, host: usize) -> &mut Core {
        &mut self.hosts[host][0]
    }

    fn turn(&mut self) {
        self.now = self.now + TURN;
        let now = Now { monotonic: self.now, wall: WallMillis(0) };
        self.hosts.iter_mut().flatten().for_each(|core| core.turn(now, &mut self.room));
    }

    /// Returns how long it has taken.
    fn until(&mut self, what: &str, mut condition: impl FnMut(&mut Rack) -> bool) -> Duration {
        let began = self.now;
        while !condition(self) {
            assert!(self.now.since(began) < Duration::from_secs(2), "timed out waiting for: {what}");
            self.turn();
        }
        self.now.since(began)
    }

    /// The first core of host 0 asks for a response. Returns how long that has taken.
    fn fetch(&mut self, stream: StreamId, bytes: usize) -> Duration {
        self.core(0).ask(stream, bytes);
        self.until("the response", |rack| rack.core(0).expected[&stream] == 0)
    }
}
