//! A connection on its way to another core, without its stream.

use crate::connection::affinity::Affinity;
use crate::connection::client::Client;
use arena::Parcel;
use base::ListenerId;
use sasl::ServerLogin;
use std::net::SocketAddr;

#[derive(Debug)]
pub struct MovingConnection {
    pub(crate) client: Client,
    pub(crate) login: Option<Box<ServerLogin>>,
    pub(crate) affinity: Affinity,
    /// What the client has sent after its last request, in order.
    pub(crate) unread: Vec<Parcel>,
}

impl MovingConnection {
    /// The listener and the address of the client.
    pub fn client(&self) -> (ListenerId, Option<SocketAddr>) {
        (self.client.listener, self.client.address)
    }
}
