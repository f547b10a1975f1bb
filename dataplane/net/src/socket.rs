//! What a stream needs of the kernel, a port or the simulator.

use crate::send_queue::SendQueue;
use std::io;

/// A socket of any kind. Calls never block. After `WouldBlock`, the socket's readiness is reported later.
pub trait Socket {
    /// Returns 0 if the peer has finished.
    fn receive(&self, into: &mut [u8]) -> io::Result<usize>;
    /// Takes the first bytes of the queue, and returns how many.
    fn send(&self, queue: &SendQueue) -> io::Result<usize>;
    /// As `send`, for bytes that the socket has to copy.
    fn send_bytes(&self, bytes: &[u8]) -> io::Result<usize>;
    /// Tells the peer that no more bytes follow.
    fn finish_sending(&mut self);
    /// Makes the connection end with a reset. The caller drops the socket next.
    fn reset(&mut self);
    /// Whether another core can serve the connection. A network card delivers a connection to one core for ever.
    fn is_movable(&self) -> bool;
    /// The peer is another broker. The kernel's TCP treats all peers alike.
    fn set_broker(&mut self) {}
}
