//! The space of a core: the shards that it owns, the slabs that they get from the slab pool, and freed extents that are
//! still in use.

use crate::api::{AppendError, SlabNeed, SlabPoolReply, SlabPoolRequest};
use crate::device::device_requests::DeviceRequests;
use crate::journal::commit_effects::{CommitEffect, FreedExtent};
use crate::journal::{Journal, RingShare};
use crate::memory::Memory;
use crate::partition_table::PartitionTable;
use crate::space::extent_allocator::{ExtentAllocator, Overlap};
use crate::space::trims::Trims;
use base::{Monotonic, Now, ShardId, Tenancy};
use nvme_format::record::{JournalRecord, JournalRecordView, Version};
use nvme_format::region::RegionMap;
use nvme_format::{EXTENT_UNIT, ExtentAddress, ExtentOrder, SlabId};
use std::collections::VecDeque;
use std::time::Duration;

/// Time until a shard asks again for a slab that it was refused.
pub const SPACE_RETRY: Duration = Duration::from_millis(100);
/// Time between two checks of the extents in quarantine.
const QUARANTINE_INTERVAL: Duration = Duration::from_millis(1);
/// Number of extents that one check looks at.
const QUARANTINE_BATCH: usize = 256;
/// Expected size of a partition in a checkpoint. There are two checkpoints, and a third while it is written.
const CHECKPOINT_BYTES: u64 = 24 * 1024;
const CHECKPOINT_UNITS_MIN: u64 = 4;
/// A checkpoint holds the index of each partition's newest extent. That index takes 32 bytes for 8 KiB of records.
const DATA_PER_INDEX_BYTE: u64 = 256;
/// A checkpoint also lists all extents and segments. These lists take less than 1 KiB for 64 MiB of records.
const DATA_PER_LIST_BYTE: u64 = 64 * 1024;
/// Space for a byte of these indexes and lists: three checkpoints, whose extents may be half empty.
const SPACE_PER_BLOB_BYTE: u64 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SlabRequest {
    None,
    Sent { need: SlabNeed },
    Refused { at: Monotonic, need: SlabNeed },
}

struct Shard {
    id: ShardId,
    extents: ExtentAllocator,
    partitions: usize,
    /// Units of the newest checkpoint of this run. With many producers, it is larger than expected.
    newest_checkpoint: u64,
    next_version: u64,
    next_tenancy: u64,
    slab_request: SlabRequest,
    /// The shard has asked for its first slab before it had a partition.
    asked_ahead: bool,
    /// The shard keeps an empty slab for partitions to come.
    keeps_ahead: bool,
}

#[derive(Default)]
pub struct Shards {
    /// Number of data cores: this core owns each shard whose number has the same remainder.
    cores: u16,
    shards: Vec<Shard>,
    /// Each extent with the sequence of the commit that freed it.
    quarantine: VecDeque<((ShardId, u64), FreedExtent)>,
    next_quarantine_check: Monotonic,
    /// `None` if the device does not trim.
    trims: Option<Trims>,
    requests: VecDeque<SlabPoolRequest>,
    /// Extents were freed since empty slabs were looked for.
    look_for_empty: bool,
    /// The slab pool has no slab left for data, and no extent was freed since it said so.
    is_full: bool,
    /// The checkpoint found no space in this shard.
    checkpoint_waits_for: Option<ShardId>,
}

impl Shards {
    pub fn new(cores: u16, trims: bool) -> Shards {
        Shards { cores, trims: trims.then(|| Trims::new(cores)), look_for_empty: true, ..Shards::default() }
    }

    /// Adds the next shard of this core, with slabs that it owns already.
    pub fn add(&mut self, id: ShardId, map: RegionMap, slabs: &[SlabId], next_version: u64, next_tenancy: u64) {
        let mut extents = ExtentAllocator::new(map);
        slabs.iter().for_each(|slab| extents.add(*slab, true));
        self.shards.push(Shard {
            id,
            extents,
            partitions: 0,
            newest_checkpoint: 0,
            next_version,
            next_tenancy,
            slab_request: SlabRequest::None,
            asked_ahead: false,
            keeps_ahead: true,
        });
        assert_eq!(self.shard(id).id, id, "the shards of a core come in order");
    }

    fn shard(&self, id: ShardId) -> &Shard {
        &self.shards[usize::from(id.0 / self.cores)]
    }

    fn shard_mut(&mut self, id: ShardId) -> &mut Shard {
        &mut self.shards[usize::from(id.0 / self.cores)]
    }

