//! Joins the fabric to the port of one broker. Each connection that the fabric brings to the broker's listener goes on
//! as a connection of our TCP. So clients meet the faults of both networks.

use super::addresses::{CLIENT_HOSTS, client_address, mac};
use crate::multi_node::fabric::{BROKER_PORT, End, Fabric, Packet};
use crate::port_network::{ClientHost, PortPeer};
use base::{Monotonic, NodeId, SortedMap};
use net::sim::PeerState;
use packet::Flow;
use port::SimSegment;
use std::net::SocketAddr;
use std::ops::RangeInclusive;

const SOURCE_PORTS: RangeInclusive<u16> = 10_000..=u16::MAX;

/// It goes on while its broker is paused or dead.
pub struct Router {
    node: NodeId,
    host: ClientHost,
    segment: SimSegment,
    peers: SortedMap<End, PortPeer>,
    source_ports: std::iter::Cycle<RangeInclusive<u16>>,
    wakes_at: Option<Monotonic>,
}

impl Router {
    pub(super) fn new(node: NodeId, host: ClientHost, segment: SimSegment) -> Router {
        let source_ports = SOURCE_PORTS.cycle();
        Router { node, host, segment, peers: SortedMap::new(), source_ports, wakes_at: Some(Monotonic::ZERO) }
    }

    /// Returns false if no connection takes the packet.
    pub fn receive(&mut self, time: Monotonic, end: End, packet: &Packet, fabric: &Fabric) -> bool {
        self.wakes_at = Some(time);
        match packet {
            Packet::Open { .. } => {
                let remote = SocketAddr::new(fabric.name_server().address_of(self.node), BROKER_PORT);
                let flow = |port| Flow { local: SocketAddr::new(client_address(self.node.0 as u8), port), remote };
                let mut ports = self.source_ports.by_ref().take(SOURCE_PORTS.len());
                let peer = ports.find_map(|port| self.host.connect(time, flow(port))).expect("a source port is free");
                self.peers.insert(end, peer);
                true
            }
            Packet::Data(bytes) => self.peers.get_mut(&end).map(|peer| peer.write(bytes)).is_some(),
            Packet::Finish => self.peers.remove(&end).is_some(),
            Packet::Reset => self.peers.remove(&end).map(PortPeer::reset).is_some(),
        }
    }

    /// When the router needs its next turn.
    pub fn wakes_at(&mut self) -> Option<Monotonic> {
        let arrival = self.segment.take_first_arrival(mac(CLIENT_HOSTS, self.node.0 as u8));
        self.wakes_at = Monotonic::earliest([self.wakes_at, arrival]);
        self.wakes_at
    }

    pub fn turn(&mut self, time: Monotonic, fabric: &mut Fabric) {
        self.host.turn(time);
        self.peers.retain(|end, peer| {
            let bytes = peer.read(usize::MAX);
            if !bytes.is_empty() {
                fabric.send(*end, Packet::Data(bytes.into()));
            }
            match peer.state() {
                PeerState::Open => return true,
                PeerState::Finished => fabric.send(*end, Packet::Finish),
                PeerState::Broken => fabric.send(*end, Packet::Reset),
            }
            false
        });
        self.wakes_at = self.host.next_deadline().map(|at| at.max(Monotonic(time.0 + 1)));
    }
}
