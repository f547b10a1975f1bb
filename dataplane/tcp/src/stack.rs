//! The stack of one core and one port. It gives each received frame to its connection, its listener or the interface.
//!
//! One turn calls, in this order: `on_burst`; `receive`; `end_burst`; `send_room` and `send`; `transmit`. `accept`,
//! `on_time` and `next_event` may come anywhere. `send` may also come before `end_burst`, but `transmit` must not.

use crate::brokers::Brokers;
use crate::connection::{Arrival, Connection};
use crate::connection_table::{ConnectionTable, Entry, Holder, Tcb};
use crate::handshake::{Agreement, Handshake, HandshakeStep, Offer, initial_window};
use crate::interface::Interface;
use crate::listener::Listener;
use crate::options::{PeerOptions, StackOptions};
use crate::receive_buffer::PageBudget;
use crate::report::{BlackHole, ConnectionId, ConnectionInfo, ConnectionNews, StackCounts, StackEvent};
use crate::round_trip::RoundTrip;
use crate::runs::Runs;
use crate::secret::Secret;
use crate::segment_writer::{SegmentWriter, reset_for};
use crate::sender::Sender;
use crate::unacknowledged::Unacknowledged;
use arena::{Arena, BufferRef};
use base::Monotonic;
use packet::{
    Burst, EthernetFrame, EthernetPayload, Flow, Icmp, IpPacket, Mac, ReceivedFrame, SegmentRun, Seq, TCP_HEADER,
    TcpFlags, TcpHeader, TcpSegment, Transmit, ip_header_len,
};
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};

/// Timers that one call of `on_time` handles.
const TIMERS_PER_CALL: usize = 64;
/// The smallest path MTUs that are believed: that of Linux for IPv4 (RFC 5927, section 7.2), and the minimum of IPv6.
const PATH_MTU_MIN_V4: u32 = 552;
const PATH_MTU_MIN_V6: u32 = 1280;

pub struct Stack {
    options: StackOptions,
    secret: Secret,
    interface: Interface,
    listeners: Vec<Listener>,
    table: ConnectionTable,
    writer: SegmentWriter,
    pages: PageBudget,
    unacknowledged: Unacknowledged,
    brokers: Brokers,
    /// Connections that cannot send their SYN until a neighbor has told its MAC address.
    unresolved: Vec<ConnectionId>,
    fired: Vec<ConnectionId>,
    events: VecDeque<StackEvent>,
    counts: StackCounts,
    now: Monotonic,
}

impl Stack {
    /// `arena` is the core's receive memory.
    pub fn new(options: StackOptions, arena: Arena, now: Monotonic) -> Stack {
        Stack {
            secret: Secret::new(&options.secret),
            interface: Interface::new(now, &options),
            listeners: Vec::new(),
            table: ConnectionTable::new(now),
            writer: SegmentWriter::new(&options),
            pages: PageBudget::new(arena, options.receive_budget),
            unacknowledged: Unacknowledged::default(),
            brokers: Brokers::new(&options),
            unresolved: Vec::new(),
            fired: Vec::new(),
            events: VecDeque::new(),
            counts: StackCounts::default(),
            now,
            options,
        }
    }

    /// Accepts connections to the address. A wildcard stands for all addresses of the port.
    pub fn listen(&mut self, address: SocketAddr) -> io::Result<()> {
        if address.port() == 0 || !(address.ip().is_unspecified() || self.interface.has_address(address.ip())) {
            return Err(ErrorKind::AddrNotAvailable.into());
        }
        let listener = Listener::new(address, self.options.backlog);
        let own = self.options.addresses.iter().map(|network| SocketAddr::new(network.address(), address.port()));
        if own.filter(|own| listener.serves(*own)).any(|own| self.listener_for(own).is_some()) {
            return Err(ErrorKind::AddrInUse.into());
        }
        self.listeners.push(listener);
        Ok(())
    }

    fn listener_for(&self, local: SocketAddr) -> Option<usize> {
        self.listeners.iter().position(|listener| listener.serves(local))
    }

    /// The next connection of the listener with this address. It may have something to read already.
    pub fn accept(&mut self, address: SocketAddr) -> Option<(ConnectionId, Flow)> {
        let index = self.listener_for(address)?;
        let id = self.listeners[index].accept()?;
        let entry = self.table.change(id).expect("a connection stays while its listener holds it");
        entry.holder = Holder::Owner;
        let flow = entry.flow;
        self.report(id);
        Some((id, flow))
    }

