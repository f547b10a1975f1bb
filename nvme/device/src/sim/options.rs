//! What a simulated device can do, and how fast it is.

use std::time::Duration;

/// Shortest times of the operations. Each request takes up to `jitter` longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency {
    pub read: Duration,
    pub write: Duration,
    pub flush: Duration,
    pub jitter: Duration,
}

impl Latency {
    /// Requests complete at the next poll.
    pub const NONE: Latency =
        Latency { read: Duration::ZERO, write: Duration::ZERO, flush: Duration::ZERO, jitter: Duration::ZERO };

    pub const SSD: Latency = Latency {
        read: Duration::from_micros(80),
        write: Duration::from_micros(20),
        flush: Duration::from_micros(400),
        jitter: Duration::from_micros(200),
    };
}

/// A drive that transfers the bytes of all cores one request after the other, before their `Latency` begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OneQueue {
    pub bytes_per_second: u64,
    /// The time for which a trim holds the queue.
    pub trim: Duration,
}

/// What a power loss may do to a block that is being written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tear {
    /// The block is old or new.
    Blocks,
    /// The block may mix old and new sectors of 512 bytes. If it held data before, it may contain garbage.
    Sectors,
}

/// What happens if a write overlaps another one in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlap {
    Allowed,
    /// The store must not do this (nvme/README.md#write-once-blocks).
    Panics,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimOptions {
    pub blocks: u64,
    pub volatile_write_cache: bool,
    pub durable_writes: bool,
    pub trims: bool,
    pub grows: bool,
    pub transfer_max: u32,
    pub in_flight_max: usize,
    pub latency: Latency,
    /// With this, the drive stands for one that SPDK drives. Without it, no request delays another.
    pub one_queue: Option<OneQueue>,
    pub tear: Tear,
    pub overlap: Overlap,
    /// Longest time between the completion of a trim and its effect.
    pub trim_delay: Duration,
    /// Every buffer must be in memory that is registered with the device.
    pub registered_memory: bool,
}

impl SimOptions {
    /// The worst device that keeps its promises: volatile cache, torn sectors, late trims.
    pub fn new(blocks: u64) -> SimOptions {
        SimOptions {
            blocks,
            volatile_write_cache: true,
            durable_writes: true,
            trims: true,
            grows: true,
            transfer_max: 1024,
            in_flight_max: 64,
            latency: Latency::SSD,
            one_queue: None,
            tear: Tear::Sectors,
            overlap: Overlap::Panics,
            trim_delay: Duration::from_millis(50),
            registered_memory: false,
        }
    }
}
