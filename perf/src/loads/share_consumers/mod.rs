//! Light consumers of a share group (KIP-932), with the producer that feeds them. They accept every record.

mod consumer;
mod consumers;
mod ledger;
mod queue;
mod traffic;

pub use consumers::ShareConsumers;
pub use traffic::ShareTraffic;
