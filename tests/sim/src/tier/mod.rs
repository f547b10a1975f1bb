//! Tiered storage in the cluster of `multi_node`, with the real tier service and a store that has faults (TIER.md).

mod audit;
mod campaign;
mod feeder;
mod scenario;
mod simulation;
mod sweep;

pub use campaign::tier_campaign;
pub use simulation::run_tier_seed;
