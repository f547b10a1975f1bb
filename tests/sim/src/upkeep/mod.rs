//! The upkeep of a cluster of `multi_node`: voters change, disks are lost, blocks decay and replicas move (UPKEEP.md).

mod audit;
mod campaign;
mod damage;
mod scenario;
mod simulation;
mod voters;

pub use campaign::upkeep_campaign;
pub use simulation::run_upkeep_seed;
