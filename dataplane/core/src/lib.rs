//! The loop of a data core, the components that it joins, and the start of the data plane.
//!
//! The executable calls `run_dataplane`, which runs one thread per core. `turn.rs` shows the loop. It calls the
//! components: `clients` (sessions), `storage` (partitions and their log), `device_requests`, and on core 0
//! `node_services`. This crate does not know the quorum. Invariants: a turn never blocks, and gets its time as an
//! argument. Cores share only rings and atomic words. Only core 0 speaks to the control plane. A panic on one core ends the
//! process. Tests: beside the code, `tests/` for a whole data plane, and `tests/sim` for the loop on a simulated
//! device.
#![forbid(unsafe_code)]

mod budget;
mod clients;
mod context;
mod core_memory;
mod core_parts;
mod direct_exchange;
mod driver;
mod drives;
mod mesh;
mod node;
mod startup;
mod storage;
mod tier;
mod turn;
mod usage_report;

pub use core_parts::CoreParts;
pub use driver::watchdog::WatchdogClocks;
pub use drives::CoreDrive;
pub use drives::layout::DriveLayout;
pub use drives::recovered::{OpenedDrive, Recovered, may_have_lost, share_out_drives};
pub use mesh::{Mesh, meshes};
pub use node::core_balance::MovePolicy;
pub use node::node_services::{LINK_LISTENER, NodeServices};
pub use node::services_options::NodeServicesOptions;
pub use startup::affinity::{allowed_cpus, restrict_this_thread};
pub use startup::calibration::FuaStandIn;
pub use startup::cpus::{ClaimedCpus, CpuPlan, claim_cpus, keep_off_data_cores, plan_cpus};
pub use startup::open::format_namespace;
pub use startup::options::{DataplaneError, DataplaneOptions, DriveOptions};
pub use startup::rehearsal::rehearse_start;
pub use startup::start::run_dataplane;
pub use startup::topology::Topology;
pub use storage::host_memory::usable_memory;
pub use storage::moves::SwitchStep;
pub use turn::Core;
