//! How clients reach the node: through simulated kernel sockets, or through TCP and a simulated port.

use crate::port_network::{PortNetwork, PortPeer};
use base::Monotonic;
use net::sim::{PeerState, SimNetwork, SimPeer};
use std::net::SocketAddr;

#[derive(Clone, Copy)]
pub enum ClientNetwork<'a> {
    Sockets(&'a SimNetwork),
    Port(&'a PortNetwork),
}

impl ClientNetwork<'_> {
    /// None if the attempt fails at once.
    pub fn connect(self, now: Monotonic, source_port: u16) -> Option<ClientSocket> {
        match self {
            ClientNetwork::Sockets(network) => {
                let from = SocketAddr::from(([10, 0, 0, 1], source_port));
                network.connect(crate::node::address(), from).map(ClientSocket::Socket)
            }
            ClientNetwork::Port(network) => network.connect(now, source_port).map(ClientSocket::Port),
        }
    }
}

/// A client's end of a connection. Dropping it closes the connection.
pub enum ClientSocket {
    Socket(SimPeer),
    Port(PortPeer),
}

impl ClientSocket {
    pub fn write(&mut self, bytes: &[u8]) {
        match self {
            ClientSocket::Socket(peer) => peer.write(bytes),
            ClientSocket::Port(peer) => peer.write(bytes),
        }
    }

    /// Takes at most `count` received bytes.
    pub fn read(&mut self, count: usize) -> Vec<u8> {
        match self {
            ClientSocket::Socket(peer) => peer.read_some(count),
            ClientSocket::Port(peer) => peer.read(count),
        }
    }

    pub fn state(&self) -> PeerState {
        match self {
            ClientSocket::Socket(peer) => peer.state(),
            ClientSocket::Port(peer) => peer.state(),
        }
    }

    /// Ends the connection abruptly. Over a port, that is a reset only if received bytes are unread.
    pub fn reset(self) {
        if let ClientSocket::Socket(mut peer) = self {
            peer.reset();
        }
    }
}
