//! Runs Pollux in one deterministic process. Cores, networks, devices and time are simulated, and everything else is
//! production code. The seed decides everything, so a failure can be repeated. README.md lists the faults and checks.
//!
//! `driver` plays the seeds of clusters. It runs the parts in `features` and `conditions` on the machines of
//! `multi_node`, which have both real planes. `single_node` runs one data plane with a model of its own.
//!
//! Tests: `tests/presets.rs` and `tests/seeds.rs` play the fixed seeds, and `tests/listed.rs` those in `seeds`.
//! `tests/recording.rs` records a node on a real file.
#![forbid(unsafe_code)]

mod cluster;
mod conditions;
mod dns;
mod driver;
mod empty_turns;
mod feature;
mod features;
mod latency_model;
mod multi_node;
mod node;
mod node_card;
mod part;
mod polling;
mod port_network;
mod processes;
mod scenario;
mod single_node;
mod trace;
mod turn_meter;

pub use driver::{
    Campaign, ClusterOutcome, MISTAKES, MistakeSearch, Preset, play_seeds, run_cluster_seed, without_panic,
};
pub use empty_turns::IdleFollower;
pub use feature::Feature;
pub use latency_model::{ModelFigures, ModelOptions, run_latency_model};
pub use port_network::PortEvents;
pub use single_node::fault_kinds::{FaultCounts, SimFault};
pub use single_node::recorded::{RecordedCheck, RecordedSimulation, record};
pub use single_node::scenario::{COMPACTION_SEEDS, PORT_SEEDS, Scenario};
pub use single_node::simulator::SimOutcome;
pub use single_node::stats::Stats;
pub use single_node::{FAULTS_MIN, TIME_MIN, run_plain, run_seed};
pub use trace::Trace;

/// For tests that script a cluster. As unit tests, they would have the whole node compiled a second time.
pub mod cluster_parts {
    pub use crate::conditions::ballast::{BALLAST_PARTITIONS, Ballast, BallastPlan};
    pub use crate::conditions::operator::administer;
    pub use crate::conditions::requests::{append, creation, move_to_drive};
    pub use crate::multi_node::ClusterScenario;
    pub use crate::multi_node::Cut;
    pub use crate::multi_node::fabric::{BROKER_PORT, Host};
    pub use crate::multi_node::probe::{Call, Outcome, Probe, Sight, Steered};
    pub use crate::multi_node::true_wall;
    pub use crate::multi_node::{Fault, Faults};
    pub use crate::multi_node::{World, index_of};
    pub use crate::node::{LogRole, drive_name};
    pub use crate::processes::NEVER;
}
