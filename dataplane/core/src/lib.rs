//! The loop of a data core, and the components that it joins.
//!
//! The crate `startup` calls `run_core` on one thread per core. `turn.rs` shows the loop. It calls the
//! components: `clients` (sessions), `storage` (partitions and their log), `device_requests`, and on core 0
//! `node_services`. This crate does not know the quorum. Invariants: a turn never blocks, and gets its time as an
//! argument. Cores share only rings and atomic words. Only core 0 speaks to the control plane.
//! Tests: beside the code, those of `startup` for a whole data plane, and `tests/sim` for the loop on a simulated device.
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
mod storage;
mod tier;
mod turn;
mod usage_report;

pub use clients::port_monitor::PortMonitor;
pub use core_parts::CoreParts;
pub use driver::watchdog::WatchdogClocks;
pub use driver::{CoreFailure, DrivenCore, DriverOptions, clock, run_core};
pub use drives::CoreDrive;
pub use drives::calibration::FuaStandIn;
pub use drives::calibration::Measurement;
pub use drives::layout::DriveLayout;
pub use drives::recovered::{OpenedDrive, Recovered, may_have_lost, share_out_drives};
pub use mesh::{Mesh, meshes};
pub use node::core_balance::MovePolicy;
pub use node::node_services::{LINK_LISTENER, NodeServices};
pub use node::services_options::NodeServicesOptions;
pub use storage::cache_growth::CACHED_PART;
pub use storage::host_memory::HostMemory;
pub use storage::host_memory::usable_memory;
pub use storage::moves::SwitchStep;
pub use turn::Core;
