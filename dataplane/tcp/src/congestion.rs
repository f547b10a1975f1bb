//! The congestion window: slow start (RFC 5681), and then CUBIC (RFC 9438) or NewReno. All windows are in bytes.

use base::{CongestionControl, Monotonic};
use std::time::Duration;

/// Segments of the initial window (RFC 6928).
const INITIAL_SEGMENTS: u64 = 10;
/// The constants of RFC 9438, sections 4.2, 4.3 and 4.6.
const C: f64 = 0.4;
const BETA: f64 = 0.7;
const ALPHA: f64 = 3.0 * (1.0 - BETA) / (1.0 + BETA);

/// One stage of congestion avoidance in CUBIC.
#[derive(Clone, Copy, Debug)]
struct Epoch {
    began: Monotonic,
    /// K: seconds after which the window is back at `plateau`.
    seconds_to_plateau: f64,
    plateau: f64,
    /// W_est: the window that Reno would have.
    reno_window: f64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Congestion {
    algorithm: CongestionControl,
    window: u64,
    /// ssthresh. None before the first loss.
    threshold: Option<u64>,
    /// W_max: where CUBIC expects the next loss.
    window_at_loss: f64,
    epoch: Option<Epoch>,
    /// Growth of less than a byte that has not been added yet.
    growth_left: f64,
}

impl Congestion {
    /// If the handshake timed out more than once, the window starts at one segment (RFC 6928, section 2).
    pub(crate) fn new(algorithm: CongestionControl, mss: u64, has_timed_out_twice: bool) -> Congestion {
        let window = if has_timed_out_twice { mss } else { INITIAL_SEGMENTS * mss };
        Congestion { algorithm, window, threshold: None, window_at_loss: 0.0, epoch: None, growth_left: 0.0 }
    }

    pub(crate) fn window(&self) -> u64 {
        self.window
    }

    /// `bytes` have reached the peer. `used` is the most that was in flight during the last round trip. A window that
    /// the sender does not fill says nothing about the network, so it does not grow (RFC 9438, section 5.8).
    pub(crate) fn on_delivered(&mut self, now: Monotonic, bytes: u64, used: u64, mss: u64, round_trip: Duration) {
        let threshold = self.threshold.unwrap_or(u64::MAX);
        if self.window < threshold {
            self.window = (self.window + bytes).min(threshold).min(self.window.max(2 * used));
        } else if used + mss <= self.window {
            self.epoch = None;
        } else {
            let (window, bytes, mss) = (self.window as f64, bytes as f64, mss as f64);
            self.growth_left += match self.algorithm {
                CongestionControl::NewReno => mss * bytes / window,
                CongestionControl::Cubic => self.cubic_growth(now, bytes, mss, round_trip),
            };
            let whole = self.growth_left as u64;
            self.growth_left -= whole as f64;
            self.window += whole;
        }
    }

    /// RFC 9438, sections 4.2 to 4.5.
    fn cubic_growth(&mut self, now: Monotonic, bytes: f64, mss: f64, round_trip: Duration) -> f64 {
        let window = self.window as f64;
        let plateau = self.window_at_loss.max(window);
        let epoch = self.epoch.get_or_insert_with(|| {
            let seconds_to_plateau = ((plateau - window) / mss / C).cbrt();
            Epoch { began: now, seconds_to_plateau, plateau, reno_window: window }
        });
        let alpha = if epoch.reno_window < epoch.plateau { ALPHA } else { 1.0 };
        epoch.reno_window += alpha * mss * bytes / window;
        let seconds = (now.since(epoch.began) + round_trip).as_secs_f64() - epoch.seconds_to_plateau;
        let target = (C * seconds.powi(3) * mss + epoch.plateau).clamp(window, 1.5 * window);
        ((target - window) * (bytes / window).min(1.0)).max(epoch.reno_window - window)
    }

    /// Reduces the window after a loss with `flight` bytes unacknowledged.
    pub(crate) fn on_loss(&mut self, flight: u64, mss: u64) {
        let window = self.window as f64;
        let reduced = match self.algorithm {
            CongestionControl::NewReno => flight.min(self.window) / 2,
            CongestionControl::Cubic => (window * BETA) as u64,
        };
        // Fast convergence (RFC 9438, section 4.7).
        self.window_at_loss = if window < self.window_at_loss { window * (1.0 + BETA) / 2.0 } else { window };
        self.window = reduced.max(2 * mss);
        (self.threshold, self.epoch) = (Some(self.window), None);
    }

    /// Begins slow start again (RFC 9438, section 4.8). `on_loss` has set the threshold.
    pub(crate) fn on_timeout(&mut self, mss: u64) {
        (self.window, self.window_at_loss, self.epoch) = (mss, 0.0, None);
    }

    /// The connection has sent nothing for longer than a retransmission timeout (RFC 5681, section 4.1).
    pub(crate) fn on_idle(&mut self, mss: u64) {
        self.threshold = self.threshold.map(|threshold| threshold.max(self.window / 4 * 3));
        (self.window, self.epoch) = (self.window.min(INITIAL_SEGMENTS * mss), None);
    }

    /// Returns to the state before a loss that was none (RFC 9438, section 4.9).
    pub(crate) fn restore(&mut self, before: Congestion) {
        *self = Congestion { window: self.window.max(before.window), ..before };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MSS: u64 = 1000;

    /// The window in segments after so many round trips in which it was full, from a loss at 1000 segments.
    fn after_loss(algorithm: CongestionControl, round_trip: Duration, rounds: u32) -> u64 {
        let mut congestion = Congestion::new(algorithm, MSS, false);
        congestion.on_delivered(Monotonic::ZERO, 990 * MSS, 1000 * MSS, MSS, round_trip);
        congestion.on_loss(congestion.window(), MSS);
        for round in 0..rounds {
            for _ in 0..congestion.window() / MSS {
                congestion.on_delivered(
                    Monotonic::ZERO + round_trip * round,
                    MSS,
                    congestion.window(),
                    MSS,
                    round_trip,
                );
            }
        }
        (congestion.window() + MSS / 2) / MSS
    }

    #[test]
    fn new_reno_halves_the_window_and_adds_a_segment_in_each_round_trip() {
        assert_eq!([0, 20].map(|rounds| after_loss(CongestionControl::NewReno, Duration::ZERO, rounds)), [500, 520]);
    }

    #[test]
    fn cubic_is_back_at_the_old_window_after_k_seconds_and_then_grows_faster() {
        // K is the cube root of 300 / 0.4, which is 9.1.
        let windows =
            [0, 45, 91, 191].map(|rounds| after_loss(CongestionControl::Cubic, Duration::from_millis(100), rounds));
        assert!(matches!(windows, [700, 955..=965, 999..=1001, 1385..=1405]), "{windows:?}");
    }

    #[test]
    fn cubic_grows_like_reno_when_round_trips_are_short() {
        assert_eq!(after_loss(CongestionControl::Cubic, Duration::from_micros(10), 100), 753);
    }

    #[test]
    fn a_window_that_is_not_used_does_not_grow() {
        let mut congestion = Congestion::new(CongestionControl::Cubic, MSS, false);
        (0..100).for_each(|_| congestion.on_delivered(Monotonic::ZERO, MSS, MSS, MSS, Duration::ZERO));
        assert_eq!(congestion.window(), INITIAL_SEGMENTS * MSS);
    }
}
