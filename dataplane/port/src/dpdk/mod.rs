//! Ports on DPDK: cards on PCIe, and virtual devices over interfaces of the kernel.

pub(crate) mod cards;
pub(crate) mod device;
pub(crate) mod filters;
pub(crate) mod health;
mod probe;
pub(crate) mod queue;
mod stall_guard;
pub(crate) mod watcher;
