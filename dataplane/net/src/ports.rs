//! The part of a core's network that bypasses the kernel: each port with its own TCP stack.
//!
//! A poll takes one burst of frames from each port. The stream table then reads from the connections, which copies
//! their payload out of the frames. After that the ports get their buffers back (dataplane/NETWORK.md).

use crate::StreamId;
use crate::broker_port::{BrokerWarnings, Route};
use crate::ledger::{Ledger, Leftovers};
use crate::readiness::Readiness;
use crate::send_queue::SendQueue;
use crate::socket::Socket;
use base::{ListenerId, Monotonic};
use port::{Port, PortCounts, PortLoss};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;
use tcp::{ConnectionId, ConnectionInfo, ConnectionNews, PeerOptions, Stack, StackCounts, StackEvent};

/// Frames that one poll takes from a port.
const BURST: usize = 64;
/// The state of a link is read this often, because a TAP device needs a system call for it.
const LINK_INTERVAL: Duration = Duration::from_millis(100);
/// Notices that wait for `next_notice`. A further one replaces the oldest.
const NOTICES_MAX: usize = 64;

/// A port of the node. Ports are numbered in the order in which they were added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortId(pub usize);

/// What an operator should know about a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortNotice {
    /// The link has changed. At the start it counts as up.
    Link { is_up: bool },
    /// `StackEvent::AddressConflict` or `StackEvent::AddressClaimed`.
    Address(StackEvent),
}

/// One core's figures of a port.
#[derive(Clone, Copy, Debug)]
pub struct PortStatus {
    pub is_link_up: bool,
    pub loss: Option<PortLoss>,
    pub port: PortCounts,
    /// Bytes of payload that the card may still read in place.
    pub held_bytes: usize,
    pub tcp: StackCounts,
}

/// What the sockets of a port share with `Ports`.
struct PortAndStack {
    port: Box<dyn Port>,
    stack: Stack,
    ledger: Option<Ledger>,
}

impl PortAndStack {
    /// Notes a connection in the ledger. Returns false if no frame of it has arrived yet.
    fn note(&self, id: ConnectionId) -> bool {
        let Some((flow, next_hop)) = self.stack.last_hop(id) else { return false };
        self.ledger.as_ref().inspect(|ledger| ledger.note(id.index(), flow, next_hop));
        true
    }
}

/// A connection of a port's stack. Dropping it closes the connection.
pub struct PortSocket {
    shared: Rc<RefCell<PortAndStack>>,
    id: ConnectionId,
    /// This node has connected. It resets the connection in the end, so that no source port waits in TIME-WAIT.
    is_outgoing: bool,
}

impl Socket for PortSocket {
    fn receive(&self, into: &mut [u8]) -> io::Result<usize> {
        let PortAndStack { port, stack, .. } = &mut *self.shared.borrow_mut();
        stack.receive(self.id, &**port, into)
    }

    /// Takes only what can leave in this turn. So the queue has exactly the bytes that were never sent.
    fn send(&self, queue: &SendQueue) -> io::Result<usize> {
        let stack = &mut self.shared.borrow_mut().stack;
        let room = stack.send_room(self.id, queue.len())?;
        if room == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let copied = queue.share_first(room, |buffer| stack.send(self.id, buffer));
        stack.send_copied(self.id, copied);
        Ok(room)
    }

    fn send_bytes(&self, bytes: &[u8]) -> io::Result<usize> {
        let stack = &mut self.shared.borrow_mut().stack;
        let room = stack.send_room(self.id, bytes.len())?;
        if room == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        stack.send_copied(self.id, &bytes[..room]);
        Ok(room)
    }

    fn finish_sending(&mut self) {
        self.shared.borrow_mut().stack.finish(self.id);
    }

    fn reset(&mut self) {
        self.shared.borrow_mut().stack.abort(self.id);
    }

    fn is_movable(&self) -> bool {
        false
    }

    fn set_broker(&mut self) {
        self.shared.borrow_mut().stack.set_broker(self.id);
    }
}

