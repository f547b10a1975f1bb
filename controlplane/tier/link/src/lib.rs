//! The messages of the tier process: with the control plane, and with each data core.
//!
//! The tier process listens on two Unix sockets, and the others connect. Invariants: each request gets one answer,
//! unless its connection ends. No state of a request outlives its connection. Times are milliseconds since 1970.
//! Tests: in `frame.rs`.
#![forbid(unsafe_code)]

mod control;
mod cores;
pub mod frame;
mod segment;

pub use control::*;
pub use cores::*;
pub use link::EpochOffset;
pub use segment::*;

/// The first message of each connection has this version. Raise it with every change of a message.
pub const TIER_PROTOCOL_VERSION: u16 = 3;

/// The names of the sockets, which lie beside that of the link.
pub const CONTROL_SOCKET: &str = "tier.sock";
pub const CORES_SOCKET: &str = "remote.sock";

/// The most producers, transactions or segments in one message.
pub const PAGE_ITEMS_MAX: usize = 512;

/// The topic whose records say which segments the store has. Kafka does not mark it as internal.
pub const TIER_TOPIC: &str = "__remote_log_metadata";
