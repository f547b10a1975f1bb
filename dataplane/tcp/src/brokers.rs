//! What the connections of one stack with other brokers share (dataplane/NETWORK.md#between-brokers).

use crate::broker_peer::BrokerPeer;
use crate::connection::Connection;
use crate::handshake::{Handshake, Offer, window_scale};
use crate::options::{PeerOptions, StackOptions};
use crate::report::{BlackHole, ConnectionId};
use crate::secret::Secret;
use crate::transfers::Transfers;
use base::Monotonic;
use packet::{Flow, TCP_HEADER, ip_header_len};
use std::net::{IpAddr, SocketAddr};

/// Source ports have this bit set. Firewalls expect that range, because Linux chooses from it too.
const SOURCE_PORTS: u16 = 1 << 15;

pub(crate) struct Brokers {
    receive_buffer: usize,
    send_buffer: usize,
    transfers: Transfers,
    /// The connections that this stack has begun, and that their owner has not closed.
    open: Vec<ConnectionId>,
    attempts: u64,
    black_hole: Option<BlackHole>,
}

impl Brokers {
    /// Brokers get the buffers of clients, until `set_options`.
    pub(crate) fn new(options: &StackOptions) -> Brokers {
        Brokers {
            receive_buffer: options.receive_buffer,
            send_buffer: options.send_buffer,
            transfers: Transfers::default(),
            open: Vec::new(),
            attempts: 0,
            black_hole: None,
        }
    }

    pub(crate) fn set_options(&mut self, options: PeerOptions) {
        assert_eq!(self.attempts, 0, "no transfer has been counted");
        self.receive_buffer = options.receive_buffer;
        self.send_buffer = options.send_buffer;
        self.transfers = Transfers::new(options.transfers);
    }

    pub(crate) fn transfers(&mut self) -> &mut Transfers {
        &mut self.transfers
    }

    /// The addresses for a new connection, with each source port once.
    pub(crate) fn flows(
        &mut self,
        secret: &Secret,
        source: IpAddr,
        to: SocketAddr,
    ) -> impl Iterator<Item = Flow> + use<> {
        // A received frame has no scope and no flow label in its addresses.
        let remote = SocketAddr::new(to.ip(), to.port());
        let flow_from = move |port| Flow { local: SocketAddr::new(source, port), remote };
        let first = secret.first_source_port(&flow_from(0), self.attempts);
        self.attempts += 1;
        (0..SOURCE_PORTS).map(move |step| flow_from(first.wrapping_add(step) | SOURCE_PORTS))
    }

    /// `offer` is the one for a client. The acknowledgment that ends the handshake brings the real window.
    pub(crate) fn handshake(&self, now: Monotonic, offer: Offer) -> Handshake {
        let offer = Offer { window_scale: Some(window_scale(self.receive_buffer)), ..offer };
        Handshake::to_broker(now, offer, offer.mss.saturating_mul(2))
    }

    pub(crate) fn on_opened(&mut self, id: ConnectionId) {
        self.open.push(id);
        self.transfers.set_connections(self.open.len());
    }

    pub(crate) fn on_connected(&self, connection: &mut Connection) {
        connection.set_broker(BrokerPeer::connected(self.receive_buffer as u64), self.send_buffer);
    }

    pub(crate) fn on_accepted(&self, connection: &mut Connection) {
        connection.set_broker(BrokerPeer::accepted(), self.send_buffer);
    }

    pub(crate) fn on_closed(&mut self, id: ConnectionId) {
        self.open.retain(|open| *open != id);
        self.transfers.set_connections(self.open.len());
    }

    pub(crate) fn escape_black_hole(&mut self, now: Monotonic, connection: &mut Connection, remote: IpAddr) {
        if let Some(mtu) = connection.escape_black_hole(now, ip_header_len(remote) + TCP_HEADER) {
            self.black_hole = Some(BlackHole { remote, mtu });
        }
    }

    pub(crate) fn take_black_hole(&mut self) -> Option<BlackHole> {
        self.black_hole.take()
    }
}
