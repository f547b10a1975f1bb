//! Streams over a simulated network, repeatable by seed. Bytes arrive late and in pieces of any size, sockets take
//! pieces of any size, and connections break. Only the sockets are simulated. The rest is the production code.
//!
//! A `SimNetwork` lives on one thread with all its nodes. A test holds the other end of a connection as a `SimPeer`.

use crate::stream::Socket;
use crate::stream_table::{MovingStream, Readiness, StreamTable};
use crate::{StreamEvent, StreamId, Streams};
use arena::Arena;
use base::{ListenerId, Monotonic, Now, Random, SlotToken, Slots};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IoSlice, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// How often the network misbehaves. `Some(n)` is a chance of one in `n`, and `None` is never.
#[derive(Clone, Copy, Debug)]
pub struct SimFaults {
    /// A call moves only a part of the bytes.
    pub partial: Option<u64>,
    /// A poll does not see that a connection is ready.
    pub late: Option<u64>,
    /// The connection breaks during a call.
    pub reset: Option<u64>,
    /// Bytes that fit between the node and a peer that does not read.
    pub window: usize,
}

impl SimFaults {
    pub fn none() -> SimFaults {
        SimFaults { partial: None, late: None, reset: None, window: 64 << 10 }
    }

    pub fn some() -> SimFaults {
        SimFaults { partial: Some(2), late: Some(3), reset: None, window: 16 << 10 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Address {
    Tcp(SocketAddr),
    Local(PathBuf),
}

#[derive(Debug, Default)]
struct Connection {
    peer: Option<SocketAddr>,
    to_node: VecDeque<u8>,
    to_peer: VecDeque<u8>,
    peer_finished: bool,
    node_finished: bool,
    peer_gone: bool,
    node_gone: bool,
    broken: bool,
}

impl Connection {
    /// As in the kernel, closing with unread bytes resets the connection, and the peer loses what it has not read.
    fn close_at_node(&mut self) {
        self.node_gone = true;
        if !self.to_node.is_empty() {
            self.broken = true;
            self.to_peer.clear();
        }
    }
}

/// Decides when the network misbehaves.
#[derive(Debug)]
struct FaultInjector {
    random: Random,
    faults: SimFaults,
}

impl FaultInjector {
    fn happens(&mut self, chance: Option<u64>) -> bool {
        chance.is_some_and(|one_in| self.random.chance(1, one_in))
    }

    /// How many of `count` bytes a call moves. At least one.
    fn part_of(&mut self, count: usize) -> usize {
        if count > 1 && self.happens(self.faults.partial) {
            1 + self.random.below(count as u64) as usize
        } else {
            count
        }
    }
}

#[derive(Debug)]
struct Net {
    injector: FaultInjector,
    connections: Slots<Connection>,
    /// Connections that wait to be accepted, by address.
    waiting: BTreeMap<Address, VecDeque<SlotToken>>,
    next_port: u16,
}

impl Net {
    fn connection(&mut self, id: SlotToken) -> &mut Connection {
        self.connections.get_mut(id).expect("a connection stays while one of its ends does")
    }

    /// The node's process has closed its end.
    fn close_at_node(&mut self, id: SlotToken) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.close_at_node();
            self.sweep(id);
        }
    }

    /// Removes a connection that both ends have closed.
    fn sweep(&mut self, id: SlotToken) {
        if self.connections.get(id).is_some_and(|c| c.peer_gone && c.node_gone) {
            self.connections.remove(id);
        }
    }
}

/// The network. A clone is another handle to it.
#[derive(Clone, Debug)]
pub struct SimNetwork(Rc<RefCell<Net>>);

impl SimNetwork {
    pub fn new(random: Random, faults: SimFaults) -> SimNetwork {
        let injector = FaultInjector { random, faults };
        let net = Net { injector, connections: Slots::default(), waiting: BTreeMap::new(), next_port: 40_000 };
        SimNetwork(Rc::new(RefCell::new(net)))
    }

    /// Changes how the network behaves from now on.
    pub fn set_faults(&self, faults: SimFaults) {
        self.0.borrow_mut().injector.faults = faults;
    }

    /// Connects `peer` to a listener. None if there is no listener at the address.
    pub fn connect(&self, to: SocketAddr, peer: SocketAddr) -> Option<SimPeer> {
        self.connect_to(&Address::Tcp(to), Some(peer))
    }

    pub fn connect_local(&self, path: &Path) -> Option<SimPeer> {
        self.connect_to(&Address::Local(path.to_owned()), None)
    }

    /// Kills the processes of all nodes. Their listeners end, and the kernel closes their connections, also those on
    /// their way between cores.
    pub fn kill_nodes(&self) {
        let net = &mut *self.0.borrow_mut();
        net.waiting.clear();
        let ids: Vec<SlotToken> = net.connections.iter().map(|(id, _)| id).collect();
        ids.into_iter().for_each(|id| net.close_at_node(id));
    }

