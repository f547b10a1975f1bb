//! Appends batches: small ones to the journal, large ones directly to their extent (nvme/README.md#write-once-blocks).

use crate::api::{AppendError, AppendMode, Appended, LogSlot, SpaceLevel};
use crate::device::device_requests::{ExtentWrite, Purpose};
use crate::journal::{NoRoom, RingShare};
use crate::partition::Partition;
use crate::partition::extent::{Extent, entries_for};
use crate::partition::layout::tail::TailBytes;
use crate::partition::pending_records::PendingRecord;
use crate::partition::producer_state::producers::transaction_ended;
use crate::read::tail_cache::TailCache;
use crate::resources::Resources;
use crate::space::core_space::NoSpace;
use crate::write::admission::{Admission, admit};
use crate::write::changes::change_reserved;
use crate::write::extent_bytes::ExtentBytes;
use crate::write::lent_buffers::LentBuffers;
use crate::write::sum::Sum;
use arena::{Buffer, BufferRef};
use base::{BLOCK_SIZE, LeaderEpoch, Now, Position, Random, SortedSet};
use batch::{BatchHeader, BatchView, EndTransaction};
use nvme_format::index::IndexEntry;
use nvme_format::record::*;
use nvme_plan::{Class, Promise};
use std::ops::Range;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// Direct writes in flight. With more, another one has to wait.
const DIRECT_WRITES_MAX: u32 = 32;
/// Bytes of whole blocks that are copied out together. A commit beside a copy-out is slow, because its flush has more
/// to write. With 64 KiB and records of 1 KiB, every 64th commit was slow, which determined the 99th percentile of the
/// latency.
const COPY_OUT_MIN: u64 = 256 * 1024;
/// Room for the record that ends a transaction.
const ENDED_RECORD: usize = 128;

pub struct Appender {
    /// Bytes from which on an append is written directly, together with the block that it continues.
    direct_from: usize,
    /// For `segment.jitter.ms`.
    random: Random,
    direct_writes: u32,
    /// The index entries in the record of a direct write. Every such write reuses the list, to avoid an allocation.
    spare_entries: Vec<IndexEntry>,
    lent: LentBuffers,
    /// Batches that were written from the buffer in which they arrived, since `take_in_place_count`.
    in_place: u64,
    /// Partitions whose records are ready, but found no room in the journal.
    stalled: SortedSet<LogSlot>,
}

/// Where the bytes of a checked batch are.
pub enum BatchSource<'a> {
    Borrowed(&'a [u8]),
    /// In this range of a request. If `Appender::lend` gave its buffer, the append may take the request away.
    InRequest(&'a mut BufferRef, Range<usize>),
}

impl BatchSource<'_> {
    fn bytes(&self) -> &[u8] {
        match self {
            BatchSource::Borrowed(bytes) => bytes,
            BatchSource::InRequest(request, range) => &request[range.clone()],
        }
    }
}

/// A batch as it will be in the log.
struct Incoming<'a> {
    header: BatchHeader,
    source: BatchSource<'a>,
    /// A leader writes its epoch and the offset into the batch.
    leader_epoch: Option<LeaderEpoch>,
    marker: Option<EndTransaction>,
    /// The batch begins a new segment.
    rolls: bool,
}

/// How a batch is written.
enum Way {
    /// Through the journal. A partition with records that wait has a buffer for the record, which waits after them.
    Inline(Option<Buffer>),
    /// To its extent, from this buffer.
    Direct(Buffer),
}

/// What an append continues.
#[derive(Clone, Copy)]
struct ContinuedEnd {
    /// The bytes of the extent in its last, partial block, and those that were not given to the device.
    partial: u64,
    unsubmitted: u64,
    /// Records of the partition wait for a direct write.
    is_waiting: bool,
}

impl ContinuedEnd {
    fn of(partition: &Partition, admission: &Admission) -> ContinuedEnd {
        let active = partition.bytes().active_extent().filter(|_| !admission.is_new_extent());
        let (partial, unsubmitted) = active.map_or((0, 0), |active| (active.state().len % BLOCK, active.unsubmitted()));
        ContinuedEnd { partial, unsubmitted, is_waiting: !partition.pending().is_empty() }
    }
}

