//! What tests need from their machine: processes, ports, folders, networks, a KDC and a JVM.

pub mod delayed_calls;
pub mod java;
pub mod kdc;
pub mod network_namespace;
pub mod ports;
pub mod process;
pub mod scratch;
pub mod usage;
pub mod wiring;
