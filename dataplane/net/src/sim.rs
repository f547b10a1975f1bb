//! Streams over a simulated network, repeatable by seed. Bytes arrive late and in pieces of any size, sockets take
//! pieces of any size, and connections break. Only the sockets are simulated. The rest is the production code.
//!
//! A `SimNetwork` lives on one thread with all its nodes. A test holds the other end of a connection as a `SimPeer`.
//! That includes the connections that a node opens, so the test decides where they lead and how long their bytes take.

use crate::StreamId;
use crate::host::{Accepted, Host};
use crate::net::Net;
use crate::readiness::Readiness;
use crate::send_queue::SendQueue;
use crate::socket::Socket;
use arena::Arena;
use base::{ListenerId, Monotonic, Now, Random, SlotToken, Slots, SortedMap};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, Read};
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
struct NetworkState {
    injector: FaultInjector,
    connections: Slots<Connection>,
    /// Connections that wait to be accepted, by address. Each core that listens there has a queue.
    waiting: SortedMap<Address, Vec<VecDeque<SlotToken>>>,
    /// Connections that a node has opened, until the test takes their other ends.
    dialed: VecDeque<(SocketAddr, SlotToken)>,
    /// The same for the Unix sockets on which the test listens.
    dialed_local: SortedMap<PathBuf, VecDeque<SlotToken>>,
    has_node_acted: bool,
    /// Whether a connection can leave the core that has accepted it.
    movable: bool,
    next_port: u16,
}

impl NetworkState {
    fn connection(&mut self, id: SlotToken) -> &mut Connection {
        self.connections.get_mut(id).expect("a connection stays while one of its ends does")
    }

