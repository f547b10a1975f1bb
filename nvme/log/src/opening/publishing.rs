//! Ends a recovery: makes the stores of the new run, and drives them until each has written its data and a checkpoint.

use super::recovered_shard::RecoveredShards;
use super::report::{OpenError, Opened, RecoveryReport};
use crate::api::{LogEvent, SlabPoolReply, StopReason};
use crate::config::StoreOptions;
use crate::device::device_requests::Purpose;
use crate::journal::JournalMark;
use crate::journal::ring_zeroes::{NewRing, pace};
use crate::partition::Partition;
use crate::resources::Resources;
use crate::seed::{LoadedStore, ShardSeed, StoreSeed, add_partition, load};
use crate::space::slab_pool::SlabPool;
use crate::write::copy_out::CopyOut;
use arena::Arena;
use base::{CoreId, Durability, LaneId, Now, ShardId};
use nvme_format::{ExtentAddress, SlabId, Superblock};
use nvme_plan::{Completion, Geometry, Plan, Token};
use std::collections::{BTreeMap, HashMap};

/// The stores' requests get tokens from here on, so that they differ from the opening's own requests.
const FIRST_TOKEN: u64 = 1 << 62;

pub struct Publishing {
    cores: u16,
    stores: Vec<RecoveryStore>,
    slab_pool: SlabPool,
    /// The requests on their way: the store of each, and the token that the store gave it.
    requests: HashMap<u64, (usize, Token)>,
    next_token: u64,
    /// Extents of previous checkpoints. The next opening needs them if a power cut tears the newest root.
    previous_storage: Vec<(ShardId, Vec<ExtentAddress>)>,
}

impl Publishing {
    /// `superblock` is that of the new run.
    pub fn new(
        superblock: &Superblock,
        geometry: &Geometry,
        options: &StoreOptions,
        shards: RecoveredShards,
        owners: &BTreeMap<SlabId, ShardId>,
        arena: &Arena,
    ) -> Publishing {
        let (cores, map) = (superblock.cores, superblock.map);
        let zeroes = options.zeroes_ahead(geometry);
        let rings_to_zero = zeroes.then(|| cores.saturating_sub(superblock.lanes_written));
        let every = pace(rings_to_zero.unwrap_or(0) + u16::from(geometry.grows));
        let mut by_core: Vec<_> = (0..cores).map(|_| (Vec::new(), Vec::new())).collect();
        let mut previous_storage = Vec::new();
        for (id, shard) in shards {
            let (seed, partitions, previous) = shard.into_seed(map);
            let own = &mut by_core[usize::from(id.0 % cores)];
            own.0.push(seed);
            own.1.extend(partitions);
            if !previous.is_empty() {
                previous_storage.push((id, previous));
            }
        }
        let mut stores = Vec::new();
        for (core, (shards, partitions)) in (0..cores).zip(by_core) {
            let seed = StoreSeed {
                core: CoreId(core),
                cores,
                namespace: superblock.namespace,
                map,
                geometry: geometry.clone(),
                journal: JournalMark::first(LaneId(core), superblock.generation, superblock.first_sequence),
                shards,
                new_ring: (zeroes && core >= superblock.lanes_written).then_some(NewRing::new(every)),
            };
            stores.push(RecoveryStore::new(seed, partitions, options, arena.clone()));
        }
        // Zeroes in new slabs make flushes faster. Under `Durability::Cache`, no producer waits for a flush.
        let zeroes_slabs = options.durability == Durability::Flush;
        let slab_pool = SlabPool::new(map, geometry, cores, owners, rings_to_zero.filter(|_| zeroes_slabs));
        Publishing { cores, stores, slab_pool, requests: HashMap::new(), next_token: FIRST_TOKEN, previous_storage }
    }

