//! What the cores of one drive share, so that the work that nobody waits for does not delay commits
//! (nvme/CACHES.md#background-io).
//!
//! While clients commit, such work has a *window*: the bytes that all cores together may have in flight. The window
//! shrinks when commits get slow, and grows while they do not. Cores that wait for it take turns.

use base::{CoreId, Monotonic, SharedCoreSet};
use nvme_plan::Geometry;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::time::Duration;

/// The longest request beside commits. So much is always allowed, so the work goes on however slow commits are.
pub const PIECE_BYTES: u64 = 128 << 10;
const WINDOW_MAX: u64 = 8 << 20;
/// The drive counts as busy for this long after a commit for clients.
const BUSY_FOR: Duration = Duration::from_millis(500);
/// A slow commit takes a quarter off the window, and another one adds this part. So about one in 300 is slow.
const GROWTH_PART: u64 = 1024;
/// Beside commits, trims take at most this part of the time. A trim cannot be cut into short pieces.
const TRIM_PART: u32 = 250;
const TRIM_PAUSE_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct DriveBudget {
    window_min: u64,
    window: AtomicU64,
    in_flight: AtomicU64,
    /// When the last such request has ended.
    last_end: AtomicU64,
    busy_until: AtomicU64,
    next_trim: AtomicU64,
    waiting: SharedCoreSet,
    /// What all cores write in a day, if there is a budget for it.
    daily_bytes: AtomicU64,
}

impl DriveBudget {
    pub fn new(geometry: &Geometry) -> DriveBudget {
        // A request through the kernel spends much of its time outside the drive.
        let window_min = if geometry.reads_beside_commits { PIECE_BYTES } else { 2 * PIECE_BYTES };
        DriveBudget {
            window_min,
            window: AtomicU64::new(window_min),
            in_flight: AtomicU64::new(0),
            last_end: AtomicU64::new(0),
            busy_until: AtomicU64::new(0),
            next_trim: AtomicU64::new(0),
            waiting: SharedCoreSet::default(),
            daily_bytes: AtomicU64::new(0),
        }
    }

    /// Replaces one core's part of the daily bytes, and returns those of all cores.
    pub fn replace_daily_bytes(&self, before: u64, now: u64) -> u64 {
        let change = now.wrapping_sub(before);
        self.daily_bytes.fetch_add(change, Relaxed).wrapping_add(change)
    }

    /// Whether some core has lately committed for clients.
    #[inline]
    pub fn is_busy(&self, now: Monotonic) -> bool {
        now.0 < self.busy_until.load(Relaxed)
    }

    /// Most commits only read the shared time.
    #[inline]
    pub fn on_commit(&self, now: Monotonic) {
        if !self.is_busy(now + BUSY_FOR * 4 / 5) {
            self.busy_until.store((now + BUSY_FOR).0, Relaxed);
        }
    }

    /// Whether the drive has had requests within the window since this time.
    #[inline]
    pub fn has_worked_since(&self, since: Monotonic) -> bool {
        self.in_flight.load(Relaxed) > 0 || self.last_end.load(Relaxed) > since.0
    }

    /// A commit has run beside such requests.
    pub fn adapt(&self, was_slow: bool) {
        let window = self.window.load(Relaxed);
        let next = if was_slow { window / 4 * 3 } else { window + window / GROWTH_PART };
        self.window.store(next.clamp(self.window_min, WINDOW_MAX), Relaxed);
    }

    pub fn is_nearly_smallest(&self) -> bool {
        self.window.load(Relaxed) < self.window_min + PIECE_BYTES
    }

    /// Reserves `bytes` of the window, and returns whether there was room. An empty window takes a request of any size.
    pub fn try_take(&self, now: Monotonic, bytes: u64) -> bool {
        let window = if self.is_busy(now) { self.window.load(Relaxed) } else { u64::MAX };
        let add = |in_flight: u64| (in_flight == 0 || in_flight + bytes <= window).then_some(in_flight + bytes);
        self.in_flight.try_update(SeqCst, SeqCst, add).is_ok()
    }

    /// Takes bytes beyond the window.
    pub fn take(&self, bytes: u64) {
        self.in_flight.fetch_add(bytes, SeqCst);
    }

    pub fn give_back(&self, now: Monotonic, bytes: u64) {
        self.last_end.store(now.0, Relaxed);
        self.in_flight.fetch_sub(bytes, SeqCst);
    }

    pub fn waiting(&self) -> &SharedCoreSet {
        &self.waiting
    }

    /// Takes the waiting core that comes after this one out of the set.
    pub fn next_waiting(&self, after: CoreId) -> Option<CoreId> {
        let next = self.waiting.get().next_after(after)?;
        self.waiting.remove(next);
        Some(next)
    }

    /// Claims the next trim, or returns when to ask again.
    pub fn try_trim(&self, now: Monotonic) -> Result<(), Monotonic> {
        if !self.is_busy(now) {
            return Ok(());
        }
        let claim = |next: u64| (next <= now.0).then_some((now + TRIM_PAUSE_MAX).0);
        let claimed = self.next_trim.try_update(Relaxed, Relaxed, claim);
        claimed.map(drop).map_err(|next| Monotonic(next).min(now + BUSY_FOR / 5))
    }

    pub fn on_trimmed(&self, now: Monotonic, took: Duration) {
        self.next_trim.store((now + took.saturating_mul(TRIM_PART).min(TRIM_PAUSE_MAX)).0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Monotonic = Monotonic(1);

    fn pieces(budget: &DriveBudget, now: Monotonic) -> u64 {
        let count = (0..1000).take_while(|_| budget.try_take(now, PIECE_BYTES)).count() as u64;
        budget.give_back(now, count * PIECE_BYTES);
        count
    }

    #[test]
    fn the_window_holds_only_beside_commits_and_follows_their_speed() {
        let budget = DriveBudget::new(&Geometry::of_file(1));
        assert_eq!(pieces(&budget, NOW), 1000);
        budget.on_commit(NOW);
        assert_eq!(pieces(&budget, NOW), 2);
        (0..10_000).for_each(|_| budget.adapt(false));
        assert_eq!(pieces(&budget, NOW), 64);
        budget.adapt(true);
        assert_eq!(pieces(&budget, NOW), 48);
        (0..100).for_each(|_| budget.adapt(true));
        assert_eq!([pieces(&budget, NOW), pieces(&budget, NOW + BUSY_FOR)], [2, 1000]);
    }

    #[test]
    fn trims_beside_commits_leave_long_pauses() {
        let budget = DriveBudget::new(&Geometry::of_file(1));
        budget.on_commit(NOW);
        assert!(budget.try_trim(NOW).is_ok() && budget.try_trim(NOW).is_err(), "one at a time");
        budget.on_trimmed(NOW, Duration::from_micros(200));
        let next = NOW + Duration::from_millis(50);
        assert_eq!([budget.try_trim(NOW), budget.try_trim(next)], [Err(next), Ok(())]);
    }
}
