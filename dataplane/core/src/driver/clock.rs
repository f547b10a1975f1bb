//! The clocks of the process. The driver reads them once in each turn.

use crate::driver::watchdog::WatchdogClocks;
use base::{Monotonic, Now, WallMillis};
use rustix::time::{ClockId, clock_gettime};

#[inline]
pub fn now() -> Now {
    let wall = clock_gettime(ClockId::Realtime);
    Now {
        monotonic: monotonic(),
        wall: WallMillis(wall.tv_sec.saturating_mul(1000).saturating_add(wall.tv_nsec / 1_000_000)),
    }
}

pub fn monotonic() -> Monotonic {
    Monotonic(nanos(ClockId::Monotonic))
}

/// The closures of a constant would be compiled in the crate that uses it, which is not optimised.
pub static WATCHDOG_CLOCKS: WatchdogClocks =
    WatchdogClocks { now: || nanos(ClockId::Monotonic), on_cpu: || nanos(ClockId::ThreadCPUTime) };

#[inline]
fn nanos(clock: ClockId) -> u64 {
    let now = clock_gettime(clock);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The stages of a produce request need this. A coarse clock would move in steps of milliseconds.
    #[test]
    fn the_clock_resolves_a_microsecond() {
        let resolution = rustix::time::clock_getres(ClockId::Monotonic);
        assert!(resolution.tv_sec == 0 && resolution.tv_nsec <= 1000, "{resolution:?}");
        let step = || {
            let first = (WATCHDOG_CLOCKS.now)();
            std::iter::repeat_with(WATCHDOG_CLOCKS.now).find(|later| *later > first).expect("it never ends") - first
        };
        let smallest = std::iter::repeat_with(step).take(1000).min();
        assert!(smallest < Some(5000), "{smallest:?} ns");
    }
}
