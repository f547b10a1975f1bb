//! Seeded simulations that aim their power cuts at each phase of a checkpoint, and of the opening that raises the media
//! format. They count the cuts by phase, and fail if a phase had none.
//!
//! `POLLUX_CUT_SEEDS` sets the number of seeds, and `POLLUX_CUT_FIRST_SEED` the first one.

mod checkpoint;
mod golden;
mod upgrade;

use base::{BLOCK_SIZE, Random, SortedMap};
use mistakes::Mistake;
use nvme_device::sim::{Latency, SimOptions, Tear};

/// The ordinary test run has so many seeds. They reach every phase.
const SEEDS: u64 = 40;

/// Number of events by kind.
#[derive(Debug, Default)]
struct Counts(SortedMap<String, u64>);

impl Counts {
    fn add(&mut self, kind: impl Into<String>) {
        *self.0.entry(kind.into()).or_default() += 1;
    }
}

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

/// A seed returns what it has found to be lost.
fn run_seeds(kinds: &[String], run: impl Fn(u64, &mut Counts) -> Result<(), String>) {
    let first = number("POLLUX_CUT_FIRST_SEED", 1);
    let seeds = first..first + number("POLLUX_CUT_SEEDS", SEEDS);
    let mut counts = Counts::default();
    for seed in seeds.clone() {
        match std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run(seed, &mut counts))) {
            Ok(Ok(())) => {}
            Ok(Err(loss)) => panic!("seed {seed}: {loss}"),
            Err(_) => panic!("seed {seed} has panicked"),
        }
    }
    println!("seeds {seeds:?}: {:#?}", counts.0);
    let missing: Vec<_> = kinds.iter().filter(|kind| !counts.0.contains_key(*kind)).collect();
    assert!(seeds.end - first < SEEDS || missing.is_empty(), "none of these happened: {missing:?}");
}

fn some_device(bytes: u64, random: &mut Random) -> SimOptions {
    let mut options = SimOptions::new(bytes / BLOCK_SIZE as u64);
    options.volatile_write_cache = random.chance(7, 8);
    options.latency = if random.chance(3, 4) { Latency::SSD } else { Latency::NONE };
    options.tear = if random.chance(1, 2) { Tear::Sectors } else { Tear::Blocks };
    options.transfer_max = [32, 256, 1024][random.below(3) as usize];
    options
}

#[test]
fn a_power_cut_in_any_phase_of_a_checkpoint_loses_nothing() {
    run_seeds(&checkpoint::kinds(), checkpoint::run);
}

#[test]
fn the_simulation_of_checkpoints_finds_a_changed_page_that_is_not_written() {
    Mistake::ChangedPageNotWritten.make_on_this_thread();
    assert!((1..=SEEDS).any(|seed| checkpoint::run(seed, &mut Counts::default()).is_err()));
}

#[test]
fn a_power_cut_in_any_phase_of_an_upgrade_loses_nothing() {
    let namespaces = golden::namespaces();
    run_seeds(&upgrade::kinds(), |seed, counts| {
        upgrade::run(seed, &namespaces[seed as usize % namespaces.len()], counts)
    });
}
