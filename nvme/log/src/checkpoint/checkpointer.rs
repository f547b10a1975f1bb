//! Writes checkpoints, all shards of a core together (nvme/README.md rule 8).
//!
//! A round notes the place of the next commit, and writes a blob for each partition that changed. Meanwhile the
//! partitions go on: a blob may contain changes from behind that place, and a replay skips them. A directory for each
//! shard follows, and when everything is flushed, the roots.

use crate::api::{LogEvent, LogSlot, PressureLevel};
use crate::checkpoint::checkpoint_storage::CheckpointStorage;
use crate::device::device_requests::Purpose;
use crate::journal::view_snapshot::ViewSnapshot;
use crate::journal::{JournalMark, RingShare};
use crate::partition::Partition;
use crate::resources::Resources;
use crate::write::backpressure::level_of;
use arena::Buffer;
use base::{BLOCK_SIZE, Block, Now, ShardId, Tenancy, Uuid};
use nvme_format::directory::{BlobPlace, Directory};
use nvme_format::record::{JournalRecord, JournalRecordView};
use nvme_format::region::RegionMap;
use nvme_format::root::Root;
use nvme_format::{ExtentAddress, ExtentOrder, crc};
use nvme_plan::Class;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Bytes of blobs, or of directories, that are written in one turn.
const SLICE: usize = 256 * 1024;
/// A round begins when this part of the ring was written since the last one.
const RING_PART: u64 = 4;
/// All blobs of a shard are written again when its checkpoints take this many times the space of the blobs in use.
const SPARSE: u64 = 4;
const SPARSE_FROM: u64 = 1024 * 1024;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Blobs,
    /// The extents to which the blobs refer are being written.
    Extents,
    Directories,
    /// The directories are being written.
    Body,
    /// The roots follow when blobs and directories are flushed.
    Roots,
    /// The roots are being written.
    RootWrites,
    /// The roots are being flushed.
    RootFlush,
}

/// Blobs of one shard that are written together.
struct Chunk {
    shard: ShardId,
    bytes: Vec<u8>,
    /// Each blob with its position and length. The one without a partition is the metadata snapshot.
    blobs: Vec<(Option<LogSlot>, usize, usize)>,
}

impl Chunk {
    /// Returns how many bytes to write now. A last blob that crosses `chunk_max` is left for the next chunk. With that
    /// blob, the chunk would need an extent of twice the size.
    fn len_to_write(&self, chunk_max: usize) -> usize {
        match self.blobs[..] {
            [.., _, (_, at, _)] if self.bytes.len() > chunk_max => at,
            _ => self.bytes.len(),
        }
    }

    /// Takes off the last blob if it lies behind the `written` bytes.
    fn take_rest(&mut self, written: usize) -> Option<Chunk> {
        let (owner, at, len) = self.blobs.pop_if(|(_, at, _)| *at == written)?;
        Some(Chunk { shard: self.shard, bytes: self.bytes.split_off(at), blobs: vec![(owner, 0, len)] })
    }
}

#[derive(Default)]
struct Round {
    phase: Phase,
    /// A replay starts here.
    start: JournalMark,
    queue: VecDeque<LogSlot>,
    written: BTreeSet<LogSlot>,
    chunk: Option<Chunk>,
    /// For each partition, the bytes of its extents that must be on the device before its blob is valid.
    waits: BTreeMap<LogSlot, Vec<(Tenancy, u64)>>,
    /// Writes and flushes in flight.
    in_flight: u32,
    /// The directories of the shards, in their order, and the extents that each checkpoint needs.
    directories: Vec<(BlobPlace, BTreeSet<ExtentAddress>)>,
}

pub struct Checkpointer {
    namespace: Uuid,
    map: RegionMap,
    shards: Vec<CheckpointStorage>,
    view: ViewSnapshot,
    is_wanted: bool,
    round: Option<Round>,
    /// Position of the ring where the last published round started.
    last_start: u64,
}

impl Checkpointer {
    /// The first round starts at once: one of each shard's two roots is still from before the opening.
    pub fn new(namespace: Uuid, map: RegionMap) -> Checkpointer {
        Checkpointer {
            namespace,
            map,
            shards: Vec::new(),
            view: ViewSnapshot::default(),
            is_wanted: true,
            round: None,
            last_start: 0,
        }
    }