    pub fn ids(&self) -> impl Iterator<Item = ShardId> {
        self.shards.iter().map(|shard| shard.id)
    }

    /// The version of the next change in this shard.
    pub fn take_version(&mut self, shard: ShardId) -> Version {
        let shard = self.shard_mut(shard);
        shard.next_version += 1;
        Version(shard.next_version - 1)
    }

    /// Returns a tenancy that no extent ever had. The upper bits are the number of the shard.
    pub fn take_tenancy(&mut self, shard: ShardId) -> Tenancy {
        let shard = self.shard_mut(shard);
        shard.next_tenancy += 1;
        Tenancy(u64::from(shard.id.0) << 48 | (shard.next_tenancy - 1))
    }

    /// The next version and the next tenancy number, for the shard's root.
    pub fn next_numbers(&self, shard: ShardId) -> (u64, u64) {
        let shard = self.shard(shard);
        (shard.next_version, shard.next_tenancy)
    }

    pub fn slabs(&self, shard: ShardId) -> Vec<SlabId> {
        self.shard(shard).extents.slabs()
    }

    pub fn partitions(&self, shard: ShardId) -> usize {
        self.shard(shard).partitions
    }

    pub fn on_partition_added(&mut self, shard: ShardId) {
        self.shard_mut(shard).partitions += 1;
    }

    pub fn on_partition_removed(&mut self, shard: ShardId) {
        self.shard_mut(shard).partitions -= 1;
    }

    /// Returns an extent for data, at most as large as `wanted` and at least as large as `least`. `Pressure`: a slab
    /// may be on its way. `Full`: the slab pool has none.
    pub fn allocate_data(
        &mut self,
        now: Now,
        shard: ShardId,
        wanted: ExtentOrder,
        least: ExtentOrder,
    ) -> Result<ExtentAddress, AppendError> {
        let own = self.shard_mut(shard);
        let found = own.allocate_data(wanted, least);
        let refused = matches!(own.slab_request, SlabRequest::Refused { .. });
        if found.is_none() || own.is_short() {
            self.request_slab(now, shard, SlabNeed::Data);
        }
        found.ok_or(if refused { AppendError::Full } else { AppendError::Pressure })
    }

    /// Returns an extent for a checkpoint, which may use the space that is kept from data.
    pub fn allocate_for_checkpoint(&mut self, now: Now, shard: ShardId, order: ExtentOrder) -> Option<ExtentAddress> {
        let found = self.shard_mut(shard).extents.allocate(order);
        if found.is_none() {
            self.request_slab(now, shard, SlabNeed::Internal);
        }
        self.checkpoint_waits_for = found.is_none().then_some(shard);
        found
    }

    /// Takes an extent that a recovery has found in use.
    pub fn take(&mut self, shard: ShardId, extent: ExtentAddress) -> Result<(), Overlap> {
        self.shard_mut(shard).extents.take(extent)
    }

    /// Frees an extent that nothing refers to.
    pub fn free(&mut self, shard: ShardId, extent: ExtentAddress) {
        self.shard_mut(shard).extents.free(extent);
    }

    /// Returns whether the shard may take an append. Appends make checkpoints larger, for example by new producers. So
    /// a full namespace refuses appends, and asks for a slab, once a checkpoint as large as the last no longer fits.
    pub fn admits_append(&mut self, now: Now, shard: ShardId) -> bool {
        let refuses = self.is_full && self.shard(shard).extents.free_units() < self.shard(shard).newest_checkpoint;
        if refuses {
            self.request_slab(now, shard, SlabNeed::Data);
        }
        !refuses
    }

    /// The shard has a new checkpoint of so many units. An old one is freed, so a slab may be empty.
    pub fn on_checkpoint_published(&mut self, shard: ShardId, units: u64) {
        self.shard_mut(shard).newest_checkpoint = units;
        self.look_for_empty = true;
    }

    /// Returns whether the slab of the extent may be written.
    pub fn is_writable(&self, shard: ShardId, extent: ExtentAddress) -> bool {
        self.shard(shard).extents.is_writable(extent)
    }

    /// Frees extents when no request and no reader uses them any more (nvme/README.md rule 7), and the commit with
    /// this sequence is flushed. Until then, a power cut would give them back to their partition.
    pub fn free_later(&mut self, shard: ShardId, sequence: u64, extents: Vec<FreedExtent>) {
        self.quarantine.extend(extents.into_iter().map(|freed| ((shard, sequence), freed)));
    }

