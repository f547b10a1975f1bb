//! A core's journal: records are staged into the commit that is being built, and the commit gets its place in the ring
//! when it is closed. `commits.rs` brings closed commits to the device.
//!
//! Before a record is staged, `reserve` finds memory and a place in the ring for it. So staging cannot fail, and a
//! change is made either completely or not at all.

mod commit_buffers;
pub(crate) mod commit_effects;
pub(crate) mod commits;
mod open_commit;
pub(crate) mod ring;
pub(crate) mod ring_zeroes;
mod shared_block;

use crate::api::{LogEvent, LogSlot, PressureLevel};
use crate::device::device_requests::DeviceRequests;
use crate::journal::commit_buffers::{CommitBuffers, pack};
use crate::journal::commit_effects::CommitEffect;
use crate::journal::commits::{Appends, ClosedCommit, CommitPolicy, Commits};
use crate::journal::open_commit::OpenCommit;
use crate::journal::ring::{JournalMark, Ring};
use crate::journal::shared_block::SharedBlock;
use crate::memory::Memory;
use crate::partition_table::PartitionTable;
use crate::write::backpressure::level_of;
use crate::write::busy_logs::WriteRate;
use crate::write::sum::Sum;
use arena::{Buffer, BufferRef};
use base::{BLOCK_SIZE, Block, BlockRange, Monotonic, Now, Uuid};
use nvme_format::journal::{COMMIT_BLOCKS_MAX, COMMIT_HEADER_SIZE, CommitHeader, CommitKind};
use nvme_format::record::{JournalRecordView, RECORD_ALIGN};
use std::time::Duration;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// A commit is closed at this size, or at 1/16 of a small ring.
pub const COMMIT_MAX: usize = 1024 * 1024;
/// Closed commits that wait for the one in flight. With more, only internal records are staged.
const CLOSED_MAX: usize = 4;
/// The least time between two commits while the node exceeds `data.wear_budget`. A commit of `PACED_BELOW` bytes or more
/// does not wait for it.
const PACE: Duration = Duration::from_millis(5);
const PACED_BELOW: usize = 32 << 10;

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