    /// Adds the next shard of this core. `view` is part of the checkpoints of shard 0.
    pub fn add_shard(&mut self, storage: CheckpointStorage, view: ViewSnapshot) {
        if storage.shard() == ShardId(0) {
            self.view = view;
        }
        self.shards.push(storage);
    }

    pub fn shards(&self) -> &[CheckpointStorage] {
        &self.shards
    }

    pub fn view(&self) -> &ViewSnapshot {
        &self.view
    }

    pub fn view_mut(&mut self) -> &mut ViewSnapshot {
        &mut self.view
    }

    /// Asks for a checkpoint, however little was written to the ring.
    pub fn request(&mut self) {
        self.is_wanted = true;
    }

    /// Asks for a checkpoint if a shard has nothing to store, but old checkpoints still take its slabs.
    pub fn request_for_empty_shards(&mut self, resources: &Resources) {
        let holds_nothing = |storage: &CheckpointStorage| {
            let has_view = storage.shard() == ShardId(0) && self.view.saved().is_some();
            resources.shards.partitions(storage.shard()) == 0 && !has_view && !storage.extents().is_empty()
        };
        self.is_wanted |= self.shards.iter().any(holds_nothing);
    }

    /// Returns whether a checkpoint is being written.
    pub fn is_running(&self) -> bool {
        self.round.is_some()
    }

    /// Returns whether a checkpoint is wanted or being written.
    pub fn is_busy(&self) -> bool {
        self.is_wanted || self.is_running()
    }

    /// Begins the checkpoint again without older producer snapshots, for an opening that has no space for it. They take
    /// the most space, and only make truncations faster. None of the writes may be in flight. Returns whether there
    /// were any.
    pub fn restart_smaller(&mut self, resources: &mut Resources) -> bool {
        let mut is_smaller = false;
        for (_, partition) in resources.partitions.iter_mut() {
            is_smaller |= partition.drop_older_snapshots();
        }
        let Some(round) = self.round.take_if(|_| is_smaller) else { return false };
        for slot in round.written {
            if let Some(partition) = resources.partitions.get_mut(slot) {
                partition.mark_changed();
            }
        }
        self.view.mark_changed();
        self.free_unused(resources);
        self.is_wanted = true;
        true
    }

    /// The partition changed in a way that makes its blob invalid. This round writes another.
    fn rewrite(&mut self, slot: LogSlot) {
        let Some(round) = &mut self.round else { return };
        if matches!(round.phase, Phase::Blobs | Phase::Extents) && round.written.remove(&slot) {
            round.waits.remove(&slot);
            round.queue.push_back(slot);
            round.phase = Phase::Blobs;
        }
    }

    pub fn poll(&mut self, now: Now, resources: &mut Resources) {
        while let Some(slot) = resources.stale_blobs.pop() {
            self.rewrite(slot);
        }
        if self.round.is_none() {
            let (written, (used, ring)) = (resources.journal.mark().position, resources.journal.ring_use());
            // What was written during a slow checkpoint is freed only by the second one after it. Producers may be
            // stopped by then, so that their appends never ask for that checkpoint.
            let is_pressed = level_of(used, ring) > PressureLevel::None;
            if !self.is_wanted && !is_pressed && (written - self.last_start) * RING_PART < ring {
                return;
            }
            self.round = Some(self.begin_round(resources));
        }
        let Some(mut round) = self.round.take() else { return };
        self.advance(now, &mut round, resources);
        if round.phase == Phase::RootFlush && round.in_flight == 0 {
            self.publish(round, resources);
        } else {
            self.round = Some(round);
        }
    }

    fn begin_round(&mut self, resources: &mut Resources) -> Round {
        self.is_wanted = false;
        // Visits each partition once, so that the turn stays short with many shards.
        let mut used: BTreeMap<ShardId, u64> = BTreeMap::new();
        for (_, partition) in resources.partitions.iter() {
            *used.entry(partition.shard()).or_default() += partition.blob().map_or(0, |place| u64::from(place.len));
        }
        if let Some(place) = self.view.place() {
            *used.entry(ShardId(0)).or_default() += u64::from(place.len);
        }
        let is_sparse = |storage: &&CheckpointStorage| {
            let used = used.get(&storage.shard()).copied().unwrap_or(0);
            storage.bytes() > SPARSE_FROM && storage.bytes() > used * SPARSE
        };
        let sparse: BTreeSet<ShardId> = self.shards.iter().filter(is_sparse).map(CheckpointStorage::shard).collect();
        let mut queue: Vec<(ShardId, LogSlot)> = Vec::new();
        for (slot, partition) in resources.partitions.iter_mut() {
            if partition.is_changed() || sparse.contains(&partition.shard()) {
                partition.mark_changed();
                queue.push((partition.shard(), slot));
            }
        }
        queue.sort();
        Round {
            start: resources.journal.mark(),
            queue: queue.into_iter().map(|(_, slot)| slot).collect(),
            ..Round::default()
        }
    }

