//! The connections of share consumers. A share session ends with the one that opened it, so each member has its own.

use crate::Result;
use crate::raw::{RawConnection, describe_response};
use base::SortedMap;
use serde_json::Value;
use std::net::SocketAddr;
use wire::ApiKey;

pub(super) const SESSION_APIS: [ApiKey; 2] = [ApiKey::ShareFetch, ApiKey::ShareAcknowledge];

struct Unanswered {
    api: ApiKey,
    version: i16,
    correlation: i32,
}

pub(super) struct ShareSessions {
    address: SocketAddr,
    connections: SortedMap<String, RawConnection>,
    unanswered: SortedMap<String, Unanswered>,
}

impl ShareSessions {
    pub fn new(address: SocketAddr) -> ShareSessions {
        ShareSessions { address, connections: SortedMap::new(), unanswered: SortedMap::new() }
    }

    pub fn connection_of(&mut self, member: &str) -> &mut RawConnection {
        self.connections.entry(member.to_owned()).or_insert_with(|| RawConnection::new(self.address))
    }

    pub fn disconnect(&mut self, member: &str) {
        self.connections.remove(member);
        self.unanswered.remove(member);
    }

    /// Sends a request, and leaves its response to `receive`.
    pub fn send(&mut self, member: &str, api: ApiKey, version: i16, body: &[u8]) -> Result<()> {
        let correlation = self.connection_of(member).connection()?.send_body(api, version, body)?;
        self.unanswered.insert(member.to_owned(), Unanswered { api, version, correlation });
        Ok(())
    }

    pub fn receive(&mut self, member: &str) -> Result<Value> {
        let Unanswered { api, version, correlation } = self.unanswered.remove(member).ok_or("no request waits")?;
        let body = self.connection_of(member).connection()?.receive_body(api, version, correlation)?;
        Ok(describe_response(api, version, &body))
    }
}