impl Drop for PortSocket {
    fn drop(&mut self) {
        let PortAndStack { stack, ledger, .. } = &mut *self.shared.borrow_mut();
        if self.is_outgoing {
            stack.abort(self.id);
        }
        stack.close(self.id);
        ledger.as_ref().inspect(|ledger| ledger.forget(self.id.index()));
    }
}

#[derive(Clone, Copy)]
struct PortStream {
    connection: ConnectionId,
    stream: StreamId,
    /// The ledger has the connection. An outgoing one learns its next hop only in the handshake.
    is_noted: bool,
}

struct OpenPort {
    shared: Rc<RefCell<PortAndStack>>,
    /// By `ConnectionId::index`. The stack reports only connections that were accepted or opened, and not closed.
    streams: Vec<Option<PortStream>>,
    is_link_up: bool,
    leftovers: Leftovers,
}

impl OpenPort {
    /// `open` makes the stream of the connection.
    fn add_stream(
        &mut self,
        id: ConnectionId,
        is_outgoing: bool,
        open: impl FnOnce(PortSocket) -> StreamId,
    ) -> StreamId {
        let stream = open(PortSocket { shared: Rc::clone(&self.shared), id, is_outgoing });
        self.streams.resize(self.streams.len().max(id.index() + 1), None);
        self.streams[id.index()] = Some(PortStream { connection: id, stream, is_noted: self.shared.borrow().note(id) });
        stream
    }

    #[inline]
    fn stream_of(&mut self, id: ConnectionId) -> Option<StreamId> {
        let found = self.streams.get_mut(id.index())?.as_mut().filter(|found| found.connection == id)?;
        if !found.is_noted {
            found.is_noted = self.shared.borrow().note(id);
        }
        Some(found.stream)
    }
}

struct PortListener {
    id: ListenerId,
    port: PortId,
    address: SocketAddr,
    is_paused: bool,
}

/// The ports of one core.
#[derive(Default)]
pub struct Ports {
    ports: Vec<OpenPort>,
    listeners: Vec<PortListener>,
    /// The port with the inter-broker listener.
    to_brokers: Option<PortId>,
    broker_warnings: BrokerWarnings,
    /// The last call of `accept` has left no client waiting, and neither a frame nor an unpaused listener has come
    /// since.
    are_all_accepted: bool,
    next_link_check: Monotonic,
    notices: VecDeque<(PortId, PortNotice)>,
}

impl Ports {
    pub(crate) fn add(&mut self, port: Box<dyn Port>, stack: Stack) -> PortId {
        let shared = Rc::new(RefCell::new(PortAndStack { port, stack, ledger: None }));
        self.ports.push(OpenPort { shared, streams: Vec::new(), is_link_up: true, leftovers: Leftovers::default() });
        PortId(self.ports.len() - 1)
    }

    pub fn is_empty(&self) -> bool {
        self.ports.is_empty()
    }

    /// Notes the port's connections in a file from now on. Later polls tickle the clients that the previous process
    /// noted there.
    pub fn keep_ledger(&mut self, port: PortId, path: &Path) -> io::Result<()> {
        let (open, (ledger, leftovers)) = (&mut self.ports[port.0], Ledger::open(path)?);
        (open.shared.borrow_mut().ledger, open.leftovers) = (Some(ledger), leftovers);
        Ok(())
    }

    /// Closes all connections, because the process ends. `flush_for_exit` has to follow.
    pub fn close_all(&mut self) {
        self.listeners.clear();
        self.ports.iter().for_each(|open| open.shared.borrow_mut().stack.close_all());
    }

    /// Sends what is left, and returns whether the ports have taken everything. Lost frames are not sent again.
    pub fn flush_for_exit(&mut self, now: Monotonic) -> bool {
        self.flush(now);
        self.ports.iter().all(|open| {
            let PortAndStack { port, stack, .. } = &mut *open.shared.borrow_mut();
            while stack.next_event().is_some() {}
            stack.on_time(now);
            [port.next_deadline(), stack.next_deadline()].into_iter().flatten().all(|at| at > now)
        })
    }

