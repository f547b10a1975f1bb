//! The kernel of a machine: it joins the sockets of both processes to the fabric.

use super::fabric::{End, Fabric, Host, Packet};
use super::scenario::CONTROLLER_LISTENER;
use bytes::{Buf, BytesMut};
use net::sim::{PeerState, SimNetwork, SimPeer};
use node::{NetworkEvent, NetworkWork, SocketId};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

/// The sockets of a data plane. They carry bytes.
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
            let to = Host::node_at(&address.ip().to_string());
            self.peers.push((fabric.connect(self.host, to, address.port()), peer));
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

struct ControlSocket {
    id: SocketId,
    inbound: BytesMut,
}

/// The sockets of a control plane. They carry whole frames.
pub struct ControlSockets {
    host: Host,
    sockets: BTreeMap<End, ControlSocket>,
    events: VecDeque<NetworkEvent>,
}

impl ControlSockets {
    pub fn new(host: Host) -> ControlSockets {
        ControlSockets { host, sockets: BTreeMap::new(), events: VecDeque::new() }
    }

    pub fn accept(&mut self, end: End, from: Host) {
        let socket = SocketId::Accepted(end.0);
        self.sockets.insert(end, ControlSocket { id: socket, inbound: BytesMut::new() });
        let peer_host = from.address().to_string();
        self.events.push_back(NetworkEvent::Accepted { socket, listener: CONTROLLER_LISTENER.into(), peer_host });
    }

    /// Returns false if no socket takes the packet.
    pub fn receive(&mut self, end: End, packet: &Packet) -> bool {
        let Some(ControlSocket { id, inbound }) = self.sockets.get_mut(&end) else { return false };
        let Packet::Data(bytes) = packet else {
            self.events.push_back(NetworkEvent::Closed { socket: *id, reason: format!("{packet:?}") });
            self.sockets.remove(&end);
            return true;
        };
        inbound.extend_from_slice(bytes);
        while inbound.split_first_chunk().is_some_and(|(size, rest)| rest.len() >= u32::from_be_bytes(*size) as usize) {
            let size = inbound.get_u32() as usize;
            self.events.push_back(NetworkEvent::Frame { socket: *id, frame: inbound.split_to(size).freeze() });
        }
        true
    }

    pub fn next_event(&mut self) -> Option<NetworkEvent> {
        self.events.pop_front()
    }

    pub fn transmit(&mut self, work: NetworkWork, fabric: &mut Fabric) {
        match work {
            NetworkWork::Connect { socket, host, port, .. } => {
                let end = fabric.connect(self.host, Host::node_at(&host), port);
                self.sockets.insert(end, ControlSocket { id: socket, inbound: BytesMut::new() });
            }
            NetworkWork::Send { socket, frame } => {
                if let Some(end) = self.end_of(socket) {
                    fabric.send(end, Packet::Data([&(frame.len() as u32).to_be_bytes(), &frame[..]].concat().into()));
                }
            }
            // A simulated host has one address.
            NetworkWork::AvoidAddress { .. } => {}
            NetworkWork::Close { socket } => {
                if let Some(end) = self.end_of(socket) {
                    self.sockets.remove(&end);
                    fabric.send(end, Packet::Finish);
                }
            }
        }
    }

    /// The process has ended.
    pub fn close_all(&mut self, fabric: &mut Fabric) {
        self.events.clear();
        std::mem::take(&mut self.sockets).into_keys().for_each(|end| fabric.send(end, Packet::Finish));
    }

    fn end_of(&self, id: SocketId) -> Option<End> {
        self.sockets.iter().find(|(_, socket)| socket.id == id).map(|(end, _)| *end)
    }
}