    /// Begins a connection. It is writable when it is established. None if the addresses are in use, or if there is no
    /// route.
    pub fn connect(&mut self, now: Monotonic, flow: Flow) -> Option<ConnectionId> {
        let is_local = self.interface.has_address(flow.local.ip()) && flow.local.is_ipv4() == flow.remote.is_ipv4();
        if !is_local || self.table.find(&flow).is_some() {
            return None;
        }
        let neighbor = Some(self.interface.acquire(now, flow.remote.ip(), None)?);
        let tcb = Tcb::Handshake(Handshake::new(now, self.offer(now, &flow), None, initial_window(&self.options)));
        Some(self.table.insert(Entry { flow, tcb, holder: Holder::Owner, neighbor, seen: None }))
    }

    fn offer(&self, now: Monotonic, flow: &Flow) -> Offer {
        Offer::local(&self.options, flow.local.ip(), self.secret.origins(now, flow))
    }

    /// Takes the frames of a burst. Their payload stays in the burst until `end_burst`.
    pub fn on_burst(&mut self, now: Monotonic, burst: &(impl Burst + ?Sized)) {
        assert!(self.table.in_burst().is_empty(), "the last burst has ended");
        self.now = now;
        let mut runs = Runs::new();
        for index in 0..burst.count() {
            let frame = burst.frame(index);
            if runs.join(&mut self.table, index, frame) {
                self.counts.joined_segments += 1;
            } else {
                self.on_frame(index, frame, &mut runs);
            }
        }
        for index in 0..self.table.in_burst().len() {
            self.report(self.table.in_burst()[index]);
        }
    }

    /// Tells the owner of a connection what it can do now.
    fn report(&mut self, id: ConnectionId) {
        let news = match self.table.get(id).filter(|entry| entry.holder == Holder::Owner).map(|entry| &entry.tcb) {
            Some(Tcb::Connection(connection)) => connection.news(),
            Some(Tcb::Failed(_)) => ConnectionNews { readable: true, writable: true, peer_finished: false, over: true },
            Some(Tcb::Handshake(_)) | None => return,
        };
        if news != ConnectionNews::default() {
            self.events.push_back(StackEvent::News(id, news));
        }
    }