    pub(crate) fn listen(&mut self, id: ListenerId, port: PortId, address: SocketAddr) -> io::Result<()> {
        self.ports[port.0].shared.borrow_mut().stack.listen(address)?;
        self.listeners.push(PortListener { id, port, address, is_paused: false });
        Ok(())
    }

    pub(crate) fn set_listener_paused(&mut self, id: ListenerId, is_paused: bool) {
        for listener in self.listeners.iter_mut().filter(|listener| listener.id == id) {
            self.are_all_accepted &= is_paused || !listener.is_paused;
            listener.is_paused = is_paused;
        }
    }

    /// Takes a burst from each port, handles timers, and reports the streams that are ready. `end_bursts` has to
    /// follow. Returns the number of frames, and whether no frame waits in any port.
    pub(crate) fn begin_bursts(
        &mut self,
        now: Monotonic,
        mut on_ready: impl FnMut(StreamId, Readiness),
    ) -> (usize, bool) {
        if now >= self.next_link_check {
            self.check_links(now);
        }
        let (mut frames, mut is_drained) = (0, true);
        for (index, open) in self.ports.iter_mut().enumerate() {
            let mut shared = open.shared.borrow_mut();
            let PortAndStack { port, stack, .. } = &mut *shared;
            let count = port.receive(now, BURST);
            if count > 0 {
                stack.on_burst(now, &**port);
            }
            (frames, is_drained) =
                (frames + count, is_drained && count == 0 && port.next_deadline().is_none_or(|at| at > now));
            // After the frames, so that an acknowledgment that came in time is not called late.
            stack.on_time(now);
            if open.is_link_up {
                open.leftovers.due(now).iter().for_each(|(flow, next_hop)| stack.tickle(*flow, *next_hop));
            }
            drop(shared);
            // `on_ready` may drop a socket, which borrows the stack.
            while let Some(event) = next_event(&open.shared) {
                let StackEvent::News(id, news) = event else {
                    notify(&mut self.notices, PortId(index), PortNotice::Address(event));
                    continue;
                };
                if let Some(stream) = open.stream_of(id) {
                    on_ready(stream, readiness(news));
                }
            }
        }
        self.are_all_accepted &= frames == 0;
        (frames, is_drained)
    }

    fn check_links(&mut self, now: Monotonic) {
        self.next_link_check = now + LINK_INTERVAL;
        for (index, open) in self.ports.iter_mut().enumerate() {
            let PortAndStack { port, stack, .. } = &mut *open.shared.borrow_mut();
            stack.take_black_hole().into_iter().for_each(|hole| self.broker_warnings.on_black_hole(now, hole));
            let is_up = port.is_link_up();
            if std::mem::replace(&mut open.is_link_up, is_up) != is_up {
                notify(&mut self.notices, PortId(index), PortNotice::Link { is_up });
                if is_up {
                    stack.on_link_up(now);
                }
            }
        }
    }

    /// Accepts the next waiting client. `open` makes its stream.
    pub(crate) fn accept(
        &mut self,
        open: impl FnOnce(PortSocket) -> StreamId,
    ) -> Option<(ListenerId, StreamId, SocketAddr)> {
        if self.are_all_accepted {
            return None;
        }
        let found = self.listeners.iter().filter(|listener| !listener.is_paused).find_map(|listener| {
            let (id, flow) = self.ports[listener.port.0].shared.borrow_mut().stack.accept(listener.address)?;
            Some((listener, id, flow))
        });
        self.are_all_accepted = found.is_none();
        let (listener, id, flow) = found?;
        Some((listener.id, self.ports[listener.port.0].add_stream(id, false, open), flow.remote))
    }

    /// Gives the ports their buffers back.
    pub(crate) fn end_bursts(&mut self) {
        for open in &self.ports {
            let PortAndStack { port, stack, .. } = &mut *open.shared.borrow_mut();
            stack.end_burst(&**port);
            port.release();
        }
    }

