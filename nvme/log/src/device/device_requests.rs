//! The requests of a store to its device, and what each one is for.

use crate::api::{LogSlot, ReadPlan, StopReason};
use crate::device::drive_budget::{DriveBudget, PIECE_BYTES};
use crate::device::drive_share::DriveShare;
use crate::space::free_blocks::numbers;
use crate::space::uncleared::ClearingWork;
use arena::{Buffer, BufferRef};
use base::{BLOCK_SIZE, Block, BlockRange, IdMap, Monotonic, Now, SlotToken, Slots, Tenancy};
use nvme_format::BlockMap;
use nvme_format::blob::IndexPlace;
use nvme_format::record::Version;
use nvme_plan::{Class, DeviceError, DeviceRequest, Operation, Plan, Promise, Token};
use std::num::NonZeroU32;
use std::ops::Range;
use std::time::Duration;

/// Blocks of the longest read that the log sends to a device that has commits, too (nvme/README.md rule 14).
pub const READ_BLOCKS: u32 = 32;

/// Tells the store which component takes the completion of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A part of the commit with this sequence.
    Commit {
        sequence: u64,
    },
    /// Makes the commit with this sequence durable, if it has several parts.
    CommitFlush {
        sequence: u64,
    },
    /// Overwrites a commit whose flush has failed.
    Withdrawal,
    /// Makes all commits up to this sequence durable, under `Durability::Cache`.
    PeriodicFlush {
        sequence: u64,
    },
    /// A part of the direct write that belongs to the record with this version.
    DirectWrite(ExtentWrite, Version),
    /// A part of a copy-out, or the index blocks of an extent.
    CopyOut(ExtentWrite, Option<IndexPlace>),
    /// A part of a read.
    Read(ReadTarget),
    ReadAhead(BlockSpan),
    CleanerRead(CleanerRead),
    CopyRead(CopyRead),
    /// A write to an extent that the cleaner fills.
    CleanerWrite(Tenancy),
    /// Makes all writes of the cleaner durable.
    CleanerFlush,
    /// A write or flush of a checkpoint.
    Checkpoint,
    /// A read of the scrub, perhaps from an extent.
    ScrubRead(Option<Tenancy>),
    /// A write or flush that replaces a damaged copy, or patches an extent.
    ScrubRepair(Option<Tenancy>),
    /// Zeroes for the ring, ahead of its first use.
    RingZeroes,
    /// Drops flushed data from the page cache.
    Eviction,
    /// A trim of freed extents.
    Trim,
    /// A read of blocks that may hold deleted records.
    ClearingRead,
    /// Zeroes for such blocks, or their flush.
    Clearing,
}

/// A read of the cleaner: a piece of the chunk with this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanerRead {
    pub tenancy: Tenancy,
    pub chunk: u64,
    pub piece: usize,
}

/// A read for the copy of a segment: a piece of the chunk with this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyRead {
    pub tenancy: Tenancy,
    pub chunk: u64,
    pub piece: usize,
}

/// Consecutive blocks of an extent, by their numbers there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockSpan {
    pub tenancy: Tenancy,
    pub first: u32,
    pub count: u32,
}

impl BlockSpan {
    pub fn numbers(&self) -> Range<u32> {
        self.first..self.first + self.count
    }
}

/// What a read is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReadTarget {
    Plan(ReadPlan),
    /// The page of a checkpoint whose first copy begins at this block.
    Page(Block),
}

/// A write of whole blocks to an extent. The bytes are counted from the start of the extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExtentWrite {
    pub slot: LogSlot,
    pub tenancy: Tenancy,
    pub from: u64,
    pub to: u64,
}

impl Purpose {
    fn tenancy(&self) -> Option<Tenancy> {
        match self {
            Purpose::DirectWrite(write, _) | Purpose::CopyOut(write, _) => Some(write.tenancy),
            Purpose::Read(ReadTarget::Plan(ReadPlan::Stretch(stretch))) => Some(stretch.tenancy),
            Purpose::Read(ReadTarget::Plan(ReadPlan::Index(index))) => Some(index.tenancy),
            Purpose::CleanerRead(CleanerRead { tenancy, .. }) | Purpose::CleanerWrite(tenancy) => Some(*tenancy),
            Purpose::CopyRead(read) => Some(read.tenancy),
            Purpose::ReadAhead(span) => Some(span.tenancy),
            Purpose::ScrubRead(tenancy) | Purpose::ScrubRepair(tenancy) => *tenancy,
            _ => None,
        }
    }

