//! Runs a few seeds with share groups, and proves that they find a deliberate mistake (tests/sim/SHARE.md).
//!
//! `POLLUX_SHARE_SEEDS` sets the number of seeds. `POLLUX_SHARE_FIRST_SEED` sets the first seed.

use crate::campaigns::expect_passed;
use crate::seeds::number;
use mistakes::Mistake;
use pollux_sim::{run_share_seed, share_campaign};

const SEEDS: u64 = 8;

#[test]
fn share_groups_survive_faults() {
    let first = number("POLLUX_SHARE_FIRST_SEED", 1);
    expect_passed(share_campaign(), "--share", first, number("POLLUX_SHARE_SEEDS", SEEDS));
}

/// A reject is stored, but its leader misses the answer. The record is accepted later, and needs no dead letter.
#[test]
fn an_unconfirmed_reject_may_be_taken_back() {
    assert_eq!(run_share_seed(98).err(), None);
}

/// `share_groups_survive_faults` shows that the same seeds pass without the mistake.
#[test]
fn the_simulation_finds_an_acknowledgement_that_is_confirmed_before_it_is_stored() {
    Mistake::ConfirmBeforeStoring.make_on_this_thread();
    let finds_it = |seed| {
        let Err(violation) = run_share_seed(seed) else { return false };
        println!("with the mistake, seed {seed} fails {violation}");
        violation.0.contains("is delivered again after its confirmation")
    };
    assert!((1..=SEEDS).any(finds_it), "{SEEDS} seeds do not find the mistake");
}
