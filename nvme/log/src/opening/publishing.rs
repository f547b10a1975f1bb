//! Ends a recovery: makes the stores of the new run, and drives them until each has written its indexes and a checkpoint.

use super::placement::{Placement, data_blocks};
use super::report::{OpenError, Opened, RecoveryReport};
use crate::api::{SlabPoolRequest, SpaceLevel, StopReason};
use crate::checkpoint::saved_view::SavedView;
use crate::config::{ClearingOptions, StoreOptions};
use crate::device::device_requests::Purpose;
use crate::device::drive_budget::DriveBudget;
use crate::journal::ring::JournalMark;
use crate::journal::ring_zeroes::{NewRing, pace};
use crate::partition::stored::to_filled_blob;
use crate::seed::{LoadedStore, ShardSeed, StoreSeed, add_partition, load};
use crate::space::core_space::CoreSpace;
use crate::space::file_growth::FileGrowth;
use crate::space::free_blocks::{FreeBlocks, numbers};
use crate::space::limits::SpaceLimits;
use crate::space::reserves::Claimant;
use crate::space::slab_pool::SlabPool;
use crate::write::copy_out::CopyOut;
use arena::Arena;
use base::{CoreId, Durability, LaneId, Now};
use nvme_format::{BlockMap, Superblock};
use nvme_plan::{Completion, Geometry, Plan, Token};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

/// The stores' requests get tokens from here on, so that they differ from the opening's own requests.
const FIRST_TOKEN: u64 = 1 << 62;
/// The first stocks of all cores take at most this part of the free blocks.
const STOCK_PART: u64 = 4;

pub struct Publishing {
    stores: Vec<RecoveryStore>,
    slab_pool: SlabPool,
    /// The requests on their way: the store of each, and the token that the store gave it.
    requests: HashMap<u64, (usize, Token)>,
    next_token: u64,
    /// See `Placement::held`.
    held: Vec<Range<u64>>,
    view: Option<SavedView>,
    clearing: Option<ClearingOptions>,
}

impl Publishing {
    /// `superblock` is that of the new run.
    pub fn new(
        superblock: &Superblock,
        geometry: &Geometry,
        options: &StoreOptions,
        placement: Placement,
        arena: &Arena,
    ) -> Self {
        let (cores, map) = (superblock.cores, superblock.map);
        let zeroes = options.zeroes_ahead(geometry);
        let rings_to_zero = zeroes.then(|| cores.saturating_sub(superblock.lanes_written));
        let every = pace(rings_to_zero.unwrap_or(0) + u16::from(geometry.grows));
        let (mut stores, drive) = (Vec::new(), Arc::new(DriveBudget::new(geometry)));
        for (core, (shard, partitions)) in (0..cores).zip(placement.cores) {
            let mut seed = StoreSeed {
                core: CoreId(core),
                cores,
                namespace: superblock.namespace,
                map,
                geometry: geometry.clone(),
                drive: Arc::clone(&drive),
                journal: JournalMark::first(LaneId(core), superblock.generation, superblock.first_sequence),
                new_ring: (zeroes && core >= superblock.lanes_written).then_some(NewRing::new(every)),
                shard,
            };
            let mut loaded = load(&mut seed, options, arena.clone());
            partitions.into_iter().for_each(|(partition, stored)| add_partition(partition, stored, &mut loaded));
            loaded.checkpointer.tell_reserves(&mut loaded.resources);
            stores.push(RecoveryStore { seed, loaded, copy_out: CopyOut::default(), stop_reason: None });
        }
        let first = &mut stores[0].loaded.checkpointer;
        if let Some(view) = placement.view.clone().filter(|_| first.view().place().is_none()) {
            first.save_view(view);
        }
        // Zeroes in new space make flushes faster. Under `Durability::Cache`, no producer waits for a flush.
        let file = FileGrowth::new(map, geometry, rings_to_zero.filter(|_| options.durability == Durability::Flush));
        let slab_pool = SlabPool::new(placement.free, file, vec![0; stores.len()]);
        let (held, view) = (placement.held, placement.view);
        let mut this = Publishing {
            stores,
            slab_pool,
            requests: HashMap::new(),
            next_token: FIRST_TOKEN,
            held,
            view,
            clearing: options.clearing,
        };
        this.begin_checkpoints(placement.is_new_order);
        this
    }

    /// Gives each core the blocks for its blobs, so that no other core takes them for pages that could wait.
    fn begin_checkpoints(&mut self, is_new_order: bool) {
        let spaces = || self.stores.iter().map(|store| &store.loaded.resources.space);
        let wholes: Vec<u64> = spaces().map(|space| space.reserves().whole_checkpoint()).collect();
        let for_partial: u64 = spaces().map(|space| space.reserves().for_partial_checkpoint()).sum();
        let is_tight = (wholes.iter().sum()..for_partial).contains(&self.slab_pool.available());
        for (store, blocks) in self.stores.iter_mut().zip(share_out(self.slab_pool.free_mut(), &wholes)) {
            blocks.ranges().for_each(|range| store.space().free(range));
            store.loaded.checkpointer.begin_run(is_new_order || is_tight);
        }
    }