    fn advance(&mut self, now: Now, round: &mut Round, resources: &mut Resources) {
        if round.phase == Phase::Blobs && self.write_blobs(now, round, resources) {
            round.phase = Phase::Extents;
        }
        if round.phase == Phase::Extents && round.in_flight == 0 && round.extents_are_written(resources) {
            round.phase = Phase::Directories;
        }
        if round.phase == Phase::Directories && self.write_directories(now, round, resources) {
            round.phase = Phase::Body;
        }
        let is_journaled = resources.journal.commits().durable() + 1 >= round.start.next_sequence;
        if round.phase == Phase::Body && round.in_flight == 0 && is_journaled {
            round.flush(now, Phase::Roots, resources);
        }
        if round.phase == Phase::Roots && round.in_flight == 0 && self.write_roots(now, round, resources) {
            round.phase = Phase::RootWrites;
        }
        if round.phase == Phase::RootWrites && round.in_flight == 0 {
            round.flush(now, Phase::RootFlush, resources);
        }
    }

    /// Writes a slice of the blobs. Returns whether all are written.
    fn write_blobs(&mut self, now: Now, round: &mut Round, resources: &mut Resources) -> bool {
        let mut budget = SLICE;
        let chunk_max = SLICE.min(self.map.slab_bytes() as usize / 16);
        loop {
            while let Some(chunk) = &round.chunk {
                let next = round.queue.front().and_then(|slot| resources.partitions.get(*slot)).map(Partition::shard);
                let is_full = chunk.bytes.len() >= chunk_max || next.is_some_and(|shard| shard != chunk.shard);
                if !is_full && !round.queue.is_empty() {
                    break;
                }
                if !self.write_chunk(now, chunk.len_to_write(chunk_max), round, resources) {
                    return false;
                }
            }
            if budget == 0 {
                return false;
            }
            if let Some(slot) = round.queue.pop_front() {
                budget = budget.saturating_sub(round.add_blob(slot, self.map.largest_extent(), resources));
            } else if round.chunk.is_none() {
                let Some(bytes) = self.view.take_blob() else { return true };
                let blobs = vec![(None, 0, bytes.len())];
                round.chunk = Some(Chunk { shard: ShardId(0), bytes, blobs });
            }
        }
    }

    /// Writes `len` bytes of the chunk to an extent of their own. Returns false if there is no space or memory yet.
    fn write_chunk(&mut self, now: Now, len: usize, round: &mut Round, resources: &mut Resources) -> bool {
        let Some(chunk) = &round.chunk else { return true };
        let index = self.shards.iter().position(|storage| storage.shard() == chunk.shard).expect("an own shard");
        let Some((extent, buffer)) = self.allocate(now, index, len, resources) else { return false };
        round.in_flight += write(now, extent.start, &chunk.bytes[..len], buffer, resources);
        let mut chunk = round.chunk.take().expect("it is there");
        round.chunk = chunk.take_rest(len);
        for (owner, at, len) in chunk.blobs {
            let place = BlobPlace {
                block: Block(extent.start.0 + (at / BLOCK_SIZE) as u64),
                at: (at % BLOCK_SIZE) as u16,
                len: len as u32,
                crc: crc::crc32c(&chunk.bytes[at..at + len]),
            };
            match owner.map(|slot| resources.partitions.get_mut(slot)) {
                Some(Some(partition)) => partition.set_blob(place),
                Some(None) => {}
                None => self.view.set_place(place),
            }
        }
        true
    }

