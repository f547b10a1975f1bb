//! Who is at the other end of a connection.

use access::Caller;
use base::{ConnectionId, ListenerId, Principal};
use link::{CONNECTION_TEXT_BYTES_MAX, ConnectionUsage};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use wire::{Decoder, RequestHeaderView};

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
    /// That of the first request after the login.
    client_id: Box<str>,
    /// The requests that other cores have served, before the connection moved to this one.
    earlier_requests: u64,
    received_bytes: u64,
    sent_bytes: u64,
}

/// Each frame begins with its size.
const SIZE_BYTES: u64 = 4;

impl Client {
    pub fn new(id: ConnectionId, listener: ListenerId, address: Option<SocketAddr>, principal: Principal) -> Client {
        Client {
            id,
            listener,
            address,
            principal,
            software_name: String::new(),
            software_version: String::new(),
            client_id: Box::default(),
            earlier_requests: 0,
            received_bytes: 0,
            sent_bytes: 0,
        }
    }

    /// A request begins. `frame` lacks its size.
    #[inline]
    pub fn count_request(&mut self, frame: &[u8]) {
        if self.received_bytes == 0 {
            self.note_client_id(frame);
        }
        self.received_bytes += frame.len() as u64;
    }

    #[cold]
    fn note_client_id(&mut self, frame: &[u8]) {
        let id = RequestHeaderView::decode(&mut Decoder::new(frame)).ok().and_then(|header| header.client_id);
        self.client_id = id.map(|id| shortened(&id.lossy()).into()).unwrap_or_default();
    }

    #[inline]
    pub fn count_sent(&mut self, bytes: usize) {
        self.sent_bytes += bytes as u64;
    }

    /// The network has given these bytes back. They count again when they are sent.
    pub fn count_returned(&mut self, bytes: usize) {
        self.sent_bytes = self.sent_bytes.saturating_sub(bytes as u64);
    }

    /// The client for its next core. This core has begun so many `requests`.
    pub fn moved(&self, requests: u64) -> Client {
        Client { earlier_requests: self.earlier_requests + requests, ..self.clone() }
    }

    /// This core has begun so many `requests`.
    pub fn usage(&self, requests: u64, listener: &str) -> ConnectionUsage {
        let requests = self.earlier_requests + requests;
        ConnectionUsage {
            id: self.id,
            listener: shortened(listener),
            address: self.address.map(|address| address.ip()),
            principal: shortened(&self.principal.to_string()),
            client_id: self.client_id.to_string(),
            software_name: shortened(&self.software_name),
            software_version: shortened(&self.software_version),
            requests,
            received_bytes: self.received_bytes + requests * SIZE_BYTES,
            sent_bytes: self.sent_bytes,
        }
    }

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

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(CONNECTION_TEXT_BYTES_MAX)].to_owned()
}