/// One call of `Appender::append`, with what it works on.
struct AppendCall<'a> {
    appender: &'a mut Appender,
    resources: &'a mut Resources,
    tail_cache: &'a mut TailCache,
    now: Now,
    slot: LogSlot,
}

impl Appender {
    pub fn new(direct_from: usize, random: Random) -> Appender {
        Appender {
            direct_from,
            random,
            direct_writes: 0,
            spare_entries: Vec::new(),
            lent: LentBuffers::default(),
            in_place: 0,
            stalled: SortedSet::new(),
        }
    }

    /// Returns a buffer for a request whose batch, in the range `batch`, gets a direct write (`lent_buffers.rs`).
    pub fn lend(
        &mut self,
        slot: LogSlot,
        request_len: usize,
        batch: Range<usize>,
        resources: &Resources,
    ) -> Option<Buffer> {
        let partition = resources.partitions.get(slot).filter(|_| batch.len() >= self.direct_from)?;
        let unsubmitted = partition.bytes().active_extent().map_or(0, Extent::unsubmitted);
        self.lent.lend(resources.memory.arena(), (slot, unsubmitted as usize), request_len, batch)
    }

    pub fn take_in_place_count(&mut self) -> u64 {
        std::mem::take(&mut self.in_place)
    }

    /// Appends a batch at the end of the log.
    pub fn append_batch(
        &mut self,
        now: Now,
        slot: LogSlot,
        (header, source, mode): (&BatchHeader, BatchSource<'_>, AppendMode),
        resources: &mut Resources,
        tail_cache: &mut TailCache,
    ) -> Result<Appended, AppendError> {
        let mut call = AppendCall { appender: self, resources, tail_cache, now, slot };
        let result = call.append(mode, header, source);
        if matches!(result, Err(AppendError::Pressure | AppendError::Full)) {
            call.resources.backpressure.on_refused();
        }
        result
    }

    /// A part of a direct write is complete.
    pub fn on_direct_written(&mut self, write: ExtentWrite, version: Version, resources: &mut Resources) {
        self.direct_writes -= 1;
        resources.backpressure.on_freed();
        let Some(partition) = resources.partitions.get_mut(write.slot) else { return };
        if let Some(extent) = partition.bytes_mut().extent_mut(write.tenancy) {
            extent.on_written(write.from, write.to);
        }
        partition.pending_mut().on_written(version);
        self.stage_pending(write.slot, resources);
    }

    /// Returns whether all records have found room in the journal.
    pub fn is_at_rest(&self) -> bool {
        self.stalled.is_empty()
    }

    /// Stages records that found no room in the journal before, and frees lent buffers that nobody uses.
    pub fn poll(&mut self, resources: &mut Resources) {
        self.lent.forget_dropped();
        if self.is_at_rest() {
            return;
        }
        for slot in std::mem::take(&mut self.stalled) {
            self.stage_pending(slot, resources);
        }
    }

    fn stage_pending(&mut self, slot: LogSlot, resources: &mut Resources) {
        let Resources { partitions, journal, memory, .. } = resources;
        if journal.stage_pending(slot, memory, partitions).is_err() {
            self.stalled.insert(slot);
        }
    }
}

impl<'a> Incoming<'a> {
    /// Returns the batch as it will be in the log. `limit` is the most bytes of a batch.
    fn check(
        partition: &Partition,
        limit: u64,
        mode: AppendMode,
        mut header: BatchHeader,
        source: BatchSource<'a>,
    ) -> Result<Incoming<'a>, AppendError> {
        let marker = if header.attributes.is_control() && header.producer().is_some() {
            let (view, _) = BatchView::parse(source.bytes()).map_err(|_| AppendError::Malformed)?;
            EndTransaction::from_batch(&view).map_err(|_| AppendError::Malformed)?
        } else {
            None
        };
        let leader_epoch = match mode {
            AppendMode::Leader { epoch } => {
                (header.base_offset, header.partition_leader_epoch) = (partition.end(), epoch);
                Some(epoch)
            }
            _ if header.base_offset < partition.end() => return Err(AppendError::Malformed),
            AppendMode::Follower => None,
            AppendMode::Restore { epoch } => {
                header.partition_leader_epoch = epoch;
                Some(epoch)
            }
        };
        if partition.suspect_from().is_some() {
            return Err(AppendError::Suspect);
        }
        if u64::from(header.size) > limit {
            return Err(AppendError::TooLarge { limit });
        }
        Ok(Incoming { rolls: partition.rolls(&header), header, source, leader_epoch, marker })
    }

