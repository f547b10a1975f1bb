//! A network port as one core sees it: bursts of frames in and out, the MTU, offloads, the state of the link, and which
//! core owns a connection.
//!
//! `dataplane/net` joins a port and `dataplane/tcp`. This crate reads only the addresses in a frame. Invariant: a port
//! gets the buffers of a burst back in the turn in which it gave them out. Tests: `tests/`.
#![forbid(unsafe_code)]

use base::Monotonic;
use packet::{Burst, Mac, Offloads, Transmit};

/// What does not change while a port is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortFacts {
    pub mac: Mac,
    /// Bytes of the longest IP packet.
    pub mtu: u16,
    pub offloads: Offloads,
}

/// One core's queue pair of a port. No method blocks.
pub trait Port: Burst + Transmit {
    fn facts(&self) -> PortFacts;

    /// Takes a burst of at most `budget` frames, which `Burst` then shows. Returns how many. The last burst must have
    /// been released.
    fn receive(&mut self, now: Monotonic, budget: usize) -> usize;

    /// Gives the buffers of the burst back to the port.
    fn release(&mut self);

    /// Hands the frames that `send` has taken to the card, and drops the references to payload that the card has sent.
    fn flush(&mut self, now: Monotonic);

    /// When `receive` or `flush` has work though no frame arrives.
    fn next_deadline(&self) -> Option<Monotonic>;

    /// Bytes of shared payload that the port still refers to.
    fn held_bytes(&self) -> usize;

    /// Whether the link is up. This may be slow, so ask only a few times a second.
    fn is_link_up(&mut self) -> bool;
}
