//! The seeds of the single node. `POLLUX_SIM_SEEDS` sets how many new seeds run at least, and
//! `POLLUX_SIM_SECONDS` for how long more of them follow. `POLLUX_SIM_FIRST` sets the first seed, `POLLUX_SIM_STEPS`
//! the length of each. Half as many seeds run over a port, and as many with compacted topics. A run counts what it is
//! there to show, and a count of zero fails it.

use base::SortedMap;
use pollux_sim::{COMPACTION_SEEDS, PORT_SEEDS, PortEvents, Stats};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

/// Faults that only many seeds cause for certain.
const RARE: [&str; 7] = [
    "empty batches served",
    "refused growths",
    "duplicates answered",
    "DeleteRecords answered",
    "retention audited",
    "steps of the wall clock",
    "refusals for the storage",
];
const FEW_SEEDS: u64 = 6;
const MANY_SEEDS: u64 = 60;

/// Returns whether so many seeds must cause this event.
fn is_certain(name: &str, seeds: u64) -> bool {
    seeds >= MANY_SEEDS || (seeds >= FEW_SEEDS && !RARE.contains(&name))
}

pub fn number(name: &str, default: u64) -> u64 {
    match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name} is no number: {text}")),
        Err(_) => default,
    }
}

/// Runs the seeds. Returns how often each kind of event occurred.
fn run_all(seeds: impl Iterator<Item = (u64, u64)>) -> SortedMap<&'static str, u64> {
    let (mut failed, mut counts) = (Vec::new(), SortedMap::new());
    for (seed, steps) in seeds {
        let Ok(outcome) = catch_unwind(AssertUnwindSafe(|| pollux_sim::run_seed(seed, steps))) else {
            failed.push((seed, steps));
            continue;
        };
        assert!(outcome.simulated >= pollux_sim::TIME_MIN && outcome.fault_counts.faults() >= pollux_sim::FAULTS_MIN);
        let of_port = outcome.port_events.list().into_iter().filter(|_| (PORT_SEEDS..COMPACTION_SEEDS).contains(&seed));
        let of_compaction = outcome.stats.list_of_compaction().into_iter().filter(|_| seed >= COMPACTION_SEEDS);
        let of_all = outcome.fault_counts.list().into_iter().chain(outcome.stats.list());
        for (name, count) in of_all.chain(of_port).chain(of_compaction) {
            *counts.entry(name).or_default() += count;
        }
    }
    assert!(failed.is_empty(), "sim --seed N --steps M repeats these: {failed:?}");
    counts
}

/// Runs new seeds, whose numbers are higher by `offset`. Returns how many have run, and how often each event occurred.
fn run_new(offset: u64, least: u64) -> (u64, SortedMap<&'static str, u64>) {
    let first = offset + number("POLLUX_SIM_FIRST", 1);
    let (steps, budget) = (number("POLLUX_SIM_STEPS", 4000), Duration::from_secs(number("POLLUX_SIM_SECONDS", 0)));
    let (began, mut count) = (Instant::now(), 0);
    let seeds = (first..).take_while(|seed| *seed < first + least || began.elapsed() < budget);
    let counts = run_all(seeds.inspect(|_| count += 1).map(|seed| (seed, steps)));
    println!("seeds {first}..{} of {steps} steps", first + count);
    println!("{counts:?}");
    (count, counts)
}

#[test]
fn seeds_over_a_port() {
    let (count, counts) = run_new(PORT_SEEDS, number("POLLUX_SIM_SEEDS", FEW_SEEDS).div_ceil(2));
    let asked = PortEvents::default().list().map(|(name, _)| name).into_iter().chain(["batches audited"]);
    let missing: Vec<_> = asked.filter(|name| count >= FEW_SEEDS / 2 && counts[name] == 0).collect();
    assert!(missing.is_empty(), "none of these in {count} seeds: {missing:?}");
}

#[test]
fn seeds_with_compacted_topics() {
    let (count, counts) = run_new(COMPACTION_SEEDS, number("POLLUX_SIM_SEEDS", FEW_SEEDS));
    let names = Stats::default().list_of_compaction().map(|(name, _)| name);
    let missing: Vec<_> = names.into_iter().filter(|name| is_certain(name, count) && counts[name] == 0).collect();
    assert!(missing.is_empty(), "none of these in {count} seeds: {missing:?}");
}

#[test]
fn seeds_of_this_run() {
    let (count, counts) = run_new(0, number("POLLUX_SIM_SEEDS", FEW_SEEDS));
    let asked = |name: &&str| is_certain(name, count);
    let missing: Vec<_> =
        counts.iter().filter(|(_, count)| **count == 0).map(|(name, _)| *name).filter(asked).collect();
    assert!(missing.is_empty(), "none of these in {count} seeds: {missing:?}");
}

#[test]
fn a_seed_repeats_exactly() {
    let (first, second) = (pollux_sim::run_seed(1001, 1500), pollux_sim::run_seed(1001, 1500));
    assert_eq!(first.trace, second.trace);
    assert!(first.stats.served > 0 && first.fault_counts.opened > 0, "it did something");
}

#[test]
fn a_seed_over_a_port_repeats_exactly() {
    let [first, second] = [(); 2].map(|()| pollux_sim::run_seed(PORT_SEEDS + 1001, 500));
    assert_eq!(first.trace, second.trace);
    assert!(first.stats.served > 0, "it did something");
}

#[test]
fn a_seed_with_compacted_topics_repeats_exactly() {
    let [first, second] = [(); 2].map(|()| pollux_sim::run_seed(COMPACTION_SEEDS + 1001, 1000));
    assert_eq!(first.trace, second.trace);
    assert!(first.stats.removals_checked > 0, "it did something");
}

#[test]
fn without_faults_everything_is_served() {
    let outcome = pollux_sim::run_plain(2, 1500);
    assert!(outcome.stats.acknowledged > 50 && outcome.stats.served > 50, "{:?}", outcome.stats);
    assert_eq!((outcome.stats.refused.len(), outcome.fault_counts.opened), (0, 1));
}