    fn stamp(&self, batch: &mut [u8]) {
        if let Some(epoch) = self.leader_epoch {
            batch::stamp_offset(batch, self.header.base_offset, epoch);
        }
    }
}

impl AppendCall<'_> {
    fn append(
        &mut self,
        mode: AppendMode,
        header: &BatchHeader,
        source: BatchSource<'_>,
    ) -> Result<Appended, AppendError> {
        let Resources { partitions, space, memory, .. } = &mut *self.resources;
        let partition = partitions.get(self.slot).ok_or(AppendError::Unknown)?;
        let incoming = &mut Incoming::check(partition, space.limits().batch_bytes(), mode, *header, source)?;
        if self.tail_cache.is_window_full() {
            return Err(AppendError::Pressure);
        }
        memory.note_use();
        let admitted = admit(self.now, partition, &incoming.header, || incoming.source.bytes(), incoming.rolls, space);
        let admission =
            admitted.map_err(|why| if why == NoSpace::Full { AppendError::Full } else { AppendError::Pressure })?;
        let end = ContinuedEnd::of(partition, &admission);
        let way = match self.prepare(incoming, &admission, end) {
            Ok(way) => way,
            Err(error) => {
                admission.cancel(&mut self.resources.space);
                return Err(error);
            }
        };
        // Nothing fails from here on.
        let header = &incoming.header;
        admission.carry_out(self.now, self.slot, header.base_offset, self.resources);
        let is_inline = !matches!(way, Way::Direct(_));
        let position = match way {
            Way::Inline(buffer) => self.append_inline(incoming, buffer),
            Way::Direct(buffer) => self.append_direct(incoming, buffer),
        };
        self.tail_cache.add(self.slot, position, header.size as usize, is_inline);
        if let Some(marker) = incoming.marker {
            self.end_transaction(transaction_ended(header, &marker));
        }
        debug_assert_eq!(self.resources.partitions.get(self.slot).map(Partition::end), Some(header.next_offset()));
        Ok(Appended { first: header.base_offset, last: header.last_offset() })
    }

    /// Decides how the batch is written, and finds room in the journal and memory for that.
    fn prepare(
        &mut self,
        incoming: &mut Incoming<'_>,
        admission: &Admission,
        end: ContinuedEnd,
    ) -> Result<Way, AppendError> {
        let Resources { partitions, space, journal, memory, .. } = &mut *self.resources;
        let size = u64::from(incoming.header.size);
        let ContinuedEnd { partial, unsubmitted, is_waiting } = end;
        // Inline bytes are written twice. When copy-outs have fallen behind by half their window, the device is near
        // its bandwidth, and every batch that fills a block is written once. Such a batch also leaves less for the
        // checkpoints, which matters when space is short.
        let is_sparing = self.tail_cache.is_window_half_full() || space.level() != SpaceLevel::Plenty;
        let preferred = if is_sparing { 0 } else { self.appender.direct_from };
        let is_direct = partial + size >= preferred.max(2 * BLOCK_SIZE) as u64;
        let record = if is_direct { direct_len_max(entries_for(size)) } else { inline_len(size as usize) };
        let records = record + admission.records_len() + ENDED_RECORD;
        if records > journal.commit_max() && !journal.can_hold(records) {
            // The free blocks are so scattered that the journal cannot list them.
            return Err(AppendError::Full);
        }
        journal.reserve(records, RingShare::Appends, memory, partitions).map_err(|error| match error {
            NoRoom::Ring if space.is_checkpoint_stuck() => AppendError::Full,
            NoRoom::Ring | NoRoom::Memory => AppendError::Pressure,
            NoRoom::Ended => AppendError::Stopped,
        })?;
        let way = match (is_direct, is_waiting) {
            (true, _) => self.direct_buffer(unsubmitted as usize, &mut incoming.source).map(Way::Direct),
            (false, true) => memory.allocate_large(record, record).map(|buffer| Way::Inline(Some(buffer))),
            (false, false) => Some(Way::Inline(None)),
        };
        way.ok_or(AppendError::Pressure)
    }

    /// Ends the transaction whose marker was just appended. The marker and this record must be in the same commit.
    /// Otherwise a crash between them would leave the transaction open, and nobody would send the marker again.
    fn end_transaction(&mut self, ended: TransactionEnded) {
        change_reserved(self.resources, self.slot, JournalChange::TransactionEnded(ended));
        self.resources.partitions.get_mut(self.slot).expect("checked before").pending_mut().tie_last_two();
    }

    /// Returns a buffer with room for `before` bytes, followed by the batch. `None` if a direct write has to wait.
    fn direct_buffer(&mut self, before: usize, source: &mut BatchSource<'_>) -> Option<Buffer> {
        let Resources { memory, page_cache, .. } = &mut *self.resources;
        if self.appender.direct_writes >= DIRECT_WRITES_MAX || page_cache.is_full() {
            return None;
        }
        if let BatchSource::InRequest(request, batch) = source {
            // A helper thread that has checked the batch has dropped its view by now.
            memory.arena().poll_returns(usize::MAX);
            if let Some(buffer) = self.appender.lent.take_back(request, batch.clone(), before) {
                self.appender.in_place += 1;
                return Some(buffer);
            }
        }
        let len = before + source.bytes().len();
        let mut buffer = memory.allocate_large(len, len)?;
        buffer[before..].copy_from_slice(source.bytes());
        Some(buffer)
    }

    /// Appends a batch through the journal. Returns the position of the batch.
    #[inline(always)]
    fn append_inline(&mut self, incoming: &Incoming<'_>, buffer: Option<Buffer>) -> u64 {
        let Resources { partitions, numbers, space, journal, copy_outs, .. } = &mut *self.resources;
        let (slot, random) = (self.slot, &mut self.appender.random);
        let partition = partitions.get_mut(slot).expect("checked before");
        let (shard, header, size) = (partition.shard(), &incoming.header, incoming.header.size as usize);
        let state_before = partition.state_size();
        let (link, facts) = partition.begin_append(numbers.take_version(), incoming.rolls, self.now.wall, random);
        assert!(header.base_offset >= facts.previous_end, "no offset is given out twice");
        let (len, range) = (inline_len(size), INLINE_BATCHES_AT..INLINE_BATCHES_AT + size);
        let fill = |into: &mut [u8]| {
            encode_inline_around(into, shard, link, &facts, size);
            into[range.clone()].copy_from_slice(incoming.source.bytes());
            incoming.stamp(&mut into[range.clone()]);
        };
        let (version, up_to) = (link.version, header.next_offset());
        let sum = Sum::of_covered(header);
        let unsubmitted;
        match buffer {
            None => {
                let (at, into) = journal.stage_bytes(len);
                fill(into);
                let (at, bytes) = (at + range.start, &into[range]);
                unsubmitted = partition.append(header, (bytes, sum), TailBytes::Staged { at }, &facts).unsubmitted();
                journal.add_sum(at + size - sum.len(), sum);
                if partition.on_append_staged(version, up_to) {
                    journal.add_appender(slot);
                }
            }
            Some(mut buffer) => {
                fill(&mut buffer);
                buffer.truncate(len);
                let record = buffer.freeze();
                let bytes = record.slice(range);
                let place = TailBytes::Ready(bytes.clone());
                unsubmitted = partition.append(header, (&bytes, sum), place, &facts).unsubmitted();
                let (appended, effects) = (Some(up_to), Vec::new());
                let record = PendingRecord { version, record, appended, effects, writes: 0, needs_flush: false };
                partition.pending_mut().push(record);
            }
        }
        space.on_resized(state_before, partition.state_size());
        if unsubmitted >= COPY_OUT_MIN + BLOCK {
            copy_outs.push(slot);
        }
        facts.position.0
    }

    /// Writes the whole blocks of a batch to its extent, with the bytes before it that were not written yet. The
    /// journal record follows when they are written. `buffer` is from `direct_buffer`. Returns the position of the
    /// batch.
    #[inline(never)]
    fn append_direct(&mut self, incoming: &Incoming<'_>, mut buffer: Buffer) -> u64 {
        let Resources { partitions, numbers, space, journal, requests, page_cache, read_cache, memory, .. } =
            &mut *self.resources;
        let (slot, random) = (self.slot, &mut self.appender.random);
        let partition = partitions.get_mut(slot).expect("checked before");
        let (shard, header) = (partition.shard(), &incoming.header);
        let catches_up = partition.catches_up();
        let state_before = partition.state_size();
        let (link, facts) = partition.begin_append(numbers.take_version(), incoming.rolls, self.now.wall, random);
        assert!(header.base_offset >= facts.previous_end, "no offset is given out twice");
        let extent = partition.bytes().active_extent().expect("an extent was taken");
        let start = extent.position();
        let batch = extent.unsubmitted() as usize..extent.unsubmitted() as usize + header.size as usize;
        let (before, into) = buffer.split_at_mut(batch.start);
        let are_there = partition.bytes().tail().copy(facts.position.0 - batch.start as u64, before, journal.staged());
        assert!(are_there, "bytes that are not on the device are in memory");
        incoming.stamp(&mut into[..batch.len()]);
        let buffer = buffer.freeze();
        let bytes = buffer.slice(batch.clone());
        let sum = Sum::of_batch(&bytes, header);
        let write = partition.append_direct(header, (bytes, sum), &facts);
        let direct = buffer.slice(0..(write.range.end - write.range.start) as usize);
        space.on_resized(state_before, partition.state_size());
        let (tenancy, version) = (facts.tenancy, link.version);
        let extent = partition.bytes_mut().extent_mut(tenancy).expect("an extent was taken");
        let mut entries = std::mem::take(&mut self.appender.spare_entries);
        extent.state().entries[write.first_entry..].clone_into(&mut entries);
        let done = AppendDirect {
            direct_block: extent.state().blocks.range_at((write.range.start / BLOCK) as u32, 1).start,
            direct_from: Position(start + write.range.start),
            direct_len: direct.len() as u64,
            direct_crc: Sum::of(&direct[..batch.start]).then(write.written).crc(),
            entries,
            headers: &header.to_bytes(),
            remainder: &buffer[direct.len()..batch.end],
        };
        let record = JournalRecord::Partition(link, JournalChange::AppendDirect { facts, done });
        let record = JournalRecordView { shard, record };
        let encoded = memory.encode(&record);
        if let JournalRecord::Partition(_, JournalChange::AppendDirect { done, .. }) = record.record {
            self.appender.spare_entries = done.entries;
        }
        let promise = page_cache.promise_direct(slot, direct.len());
        let class = if catches_up && promise != Promise::Padded { Class::Backlog } else { Class::Commit };
        let bytes = ExtentBytes { slot, from: write.range.start, promise, bytes: &direct };
        bytes.keep_in(read_cache.blocks_mut(), tenancy, memory);
        let writes = bytes.submit(self.now, class, extent, requests, |write| Purpose::DirectWrite(write, version));
        self.appender.direct_writes += writes;
        let (record, appended) = (encoded, Some(header.next_offset()));
        let record = PendingRecord { version, record, appended, effects: Vec::new(), writes, needs_flush: true };
        partition.pending_mut().push(record);
        facts.position.0
    }
}
