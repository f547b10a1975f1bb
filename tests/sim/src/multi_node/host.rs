//! The hosts of the simulated network.

use crate::dns::first_address;
use base::NodeId;
use std::net::{IpAddr, Ipv4Addr};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    Node(NodeId),
    /// The client with this index.
    Client(usize),
    Probe(usize),
}

impl Host {
    /// The source of its connections. A node is also reached there, until it moves.
    pub fn address(self) -> IpAddr {
        match self {
            Host::Node(node) => first_address(node),
            Host::Probe(index) => Ipv4Addr::new(10, 2, (index >> 8) as u8, index as u8).into(),
            Host::Client(index) => Ipv4Addr::new(10, 1, (index >> 8) as u8, index as u8).into(),
        }
    }
}
