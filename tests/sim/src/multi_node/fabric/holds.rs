//! Requests that the network keeps for seconds, as a proxy or a router may. They arrive although their sender has given up.

use super::{Direction, End, Fabric, Host, Packet};
use base::Monotonic;
use std::time::Duration;
use wire::ApiKey;

pub const LATE_FROM_CLIENTS: &str = "requests that arrived after their client had given up";
pub const LATE_FROM_NODES: &str = "requests that arrived after their node had given up";
/// The end of the connection follows so much later, so that the receiver has time to carry the request out.
const RESET_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// The requests for which a client calls `Fabric::may_hold`.
    OfClients,
    BetweenNodes(ApiKey),
}

impl Direction {
    /// The sender gives up. Only the held request stays on its way.
    pub(super) fn abandon(&mut self, held_until: Monotonic) {
        self.packets.truncate(1);
        self.packets.push_back((held_until + RESET_DELAY, Packet::Reset));
        self.is_closed = true;
    }
}

impl Fabric {
    /// The next request of this kind takes so long.
    pub fn hold_next(&mut self, traffic: Traffic, time: Duration) {
        self.holds.push((traffic, time));
    }

    /// Holds no further request. Returns when the last held one arrives.
    pub fn end_holds(&mut self) -> Monotonic {
        self.holds.clear();
        self.directions.values().filter_map(|direction| direction.held_until).fold(self.now, Monotonic::max)
    }

    /// The checks of the client's next request allow that it arrives late.
    pub fn may_hold(&mut self, end: End) {
        self.hold_if_wanted(end, Traffic::OfClients);
    }

    /// How much longer the network keeps a request from this end.
    pub fn held_for(&self, end: End) -> Option<Duration> {
        Some(self.directions.get(&end)?.held_until?.max(self.now).since(self.now))
    }

    pub(super) fn may_hold_between_nodes(&mut self, end: End, packet: &Packet) {
        let is_wanted =
            |traffic: &Traffic| matches!(traffic, Traffic::BetweenNodes(api) if packet.begins_request(*api));
        if let Some(traffic) = self.holds.iter().map(|(traffic, _)| *traffic).find(is_wanted)
            && end.has_dialed()
            && self.directions.get(&end).is_some_and(|direction| matches!(direction.from, Host::Node(_)))
        {
            self.hold_if_wanted(end, traffic);
        }
    }

    fn hold_if_wanted(&mut self, end: End, traffic: Traffic) {
        if let Some(index) = self.holds.iter().position(|(wanted, _)| *wanted == traffic)
            && let Some(direction) = self.directions.get_mut(&end).filter(|direction| direction.packets.is_empty())
        {
            let (_, lasts) = self.holds.remove(index);
            tracing::info!(from = ?direction.from, to = ?direction.to, ?traffic, ?lasts, "FAULT holds a request");
            direction.held_until = Some(self.now + lasts);
        }
    }
}
