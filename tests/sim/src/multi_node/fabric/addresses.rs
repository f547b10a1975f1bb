//! Connections to names and addresses. They reach the node that has the address at that time.

use super::{Delivery, End, Fabric, Host, Packet};
use crate::dns::{NameServer, node_named};
use crate::scenario::pick;
use base::{Monotonic, NodeId};
use std::cmp::Reverse;
use std::net::SocketAddr;

pub const VACANT_ADDRESSES: &str = "connections to an address that its node had left";
pub const WRONG_NODES: &str = "connections that reached another node than the named one";

impl Fabric {
    pub fn name_server(&self) -> &NameServer {
        &self.name_server
    }

    /// Connects as a client does, which remembers no lookup.
    pub fn dial(&mut self, from: Host, host: &str, port: u16) -> End {
        let address = match &self.name_server.look_up(host)[..] {
            [] => return self.refuse(from),
            [only] => *only,
            several => pick(&mut self.random, several),
        };
        let end = self.dial_address(from, SocketAddr::new(address, port));
        if self.note_wrong_node(end, host) {
            self.misled_clients.push(end);
        }
        end
    }

    /// An address without a node stays silent, or a router refuses the connection.
    pub fn dial_address(&mut self, from: Host, address: SocketAddr) -> End {
        if let Some(node) = self.name_server.node_at(address.ip()) {
            return self.connect(from, Host::Node(node), address.port());
        }
        self.situations.count(VACANT_ADDRESSES);
        if self.random.chance(1, 2) { self.refuse(from) } else { self.new_end() }
    }

    fn refuse(&mut self, host: Host) -> End {
        let end = self.new_end();
        self.resets.push_back(Delivery { host, end, packet: Packet::Reset });
        end
    }

    /// Returns whether a connection to this host name has reached another node.
    pub fn note_wrong_node(&mut self, end: End, host: &str) -> bool {
        let is_wrong = node_named(host).zip(self.peer_of(end)).is_some_and(|(named, peer)| Host::Node(named) != peer);
        self.situations.count_if(is_wrong, WRONG_NODES);
        is_wrong
    }

    pub fn peer_of(&self, end: End) -> Option<Host> {
        self.directions.get(&end).map(|direction| direction.to)
    }

    /// Resets the connections that a stale lookup has led from a client to another node.
    pub fn abort_misled_clients(&mut self) {
        std::mem::take(&mut self.misled_clients).into_iter().for_each(|end| self.abort(end));
    }

    /// A node has left its address. Its peers hear nothing more until their connections are reset at `noticed_at`.
    pub fn vacate(&mut self, node: NodeId, noticed_at: Monotonic) {
        let host = Host::Node(node);
        self.directions.retain(|_, direction| direction.to != host);
        for (end, direction) in self.directions.iter_mut().filter(|(_, direction)| direction.from == host) {
            direction.packets = [(noticed_at, Packet::Reset)].into();
            direction.held_until = None;
            direction.is_closed = true;
            self.arrivals.push(Reverse((noticed_at, *end)));
        }
    }
}
