//! The free blocks that no core has. A drive has one pool, and the stores of its cores send it requests. The pool is
//! not stored: an opening takes for free what nothing refers to (nvme/SPACE.md).

use crate::api::{NamespaceSpace, SlabPoolReply, SlabPoolRequest, SpaceLevel};
use crate::config::ClearingOptions;
use crate::space::core_space::MESSAGE_BLOCKS_MAX;
use crate::space::file_growth::{FileGrowth, GROWTH_TOKEN};
use crate::space::free_blocks::{FreeBlocks, numbers};
use crate::space::uncleared::{Pace, UnclearedBlocks};
use base::{BlockRange, CoreId, Monotonic, Now};
use nvme_plan::{Completion, Plan, Token};
use std::collections::VecDeque;
use std::time::Duration;

const BLOCK: u64 = base::BLOCK_SIZE as u64;
/// The namespace is short of space when the pool has less than this part of it, or of 128 GiB. It is exhausted at this
/// part of that.
const LEVEL_PART: u64 = 8;
const SHORT_BLOCKS_MAX: u64 = (16 << 30) / BLOCK;
/// A large drive is short of space below this part of it, if that is more. It writes so much in about a minute.
const LARGE_LEVEL_PART: u64 = 64;
/// After a refusal, the namespace counts as exhausted for so long. Then all cores give back what they can.
const EXHAUSTED_FOR: Duration = Duration::from_secs(1);
/// Without plenty of space, the stocks of all cores get this part of the pool at a time.
const STOCK_PART: u64 = 16;
/// Records take this part more than their bytes, for their indexes and their state in checkpoints.
const OVERHEAD_PART: u64 = 16;
/// The pool lends at most so many blocks for their clearing, and at most this part of its free blocks.
const LENT_BLOCKS_MAX: u64 = 256;
const LENT_PART: u64 = 16;

/// Free blocks that core 0 is clearing.
#[derive(Clone, Copy, Debug)]
struct Loan {
    blocks: BlockRange,
    /// The index in `SlabPool::uncleared`.
    kind: usize,
    began: Monotonic,
}

#[derive(Clone, Copy, Debug)]
struct Wish {
    core: CoreId,
    for_reserves: u64,
    needed: u64,
    wanted: u64,
}

pub struct SlabPool {
    free: FreeBlocks,
    file: FileGrowth,
    /// For each core, its free blocks beyond its reserves. The number is negative if it lacks reserves.
    spare: Vec<i64>,
    /// For each core, the blocks that its partitions may yet take beside their records.
    overhead: Vec<u64>,
    level: SpaceLevel,
    refused_at: Option<Monotonic>,
    /// Requests that wait for a growth.
    waiting: VecDeque<Wish>,
    replies: VecDeque<(CoreId, SlabPoolReply)>,
    /// Free blocks that may hold deleted records: those that this run has freed, and those that the opening has found.
    /// The first kind does not wait for the second, which may be most of a large drive.
    uncleared: [UnclearedBlocks; 2],
    /// `None` if nothing is cleared.
    clearing: Option<ClearingOptions>,
    loan: Option<Loan>,
}

impl SlabPool {
    pub(crate) fn new(free: FreeBlocks, file: FileGrowth, spare: Vec<i64>) -> SlabPool {
        SlabPool {
            free,
            file,
            overhead: vec![0; spare.len()],
            spare,
            level: SpaceLevel::Plenty,
            refused_at: None,
            waiting: VecDeque::new(),
            replies: VecDeque::new(),
            uncleared: Default::default(),
            clearing: None,
            loan: None,
        }
    }

    /// Has the freed blocks cleared. `was_used`: an earlier run may have left records in any free block.
    pub(crate) fn with_clearing(mut self, clearing: Option<ClearingOptions>, was_used: bool) -> SlabPool {
        let [_, found] = &mut self.uncleared;
        self.free.ranges().filter(|_| was_used).for_each(|blocks| found.add(blocks));
        SlabPool { clearing, ..self }
    }

