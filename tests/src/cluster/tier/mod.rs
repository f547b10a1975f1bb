//! Campaigns for tiered storage with real nodes (tests/CLUSTERS.md#tiered-storage). `bin/tier.rs` has the command line.

pub(crate) mod client;
mod damage;
mod kills;
mod large;
mod ledger;
mod operations;
mod outage;
pub(super) mod setup;
pub(super) mod writer;

pub use damage::damage;
pub use kills::kills;
pub use large::large;
pub use outage::outage;
