//! A stack on a simulated card, with its applications.

use super::stream::{CALL_MAX, Direction, Stream};
use arena::Arena;
use base::{CongestionControl, CoreId, Monotonic, Random, SortedMap, SortedSet};
use packet::{Flow, Mac};
use pollux_tcp::{Stack, StackCounts, StackEvent, StackOptions};
use port::{Port, SimCard, SimSegment};
use std::net::{IpAddr, SocketAddr};

pub const MIB: usize = 1 << 20;
const BURST: usize = 32;

pub fn address(host: u8, is_ipv6: bool) -> IpAddr {
    if is_ipv6 { [0xfd00, 0, 0, 0, 0, 0, 0, host.into()].into() } else { [10, 0, 0, host].into() }
}

/// The card and the stack of a host.
#[derive(Clone, Debug)]
pub struct Equipment {
    pub card: SimCard,
    pub options: StackOptions,
}

impl Equipment {
    /// The stack gets the MTU and the offloads from the card.
    pub fn plain(host: u8) -> Equipment {
        let card = SimCard::plain(Mac([2, 0, 0, 0, 0, host]));
        let network = |is_ipv6, prefix| format!("{}/{prefix}", address(host, is_ipv6)).parse().unwrap();
        let options = StackOptions {
            mac: card.mac,
            mtu: card.mtu,
            offloads: card.offloads,
            vlan: None,
            addresses: vec![network(false, 8), network(true, 64)],
            gateways: Vec::new(),
            allowed: None,
            speaks_for_port: true,
            secret: [host; 16],
            congestion_control: CongestionControl::Cubic,
            backlog: 128,
            receive_buffer: MIB,
            send_buffer: MIB,
            receive_budget: 4 * MIB,
            send_budget: 4 * MIB,
        };
        Equipment { card, options }
    }
}

pub struct Host {
    stack: Stack,
    port: Box<dyn Port>,
    options: StackOptions,
    receive_memory: Arena,
    send_memory: Arena,
    space: Vec<u8>,
    random: Random,
    listener: Option<SocketAddr>,
    /// What the listener's next connections send and receive, by the client's port.
    expected: SortedMap<u16, (Direction, Direction)>,
    /// By the index of their connection.
    streams: SortedMap<usize, Stream>,
    due: SortedSet<(Monotonic, usize)>,
}

impl Host {
    pub fn new(now: Monotonic, segment: &SimSegment, Equipment { card, options }: Equipment, seed: u64) -> Host {
        let options = StackOptions { mtu: card.mtu, offloads: card.offloads, ..options };
        let receive_memory = Arena::heap(CoreId(0), 2 * options.receive_budget);
        Host {
            stack: Stack::new(options.clone(), receive_memory.clone(), now),
            port: segment.attach(card).remove(0),
            options,
            receive_memory,
            send_memory: Arena::heap(CoreId(0), 256 * MIB),
            space: vec![0; CALL_MAX],
            random: Random::from_seed(seed),
            listener: None,
            expected: SortedMap::new(),
            streams: SortedMap::new(),
            due: SortedSet::new(),
        }
    }

    pub fn listen(&mut self, address: SocketAddr) {
        self.stack.listen(address).unwrap();
        self.listener = Some(address);
    }

    pub fn expect(&mut self, client_port: u16, outgoing: Direction, incoming: Direction) {
        self.expected.insert(client_port, (outgoing, incoming));
    }

    pub fn connect(&mut self, now: Monotonic, flow: Flow, outgoing: Direction, incoming: Direction) {
        let id = self.stack.connect(now, flow).unwrap();
        self.streams.insert(id.index(), Stream::new(id, outgoing, incoming, false));
    }

    /// Returns how many streams had something to do.
    pub fn turn(&mut self, now: Monotonic) -> usize {
        self.port.receive(now, BURST);
        self.stack.on_burst(now, &*self.port);
        self.stack.on_time(now);
        let ready = self.ready_streams(now);
        for index in &ready {
            let stream = self.streams.get_mut(index).unwrap();
            stream.read(now, &mut self.stack, &*self.port, &mut self.space, &mut self.random);
        }
        self.stack.end_burst(&*self.port);
        self.port.release();
        for index in &ready {
            let stream = self.streams.get_mut(index).unwrap();
            stream.write(now, &mut self.stack, &self.send_memory, &mut self.random);
            self.due.extend(stream.deadline().map(|at| (at, *index)));
            if stream.close_if_done(&mut self.stack) {
                self.streams.remove(index);
            }
        }
        self.stack.transmit(now, &mut *self.port);
        self.port.flush(now);
        self.stack.set_held_by_port(self.port.held_bytes());
        self.check_budgets();
        ready.len()
    }

    fn ready_streams(&mut self, now: Monotonic) -> SortedSet<usize> {
        let mut ready = SortedSet::new();
        while let Some((id, flow)) = self.listener.and_then(|address| self.stack.accept(address)) {
            let (outgoing, incoming) = self.expected.remove(&flow.remote.port()).expect("a client connects once");
            self.streams.insert(id.index(), Stream::new(id, outgoing, incoming, true));
            ready.insert(id.index());
        }
        while let Some(event) = self.stack.next_event() {
            let StackEvent::News(id, news) = event else { panic!("{event:?}") };
            self.streams.get_mut(&id.index()).expect("only open connections have news").on_news(news);
            ready.insert(id.index());
        }
        while let Some((_, index)) = self.due.first().copied().filter(|(at, _)| *at <= now) {
            self.due.pop_first();
            ready.extend(self.streams.contains_key(&index).then_some(index));
        }
        ready
    }

    fn check_budgets(&self) {
        let (counts, options) = (self.stack.counts(), &self.options);
        assert!(self.receive_memory.used_bytes() <= options.receive_budget, "{counts:?}");
        // Each connection may always have four segments in flight.
        let most = options.send_budget + counts.connections as usize * 4 * usize::from(options.mtu);
        assert!(counts.unacknowledged_bytes as usize - self.port.held_bytes() <= most, "{counts:?}");
    }

    pub fn deadline(&self) -> Option<Monotonic> {
        let streams = self.due.first().map(|(at, _)| *at);
        [self.stack.next_deadline(), self.port.next_deadline(), streams].into_iter().flatten().min()
    }

    /// Streams that have not ended, or not begun.
    pub fn unfinished(&self) -> usize {
        self.streams.len() + self.expected.len()
    }

    pub fn counts(&self) -> StackCounts {
        self.stack.counts()
    }

    pub fn describe(&self) -> String {
        let connections: Vec<_> = self.stack.connections(0).take(3).collect();
        format!("{:?}\n{connections:?}\n{:?}", self.counts(), self.streams.values().take(3).collect::<Vec<_>>())
    }

    pub fn assert_holds_nothing(&self) {
        let counts = self.counts();
        let memory = [&self.receive_memory, &self.send_memory].map(|memory| memory.used_bytes());
        let held = (counts.connections, counts.unacknowledged_bytes, counts.waiting_bytes, memory);
        assert_eq!(held, (0, 0, 0, [0, 0]), "{}", self.describe());
    }
}
