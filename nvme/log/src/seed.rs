//! The parts of an opened namespace, as plain data. An opening makes them on one thread, and each core fills the
//! components of its store from its own part.

use crate::checkpoint::checkpoint_storage::CheckpointStorage;
use crate::checkpoint::checkpointer::Checkpointer;
use crate::config::StoreOptions;
use crate::device::device_requests::DeviceRequests;
use crate::journal::commits::CommitPolicy;
use crate::journal::ring_zeroes::NewRing;
use crate::journal::view_snapshot::ViewSnapshot;
use crate::journal::{Journal, JournalMark};
use crate::memory::Memory;
use crate::partition::Partition;
use crate::partition_table::{PartitionQueue, PartitionTable};
use crate::read::read_cache::ReadCache;
use crate::read::tail_cache::TailCache;
use crate::resources::Resources;
use crate::space::shards::Shards;
use arena::Arena;
use base::{CoreId, PartitionId, ShardId, Uuid};
use nvme_format::blob::PartitionBlob;
use nvme_format::directory::BlobPlace;
use nvme_format::region::RegionMap;
use nvme_format::{ExtentAddress, SlabId};
use nvme_plan::Geometry;

#[derive(Clone, Debug)]
pub struct ShardSeed {
    pub(crate) id: ShardId,
    pub(crate) next_version: u64,
    pub(crate) next_tenancy: u64,
    pub(crate) slabs: Vec<SlabId>,
    pub(crate) checkpoints: CheckpointStorage,
    pub(crate) view: ViewSnapshot,
    pub(crate) partitions: Vec<(PartitionBlob, Option<BlobPlace>)>,
    /// Free extents that must keep their contents until the opening is complete.
    pub(crate) held: Vec<ExtentAddress>,
}

/// One core's part of an opened namespace.
#[derive(Clone, Debug)]
pub struct StoreSeed {
    pub core: CoreId,
    pub(crate) cores: u16,
    pub(crate) namespace: Uuid,
    pub(crate) map: RegionMap,
    pub(crate) geometry: Geometry,
    /// Where its journal begins.
    pub(crate) journal: JournalMark,
    pub(crate) shards: Vec<ShardSeed>,
    /// `None` if the whole ring was written before.
    pub(crate) new_ring: Option<NewRing>,
}

impl StoreSeed {
    /// The partitions of this core.
    pub fn partition_ids(&self) -> Vec<PartitionId> {
        self.shards.iter().flat_map(|shard| shard.partitions.iter().map(|(blob, _)| blob.id)).collect()
    }

    pub fn partitions(&self) -> usize {
        self.shards.iter().map(|shard| shard.partitions.len()).sum()
    }
}

/// The components that contain what was stored.
pub struct LoadedStore {
    pub resources: Resources,
    pub checkpointer: Checkpointer,
    pub tail_cache: TailCache,
}

/// Makes the components for a running core, or for an opening.
pub fn load(seed: StoreSeed, options: &StoreOptions, arena: Arena) -> LoadedStore {
    let (lane, map) = (seed.journal.lane, seed.map);
    let policy = CommitPolicy::new(options.durability, &seed.geometry, options.durable_writes);
    let ring = (map.ring(lane), map.ring_blocks);
    let mut store = LoadedStore {
        resources: Resources {
            partitions: PartitionTable::default(),
            copy_outs: PartitionQueue::default(),
            stale_blobs: Vec::new(),
            replaced: Default::default(),
            shards: Shards::new(seed.cores, seed.geometry.trims),
            journal: Journal::new(seed.namespace, seed.journal, ring, policy, options.marker_delay),
            memory: Memory::new(arena),
            requests: DeviceRequests::new(seed.geometry.transfer_max, options.write_deadline),
            page_cache: Default::default(),
            read_cache: ReadCache::new(options.read_cache, options.index_cache),
            backpressure: Default::default(),
            events: Vec::new(),
        },
        checkpointer: Checkpointer::new(seed.namespace, map),
        tail_cache: TailCache::new(options.tail_cache, options.copy_out_window),
    };
    for shard in seed.shards {
        let (id, shards) = (shard.id, &mut store.resources.shards);
        shards.add(id, map, &shard.slabs, shard.next_version, shard.next_tenancy);
        let data = shard.partitions.iter().flat_map(|(blob, _)| blob.all_extents().map(|extent| extent.address));
        for extent in shard.checkpoints.extents().iter().chain(&shard.held).copied().chain(data) {
            shards.take(id, extent).expect("an opening found one owner for each extent");
        }
        store.checkpointer.add_shard(shard.checkpoints, shard.view);
        for (blob, place) in shard.partitions {
            let partition = Partition::from_blob(blob, id, place).expect("a blob that was made from a partition");
            add_partition(partition, &mut store);
        }
    }
    store
}

/// Adds a partition, some of whose bytes may be in memory only.
pub fn add_partition(partition: Partition, store: &mut LoadedStore) {
    let LoadedStore { resources, tail_cache, .. } = store;
    resources.shards.on_partition_added(partition.shard());
    let slot = resources.partitions.insert(partition);
    let partition = resources.partitions.get(slot).expect("it was inserted");
    for piece in partition.bytes().tail().pieces_from(0) {
        tail_cache.add(slot, piece.position, piece.len as usize, false);
    }
    resources.copy_outs.push(slot);
}
