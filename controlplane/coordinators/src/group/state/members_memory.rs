//! The memory that clients make the node use for members of groups. All groups of the node share one limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The limit for the members of all groups: their ids, metadata, assignments and topics. About 250,000 ordinary members
/// of classic groups fit, or 150,000 of consumer groups. Beyond that, a joining member gets COORDINATOR_NOT_AVAILABLE
/// and tries again.
pub const MEMBERS_BYTES_MAX: usize = 256 << 20;

/// The limit, and how much of it is used. Clones share both.
#[derive(Clone, Debug)]
pub(crate) struct MembersMemory {
    bytes_max: usize,
    used: Arc<AtomicUsize>,
}

impl MembersMemory {
    pub fn new(bytes_max: usize) -> MembersMemory {
        MembersMemory { bytes_max, used: Arc::default() }
    }

    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    pub fn available(&self) -> usize {
        self.bytes_max.saturating_sub(self.used())
    }

    /// Always succeeds, because members from the log must be loaded. The caller checks `available` for new ones.
    pub fn reserve(&self, bytes: usize) -> MemoryReservation {
        let mut reservation = MemoryReservation { memory: self.clone(), bytes: 0 };
        reservation.grow(bytes);
        reservation
    }
}

/// A part of the memory. Dropping it returns the memory.
#[derive(Debug)]
pub(crate) struct MemoryReservation {
    memory: MembersMemory,
    bytes: usize,
}

impl MemoryReservation {
    pub fn memory(&self) -> &MembersMemory {
        &self.memory
    }

    pub fn grow(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.memory.used.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn shrink(&mut self, bytes: usize) {
        assert!(bytes <= self.bytes, "a reservation returns at most what it has");
        self.bytes -= bytes;
        self.memory.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.shrink(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_reservation_returns_its_memory() {
        let memory = MembersMemory::new(100);
        let mut first = memory.reserve(30);
        let second = memory.clone().reserve(50);
        first.shrink(10);
        assert_eq!(memory.available(), 30);
        drop(second);
        assert_eq!(memory.available(), 80);
        first.grow(200);
        assert_eq!(memory.available(), 0, "members from the log may exceed the limit");
        drop(first);
        assert_eq!(memory.available(), 100);
    }
}
