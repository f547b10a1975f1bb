//! Measures a workload in a process of its own. So each run takes its memory from the kernel, as a node does, and a small
//! run cannot reuse the heap of an earlier one.

use super::meter::Meter;
use std::process::Command;
use std::time::Duration;

/// Tells the new process the size.
const SIZE: &str = "POLLUX_SCALE_SIZE";
/// The line with the result begins so.
const RESULT: &str = "measured: ";

pub struct Cost {
    pub time: Duration,
    pub peak_bytes: i64,
}

/// Runs a test of this executable, which calls `size_to_measure` and `report`.
pub fn measure(test: &str, workload: &str, size: i64) -> Cost {
    let output = Command::new(std::env::current_exe().expect("this executable"))
        .args([test, "--exact", "--ignored", "--nocapture"])
        .env("POLLUX_SCALE_ONLY", workload)
        .env(SIZE, size.to_string())
        .output()
        .expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    let result = text.lines().find_map(|line| line.strip_prefix(RESULT)?.split_once(' '));
    let (nanos, bytes) = result.expect("a result");
    Cost { time: Duration::from_nanos(nanos.parse().expect("a time")), peak_bytes: bytes.parse().expect("a size") }
}

/// `None` unless `measure` has started this process.
pub fn size_to_measure() -> Option<i64> {
    std::env::var(SIZE).ok().map(|text| text.parse().expect("a size"))
}

pub fn report(meter: &Meter) {
    println!("\n{meter}{RESULT}{} {}", meter.time().as_nanos(), meter.peak_bytes());
}
