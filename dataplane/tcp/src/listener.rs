//! A listening TCP port: its handshakes, and the connections that wait to be accepted.

use crate::report::ConnectionId;
use crate::secret::COOKIE_PERIOD;
use base::Monotonic;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

/// How long after a dropped cookie the further segments of its client may arrive.
const AFTER_DROPPED_COOKIE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Listener {
    address: SocketAddr,
    backlog: usize,
    handshakes: usize,
    established: VecDeque<ConnectionId>,
    /// Cookies are checked only while some may be valid. So nobody can try to guess one at other times.
    cookies_until: Monotonic,
    resets_from: Monotonic,
}

impl Listener {
    pub(crate) fn new(address: SocketAddr, backlog: usize) -> Listener {
        Listener {
            address,
            backlog,
            handshakes: 0,
            established: VecDeque::new(),
            cookies_until: Monotonic::ZERO,
            resets_from: Monotonic::ZERO,
        }
    }

    /// A wildcard stands for all addresses of the port, of both IP versions.
    pub(crate) fn serves(&self, local: SocketAddr) -> bool {
        self.address.port() == local.port() && (self.address.ip().is_unspecified() || self.address.ip() == local.ip())
    }

    /// No handshake may begin or end.
    pub(crate) fn is_full(&self) -> bool {
        self.established.len() >= self.backlog
    }

    /// Counts a new handshake. Returns false if there are too many, so that this one needs a cookie.
    pub(crate) fn begin_handshake(&mut self, now: Monotonic) -> bool {
        let has_room = self.handshakes < self.backlog;
        if has_room {
            self.handshakes += 1;
        } else {
            self.cookies_until = now + 2 * COOKIE_PERIOD;
        }
        has_room
    }

    pub(crate) fn end_handshake(&mut self) {
        self.handshakes -= 1;
    }

    pub(crate) fn expects_cookies(&self, now: Monotonic) -> bool {
        now < self.cookies_until
    }

    /// The listener was full when a valid cookie came. Its client believes that it is connected, and sends on. Only its first
    /// segment proves the cookie, so the others must get no reset until it has repeated that one.
    pub(crate) fn on_dropped_cookie(&mut self, now: Monotonic) {
        self.resets_from = now + AFTER_DROPPED_COOKIE;
    }

    pub(crate) fn may_reset(&self, now: Monotonic) -> bool {
        now >= self.resets_from
    }

    pub(crate) fn push(&mut self, id: ConnectionId) {
        self.established.push_back(id);
    }

    pub(crate) fn accept(&mut self) -> Option<ConnectionId> {
        self.established.pop_front()
    }
}