    pub fn is_quarantined(&self, tenancy: Tenancy) -> bool {
        self.quarantine.iter().any(|(_, freed)| freed.tenancy == tenancy)
    }

    /// A reader no longer uses a freed extent.
    pub fn give_back_lease(&mut self, tenancy: Tenancy) {
        if let Some((_, freed)) = self.quarantine.iter_mut().find(|(_, freed)| freed.tenancy == tenancy) {
            freed.leases.give_back();
        }
    }

    /// Frees the extents in quarantine that nothing uses any more, or queues their trims. Returns whether it freed any.
    pub fn poll_quarantine(&mut self, now: Now, flushed: u64, requests: &DeviceRequests) -> bool {
        if self.quarantine.is_empty() || now.monotonic < self.next_quarantine_check {
            return false;
        }
        self.next_quarantine_check = now.monotonic + QUARANTINE_INTERVAL;
        let mut any = false;
        for _ in 0..self.quarantine.len().min(QUARANTINE_BATCH) {
            let Some(((shard, sequence), freed)) = self.quarantine.pop_front() else { break };
            let leased = freed.leases.expire().is_some_and(|at| at > now.monotonic);
            if leased || sequence > flushed || requests.is_busy(freed.tenancy) {
                self.quarantine.push_back(((shard, sequence), freed));
            } else if let Some(trims) = &mut self.trims {
                trims.add(shard, freed.address);
            } else {
                any |= self.reuse(&[(shard, freed.address)]);
            }
        }
        any
    }

    /// Begins the next trim if it is due. Returns whether extents were freed without a trim.
    pub fn poll_trims(&mut self, now: Now, requests: &mut DeviceRequests) -> bool {
        let Some(trims) = self.trims.as_mut().filter(|trims| trims.next_deadline().is_some()) else { return false };
        let untrimmed = trims.take_untrimmed(now.monotonic, self.is_full);
        if let Some(range) = trims.begin(now.monotonic) {
            requests.trim(range);
        }
        self.reuse(&untrimmed)
    }

    /// The trim has ended, with any result.
    pub fn on_trimmed(&mut self) {
        let extents = self.trims.as_mut().expect("only `Trims` begins a trim").on_answer();
        self.reuse(&extents);
    }

    /// Frees extents that held data. Returns whether there were any.
    fn reuse(&mut self, extents: &[(ShardId, ExtentAddress)]) -> bool {
        for (shard, extent) in extents {
            self.free(*shard, *extent);
            (self.is_full, self.look_for_empty) = (false, true);
        }
        !extents.is_empty()
    }

    /// When `poll_quarantine` or `poll_trims` has something to do.
    pub fn quarantine_deadline(&self) -> Option<Monotonic> {
        let due =
            |(_, freed): &(_, FreedExtent)| freed.leases.expire().unwrap_or_default().max(self.next_quarantine_check);
        let trim = self.trims.as_ref().and_then(Trims::next_deadline);
        self.quarantine.iter().take(QUARANTINE_BATCH).map(due).chain(trim).min()
    }

    /// Returns the free bytes and all bytes of the slabs.
    pub fn space_use(&self) -> (u64, u64) {
        let sum =
            |units: fn(&ExtentAllocator) -> u64| self.shards.iter().map(|shard| units(&shard.extents)).sum::<u64>();
        (sum(ExtentAllocator::free_units) * EXTENT_UNIT, sum(ExtentAllocator::total_units) * EXTENT_UNIT)
    }

    /// Returns whether the slab pool has no slab left for data.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns whether the namespace has space for another partition, also in its checkpoints.
    pub fn has_room_for_partition(&self) -> bool {
        !self.is_full || self.shards.iter().any(Shard::has_room_for_partition)
    }

    /// Asks for a slab after a partition was refused. Other cores may have freed one.
    pub fn request_partition_space(&mut self, now: Now) {
        let least_loaded = self.shards.iter().min_by_key(|shard| shard.load()).map(|shard| shard.id);
        let shard = self.shard_without_slab().or(least_loaded).expect("a core has shards");
        self.request_slab(now, shard, SlabNeed::Data);
    }

