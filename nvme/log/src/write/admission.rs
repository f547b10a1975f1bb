//! Finds the space for an append: blocks in an extent, and room in the next checkpoints for the state that the batch adds
//! (nvme/SPACE.md#reserves). A truncation needs such room too.

use crate::api::LogSlot;
use crate::config::ReserveUse;
use crate::partition::Partition;
use crate::partition::extent::{STRETCH_MAX, blocks_for, entries_for};
use crate::partition::producer_state::producer_pages::CHANGE_BYTES_MAX;
use crate::partition::state_size::{INDEX_ENTRY_BYTES, StateSize};
use crate::resources::Resources;
use crate::space::core_space::{CoreSpace, NoSpace};
use crate::space::limits::EXTENT_MIN;
use crate::space::reserves::{Claimant, CompactedBytes, Reserves};
use crate::write::changes::change_reserved;
use base::{BLOCK_SIZE, Now, Offset, Position};
use batch::{BatchHeader, BatchView, Codec, Records, inflate};
use nvme_format::BlockMap;
use nvme_format::block_map::RANGE_BYTES;
use nvme_format::record::{ExtentTaken, JournalChange};
use std::borrow::Cow;

/// The most state that a batch adds beside its tail and its index entries: a segment, an extent, an epoch, a producer
/// with its earlier state, and an aborted transaction.
const STATE_PER_BATCH: u64 = 1024;
/// The most blocks that the checkpoints need for a batch that fits into a stretch and into its extent.
const SMALL_BATCH_COST: u64 = Reserves::cost_of(StateSize {
    blob: STATE_PER_BATCH + STRETCH_MAX + entries_for(STRETCH_MAX) as u64 * INDEX_ENTRY_BYTES,
    pages: CHANGE_BYTES_MAX,
});
/// The records that give blocks to an extent or take them from it, without their ranges.
const RECORDS_LEN: usize = 256;
/// A larger batch does not count as tombstones, also not after decompression.
const TOMBSTONE_BYTES_MAX: usize = 1 << 20;

/// The blocks that a batch needs. They are taken from the free ones, and go to an extent or back.
#[must_use]
#[derive(Default)]
pub struct Admission {
    blocks: BlockMap,
    is_new_extent: bool,
}

/// `bytes` returns the batch with this header. `rolls`: it begins a new segment.
#[inline]
pub fn admit<'a>(
    now: Now,
    partition: &Partition,
    header: &BatchHeader,
    bytes: impl FnOnce() -> &'a [u8],
    rolls: bool,
    space: &mut CoreSpace,
) -> Result<Admission, NoSpace> {
    let size = u64::from(header.size);
    let extent_max = space.limits().extent_bytes();
    let entries_max = space.open_entries_max();
    let active = partition.bytes().active_extent().filter(|extent| extent.state().entries.len() < entries_max);
    let ends_with_segment = |len: u64| len >= if partition.config().shares_extents() { EXTENT_MIN } else { 1 };
    let active =
        active.filter(|extent| extent.takes(header, extent_max) && !(rolls && ends_with_segment(extent.state().len)));
    let needed = active.map_or_else(|| blocks_for(size, entries_for(size)), |extent| extent.blocks_lacking(size));
    let has_pages = header.producer().is_some() && partition.producers().pages().may_need_pages();
    if has_pages && partition.producers().pages().has_to_wait(header.producer_id) {
        return Err(NoSpace::Yet);
    }
    if needed == 0 && size <= STRETCH_MAX && space.has_assured(SMALL_BATCH_COST) {
        return Ok(Admission::default());
    }
    let state = StateSize {
        blob: STATE_PER_BATCH
            + size.min(STRETCH_MAX)
            + entries_for(size) as u64 * INDEX_ENTRY_BYTES
            + needed * RANGE_BYTES,
        pages: if has_pages { CHANGE_BYTES_MAX } else { 0 },
    };
    let all = needed + Reserves::cost_of(state);
    match space.ensure(now, Claimant::Data, all) {
        Err(NoSpace::Full) => space.ensure(now, claimant_when_full(partition, header, bytes()), all)?,
        room => room?,
    }
    if needed == 0 {
        return Ok(Admission::default());
    }
    let increment = partition.growth().next_increment(now.monotonic, space.level(), partition.size());
    let until_full =
        (extent_max / BLOCK_SIZE as u64).saturating_sub(active.map_or(0, |it| it.state().blocks.count().into()));
    let spare = space.spare(Claimant::Data).saturating_sub(all - needed);
    let next_to = active.and_then(|extent| extent.state().blocks.ranges().next_back()).map(|last| last.end());
    let blocks = space.take(increment.min(until_full).min(spare).max(needed), next_to);
    Ok(Admission { blocks, is_new_extent: active.is_none() })
}