    pub fn on_request(&mut self, now: Now, request: SlabPoolRequest) {
        match request {
            SlabPoolRequest::Released { core, blocks, uncleared } => {
                self.spare[usize::from(core.0)] -= i64::from(blocks.count());
                self.free.insert_all(&blocks);
                let [freed, _] = &mut self.uncleared;
                uncleared.into_iter().for_each(|blocks| freed.add(blocks));
            }
            SlabPoolRequest::Cleared { is_busy } => {
                let Loan { blocks, kind, began } = self.loan.take().expect("the core has cleared lent blocks");
                self.uncleared[kind].on_cleared(
                    blocks,
                    began,
                    Pace::new(self.clearing.unwrap_or_default(), is_busy, 1),
                );
                self.free.insert(numbers(blocks));
            }
            SlabPoolRequest::Spare { core, blocks, overhead } => {
                self.spare[usize::from(core.0)] = blocks;
                self.overhead[usize::from(core.0)] = overhead;
            }
            SlabPoolRequest::RingWritten => self.file.on_ring_written(),
            SlabPoolRequest::Blocks { core, for_reserves, needed, wanted } => {
                self.waiting.push_back(Wish { core, for_reserves, needed, wanted });
            }
        }
        self.serve(now.monotonic);
    }

    /// Returns the next reply and the core that it is for.
    pub fn take_reply(&mut self) -> Option<(CoreId, SlabPoolReply)> {
        self.replies.pop_front()
    }

    /// Sends the next request for a growth, and lends the next blocks that are to be cleared.
    pub fn poll(&mut self, now: Now, plan: &mut Plan) {
        let before = self.file.blocks();
        self.file.poll(now.monotonic, self.free_or_lent(), self.has_waiting(), plan);
        self.free.insert(before..self.file.blocks());
        self.serve(now.monotonic);
        self.lend(now.monotonic);
    }

    fn lend(&mut self, now: Monotonic) {
        let Some(ClearingOptions { delay, .. }) = self.clearing.filter(|_| self.loan.is_none()) else { return };
        let most = (self.free.count() / LENT_PART).clamp(1, LENT_BLOCKS_MAX) as u32;
        let mut kinds = self.uncleared.iter_mut().enumerate();
        let due = kinds.find_map(|(kind, blocks)| Some((kind, blocks.next_piece(now, delay, most)?)));
        let Some((kind, blocks)) = due else { return };
        assert!(self.free.contains(numbers(blocks)), "the pool clears only its free blocks");
        self.free.remove(numbers(blocks), drop);
        self.loan = Some(Loan { blocks, kind, began: now });
        self.replies.push_back((CoreId(0), SlabPoolReply::Clear(blocks)));
    }

    fn free_or_lent(&self) -> u64 {
        self.free.count() + self.loan.map_or(0, |loan| u64::from(loan.blocks.count))
    }

    /// Returns whether the pool sent the request with this token.
    pub fn owns(token: Token) -> bool {
        token == GROWTH_TOKEN
    }

    /// Takes the completion of a request that the pool sent.
    pub fn on_completion(&mut self, now: Now, completion: &Completion) {
        let before = self.file.blocks();
        self.file.on_completion(now.monotonic, completion);
        self.free.insert(before..self.file.blocks());
        self.serve(now.monotonic);
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        let may_lend = self.clearing.is_some() && self.loan.is_none();
        let lends_at = self.uncleared.iter().filter_map(UnclearedBlocks::next_deadline).min().filter(|_| may_lend);
        let grows_at = self.file.next_deadline(self.has_waiting());
        Monotonic::earliest([grows_at, self.refused_at.map(|at| at + EXHAUSTED_FOR), lends_at])
    }

    /// The file system has room for so many further blocks.
    pub fn set_room_to_grow(&mut self, blocks: u64) {
        self.file.set_room(blocks);
    }

    pub fn level(&self) -> SpaceLevel {
        self.level
    }

