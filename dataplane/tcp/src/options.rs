//! What a stack starts with.

use crate::transfers::PortTransfers;
use base::{CongestionControl, IpNetwork};
use packet::{Mac, Offloads};
use std::net::IpAddr;

#[derive(Clone, Debug)]
pub struct StackOptions {
    pub mac: Mac,
    /// Bytes of the longest IP packet. At least 576, and 1280 with IPv6.
    pub mtu: u16,
    pub offloads: Offloads,
    /// Frames of other VLANs are dropped.
    pub vlan: Option<u16>,
    pub addresses: Vec<IpNetwork>,
    /// At most one for each IP version.
    pub gateways: Vec<IpAddr>,
    /// The networks that may connect. `None` allows all.
    pub allowed: Option<Vec<IpNetwork>>,
    /// This stack announces and defends the addresses, and answers neighbors. One stack of each port does.
    pub speaks_for_port: bool,
    /// Random bytes. Whoever knows them can predict sequence numbers and forge SYN cookies.
    pub secret: [u8; 16],
    pub congestion_control: CongestionControl,
    /// Connections of one listener that may wait for `accept`. As many handshakes are stored, and further ones get SYN
    /// cookies.
    pub backlog: usize,
    /// Bytes of the largest receive window.
    pub receive_buffer: usize,
    /// Bytes that one connection may have sent without an acknowledgment.
    pub send_buffer: usize,
    /// Bytes of the arena for received payload that waits: it is out of order, or nobody has read it in its turn.
    pub receive_budget: usize,
    /// Bytes that all connections together may have sent without an acknowledgment. Above it, a connection sends only a
    /// few segments at a time. Once another broker has fetched, clients get at most half of it.
    pub send_budget: usize,
}

/// What differs for the connections with other brokers (dataplane/NETWORK.md#between-brokers).
#[derive(Clone, Debug)]
pub struct PeerOptions {
    /// Bytes of the largest receive window of a connection that this stack has opened.
    pub receive_buffer: usize,
    /// Bytes that one connection may have sent without an acknowledgment.
    pub send_buffer: usize,
    /// The same value for all stacks of a port.
    pub transfers: PortTransfers,
}
