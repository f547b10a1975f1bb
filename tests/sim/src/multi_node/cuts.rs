//! The ways between hosts that are cut. They stop the packets of the fabric and the frames of ports alike.

use super::host::Host;
use base::Monotonic;
use wire::ApiKey;

/// No packet gets from one host to another. `None` stands for any host or TCP port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    pub from: Option<Host>,
    pub to: Option<Host>,
    /// The port at which the connection was accepted.
    pub port: Option<u16>,
    pub until: Monotonic,
}

/// The senders whose packets a cut loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    All,
    /// The end that has opened the connection, as behind a firewall.
    Dialers,
    Clients,
}

/// The way of a packet or a frame.
#[derive(Clone, Copy, Debug)]
pub struct Way {
    pub from: Host,
    pub to: Host,
    /// The port at which the connection was accepted.
    pub port: u16,
    /// The sender has opened the connection.
    pub is_from_dialer: bool,
}

impl Way {
    pub fn back(self) -> Way {
        Way { from: self.to, to: self.from, port: self.port, is_from_dialer: !self.is_from_dialer }
    }
}

#[derive(Default)]
pub struct Cuts {
    cuts: Vec<(Scope, Cut)>,
    /// No broker gets a request of this API through to another.
    pub stalled_api: Option<ApiKey>,
}

impl Cuts {
    pub fn add(&mut self, now: Monotonic, scope: Scope, cut: Cut) {
        self.cuts.retain(|(_, cut)| cut.until > now);
        self.cuts.push((scope, cut));
    }

    pub fn lift(&mut self, cut: Cut) {
        self.cuts.retain(|(_, other)| *other != cut);
    }

    pub fn block(&self, now: Monotonic, way: Way) -> bool {
        self.cuts.iter().any(|(scope, cut)| {
            let is_in_scope = match scope {
                Scope::All => true,
                Scope::Dialers => way.is_from_dialer,
                Scope::Clients => !matches!(way.from, Host::Node(_)),
            };
            is_in_scope
                && cut.until > now
                && cut.from.is_none_or(|host| host == way.from)
                && cut.to.is_none_or(|host| host == way.to)
                && cut.port.is_none_or(|port| port == way.port)
        })
    }
}

pub fn begins_request(bytes: &[u8], api: ApiKey) -> bool {
    // The API key follows the size of the frame.
    bytes.get(4..6) == Some(&(api as i16).to_be_bytes())
}
