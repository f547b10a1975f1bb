//! What the server knows about the connection of a request.

use ipnet::Ipv6Net;
use std::net::{IpAddr, SocketAddr};

#[derive(Clone, Copy)]
pub(crate) struct Peer {
    remote: IpAddr,
    local: SocketAddr,
    has_tls: bool,
}

impl Peer {
    pub fn new(remote: IpAddr, local: SocketAddr, has_tls: bool) -> Peer {
        Peer { remote: remote.to_canonical(), local, has_tls }
    }

    /// The address against which limits count. In IPv6, one host commonly has a whole /64 network.
    pub fn source(&self) -> IpAddr {
        match self.remote {
            IpAddr::V6(address) if !address.is_loopback() => Ipv6Net::new_assert(address, 64).network().into(),
            address => address,
        }
    }

    /// The address at which the browser has reached the console.
    pub fn local(&self) -> SocketAddr {
        self.local
    }

    pub fn has_tls(&self) -> bool {
        self.has_tls
    }
}
