//! Runs a few seeds with tiered storage, and proves that they find a deliberate mistake (tests/sim/TIER.md).

use crate::campaigns::expect_passed;
use mistakes::Mistake;
use pollux_sim::{run_tier_seed, tier_campaign};

const SEEDS: u64 = 4;

#[test]
fn tiered_storage_survives_faults() {
    expect_passed(tier_campaign(), "--tier", 1, SEEDS);
}

/// `tiered_storage_survives_faults` shows that the same seeds pass without the mistake.
#[test]
fn the_simulation_finds_a_segment_that_is_deleted_before_its_copy_is_finished() {
    Mistake::DeleteBeforeCopyFinished.make_on_this_thread();
    let finds_it = |seed| {
        let Err(violation) = run_tier_seed(seed) else { return false };
        println!("with the mistake, seed {seed} fails {violation}");
        violation.0.contains("which no finished copy has")
    };
    assert!((1..=SEEDS).any(finds_it), "{SEEDS} seeds do not find the mistake");
}
