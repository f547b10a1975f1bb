//! The components that all others of a store work with. `Store` owns them in one struct, so that a component can borrow
//! them together, or some of them apart.

use crate::api::{LogEvent, LogSlot};
use crate::damage::KnownDamage;
use crate::device::device_requests::DeviceRequests;
use crate::journal::Journal;
use crate::memory::Memory;
use crate::numbers::Numbers;
use crate::partition_table::{PartitionQueue, PartitionTable};
use crate::read::page_cache::PageCache;
use crate::read::read_cache::ReadCache;
use crate::space::core_space::CoreSpace;
use crate::space::replaced_extents::ReplacedExtents;
use crate::write::backpressure::Backpressure;
use base::ShardId;

pub struct Resources {
    pub partitions: PartitionTable,
    /// Partitions that may have something to copy out.
    pub copy_outs: PartitionQueue,
    /// Partitions that changed in a way that makes their blob in the checkpoint under way invalid.
    pub stale_blobs: Vec<LogSlot>,
    pub replaced: ReplacedExtents,
    pub space: CoreSpace,
    /// The shard of this core.
    pub shard: ShardId,
    pub numbers: Numbers,
    pub damage: KnownDamage,
    pub journal: Journal,
    pub memory: Memory,
    pub requests: DeviceRequests,
    pub page_cache: PageCache,
    pub read_cache: ReadCache,
    pub backpressure: Backpressure,
    /// Events for the owner of the store, since it last took them.
    pub events: Vec<LogEvent>,
}

impl Resources {
    /// Appends the new events to `events`. That list is usually empty when a commit completes, and then needs no copy.
    #[inline]
    pub fn hand_out_events(&mut self, events: &mut Vec<LogEvent>) {
        if events.is_empty() { std::mem::swap(events, &mut self.events) } else { events.append(&mut self.events) }
    }
}