    fn connect_to(&self, to: &Address, peer: Option<SocketAddr>) -> Option<SimPeer> {
        let net = &mut *self.0.borrow_mut();
        let waiting = net.waiting.get_mut(to)?;
        let id = net.connections.insert(Connection { peer, ..Connection::default() });
        waiting.push_back(id);
        Some(SimPeer { network: self.clone(), id })
    }
}

/// The client's end of a connection. Dropping it has the effect of the end of the client's process.
#[derive(Debug)]
pub struct SimPeer {
    network: SimNetwork,
    id: SlotToken,
}

/// What a peer sees of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerState {
    Open,
    /// The node sends no more. The peer can still read earlier bytes.
    Finished,
    Broken,
}

impl SimPeer {
    fn with<R>(&self, act: impl FnOnce(&mut Connection) -> R) -> R {
        act(self.network.0.borrow_mut().connection(self.id))
    }

    pub fn write(&mut self, bytes: &[u8]) {
        self.with(|connection| {
            assert!(!connection.peer_finished, "a peer that finished writes no more");
            if !connection.broken && !connection.node_gone {
                connection.to_node.extend(bytes);
            }
        });
    }

    /// Takes all received bytes.
    pub fn read(&mut self) -> Vec<u8> {
        self.with(|connection| Vec::from(std::mem::take(&mut connection.to_peer)))
    }

    /// Takes at most `count` received bytes, like a slow reader.
    pub fn read_some(&mut self, count: usize) -> Vec<u8> {
        self.with(|connection| {
            let mut some = vec![0; count.min(connection.to_peer.len())];
            connection.to_peer.read_exact(&mut some).expect("as many bytes have come");
            some
        })
    }

    /// Sends no more. The peer can still read.
    pub fn finish(&mut self) {
        self.with(|connection| connection.peer_finished = true);
    }

    pub fn reset(&mut self) {
        self.with(|connection| connection.broken = true);
    }

    pub fn state(&self) -> PeerState {
        self.with(|connection| {
            if connection.broken {
                PeerState::Broken
            } else if connection.node_finished || connection.node_gone {
                PeerState::Finished
            } else {
                PeerState::Open
            }
        })
    }
}

impl Drop for SimPeer {
    fn drop(&mut self) {
        self.with(|connection| {
            connection.peer_gone = true;
            connection.peer_finished = true;
            // As in the kernel, unread bytes reset the connection.
            connection.broken |= !connection.to_peer.is_empty();
        });
        self.network.0.borrow_mut().sweep(self.id);
    }
}

/// The node's end.
#[derive(Debug)]
pub struct SimSocket {
    network: SimNetwork,
    id: SlotToken,
    /// The connection has moved to another core, so dropping this value does not close it.
    moved: bool,
}

impl SimSocket {
    /// Lets a call act on the connection, unless the connection is broken or breaks now.
    fn call<R>(&self, act: impl FnOnce(&mut Connection, &mut FaultInjector) -> io::Result<R>) -> io::Result<R> {
        let net = &mut *self.network.0.borrow_mut();
        let breaks = net.injector.happens(net.injector.faults.reset);
        let connection = net.connections.get_mut(self.id).expect("a connection stays while its node does");
        connection.broken |= breaks;
        if connection.broken { Err(io::ErrorKind::ConnectionReset.into()) } else { act(connection, &mut net.injector) }
    }

    fn readiness(&self) -> Readiness {
        let net = &mut *self.network.0.borrow_mut();
        let late = net.injector.happens(net.injector.faults.late);
        let window = net.injector.faults.window;
        let connection = net.connection(self.id);
        if late && !connection.broken {
            return Readiness::default();
        }
        Readiness {
            readable: !connection.to_node.is_empty() || connection.peer_finished || connection.broken,
            writable: connection.to_peer.len() < window || connection.peer_gone || connection.broken,
            peer_finished: connection.peer_finished,
            over: connection.broken,
        }
    }
}

impl Socket for SimSocket {
    fn receive(&self, into: &mut [u8]) -> io::Result<usize> {
        self.call(|connection, injector| match connection.to_node.len() {
            0 if connection.peer_finished => Ok(0),
            0 => Err(io::ErrorKind::WouldBlock.into()),
            available => {
                let count = injector.part_of(available.min(into.len()));
                connection.to_node.read_exact(&mut into[..count])?;
                Ok(count)
            }
        })
    }

