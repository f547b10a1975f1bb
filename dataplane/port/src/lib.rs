//! A network port as one core sees it: bursts of frames in and out, the MTU, offloads, the state of the link, and which
//! core owns a connection.
//!
//! `dataplane/net` joins a port and `dataplane/tcp`. `OpenPorts` opens the devices of a node. `SimSegment` simulates
//! a network. This crate keeps no state of a connection. Invariants: a port gets the buffers of a burst back in the
//! turn in which it gave them out, and a core sees only the segments of connections that it owns. Tests: `tests/`.
#![forbid(unsafe_code)]

mod bond;
mod device_queue;
mod dpdk;
mod interface;
mod open;
mod owners;
#[cfg(feature = "sim")]
mod sim;
mod steering;
mod tap;

pub use dpdk::cards::CardFamily;
pub use dpdk::device::card_pool_bytes;
pub use dpdk_sys::DpdkContents;
pub use interface::{
    BondMode, BondOptions, LacpRate, MEMBERS_MAX, MemberState, Port, PortCounts, PortFacts, PortLoss, PortOptions,
};
pub use open::{OpenPorts, PortError, PortSeed};
#[cfg(feature = "sim")]
pub use sim::{SegmentCounts, SegmentFaults, SimCard, SimSegment, SimSwitch, TurnFrames};
