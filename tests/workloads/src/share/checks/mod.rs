//! The rules of share groups. `Records` and `Queue` check each response. `Drain` and the audits check the end.

mod audit;
mod drain;
mod ledger;
mod queue;
mod records;

pub use audit::{NO_DEAD_LETTER, audit_leaders, audit_replicas};
pub use drain::Drain;
pub use ledger::{Ledger, SharedLedger};
pub use queue::{ARCHIVING, Exchange};
