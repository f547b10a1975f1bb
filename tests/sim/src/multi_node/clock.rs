//! The clocks of one machine. The simulation itself runs on the *true time*, which no node can read.

use crate::scenario::START;
use base::{Monotonic, Now, Random, WallMillis};
use std::time::Duration;

const MILLION: u64 = 1_000_000;
/// NTP changes the rate of a clock by at most 500 parts per million.
const DRIFT_MAX: u64 = 500;
const UPTIME_MAX: Duration = Duration::from_secs(1000);
const FIRST_SKEW_MAX_MS: u64 = 50;

pub fn true_wall(time: Monotonic) -> WallMillis {
    WallMillis(START.wall.0 + time.millis() as i64)
}

#[derive(Clone, Copy, Debug)]
pub struct MachineClock {
    /// The monotonic clock at the true time zero.
    origin: Monotonic,
    /// Ticks of the monotonic clock in a million true ones.
    rate: u64,
    /// How far the wall clock is ahead.
    skew_ms: i64,
}

impl MachineClock {
    /// Shows the true time.
    pub const TRUE: MachineClock = MachineClock { origin: Monotonic::ZERO, rate: MILLION, skew_ms: 0 };

    pub fn new(random: &mut Random) -> MachineClock {
        MachineClock {
            origin: Monotonic(random.below(UPTIME_MAX.as_nanos() as u64)),
            rate: MILLION - DRIFT_MAX + random.below(2 * DRIFT_MAX),
            skew_ms: random.below(FIRST_SKEW_MAX_MS) as i64,
        }
    }

    pub fn read(&self, time: Monotonic) -> Now {
        Now {
            monotonic: Monotonic(self.origin.0 + time.0 * self.rate / MILLION),
            wall: WallMillis(true_wall(time).0 + self.skew_ms),
        }
    }

    /// The true time at which the monotonic clock reaches a deadline.
    pub fn true_time_of(&self, deadline: Monotonic) -> Monotonic {
        Monotonic(deadline.0.saturating_sub(self.origin.0).saturating_mul(MILLION).div_ceil(self.rate))
    }

    pub fn skew_ms(&self) -> i64 {
        self.skew_ms
    }

    pub fn step_wall(&mut self, millis: i64) {
        self.skew_ms += millis;
    }
}