    /// Chooses the shard with the fewest partitions for a new one, among those with space. If there are slabs left,
    /// shards without a slab get one, and later partitions spread over them.
    pub fn choose_for_partition(&mut self, now: Now) -> ShardId {
        let takes =
            |shard: &&Shard| shard.extents.total_units() > 0 && (!self.is_full || shard.has_room_for_partition());
        let found = self.shards.iter().filter(takes).min_by_key(|shard| shard.load());
        let found = found.map(|shard| (shard.id, shard.partitions, shard.is_short()));
        let next = self.shard_without_slab();
        if let Some(next) = next
            && found.is_none_or(|(_, partitions, _)| partitions > 0)
        {
            self.request_slab(now, next, SlabNeed::Data);
        }
        if let Some((shard, _, true)) = found {
            self.request_slab(now, shard, SlabNeed::Data);
        }
        found.map(|(shard, _, _)| shard).or(next).expect("a core has shards")
    }

    /// The shard whose first slab is on its way, or else the one with the fewest partitions among those without a slab.
    fn shard_without_slab(&self) -> Option<ShardId> {
        let without = self.shards.iter().filter(|shard| shard.extents.total_units() == 0);
        let coming = without.clone().find(|shard| matches!(shard.slab_request, SlabRequest::Sent { .. }));
        coming.or_else(|| without.min_by_key(|shard| shard.load())).map(|shard| shard.id)
    }

    fn request_slab(&mut self, now: Now, shard: ShardId, need: SlabNeed) {
        let own = self.shard_mut(shard);
        let ask = match own.slab_request {
            SlabRequest::None => true,
            SlabRequest::Sent { .. } => false,
            SlabRequest::Refused { need: refused, .. }
                if refused != SlabNeed::Internal && need == SlabNeed::Internal =>
            {
                // A checkpoint may use slabs that data may not.
                true
            }
            SlabRequest::Refused { at, .. } => now.monotonic.since(at) >= SPACE_RETRY,
        };
        if ask {
            own.slab_request = SlabRequest::Sent { need };
            self.requests.push_back(SlabPoolRequest::Slab { shard, need });
        }
    }

    /// Returns whether the checkpoint waits for space that the namespace does not have. The ring fills up, and only
    /// deletions help.
    pub fn is_without_checkpoint_space(&self) -> bool {
        let refused =
            |shard| matches!(self.shard(shard).slab_request, SlabRequest::Refused { need: SlabNeed::Internal, .. });
        self.checkpoint_waits_for.is_some_and(refused)
    }

    /// The next request for the slab pool.
    pub fn take_request(&mut self) -> Option<SlabPoolRequest> {
        self.requests.pop_front()
    }

    pub fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Sends a message to the slab pool.
    pub fn send(&mut self, request: SlabPoolRequest) {
        self.requests.push_back(request);
    }

    /// Takes a reply of the slab pool. A new slab belongs to the shard when the journal says so.
    pub fn on_reply(
        &mut self,
        now: Now,
        reply: SlabPoolReply,
        journal: &mut Journal,
        memory: &mut Memory,
        partitions: &mut PartitionTable,
    ) {
        match reply {
            SlabPoolReply::Full { shard } => {
                let own = self.shard_mut(shard);
                let need = if let SlabRequest::Sent { need } = own.slab_request { need } else { SlabNeed::Data };
                own.slab_request = SlabRequest::Refused { at: now.monotonic, need };
                // Empty slabs that were kept for partitions to come are needed elsewhere.
                self.shards.iter_mut().for_each(|shard| shard.keeps_ahead = false);
                (self.is_full, self.look_for_empty) = (true, true);
            }
            SlabPoolReply::NotNow { shard } => self.shard_mut(shard).slab_request = SlabRequest::None,
            SlabPoolReply::Slab { shard, slab, reserve } => {
                self.is_full = reserve;
                let record = JournalRecordView { shard, record: JournalRecord::SlabTaken { slab } };
                let room = journal.reserve(record.encoded_len(), RingShare::Internal, memory, partitions);
                let own = self.shard_mut(shard);
                own.slab_request = SlabRequest::None;
                if room.is_ok() {
                    own.extents.add(slab, false);
                    journal.stage(&record, [CommitEffect::SlabTaken { shard, slab }]);
                } else {
                    self.requests.push_back(SlabPoolRequest::Released { slab });
                }
            }
        }
    }

    /// The journal record that gives the slab to the shard is durable.
    pub fn on_slab_taken(&mut self, shard: ShardId, slab: SlabId) {
        self.shard_mut(shard).extents.set_writable(slab);
    }