    /// Returns an extent for `len` bytes of a shard's checkpoint, and a buffer to write them.
    fn allocate(
        &mut self,
        now: Now,
        index: usize,
        len: usize,
        resources: &mut Resources,
    ) -> Option<(ExtentAddress, Buffer)> {
        let (shard, buffer_len) = (self.shards[index].shard(), len.next_multiple_of(BLOCK_SIZE));
        let order = ExtentOrder::holding(len as u64).expect("a part of a checkpoint fits the largest extent");
        let extent = resources.shards.allocate_for_checkpoint(now, shard, order)?;
        let Some(buffer) = resources.memory.allocate_large(buffer_len, buffer_len) else {
            resources.shards.free(shard, extent);
            return None;
        };
        self.shards[index].add(extent);
        Some((extent, buffer))
    }

    /// Writes the directories of some shards. Returns whether all are written.
    fn write_directories(&mut self, now: Now, round: &mut Round, resources: &mut Resources) -> bool {
        let mut written = 0;
        while round.directories.len() < self.shards.len() {
            if written >= SLICE {
                return false;
            }
            let index = round.directories.len();
            let mut directory = self.directory(index, resources);
            if directory.partitions.is_empty() && directory.view.is_none() {
                // Without a directory, the shard can give back its slabs.
                round.directories.push((BlobPlace { block: Block(0), at: 0, len: 0, crc: 0 }, BTreeSet::new()));
                continue;
            }
            let view = directory.view.map(|view| view.place);
            let blobs = directory.partitions.iter().map(|(_, place)| *place).chain(view);
            let mut needed: BTreeSet<ExtentAddress> =
                blobs.map(|place| self.shards[index].extent_of(place.block)).collect();
            directory.storage = needed.iter().copied().collect();
            // The directory also names its own extent, in at most 16 bytes.
            let len = directory.encode().len() + 16;
            let Some((extent, buffer)) = self.allocate(now, index, len, resources) else { return false };
            needed.insert(extent);
            directory.storage.push(extent);
            let bytes = directory.encode();
            round.in_flight += write(now, extent.start, &bytes, buffer, resources);
            let place = BlobPlace { block: extent.start, at: 0, len: bytes.len() as u32, crc: crc::crc32c(&bytes) };
            written += bytes.len();
            round.directories.push((place, needed));
        }
        true
    }

    fn directory(&self, index: usize, resources: &Resources) -> Directory {
        let shard = self.shards[index].shard();
        let own = resources.partitions.iter().filter(|(_, partition)| partition.shard() == shard);
        let mut partitions: Vec<_> =
            own.filter_map(|(_, partition)| Some((partition.id(), partition.blob()?))).collect();
        partitions.sort_by_key(|(id, _)| *id);
        let view = self.view.directory_entry().filter(|_| shard == ShardId(0));
        Directory { shard, slabs: resources.shards.slabs(shard), storage: Vec::new(), partitions, view }
    }

    /// Writes the roots of all shards. Returns false if there is no memory yet.
    fn write_roots(&mut self, now: Now, round: &mut Round, resources: &mut Resources) -> bool {
        let buffers: Option<Vec<Buffer>> = self.shards.iter().map(|_| resources.memory.allocate(BLOCK_SIZE)).collect();
        let Some(buffers) = buffers else { return false };
        for ((storage, (directory, _)), buffer) in self.shards.iter().zip(&round.directories).zip(buffers) {
            let (shard, (checkpoint, newest_slot)) = (storage.shard(), storage.newest());
            let (next_version, next_tenancy) = resources.shards.next_numbers(shard);
            let slot = 1 - newest_slot;
            let root = Root {
                namespace: self.namespace,
                shard,
                slot,
                checkpoint: checkpoint + 1,
                generation: round.start.generation,
                lane: round.start.lane,
                next_sequence: round.start.next_sequence,
                position: round.start.position,
                previous: round.start.previous,
                next_version,
                next_tenancy,
                directory: directory.block,
                directory_len: directory.len,
                directory_crc: directory.crc,
            };
            let block = self.map.root(shard, usize::from(slot));
            round.in_flight += write(now, block, &root.encode(), buffer, resources);
        }
        true
    }

    /// A write or flush of the checkpoint is complete.
    pub fn on_written(&mut self) {
        if let Some(round) = &mut self.round {
            round.in_flight -= 1;
        }
    }

