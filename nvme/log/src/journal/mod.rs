//! A core's journal: records are staged into the commit that is being built, and the commit gets its place in the ring
//! when it is closed. `commits.rs` brings closed commits to the device.
//!
//! Before a record is staged, `reserve` finds memory and a place in the ring for it. So staging cannot fail, and a
//! change is made either completely or not at all.

mod commit_buffers;
pub(crate) mod commit_effects;
pub(crate) mod commits;
pub(crate) mod ring_zeroes;

use crate::api::{LogEvent, LogSlot, PressureLevel};
use crate::device::device_requests::DeviceRequests;
use crate::journal::commit_buffers::{CommitBuffers, pack};
use crate::journal::commit_effects::CommitEffect;
use crate::journal::commits::{Appends, ClosedCommit, CommitPolicy, Commits};
use crate::memory::Memory;
use crate::partition_table::PartitionTable;
use crate::write::backpressure::level_of;
use crate::write::sum::Sum;
use arena::Buffer;
use base::{BLOCK_SIZE, Block, BlockRange, LaneId, Monotonic, Now, Uuid};
use nvme_format::Generation;
use nvme_format::journal::{COMMIT_BLOCKS_MAX, COMMIT_HEADER_SIZE, CommitHeader, CommitKind, first_link};
use nvme_format::record::{JournalRecordView, RECORD_ALIGN};
use std::time::Duration;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// A commit is closed at this size, or at 1/16 of a small ring.
pub const COMMIT_MAX: usize = 1024 * 1024;
/// The buffer behind the records of a commit is filled with zeroes in pieces of this size: 46 ns for 2.8 KiB. For more
/// than 2 KiB at once, memset uses an instruction that starts slowly, and takes 65 ns.
const FILL_STEP: usize = 1024;
/// Closed commits that wait for the one in flight. With more, only internal records are staged.
const CLOSED_MAX: usize = 4;

/// A place between two commits, from which a replay can start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JournalMark {
    pub lane: LaneId,
    pub generation: Generation,
    /// Blocks that were written to the ring before it in this run.
    pub position: u64,
    pub next_sequence: u64,
    /// Link to the commit before it.
    pub previous: u32,
}

impl JournalMark {
    /// The place before the first commit of a run.
    pub fn first(lane: LaneId, generation: Generation, next_sequence: u64) -> JournalMark {
        JournalMark { lane, generation, position: 0, next_sequence, previous: first_link(generation) }
    }
}

/// A part of the ring is kept for deletions and checkpoints (nvme/README.md rule 9).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RingShare {
    Appends,
    Internal,
}

/// Why a record cannot be staged now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoRoom {
    Ring,
    Memory,
    /// The journal takes no more records in this run.
    Ended,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    /// The commit that marks a clean stop is staged. A record behind it would make the next opening expect a crash.
    Ended,
    /// A write or flush has failed (nvme/README.md rule 6).
    Failed,
}

struct OpenCommit {
    /// Begins with the commit. What is left of it when the commit is closed serves the next one.
    buffer: Buffer,
    used: usize,
    /// The sum of the first bytes behind the header.
    sum: Sum,
    /// The bytes of the records from `stage_notice`.
    notices: usize,
    kind: CommitKind,
    effects: Vec<CommitEffect>,
    needs_flush: bool,
}

impl OpenCommit {
    /// `effects` is an empty list.
    fn new(buffer: Buffer, effects: Vec<CommitEffect>) -> OpenCommit {
        OpenCommit {
            buffer,
            used: COMMIT_HEADER_SIZE,
            sum: Sum::default(),
            notices: 0,
            kind: CommitKind::Records,
            effects,
            needs_flush: false,
        }
    }

    /// Adds the bytes up to the index `end` to the sum.
    fn sum_until(&mut self, end: usize) {
        self.sum = self.sum.then_bytes(&self.buffer[COMMIT_HEADER_SIZE + self.sum.len()..end]);
    }

    /// Fills the last block with zeroes, and returns the sum of the records.
    fn finish(&mut self, len: usize) -> Sum {
        self.buffer[self.used..len].chunks_mut(FILL_STEP).for_each(|rest| rest.fill(0));
        self.sum_until(self.used);
        debug_assert_eq!(self.sum, Sum::of(&self.buffer[COMMIT_HEADER_SIZE..self.used]));
        self.sum
    }
}

