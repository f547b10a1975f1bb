//! The functions of `Store` that change no log: they find and read records, or tell what the store does and uses.

use super::Store;
use crate::api::*;
use crate::checkpoint::phase::CheckpointPhase;
use crate::cleaning::{PassPhase, PassStep};
use crate::damage::unknown_loss::is_loss_guard;
use crate::partition::Partition;
use crate::read::block_cache::BlockCacheUse;
use crate::read::locate::{SearchedLog, give_back_lease, locate};
use crate::read::read_ahead::ResponseBytes;
use crate::read::relocate::{relocate, relocate_in_memory};
use crate::read::wanted_read::cached_stretch;
use crate::resources::Resources;
use arena::BufferRef;
use base::{Monotonic, Now, Offset, PartitionId, WallMillis};
use nvme_format::blob::AbortedRange;
use std::ops::Range;

impl Store {
    pub fn is_space_short(&self) -> bool {
        self.resources.space.level() != SpaceLevel::Plenty
    }

    #[inline]
    pub fn is_open(&self, slot: LogSlot) -> bool {
        self.resources.partitions.get(slot).is_some()
    }

    /// Returns the state of an open partition.
    #[inline]
    pub fn partition(&self, slot: LogSlot) -> &Partition {
        self.resources.partitions.get(slot).expect("a slot is used only while its partition is open")
    }

    /// The partitions whose records may be lost, and from which offset on.
    pub fn suspects(&self) -> Vec<(PartitionId, Offset)> {
        self.resources.partitions.suspects()
    }

    /// The offsets that are known to be damaged, in order. `LogEvent::DamageChanged` tells of changes.
    pub fn damaged_offsets(&self, slot: LogSlot) -> Vec<Range<Offset>> {
        self.resources.damage.offsets(slot)
    }

    /// The next step towards a log that is neither damaged nor suspect.
    pub fn remedy(&self, slot: LogSlot) -> Remedy {
        let Resources { partitions, damage, .. } = &self.resources;
        partitions.get(slot).map_or(Remedy::Nothing, |partition| damage.remedy(slot, partition))
    }

    pub fn find(&self, partition: PartitionId) -> Option<LogSlot> {
        self.resources.partitions.find(partition)
    }

    pub fn slots(&self) -> impl Iterator<Item = (LogSlot, PartitionId)> {
        self.slots_from(None)
    }

    /// The partitions from a slot on, in an order that does not change while none is created or deleted.
    pub fn slots_from(&self, first: Option<LogSlot>) -> impl Iterator<Item = (LogSlot, PartitionId)> {
        let all = self.resources.partitions.iter_from(first).map(|(slot, partition)| (slot, partition.id()));
        all.filter(|(_, id)| !is_loss_guard(*id))
    }

    pub fn partition_count(&self) -> usize {
        self.resources.partitions.len()
    }

    /// Returns the batches from the one that contains `from`, all below `upper`, of at most `max_bytes`. The first
    /// batch is returned whole, however large it is.
    pub fn locate(&mut self, now: Now, slot: LogSlot, from: Offset, upper: Offset, max_bytes: usize) -> Located {
        let expires = now.monotonic + self.lease_time;
        locate(slot, from..upper, max_bytes, Partition::local_start, expires, &mut self.resources)
    }

    /// Ends the leases of parts that `locate` has found. Its next result takes the memory of the list.
    pub fn release_parts(&mut self, mut parts: Vec<Part>) {
        for part in parts.drain(..) {
            if let Part::Device(stretch) = part {
                self.release(stretch);
            }
        }
        self.resources.memory.keep_spare_parts(parts);
    }

    /// The sequence number of the journal commit that is being built. It rises when that commit's records become readable.
    pub fn open_commit(&self) -> u64 {
        self.resources.journal.mark().next_sequence
    }

    /// As `locate`, also for deleted records that are still there.
    pub fn locate_all(&mut self, now: Now, slot: LogSlot, from: Offset, upper: Offset, max_bytes: usize) -> Located {
        let expires = now.monotonic + self.lease_time;
        locate(slot, from..upper, max_bytes, |partition| partition.parts().first_kept(), expires, &mut self.resources)
    }

