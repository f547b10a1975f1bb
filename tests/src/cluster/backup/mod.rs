//! Campaigns for `pollux backup` with real clusters and stores (tests/CLUSTERS.md#backups).

mod damage;
mod disaster;
mod faults;
mod ledger;
mod logs;
mod store;
mod transfers;
mod trials;
mod troubled_stores;

pub use disaster::Disaster;
pub use faults::BackupFaults;