    /// Whether a read or write of this class gives way to the commits of all cores.
    fn gives_way(&self, class: Class) -> bool {
        use Purpose::{CleanerRead, CleanerWrite, ClearingRead, CopyRead, ScrubRead};
        class == Class::Backlog
            || matches!(self, CleanerRead(_) | CleanerWrite(_) | CopyRead(_) | ScrubRead(_) | ClearingRead)
    }

    /// Why the namespace stops if the request has failed (nvme/README.md rule 6). `None` if it has stopped before,
    /// or if the request was only a hint.
    pub fn stop_reason(&self, error: DeviceError) -> Option<StopReason> {
        Some(match self {
            Purpose::Commit { .. } => StopReason::Commit(error),
            Purpose::DirectWrite(..) | Purpose::CopyOut(..) | Purpose::Read(_) | Purpose::RingZeroes => {
                StopReason::Data(error)
            }
            Purpose::CopyRead(_) | Purpose::CleanerRead(..) | Purpose::CleanerWrite(_) => StopReason::Data(error),
            Purpose::CleanerFlush | Purpose::CommitFlush { .. } | Purpose::PeriodicFlush { .. } => {
                StopReason::Flush(error)
            }
            Purpose::ScrubRead(_) | Purpose::ScrubRepair(_) => StopReason::Data(error),
            Purpose::ClearingRead | Purpose::Clearing => StopReason::Data(error),
            Purpose::Checkpoint => StopReason::Checkpoint(error),
            Purpose::Withdrawal | Purpose::Eviction | Purpose::Trim | Purpose::ReadAhead(_) => return None,
        })
    }
}

pub struct DeviceRequests {
    /// Requests that are not complete, also those that are still in `plan`.
    in_flight: Slots<Purpose>,
    /// How many of them are trims.
    trims: usize,
    /// Number of requests in flight for each extent.
    busy: IdMap<Tenancy, u32>,
    /// Requests that the device was not given yet.
    plan: Plan,
    transfer_max: u32,
    /// A write or flush that takes longer has failed (nvme/README.md rule 6).
    write_deadline: Duration,
    /// `None` if commits do not wait for the drive, because they go to the page cache.
    share: Option<DriveShare>,
    /// Each write takes its blocks out of this, so the clearing never overwrites them.
    clearing_work: ClearingWork,
    /// The blocks for which zeroes are in flight. A device may complete requests in any order, so a later write to one of
    /// them waits in `after_clearing`. So do all writes after that one, to keep their order.
    clearing: Option<BlockRange>,
    after_clearing: Plan,
}

impl DeviceRequests {
    pub fn new(transfer_max: u32, write_deadline: Duration) -> DeviceRequests {
        DeviceRequests {
            in_flight: Slots::default(),
            trims: 0,
            busy: IdMap::default(),
            plan: Plan::new(),
            transfer_max,
            write_deadline,
            share: None,
            clearing_work: ClearingWork::default(),
            clearing: None,
            after_clearing: Plan::new(),
        }
    }

    pub fn share_drive(&mut self, share: DriveShare) {
        self.share = Some(share);
    }

    pub fn share(&mut self) -> Option<&mut DriveShare> {
        self.share.as_mut()
    }

    pub fn drive(&self) -> Option<&DriveBudget> {
        self.share.as_ref().map(DriveShare::drive)
    }

    /// Whether clients commit on some core of the drive.
    pub fn is_drive_busy(&self, now: Now) -> bool {
        self.drive().is_some_and(|drive| drive.is_busy(now.monotonic))
    }

