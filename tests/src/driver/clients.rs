//! The loop of the driver's thread. It sleeps until a socket or a client has something to do.

use super::sockets::{Arrival, ClientSockets, Sockets};
use crate::Result;
use base::{Monotonic, NodeId, Now, WallMillis};
use std::time::{Duration, Instant, SystemTime};
use workloads::{Carrier, History, Shared};

pub(crate) fn wall_time() -> WallMillis {
    WallMillis(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64)
}

/// What the thread shares with the campaign.
pub(super) struct Clients {
    pub carriers: Vec<Carrier>,
    pub history: History,
    pub stale_node: Option<NodeId>,
    /// The campaign has ended, or a client has found a violation.
    pub must_stop: bool,
    began: Instant,
}

impl Clients {
    pub fn new() -> Clients {
        let history = History::default();
        Clients { carriers: Vec::new(), history, stale_node: None, must_stop: false, began: Instant::now() }
    }

    pub fn time(&self) -> Monotonic {
        Monotonic::ZERO + self.began.elapsed()
    }

    /// Returns the time until the next turn is due.
    fn turn(&mut self, arrivals: Vec<Arrival>, sockets: &mut Sockets) -> Result<Option<Duration>> {
        for Arrival { client, connection, bytes, is_closed } in arrivals {
            self.carriers[client].receive(connection, &bytes);
            if is_closed {
                self.carriers[client].on_closed(connection);
            }
        }
        let began = self.time();
        for client in 0..self.carriers.len() {
            if self.carriers[client].wakes_at().is_some_and(|due| due <= began) {
                let time = self.time();
                self.history.set_time(Now { monotonic: time, wall: wall_time() });
                let mut transport = ClientSockets { sockets, client, stale_node: self.stale_node };
                self.carriers[client].turn(time, &mut self.history, &mut transport)?;
            }
        }
        let time = self.time();
        Ok(self.carriers.iter().filter_map(Carrier::wakes_at).min().map(|due| due.max(time).since(time)))
    }
}

pub(super) fn carry(clients: &Shared<Clients>, mut sockets: Sockets) -> Result<()> {
    let mut timeout = None;
    loop {
        let arrivals = sockets.wait(timeout)?;
        let mut clients = clients.lock();
        if clients.must_stop {
            return Ok(());
        }
        timeout = clients.turn(arrivals, &mut sockets).inspect_err(|_| clients.must_stop = true)?;
    }
}
