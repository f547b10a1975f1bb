//! The rules of groups. `Owners` and `Offsets` check each response that a member gets. `Audit` checks the groups after
//! the faults.

mod audit;
mod ledger;
mod offsets;
mod owners;

pub use audit::Audit;
pub use ledger::{Ledger, SharedLedger};
pub use offsets::{CommitEnd, OffsetRead};
pub use owners::Claim;
