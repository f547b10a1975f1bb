//! The round-trip time of a connection, and the retransmission timeout that follows from it (RFC 6298).

use base::Monotonic;
use std::time::Duration;

/// The timeout before the first measurement (RFC 6298, section 2.1).
pub(crate) const TIMEOUT_INITIAL: Duration = Duration::from_secs(1);
/// The same if the timer of the handshake has expired (RFC 6298, section 5.7).
const TIMEOUT_AFTER_LOST_SYN: Duration = Duration::from_secs(3);
/// The least that a timeout adds to the round-trip time. RFC 6298 asks for a second, and Linux uses this.
const TIMEOUT_MARGIN_NANOS: u64 = 200_000_000;
/// As in Linux. RFC 6298, section 2.5, allows any limit from 60 s on.
const TIMEOUT_MAX: Duration = Duration::from_secs(120);
/// The same two limits between brokers. A needless timeout costs a few segments, and the timestamps reveal it.
const BROKER_MARGIN_NANOS: u64 = 5_000_000;
const BROKER_TIMEOUT_MAX: Duration = Duration::from_secs(1);
/// The shortest round-trip time is forgotten after this long, because the path may have changed.
const MINIMUM_LASTS: Duration = Duration::from_secs(300);

/// All times are in nanoseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RoundTrip {
    smoothed: Option<u64>,
    variation: u64,
    minimum: u64,
    minimum_until: Monotonic,
    has_lost_syn: bool,
    is_to_broker: bool,
}

impl RoundTrip {
    /// For a new connection, before any measurement.
    pub(crate) fn after_handshake(has_lost_syn: bool) -> RoundTrip {
        RoundTrip { has_lost_syn, ..RoundTrip::default() }
    }

    /// The peer is another broker, so the timeouts are short from now on.
    pub(crate) fn set_broker(&mut self) {
        self.is_to_broker = true;
    }

    pub(crate) fn is_to_broker(&self) -> bool {
        self.is_to_broker
    }

    /// A segment that was sent once, at `sent_at`, has been acknowledged.
    pub(crate) fn measure(&mut self, now: Monotonic, sent_at: Monotonic) {
        let sample = now.0.saturating_sub(sent_at.0);
        (self.smoothed, self.variation) = match self.smoothed {
            None => (Some(sample), sample / 2),
            Some(smoothed) => (Some((7 * smoothed + sample) / 8), (3 * self.variation + smoothed.abs_diff(sample)) / 4),
        };
        if sample <= self.minimum || now >= self.minimum_until {
            (self.minimum, self.minimum_until) = (sample, now + MINIMUM_LASTS);
        }
    }

    pub(crate) fn smoothed(&self) -> Option<Duration> {
        self.smoothed.map(Duration::from_nanos)
    }

    pub(crate) fn minimum(&self) -> Duration {
        Duration::from_nanos(self.minimum)
    }

    /// The retransmission timeout after it has doubled `backoff` times.
    pub(crate) fn timeout(&self, backoff: u8) -> Duration {
        let first = self.first_timeout(if self.is_to_broker { BROKER_MARGIN_NANOS } else { TIMEOUT_MARGIN_NANOS });
        let most = match self.is_to_broker {
            true => first.saturating_mul(2).clamp(BROKER_TIMEOUT_MAX.as_nanos() as u64, TIMEOUT_MAX.as_nanos() as u64),
            false => TIMEOUT_MAX.as_nanos() as u64,
        };
        Duration::from_nanos(first.saturating_mul(1 << backoff.min(16)).min(most))
    }

    /// After so long without sending, a connection begins slow start again. A broker's short timeout would pass
    /// between two responses.
    pub(crate) fn idle_time(&self) -> Duration {
        Duration::from_nanos(self.first_timeout(TIMEOUT_MARGIN_NANOS))
    }

    fn first_timeout(&self, margin_min: u64) -> u64 {
        let initial = if self.has_lost_syn { TIMEOUT_AFTER_LOST_SYN } else { TIMEOUT_INITIAL };
        self.smoothed.map_or(initial.as_nanos() as u64, |smoothed| smoothed + margin_min.max(4 * self.variation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_follows_rfc_6298_between_its_limits() {
        let (mut round_trip, millis) = (RoundTrip::default(), |millis| Monotonic::ZERO + Duration::from_millis(millis));
        assert_eq!(round_trip.timeout(0), TIMEOUT_INITIAL);
        round_trip.measure(millis(400), millis(0));
        assert_eq!([0, 1, 200].map(|backoff| round_trip.timeout(backoff).as_millis()), [1200, 2400, 120_000]);
        round_trip.measure(millis(1200), millis(400));
        assert_eq!((round_trip.timeout(0).as_millis(), round_trip.minimum().as_millis()), (450 + 4 * 250, 400));
        (0..200).for_each(|_| round_trip.measure(millis(2000), millis(2000)));
        assert_eq!(round_trip.timeout(0).as_millis(), 200);
        round_trip.set_broker();
        assert_eq!([0, 1, 200].map(|backoff| round_trip.timeout(backoff).as_millis()), [5, 10, 1000]);
        assert_eq!(round_trip.idle_time().as_millis(), 200);
    }
}
