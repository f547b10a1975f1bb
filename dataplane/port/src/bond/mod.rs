//! A port that consists of several devices, its members (dataplane/DPDK.md#bonding).

pub(crate) mod control;
mod lacp;
pub(crate) mod negotiator;
pub(crate) mod queue;
mod selection;
mod teaching;
