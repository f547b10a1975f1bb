//! The rules of share groups. `Records` and `Queue` check each response. `Drain` and `audit_records` check the end.

mod audit;
mod drain;
mod ledger;
mod queue;
mod records;
mod watcher;

pub use audit::audit_records;
pub use drain::Drain;
pub use ledger::{Ledger, SharedLedger};
pub use queue::Exchange;
pub use watcher::ShareWatcher;
