//! Makes the timers of the coordinators wait for requests that clients have already sent. While this process or the
//! data plane is paused, heartbeats wait in sockets. A member whose heartbeat arrived in time must stay in its group.

use base::{Monotonic, RepeatedEvents};
use std::time::Duration;

/// How long timers wait for the data plane to forward the requests. With an overloaded data plane, a dead member stays
/// in its group for this much longer.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// What to do about a timer that may be due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimerStep {
    /// No timer is due, or requests have to be handled first.
    Wait,
    /// Send `ToDataplane::DrainSockets` with this number.
    Drain(u64),
    /// Timers that were due by this time may fire.
    Fire(Monotonic),
}

/// The data plane was asked to forward all requests that have arrived.
#[derive(Clone, Copy, Debug)]
struct Drain {
    started: Monotonic,
    /// Set when the data plane has answered: the number of large requests that it had announced by then. Their bodies
    /// may still be on their way.
    large_requests: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct RequestBarrier {
    /// All requests that had arrived by this time are handled.
    reached: Monotonic,
    drain: Option<Drain>,
    /// The number of the last drain.
    number: u64,
    timeouts: RepeatedEvents,
}

impl RequestBarrier {
    /// Decides about the earliest timer. `is_connected` says whether a data plane can be asked.
    /// `large_requests_ended(n)` says whether the first n large requests have arrived or were cancelled.
    pub fn advance(
        &mut self,
        now: Monotonic,
        due: Option<Monotonic>,
        is_connected: bool,
        large_requests_ended: impl Fn(u64) -> bool,
    ) -> TimerStep {
        if let Some(drain) = self.drain.take_if(|drain| drain.large_requests.is_some_and(&large_requests_ended)) {
            self.reached = drain.started;
        }
        if self.timeout_at().is_some_and(|at| at <= now) {
            if self.timeouts.begins(now, ()) {
                tracing::warn!("the data plane is slow to forward requests; timers no longer wait for them");
            }
            self.drain = None;
            self.reached = now;
        }
        match due {
            Some(due) if due > now => TimerStep::Wait,
            None => TimerStep::Wait,
            Some(due) if due <= self.reached => TimerStep::Fire(self.reached),
            Some(_) if !is_connected => TimerStep::Fire(now),
            Some(_) if self.drain.is_some() => TimerStep::Wait,
            Some(_) => {
                self.drain = Some(Drain { started: now, large_requests: None });
                self.number += 1;
                TimerStep::Drain(self.number)
            }
        }
    }

    /// The data plane has forwarded the requests, and has announced this many large ones so far.
    pub fn on_drained(&mut self, number: u64, large_requests: u64) {
        if let Some(drain) = self.drain.as_mut().filter(|_| number == self.number) {
            drain.large_requests = Some(large_requests);
        }
    }

    /// The data plane has disconnected and will not answer.
    pub fn cancel(&mut self) {
        self.drain = None;
    }

    pub fn timeout_at(&self) -> Option<Monotonic> {
        self.drain.map(|drain| drain.started + DRAIN_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(number: u64) -> Monotonic {
        Monotonic::ZERO + Duration::from_secs(number)
    }

    #[test]
    fn a_timer_fires_after_the_requests_that_came_before_it() {
        let mut barrier = RequestBarrier::default();
        let advance = |barrier: &mut RequestBarrier, now, ended: u64| {
            barrier.advance(second(now), Some(second(10)), true, |count| count <= ended)
        };
        assert_eq!(advance(&mut barrier, 9, 0), TimerStep::Wait, "it is not due");
        assert_eq!(advance(&mut barrier, 11, 0), TimerStep::Drain(1));
        assert_eq!(advance(&mut barrier, 12, 0), TimerStep::Wait);
        barrier.on_drained(1, 2);
        assert_eq!(advance(&mut barrier, 13, 1), TimerStep::Wait, "a large request is on its way");
        assert_eq!(advance(&mut barrier, 14, 2), TimerStep::Fire(second(11)));
    }

    #[test]
    fn a_timer_does_not_wait_for_a_slow_or_absent_data_plane() {
        let mut barrier = RequestBarrier::default();
        let due = Some(second(10));
        assert_eq!(barrier.advance(second(11), due, false, |_| true), TimerStep::Fire(second(11)));
        assert_eq!(barrier.advance(second(11), due, true, |_| true), TimerStep::Drain(1));
        assert_eq!(barrier.timeout_at(), Some(second(16)));
        barrier.on_drained(7, 0);
        assert_eq!(barrier.advance(second(15), due, true, |_| true), TimerStep::Wait, "7 answers another question");
        assert_eq!(barrier.advance(second(16), due, true, |_| true), TimerStep::Fire(second(16)));
    }
}
