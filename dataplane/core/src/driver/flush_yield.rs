//! Lets a flush begin on a node that has no CPU beside its data cores, such as a virtual machine with one CPU.
//!
//! A worker thread of io_uring, or the node's I/O thread, begins the flush behind a commit. On such a node, that thread
//! usually runs only when the loop sleeps, so the device and the loop take turns instead of working at the same time.
//! Therefore the loop yields its CPU (sched_yield(2)) after a long turn.
//!
//! One yield for a turn is enough: more of them only add system calls. A real-time priority for the worker would need
//! privileges. A yield costs throughput while another process keeps the same CPU busy, so the loop then pauses its yields.

use base::{Durability, Monotonic};
use std::time::Duration;

/// The work of a long turn, as `Core::turn` counts it: a handful of requests. After less, the loop soon sleeps anyway.
const LONG_TURN: usize = 16;
/// A worker begins a flush within microseconds. If a yield takes this long, another thread has used a whole time slice.
const SLOW_YIELD: Duration = Duration::from_micros(500);
/// The loop does not yield for this long after a slow yield. That limits the time that it gives away.
const PAUSE: Duration = Duration::from_millis(100);

/// Decides when the loop yields.
pub(crate) struct FlushYield {
    /// The loop may yield from this time on. `None` if it never yields.
    allowed_from: Option<Monotonic>,
}

impl FlushYield {
    pub(crate) fn new(has_other_cpus: bool, durability: Durability) -> FlushYield {
        let helps = !has_other_cpus && durability == Durability::Flush;
        FlushYield { allowed_from: helps.then_some(Monotonic::ZERO) }
    }

    /// Whether the loop should yield after a turn with so much work, provided that the device has requests.
    pub(crate) fn is_due(&self, now: Monotonic, work: usize) -> bool {
        work >= LONG_TURN && self.allowed_from.is_some_and(|from| from <= now)
    }

    /// The loop has yielded at `began`, and has got its CPU back at `ended`.
    pub(crate) fn on_yielded(&mut self, began: Monotonic, ended: Monotonic) {
        if ended.since(began) >= SLOW_YIELD {
            self.allowed_from = Some(ended + PAUSE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Monotonic = Monotonic(1_000);

    #[test]
    fn a_yield_needs_a_long_turn_durability_flush_and_a_node_without_other_cpus() {
        assert!(FlushYield::new(false, Durability::Flush).is_due(NOW, LONG_TURN));
        assert!(!FlushYield::new(false, Durability::Flush).is_due(NOW, LONG_TURN - 1));
        assert!(!FlushYield::new(true, Durability::Flush).is_due(NOW, LONG_TURN));
        assert!(!FlushYield::new(false, Durability::Cache).is_due(NOW, LONG_TURN));
    }

    #[test]
    fn the_loop_keeps_its_cpu_for_a_while_after_a_slow_yield() {
        let mut policy = FlushYield::new(false, Durability::Flush);
        let (fast, slow) = (NOW + SLOW_YIELD / 2, NOW + SLOW_YIELD * 2);
        policy.on_yielded(NOW, fast);
        assert!(policy.is_due(fast, LONG_TURN));
        policy.on_yielded(fast, slow);
        assert!(!policy.is_due(slow + PAUSE / 2, LONG_TURN));
        assert!(policy.is_due(slow + PAUSE, LONG_TURN));
    }
}
