//! Prepares the new run from what was recovered: finds the free blocks, and gives each partition to a core.

use super::recovered_shard::{RecoveredShard, RecoveredShards};
use super::report::OpenError;
use crate::checkpoint::checkpoint_storage::StoredState;
use crate::checkpoint::saved_view::SavedView;
use crate::damage::unknown_loss::loss_guard;
use crate::partition::Partition;
use crate::partition::recovery;
use crate::seed::ShardSeed;
use crate::space::free_blocks::{FreeBlocks, numbers};
use base::{BlockRange, ColdSort, ShardId};
use nvme_format::Superblock;
use nvme_format::directory::ScrubPlace;
use nvme_format::region::RegionMap;
use std::ops::Range;

/// Versions and tenancies that an opening leaves out, so that none of a lost commit is used again.
const NUMBERS_SKIPPED: u64 = 1 << 20;

pub struct Placement {
    /// For each core, its shard without partitions and blocks, and its partitions.
    pub cores: Vec<(ShardSeed, Vec<(Partition, StoredState)>)>,
    /// The blocks that the opening may write.
    pub free: FreeBlocks,
    /// Blocks that nothing uses, but that the next opening may need if this one does not end.
    pub held: Vec<Range<u64>>,
    /// The saved view. Core 0 has to store it if its shard does not have it.
    pub view: Option<SavedView>,
    /// The partitions have other cores or another format than before, so no blob can stay.
    pub is_new_order: bool,
}

pub fn add_loss_guards(placement: &mut Placement) {
    for (shard, (seed, partitions)) in (0..).map(ShardId).zip(&mut placement.cores) {
        let id = loss_guard(shard);
        let guard = Partition::new(id, shard, seed.numbers.take_version(), 0);
        partitions.push((guard, StoredState { id, copies: Vec::new(), pages: Vec::new() }));
    }
}

/// The blocks of a namespace that lie in none of its regions, while the first `lanes` rings are needed.
pub fn data_blocks(map: RegionMap, lanes: u16, blocks: u64) -> FreeBlocks {
    let mut free = FreeBlocks::default();
    free.insert(0..blocks);
    map.regions(lanes).into_iter().for_each(|region| free.remove(region, drop));
    free
}

/// `last` is the superblock of the last run, and `next` that of the new one. If the namespace has too few roots, `next`
/// gets new ones. `is_damaged`: the recovery has found that records are missing.
pub fn place(
    shards: RecoveredShards,
    last: &Superblock,
    next: &mut Superblock,
    blocks: u64,
    is_damaged: bool,
) -> Result<Placement, OpenError> {
    let mut recovered: Vec<RecoveredShard> = shards.into_values().collect();
    let mut free = data_blocks(last.map, last.cores, blocks);
    next.map.regions(next.map.lanes).into_iter().for_each(|region| free.remove(region, drop));
    recovered.iter().flat_map(|shard| &shard.storage).for_each(|range| free.remove(numbers(*range), drop));
    take_extents(&mut recovered, &mut free, last.is_of_older_format(), is_damaged)?;
    let mut held = Vec::new();
    recovered.iter().flat_map(|shard| &shard.held).for_each(|range| free.remove(numbers(*range), |it| held.push(it)));
    let has_new_roots = next.cores > next.map.shards;
    if has_new_roots {
        move_roots(next, &mut free)?;
    }
    let is_new_order = last.is_of_older_format() || last.cores != next.cores;
    let numbers = recovered.iter().fold(Default::default(), |all, shard| shard.numbers.beyond(all, 0));
    let mut cores = Vec::new();
    for core in 0..usize::from(next.cores) {
        let own = recovered.get(core);
        let seed = ShardSeed {
            numbers: numbers.beyond(numbers, NUMBERS_SKIPPED),
            newest: own.filter(|_| !has_new_roots).and_then(|shard| shard.newest).unwrap_or_default(),
            view: own.and_then(|shard| shard.view_place.clone()),
            scrub: if is_new_order { slowest_scrub(&recovered) } else { own.and_then(|shard| shard.scrub) },
            ..ShardSeed::default()
        };
        cores.push((seed, Vec::new()));
    }
    let view = recovered.iter_mut().find_map(|shard| shard.view.take());
    let mut partitions: Vec<_> = recovered.into_iter().flat_map(|shard| shard.partitions.into_values()).collect();
    partitions.cold_sort_by_key(|(partition, _)| partition.id());
    let owners = base::serving_cores(next.cores);
    for (number, (mut partition, mut stored)) in partitions.into_iter().enumerate() {
        if is_new_order {
            partition.move_to(ShardId(owners.start + (number % owners.len()) as u16));
            stored.copies.clear();
        }
        cores[usize::from(partition.shard().0)].1.push((partition, stored));
    }
    Ok(Placement { cores, free, held, view, is_new_order })
}

/// Takes the extents of all partitions from the free blocks. A partition whose records may be incomplete may still claim
/// blocks that it has freed. It comes last, and loses its records if another owner has its blocks.
fn take_extents(
    shards: &mut [RecoveredShard],
    free: &mut FreeBlocks,
    is_of_older_format: bool,
    is_damaged: bool,
) -> Result<(), OpenError> {
    let mut partitions: Vec<&mut Partition> =
        shards.iter_mut().flat_map(|it| it.partitions.values_mut()).map(|(it, _)| it).collect();
    partitions.cold_sort_by_key(|partition| partition.suspect_from().is_some());
    for partition in partitions {
        let is_suspect = partition.suspect_from().is_some();
        if is_suspect || is_of_older_format {
            recovery::drop_unused_blocks(partition);
        }
        let ranges: Vec<BlockRange> = partition.extents().flat_map(|extent| extent.state().blocks.ranges()).collect();
        let mut take = |range: &&BlockRange| {
            let is_free = free.contains(numbers(**range));
            free.remove(if is_free { numbers(**range) } else { 0..0 }, drop);
            is_free
        };
        let taken = ranges.iter().take_while(|range| take(range)).count();
        let Some(claimed) = ranges.get(taken) else { continue };
        if !is_suspect && !is_damaged {
            return Err(OpenError::TwoOwners { partition: partition.id(), blocks: *claimed });
        }
        ranges[..taken].iter().for_each(|range| free.insert(numbers(*range)));
        recovery::lose_everything(partition);
    }
    Ok(())
}

fn move_roots(next: &mut Superblock, free: &mut FreeBlocks) -> Result<(), OpenError> {
    let count = 2 * u64::from(next.cores);
    let roots = (free.count() >= count).then(|| free.take(count, None)).filter(|blocks| blocks.ranges().len() == 1);
    next.map.roots = roots.ok_or(OpenError::NoRoomForCores { cores: next.cores, most: next.map.shards })?.start();
    next.map.shards = next.cores;
    Ok(())
}

/// No partition misses its scrub when it goes to another core.
fn slowest_scrub(shards: &[RecoveredShard]) -> Option<ScrubPlace> {
    let places = shards.iter().filter(|shard| !shard.partitions.is_empty()).map(|shard| shard.scrub);
    let places: Vec<ScrubPlace> = places.collect::<Option<_>>()?;
    let cycle_began = places.iter().map(|place| place.cycle_began).min()?;
    Some(ScrubPlace { cycle_began, next: places.iter().filter_map(|place| place.next).min() })
}
