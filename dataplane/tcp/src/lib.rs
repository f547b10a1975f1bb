//! TCP (RFC 9293) for one core and one port, with the parts of ARP, Neighbor Discovery and ICMP that a server needs.
//!
//! `dataplane/net` gives a `Stack` frames and the time, and takes frames and events from it. This crate does no I/O and
//! reads no clock. `dataplane/NETWORK.md` explains the design. Read `stack.rs` first, then `connection.rs`, which joins
//! a `sender` and a `receiver`. Inside a connection, a *position* counts the bytes of one direction from 0, in 64 bits.
//! Only `connection.rs` and `handshake.rs` know sequence numbers, which wrap around.
//!
//! Invariants: no frame causes a panic. No frame of a burst is referred to after `end_burst`. Memory for payload stays
//! within two budgets. An idle connection holds no payload buffer, and a turn does not visit it.
//! Tests: beside the code, packet scripts and transfers in `tests/`, and `tests/fuzz`.
#![forbid(unsafe_code)]

mod address_claim;
mod broker_peer;
mod brokers;
mod congestion;
mod connection;
mod connection_table;
mod handshake;
mod interface;
mod keep_alive;
mod listener;
mod loss_recovery;
mod neighbors;
mod options;
mod receive_buffer;
mod receiver;
mod report;
mod round_trip;
mod runs;
mod scoreboard;
mod secret;
mod segment_writer;
mod send_buffer;
mod sender;
mod stack;
mod transfers;
mod unacknowledged;

pub use options::{PeerOptions, StackOptions};
pub use report::{BlackHole, ConnectionId, ConnectionInfo, ConnectionNews, StackCounts, StackEvent, TcpState};
pub use stack::Stack;
pub use transfers::PortTransfers;
