//! The clients and helpers that several workloads use.

mod errand;
mod log_audit;
mod operator;
mod pace;
mod replicas;
mod shared;

pub use errand::Errand;
pub(crate) use log_audit::{LogAudit, ReadLog};
pub use operator::Operator;
pub use pace::Pace;
pub use replicas::compare_replicas;
pub use shared::Shared;