    /// The node's process has closed its end.
    fn close_at_node(&mut self, id: SlotToken) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.close_at_node();
            self.has_node_acted = true;
            self.sweep(id);
        }
    }

    /// None if the node has closed its end.
    fn readiness(&mut self, id: SlotToken) -> Option<Readiness> {
        let connection = self.connections.get(id).filter(|connection| !connection.node_gone)?;
        if self.injector.happens(self.injector.faults.late) && !connection.broken {
            return Some(Readiness::default());
        }
        let has_room = connection.to_peer.len() < self.injector.faults.window;
        Some(Readiness {
            readable: !connection.to_node.is_empty() || connection.peer_finished || connection.broken,
            writable: has_room || connection.peer_gone || connection.broken,
            peer_finished: connection.peer_finished,
            over: connection.broken,
        })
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
pub struct SimNetwork(Rc<RefCell<NetworkState>>);

impl SimNetwork {
    pub fn new(random: Random, faults: SimFaults) -> SimNetwork {
        let injector = FaultInjector { random, faults };
        let (connections, waiting) = (Slots::default(), SortedMap::new());
        let net = NetworkState {
            injector,
            connections,
            waiting,
            dialed: VecDeque::new(),
            dialed_local: SortedMap::new(),
            has_node_acted: false,
            movable: true,
            next_port: 40_000,
        };
        SimNetwork(Rc::new(RefCell::new(net)))
    }

    /// Changes how the network behaves from now on.
    pub fn set_faults(&self, faults: SimFaults) {
        self.0.borrow_mut().injector.faults = faults;
    }

    /// Keeps every connection on the core that accepts it, as a network card does. Call it before clients connect.
    pub fn forbid_moves(&self) {
        self.0.borrow_mut().movable = false;
    }

    /// Connects `peer` to a listener. None if there is no listener at the address.
    pub fn connect(&self, to: SocketAddr, peer: SocketAddr) -> Option<SimPeer> {
        self.connect_to(&Address::Tcp(to), Some(peer))
    }

    pub fn connect_local(&self, path: &Path) -> Option<SimPeer> {
        self.connect_to(&Address::Local(path.to_owned()), None)
    }

    /// The other end of the next connection that a node has opened, and the address that the node wants to reach.
    /// `SimPeer::reset` refuses the connection.
    pub fn take_dialed(&self) -> Option<(SocketAddr, SimPeer)> {
        let (address, id) = self.0.borrow_mut().dialed.pop_front()?;
        Some((address, SimPeer { network: self.clone(), id }))
    }

    /// The other end of the next connection that a node has opened to this Unix socket. Before the first call, nobody
    /// listens there. `SimPeer::reset` refuses the connection.
    pub fn accept_local(&self, path: &Path) -> Option<SimPeer> {
        let id = self.0.borrow_mut().dialed_local.entry(path.to_owned()).or_default().pop_front()?;
        Some(SimPeer { network: self.clone(), id })
    }

    /// Returns whether a node may have sent bytes or ended a connection since the last call.
    pub fn take_node_activity(&self) -> bool {
        std::mem::take(&mut self.0.borrow_mut().has_node_acted)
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
        let queues = net.waiting.get_mut(to)?;
        let queue = if queues.len() > 1 { net.injector.random.below(queues.len() as u64) as usize } else { 0 };
        let id = net.connections.insert(Connection { peer, ..Connection::default() });
        queues[queue].push_back(id);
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
        net.has_node_acted |= breaks;
        if connection.broken { Err(io::ErrorKind::ConnectionReset.into()) } else { act(connection, &mut net.injector) }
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

    fn send(&self, queue: &SendQueue) -> io::Result<usize> {
        self.network.0.borrow_mut().has_node_acted = true;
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
            queue.send_with(|pieces| {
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
        })
    }

    fn send_bytes(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut queue = SendQueue::default();
        queue.push_copy(bytes);
        self.send(&queue)
    }

    fn finish_sending(&mut self) {
        let net = &mut *self.network.0.borrow_mut();
        net.connection(self.id).node_finished = true;
        net.has_node_acted = true;
    }

    fn reset(&mut self) {
        self.network.0.borrow_mut().connection(self.id).broken = true;
    }

    fn is_movable(&self) -> bool {
        self.network.0.borrow().movable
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
pub type SimStreams = Net<SimHost>;

pub struct SimHost {
    network: SimNetwork,
    listeners: SortedMap<ListenerId, SimListener>,
    /// The connections of this core's streams, sorted by stream. Each turn visits all, which is fastest in a list.
    registered: Vec<(StreamId, SlotToken)>,
}

struct SimListener {
    address: Address,
    /// This core's queue at the address.
    queue: usize,
    paused: bool,
}

impl SimStreams {
    pub fn new(network: SimNetwork, arena: Arena, now: Now) -> SimStreams {
        Net::with_host(SimHost { network, listeners: SortedMap::new(), registered: Vec::new() }, arena, now)
    }

    /// Accepts clients at an address where another core listens, too. The seed chooses the core of each new client.
    pub fn join_listener(&mut self, listener: ListenerId, address: SocketAddr) -> io::Result<()> {
        self.host_and_table().0.join_listener(listener, Address::Tcp(address))
    }
}

impl SimHost {
    fn add_listener(&mut self, listener: ListenerId, address: Address) -> io::Result<()> {
        if self.listeners.contains_key(&listener) || self.network.0.borrow().waiting.contains_key(&address) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        self.network.0.borrow_mut().waiting.insert(address.clone(), Vec::new());
        self.join_listener(listener, address)
    }

    fn join_listener(&mut self, listener: ListenerId, address: Address) -> io::Result<()> {
        let waiting = &mut self.network.0.borrow_mut().waiting;
        let queues = waiting.get_mut(&address).ok_or(io::ErrorKind::AddrNotAvailable)?;
        self.listeners.insert(listener, SimListener { address, queue: queues.len(), paused: false });
        queues.push(VecDeque::new());
        Ok(())
    }
}

impl Host for SimHost {
    type Socket = SimSocket;
    /// `Send`, so it cannot refer to the network: if it is dropped, the peer waits for ever.
    type MovingSocket = SlotToken;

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

    fn connect(&mut self, address: SocketAddr, _: Option<usize>) -> io::Result<SimSocket> {
        let net = &mut *self.network.0.borrow_mut();
        let id = net.connections.insert(Connection { peer: Some(address), ..Connection::default() });
        net.dialed.push_back((address, id));
        Ok(SimSocket { network: self.network.clone(), id, moved: false })
    }

    fn connect_local(&mut self, path: &Path, _: usize) -> io::Result<SimSocket> {
        let net = &mut *self.network.0.borrow_mut();
        let waiting = net.dialed_local.get_mut(path).ok_or(io::ErrorKind::NotFound)?;
        let id = net.connections.insert(Connection::default());
        waiting.push_back(id);
        Ok(SimSocket { network: self.network.clone(), id, moved: false })
    }

    fn set_listener_paused(&mut self, listener: ListenerId, paused: bool) {
        if let Some(listener) = self.listeners.get_mut(&listener) {
            listener.paused = paused;
        }
    }

    fn accept(&mut self, _: Now) -> Option<(ListenerId, Accepted<SimSocket>)> {
        let net = &mut *self.network.0.borrow_mut();
        self.listeners.iter().filter(|(_, listener)| !listener.paused).find_map(|(listener_id, listener)| {
            let id = net.waiting.get_mut(&listener.address)?[listener.queue].pop_front()?;
            let socket = SimSocket { network: self.network.clone(), id, moved: false };
            Some((*listener_id, Ok((socket, net.connection(id).peer))))
        })
    }

    fn register(&mut self, stream: StreamId, socket: &SimSocket) -> io::Result<()> {
        match self.registered.binary_search_by_key(&stream, |(known, _)| *known) {
            Ok(index) => self.registered[index].1 = socket.id,
            Err(index) => self.registered.insert(index, (stream, socket.id)),
        }
        Ok(())
    }

    fn detach(&mut self, stream: StreamId, mut socket: SimSocket) -> SlotToken {
        self.registered.retain(|(known, _)| *known != stream);
        socket.moved = true;
        socket.id
    }

    fn attach(&mut self, id: SlotToken) -> SimSocket {
        SimSocket { network: self.network.clone(), id, moved: false }
    }

    fn look(&mut self, on_ready: impl FnMut(StreamId, Readiness)) -> bool {
        self.poll(on_ready);
        let waiting = &self.network.0.borrow().waiting;
        let has_client = |listener: &SimListener| !waiting[&listener.address][listener.queue].is_empty();
        self.listeners.values().any(|listener| !listener.paused && has_client(listener))
    }

    /// Unlike epoll, this visits all sockets. So `instructions --many-cores` finds it by its name, and leaves it out.
    #[inline(never)]
    fn poll(&mut self, mut on_ready: impl FnMut(StreamId, Readiness)) -> bool {
        self.registered.retain(|(stream, id)| {
            // `on_ready` may drop the socket, which borrows the network, too.
            let readiness = self.network.0.borrow_mut().readiness(*id);
            readiness.map(|readiness| on_ready(*stream, readiness)).is_some()
        });
        true
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        None
    }
}