    fn on_frame<'a>(&mut self, index: usize, received: ReceivedFrame<'a>, runs: &mut Runs<'a>) {
        let Some(frame) = EthernetFrame::decode(received.bytes) else { return self.counts.invalid_frames += 1 };
        let is_for_port = frame.destination == self.options.mac;
        let is_from_other = !frame.source.is_multicast() && frame.source != self.options.mac;
        if frame.vlan != self.options.vlan || !is_from_other || !(is_for_port || frame.destination.is_multicast()) {
            return;
        }
        let packet = match frame.payload {
            EthernetPayload::Ip(packet) => packet,
            EthernetPayload::Arp(arp) => {
                self.interface.on_arp(self.now, arp, &mut self.events);
                return self.retry_unresolved();
            }
            EthernetPayload::Other => return,
        };
        let Some(flow) = Flow::of_received(&packet) else { return self.on_other_packet(frame.source, &packet, runs) };
        match TcpSegment::decode(&packet).filter(|_| received.is_checked || packet.has_valid_checksum()) {
            Some(segment) if is_for_port => {
                let arrival = Arrival { segment: &segment, frame: received.bytes, index };
                let Some(id) = self.table.find(&flow) else {
                    return self.on_stranger(flow, frame.source, arrival, None);
                };
                runs.end(&flow);
                self.on_segment(id, flow, frame.source, arrival);
                if SegmentRun::may_begin_with(&segment)
                    && let Some(Entry { tcb: Tcb::Connection(connection), .. }) = self.table.get(id)
                    && connection.can_join_after(arrival)
                {
                    runs.begin(id, received.bytes, &segment);
                }
            }
            Some(_) => {}
            None => self.counts.invalid_frames += 1,
        }
    }

    fn on_other_packet(&mut self, from: Mac, packet: &IpPacket<'_>, runs: &mut Runs<'_>) {
        let Some(message) = Icmp::decode(packet) else { return };
        if !packet.has_valid_checksum() {
            return self.counts.invalid_frames += 1;
        }
        let (Icmp::TooBig { mtu, .. }, Some((flow, seq))) = (message, message.quoted_segment()) else {
            self.interface.on_icmp(self.now, (from, packet), message, &mut self.events);
            return self.retry_unresolved();
        };
        // IPv6 discards a report below its minimum (RFC 8201, section 4).
        let mtu = if flow.local.is_ipv4() { mtu.max(PATH_MTU_MIN_V4) } else { mtu };
        let id = self.table.find(&flow).filter(|_| flow.local.is_ipv4() || mtu >= PATH_MTU_MIN_V6);
        runs.end(&flow);
        if let Some(Tcb::Connection(connection)) = id.and_then(|id| self.table.change(id)).map(|entry| &mut entry.tcb) {
            connection.on_too_big(self.now, seq, u64::from(mtu) - (ip_header_len(flow.local.ip()) + TCP_HEADER) as u64);
        }
    }

    fn retry_unresolved(&mut self) {
        self.unresolved.drain(..).for_each(|id| _ = self.table.change(id));
    }

    #[inline]
    fn on_segment(&mut self, id: ConnectionId, flow: Flow, from: Mac, arrival: Arrival<'_>) {
        let entry = self.table.change_in_burst(id).expect("it was just found");
        if let Some(neighbor) = entry.neighbor
            && entry.seen.replace(from) != Some(from)
            && self.interface.mac_of(neighbor) != Some(from)
        {
            self.interface.ask(self.now, neighbor);
        }
        let Tcb::Connection(connection) = &mut entry.tcb else { return self.on_handshake_segment(id, from, arrival) };
        if let Some(initial) = connection.successor(&arrival.segment.header) {
            connection.abort(ErrorKind::ConnectionAborted);
            return self.on_stranger(flow, from, arrival, Some(initial));
        }
        self.unacknowledged.change(connection, |it| it.on_segment(self.now, arrival, &self.pages, &mut self.counts));
    }

    fn on_handshake_segment(&mut self, id: ConnectionId, from: Mac, arrival: Arrival<'_>) {
        let Some(Entry { flow, tcb: Tcb::Handshake(handshake), holder, .. }) = self.table.change(id) else { return };
        let (flow, holder) = (*flow, *holder);
        match handshake.on_segment(self.now, &arrival.segment.header, flow.remote.ip()) {
            HandshakeStep::Nothing => {}
            HandshakeStep::Reject => self.reset(flow, from, arrival.segment),
            HandshakeStep::Refused => self.fail_handshake(id, ErrorKind::ConnectionRefused),
            HandshakeStep::Complete(agreement) => {
                if let Holder::Listener(index) = holder {
                    if self.listeners[index].is_full() {
                        return self.counts.backlog_drops += 1;
                    }
                    self.listeners[index].end_handshake();
                }
                self.establish(id, from, agreement, arrival);
            }
        }
    }

    fn fail_handshake(&mut self, id: ConnectionId, error: ErrorKind) {
        let Some(entry) = self.table.change(id) else { return };
        entry.tcb = Tcb::Failed(error);
        if let Holder::Listener(index) = entry.holder {
            self.listeners[index].end_handshake();
            entry.holder = Holder::Nobody;
        }
    }

    fn establish(&mut self, id: ConnectionId, from: Mac, agreement: Agreement, arrival: Arrival<'_>) {
        let entry = self.table.change_in_burst(id).expect("its handshake has just ended");
        let mut connection = Box::new(Connection::new(self.now, &self.options, agreement, &arrival.segment.header));
        if agreement.round_trip.is_to_broker() {
            self.brokers.on_connected(&mut connection);
        }
        if !arrival.segment.header.flags.has(TcpFlags::SYN) {
            connection.on_segment(self.now, arrival, &self.pages, &mut self.counts);
        }
        (entry.tcb, entry.seen) = (Tcb::Connection(connection), Some(from));
        if let Holder::Listener(index) = entry.holder {
            entry.neighbor = self.interface.acquire(self.now, entry.flow.remote.ip(), Some(from));
            self.listeners[index].push(id);
        } else {
            self.events.push_back(StackEvent::News(id, ConnectionNews { writable: true, ..ConnectionNews::default() }));
        }
    }

    /// A segment without a connection (RFC 9293, sections 3.10.7.1 and 3.10.7.2). If it is a SYN that has ended
    /// TIME-WAIT, `initial` is the first sequence number of the new connection.
    fn on_stranger(&mut self, flow: Flow, from: Mac, arrival: Arrival<'_>, initial: Option<Seq>) {
        let header = &arrival.segment.header;
        if !self.interface.has_address(flow.local.ip()) || header.flags.has(TcpFlags::RST) {
            return;
        }
        if !self.interface.admits(flow.remote.ip()) {
            return self.counts.refused_segments += 1;
        }
        let Some(index) = self.listener_for(flow.local) else { return self.reset(flow, from, arrival.segment) };
        if header.flags.has(TcpFlags::ACK) {
            return self.on_cookie(index, flow, from, arrival);
        }
        if !header.flags.has(TcpFlags::SYN) || header.flags.has(TcpFlags::FIN) {
            return;
        }
        if self.listeners[index].is_full() {
            return self.counts.backlog_drops += 1;
        }
        let (local, peer) = (self.offer(self.now, &flow), Offer::of_syn(header, flow.remote.ip()));
        let window = initial_window(&self.options);
        if self.listeners[index].begin_handshake(self.now) {
            let local = Offer { initial: initial.unwrap_or(local.initial), ..local };
            let tcb = Tcb::Handshake(Handshake::new(self.now, local, Some(peer), window));
            self.table.insert(Entry { flow, tcb, holder: Holder::Listener(index), neighbor: None, seen: Some(from) });
        } else if let Some(initial) = self.secret.cookie(self.now, &flow, peer.initial, peer.mss) {
            self.counts.cookies_sent += 1;
            self.writer.reply(flow, from, Offer { initial, ..local }.syn_with_cookie(self.now, window, peer));
        }
    }

    /// An acknowledgment for a listener completes a handshake if it has a valid cookie. Otherwise it belongs to a
    /// connection that this stack does not know, for example one from before a restart.
    fn on_cookie(&mut self, index: usize, flow: Flow, from: Mac, arrival: Arrival<'_>) {
        let header = &arrival.segment.header;
        let [peer_initial, initial] = [header.seq, header.ack].map(|seq| Seq(seq.0.wrapping_sub(1)));
        let may_be_cookie = self.listeners[index].expects_cookies(self.now) && !header.flags.has(TcpFlags::SYN);
        let mss = may_be_cookie.then(|| self.secret.check_cookie(self.now, &flow, peer_initial, initial)).flatten();
        let Some(mss) = mss else {
            if self.listeners[index].may_reset(self.now) {
                self.reset(flow, from, arrival.segment);
            }
            return;
        };
        if self.listeners[index].is_full() {
            self.listeners[index].on_dropped_cookie(self.now);
            return self.counts.backlog_drops += 1;
        }
        let peer = Offer::of_cookie(header, mss);
        let local = Offer { initial, ..self.offer(self.now, &flow) }.agreed_with(&peer);
        let window = initial_window(&self.options);
        let tcb = Tcb::Handshake(Handshake::new(self.now, local, Some(peer), window));
        let id = self.table.insert(Entry { flow, tcb, holder: Holder::Listener(index), neighbor: None, seen: None });
        self.establish(
            id,
            from,
            Agreement { local, peer, window, round_trip: RoundTrip::default(), has_timed_out_twice: false },
            arrival,
        );
    }

    fn reset(&mut self, flow: Flow, to: Mac, segment: &TcpSegment<'_>) {
        self.counts.resets_sent += 1;
        self.writer.reply(flow, to, reset_for(segment));
    }

    /// Copies received bytes, as read(2) on a non-blocking socket does. Between `on_burst` and `end_burst`, `burst`
    /// must be that burst. At other times it is not looked at.
    pub fn receive(&mut self, id: ConnectionId, burst: &(impl Burst + ?Sized), into: &mut [u8]) -> io::Result<usize> {
        self.table.connection(id)?.receive(burst, into)
    }

    /// Copies the payload that nobody has read to the receive memory, so that the port can have its buffers back.
    pub fn end_burst(&mut self, burst: &(impl Burst + ?Sized)) {
        self.table.end_burst(|entry| {
            if let Tcb::Connection(connection) = &mut entry.tcb {
                connection.leave_burst(self.now, burst, &self.pages, &mut self.counts);
            }
        });
    }

    /// How many of the `waiting` bytes can leave now. If that is not all, an event says when there may be more room.
    pub fn send_room(&mut self, id: ConnectionId, waiting: usize) -> io::Result<usize> {
        let connection = self.table.connection(id)?;
        let budget = self.unacknowledged.room_for(connection, self.options.send_budget as u64);
        Ok(connection.sender()?.room(self.now, waiting as u64, budget) as usize)
    }

    /// Takes bytes for which `send_room` has found room. The stack refers to them until they are acknowledged, and for
    /// 200 ms at most.
    pub fn send(&mut self, id: ConnectionId, bytes: BufferRef) {
        let now = self.now;
        self.push(id, |sender| sender.push(now, bytes));
    }

    /// As `send`, but copies the bytes.
    #[inline]
    pub fn send_copied(&mut self, id: ConnectionId, bytes: &[u8]) {
        self.push(id, |sender| sender.push_copy(bytes));
    }

    fn push(&mut self, id: ConnectionId, push: impl FnOnce(&mut Sender)) {
        let Ok(connection) = self.table.connection(id) else { return };
        self.unacknowledged.change(connection, |it| it.sender().map(push).ok());
    }

    /// The port refers to so many bytes of payload. They count towards the send budget.
    pub fn set_held_by_port(&mut self, bytes: usize) {
        self.unacknowledged.set_held_by_port(bytes as u64);
    }

    /// Tells the peer that no more bytes follow.
    pub fn finish(&mut self, id: ConnectionId) {
        if let Ok(connection) = self.table.connection(id) {
            connection.finish();
        }
    }

    /// Ends the connection at once with a reset. `close` has to follow.
    pub fn abort(&mut self, id: ConnectionId) {
        let Ok(connection) = self.table.connection(id) else { return };
        self.unacknowledged.change(connection, |it| it.abort(ErrorKind::ConnectionAborted));
    }

    /// Gives the connection up, as close(2) does. The stack still delivers what it has taken, for a limited time.
    pub fn close(&mut self, id: ConnectionId) {
        self.brokers.on_closed(id);
        let is_kept = self.table.abandon(id);
        let Ok(connection) = self.table.connection(id) else {
            return self.fail_handshake(id, ErrorKind::ConnectionAborted);
        };
        self.unacknowledged.change(connection, |it| it.close(self.now));
        if !is_kept {
            self.abort(id);
        }
    }

    /// Closes all connections and listeners, because the process ends. `transmit` then tells the peers.
    pub fn close_all(&mut self) {
        let ids: Vec<ConnectionId> = self.table.ids().collect();
        ids.into_iter().for_each(|id| self.close(id));
        self.listeners.clear();
    }

    /// The addresses of a connection, and the MAC address from which its last frame has come.
    pub fn last_hop(&self, id: ConnectionId) -> Option<(Flow, Mac)> {
        self.table.get(id).and_then(|entry| Some((entry.flow, entry.seen?)))
    }

    /// Makes the peer of a connection that an earlier process had send a segment, which then gets a reset. The peer has
    /// to answer an acknowledgment outside its window (RFC 9293, section 3.10.7.4).
    pub fn tickle(&mut self, flow: Flow, next_hop: Mac) {
        let is_ours = self.interface.has_address(flow.local.ip()) && flow.local.is_ipv4() == flow.remote.is_ipv4();
        if is_ours && self.table.find(&flow).is_none() {
            self.writer.reply(flow, next_hop, TcpHeader { flags: TcpFlags::ACK, ..TcpHeader::default() });
        }
    }

    /// The link has come up. The stack announces its addresses again.
    pub fn on_link_up(&mut self, now: Monotonic) {
        self.interface.on_link_up(now);
    }

    /// Handles timers. `transmit` has to follow.
    pub fn on_time(&mut self, now: Monotonic) {
        self.now = now;
        self.interface.on_time(now, &mut self.events);
        self.brokers.transfers().on_time(now);
        self.table.expire(now, TIMERS_PER_CALL, &mut self.fired);
        while let Some(id) = self.fired.pop() {
            let entry = self.table.change(id).expect("a timer ends with its connection");
            let (is_unanswered, has_failed) = match &mut entry.tcb {
                Tcb::Connection(connection) => {
                    let is_unanswered = self.unacknowledged.change(connection, |it| it.on_time(now, &mut self.counts));
                    self.brokers.escape_black_hole(now, connection, entry.flow.remote.ip());
                    (is_unanswered, false)
                }
                Tcb::Handshake(handshake) => (true, !handshake.on_time(now)),
                Tcb::Failed(_) => continue,
            };
            if let Some(neighbor) = entry.neighbor.filter(|_| is_unanswered) {
                self.interface.ask(now, neighbor);
            }
            if has_failed {
                self.fail_handshake(id, ErrorKind::TimedOut);
            }
            self.report(id);
        }
    }

    /// Sends frames until all are sent or the port is full.
    pub fn transmit(&mut self, now: Monotonic, port: &mut (impl Transmit + ?Sized)) {
        assert!(self.table.in_burst().is_empty(), "payload is acknowledged only after its burst has ended");
        self.now = now;
        self.interface.transmit(port);
        self.writer.transmit_late_reply(port);
        let writer = &self.writer;
        let serve = |interface: &mut Interface, id, entry: &mut Entry| {
            let Some(next_hop) = entry.neighbor.and_then(|neighbor| interface.mac_of(neighbor)).or(entry.seen) else {
                if !self.unresolved.contains(&id) {
                    self.unresolved.push(id);
                }
                return true;
            };
            let to = (&entry.flow, next_hop);
            match &mut entry.tcb {
                Tcb::Connection(connection) => {
                    connection.share_window(now, self.brokers.transfers());
                    connection.transmit(now, (writer, port), to, &self.pages, &mut self.counts)
                }
                Tcb::Handshake(handshake) => {
                    handshake.transmit(now, |header| writer.write(port, to, header, &[], None))
                }
                Tcb::Failed(_) => true,
            }
        };
        let release =
            |interface: &mut Interface, entry: Entry| entry.neighbor.into_iter().for_each(|id| interface.release(id));
        self.table.serve_active(&mut self.interface, serve, release);
        self.unresolved.retain(|id| self.table.get(*id).is_some());
        // These come last, so that a flood of SYNs does not delay responses.
        self.writer.transmit_replies(port);
    }

    #[inline]
    pub fn next_event(&mut self) -> Option<StackEvent> {
        self.events.pop_front()
    }

    /// When `on_time` or `transmit` has work though no frame arrives. In the past if work is left over.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        if self.writer.has_replies() || !self.events.is_empty() {
            return Some(Monotonic::ZERO);
        }
        self.table.deadline().into_iter().chain(self.interface.deadline()).min()
    }

    pub fn counts(&self) -> StackCounts {
        StackCounts {
            connections: self.table.len() as u64,
            unacknowledged_bytes: self.unacknowledged.total(),
            waiting_bytes: self.pages.used() as u64,
            ..self.counts
        }
    }

    /// The connections whose `ConnectionId::index` is at least `first`, in the order of that index.
    pub fn connections(&self, first: usize) -> impl Iterator<Item = (ConnectionId, ConnectionInfo)> {
        self.table.infos(first)
    }
}

