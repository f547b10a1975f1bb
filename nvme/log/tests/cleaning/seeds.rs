//! Runs the seeds of `simulation.rs`, and proves that they find deliberate mistakes.
//!
//! `POLLUX_CLEANER_SEEDS` sets the number of seeds, and `POLLUX_CLEANER_FIRST_SEED` the first of them.

use super::harness::{FAILURES_MAX, Tally, Violation, number_from_environment};
use super::simulation::{PHASES, run};
use mistakes::Mistake;
use std::panic::catch_unwind;

const SEEDS: u64 = 200;
/// Seeds that have failed before. They run every time.
const FAILED_BEFORE: [u64; 8] = [28, 40, 308, 1693, 2879, 3081, 11130, 16267];

/// What must happen in a run, beside a power cut in each phase.
const KINDS: [&str; 24] = [
    "aborted batches removed",
    "appends during a pass",
    "clean stops during a pass",
    "crashes inside a recovery",
    "deletions during a pass",
    "kills during a pass",
    "log starts moved by retention",
    "log starts moved on request",
    "passes ended by a read error",
    "further steps of a pass",
    "passes in a full namespace",
    "passes interrupted",
    "passes that ended where the map was full",
    "passes with hash prefixes",
    "positions read after a swap",
    "power cuts in a later step",
    "power cuts with the durability cache",
    "recoveries to the log after the pass",
    "recoveries to the log before the pass",
    "searches by time compared",
    "stretches read after a swap",
    "tombstones kept before their horizon",
    "tombstones removed after their horizon",
    "truncations of the cleaned part",
];

/// Returns the counts of a seed, or what it has found to be wrong.
fn try_seed(seed: u64) -> Result<Tally, String> {
    catch_unwind(|| run(seed)).map_err(|panic| panic.downcast::<Violation>().map_or("it panics".to_owned(), |it| it.0))
}

#[test]
fn a_crash_in_any_phase_leaves_the_log_as_before_or_after_a_step() {
    let first = number_from_environment("POLLUX_CLEANER_FIRST_SEED").unwrap_or(1);
    let seeds = number_from_environment("POLLUX_CLEANER_SEEDS").unwrap_or(SEEDS);
    let mut tally = Tally::default();
    let failure = |seed| try_seed(seed).map(|counts| tally.add(counts)).err().map(|why| format!("seed {seed}: {why}"));
    let failures: Vec<String> =
        (first..first + seeds).chain(FAILED_BEFORE).filter_map(failure).take(FAILURES_MAX).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    println!("{seeds} seeds from {first}: {tally:?}");
    if seeds >= SEEDS {
        tally.assert_has(&PHASES.map(|(_, kind)| kind));
        tally.assert_has(&KINDS);
    }
}

fn expect_found(mistake: Mistake) {
    mistake.make_on_this_thread();
    let found = (1..=SEEDS).find_map(|seed| Some((seed, try_seed(seed).err()?)));
    let (seed, violation) = found.unwrap_or_else(|| panic!("{SEEDS} seeds do not find the mistake {mistake:?}"));
    let is_right_without = std::thread::spawn(move || try_seed(seed).is_ok()).join();
    assert!(is_right_without.is_ok_and(|is_right| is_right), "seed {seed} also fails without the mistake");
    println!("{mistake:?} is found after {seed} seeds: {}", violation.lines().next().unwrap_or_default());
}

#[test]
fn the_simulation_finds_extents_that_are_visible_before_they_are_durable() {
    expect_found(Mistake::SwapWithoutFlush);
}

#[test]
fn the_simulation_finds_a_step_that_counts_later_records_as_clean() {
    expect_found(Mistake::StepAheadOfItsRecords);
}

#[test]
fn the_simulation_finds_a_tombstone_that_is_removed_too_early() {
    expect_found(Mistake::EarlyTombstoneRemoval);
}

#[test]
fn the_simulation_finds_the_loss_of_the_newest_record_of_a_key() {
    expect_found(Mistake::NewestRecordLost);
}