pub struct Journal {
    namespace: Uuid,
    ring: Block,
    ring_blocks: u64,
    commit_max: usize,
    /// The next commit gets this place.
    next: JournalMark,
    /// Blocks below this position may be overwritten.
    trimmed: u64,
    state: State,
    open: Option<OpenCommit>,
    /// Partitions with appends in the commit that is being built.
    appenders: Vec<LogSlot>,
    buffers: CommitBuffers,
    /// A block for the wrap at the end of the ring, so that closing a commit needs no memory.
    spare: Option<Buffer>,
    commits: Commits,
    /// Sequence up to which a closed commit says that the journal is flushed.
    stated: u64,
    /// The newest commit that changes a partition.
    last_change: u64,
    marker_delay: Duration,
    /// The blocks from this position on were never written. No commit is closed into that part.
    unwritten_from: Option<u64>,
    /// Zeroes for that part are on their way.
    is_zeroing: bool,
}

impl Journal {
    pub fn new(
        namespace: Uuid,
        start: JournalMark,
        (ring, ring_blocks): (Block, u64),
        policy: CommitPolicy,
        marker_delay: Duration,
    ) -> Journal {
        let before = start.next_sequence - 1;
        Journal {
            namespace,
            ring,
            ring_blocks,
            commit_max: ((ring_blocks * BLOCK / 16) as usize).clamp(COMMIT_HEADER_SIZE, COMMIT_MAX),
            next: start,
            trimmed: 0,
            state: State::Open,
            open: None,
            appenders: Vec::new(),
            buffers: CommitBuffers::default(),
            spare: None,
            commits: Commits::new(policy, before),
            stated: before,
            last_change: before,
            marker_delay,
            unwritten_from: None,
            is_zeroing: false,
        }
    }

    /// Finds memory and ring space for records of `len` bytes.
    pub fn reserve(
        &mut self,
        len: usize,
        share: RingShare,
        memory: &mut Memory,
        partitions: &mut PartitionTable,
    ) -> Result<(), NoRoom> {
        if self.state != State::Open {
            return Err(NoRoom::Ended);
        }
        if !self.has_room(len, share) {
            return Err(NoRoom::Ring);
        }
        if self.open.as_ref().is_some_and(|open| open.used + len > self.commit_max) && !self.close(memory, partitions) {
            // The commit waits for zeroes.
            return Err(NoRoom::Ring);
        }
        self.reserve_memory(len, memory).ok_or(NoRoom::Memory)
    }

    /// Returns whether the ring has space for records of `len` bytes.
    pub fn has_room(&self, len: usize, share: RingShare) -> bool {
        let kept = match share {
            RingShare::Internal => 0,
            RingShare::Appends if self.commits.waiting() >= CLOSED_MAX => return false,
            RingShare::Appends => self.ring_blocks / 16,
        };
        // A commit that does not fit before the ring's end leaves up to its own length there unused.
        let open = self.open.as_ref().map_or(COMMIT_HEADER_SIZE, |open| open.used);
        let blocks = 2 * ((open + len) as u64).div_ceil(BLOCK) + 1;
        self.next.position + blocks - self.trimmed <= self.ring_blocks - kept
    }

    #[inline]
    fn reserve_memory(&mut self, len: usize, memory: &mut Memory) -> Option<()> {
        let fits = |open: &OpenCommit| open.used + len <= open.buffer.len() / BLOCK_SIZE * BLOCK_SIZE;
        if self.open.as_ref().is_some_and(fits) { Some(()) } else { self.allocate(len, memory) }
    }

    /// Opens a commit for records of `len` bytes, or moves the open one to a buffer with room for them.
    #[inline(never)]
    fn allocate(&mut self, len: usize, memory: &mut Memory) -> Option<()> {
        if let Some(open) = &mut self.open {
            let mut buffer = self.buffers.grow((open.used + len).next_multiple_of(BLOCK_SIZE), memory)?;
            buffer[..open.used].copy_from_slice(&open.buffer[..open.used]);
            open.buffer = buffer;
            return Some(());
        }
        if self.spare.is_none() {
            self.spare = Some(memory.allocate(BLOCK_SIZE)?);
        }
        let buffer = self.buffers.open((COMMIT_HEADER_SIZE + len).next_multiple_of(BLOCK_SIZE), memory)?;
        self.open = Some(OpenCommit::new(buffer, self.commits.take_effects()));
        Some(())
    }

    /// Stages a record for which there is room.
    pub fn stage(&mut self, record: &JournalRecordView<'_>, effects: impl IntoIterator<Item = CommitEffect>) {
        let (_, mut bytes) = self.stage_bytes(record.encoded_len());
        record.encode(&mut bytes);
        assert!(bytes.is_empty(), "a record fills the bytes that it has announced");
        self.open_commit().effects.extend(effects);
    }

