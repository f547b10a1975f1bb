//! Measures what one ill node of three costs the clients, and that a healthy cluster raises no alarm.

mod callgrind;
mod clients;
mod commit_flood;
mod failure;
mod nodes;
mod probes;
mod routes;
mod row;
mod scale;
mod steady;
mod table;

pub use scale::FailoverScale;
pub use steady::SteadyCluster;
pub use table::Failover;