    pub fn space(&self) -> NamespaceSpace {
        let spare = self.available().saturating_add_signed(self.spare.iter().sum()) * BLOCK;
        let for_partitions = (self.overhead.iter().sum::<u64>() * BLOCK).min(spare / 2);
        let usable = spare - spare / OVERHEAD_PART - for_partitions;
        NamespaceSpace { capacity: self.capacity() * BLOCK, free: spare, usable }
    }

    /// The size of the namespace, without blocks that are still being filled with zeroes.
    pub(crate) fn blocks(&self) -> u64 {
        self.file.blocks()
    }

    /// The free blocks, and those that the file can still get.
    pub(crate) fn available(&self) -> u64 {
        self.free_or_lent() + self.file.blocks_to_come()
    }

    fn capacity(&self) -> u64 {
        self.file.blocks() + self.file.blocks_to_come()
    }

    /// Returns whether a core waits for a growth.
    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns whether a request of the pool is on its way to the device.
    pub(crate) fn is_busy(&self) -> bool {
        self.file.is_busy()
    }

    pub(crate) fn free_mut(&mut self) -> &mut FreeBlocks {
        &mut self.free
    }

    pub(crate) fn into_file(self) -> FileGrowth {
        self.file
    }

    /// Answers the requests for which no growth will bring enough, or none has to.
    fn serve(&mut self, now: Monotonic) {
        for _ in 0..self.waiting.len() {
            let Some(wish) = self.waiting.pop_front() else { break };
            let lacking = wish.needed.saturating_sub(self.free.count());
            if lacking > 0 && self.file.may_bring(now, lacking) {
                self.waiting.push_back(wish);
                continue;
            }
            let is_refused = lacking > 0;
            let count = if is_refused { wish.for_reserves } else { self.grant(wish) };
            let blocks = self.free.take(count.min(self.free.count()).min(MESSAGE_BLOCKS_MAX), None);
            self.spare[usize::from(wish.core.0)] += i64::from(blocks.count());
            if is_refused {
                self.refused_at = Some(now);
            }
            // The new level comes first, so that the core takes back its unused blocks before it refuses an append.
            self.update_level(now);
            let mut uncleared = Vec::new();
            self.uncleared.iter_mut().for_each(|kind| kind.hand_over(&blocks, &mut uncleared));
            let reply = SlabPoolReply::Blocks { blocks, uncleared: uncleared.into(), is_refused };
            self.replies.push_back((wish.core, reply));
        }
        self.update_level(now);
    }

    /// A core gets what it needs. It gets all that it wants only if plenty remains.
    fn grant(&self, wish: Wish) -> u64 {
        let plenty = self.available().saturating_sub(2 * self.short_blocks());
        let share = self.available() / STOCK_PART / self.spare.len() as u64;
        wish.wanted.min(plenty.max(share)).max(wish.needed).max(wish.for_reserves)
    }

    fn short_blocks(&self) -> u64 {
        (self.capacity() / LEVEL_PART).min(SHORT_BLOCKS_MAX.max(self.capacity() / LARGE_LEVEL_PART))
    }

    /// A level ends only with half as much space again as it began with.
    fn update_level(&mut self, now: Monotonic) {
        self.refused_at.take_if(|at| now.since(*at) >= EXHAUSTED_FOR);
        let is_below = |level: SpaceLevel, blocks: u64| {
            self.available() < if self.level >= level { blocks + blocks / 2 } else { blocks }
        };
        let level = if self.refused_at.is_some() || is_below(SpaceLevel::Exhausted, self.short_blocks() / LEVEL_PART) {
            SpaceLevel::Exhausted
        } else if is_below(SpaceLevel::Short, self.short_blocks()) {
            SpaceLevel::Short
        } else {
            SpaceLevel::Plenty
        };
        if std::mem::replace(&mut self.level, level) != level {
            let cores = (0..self.spare.len() as u16).map(CoreId);
            self.replies.extend(cores.map(|core| (core, SlabPoolReply::Level(level))));
        }
    }
}
