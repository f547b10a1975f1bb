//! The sockets of a data plane. They carry bytes.

use crate::multi_node::fabric::{End, Fabric, Host, Packet};
use net::sim::{PeerState, SimNetwork, SimPeer};
use std::net::SocketAddr;

pub struct DataSockets {
    host: Host,
    network: SimNetwork,
    peers: Vec<(End, SimPeer)>,
}

impl DataSockets {
    pub fn new(host: Host, network: SimNetwork) -> DataSockets {
        DataSockets { host, network, peers: Vec::new() }
    }

    /// Returns false if no socket takes the packet.
    pub fn receive(&mut self, end: End, packet: &Packet) -> bool {
        match (packet, self.peers.iter().position(|(own, _)| *own == end)) {
            (Packet::Open { from, .. }, _) => {
                let source = SocketAddr::new(from.address(), end.0 as u16);
                let Some(peer) = self.network.connect(crate::node::address(), source) else { return false };
                self.peers.push((end, peer));
            }
            (_, None) => return false,
            (Packet::Data(bytes), Some(index)) => self.peers[index].1.write(bytes),
            (Packet::Finish, Some(index)) => drop(self.peers.swap_remove(index)),
            (Packet::Reset, Some(index)) => self.peers.swap_remove(index).1.reset(),
        }
        true
    }

    /// Passes on what the process has opened, written and closed.
    pub fn transmit(&mut self, fabric: &mut Fabric) {
        while let Some((address, peer)) = self.network.take_dialed() {
            let end = fabric.new_end();
            fabric.dial_address(end, self.host, address);
            self.peers.push((end, peer));
        }
        if !self.network.take_node_activity() {
            return;
        }
        self.peers.retain_mut(|(end, peer)| {
            let bytes = peer.read();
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
    }
}
