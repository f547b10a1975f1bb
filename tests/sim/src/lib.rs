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

mod cluster;
mod dns;
mod groups;
mod multi_node;
mod node;
mod port_network;
mod processes;
mod scenario;
mod share;
mod single_node;
mod tier;
mod trace;
mod transactions;
mod upkeep;

pub use groups::{group_campaign, run_group_seed};
pub use multi_node::{ClusterCampaign, ClusterOutcome, cluster_parts, run_cluster_seed};
pub use port_network::PortEvents;
pub use share::{run_share_seed, share_campaign};
pub use single_node::fault_kinds::{FaultCounts, SimFault};
pub use single_node::recorded::{RecordedCheck, RecordedSimulation, record};
pub use single_node::scenario::{COMPACTION_SEEDS, PORT_SEEDS, Scenario};
pub use single_node::simulator::SimOutcome;
pub use single_node::stats::Stats;
pub use single_node::{FAULTS_MIN, TIME_MIN, run_plain, run_seed};
pub use tier::{run_tier_seed, tier_campaign};
pub use trace::Trace;
pub use transactions::{TransactionOutcome, run_transaction_seed};
pub use upkeep::{run_upkeep_seed, upkeep_campaign};
