//! Runs a few seeds of a cluster's upkeep, and proves that they find a deliberate mistake (tests/sim/UPKEEP.md).

use crate::campaigns::expect_passed;
use mistakes::Mistake;
use pollux_sim::{run_upkeep_seed, upkeep_campaign};

const SEEDS: u64 = 6;

#[test]
fn a_cluster_survives_changes_of_voters_lost_disks_and_damage() {
    expect_passed(upkeep_campaign(), "--upkeep", 1, SEEDS);
}

/// The other test shows that the same seeds pass without the mistake.
#[test]
fn the_simulation_finds_a_repair_that_empties_the_last_copy() {
    Mistake::LastCopyEmptied.make_on_this_thread();
    let finds_it = |seed| {
        let Err(violation) = run_upkeep_seed(seed) else { return false };
        println!("with the mistake, seed {seed} fails {violation}");
        violation.0.contains("lacks committed records")
    };
    assert!((1..=SEEDS).any(finds_it), "{SEEDS} seeds do not find the mistake");
}
