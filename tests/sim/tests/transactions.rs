//! Runs the seeds with transactions, and proves that they find deliberate mistakes.
//!
//! `POLLUX_TRANSACTION_SEEDS` sets the number of seeds, and `POLLUX_TRANSACTION_FIRST_SEED` the first of them.

use crate::seeds::number;
use mistakes::Mistake;
use pollux_sim::{TransactionOutcome, run_transaction_seed};
use std::panic::catch_unwind;
use workloads::Situations;

const SEEDS: u64 = 32;
/// A mistake must be found within so many seeds.
const SEARCH_SEEDS: u64 = 48;
/// From so many seeds on, the rare situations must occur, too.
const MANY_SEEDS: u64 = 1000;
/// Seeds that have failed before. They run every time.
const FAILED_BEFORE: [u64; 1] = [64];
const FAILURES_MAX: usize = 20;

/// Each of these faults must interrupt each kind of work.
const FAULTS: [&str; 5] =
    ["kills of the control plane", "kills of the data plane", "kills of both", "power cuts", "losses of the link"];
const WORK: [&str; 2] = ["while PREPARE is written", "between PREPARE and COMPLETE"];
const RARE_WORK: [&str; 3] = ["during a verification", "between two markers", "during a load"];
const SITUATIONS: [&str; 34] = [
    "aborted batches removed by the cleaner",
    "aborted batches skipped by a consumer",
    "aborts with the new protocol",
    "aborts with the old protocol",
    "appends of coordinators with an unknown end",
    "batches refused while the coordinator was away",
    "clean stops",
    "commits that were late and succeeded",
    "commits with the new protocol",
    "commits with the old protocol",
    "delayed EndTxn requests accepted",
    "delayed EndTxn requests refused",
    "delayed Produce requests accepted",
    "delayed Produce requests refused",
    "delayed TxnOffsetCommit requests accepted",
    "delayed TxnOffsetCommit requests refused",
    "EndTxn requests that succeeded when they were repeated",
    "errors because another producer took the id",
    "errors because the transaction timed out",
    "full namespaces",
    "last stable offsets held by an open transaction",
    "markers refused with KAFKA_STORAGE_ERROR",
    "markers written again",
    "namespaces stopped by the device",
    "new producer ids from EndTxn after the last epoch",
    "offsets that were not stable",
    "reads of a cleaned __consumer_offsets",
    "reads of a cleaned __transaction_state",
    "stalls of the device between PREPARE and COMPLETE",
    "starts with one core",
    "starts with several cores",
    "steps of the wall clock between PREPARE and COMPLETE",
    "transactional ids expired",
    "transactions abandoned",
];
const RARE_SITUATIONS: [&str; 4] = [
    "appends of coordinators refused with KAFKA_STORAGE_ERROR",
    "errors because the id expired",
    "new producer ids from InitProducerId after the last epoch",
    "openings that failed",
];

fn try_seed(seed: u64) -> Result<TransactionOutcome, String> {
    let result = catch_unwind(|| run_transaction_seed(seed)).map_err(|_| "it panics".to_owned())?;
    result.map_err(|violation| violation.0)
}

#[test]
fn transactions_survive_faults() {
    let (first, seeds) = (number("POLLUX_TRANSACTION_FIRST_SEED", 1), number("POLLUX_TRANSACTION_SEEDS", SEEDS));
    let mut situations = Situations::default();
    let failure = |seed| {
        let why = try_seed(seed).map(|outcome| situations.add(&outcome.situations)).err()?;
        Some(format!("seed {seed}: {}", why.lines().next().unwrap_or_default()))
    };
    let failures: Vec<String> =
        (first..first + seeds).chain(FAILED_BEFORE).filter_map(failure).take(FAILURES_MAX).collect();
    println!("{seeds} seeds with transactions from {first}:\n{situations}");
    assert!(failures.is_empty(), "`sim --transactions --seed N` repeats these:\n{}", failures.join("\n"));
    let (has_many, owned) = (seeds >= MANY_SEEDS, |name: &&str| (*name).to_owned());
    let work = || WORK.iter().chain(RARE_WORK.iter().filter(|_| has_many));
    let interruptions = FAULTS.iter().flat_map(|fault| work().map(move |work| format!("{fault} {work}")));
    let rare = RARE_SITUATIONS.iter().filter(|_| has_many);
    let expected = interruptions.chain(SITUATIONS.iter().chain(rare).map(owned));
    let missing: Vec<String> = expected.filter(|name| situations.get(name) == 0).collect();
    assert!(seeds < SEEDS || missing.is_empty(), "none of these in {seeds} seeds: {missing:?}");
}

#[test]
fn a_seed_with_transactions_repeats_exactly() {
    let [first, second] = [(); 2].map(|()| try_seed(2).expect("the seed passes"));
    assert_eq!((first.trace, first.situations), (second.trace, second.situations));
}

/// `symptom` is a part of the message with which a seed must fail. The search begins at `first_seed`, which saves
/// time as long as that seed finds the mistake.
fn expect_found(mistake: Mistake, first_seed: u64, symptom: &str) {
    mistake.make_on_this_thread();
    let mut seeds = (first_seed..=SEARCH_SEEDS).chain(1..first_seed);
    let found = seeds.find_map(|seed| Some((seed, try_seed(seed).err().filter(|why| why.contains(symptom))?)));
    let (seed, violation) = found.unwrap_or_else(|| panic!("{SEARCH_SEEDS} seeds do not find the mistake {mistake:?}"));
    let is_right_without = std::thread::spawn(move || try_seed(seed).is_ok()).join();
    assert!(is_right_without.is_ok_and(|is_right| is_right), "seed {seed} also fails without the mistake");
    println!("{mistake:?} is found by seed {seed}: {violation}");
}

#[test]
fn the_simulation_finds_a_marker_that_is_written_before_prepare_is_durable() {
    expect_found(Mistake::MarkerBeforePrepare, 1, "before PREPARE is durable");
}

#[test]
fn the_simulation_finds_a_last_stable_offset_that_passes_an_open_transaction() {
    expect_found(Mistake::StableOffsetPassesOpenTransaction, 35, "has passed transaction");
}

#[test]
fn the_simulation_finds_offsets_that_are_visible_before_the_marker() {
    expect_found(Mistake::OffsetsBeforeMarker, 1, "before its marker is durable");
}
