//! Runs a few seeds with groups, and proves that they find a deliberate mistake (tests/sim/GROUPS.md).
//!
//! `POLLUX_GROUP_SEEDS` sets the number of seeds. `POLLUX_GROUP_FIRST_SEED` sets the first seed.

use crate::campaigns::expect_passed;
use crate::seeds::number;
use mistakes::Mistake;
use pollux_sim::{group_campaign, run_group_seed};

const SEEDS: u64 = 8;

#[test]
fn groups_survive_faults() {
    let first = number("POLLUX_GROUP_FIRST_SEED", 1);
    expect_passed(group_campaign(), "--groups", first, number("POLLUX_GROUP_SEEDS", SEEDS));
}

/// `groups_survive_faults` shows that the same seeds pass without the mistake.
#[test]
fn the_simulation_finds_a_partition_that_is_handed_over_before_its_revocation() {
    Mistake::HandOverBeforeRevocation.make_on_this_thread();
    let finds_it = |seed| {
        let Err(violation) = run_group_seed(seed) else { return false };
        println!("with the mistake, seed {seed} fails {violation}");
        violation.0.contains("has two owners")
    };
    assert!((1..=SEEDS).any(finds_it), "{SEEDS} seeds do not find the mistake");
}
