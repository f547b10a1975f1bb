//! Time. The driver of a loop reads the clocks once in each turn, and passes `Now` to all code. So the simulator can
//! run the same code with its own time.

use std::ops::Add;
use std::time::Duration;

/// Nanoseconds since an arbitrary start, from a clock that nobody can set. Deadlines and timers use it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Monotonic(pub u64);

impl Monotonic {
    pub const ZERO: Monotonic = Monotonic(0);

    /// The time since `earlier`. Zero if `earlier` is in the future.
    #[inline]
    pub fn since(self, earlier: Monotonic) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// The earliest of some deadlines. The largest time counts as none, because it never comes. Every turn of a loop
    /// calls this. It compiles to code without branches, which `flatten` and `min` of an iterator do not.
    #[inline]
    pub fn earliest<const N: usize>(deadlines: [Option<Monotonic>; N]) -> Option<Monotonic> {
        let earliest = deadlines.iter().fold(u64::MAX, |earliest, at| earliest.min(at.map_or(u64::MAX, |at| at.0)));
        (earliest != u64::MAX).then_some(Monotonic(earliest))
    }

    /// Whole milliseconds, rounded down.
    #[inline]
    pub fn millis(self) -> u64 {
        self.0 / 1_000_000
    }
}

impl Add<Duration> for Monotonic {
    type Output = Monotonic;
    #[inline]
    fn add(self, by: Duration) -> Monotonic {
        Monotonic(self.0.saturating_add(u64::try_from(by.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// Milliseconds since the Unix epoch, like the timestamps of records. An operator or NTP can set this clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallMillis(pub i64);

/// The time of a turn, on both clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    pub monotonic: Monotonic,
    pub wall: WallMillis,
}

/// `DeletionClock` distrusts changes of the wall clock from this size on.
const CLOCK_STEP_MIN: Duration = Duration::from_secs(60);
/// How long a wall clock that was set forward has to run before records are deleted by it.
const CLOCK_STEP_SETTLES: Duration = Duration::from_secs(3600);

/// The wall clock for deleting old records. If the wall clock is set forward by mistake, all records look old, and
/// deleted records cannot come back. So this clock ignores a step forward for `CLOCK_STEP_SETTLES`. It follows a step
/// back at once, because that deletes nothing. When a host has slept, its wall clock seems to have been set forward,
/// too. The first call of `look` trusts the wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeletionClock {
    /// The clocks at the last call of `look`, and its result.
    last: Option<(Now, WallMillis)>,
    /// When the wall clock was set forward. `None` while this clock follows it.
    ahead_since: Option<Monotonic>,
}

impl DeletionClock {
    /// A clock that trusts the wall clock now.
    pub fn at(now: Now) -> DeletionClock {
        DeletionClock { last: Some((now, now.wall)), ahead_since: None }
    }

    /// The time by which records may be deleted. Call it regularly, because it finds steps by comparing with the last
    /// call.
    pub fn look(&mut self, now: Now) -> WallMillis {
        let (last, last_result) = self.last.unwrap_or((now, now.wall));
        let passed = i64::try_from(now.monotonic.since(last.monotonic).as_millis()).unwrap_or(i64::MAX);
        let after = |wall: WallMillis| WallMillis(wall.0.saturating_add(passed));
        let step_min = CLOCK_STEP_MIN.as_millis() as i64;
        if now.wall.0.saturating_sub(after(last.wall).0).saturating_abs() >= step_min {
            // The wall clock was set again.
            self.ahead_since = None;
        }
        let expected = after(last_result);
        let wall = if now.wall.0.saturating_sub(expected.0) < step_min {
            self.ahead_since = None;
            now.wall
        } else if now.monotonic.since(*self.ahead_since.get_or_insert(now.monotonic)) < CLOCK_STEP_SETTLES {
            expected
        } else {
            self.ahead_since = None;
            now.wall
        };
        self.last = Some((now, wall));
        wall
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    /// The clocks `minutes` after the start, with a wall clock that is `ahead` by some milliseconds.
    fn at(minutes: u64, ahead: i64) -> Now {
        let monotonic = Monotonic(60_000_000_000 * minutes);
        Now { monotonic, wall: WallMillis(1_000 * HOUR + 60_000 * minutes as i64 + ahead) }
    }

    fn ahead(clock: &mut DeletionClock, minutes: u64, by: i64) -> i64 {
        clock.look(at(minutes, by)).0 - at(minutes, 0).wall.0
    }

    #[test]
    fn the_earliest_deadline_is_found() {
        assert_eq!(Monotonic::earliest([Some(Monotonic(7)), None, Some(Monotonic(3))]), Some(Monotonic(3)));
        assert_eq!(Monotonic::earliest([None, Some(Monotonic::ZERO + Duration::MAX)]), None);
    }

    #[test]
    fn a_step_forward_counts_after_an_hour_and_a_step_back_at_once() {
        let mut clock = DeletionClock::default();
        assert_eq!(ahead(&mut clock, 0, 0), 0);
        assert_eq!(ahead(&mut clock, 5, 3 * HOUR), 0);
        assert_eq!(ahead(&mut clock, 50, 3 * HOUR), 0);
        assert_eq!(ahead(&mut clock, 55, 0), 0, "the step was undone before it counted");
        assert_eq!(ahead(&mut clock, 60, 3 * HOUR), 0);
        assert_eq!(ahead(&mut clock, 119, 3 * HOUR), 0);
        assert_eq!(ahead(&mut clock, 120, 3 * HOUR), 3 * HOUR, "an hour has passed");
        assert_eq!(ahead(&mut clock, 125, 3 * HOUR), 3 * HOUR);
        assert_eq!(ahead(&mut clock, 130, -5 * HOUR), -5 * HOUR, "a step back counts at once");
        assert_eq!(ahead(&mut clock, 135, 0), -5 * HOUR, "a step forward does not");
        assert_eq!(ahead(&mut clock, 190, 9 * HOUR), -5 * HOUR, "each step forward starts a new hour");
        assert_eq!(ahead(&mut clock, 195, 0), -5 * HOUR);
        assert_eq!(ahead(&mut clock, 255, 0), 0);
    }

    #[test]
    fn small_corrections_of_the_wall_clock_count_at_once() {
        let mut clock = DeletionClock::default();
        for (minutes, by) in [(0, 0), (1, 50_000), (2, 20_000), (3, 70_000), (4, -100)] {
            assert_eq!(ahead(&mut clock, minutes, by), by);
        }
    }
}