    /// Gives every store a turn. Returns true when all checkpoints are written.
    pub fn poll(&mut self, now: Now, plan: &mut Plan) -> Result<bool, OpenError> {
        let mut done = true;
        for index in 0..self.stores.len() {
            let mut requests = Plan::new();
            self.stores[index].poll(now, &mut requests);
            self.exchange_blocks(index, now);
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
        let is_quiet = self.requests.is_empty() && !self.slab_pool.is_busy();
        let stuck = self.stores.iter().position(|store| store.loaded.resources.space.is_checkpoint_stuck());
        if let Some(stuck) = stuck.filter(|_| is_quiet) {
            self.make_room(stuck)?;
        }
        if self.slab_pool.has_waiting() {
            self.slab_pool.poll(now, plan);
        }
        Ok(done && is_quiet && !self.slab_pool.is_busy())
    }

    /// Takes a completion, or returns it if it belongs to a request of someone else.
    pub fn on_completion(&mut self, now: Now, mut completion: Completion) -> Option<Completion> {
        if SlabPool::owns(completion.token) {
            self.slab_pool.on_completion(now, &completion);
            return None;
        }
        let Some((store, token)) = self.requests.remove(&completion.token.0) else { return Some(completion) };
        completion.token = token;
        self.stores[store].on_completion(now, completion);
        None
    }

    /// Returns the size of the namespace, which may have grown for the checkpoints.
    pub fn blocks(&self) -> u64 {
        self.slab_pool.blocks()
    }

    /// Returns the opened namespace. `superblock` is what the medium holds now. Of each new ring, the first
    /// `ring_written` blocks are filled with zeroes.
    pub fn finish(self, superblock: Superblock, mut report: RecoveryReport, ring_written: u64) -> Opened {
        // Nothing of the last run is needed any more, unless a new checkpoint refers to it.
        let mut free = data_blocks(superblock.map, superblock.map.lanes, self.slab_pool.blocks());
        let suspects = self.stores.iter().flat_map(|store| store.loaded.resources.partitions.suspects());
        report.suspects = suspects.collect();
        let (mut seeds, mut needs) = (Vec::new(), Vec::new());
        for store in self.stores {
            let (mut seed, need) = store.into_seed(&mut free);
            seed.new_ring = seed.new_ring.map(|ring| ring.after_opening(ring_written));
            seed.shard.is_uncleared = !report.first;
            seeds.push(seed);
            needs.push(need);
        }
        // The reserves of all cores come first. With a slab of stock, the first appends do not wait for core 0.
        let limits = SpaceLimits::new(superblock.map, superblock.cores);
        let cores = seeds.len();
        let stock = limits.stock_blocks(SpaceLevel::Plenty);
        let mut give = |free: &mut FreeBlocks, needs: &[u64]| {
            seeds.iter_mut().zip(share_out(free, needs)).for_each(|(seed, blocks)| seed.shard.free.insert_all(&blocks));
        };
        give(&mut free, &needs);
        give(&mut free, &vec![limits.internal_blocks(); cores]);
        let stock = stock.min(free.count() / cores as u64 / STOCK_PART).max(1);
        give(&mut free, &vec![stock; cores]);
        let spare =
            |(seed, need): (&StoreSeed, u64)| seed.shard.free.count() as i64 - (need + limits.internal_blocks()) as i64;
        let spare = seeds.iter().zip(needs).map(spare).collect();
        report.partitions = seeds.iter().map(StoreSeed::partitions).sum();
        let slab_pool =
            SlabPool::new(free, self.slab_pool.into_file(), spare).with_clearing(self.clearing, !report.first);
        Opened { superblock, seeds, slab_pool, report, view: self.view }
    }

    /// Passes requests and replies between a store and the slab pool. A store gets only what it needs now.
    fn exchange_blocks(&mut self, index: usize, now: Now) {
        while let Some(request) = self.stores[index].space().take_request() {
            if let SlabPoolRequest::Blocks { core, needed, .. } = request {
                self.slab_pool
                    .on_request(now, SlabPoolRequest::Blocks { core, for_reserves: 0, needed, wanted: needed });
            }
        }
        while let Some((core, reply)) = self.slab_pool.take_reply() {
            self.stores[usize::from(core.0)].space().on_reply(now, &reply);
        }
    }

    /// Gives a store whose checkpoint is stuck the free blocks of all others. If there are none, it gets the held blocks:
    /// the roots in use have been flushed by now.
    fn make_room(&mut self, stuck: usize) -> Result<(), OpenError> {
        let mut found = std::mem::take(self.slab_pool.free_mut());
        for (_, store) in self.stores.iter_mut().enumerate().filter(|(index, _)| *index != stuck) {
            let count = store.space().free_blocks();
            found.insert_all(&store.space().take(count, None));
        }
        if found.count() == 0 {
            self.held.drain(..).for_each(|range| found.insert(range));
        }
        if found.count() == 0 {
            return Err(OpenError::NoRoom);
        }
        *self.slab_pool.free_mut() = found;
        let count = self.slab_pool.free_mut().count().min(self.stores[stuck].space().reserves().whole_checkpoint());
        let blocks = self.slab_pool.free_mut().take(count, None);
        blocks.ranges().for_each(|range| self.stores[stuck].space().free(range));
        self.stores.iter_mut().for_each(|store| store.space().forget_refusal());
        Ok(())
    }
}

/// Takes the blocks for each need. If there are too few, each gets the same part of its need.
fn share_out(free: &mut FreeBlocks, needs: &[u64]) -> Vec<BlockMap> {
    let all: u64 = needs.iter().sum();
    let available = free.count().min(all);
    needs
        .iter()
        .map(|need| free.take((u128::from(*need) * u128::from(available) / u128::from(all.max(1))) as u64, None))
        .collect()
}

/// The log of one core during an opening: it writes the indexes of sealed extents, and the checkpoint with
/// which the new run begins. It commits nothing.
struct RecoveryStore {
    /// The seed without its shard.
    seed: StoreSeed,
    loaded: LoadedStore,
    copy_out: CopyOut,
    /// Why the opening has failed.
    stop_reason: Option<StopReason>,
}

impl RecoveryStore {
    fn space(&mut self) -> &mut CoreSpace {
        &mut self.loaded.resources.space
    }

