//! Implements `c/pollux_spdk.h` in memory, with the habits of SPDK and of its target.
//!
//! The fake sends commands only when it is polled, splits long ones, refuses them when its pool is empty, and completes
//! them out of order. A `FakeFault` strikes at a chosen step. The caller provides the medium and the clock. Only the
//! thread that has made a `FakeDrive` can use it. All drives of a thread share its registered memory.

mod drive;
pub(crate) mod functions;
mod iommu;
mod queue;
mod reservations;

pub use drive::{FakeConnection, FakeDrive, FakeFault, FakeMedium, MediumCommand};