pub struct Journal {
    namespace: Uuid,
    ring: Ring,
    commit_max: usize,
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
    shared: SharedBlock,
    /// Only the commits of a busy journal are padded.
    rate: WriteRate,
    is_paced: bool,
    /// A small commit waits until then.
    paced_until: Option<Monotonic>,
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
            ring: Ring::new(ring, ring_blocks, start),
            commit_max: ((ring_blocks * BLOCK / 16) as usize).clamp(COMMIT_HEADER_SIZE, COMMIT_MAX),
            state: State::Open,
            open: None,
            appenders: Vec::new(),
            buffers: CommitBuffers::default(),
            spare: None,
            commits: Commits::new(policy, before),
            stated: before,
            last_change: before,
            marker_delay,
            shared: SharedBlock::default(),
            rate: WriteRate::default(),
            is_paced: false,
            paced_until: None,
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
        if self.open.as_ref().is_some_and(|open| open.len() + len > self.commit_max) && !self.close(memory, partitions)
        {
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
            RingShare::Appends => self.ring.blocks() / 16,
        };
        // A commit that does not fit before the ring's end leaves up to its own length there unused.
        let open = self.open.as_ref().map_or(COMMIT_HEADER_SIZE, OpenCommit::len);
        let blocks = 2 * ((open + len) as u64).div_ceil(BLOCK) + 1;
        self.ring.used_blocks() + blocks <= self.ring.blocks() - kept
    }

    #[inline]
    fn reserve_memory(&mut self, len: usize, memory: &mut Memory) -> Option<()> {
        if self.open.as_ref().is_some_and(|open| open.has_room(len)) { Some(()) } else { self.allocate(len, memory) }
    }

    /// Opens a commit for records of `len` bytes, or moves the open one to a buffer with room for them.
    #[inline(never)]
    fn allocate(&mut self, len: usize, memory: &mut Memory) -> Option<()> {
        if let Some(open) = &mut self.open {
            open.move_to(self.buffers.grow((open.len() + len).next_multiple_of(BLOCK_SIZE), memory)?);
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
        self.open_commit().add_effects(effects);
    }

    /// No later commit shares a block with the one that is being built.
    pub fn end_block(&mut self) {
        self.open_commit().end_block();
    }

    /// Stages a notice: a record that changes no partition, so that a recovery can do without it. The caller has reserved
    /// room for it.
    pub fn stage_notice(&mut self, record: &JournalRecordView<'_>) {
        self.stage(record, None);
        self.open_commit().count_notice(record.encoded_len());
    }

    /// Stages a record for which there is room. Returns its index in the commit, and its `len` bytes, which the caller
    /// fills.
    #[inline]
    pub fn stage_bytes(&mut self, len: usize) -> (usize, &mut [u8]) {
        self.open_commit().extend(len)
    }

    /// The bytes of the commit from the index `at` on are final and have this sum, so nobody has to read them for the
    /// sum of the commit.
    #[inline]
    pub fn add_sum(&mut self, at: usize, sum: Sum) {
        self.open_commit().add_sum(at, sum);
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
                open.add_effects(pending.effects);
                if pending.needs_flush {
                    open.ask_for_flush();
                }
            }
        }
        Ok(())
    }

    fn open_commit(&mut self) -> &mut OpenCommit {
        self.open.as_mut().expect("the caller has reserved room")
    }

    /// The bytes of the commit that is being built.
    pub fn staged(&self) -> &[u8] {
        self.open.as_ref().map_or(&[], OpenCommit::staged)
    }

    pub fn has_staged(&self) -> bool {
        self.open.is_some()
    }

    pub fn is_idle(&self) -> bool {
        self.open.is_none() && self.commits.is_idle()
    }

    /// Returns whether `submit` has nothing to do until a commit completes.
    pub fn is_at_rest(&self) -> bool {
        !self.commits.may_submit() || (self.commits.waiting() == 0 && (self.open.is_none() || self.pause().is_some()))
    }

    /// Closes and submits commits, as far as the device may have more in flight.
    #[inline]
    pub fn submit(
        &mut self,
        now: Now,
        requests: &mut DeviceRequests,
        memory: &Memory,
        partitions: &mut PartitionTable,
    ) {
        while self.commits.may_submit() && (self.commits.waiting() > 0 || self.close_if_due(now, memory, partitions)) {
            assert!(self.state != State::Failed, "no commit follows a failed write or flush");
            self.commits.submit_next(now, requests);
        }
    }

    /// Drops a commit without records: its buffer was reserved for a change that was refused afterwards.
    #[inline]
    pub fn drop_unused(&mut self) {
        let is_unused = |open: &mut OpenCommit| open.len() == COMMIT_HEADER_SIZE && open.kind() == CommitKind::Records;
        if let Some(open) = self.open.take_if(is_unused) {
            let (rest, effects) = open.into_parts();
            self.commits.reuse_effects(effects);
            self.buffers.keep(rest);
        }
    }

    /// Gives back the memory that is kept for later commits.
    pub fn release_memory(&mut self) {
        self.buffers.release();
        self.shared = SharedBlock::default();
    }

    /// Sets whether small commits wait for more records, to spare the drive (nvme/README.md#the-wear-budget).
    pub fn set_paced(&mut self, is_paced: bool) {
        self.is_paced = is_paced;
    }

    /// Until when the open commit waits for more records.
    fn pause(&self) -> Option<Monotonic> {
        let is_small =
            |open: &OpenCommit| open.kind() == CommitKind::Records && open.len() < PACED_BELOW && !open.needs_flush();
        self.paced_until.filter(|_| self.open.as_ref().is_some_and(is_small) && !self.is_blocked())
    }

    /// Returns whether the open commit waits for zeroes or for a checkpoint.
    fn is_blocked(&self) -> bool {
        self.open.as_ref().is_some_and(|open| self.ring.place(open.len()).is_none())
    }

    fn close_if_due(&mut self, now: Now, memory: &Memory, partitions: &mut PartitionTable) -> bool {
        let Some(open) = &self.open else { return false };
        if self.pause().is_some_and(|until| now.monotonic < until) {
            return false;
        }
        if open.kind() == CommitKind::Records {
            self.paced_until = self.is_paced.then(|| now.monotonic + PACE);
        }
        self.close(memory, partitions)
    }

    /// Gives the commit its place in the ring. Returns false if there is none yet.
    #[inline(always)]
    fn close(&mut self, memory: &Memory, partitions: &mut PartitionTable) -> bool {
        let Some(wrap) = self.open.as_ref().and_then(|open| self.ring.place(open.len())) else { return false };
        let mut open = self.open.take().expect("there is one");
        debug_assert!(open.len().is_multiple_of(RECORD_ALIGN), "a commit has whole records");
        debug_assert!(open.kind() != CommitKind::Stop || open.len() == COMMIT_HEADER_SIZE, "no record follows a stop");
        if open.changes_partitions() {
            self.last_change = self.ring.next().next_sequence + u64::from(wrap > 0);
        }
        let wrap = (wrap > 0).then(|| self.skip_rest(wrap));
        let sequence = self.ring.next().next_sequence;
        let len = open.len().next_multiple_of(BLOCK_SIZE);
        let sum = open.finish();
        let mut header = self.header(open.kind(), (len / BLOCK_SIZE) as u32, sum);
        let (new, joined) = match self.join(&mut header, open.records(), memory) {
            Some((new, blocks)) => (new, Some(blocks)),
            None => (self.advance(&header, open.pad()), None),
        };
        let joins = joined.is_some();
        let (appends, own) = self.hand_over_batches(&mut open, memory, partitions);
        let bytes = joined.or(own).unwrap_or_else(|| open.take_blocks());
        if open.ends_block() {
            self.shared.close();
        } else if !joins && self.commits.shares_blocks() {
            self.shared.offer(&bytes, open.len());
        }
        let needs_flush = open.needs_flush();
        let (rest, effects) = open.into_parts();
        self.buffers.on_closed(len, rest);
        let is_padded = self.commits.pads() && self.rate.on_write(new.bytes() as usize) && self.ring.can_pad(new);
        let start = Block(new.start.0 - u64::from(joins));
        self.commits.push(ClosedCommit {
            sequence,
            wrap,
            start,
            bytes,
            effects,
            needs_flush,
            appends,
            is_padded,
            joins,
        });
        true
    }

    /// Returns the commit that takes up the last blocks of the ring.
    fn skip_rest(&mut self, blocks: u64) -> (Block, BufferRef) {
        let mut block = self.spare.take().expect("reserved with the commit");
        block.fill(0);
        self.ring.note_wrap(blocks);
        let header = self.header(CommitKind::Wrap, blocks as u32, Sum::default());
        (self.advance(&header, &mut block).start, block.freeze())
    }

    /// Puts the commit into the last block of the one before it, if it can, and moves on behind it. Returns the further
    /// blocks that it takes, and the bytes of all its blocks.
    #[inline]
    fn join(&mut self, header: &mut CommitHeader, records: &[u8], memory: &Memory) -> Option<(BlockRange, BufferRef)> {
        let may_join = self.shared.is_open()
            && header.kind == CommitKind::Records
            && self.commits.is_idle()
            && !self.ring.is_at_start();
        if !may_join {
            return None;
        }
        header.position -= 1;
        let Some((bytes, link)) = self.shared.join(header, records, memory) else {
            header.position += 1;
            return None;
        };
        self.note_confirmation(header);
        Some((self.ring.advance((bytes.len() / BLOCK_SIZE - 1) as u32, link), bytes))
    }

    /// Tells the partitions where the batches of a closed commit are. Returns who waits for them, and the blocks of the
    /// commit if the batches stay there.
    #[inline]
    fn hand_over_batches(
        &mut self,
        open: &mut OpenCommit,
        memory: &Memory,
        partitions: &mut PartitionTable,
    ) -> (Appends, Option<BufferRef>) {
        let mut room = if self.appenders.is_empty() { None } else { self.buffers.room_to_pack(open.len(), memory) };
        let mut appends = Appends::None;
        let mut own = None;
        for &slot in &self.appenders {
            let Some(partition) = partitions.get_mut(slot) else { continue };
            appends = appends.max(if partition.catches_up() { Appends::CatchUp } else { Appends::Clients });
            let newest = match &mut room {
                Some(room) => partition.on_commit_closed(|batch| pack(room, &open.staged()[batch])),
                None => {
                    let blocks = own.get_or_insert_with(|| open.take_blocks());
                    partition.on_commit_closed(|batch| blocks.slice(batch))
                }
            };
            if let Some((version, up_to)) = newest {
                open.add_effect(CommitEffect::Appended { slot, version, up_to });
            }
        }
        self.appenders.clear();
        (appends, own)
    }

    fn header(&self, kind: CommitKind, blocks: u32, payload: Sum) -> CommitHeader {
        CommitHeader {
            kind,
            namespace: self.namespace,
            lane: self.ring.next().lane,
            generation: self.ring.next().generation,
            sequence: self.ring.next().next_sequence,
            position: self.ring.next().position,
            blocks,
            payload_len: payload.len() as u32,
            payload_crc: payload.crc(),
            previous: self.ring.next().previous,
            // Nothing confirms the commits after the last change. So their decay looks like the end of the journal, and
            // makes no partition suspect.
            flushed: self.commits.flushed().min(self.last_change),
        }
    }

    /// Encodes the header of the next commit, and moves on behind it. Returns its blocks.
    fn advance(&mut self, header: &CommitHeader, into: &mut [u8]) -> BlockRange {
        assert!(header.has_valid_lengths(), "a recovery accepts each commit");
        self.note_confirmation(header);
        let link = header.encode(into);
        debug_assert_eq!(CommitHeader::decode(into), Ok((*header, link)));
        self.ring.advance(header.blocks, link)
    }

    fn note_confirmation(&mut self, header: &CommitHeader) {
        assert!(header.flushed < header.sequence, "a commit confirms only earlier ones");
        debug_assert!(header.flushed >= self.stated, "no commit takes back what an earlier one has confirmed");
        self.stated = header.flushed;
    }

    /// Returns whether the newest records are durable, but no later commit says so. Then a marker has to say it, or
    /// else their loss would look like the end of the journal (nvme/README.md rule 4).
    fn needs_marker(&self) -> bool {
        let last = self.last_change;
        self.state != State::Ended && self.is_idle() && self.commits.flushed() >= last && self.stated < last
    }

    /// When `poll_marker` or `submit` has something to do.
    #[inline]
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.pause().filter(|_| self.commits.may_submit()).or_else(|| self.marker_deadline())
    }

    fn marker_deadline(&self) -> Option<Monotonic> {
        self.needs_marker().then(|| self.commits.last_activity() + self.marker_delay)
    }

    #[inline]
    pub fn poll_marker(&mut self, now: Now, memory: &mut Memory) {
        let is_due = self.marker_deadline().is_some_and(|due| due <= now.monotonic);
        if is_due && self.has_room(0, RingShare::Internal) && self.reserve_memory(0, memory).is_some() {
            self.open_commit().set_kind(CommitKind::Marker);
        }
    }

    /// Stages the commit that marks a clean stop, if nothing else is on its way. The journal takes no more records from
    /// then on.
    pub fn end(&mut self, memory: &mut Memory, partitions: &PartitionTable) {
        let is_ready = self.state == State::Open
            && self.is_idle()
            && !self.ring.is_zeroing()
            && self.has_room(0, RingShare::Internal)
            && partitions.iter().all(|(_, partition)| partition.pending().is_empty());
        if is_ready && self.reserve_memory(0, memory).is_some() {
            let open = self.open_commit();
            open.set_kind(CommitKind::Stop);
            open.add_effect(CommitEffect::Event(LogEvent::Stopped));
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
        *self.ring.next()
    }

    /// A place from which a replay can start. So the next commit begins a block.
    pub fn mark_for_replay(&mut self) -> JournalMark {
        self.shared.close();
        *self.ring.next()
    }

    /// Ends the use of the last block before a flush. Returns the last commit for which the flush can vouch, or `None` if
    /// it has to wait for a commit.
    pub fn prepare_flush(&mut self) -> Option<u64> {
        self.shared.close();
        if self.commits.is_rewriting() {
            return None;
        }
        self.rate.on_flush_begun();
        Some(self.commits.durable())
    }

    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    pub fn ring_mut(&mut self) -> &mut Ring {
        &mut self.ring
    }

    /// Returns the blocks of the ring that are in use, and all of them.
    pub fn ring_use(&self) -> (u64, u64) {
        let open = self.open.as_ref().map_or(0, |open| open.len() as u64).div_ceil(BLOCK);
        (self.ring.used_blocks() + open, self.ring.blocks())
    }

    /// Returns whether the ring is so full that producers pause.
    pub fn is_under_pressure(&self) -> bool {
        let (used, ring) = self.ring_use();
        level_of(used, ring) > PressureLevel::None
    }

    /// Most bytes of a record that gets a commit of its own.
    pub fn record_max(&self) -> usize {
        ((u64::from(COMMIT_BLOCKS_MAX) / 2).min(self.ring.blocks() / 16) * BLOCK) as usize
    }

    /// Returns whether an empty ring would take records of `len` bytes from an append.
    pub fn can_hold(&self, len: usize) -> bool {
        len as u64 <= (u64::from(COMMIT_BLOCKS_MAX) / 2).min(self.ring.blocks() / 4) * BLOCK
    }

    /// Most bytes of a commit with several records.
    pub fn commit_max(&self) -> usize {
        self.commit_max
    }
}

#[cfg(test)]
mod tests;
