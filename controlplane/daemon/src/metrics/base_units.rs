//! Prometheus wants times in seconds. The data plane counts some in smaller units, and these have both names.

use crate::prometheus::Page;
use counters::{CoreReadings, Counter};

const MILLIS_A_SECOND: f64 = 1e3;
const NANOS_A_SECOND: f64 = 1e9;

/// Writes the counter once more if its unit is a fraction of a second.
pub(super) fn put_in_seconds(page: &mut Page, counter: Counter, kind: &str, cores: &[CoreReadings]) {
    let (name, units_a_second) = match counter {
        Counter::BusyNanos => ("loop_busy_seconds_total", NANOS_A_SECOND),
        Counter::SleptNanos => ("loop_slept_seconds_total", NANOS_A_SECOND),
        Counter::ThrottledMillis => ("throttled_seconds_total", MILLIS_A_SECOND),
        Counter::CleanerLastRun => ("cleaner_last_run_timestamp_seconds", MILLIS_A_SECOND),
        Counter::LinkContact => ("link_last_contact_timestamp_seconds", MILLIS_A_SECOND),
        Counter::OldestTransaction => ("transaction_oldest_open_timestamp_seconds", MILLIS_A_SECOND),
        _ => return,
    };
    page.begin(name, kind, counter.help());
    for core in cores {
        page.sample(name, &format!("core=\"{}\"", core.core()), core.get(counter) as f64 / units_a_second);
    }
}