    /// Writes the next part of the indexes and of the checkpoint.
    fn poll(&mut self, now: Now, plan: &mut Plan) {
        let LoadedStore { resources, checkpointer, .. } = &mut self.loaded;
        if self.stop_reason.is_none() {
            // A checkpoint must include every index that is not on the device yet. So it waits until the indexes of
            // full extents are written. Otherwise it might need more space than a full namespace keeps for it.
            if checkpointer.is_running() || resources.copy_outs.is_empty() && resources.requests.is_idle() {
                checkpointer.poll(now, resources);
            }
            self.copy_out.poll(now, 0, resources);
        }
        resources.requests.submit(now, plan);
    }

    fn on_completion(&mut self, now: Now, completion: Completion) {
        let LoadedStore { resources, checkpointer, .. } = &mut self.loaded;
        let Some(purpose) = resources.requests.on_completion(now, completion.token) else { return };
        match (completion.result, purpose) {
            (Err(error), purpose) => self.stop_reason = self.stop_reason.or(purpose.stop_reason(error)),
            (Ok(()), Purpose::Checkpoint) => checkpointer.on_written(),
            (Ok(()), Purpose::CopyOut(write, index)) => self.copy_out.on_written(write, index, resources),
            (Ok(()), purpose) => unreachable!("an opening made a request for {purpose:?}"),
        }
    }

    /// Returns the seed of the core's store after the checkpoint, and the free blocks that its next checkpoints need. Takes
    /// the blocks that the seed refers to from `free`.
    fn into_seed(self, free: &mut FreeBlocks) -> (StoreSeed, u64) {
        let LoadedStore { mut resources, mut checkpointer, .. } = self.loaded;
        checkpointer.forget_older_run(&mut resources);
        let storage = checkpointer.storage();
        let mut shard = ShardSeed {
            numbers: resources.numbers,
            newest: checkpointer.newest(),
            directory: storage.directory().to_vec(),
            view: checkpointer.view().place().cloned(),
            scrub: resources.damage.scrub_place(),
            ..ShardSeed::default()
        };
        let free_before = free.count();
        let mut take = |blocks: &BlockMap| blocks.ranges().for_each(|range| free.remove(numbers(range), drop));
        let view = shard.view.iter().flat_map(|view| &view.pages).flat_map(|page| &page.copies);
        shard.directory.iter().chain(view).for_each(|place| take(&place.blocks));
        for (slot, partition) in resources.partitions.iter() {
            let stored = storage.state(slot).expect("the checkpoint has each partition").clone();
            let pages = stored.pages.iter().flat_map(|page| &page.copies);
            stored.copies.iter().chain(pages).for_each(|place| take(&place.blocks));
            partition.extents().for_each(|extent| take(&extent.state().blocks));
            shard.partitions.push((to_filled_blob(partition), stored));
        }
        shard.used = free_before - free.count();
        (StoreSeed { shard, ..self.seed }, resources.space.floor(Claimant::Cleaner))
    }
}
