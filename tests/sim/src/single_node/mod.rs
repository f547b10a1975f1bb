//! One data plane with a simulated control plane. Clients behave well and badly, the power fails, and a model checks
//! every response. It shares no client and no check with the seeds of clusters, so it is an independent witness.

mod clients;
pub(crate) mod compacted;
pub(crate) mod control_plane;
pub(crate) mod fault_kinds;
pub(crate) mod faults;
pub(crate) mod model;
pub(crate) mod recorded;
pub(crate) mod scenario;
pub(crate) mod simulator;
pub(crate) mod stats;
pub(crate) mod times;
pub(crate) mod wall_clock;

use fault_kinds::{ROUNDS, SimFault};
use scenario::Scenario;
use simulator::{SimOutcome, Simulator};
use std::time::Duration;

/// The simulated time and the number of faults that a run must have.
pub const TIME_MIN: Duration = Duration::from_secs(60);
pub const FAULTS_MIN: u32 = 2;

/// Runs a seed and panics if it fails. Two runs of the same seed have the same trace.
pub fn run_seed(seed: u64, steps: u64) -> SimOutcome {
    let mut simulator = Simulator::new(seed, |random| Scenario::of(seed, random));
    for fault in SimFault::of_seed(seed) {
        simulator.round(steps / ROUNDS, Some(fault));
    }
    assert!(simulator.simulated() >= TIME_MIN, "it lasted {:?}", simulator.simulated());
    assert!(simulator.fault_counts.faults() >= FAULTS_MIN, "too little went wrong: {:?}", simulator.fault_counts);
    simulator.finish()
}

/// Runs a seed on one core without faults.
pub fn run_plain(seed: u64, steps: u64) -> SimOutcome {
    let mut simulator = Simulator::new(seed, |_| Scenario::plain());
    simulator.round(steps, None);
    simulator.finish()
}
