//! The loop of a data core, the components that it joins, and the start of the data plane.
//!
//! The executable calls `run_dataplane`, which runs one thread per core. `turn.rs` shows the loop. It calls the
//! components: `clients` (sessions), `storage` (partitions and their log), `device_requests`, and on core 0
//! `node_services`. This crate does not know the quorum. Invariants: a turn never blocks, and gets its time as an
//! argument. Cores share nothing except rings. Only core 0 speaks to the control plane. A panic on one core ends the
//! process. Tests: beside the code, `tests/` for a whole data plane, and `tests/sim` for the loop on a simulated
//! device.
#![forbid(unsafe_code)]

mod acceptor;
mod assignment_distributor;
mod assignments_in_progress;
mod build;
mod calibration;
mod cleaner_report;
mod cleaner_schedule;
mod clients;
mod clock;
mod connection_quotas;
mod context;
mod control_plane_link;
mod coordinator_requests;
mod core_loads;
mod core_memory;
mod cpu_claims;
mod cpus;
mod device_requests;
mod driver;
mod effective_settings;
mod flush_yield;
mod idle_policy;
mod jobs;
mod listeners;
mod log_event_queue;
mod mesh;
mod message;
mod node_services;
mod open;
mod options;
mod partition_report;
mod port_monitor;
mod ports;
mod producer_id_supply;
mod socket_drain;
mod start;
mod storage;
mod turn;
mod waiting_room;
mod watchdog;

pub use cpus::{ClaimedCpus, CpuPlan, claim_cpus, keep_off_data_cores};
pub use mesh::{Mesh, meshes};
pub use node_services::{LINK_LISTENER, NodeServices, NodeServicesOptions};
pub use open::format_namespace;
pub use options::{DataplaneError, DataplaneOptions};
pub use start::run_dataplane;
pub use turn::{Core, CoreParts};
pub use watchdog::WatchdogClocks;