    /// Sends the frames of this turn.
    pub(crate) fn flush(&mut self, now: Monotonic) {
        for open in &self.ports {
            let PortAndStack { port, stack, .. } = &mut *open.shared.borrow_mut();
            stack.transmit(now, &mut **port);
            port.flush(now);
            stack.set_held_by_port(port.held_bytes());
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        let deadlines = self.ports.iter().flat_map(|open| {
            let PortAndStack { port, stack, .. } = &*open.shared.borrow();
            [port.next_deadline(), stack.next_deadline(), open.leftovers.deadline().filter(|_| open.is_link_up)]
        });
        let clients = (!self.are_all_accepted && !self.listeners.is_empty()).then_some(Monotonic::ZERO);
        deadlines.chain([clients]).flatten().min()
    }

    pub fn next_notice(&mut self) -> Option<(PortId, PortNotice)> {
        self.notices.pop_front()
    }

    /// The figures of each port.
    pub fn statuses(&self) -> impl Iterator<Item = PortStatus> {
        self.ports.iter().map(|open| {
            let PortAndStack { port, stack, .. } = &*open.shared.borrow();
            PortStatus {
                is_link_up: open.is_link_up,
                loss: port.loss(),
                port: port.counts(),
                held_bytes: port.held_bytes(),
                tcp: stack.counts(),
            }
        })
    }

    /// Shows at most `count` connections of the port with their indexes, in order from the index `first` on.
    pub fn connections(&self, port: PortId, first: usize, count: usize, mut show: impl FnMut(usize, ConnectionInfo)) {
        let stack = &self.ports[port.0].shared.borrow().stack;
        stack.connections(first).take(count).for_each(|(id, info)| show(id.index(), info));
    }
}

/// The connections with other brokers (dataplane/NETWORK.md#between-brokers).
impl Ports {
    /// This port has the inter-broker listener. So `Streams::connect` uses it for each address to which it has a route.
    pub fn reach_brokers_through(&mut self, id: PortId, options: PeerOptions) {
        self.ports[id.0].shared.borrow_mut().stack.set_peer_options(options);
        self.to_brokers = Some(id);
    }

    /// Whether the port with the inter-broker listener has no link.
    pub fn is_cut_from_brokers(&self) -> bool {
        self.to_brokers.is_some_and(|id| !self.ports[id.0].is_link_up)
    }

    pub(crate) fn route_to_broker(&self, address: IpAddr) -> Route {
        self.to_brokers.map_or(Route::Kernel, |id| Route::to(address, &self.ports[id.0].shared.borrow().stack))
    }

    /// Whether this listener serves an address whose route is `Route::Own`.
    pub(crate) fn listens_on(&self, listener: ListenerId, address: SocketAddr) -> bool {
        let serves = |own: SocketAddr| own == address || (own.ip().is_unspecified() && own.port() == address.port());
        self.listeners.iter().any(|open| open.id == listener && serves(open.address))
    }

    /// Begins a connection to an address whose route is `Route::Port`. `open` makes its stream.
    pub(crate) fn connect(
        &mut self,
        address: SocketAddr,
        open: impl FnOnce(PortSocket) -> StreamId,
    ) -> io::Result<StreamId> {
        let to_brokers = &mut self.ports[self.to_brokers.ok_or(io::ErrorKind::NetworkUnreachable)?.0];
        let id = {
            let PortAndStack { port, stack, .. } = &mut *to_brokers.shared.borrow_mut();
            // For a warning, the time of the next link check is near enough to now.
            self.broker_warnings.on_connecting(self.next_link_check, address.ip(), stack);
            stack.connect_to_broker(address, |flow| port.owns(flow))?
        };
        Ok(to_brokers.add_stream(id, true, open))
    }
}

fn next_event(shared: &RefCell<PortAndStack>) -> Option<StackEvent> {
    shared.borrow_mut().stack.next_event()
}

fn notify(notices: &mut VecDeque<(PortId, PortNotice)>, port: PortId, notice: PortNotice) {
    if notices.len() == NOTICES_MAX {
        notices.pop_front();
    }
    notices.push_back((port, notice));
}

/// After a reset the peer sends no more either. The kernel reports it the same way.
fn readiness(ConnectionNews { readable, writable, peer_finished, over }: ConnectionNews) -> Readiness {
    Readiness { readable, writable, peer_finished: peer_finished || over, over }
}
