//! The start of the data plane: its options, CPUs, ports, device and listeners. `start.rs` puts them in order.

pub(crate) mod affinity;
pub(crate) mod build;
pub(crate) mod calibration;
pub(crate) mod core_ports;
pub(crate) mod cpu_claims;
pub(crate) mod cpus;
mod drive;
mod file_watchers;
mod lane_workers;
pub(crate) mod listeners;
pub(crate) mod namespace_file;
pub(crate) mod open;
mod open_drives;
pub(crate) mod options;
pub(crate) mod ports;
pub(crate) mod rehearsal;
pub(crate) mod shared;
pub(crate) mod start;
pub(crate) mod summary;
pub(crate) mod topology;
