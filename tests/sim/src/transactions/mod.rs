//! Transactions under faults. Unlike the other seeds, these run the real control plane on the link. The clients and
//! their checks are those of `tests/workloads`. An observer on the link checks the order of the writes, and
//! tells the simulation when a fault would hit a transaction hardest.

mod ballast;
mod carrier;
mod link_observer;
mod scenario;
mod simulation;
mod worn_ids;

pub use simulation::TransactionOutcome;

use workloads::Checked;

/// Runs a seed. Two runs of the same seed have the same trace.
pub fn run_transaction_seed(seed: u64) -> Checked<TransactionOutcome> {
    simulation::Simulation::new(seed).run()
}
