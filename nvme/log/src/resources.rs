//! The components that all others of a store work with. `Store` owns them in one struct, so that a component can borrow
//! them together, or some of them apart.

use crate::api::{LogEvent, LogSlot};
use crate::backpressure::Backpressure;
use crate::device_requests::DeviceRequests;
use crate::journal::Journal;
use crate::memory::Memory;
use crate::page_cache::PageCache;
use crate::partition_table::{PartitionQueue, PartitionTable};
use crate::read_cache::ReadCache;
use crate::replaced_extents::ReplacedExtents;
use crate::shards::Shards;

pub struct Resources {
    pub partitions: PartitionTable,
    /// Partitions that may have something to copy out.
    pub copy_outs: PartitionQueue,
    /// Partitions that changed in a way that makes their blob in the checkpoint under way invalid.
    pub stale_blobs: Vec<LogSlot>,
    pub replaced: ReplacedExtents,
    pub shards: Shards,
    pub journal: Journal,
    pub memory: Memory,
    pub requests: DeviceRequests,
    pub page_cache: PageCache,
    pub read_cache: ReadCache,
    pub backpressure: Backpressure,
    /// Events for the owner of the store, since it last took them.
    pub events: Vec<LogEvent>,
}