    /// Stages a notice: a record that changes no partition, so that a recovery can do without it. The caller has reserved
    /// room for it.
    pub fn stage_notice(&mut self, record: &JournalRecordView<'_>) {
        self.stage(record, None);
        self.open_commit().notices += record.encoded_len();
    }

    /// Stages a record for which there is room. Returns its index in the commit, and its `len` bytes, which the caller
    /// fills.
    pub fn stage_bytes(&mut self, len: usize) -> (usize, &mut [u8]) {
        let open = self.open_commit();
        let at = open.used;
        open.used += len;
        (at, &mut open.buffer[at..at + len])
    }

    /// The bytes of the commit from the index `at` on are final and have this sum, so nobody has to read them for the
    /// sum of the commit.
    pub fn add_sum(&mut self, at: usize, sum: Sum) {
        let open = self.open_commit();
        open.sum_until(at);
        open.sum = open.sum.then(sum);
    }

    /// The partition has its first append in the commit that is being built. When the commit is closed, the partition
    /// learns where the bytes are.
    pub fn add_appender(&mut self, slot: LogSlot) {
        self.appenders.push(slot);
    }

    /// Stages the partition's records whose direct writes are complete, in their order.
    pub fn stage_pending(
        &mut self,
        slot: LogSlot,
        memory: &mut Memory,
        partitions: &mut PartitionTable,
    ) -> Result<(), NoRoom> {
        while let Some((count, len)) = partitions.get(slot).and_then(|partition| partition.pending().ready()) {
            self.reserve(len, RingShare::Internal, memory, partitions)?;
            let partition = partitions.get_mut(slot).expect("it has a record");
            for _ in 0..count {
                let pending = partition.pending_mut().pop().expect("the record is ready");
                assert!(pending.writes == 0, "a commit names only direct writes that are complete");
                if pending.appended.is_some_and(|up_to| partition.on_append_staged(pending.version, up_to)) {
                    self.appenders.push(slot);
                }
                self.stage_bytes(pending.record.len()).1.copy_from_slice(&pending.record);
                let open = self.open_commit();
                open.effects.extend(pending.effects);
                open.needs_flush |= pending.needs_flush;
            }
        }
        Ok(())
    }

    fn open_commit(&mut self) -> &mut OpenCommit {
        self.open.as_mut().expect("the caller has reserved room")
    }

    /// The bytes of the commit that is being built.
    pub fn staged(&self) -> &[u8] {
        self.open.as_ref().map_or(&[], |open| &open.buffer[..open.used])
    }

    pub fn has_staged(&self) -> bool {
        self.open.is_some()
    }

    pub fn is_idle(&self) -> bool {
        self.open.is_none() && self.commits.is_idle()
    }

    /// Returns whether `submit` has nothing to do until a commit completes.
    pub fn is_at_rest(&self) -> bool {
        !self.commits.may_submit() || (self.open.is_none() && self.commits.waiting() == 0)
    }

    /// Closes and submits commits, as far as the device may have more in flight.
    pub fn submit(
        &mut self,
        now: Now,
        requests: &mut DeviceRequests,
        memory: &Memory,
        partitions: &mut PartitionTable,
    ) {
        while self.commits.may_submit() && (self.commits.waiting() > 0 || self.close(memory, partitions)) {
            assert!(self.state != State::Failed, "no commit follows a failed write or flush");
            self.commits.submit_next(now, requests);
        }
    }

    /// Drops a commit without records: its buffer was reserved for a change that was refused afterwards.
    pub fn drop_unused(&mut self) {
        let is_unused = |open: &mut OpenCommit| open.used == COMMIT_HEADER_SIZE && open.kind == CommitKind::Records;
        if let Some(open) = self.open.take_if(is_unused) {
            self.commits.reuse_effects(open.effects);
            self.buffers.keep(open.buffer);
        }
    }

    /// Gives back the memory that is kept for later commits.
    pub fn release_memory(&mut self) {
        self.buffers.release();
    }

