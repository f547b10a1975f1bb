//! Cores that poll, and whose turns take the time of their counted instructions. `latency_model` runs them.

mod cores;
mod costs;
mod late_queue;

pub use cores::{Polling, PollingCores};
pub use costs::{CountedWork, INSTRUCTIONS_PER_US};
pub use late_queue::LateQueue;