    /// Returns empty slabs to the pool, one of each shard at a time. A shard keeps its last slab as long as it has
    /// partitions, or while there are plenty of slabs. In its first turn, each shard without a slab asks for one.
    pub fn poll(&mut self, now: Now, journal: &mut Journal, memory: &mut Memory, partitions: &mut PartitionTable) {
        if !std::mem::take(&mut self.look_for_empty) {
            return;
        }
        for index in 0..self.shards.len() {
            let shard = &mut self.shards[index];
            if shard.extents.total_units() == 0 && !std::mem::replace(&mut shard.asked_ahead, true) {
                let id = shard.id;
                self.request_slab(now, id, SlabNeed::Ahead);
            }
        }
        for shard in &mut self.shards {
            let empty = shard.extents.empty_slabs();
            let keeps_last = shard.partitions > 0 || shard.keeps_ahead;
            let kept = usize::from(keeps_last && empty.len() == shard.extents.slabs().len());
            if empty.len() <= kept || !shard.can_spare_a_slab() {
                continue;
            }
            self.look_for_empty = true;
            let slab = empty[empty.len() - 1];
            let record = JournalRecordView { shard: shard.id, record: JournalRecord::SlabReleased { slab } };
            if journal.reserve(record.encoded_len(), RingShare::Internal, memory, partitions).is_err() {
                return;
            }
            shard.extents.remove(slab);
            journal.stage(&record, [CommitEffect::SlabReleased { slab }]);
        }
    }
}

impl Shard {
    /// The shard with the lowest load gets the next partition.
    fn load(&self) -> (usize, ShardId) {
        (self.partitions, self.id)
    }

    /// Units that the checkpoints of the partitions may need.
    fn checkpoint_units(&self) -> u64 {
        let estimated = (self.partitions as u64 * CHECKPOINT_BYTES).div_ceil(EXTENT_UNIT) + 1;
        let all = self.extents.total_units();
        let newest_extents = all.min(self.partitions as u64 * self.extents.largest_extent().units());
        let indexes_and_lists = newest_extents / DATA_PER_INDEX_BYTE + all / DATA_PER_LIST_BYTE;
        2 * estimated.max(self.newest_checkpoint) + SPACE_PER_BLOB_BYTE * indexes_and_lists + CHECKPOINT_UNITS_MIN
    }

    /// Units that data may not use.
    fn kept_units(&self) -> u64 {
        self.checkpoint_units().min(self.extents.total_units() / 2)
    }

    /// Returns whether the checkpoints still have their room without an empty slab.
    fn can_spare_a_slab(&self) -> bool {
        self.partitions == 0 || self.extents.free_units() >= self.kept_units() + self.extents.slab_units()
    }

    fn has_room_for_partition(&self) -> bool {
        self.extents.free_units() > self.checkpoint_units()
    }

    /// Returns whether another slab should be requested ahead of need.
    fn is_short(&self) -> bool {
        self.extents.free_units() <= self.kept_units() + self.extents.total_units() / 8
    }

