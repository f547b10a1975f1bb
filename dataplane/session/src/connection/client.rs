//! Who is at the other end of a connection.

use access::Caller;
use base::{ConnectionId, ListenerId, Principal};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

#[derive(Clone, Debug)]
pub struct Client {
    pub id: ConnectionId,
    pub listener: ListenerId,
    /// `None` for a process of this host that connected to a path.
    pub address: Option<SocketAddr>,
    pub principal: Principal,
    /// Both are empty until the client sends ApiVersions.
    pub software_name: String,
    pub software_version: String,
}

impl Client {
    pub fn ip(&self) -> IpAddr {
        self.address.map_or(Ipv4Addr::LOCALHOST.into(), |address| address.ip())
    }

    pub fn host(&self) -> String {
        self.ip().to_string()
    }

    pub fn caller(&self) -> Caller {
        Caller { principal: self.principal.clone(), address: self.ip() }
    }
}
