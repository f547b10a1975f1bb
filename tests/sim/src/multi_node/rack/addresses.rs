//! The addresses of the cards on the switch.

use base::NodeId;
use packet::Mac;
use std::net::{IpAddr, Ipv4Addr};

/// The network of the ports has every address to which a node can move.
pub const PREFIX_BITS: u8 = 8;
/// The fifth byte of a MAC address.
pub const NODES: u8 = 0;
pub const CLIENT_HOSTS: u8 = 1;
/// The number of the host with the producers of the model. No router has it.
pub const PRODUCERS: u8 = 200;

pub fn mac(kind: u8, number: u8) -> Mac {
    Mac([2, 0, 0, 0, kind, number])
}

pub fn node_with(mac: Mac) -> Option<NodeId> {
    let Mac([2, 0, 0, 0, NODES, number]) = mac else { return None };
    Some(NodeId(number.into()))
}

/// The address of the host of clients with this number. A router has the number of its node.
pub fn client_address(number: u8) -> IpAddr {
    Ipv4Addr::new(10, 9, 0, number).into()
}
