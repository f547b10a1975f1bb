//! The parts that change the conditions under which all workloads of a seed run.

pub mod acls;
pub mod addresses;
pub mod ballast;
pub mod full_namespaces;
mod greedy;
pub mod late_requests;
pub mod logins;
pub mod maintenance;
pub mod operator;
mod permits;
pub mod ports;
pub mod quotas;
pub mod requests;
mod visitor;
mod witness;

/// The `Part::fault_weight` of a condition.
const CONDITION_WEIGHT: usize = 3;