    /// Gives the commit its place in the ring. Returns false if there is none yet.
    fn close(&mut self, memory: &Memory, partitions: &mut PartitionTable) -> bool {
        let Some(open) = &self.open else { return false };
        let blocks = (open.used as u64).div_ceil(BLOCK);
        let at = self.next.position % self.ring_blocks;
        let rest = self.ring_blocks - at;
        let wrap = if blocks > rest { rest } else { 0 };
        let end = self.next.position + wrap + blocks;
        if self.unwritten_from.is_some_and(|from| end > from) || end - self.trimmed > self.ring_blocks {
            return false;
        }
        let mut open = self.open.take().expect("there is one");
        debug_assert!(open.used.is_multiple_of(RECORD_ALIGN), "a commit has whole records");
        debug_assert!(open.kind != CommitKind::Stop || open.used == COMMIT_HEADER_SIZE, "no record follows a stop");
        if open.used > COMMIT_HEADER_SIZE + open.notices {
            self.last_change = self.next.next_sequence + u64::from(wrap > 0);
        }
        let wrap = (wrap > 0).then(|| {
            let mut block = self.spare.take().expect("reserved with the commit");
            block.fill(0);
            let header = self.header(CommitKind::Wrap, wrap as u32, Sum::default());
            self.advance(&header, &mut block);
            (self.block(at), block.freeze())
        });
        let len = blocks as usize * BLOCK_SIZE;
        let sum = open.finish(len);
        let header = self.header(open.kind, blocks as u32, sum);
        let start = self.block(self.next.position % self.ring_blocks);
        self.advance(&header, &mut open.buffer);
        assert!(start.0 + blocks <= self.ring.0 + self.ring_blocks, "a commit lies within its ring");
        assert!(self.next.position - self.trimmed <= self.ring_blocks, "a commit overwrites only trimmed blocks");
        let bytes = open.buffer.split_to(len).freeze();
        let mut room = if self.appenders.is_empty() { None } else { self.buffers.room_to_pack(open.used, memory) };
        let mut appends = Appends::None;
        for slot in self.appenders.drain(..) {
            let Some(partition) = partitions.get_mut(slot) else { continue };
            appends = appends.max(if partition.catches_up() { Appends::CatchUp } else { Appends::Clients });
            let newest = match &mut room {
                Some(room) => partition.on_commit_closed(|batch| pack(room, &bytes[batch])),
                None => partition.on_commit_closed(|batch| bytes.slice(batch)),
            };
            if let Some((version, up_to)) = newest {
                open.effects.push(CommitEffect::Appended { slot, version, up_to });
            }
        }
        self.buffers.on_closed(len, open.buffer);
        debug_assert!(header.flushed >= self.stated, "no commit takes back what an earlier one has confirmed");
        self.stated = header.flushed;
        let (sequence, effects, needs_flush) = (header.sequence, open.effects, open.needs_flush);
        let is_padded = self.commits.pads() && self.can_pad(BlockRange::new(start, blocks as u32));
        self.commits.push(ClosedCommit { sequence, wrap, start, bytes, effects, needs_flush, appends, is_padded });
        true
    }

    /// Returns whether the newest commit may be padded. That is so only in the first lap of the ring: nothing lies ahead
    /// of it then, and the folios stay for later laps. The padding avoids the blocks that `ring_zeroes.rs` writes, and the
    /// mark in the last one.
    fn can_pad(&self, commit: BlockRange) -> bool {
        let padding = u64::from(nvme_plan::padding(commit));
        padding > 0 && self.next.position + padding < self.unwritten_from.unwrap_or(self.ring_blocks)
    }

    fn block(&self, at: u64) -> Block {
        Block(self.ring.0 + at)
    }

    fn header(&self, kind: CommitKind, blocks: u32, payload: Sum) -> CommitHeader {
        CommitHeader {
            kind,
            namespace: self.namespace,
            lane: self.next.lane,
            generation: self.next.generation,
            sequence: self.next.next_sequence,
            position: self.next.position,
            blocks,
            payload_len: payload.len() as u32,
            payload_crc: payload.crc(),
            previous: self.next.previous,
            // Nothing confirms the commits after the last change. So their decay looks like the end of the journal, and
            // makes no partition suspect.
            flushed: self.commits.flushed().min(self.last_change),
        }
    }

    /// Encodes the header of the next commit, and moves on behind it.
    fn advance(&mut self, header: &CommitHeader, into: &mut [u8]) {
        assert!(header.has_valid_lengths(), "a recovery accepts each commit");
        assert!(header.flushed < header.sequence, "a commit confirms only earlier ones");
        self.next = JournalMark {
            position: self.next.position + u64::from(header.blocks),
            next_sequence: self.next.next_sequence + 1,
            previous: header.encode(into),
            ..self.next
        };
        debug_assert_eq!(CommitHeader::decode(into), Ok((*header, self.next.previous)));
    }

    /// Returns whether the newest records are durable, but no later commit says so. Then a marker has to say it, or
    /// else their loss would look like the end of the journal (nvme/README.md rule 4).
    fn needs_marker(&self) -> bool {
        let last = self.last_change;
        self.state != State::Ended && self.is_idle() && self.commits.flushed() >= last && self.stated < last
    }

    /// When the next marker is due.
    pub fn marker_deadline(&self) -> Option<Monotonic> {
        self.needs_marker().then(|| self.commits.last_activity() + self.marker_delay)
    }