    /// The roots are durable. Frees what neither the new nor the previous checkpoint needs, of the ring and of the
    /// extents.
    fn publish(&mut self, round: Round, resources: &mut Resources) {
        let (sequence, start) = (round.start.next_sequence - 1, round.start.position);
        for (storage, (_, needed)) in self.shards.iter_mut().zip(round.directories) {
            let units = needed.iter().map(|extent| extent.order.units()).sum();
            resources.shards.on_checkpoint_published(storage.shard(), units);
            storage.publish(needed);
        }
        self.free_unused(resources);
        resources.journal.trim(self.last_start);
        self.last_start = start;
        resources.backpressure.on_freed();
        let Resources { journal, memory, partitions, .. } = resources;
        for storage in &self.shards {
            let record = JournalRecord::CheckpointPublished { sequence, root: storage.newest().1 };
            let record = JournalRecordView { shard: storage.shard(), record };
            if journal.reserve(record.encoded_len(), RingShare::Internal, memory, partitions).is_err() {
                return;
            }
            journal.stage(&record, None);
        }
    }

    fn free_unused(&mut self, resources: &mut Resources) {
        for storage in &mut self.shards {
            let unused = storage.take_unused();
            unused.into_iter().for_each(|extent| resources.shards.free(storage.shard(), extent));
        }
    }
}

impl Round {
    /// Flushes what was written. The phase goes on when the flush is complete.
    fn flush(&mut self, now: Now, next: Phase, resources: &mut Resources) {
        resources.requests.flush(now, Class::Background, Purpose::Checkpoint);
        (self.phase, self.in_flight) = (next, 1);
    }

    /// Adds the blob of a partition to the chunk, cut to fit the `largest` extent. Returns its length.
    fn add_blob(&mut self, slot: LogSlot, largest: ExtentOrder, resources: &mut Resources) -> usize {
        let Resources { partitions, journal, copy_outs, events, .. } = resources;
        let Some(partition) = partitions.get_mut(slot) else { return 0 };
        let (blob, left_out) = partition.take_blob(journal.staged()).encode_within(largest.bytes() as usize);
        if left_out > 0 {
            events.push(LogEvent::ProducersLeftOut { partition: partition.id(), count: left_out });
        }
        let waits = partition.bytes().writes_wanted();
        if !waits.is_empty() {
            self.waits.insert(slot, waits);
        }
        self.written.insert(slot);
        let shard = partition.shard();
        let chunk = self.chunk.get_or_insert_with(|| Chunk { shard, bytes: Vec::new(), blobs: Vec::new() });
        chunk.blobs.push((Some(slot), chunk.bytes.len(), blob.len()));
        chunk.bytes.extend_from_slice(&blob);
        copy_outs.push(slot);
        blob.len()
    }

    /// Returns whether the extents hold all bytes to which the blobs refer. Asks for copy-outs of those that are
    /// missing.
    fn extents_are_written(&mut self, resources: &mut Resources) -> bool {
        self.waits.retain(|slot, waits| {
            let Some(partition) = resources.partitions.get(*slot) else { return false };
            let is_missing = |(tenancy, until): &(Tenancy, u64)| {
                partition.bytes().extent(*tenancy).is_some_and(|extent| extent.written() < *until)
            };
            waits.retain(is_missing);
            if !waits.is_empty() {
                resources.copy_outs.push(*slot);
            }
            !waits.is_empty()
        });
        self.waits.is_empty()
    }
}

/// Writes a part of the checkpoint. Returns the number of writes.
fn write(now: Now, start: Block, bytes: &[u8], mut buffer: Buffer, resources: &mut Resources) -> u32 {
    buffer[..bytes.len()].copy_from_slice(bytes);
    buffer[bytes.len()..].fill(0);
    let (class, promise) = (Class::Background, resources.page_cache.promise(buffer.len()));
    resources.requests.write(now, class, start, &buffer.freeze(), promise, |_| Purpose::Checkpoint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blob_that_crosses_the_limit_of_a_chunk_begins_the_next_one() {
        let mut chunk =
            Chunk { shard: ShardId(1), bytes: vec![1, 1, 1, 2, 2], blobs: vec![(None, 0, 3), (None, 3, 2)] };
        assert_eq!([5, 4].map(|limit| chunk.len_to_write(limit)), [5, 3]);
        assert!(chunk.take_rest(5).is_none());
        let rest = chunk.take_rest(3).expect("one blob is left");
        assert_eq!(rest.len_to_write(1), 2, "a single blob is never cut");
        assert_eq!((chunk.blobs.len(), rest.bytes, rest.blobs), (1, vec![2, 2], vec![(None, 0, 2)]));
    }
}
