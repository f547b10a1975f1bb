//! Shares one window among the responses that other brokers send to a port at the same time.
//!
//! A node that catches up asks many leaders from many cores. With a whole window each, their frames would overflow the
//! queue of the node's port on the switch (incast). So the stacks of a port count two things together. All connections
//! share one window for the first bytes of a response, because all leaders may answer at once. A response that has used
//! half of that becomes a *transfer*, and the transfers share one window again.

use base::Monotonic;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The window of a whole port. It carries 100 Gbit/s at a round-trip time of 80 us.
const PORT_WINDOW: u64 = 1 << 20;
/// Beyond this round-trip time, a window grows with it. The further bytes are on the way, and not in a queue.
const NEAR_ROUND_TRIP: Duration = Duration::from_micros(100);
/// A stack touches the shared counts at most this often.
const EXCHANGE_INTERVAL: Duration = Duration::from_micros(20);
/// Both counts lie in one word, the connections in its upper half.
const CONNECTION: u64 = 1 << 32;
const TRANSFER: u64 = 1;

/// The counts of all cores of a port. A clone is another handle to the same counts.
#[derive(Clone, Debug, Default)]
pub struct PortTransfers(Arc<AtomicU64>);

/// What one stack knows of the connections and transfers of its port.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    of_port: PortTransfers,
    own: u64,
    /// What this stack has added to `of_port`.
    published: u64,
    others: u64,
    next_exchange: Monotonic,
}

impl Transfers {
    pub(crate) fn new(of_port: PortTransfers) -> Transfers {
        Transfers { of_port, ..Transfers::default() }
    }

    /// This stack has so many connections to brokers open.
    pub(crate) fn set_connections(&mut self, count: usize) {
        self.own = count as u64 * CONNECTION + self.own % CONNECTION;
    }

    pub(crate) fn on_began(&mut self) {
        self.own += TRANSFER;
    }

    pub(crate) fn on_ended(&mut self) {
        debug_assert!(!self.own.is_multiple_of(CONNECTION), "a transfer has begun");
        self.own -= TRANSFER;
    }

    /// The window for the first bytes of a response.
    pub(crate) fn first_window(&mut self, now: Monotonic) -> u64 {
        self.exchange_if_due(now);
        PORT_WINDOW / ((self.own + self.others) / CONNECTION).max(1)
    }

    pub(crate) fn transfer_window(&self) -> u64 {
        PORT_WINDOW / ((self.own + self.others) % CONNECTION).max(1)
    }

    /// Tells the other stacks of a change that `first_window` has not.
    #[inline]
    pub(crate) fn on_time(&mut self, now: Monotonic) {
        if self.own != self.published {
            self.exchange_if_due(now);
        }
    }

    fn exchange_if_due(&mut self, now: Monotonic) {
        if now < self.next_exchange {
            return;
        }
        self.next_exchange = now + EXCHANGE_INTERVAL;
        let before = match self.own.wrapping_sub(self.published) {
            0 => self.of_port.0.load(Ordering::Relaxed),
            change => self.of_port.0.fetch_add(change, Ordering::Relaxed),
        };
        self.others = before - self.published;
        self.published = self.own;
    }
}

/// A window for a connection whose shortest round trip has taken this long.
pub(crate) fn at_distance(window: u64, round_trip: Duration) -> u64 {
    if round_trip <= NEAR_ROUND_TRIP {
        return window;
    }
    window.saturating_mul(round_trip.as_micros() as u64) / NEAR_ROUND_TRIP.as_micros() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stacks_of_a_port_share_one_window() {
        let of_port = PortTransfers::default();
        let [mut busy, mut other] = [(); 2].map(|()| Transfers::new(of_port.clone()));
        let at = |exchanges| Monotonic::ZERO + EXCHANGE_INTERVAL * exchanges;
        (0..63).for_each(|_| busy.on_began());
        busy.set_connections(127);
        busy.on_time(at(0));
        other.set_connections(1);
        other.on_began();
        assert_eq!((other.first_window(at(0)), other.transfer_window()), (PORT_WINDOW / 128, PORT_WINDOW / 64));
        (0..63).for_each(|_| busy.on_ended());
        busy.set_connections(255);
        busy.on_time(at(1));
        assert_eq!((other.first_window(at(1)), other.transfer_window()), (PORT_WINDOW / 256, PORT_WINDOW));
    }

    #[test]
    fn a_distant_broker_gets_a_larger_window() {
        assert_eq!([20, 100, 40_000].map(|micros| at_distance(10, Duration::from_micros(micros))), [10, 10, 4000]);
    }
}
