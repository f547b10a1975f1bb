//! An NVMe namespace through SPDK, on PCIe or over TCP. `nvme/SPDK.md` explains the design and its rules.
//!
//! `connection` is what the cores of a drive share, `controller` what the drives of a controller share, and `namespace` is
//! the queue of one core. `admin` polls the admin queue, and `keeper` does so while no core does. `reservation` shuts
//! earlier runs out. `simulated` joins the fake of `spdk-sys` to the simulated disk.

mod admin;
mod connection;
mod controller;
mod keeper;
mod namespace;
mod reservation;
#[cfg(feature = "spdk-fake")]
mod simulated;

pub use crate::spdk_options::{NvmeOpenError, SpdkOptions};
pub(crate) use connection::Connection;
pub use namespace::SpdkNamespace;
#[cfg(feature = "spdk-fake")]
pub use simulated::SimDrive;