/// Succeeds if the next checkpoints have room for the state that a truncation adds. A follower cannot go on without its
/// truncation, and two checkpoints later most of that state is gone. So it may use the other reserves.
pub fn admit_truncation(now: Now, growth: StateSize, space: &mut CoreSpace) -> Result<(), NoSpace> {
    if growth == StateSize::default() {
        Ok(())
    } else {
        space.ensure(now, Claimant::Cleaner, Reserves::cost_of(growth))
    }
}

/// Consumers have to commit offsets, transactions have to end, and keys have to be deleted, also in a full namespace.
#[cold]
fn claimant_when_full(partition: &Partition, header: &BatchHeader, bytes: &[u8]) -> Claimant {
    if header.attributes.is_control() {
        return Claimant::Internal;
    }
    match partition.reserve_use() {
        ReserveUse::Whole => Claimant::Internal,
        ReserveUse::Quarter => Claimant::ShareState,
        ReserveUse::None if partition.config().compaction.is_some() && has_only_tombstones(bytes) => Claimant::Upkeep,
        ReserveUse::None => Claimant::Data,
    }
}

fn has_only_tombstones(bytes: &[u8]) -> bool {
    let Some((batch, _)) = BatchView::parse(bytes).ok().filter(|_| bytes.len() <= TOMBSTONE_BYTES_MAX) else {
        return false;
    };
    let body = match batch.codec() {
        Ok(Codec::None) => Some(Cow::Borrowed(batch.body())),
        Ok(codec) => inflate(codec, batch.body(), TOMBSTONE_BYTES_MAX).ok().map(Cow::Owned),
        Err(_) => None,
    };
    let count = batch.header().records_count;
    body.is_some_and(|body| Records::new(&body, count).all(|record| record.is_ok_and(|record| record.value.is_none())))
}

impl Admission {
    pub fn is_new_extent(&self) -> bool {
        self.is_new_extent
    }

    /// The most bytes of the journal records that `carry_out` stages.
    pub fn records_len(&self) -> usize {
        RECORDS_LEN + self.blocks.ranges().len() * RANGE_BYTES as usize
    }

    /// The batch is not appended after all.
    pub fn cancel(self, space: &mut CoreSpace) {
        self.blocks.ranges().for_each(|range| space.free(range));
    }

    /// Gives the blocks to the partition, for the batch at this offset. The journal has room for `records_len`.
    pub fn carry_out(self, now: Now, slot: LogSlot, base_offset: Offset, resources: &mut Resources) {
        if self.blocks.count() > 0 {
            self.give_blocks(now, slot, base_offset, resources);
        }
    }

    #[cold]
    fn give_blocks(self, now: Now, slot: LogSlot, base_offset: Offset, resources: &mut Resources) {
        let Admission { blocks, is_new_extent } = self;
        let partition = resources.partitions.get_mut(slot).expect("the batch was admitted");
        partition.growth_mut().on_grown(now.monotonic, blocks.count().into());
        let active = partition.bytes().active_extent();
        if partition.config().compaction.is_some() {
            let before = active.filter(|_| !is_new_extent).map_or(0, |extent| extent.state().blocks.bytes());
            let added = CompactedBytes {
                largest_log: partition.size() + blocks.bytes(),
                largest_extent: before + blocks.bytes(),
            };
            resources.space.reserves_mut().add_compacted(added);
        }
        let (shrinkage, change) = match active.filter(|_| !is_new_extent) {
            Some(extent) => (None, JournalChange::ExtentGrown { tenancy: extent.state().tenancy, blocks }),
            None => {
                let tenancy = resources.numbers.take_tenancy(resources.shard);
                let taken = ExtentTaken { blocks, tenancy, position: Position(partition.bytes().end()), base_offset };
                (active.and_then(|sealed| sealed.shrinkage()), JournalChange::ExtentTaken(taken))
            }
        };
        shrinkage.into_iter().chain([change]).for_each(|change| change_reserved(resources, slot, change));
    }
}
