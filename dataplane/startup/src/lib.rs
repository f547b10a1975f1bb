//! The start of the data plane: it claims CPUs, opens ports and drives, and builds one core on each thread.
//!
//! The executable calls `run_dataplane`. No client waits for this code once the cores run. Invariant: a panic on one core
//! ends the process. Tests: beside the code, and `tests/` for a whole data plane.
#![forbid(unsafe_code)]

mod affinity;
mod build;
mod core_ports;
mod cpu_claims;
mod cpus;
mod drive;
mod file_watchers;
mod lane_workers;
mod listeners;
mod namespace_file;
mod open;
mod open_drives;
mod options;
mod ports;
mod rehearsal;
mod shared;
mod start;
mod summary;
mod topology;

pub use affinity::{allowed_cpus, restrict_this_thread};
pub use cpus::{ClaimedCpus, CpuPlan, claim_cpus, keep_off_data_cores, plan_cpus};
pub use open::format_namespace;
pub use options::{DataplaneError, DataplaneOptions, DriveOptions};
pub use rehearsal::rehearse_start;
pub use start::run_dataplane;
pub use topology::Topology;
