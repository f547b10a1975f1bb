//! Share groups under faults. Producers and share consumers work on the machines of `multi_node`, which run both real
//! planes. tests/sim/SHARE.md lists what happens and what is checked.

mod campaign;
mod checks;
mod clients;
mod scenario;
mod simulation;
mod terms;

pub use campaign::share_campaign;
pub use simulation::run_share_seed;