    /// Gives every store a turn. Returns true when all checkpoints are written.
    pub fn poll(&mut self, now: Now, plan: &mut Plan) -> Result<bool, OpenError> {
        let (mut done, mut full) = (true, false);
        for index in 0..self.stores.len() {
            let mut requests = Plan::new();
            self.stores[index].poll(now, &mut requests);
            full |= self.exchange_slabs(index, now);
            let store = &self.stores[index];
            if let Some(reason) = store.stop_reason {
                return Err(OpenError::Stopped(reason));
            }
            for mut request in requests {
                self.requests.insert(self.next_token, (index, request.token));
                request.token = Token(self.next_token);
                self.next_token += 1;
                plan.push_back(request);
            }
            done &= !store.loaded.checkpointer.is_busy();
        }
        if full && self.requests.is_empty() && !self.slab_pool.is_busy() {
            self.make_room()?;
            return Ok(false);
        }
        if self.slab_pool.has_waiting() {
            self.slab_pool.poll(now, plan);
        }
        Ok(done && self.requests.is_empty() && !self.slab_pool.is_busy())
    }

    /// Takes a completion, or returns it if it belongs to a request of someone else.
    pub fn on_completion(&mut self, now: Now, mut completion: Completion) -> Option<Completion> {
        if SlabPool::owns(completion.token) {
            self.slab_pool.on_completion(now, &completion);
            return None;
        }
        let Some((store, token)) = self.requests.remove(&completion.token.0) else { return Some(completion) };
        completion.token = token;
        self.stores[store].on_completion(completion);
        None
    }

    /// Returns the size of the namespace, which may have grown for the checkpoints.
    pub fn blocks(&self) -> u64 {
        self.slab_pool.blocks()
    }

    /// Returns the opened namespace. `superblock` is what the medium holds now. Of each new ring, the first
    /// `ring_written` blocks are filled with zeroes.
    pub fn finish(self, superblock: Superblock, mut report: RecoveryReport, ring_written: u64) -> Opened {
        let mut seeds: Vec<StoreSeed> = self.stores.iter().map(RecoveryStore::to_seed).collect();
        for seed in &mut seeds {
            seed.new_ring = seed.new_ring.map(|ring| ring.after_opening(ring_written));
        }
        report.partitions = seeds.iter().map(StoreSeed::partitions).sum();
        report.suspects = self.stores.iter().flat_map(|store| store.loaded.resources.partitions.suspects()).collect();
        for event in self.stores.iter().flat_map(|store| &store.loaded.resources.events) {
            if let LogEvent::ProducersLeftOut { partition, count } = event {
                report.producers_left_out.insert(*partition, *count);
            }
        }
        let view = self.stores.iter().find_map(|store| store.loaded.checkpointer.view().saved().cloned());
        Opened { superblock, seeds, slab_pool: self.slab_pool, report, view }
    }

    /// Passes requests and replies between a store and the slab pool. Returns whether the namespace is full.
    fn exchange_slabs(&mut self, index: usize, now: Now) -> bool {
        let mut full = false;
        while let Some(request) = self.stores[index].loaded.resources.shards.take_request() {
            self.slab_pool.on_request(now, request);
        }
        while let Some((core, reply)) = self.slab_pool.take_reply() {
            full |= matches!(reply, SlabPoolReply::Full { .. });
            let resources = &mut self.stores[usize::from(core.0)].loaded.resources;
            let Resources { shards, journal, memory, partitions, .. } = resources;
            shards.on_reply(now, reply, journal, memory, partitions);
        }
        full
    }

    /// Begins smaller checkpoints. If they cannot be smaller, frees the extents of the previous ones, which nothing
    /// needs any more: the roots in use have been flushed by now.
    fn make_room(&mut self) -> Result<(), OpenError> {
        let mut smaller = false;
        for LoadedStore { resources, checkpointer, .. } in self.stores.iter_mut().map(|store| &mut store.loaded) {
            smaller |= checkpointer.restart_smaller(resources);
        }
        if smaller {
            return Ok(());
        }
        if self.previous_storage.is_empty() {
            return Err(OpenError::NoRoom);
        }
        for (shard, storage) in std::mem::take(&mut self.previous_storage) {
            let shards = &mut self.stores[usize::from(shard.0 % self.cores)].loaded.resources.shards;
            storage.into_iter().for_each(|extent| shards.free(shard, extent));
        }
        Ok(())
    }
}

