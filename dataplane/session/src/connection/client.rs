//! Who is at the other end of a connection.

use base::{ConnectionId, ListenerId};
use std::net::SocketAddr;

#[derive(Clone, Debug)]
pub struct Client {
    pub id: ConnectionId,
    pub listener: ListenerId,
    /// `None` for a process of this host that connected to a path.
    pub address: Option<SocketAddr>,
    /// Both are empty until the client sends ApiVersions.
    pub software_name: String,
    pub software_version: String,
}

impl Client {
    pub fn host(&self) -> String {
        self.address.map_or_else(|| "127.0.0.1".into(), |address| address.ip().to_string())
    }
}