    /// When `submit` or the clearing has something to do though no request completes.
    #[inline]
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.share.as_ref().and_then(DriveShare::next_deadline).into_iter().chain(self.next_clearing()).min()
    }

    /// The most bytes of one write request. A commit has to wait for a write that the drive has begun. So background
    /// writes are short while clients commit.
    fn write_max(&self, now: Now, gives_way: bool) -> usize {
        let most = self.transfer_max as usize * BLOCK_SIZE;
        if gives_way && self.is_drive_busy(now) { most.min(PIECE_BYTES as usize) } else { most }
    }

    /// Largest transfer of one request, in blocks.
    pub fn transfer_max(&self) -> u32 {
        self.transfer_max
    }

    /// Returns whether `write` needs only one request for the buffer.
    pub fn is_one_transfer(&self, class: Class, bytes: &BufferRef) -> bool {
        // Another core may make the drive busy before the write.
        let most = self.transfer_max as usize * BLOCK_SIZE;
        bytes.len() <= if class == Class::Backlog { most.min(PIECE_BYTES as usize) } else { most }
    }

    /// Writes a buffer to consecutive blocks, in as many requests as it takes, and returns their number. `purpose` is
    /// called for the range of each request.
    pub fn write(
        &mut self,
        now: Now,
        class: Class,
        start: Block,
        bytes: &BufferRef,
        promise: Promise,
        mut purpose: impl FnMut(BlockRange) -> Purpose,
    ) -> u32 {
        assert!(bytes.len().is_multiple_of(BLOCK_SIZE) && !bytes.is_empty());
        assert!(promise != Promise::Padded || class == Class::Commit, "later writes overtake other classes");
        let step = self.write_max(now, class == Class::Backlog || class == Class::Background);
        let mut count = 0;
        for from in (0..bytes.len()).step_by(step) {
            let to = (from + step).min(bytes.len());
            let range = BlockRange::new(Block(start.0 + (from / BLOCK_SIZE) as u64), ((to - from) / BLOCK_SIZE) as u32);
            let operation = Operation::Write { range, bytes: bytes.slice(from..to), promise };
            self.push(purpose(range), class, Some(now.monotonic + self.write_deadline), operation);
            count += 1;
        }
        count
    }

    pub fn flush(&mut self, now: Now, class: Class, purpose: Purpose) {
        self.push(purpose, class, Some(now.monotonic + self.write_deadline), Operation::Flush);
    }

    pub fn write_zeroes(&mut self, now: Now, class: Class, range: BlockRange, purpose: Purpose) {
        self.push(purpose, class, Some(now.monotonic + self.write_deadline), Operation::WriteZeroes { range });
    }

    /// A trim has no deadline: its blocks must not be written until the device has answered.
    pub fn trim(&mut self, range: BlockRange) {
        self.trims += 1;
        self.push(Purpose::Trim, Class::Background, None, Operation::Trim { range });
    }

    pub fn clearing_work(&mut self) -> &mut ClearingWork {
        &mut self.clearing_work
    }

    /// When the clearing has something to do.
    #[inline]
    pub fn next_clearing(&self) -> Option<Monotonic> {
        self.clearing_work.next_deadline()
    }

    /// Writes some `blocks` of a piece that has these `bytes`. Returns the number of requests. `end_clearing` follows when
    /// all have succeeded.
    pub fn clear(
        &mut self,
        now: Now,
        piece: BlockRange,
        bytes: &BufferRef,
        blocks: &BlockMap,
        promise: Promise,
    ) -> u32 {
        assert!(!self.is_clearing(), "one piece is cleared at a time");
        let index = |block: Block| (block.0 - piece.start.0) as usize * BLOCK_SIZE;
        let write = |range: BlockRange| {
            let part = bytes.slice(index(range.start)..index(range.end()));
            self.write(now, Class::Background, range.start, &part, promise, |_| Purpose::Clearing)
        };
        let count = blocks.ranges().map(write).sum();
        self.clearing = Some(piece);
        count
    }

    /// While zeroes are in flight, no block may go to another core.
    pub fn is_clearing(&self) -> bool {
        self.clearing.is_some()
    }

    pub fn end_clearing(&mut self) {
        self.clearing = None;
        self.plan.append(&mut self.after_clearing);
    }

    /// Returns whether the operation has to wait for the zeroes in flight.
    #[cold]
    fn meets_clearing(&self, operation: &Operation) -> bool {
        let meets = |range: BlockRange| self.clearing.is_some_and(|piece| piece.overlaps(range));
        match *operation {
            Operation::Write { range, promise, .. } => {
                let padding = if promise == Promise::Padded { nvme_plan::padding(range) } else { 0 };
                !self.after_clearing.is_empty() || meets(BlockRange::new(range.start, range.count + padding))
            }
            Operation::WriteZeroes { range } | Operation::Trim { range } => meets(range),
            _ => false,
        }
    }

    pub fn evict(&mut self, from: Block, count: Option<NonZeroU32>) {
        self.push(Purpose::Eviction, Class::Background, None, Operation::Evict { from, count });
    }

    pub fn read(
        &mut self,
        class: Class,
        deadline: Option<Monotonic>,
        purpose: Purpose,
        range: BlockRange,
        into: Buffer,
    ) {
        self.push(purpose, class, deadline, Operation::Read { range, into });
    }

    fn push(&mut self, purpose: Purpose, class: Class, deadline: Option<Monotonic>, operation: Operation) {
        if let Some(tenancy) = purpose.tenancy() {
            *self.busy.entry(tenancy).or_default() += 1;
        }
        let gives_way =
            purpose.gives_way(class) && matches!(operation, Operation::Read { .. } | Operation::Write { .. });
        // The ring itself knows which of its blocks are needed.
        if !matches!(purpose, Purpose::Commit { .. } | Purpose::Clearing)
            && let Operation::Write { range, .. } | Operation::Trim { range } = operation
            && !self.clearing_work.blocks().is_empty()
        {
            self.clearing_work.blocks().remove(numbers(range));
        }
        let slot = self.in_flight.insert(purpose);
        let request = DeviceRequest { token: Token(slot.to_bits()), class, deadline, operation };
        if self.is_clearing() && self.meets_clearing(&request.operation) {
            return self.after_clearing.push_back(request);
        }
        match self.share.as_mut().filter(|_| gives_way) {
            Some(share) => share.hold(request),
            None => self.plan.push_back(request),
        }
    }

    /// The requests that are not complete.
    pub fn open(&self) -> impl Iterator<Item = (Token, &Purpose)> {
        self.in_flight.iter().map(|(slot, purpose)| (Token(slot.to_bits()), purpose))
    }

    /// Hands the requests over in the order in which the device must get them.
    #[inline]
    pub fn submit(&mut self, now: Now, plan: &mut Plan) {
        if let Some(share) = self.share.as_mut().filter(|share| share.has_held()) {
            share.release(now.monotonic, &mut self.plan);
        }
        if plan.is_empty() {
            std::mem::swap(plan, &mut self.plan);
        } else {
            plan.append(&mut self.plan);
        }
    }

    /// A request is complete. Returns `None` if it is not one of this store.
    #[inline]
    pub fn on_completion(&mut self, now: Now, token: Token) -> Option<Purpose> {
        let purpose = self.in_flight.remove(SlotToken::from_bits(token.0))?;
        self.share.iter_mut().for_each(|share| share.on_completion(now.monotonic, token));
        self.trims -= usize::from(matches!(purpose, Purpose::Trim));
        if let Some(tenancy) = purpose.tenancy()
            && let Some(count) = self.busy.get_mut(&tenancy)
        {
            *count -= 1;
            if *count == 0 {
                self.busy.remove(&tenancy);
            }
        }
        Some(purpose)
    }

    /// Returns whether a request for this extent is in flight.
    pub fn is_busy(&self, tenancy: Tenancy) -> bool {
        self.busy.contains_key(&tenancy)
    }

    /// Returns whether no completion is to be expected soon. A trim may take any time, so it does not count.
    pub fn is_idle(&self) -> bool {
        self.in_flight.len() == self.trims
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_to_blocks_that_are_being_cleared_waits_and_keeps_its_order() {
        let mut requests = DeviceRequests::new(8, Duration::ZERO);
        let now = Now::default();
        let bytes = BufferRef::from_vec(vec![0; 2 * BLOCK_SIZE]);
        let piece = BlockRange::new(Block(10), 2);
        assert_eq!(requests.clear(now, piece, &bytes, &piece.into(), Promise::Accepted), 1);
        for start in [20, 11, 30] {
            requests.write(now, Class::Commit, Block(start), &bytes, Promise::Accepted, |_| Purpose::Checkpoint);
        }
        let submitted = |requests: &mut DeviceRequests| {
            let mut plan = Plan::new();
            requests.submit(now, &mut plan);
            Vec::from_iter(plan.iter().map(|request| match request.operation {
                Operation::Write { range, .. } => range.start.0,
                _ => unreachable!("all are writes"),
            }))
        };
        assert_eq!(submitted(&mut requests), [10, 20]);
        requests.end_clearing();
        assert_eq!(submitted(&mut requests), [11, 30]);
    }

    #[test]
    fn a_long_write_is_split_and_its_extent_is_busy_until_all_parts_are_complete() {
        let mut requests = DeviceRequests::new(2, Duration::from_nanos(5));
        let now = Now { monotonic: Monotonic(10), ..Now::default() };
        let bytes = BufferRef::from_vec(vec![0; 5 * BLOCK_SIZE]);
        let count = requests.write(now, Class::CopyOut, Block(100), &bytes, Promise::Accepted, |range| {
            let (from, to) = (range.start.0 - 100, range.end().0 - 100);
            Purpose::CopyOut(
                ExtentWrite { slot: LogSlot(SlotToken::from_bits(0)), tenancy: Tenancy(7), from, to },
                None,
            )
        });
        assert_eq!(count, 3);
        let mut plan = Plan::new();
        requests.submit(Now::default(), &mut plan);
        for (request, blocks) in plan.iter().zip([(0, 2), (2, 4), (4, 5)]) {
            assert!(requests.is_busy(Tenancy(7)));
            assert_eq!(request.deadline, Some(Monotonic(15)));
            let Some(Purpose::CopyOut(write, _)) = requests.on_completion(Now::default(), request.token) else {
                panic!()
            };
            assert_eq!((write.from, write.to), blocks);
        }
        assert!(
            requests.is_idle()
                && !requests.is_busy(Tenancy(7))
                && requests.on_completion(Now::default(), Token(0)).is_none()
        );
    }
}