    fn allocate_data(&mut self, wanted: ExtentOrder, least: ExtentOrder) -> Option<ExtentAddress> {
        let free = self.extents.free_units().saturating_sub(self.kept_units());
        let orders = (least.number()..=wanted.number()).rev().filter_map(ExtentOrder::new);
        orders.filter(|order| order.units() <= free).find_map(|order| self.extents.allocate(order))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::commit_effects::ReaderLeases;
    use nvme_format::region::{FormatPlan, RING_DEFAULT};

    /// Four shards without slabs.
    fn shards() -> (Shards, RegionMap) {
        let blocks = 64 * 1024;
        let plan = FormatPlan { blocks, blocks_max: blocks, cpus: 1, ring_bytes: RING_DEFAULT };
        let map = RegionMap::compute(plan).expect("large enough");
        let mut shards = Shards::new(1, false);
        (0..4).for_each(|id| shards.add(ShardId(id), map, &[], 1, 1));
        (shards, map)
    }

    fn at(millis: u64) -> Now {
        Now { monotonic: Monotonic(millis * 1_000_000), ..Now::default() }
    }

    #[test]
    fn partitions_spread_over_the_shards_that_get_slabs() {
        let (mut shards, _) = shards();
        // The shard of each partition, and the shard for which a slab is requested then.
        let expected = [(0, Some(0)), (0, Some(1)), (1, None), (1, Some(2)), (2, None)];
        for (number, (shard, wanted)) in expected.into_iter().enumerate() {
            let chosen = shards.choose_for_partition(at(0));
            assert_eq!(chosen, ShardId(shard), "partition {number}");
            shards.on_partition_added(chosen);
            let wanted = wanted.map(ShardId);
            let request = wanted.map(|shard| SlabPoolRequest::Slab { shard, need: SlabNeed::Data });
            assert_eq!(shards.take_request(), request, "partition {number}");
            if let Some(shard) = wanted {
                shards.shard_mut(shard).extents.add(SlabId(shard.0.into()), true);
                shards.shard_mut(shard).slab_request = SlabRequest::None;
            }
        }
    }

    #[test]
    fn a_refused_shard_asks_again_after_a_pause_but_at_once_for_a_checkpoint() {
        let (mut shards, _) = shards();
        let shard = ShardId(0);
        shards.shard_mut(shard).slab_request = SlabRequest::Refused { at: at(0).monotonic, need: SlabNeed::Data };
        let order = ExtentOrder::SMALLEST;
        assert_eq!(shards.allocate_data(at(99), shard, order, order), Err(AppendError::Full));
        assert!(!shards.has_requests());
        assert!(shards.allocate_for_checkpoint(at(99), shard, order).is_none());
        assert_eq!(shards.take_request(), Some(SlabPoolRequest::Slab { shard, need: SlabNeed::Internal }));
        shards.shard_mut(shard).slab_request = SlabRequest::Refused { at: at(0).monotonic, need: SlabNeed::Internal };
        assert!(shards.is_without_checkpoint_space());
        assert_eq!(shards.allocate_data(at(100), shard, order, order), Err(AppendError::Full));
        assert!(shards.has_requests());
    }

    #[test]
    fn a_freed_extent_waits_for_its_readers_and_for_a_flush() {
        let (mut shards, map) = shards();
        let shard = ShardId(1);
        shards.shard_mut(shard).extents.add(SlabId(map.slabs_within(64 * 1024) - 1), true);
        let free = shards.space_use();
        let order = ExtentOrder::SMALLEST;
        let address = shards.shard_mut(shard).extents.allocate(order).expect("the slab is empty");
        let mut leases = ReaderLeases::default();
        leases.add(at(50).monotonic);
        shards.free_later(shard, 7, vec![FreedExtent { address, tenancy: Tenancy(5), leases }]);
        let requests = DeviceRequests::new(1, Duration::ZERO);
        assert!(!shards.poll_quarantine(at(49), 7, &requests) && shards.is_quarantined(Tenancy(5)));
        assert_eq!(shards.quarantine_deadline(), Some(at(50).monotonic));
        assert!(!shards.poll_quarantine(at(50), 6, &requests), "its commit is not flushed");
        assert!(shards.poll_quarantine(at(51), 7, &requests) && !shards.is_quarantined(Tenancy(5)));
        assert_eq!(shards.space_use(), free);
    }

    #[test]
    fn data_leaves_room_for_checkpoints_with_the_index_of_a_largest_extent() {
        let blocks = 4 << 20;
        let plan = FormatPlan { blocks, blocks_max: blocks, cpus: 1, ring_bytes: RING_DEFAULT };
        let (mut shards, shard) = (Shards::new(1, false), ShardId(0));
        shards.add(shard, RegionMap::compute(plan).expect("large enough"), &[SlabId(20), SlabId(21)], 1, 1);
        shards.on_partition_added(shard);
        while shards.allocate_data(at(0), shard, ExtentOrder::LARGEST, ExtentOrder::SMALLEST).is_ok() {}
        // The index of a largest extent takes 256 KiB. The other fields of the blob take 24 KiB.
        let blob = ExtentOrder::holding(280 << 10).expect("it is small");
        for order in [blob, ExtentOrder::SMALLEST].repeat(3) {
            assert!(shards.allocate_for_checkpoint(at(0), shard, order).is_some());
        }
    }

    #[test]
    fn an_empty_slab_stays_if_it_is_the_room_for_checkpoints() {
        let (mut shards, map) = shards();
        let shard = shards.shard_mut(ShardId(0));
        shard.partitions = 1;
        (1..=2).for_each(|slab| shard.extents.add(SlabId(slab), true));
        assert!(shard.can_spare_a_slab());
        shard.allocate_data(map.largest_extent(), map.largest_extent()).expect("the slab is empty");
        assert!(shard.extents.empty_slabs().len() == 1 && !shard.can_spare_a_slab());
    }
}
