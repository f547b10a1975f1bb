//! Runs a few seeds of a whole cluster, and proves that seeds find deliberate mistakes (CLUSTER.md).
//!
//! `POLLUX_CLUSTER_SEEDS` sets the number of seeds. `POLLUX_CLUSTER_FIRST_SEED` sets the first seed.

use crate::campaigns::expect_passed;
use crate::seeds::number;
use mistakes::Mistake;
use pollux_sim::{ClusterCampaign, run_cluster_seed};

/// Seeds that differ by this number begin with the same plot.
const PLOTS: usize = 3;
const SEEDS: u64 = PLOTS as u64;
/// A mistake must be found within so many seeds.
const SEARCH_SEEDS: usize = 40;

#[test]
fn a_cluster_survives_faults() {
    let first = number("POLLUX_CLUSTER_FIRST_SEED", 1);
    expect_passed(ClusterCampaign::begin(), "--cluster", first, number("POLLUX_CLUSTER_SEEDS", SEEDS));
}

/// A seed must fail with one of the `symptoms` in its message. `first_seed` saves time: it is likely to
/// find the mistake early, for example because of the plot with which it begins.
fn expect_found(mistake: Mistake, first_seed: u64, symptoms: &[&str]) {
    mistake.make_on_this_thread();
    let finds_it = |seed: &u64| {
        let Err(violation) = run_cluster_seed(*seed) else { return false };
        println!("with {mistake:?}, seed {seed} fails {violation}");
        symptoms.iter().any(|symptom| violation.0.contains(symptom))
    };
    let seed = (first_seed..).step_by(PLOTS).take(SEARCH_SEEDS).find(finds_it).expect("some seed finds the mistake");
    // `a_cluster_survives_faults` runs the first seeds without a mistake.
    if seed > SEEDS {
        let without = std::thread::spawn(move || run_cluster_seed(seed)).join().expect("a seed does not panic");
        assert_eq!(without.err(), None, "seed {seed} also fails without the mistake");
    }
}

#[test]
fn the_simulation_finds_a_diverged_follower_that_moves_the_high_watermark() {
    expect_found(Mistake::DivergedFollowerCounts, 1, &["lacks committed records"]);
}

#[test]
fn the_simulation_finds_follower_offsets_of_an_earlier_epoch() {
    expect_found(Mistake::FollowerOffsetsSurviveElection, 1, &["lacks committed records"]);
}

#[test]
fn the_simulation_finds_a_coordinator_that_loads_too_little() {
    expect_found(Mistake::CoordinatorLoadsToStaleWatermark, 1, &["ends its load early"]);
}

#[test]
fn the_simulation_finds_an_empty_epoch_that_is_kept() {
    expect_found(Mistake::EmptyEpochKept, 1, &["truncates again and again"]);
}

#[test]
fn the_simulation_finds_a_high_watermark_that_ignores_a_proposed_member() {
    expect_found(Mistake::NoMaximalIsr, 2, &["lacks committed records"]);
}

#[test]
fn the_simulation_finds_a_restarted_broker_that_trusts_its_own_image() {
    expect_found(Mistake::RestartTrustsLocalImage, 1, &["two runs of the data plane", "refuses the data plane"]);
}

#[test]
fn the_simulation_finds_a_follower_that_joins_with_the_fetch_of_its_earlier_run() {
    expect_found(Mistake::BrokerEpochFromMetadata, 6, &["lacks committed records"]);
}

#[test]
fn the_simulation_finds_aborted_offsets_in_the_next_transaction() {
    expect_found(Mistake::OffsetsOutliveTransaction, 1, &["is committed (OffsetFetch returns its offset) and aborted"]);
}

#[test]
fn the_simulation_finds_an_aborted_batch_in_the_next_transaction() {
    expect_found(Mistake::BatchOutlivesTransaction, 7, &["and aborted (its producer has aborted it)"]);
}