    /// Finds bytes again that were located before. May return only the first of them, if an index has to be read.
    pub fn relocate(&mut self, now: Now, slot: LogSlot, position: LogPosition, bytes: usize) -> Relocated {
        relocate(slot, position, bytes, now.monotonic + self.lease_time, &mut self.resources)
    }

    /// As `relocate`, for bytes in memory. Passes them to `take` piece by piece. Returns whether all were there.
    /// If not, `take` may have got the first ones.
    pub fn relocate_in_memory(
        &mut self,
        now: Now,
        slot: LogSlot,
        position: LogPosition,
        bytes: usize,
        take: impl FnMut(BufferRef),
    ) -> bool {
        relocate_in_memory(slot, position, bytes, now.monotonic + self.lease_time, &mut self.resources, take)
    }

    /// Returns the offset from which a search has to look for the first batch whose largest timestamp is `at` or later.
    /// `None` if all batches are older.
    pub fn locate_time(&self, slot: LogSlot, at: WallMillis) -> Result<Option<Offset>, ReadPlan> {
        SearchedLog::new(slot, &self.resources).map_or(Ok(None), |log| log.locate_time(at))
    }

    /// Returns the largest timestamp of the batches below `upper`, and the base offset of the first batch that has it.
    pub fn largest_timestamp(&self, slot: LogSlot, upper: Offset) -> Result<Option<(WallMillis, Offset)>, ReadPlan> {
        SearchedLog::new(slot, &self.resources).map_or(Ok(None), |log| log.largest_timestamp(upper))
    }

    /// Reads from the device. `LogEvent::ReadDone` brings the bytes. For an index it brings none, but then `locate`
    /// finds more.
    pub fn read(&mut self, plan: ReadPlan) -> ReadTicket {
        self.reads.read(plan, &mut self.resources)
    }

    /// Reads a stretch that `locate` has found, and ends its lease.
    pub fn read_leased(&mut self, stretch: Stretch) -> ReadTicket {
        let ticket = self.read(ReadPlan::Stretch(stretch));
        self.release(stretch);
        ticket
    }

    /// Returns a stretch that `locate` has found and ends its lease, if the stretch is in a cache.
    #[inline]
    pub fn take_cached(&mut self, stretch: Stretch) -> Option<BufferRef> {
        let bytes = cached_stretch(&stretch, &mut self.resources)?;
        self.resources.memory.note_use();
        self.release(stretch);
        Some(bytes)
    }

    /// A response has these records, some of them as stretches. Reads them before they are asked for, and for a
    /// sequential reader also those that follow.
    pub fn read_ahead(&mut self, now: Now, slot: LogSlot, bytes: ResponseBytes) {
        self.reads.read_ahead(now, slot, bytes, &self.resources);
    }

    #[inline]
    pub fn block_cache_use(&self) -> BlockCacheUse {
        self.resources.read_cache.blocks().usage()
    }

    /// Lets the block cache have so many bytes more than `StoreOptions` give it. The arena must have room for them. An idle
    /// store empties this cache only while it has not grown.
    pub fn set_block_cache_growth(&mut self, bytes: usize) {
        self.resources.read_cache.blocks_mut().set_growth(bytes);
        if bytes == 0 {
            self.tail_cache.look_again();
        }
    }

    /// Ends the lease of a stretch that `locate` has found, and that nobody will read.
    #[inline]
    pub fn release(&mut self, stretch: Stretch) {
        give_back_lease(&stretch, &mut self.resources);
    }

    /// The stretch in this log, which may have come from another core since the stretch was located. `None` if it is
    /// one of another log.
    #[inline]
    pub fn stretch_in(&self, slot: LogSlot, stretch: Stretch) -> Option<Stretch> {
        let (resources, tenancy) = (&self.resources, stretch.tenancy);
        let has_extent = || {
            resources.partitions.get(slot).is_some_and(|it| it.parts().extent(tenancy).is_some())
                || resources.replaced.extent(tenancy).is_some()
                || resources.space.quarantine().extent(tenancy).is_some()
        };
        (stretch.slot == slot || has_extent()).then_some(Stretch { slot, ..stretch })
    }

    /// The core that has to get `on_drive_turn`, because a request of this one has made room on the drive.
    #[inline]
    pub fn take_drive_turn(&mut self) -> Option<base::CoreId> {
        self.resources.requests.share()?.take_next()
    }

