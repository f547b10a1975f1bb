//! The parts of an opened namespace, as plain data. An opening makes them on one thread, and each core fills the
//! components of its store from its own part.

use crate::checkpoint::checkpoint_storage::StoredState;
use crate::checkpoint::checkpointer::{Checkpointer, NewestRoot};
use crate::checkpoint::saved_view::ViewPages;
use crate::clearing::extents::note_arrived;
use crate::config::StoreOptions;
use crate::damage::KnownDamage;
use crate::damage::unknown_loss::is_loss_guard;
use crate::device::device_requests::DeviceRequests;
use crate::device::drive_budget::DriveBudget;
use crate::device::drive_share::DriveShare;
use crate::journal::Journal;
use crate::journal::commits::CommitPolicy;
use crate::journal::ring::JournalMark;
use crate::journal::ring_zeroes::NewRing;
use crate::memory::Memory;
use crate::numbers::Numbers;
use crate::partition::Partition;
use crate::partition::state_size::StateSize;
use crate::partition::stored::from_blob;
use crate::partition_table::{PartitionQueue, PartitionTable};
use crate::read::block_cache::BlockCache;
use crate::read::read_cache::ReadCache;
use crate::read::tail_cache::TailCache;
use crate::resources::Resources;
use crate::space::core_space::CoreSpace;
use crate::space::free_blocks::FreeBlocks;
use crate::space::limits::SpaceLimits;
use crate::space::trims::Trims;
use arena::Arena;
use base::{CoreId, Durability, LaneId, PartitionId, ShardId, Uuid};
use nvme_format::blob::PartitionBlob;
use nvme_format::directory::{ScrubPlace, ViewPlace};
use nvme_format::place::BlobPlace;
use nvme_format::region::RegionMap;
use nvme_plan::Geometry;
use std::ops::Range;
use std::sync::Arc;

/// One core's part of an opened namespace.
#[derive(Debug)]
pub struct StoreSeed {
    pub core: CoreId,
    pub(crate) cores: u16,
    pub(crate) namespace: Uuid,
    pub(crate) map: RegionMap,
    pub(crate) geometry: Geometry,
    pub(crate) drive: Arc<DriveBudget>,
    /// Where its journal begins.
    pub(crate) journal: JournalMark,
    /// `None` if the whole ring was written before.
    pub(crate) new_ring: Option<NewRing>,
    pub(crate) shard: ShardSeed,
}

/// What the checkpoint of a core has, and the core's free blocks.
#[derive(Debug, Default)]
pub(crate) struct ShardSeed {
    pub numbers: Numbers,
    pub newest: NewestRoot,
    /// The directory and its parts.
    pub directory: Vec<BlobPlace>,
    pub view: Option<ViewPlace>,
    pub scrub: Option<ScrubPlace>,
    /// Each blob has the items of its pages.
    pub partitions: Vec<(PartitionBlob, StoredState)>,
    pub free: FreeBlocks,
    /// The number of blocks to which the partitions and the checkpoint refer.
    pub used: u64,
    /// An earlier run may have left deleted records in any block that is not needed.
    pub is_uncleared: bool,
}

impl StoreSeed {
    /// The partitions of this core.
    pub fn partition_ids(&self) -> Vec<PartitionId> {
        self.blobs().map(|blob| blob.id).collect()
    }

    /// The metadata offset that created the newest partition of this core.
    pub fn newest_creation(&self) -> Option<i64> {
        self.blobs().map(|blob| blob.created_at).max().filter(|offset| *offset >= 0)
    }

    fn blobs(&self) -> impl Iterator<Item = &PartitionBlob> {
        self.shard.partitions.iter().map(|(blob, _)| blob).filter(|blob| !is_loss_guard(blob.id))
    }

    pub fn partitions(&self) -> usize {
        self.partition_ids().len()
    }
}

/// The components that contain what was stored.
pub struct LoadedStore {
    pub resources: Resources,
    pub checkpointer: Checkpointer,
    pub tail_cache: TailCache,
}

