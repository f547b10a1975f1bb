//! Durations from settings and from peers.

use settings::SecurityProperties;
use std::time::Duration;

/// Ten years. Longer durations are cut to this, so that no clock overflows.
const MILLIS_MAX: i64 = 10 * 365 * 86_400_000;

/// A negative number gives zero.
pub(crate) fn from_millis(millis: i64) -> Duration {
    Duration::from_millis(millis.clamp(0, MILLIS_MAX) as u64)
}

/// `None` unless the setting is positive.
pub(crate) fn millis(properties: &SecurityProperties, name: &str) -> Option<Duration> {
    properties.integer(name).filter(|millis| *millis > 0).map(from_millis)
}