    pub fn on_drive_turn(&mut self) {
        self.resources.requests.share().into_iter().for_each(|share| share.on_turn());
    }

    /// Returns up to which of these offsets `aborted` knows the transactions, or the read that has to come first. The result
    /// lies above the first offset, and no batch reaches across it.
    pub fn aborted_known_until(&self, slot: LogSlot, offsets: Range<Offset>) -> Result<Offset, ReadPlan> {
        let Some(partition) = self.resources.partitions.get(slot).filter(|_| !offsets.is_empty()) else {
            return Ok(offsets.end);
        };
        let read = ReadPlan::Aborted(AbortedRead { slot, from: offsets.start });
        self.resources.read_cache.aborted().known_until(slot, partition.transactions(), offsets).ok_or(read)
    }

    /// The aborted transactions that overlap these offsets, in the order of their markers. In the same turn,
    /// `aborted_known_until` must have confirmed that they are known.
    pub fn aborted(&self, slot: LogSlot, offsets: Range<Offset>) -> Vec<AbortedRange> {
        self.resources.read_cache.aborted().list(slot, self.partition(slot).transactions(), offsets)
    }

    /// Finished copies hold all local records before `end`, so the store may delete these. It ignores an offset after
    /// the end of the log, and a log without tiering.
    pub fn set_tiered_end(&mut self, slot: LogSlot, end: Offset) {
        if let Some(partition) = self.resources.partitions.get_mut(slot) {
            partition.set_tiered_end(end);
            self.tier.eviction_mut().note(slot, partition);
        }
    }

    /// Reserves hugepages for the buffers of `read_segment`. This can take milliseconds, so call it at start-up.
    pub fn reserve_for_copies(&mut self) {
        self.resources.memory.reserve_for_copies();
    }

    /// Reads from the rolled segment with exactly these offsets. One `LogEvent::SegmentRead` follows. It has
    /// `ReadError::Gone` if there is no such segment, or if the segment has fewer bytes. The empty range at the local
    /// start has the producers that were there.
    pub fn read_segment(&mut self, slot: LogSlot, offsets: Range<Offset>, request: SegmentRequest) -> ReadTicket {
        let ticket = self.reads.new_ticket();
        self.tier.reads_mut().add(ticket, slot, offsets, request);
        ticket
    }

    /// A change after the last commit would be lost in a clean stop.
    pub(super) fn takes_changes(&self) -> bool {
        !self.is_stopping && self.stop_reason.is_none()
    }

    #[inline(never)]
    pub(super) fn with_tier_deadline(&self, other: Option<Monotonic>) -> Option<Monotonic> {
        let deletion = self.tier.next_deletion(self.resources.space.level()).filter(|_| self.takes_changes());
        Monotonic::earliest([other, deletion, self.tier.reads().next_deadline()])
    }

    pub fn stop_reason(&self) -> Option<StopReason> {
        self.stop_reason
    }

    /// Whether a truncation for which `truncate` returned `Reading` is still under way.
    pub fn is_truncating(&self, slot: LogSlot) -> bool {
        self.truncations.is_running(slot)
    }

    pub fn pass_phase(&self) -> Option<PassPhase> {
        self.cleaner.phase()
    }

    /// The step that the pass under way is at.
    pub fn pass_step(&self) -> Option<PassStep> {
        self.cleaner.step()
    }

    pub fn is_checkpointing(&self) -> bool {
        self.checkpointer.is_busy()
    }

    pub fn checkpoint_phase(&self) -> Option<CheckpointPhase> {
        self.checkpointer.phase()
    }

    /// Returns the blocks of the ring that are in use, and all of them.
    pub fn journal_use(&self) -> (u64, u64) {
        self.resources.journal.ring_use()
    }

    /// The bytes that this core has taken from the slab pool and does not use yet. They include its reserves.
    pub fn free_bytes(&self) -> u64 {
        self.resources.space.free_blocks() * base::BLOCK_SIZE as u64
    }

    /// The bytes that this core has taken from the slab pool for records and checkpoints.
    pub fn used_bytes(&self) -> u64 {
        self.resources.space.used_blocks() * base::BLOCK_SIZE as u64
    }

    /// Returns the bytes of records in memory.
    pub fn memory_held(&self) -> usize {
        self.tail_cache.memory_held(&self.resources)
    }
}
