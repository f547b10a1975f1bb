//! Devices that implement `nvme_plan::Namespace`.
//!
//! `dataplane/core` opens a device with `open`, and attaches one queue per core. `nvme/log` knows only the trait.
//! `uring` and `threaded` work on files and block devices, and `spdk` on NVMe namespaces without the kernel. `memory`
//! serves `--ephemeral`, `sim` is for the simulator, and `recording` records a run so that tests can replay a power cut
//! at any moment. Invariants: a request's buffers stay with the device until the system no longer uses them, even after
//! a timeout. Only `poll` returns completions. A flush covers all writes whose completions were returned before the
//! flush was submitted. Tests: beside the modules, and `tests/store_suite.rs`, which runs one script on every device.
#![deny(unsafe_code)]
#![deny(unsafe_op_in_unsafe_fn)]

mod blocking_read;
#[cfg(feature = "sim")]
mod cache;
mod calibrate;
mod check;
mod counts;
mod descriptors;
mod device;
mod file;
mod file_options;
mod file_watch;
mod first_space;
mod in_flight;
mod inventory;
pub mod medium;
pub mod memory;
mod open_error;
#[cfg(feature = "sim")]
pub mod recording;
mod registered;
mod separate_trims;
#[cfg(feature = "sim")]
pub mod sim;
pub mod spdk;
mod spdk_options;
mod sys;
pub mod threaded;
#[cfg(target_os = "linux")]
pub mod uring;
mod wake;
mod zeroes;

pub use blocking_read::read_blocking;
pub use calibrate::{Calibrated, Calibration};
pub use counts::Counts;
pub use device::{Device, DeviceOpenOptions, DeviceQueue, Engine, QueueOptions, check_engine, open};
pub use file::{free_bytes, has_room};
pub use file_options::{Access, FileOptions};
pub use file_watch::{FileLoss, FileWatch};
pub use inventory::{PciController, numa_node, vmd_obstacle};
pub use medium::Medium;
pub use memory::{MemoryDisk, MemoryNamespace};
pub use open_error::DeviceOpenError;
#[cfg(feature = "sim")]
pub use recording::{CrashImage, CrashImages, ImageOptions, RecordedRun, Recorder, Recording};
pub use registered::{ArenaError, arena_for, arena_registered_with};
#[cfg(feature = "sim")]
pub use sim::{
    FaultPlan, InjectedFault, Latency, OneQueue, Overlap, PerMillion, SimDisk, SimNamespace, SimOptions, Tear,
};
pub use threaded::ThreadedNamespace;
#[cfg(target_os = "linux")]
pub use uring::UringNamespace;
pub use wake::Wake;
