//! Runs the whole data plane in one deterministic process. Cores, network, device and time are simulated, and
//! everything else is production code. Clients behave well and badly, a simulated control plane comes and goes, and a
//! model checks every response. The seeds of `transactions` run the real control plane, too. Those of
//! `multi_node` run a cluster of such nodes (CLUSTER.md). Those of `groups` and `share` run groups on it, and those
//! of `tier` add tiered storage. Those of `upkeep` change its voters and damage its devices.
//!
//! The executable `sim` and the tests use this crate. It knows a node only by its listener, its link and its device.
//! The seed decides everything, so a failure can be repeated. Whatever a client has seen must fit all later responses,
//! and after every crash the node must work again in limited simulated time.
//!
//! Tests: `tests/seeds.rs` runs new seeds and those in `seeds/failed.txt`, which failed before. `tests/recording.rs`
//! records a node on a real file. `tests/transactions.rs` runs the seeds with transactions.
#![forbid(unsafe_code)]

mod abusive_client;
mod admin;
mod caller;
mod client_network;
mod cluster;
mod compacted;
mod consumer;
mod context;
mod control_plane;
mod conversation;
mod fault_kinds;
mod faults;
mod groups;
mod model;
mod multi_node;
mod node;
mod pattern;
mod port_network;
mod processes;
mod producer;
mod recorded;
mod scenario;
mod share;
mod simulator;
mod stats;
mod tier;
mod times;
mod trace;
mod transactions;
mod upkeep;
mod wall_clock;

pub use fault_kinds::{FaultCounts, SimFault};
pub use groups::{group_campaign, run_group_seed};
pub use multi_node::{ClusterCampaign, ClusterOutcome, cluster_parts, run_cluster_seed};
pub use port_network::PortEvents;
pub use recorded::{RecordedCheck, RecordedSimulation, record};
pub use scenario::{COMPACTION_SEEDS, PORT_SEEDS, Scenario};
pub use share::{run_share_seed, share_campaign};
pub use simulator::SimOutcome;
pub use stats::Stats;
pub use tier::{run_tier_seed, tier_campaign};
pub use trace::Trace;
pub use transactions::{TransactionOutcome, run_transaction_seed};
pub use upkeep::{run_upkeep_seed, upkeep_campaign};

use simulator::Simulator;
use std::time::Duration;

/// A run has so many rounds of faults, healing and a check of all records.
const ROUNDS: u64 = 2;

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