/// The log of one core during an opening: it copies out what only the journal held, and writes the checkpoint with
/// which the new run begins. It commits nothing.
struct RecoveryStore {
    /// The seed without its shards.
    seed: StoreSeed,
    loaded: LoadedStore,
    copy_out: CopyOut,
    /// Why the opening has failed.
    stop_reason: Option<StopReason>,
}

impl RecoveryStore {
    /// Makes a store of shards without partitions, and adds the recovered partitions.
    fn new(seed: StoreSeed, partitions: Vec<Partition>, options: &StoreOptions, arena: Arena) -> RecoveryStore {
        let without_shards = StoreSeed { shards: Vec::new(), ..seed.clone() };
        let mut loaded = load(seed, options, arena);
        for mut partition in partitions {
            take_extents(&mut partition, &mut loaded.resources);
            add_partition(partition, &mut loaded);
        }
        RecoveryStore { seed: without_shards, loaded, copy_out: CopyOut::default(), stop_reason: None }
    }

    /// Writes the next part of the data and of the checkpoint.
    fn poll(&mut self, now: Now, plan: &mut Plan) {
        let LoadedStore { resources, checkpointer, .. } = &mut self.loaded;
        if self.stop_reason.is_none() {
            // A checkpoint must include every index that is not on the device yet. So it waits until the indexes of
            // full extents are written. Otherwise it might need more space than a full namespace keeps for it.
            if checkpointer.is_running() || resources.copy_outs.is_empty() && resources.requests.is_idle() {
                checkpointer.poll(now, resources);
            }
            self.copy_out.poll(now, resources);
        }
        resources.requests.submit(plan);
    }

    fn on_completion(&mut self, completion: Completion) {
        let LoadedStore { resources, checkpointer, .. } = &mut self.loaded;
        let Some(purpose) = resources.requests.on_completion(completion.token) else { return };
        match (completion.result, purpose) {
            (Err(error), purpose) => self.stop_reason = self.stop_reason.or(purpose.stop_reason(error)),
            (Ok(()), Purpose::Checkpoint) => checkpointer.on_written(),
            (Ok(()), Purpose::CopyOut(write, index)) => self.copy_out.on_written(write, index, resources),
            (Ok(()), purpose) => unreachable!("an opening made a request for {purpose:?}"),
        }
    }

    /// Returns the seed of the core's store, after the checkpoint.
    fn to_seed(&self) -> StoreSeed {
        let LoadedStore { resources: Resources { partitions, shards, .. }, checkpointer, .. } = &self.loaded;
        let mut seed = self.seed.clone();
        for checkpoints in checkpointer.shards() {
            let id = checkpoints.shard();
            let own = partitions.iter().filter(|(_, partition)| partition.shard() == id);
            let mut blobs: Vec<_> = own.map(|(_, partition)| (partition.to_blob(&[]), partition.blob())).collect();
            blobs.sort_by_key(|(blob, _)| blob.id);
            let (next_version, next_tenancy) = shards.next_numbers(id);
            seed.shards.push(ShardSeed {
                id,
                next_version,
                next_tenancy,
                slabs: shards.slabs(id),
                checkpoints: checkpoints.clone(),
                view: if id == ShardId(0) { checkpointer.view().clone() } else { Default::default() },
                partitions: blobs,
                held: Vec::new(),
            });
        }
        seed
    }
}

/// Takes the extents of a recovered partition. If one of them has another owner, one of the two is wrong. Then the
/// partition loses its records.
fn take_extents(partition: &mut Partition, resources: &mut Resources) {
    let shard = partition.shard();
    let extents: Vec<ExtentAddress> = partition.extents().map(|extent| extent.state().address).collect();
    let taken = extents.iter().take_while(|extent| resources.shards.take(shard, **extent).is_ok()).count();
    if taken < extents.len() {
        extents[..taken].iter().for_each(|extent| resources.shards.free(shard, *extent));
        partition.lose_everything();
    }
}