    pub fn poll_marker(&mut self, now: Now, memory: &mut Memory) {
        let is_due = self.marker_deadline().is_some_and(|due| due <= now.monotonic);
        if is_due && self.has_room(0, RingShare::Internal) && self.reserve_memory(0, memory).is_some() {
            self.open_commit().kind = CommitKind::Marker;
        }
    }

    /// Stages the commit that marks a clean stop, if nothing else is on its way. The journal takes no more records from
    /// then on.
    pub fn end(&mut self, memory: &mut Memory, partitions: &PartitionTable) {
        let is_ready = self.state == State::Open
            && self.is_idle()
            && !self.is_zeroing
            && self.has_room(0, RingShare::Internal)
            && partitions.iter().all(|(_, partition)| partition.pending().is_empty());
        if is_ready && self.reserve_memory(0, memory).is_some() {
            let open = self.open_commit();
            open.kind = CommitKind::Stop;
            open.effects.push(CommitEffect::Event(LogEvent::Stopped));
            self.state = State::Ended;
        }
    }

    /// The namespace has stopped after an error.
    pub fn fail(&mut self) {
        self.state = State::Failed;
    }

    pub fn has_failed(&self) -> bool {
        self.state == State::Failed
    }

    /// Returns whether the journal takes no more records in this run.
    pub fn has_ended(&self) -> bool {
        self.state != State::Open
    }

    /// A part of a commit is written. Returns whether the commit is complete.
    pub fn on_written(&mut self, now: Now, sequence: u64, requests: &mut DeviceRequests) -> bool {
        self.commits.on_written(now, sequence, self.state == State::Failed, requests)
    }

    /// The flush behind the parts of a commit is complete. Returns whether the commit is complete.
    pub fn on_flushed(&mut self, now: Now, sequence: u64, requests: &mut DeviceRequests) -> bool {
        self.commits.on_flushed(now, sequence, self.state == State::Failed, requests)
    }

    /// The commits on their way to the device.
    pub fn commits(&self) -> &Commits {
        &self.commits
    }

    pub fn commits_mut(&mut self) -> &mut Commits {
        &mut self.commits
    }

    /// Where the next commit will begin.
    pub fn mark(&self) -> JournalMark {
        self.next
    }

    /// A checkpoint contains everything below this position.
    pub fn trim(&mut self, position: u64) {
        assert!(position <= self.next.position, "a checkpoint contains only closed commits");
        self.trimmed = self.trimmed.max(position);
    }

    /// Returns the blocks of the ring that are in use, and all of them.
    pub fn ring_use(&self) -> (u64, u64) {
        let open = self.open.as_ref().map_or(0, |open| open.used as u64).div_ceil(BLOCK);
        (self.next.position + open - self.trimmed, self.ring_blocks)
    }

    /// Returns whether the ring is so full that producers pause.
    pub fn is_under_pressure(&self) -> bool {
        let (used, ring) = self.ring_use();
        level_of(used, ring) > PressureLevel::None
    }

    /// Most bytes of a record that gets a commit of its own.
    pub fn record_max(&self) -> usize {
        ((u64::from(COMMIT_BLOCKS_MAX) / 2).min(self.ring_blocks / 16) * BLOCK) as usize
    }

    /// Returns whether an empty ring would take records of `len` bytes from an append.
    pub fn can_hold(&self, len: usize) -> bool {
        len as u64 <= (u64::from(COMMIT_BLOCKS_MAX) / 2).min(self.ring_blocks / 4) * BLOCK
    }

    /// Most bytes of a commit with several records.
    pub fn commit_max(&self) -> usize {
        self.commit_max
    }

    /// Keeps commits out of the ring from this position on, because the blocks there were never written.
    pub fn keep_below(&mut self, position: Option<u64>) {
        self.unwritten_from = position;
    }

    /// Returns the blocks from this position on, for the caller to fill them with zeroes.
    pub fn begin_zeroing(&mut self, position: u64, count: u64) -> BlockRange {
        assert!(position >= self.next.position, "zeroes overwrite no commit");
        assert!(position + count <= self.ring_blocks, "zeroes stay within the ring");
        debug_assert!(self.unwritten_from.is_some_and(|from| from <= position), "commits keep out of these blocks");
        self.is_zeroing = true;
        BlockRange::new(self.block(position), count as u32)
    }

    pub fn end_zeroing(&mut self) {
        self.is_zeroing = false;
    }

    pub fn is_zeroing(&self) -> bool {
        self.is_zeroing
    }
}

#[cfg(test)]
mod tests;