/// Makes the components for a running core, or for an opening. Takes the shard out of the seed.
pub fn load(seed: &mut StoreSeed, options: &StoreOptions, arena: Arena) -> LoadedStore {
    let ShardSeed { numbers, newest, directory, view, scrub, partitions, free, used, is_uncleared } =
        std::mem::take(&mut seed.shard);
    let uncleared: Vec<_> = free.ranges().filter(|_| is_uncleared).collect();
    let (shard, map) = (ShardId(seed.core.0), seed.map);
    let policy = CommitPolicy::new(options.durability, &seed.geometry, options.durable_writes);
    let ring = (map.ring(seed.journal.lane), map.ring_blocks);
    let limits = SpaceLimits::new(map, seed.cores);
    let trims = (seed.geometry.trims && options.trims).then(|| Trims::new(seed.cores, limits.held_trim_bytes()));
    let mut store = LoadedStore {
        resources: Resources {
            partitions: PartitionTable::default(),
            copy_outs: PartitionQueue::default(),
            stale_blobs: Vec::new(),
            replaced: Default::default(),
            space: CoreSpace::new(seed.core, limits, free, trims, options.lease_time),
            shard,
            numbers,
            damage: KnownDamage::new(scrub),
            journal: Journal::new(seed.namespace, seed.journal, ring, policy, options.marker_delay),
            memory: Memory::new(arena),
            requests: DeviceRequests::new(seed.geometry.transfer_max, options.write_deadline),
            page_cache: Default::default(),
            read_cache: ReadCache::new(options.read_cache / 2, options.index_cache)
                .with_blocks(BlockCache::new(options.read_cache / 2, options.keeps_written_blocks)),
            backpressure: Default::default(),
            events: Vec::new(),
        },
        checkpointer: Checkpointer::new(seed.namespace, map, shard, newest, ViewPages::new(view)),
        tail_cache: TailCache::new(options.tail_cache, options.copy_out_window),
    };
    if options.durability == Durability::Flush || seed.geometry.reads_beside_commits {
        let wear_budget = options.wear_budget.filter(|_| options.durability == Durability::Flush);
        store.resources.requests.share_drive(DriveShare::new(Arc::clone(&seed.drive), seed.core, wear_budget));
    }
    store.resources.space.limit_open_indexes(options.index_cache as u64);
    store.resources.space.add_used(used);
    directory.into_iter().for_each(|place| store.checkpointer.storage_mut().add_to_directory(place));
    for (blob, stored) in partitions {
        let partition = from_blob(blob, shard, stored.copies[0].len);
        add_partition(partition.expect("a blob that was made from a partition"), stored, &mut store);
    }
    store.checkpointer.tell_reserves(&mut store.resources);
    if is_uncleared {
        note_earlier_run(seed, uncleared, &mut store.resources);
    }
    store
}

/// Gives the clearing all that the core does not need: its `free` blocks, the spare blocks of its extents, and the older
/// contents of its ring and its checkpoints. Core 0 also gets the rings that no core has.
fn note_earlier_run(seed: &StoreSeed, free: Vec<Range<u64>>, resources: &mut Resources) {
    let work = resources.requests.clearing_work();
    free.into_iter().for_each(|blocks| work.add(blocks));
    resources.partitions.iter().for_each(|(slot, log)| note_arrived(slot, log, work));
    work.note_copies();
    if seed.core == CoreId(0) && seed.cores < seed.map.lanes {
        work.add(seed.map.ring(LaneId(seed.cores)).0..seed.map.rings_end().0);
    }
}

/// Adds a partition, some of whose bytes may be in memory only.
pub fn add_partition(partition: Partition, stored: StoredState, store: &mut LoadedStore) {
    let LoadedStore { resources, tail_cache, checkpointer } = store;
    resources.space.on_resized(StateSize::default(), partition.state_size());
    let slot = resources.partitions.insert(partition);
    checkpointer.storage_mut().adopt(slot, stored);
    let partition = resources.partitions.get(slot).expect("it was inserted");
    for piece in partition.bytes().tail().pieces_from(0) {
        tail_cache.add(slot, piece.position, piece.len as usize, false);
    }
    resources.copy_outs.push(slot);
}