/// The connections with other brokers (dataplane/NETWORK.md#between-brokers).
impl Stack {
    /// Call this before the first of them.
    pub fn set_peer_options(&mut self, options: PeerOptions) {
        self.brokers.set_options(options);
    }

    pub fn has_address(&self, address: IpAddr) -> bool {
        self.interface.has_address(address)
    }

    /// Whether a network or a gateway of the port leads to this other host.
    pub fn has_route(&self, remote: IpAddr) -> bool {
        self.interface.source_for(remote).is_some()
    }

    /// Whether this other host may connect.
    pub fn admits(&self, remote: IpAddr) -> bool {
        self.interface.admits(remote)
    }

    /// Begins a connection, which is writable when it is established. `is_owned` says whether the segments of a
    /// connection would arrive at this stack, and the source port is chosen for that.
    pub fn connect_to_broker(
        &mut self,
        remote: SocketAddr,
        is_owned: impl Fn(&Flow) -> bool,
    ) -> io::Result<ConnectionId> {
        let source = self.interface.source_for(remote.ip()).ok_or(ErrorKind::NetworkUnreachable)?;
        let flow = (self.brokers.flows(&self.secret, source, remote))
            .find(|flow| is_owned(flow) && self.listener_for(flow.local).is_none() && self.table.find(flow).is_none())
            .ok_or(ErrorKind::AddrNotAvailable)?;
        let neighbor = self.interface.acquire(self.now, remote.ip(), None);
        let tcb = Tcb::Handshake(self.brokers.handshake(self.now, self.offer(self.now, &flow)));
        let id = self.table.insert(Entry { flow, tcb, holder: Holder::Owner, neighbor, seen: None });
        self.brokers.on_opened(id);
        Ok(id)
    }

    /// The peer of an accepted connection has turned out to be a broker.
    pub fn set_broker(&mut self, id: ConnectionId) {
        if let Some(connection) = self.table.connection(id).ok().filter(|connection| !connection.is_to_broker()) {
            self.unacknowledged.move_to_brokers(connection);
            self.brokers.on_accepted(connection);
        }
    }

    /// The last black hole that a connection has found since the call before.
    pub fn take_black_hole(&mut self) -> Option<BlackHole> {
        self.brokers.take_black_hole()
    }
}
