//! Runs seeds of `simulation.rs`. The test fails if a kind of operation never happened.
//!
//! `POLLUX_LOG_SEEDS` sets the least number of seeds, and `POLLUX_LOG_SECONDS` the time for which more of them run.
//! `POLLUX_LOG_FIRST_SEED` sets the first seed, and `POLLUX_LOG_OPERATIONS` the length of each. `POLLUX_LOG_SEED` runs
//! a single seed. Seeds that have failed before run every time.

use crate::common::Driver;
use crate::simulation::{Counts, OPERATIONS_MIN, run};
use std::time::{Duration, Instant};

/// Seeds that have failed before.
const FAILED_BEFORE: [u64; 15] = [
    1796028424, 1796028573, 1796028635, 1796100146, 1796300280, 1796300489, 1796300571, 1796300668, 1796300707,
    1796300772, 1796301108, 1796600157, 1797000036, 1797006683, 1797016626,
];

/// Kinds of events that must happen in a run over several seeds.
const KINDS: [&str; 29] = [
    "appends",
    "appends of a follower",
    "appends refused for want of room or time",
    "blocks grown",
    "checkpoints",
    "copies compared",
    "crashes inside a recovery",
    "creations",
    "deletions",
    "epochs",
    "empty epochs removed",
    "high watermarks",
    "local deletions",
    "log starts",
    "openings under another number of cores",
    "operations",
    "partitions compared",
    "partitions whose last operations were lost",
    "power losses",
    "reads compared",
    "restarts at an offset",
    "restarts with a large state",
    "restarts with a state",
    "transaction markers",
    "trims that failed",
    "trims that were late",
    "truncations",
    "truncations that read",
    "views saved",
];

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

#[test]
fn every_crash_leaves_what_was_acknowledged() {
    run_seeds(|_| Driver::Direct, &[]);
}

#[test]
fn every_crash_leaves_what_was_acknowledged_through_spdk() {
    run_seeds(|seed| Driver::Spdk { is_fabrics: seed % 2 == 0 }, &["blocks grown"]);
}

/// `impossible` are the kinds of events that cannot happen with these drivers.
fn run_seeds(driver: fn(u64) -> Driver, impossible: &[&str]) {
    let run = |seed, operations| run(seed, driver(seed), operations);
    let operations = number("POLLUX_LOG_OPERATIONS", OPERATIONS_MIN);
    if let Ok(seed) = std::env::var("POLLUX_LOG_SEED") {
        run(seed.parse().expect("a seed is a number"), operations);
        return;
    }
    let (first, least) = (number("POLLUX_LOG_FIRST_SEED", 1), number("POLLUX_LOG_SEEDS", 8));
    let (began, budget) = (Instant::now(), Duration::from_secs(number("POLLUX_LOG_SECONDS", 0)));
    let (mut all, mut seeds) = (Counts::new(), 0);
    let new = (first..).take_while(|seed| *seed < first + least || began.elapsed() < budget).inspect(|_| seeds += 1);
    for seed in new.chain(FAILED_BEFORE) {
        for (what, count) in run(seed, operations) {
            *all.entry(what).or_default() += count;
        }
    }
    println!("seeds {first}..{}: {all:?}", first + seeds);
    let possible = KINDS.iter().filter(|kind| !impossible.contains(kind));
    let missing: Vec<_> = possible.filter(|kind| all.get(*kind).is_none_or(|count| *count == 0)).collect();
    assert!(seeds < 8 || missing.is_empty(), "none of these in {seeds} seeds from {first}: {missing:?}");
}
