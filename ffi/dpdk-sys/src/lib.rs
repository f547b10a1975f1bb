//! Pollux's binding of DPDK: its environment (EAL), which SPDK needs too, and its Ethernet drivers.
//!
//! `c/pollux_dpdk.h` declares all that Pollux asks of the drivers. The feature `dpdk` builds the shim and links DPDK.
//! Without it, `Eal::start` fails. `dataplane/port` decides how a device is set up, and what is copied. Invariants: a
//! process starts the EAL once, and never stops it or a device. A buffer stays alive while a card may read it. Tests:
//! `tests/` for the bindings, `dataplane/port/tests`, and all tests that use SPDK.
#![deny(unsafe_op_in_unsafe_fn)]

/// Calls a function of the shim. A build without DPDK checks the call, and does not link it.
macro_rules! call {
    ($function:ident($($argument:expr),*)) => {
        if cfg!(feature = "dpdk") {
            crate::bindings::$function($($argument),*)
        } else {
            unreachable!("`Eal::start` fails without DPDK")
        }
    };
}

#[allow(non_camel_case_types)]
#[rustfmt::skip]
mod bindings;
mod contents;
mod device;
mod eal;
mod error;
mod handle;
mod memory;
mod queue;

pub use bindings::{pd_abilities as EthernetAbilities, pd_setup as EthernetSetup};
pub use contents::DpdkContents;
pub use device::{DeviceControl, StoppedDevice, interface_mtu};
pub use eal::{Eal, EalError};
pub use error::DpdkError;
pub use handle::{DeviceEvent, EthernetDevice};
pub use memory::{CardMemory, MemoryPlan};
pub use queue::{EthernetQueue, ExternalPieces, IdleQueue, JOINED_FRAME_MAX};