    fn send(&self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.call(|connection, injector| {
            assert!(!connection.node_finished, "nothing is sent after the end");
            if connection.peer_gone {
                connection.broken = true;
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            let room = injector.faults.window.saturating_sub(connection.to_peer.len());
            if room == 0 {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let offered: usize = pieces.iter().map(|piece| piece.len()).sum();
            let count = injector.part_of(offered.min(room));
            let mut left = count;
            for piece in pieces {
                let part = &piece[..left.min(piece.len())];
                connection.to_peer.extend(part);
                left -= part.len();
            }
            Ok(count)
        })
    }

    fn finish_sending(&mut self) {
        self.network.0.borrow_mut().connection(self.id).node_finished = true;
    }
}

impl Drop for SimSocket {
    fn drop(&mut self) {
        if !self.moved {
            self.network.0.borrow_mut().close_at_node(self.id);
        }
    }
}

/// One core's streams in the simulator.
pub struct SimStreams {
    network: SimNetwork,
    table: StreamTable<SimSocket>,
    listeners: BTreeMap<ListenerId, SimListener>,
}

struct SimListener {
    address: Address,
    paused: bool,
}

impl SimStreams {
    pub fn new(network: SimNetwork, arena: Arena, now: Now) -> SimStreams {
        SimStreams { network, table: StreamTable::new(arena, now.monotonic), listeners: BTreeMap::new() }
    }

    fn add_listener(&mut self, listener: ListenerId, address: Address) -> io::Result<()> {
        let waiting = &mut self.network.0.borrow_mut().waiting;
        if self.listeners.contains_key(&listener) || waiting.contains_key(&address) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        waiting.insert(address.clone(), VecDeque::new());
        self.listeners.insert(listener, SimListener { address, paused: false });
        Ok(())
    }

    fn accept(&mut self, budget: usize, events: &mut Vec<StreamEvent>) -> usize {
        let mut done = 0;
        for (listener, SimListener { address, paused }) in &self.listeners {
            while done < budget && !paused {
                let net = &mut *self.network.0.borrow_mut();
                let Some(id) = net.waiting.get_mut(address).and_then(VecDeque::pop_front) else { break };
                let peer = net.connection(id).peer;
                let stream = self.table.open(SimSocket { network: self.network.clone(), id, moved: false });
                done += 1;
                events.push(StreamEvent::Opened { stream, listener: *listener, peer });
            }
        }
        done
    }
}

impl Streams for SimStreams {
    type Socket = SimSocket;
    /// `Send`, so it cannot refer to the network: if it is dropped, the peer waits for ever.
    type Detached = MovingStream<SlotToken>;

    fn table(&self) -> &StreamTable<SimSocket> {
        &self.table
    }

    fn table_mut(&mut self) -> &mut StreamTable<SimSocket> {
        &mut self.table
    }

    fn listen(&mut self, listener: ListenerId, mut address: SocketAddr) -> io::Result<SocketAddr> {
        if address.port() == 0 {
            let mut net = self.network.0.borrow_mut();
            address.set_port(net.next_port);
            net.next_port += 1;
        }
        self.add_listener(listener, Address::Tcp(address))?;
        Ok(address)
    }

    fn listen_local(&mut self, listener: ListenerId, path: &Path) -> io::Result<()> {
        self.add_listener(listener, Address::Local(path.to_owned()))
    }

    fn set_listener_paused(&mut self, listener: ListenerId, paused: bool) {
        if let Some(listener) = self.listeners.get_mut(&listener) {
            listener.paused = paused;
        }
    }

    fn look(&mut self) -> bool {
        let ready: Vec<_> = self.table.sockets().map(|(stream, socket)| (stream, socket.readiness())).collect();
        ready.into_iter().for_each(|(stream, readiness)| self.table.on_ready(stream, readiness));
        let waiting = &self.network.0.borrow().waiting;
        let has_client = |listener: &SimListener| !listener.paused && !waiting[&listener.address].is_empty();
        self.table.has_work() || self.listeners.values().any(has_client)
    }

    fn poll(&mut self, now: Now, budget: usize, events: &mut Vec<StreamEvent>) -> usize {
        self.look();
        let done = self.table.poll(now, budget, true, events);
        done + self.accept(budget - done, events)
    }

    fn flush(&mut self, now: Now) {
        self.table.flush(now);
    }

    fn detach(&mut self, stream: StreamId) -> Option<MovingStream<SlotToken>> {
        let MovingStream { mut socket, unsent, paused, essential } = self.table.detach(stream)?;
        socket.moved = true;
        Some(MovingStream { socket: socket.id, unsent, paused, essential })
    }

    fn attach(&mut self, detached: MovingStream<SlotToken>) -> Option<StreamId> {
        let MovingStream { socket: id, unsent, paused, essential } = detached;
        let socket = SimSocket { network: self.network.clone(), id, moved: false };
        Some(self.table.attach(MovingStream { socket, unsent, paused, essential }))
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.table.next_deadline()
    }
}
