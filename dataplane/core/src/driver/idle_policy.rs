//! What a loop does when it has no work. It may sleep only if everything that it waits for can wake it.

use std::time::Duration;

/// On a CPU that it shares, a polling loop yields after so many empty turns.
const YIELD_AFTER: u32 = 64;
/// After so many, it sleeps for `PAUSE` between two turns, unless it waits for a device that cannot wake it.
const PAUSE_AFTER: u32 = 1000;
pub(crate) const PAUSE: Duration = Duration::from_micros(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Idle {
    /// Sleep until something wakes the loop.
    Sleep,
    /// Look for work again at once.
    Poll,
    /// Let other threads run, and then look again.
    Yield,
    /// Sleep for `PAUSE`, and then look again.
    Pause,
}

pub(crate) struct IdlePolicy {
    /// The port is the network interface, as DPDK calls it.
    port_wakes: bool,
    device_wakes: bool,
    shares_cpu: bool,
    empty_turns: u32,
}

impl IdlePolicy {
    pub(crate) fn new(port_wakes: bool, device_wakes: bool, shares_cpu: bool) -> IdlePolicy {
        IdlePolicy { port_wakes, device_wakes, shares_cpu, empty_turns: 0 }
    }

    pub(crate) fn on_work(&mut self) {
        self.empty_turns = 0;
    }

    /// The loop has found no work. `has_requests` tells whether the device has requests in flight.
    pub(crate) fn on_empty_turn(&mut self, has_requests: impl FnOnce() -> bool) -> Idle {
        let polls_device = !self.device_wakes && has_requests();
        if self.port_wakes && !polls_device {
            return Idle::Sleep;
        }
        self.empty_turns = self.empty_turns.saturating_add(1);
        if !self.shares_cpu || self.empty_turns < YIELD_AFTER {
            Idle::Poll
        } else if polls_device || self.empty_turns < PAUSE_AFTER {
            Idle::Yield
        } else {
            Idle::Pause
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Idle::*;
    use super::*;

    #[test]
    fn a_loop_sleeps_only_if_all_that_it_waits_for_can_wake_it() {
        // Port wakes, device wakes, CPU is shared, requests in flight; what follows empty turns 63, 64, 999 and 1,000.
        for (row @ (port, device, shared, requests), expected) in [
            ((true, true, true, true), [Sleep; 4]),
            ((true, false, false, false), [Sleep; 4]),
            ((true, false, false, true), [Poll; 4]),
            ((true, false, true, true), [Poll, Yield, Yield, Yield]),
            ((false, true, false, false), [Poll; 4]),
            ((false, true, true, true), [Poll, Yield, Yield, Pause]),
            ((false, false, true, false), [Poll, Yield, Yield, Pause]),
            ((false, false, true, true), [Poll, Yield, Yield, Yield]),
        ] {
            let mut policy = IdlePolicy::new(port, device, shared);
            for _ in 0..2 {
                let steps: Vec<Idle> = (0..1000).map(|_| policy.on_empty_turn(|| requests)).collect();
                assert_eq!([63, 64, 999, 1000].map(|turn| steps[turn - 1]), expected, "{row:?}");
                policy.on_work();
            }
        }
    }
}
