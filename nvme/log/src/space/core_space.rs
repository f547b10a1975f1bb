//! The free blocks of a core. The core takes them from the slab pool, keeps its reserves, and gives back what it does
//! not need (nvme/SPACE.md).

use crate::api::{SlabPoolReply, SlabPoolRequest, SpaceLevel};
use crate::device::device_requests::DeviceRequests;
use crate::partition::state_size::StateSize;
use crate::space::free_blocks::{FreeBlocks, numbers};
use crate::space::limits::SpaceLimits;
use crate::space::quarantine::{Quarantine, Released};
use crate::space::reserves::{Claimant, Reserves};
use crate::space::trims::Trims;
use base::{Block, BlockRange, CoreId, Monotonic, Now};
use nvme_format::BlockMap;
use std::collections::VecDeque;
use std::time::Duration;

/// Time until a core asks again for blocks that it did not get.
pub const SPACE_RETRY: Duration = Duration::from_millis(100);
/// Time from a change of a core's spare blocks until it tells the slab pool.
const REPORT_DELAY: Duration = Duration::from_millis(250);
/// Time until a core tries again to give back blocks while it clears some.
const RELEASE_RETRY: Duration = Duration::from_micros(200);
/// While the namespace is exhausted, a reader keeps a freed extent only for so long.
const LEASE_WHEN_EXHAUSTED: Duration = Duration::from_secs(3);
/// The reserve for a sum of sizes may be so many blocks more than the sum of their reserves.
const ROUNDING_BLOCKS: u64 = 4;
/// Most ranges and blocks in one message to the slab pool.
const RANGES_MAX: usize = 256;
pub const MESSAGE_BLOCKS_MAX: u64 = 1 << 22;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoSpace {
    /// Blocks may be on their way.
    Yet,
    /// The namespace has none.
    Full,
}

/// The state of a core below this size never ends an extent. Above its limit, an index ends at so many entries.
const STATE_BYTES_MIN: u64 = 2 << 20;
const CROWDED_ENTRIES_MAX: usize = 1024;

/// What the slab pool has refused: so many free blocks in this core.
#[derive(Clone, Copy, Debug)]
struct Refusal {
    at: Monotonic,
    target: u64,
}

pub struct CoreSpace {
    core: CoreId,
    limits: SpaceLimits,
    free: FreeBlocks,
    /// All blocks that the core has, free or not.
    owned: u64,
    /// Extents that later commits have freed stay in quarantine.
    frees_until: u64,
    /// See `open_entries_max`.
    state_max: u64,
    reserves: Reserves,
    /// Appends can take at least so many blocks. `balance` finds the number, and changes lower it.
    assured: u64,
    level: SpaceLevel,
    quarantine: Quarantine,
    lease_time: Duration,
    /// `None` if the device does not trim.
    trims: Option<Trims>,
    requests: VecDeque<SlabPoolRequest>,
    /// The free blocks that the request under way is to bring about.
    asked_for: Option<u64>,
    refusal: Option<Refusal>,
    /// Somebody waits for so many free blocks, so the core gives none of them back.
    awaited: u64,
    /// The core asks for blocks that nobody waits for, and gives back awaited ones, only from then on.
    settled_at: Monotonic,
    /// When the free blocks have to be compared with the needs again.
    next_balance: Option<Monotonic>,
    next_report: Option<Monotonic>,
    /// The core takes unused blocks from its extents.
    is_reclaiming: bool,
    /// The checkpoint has found no space in the namespace.
    is_checkpoint_stuck: bool,
}

impl CoreSpace {
    pub fn new(
        core: CoreId,
        limits: SpaceLimits,
        free: FreeBlocks,
        trims: Option<Trims>,
        lease_time: Duration,
    ) -> Self {
        CoreSpace {
            core,
            limits,
            owned: free.count(),
            frees_until: u64::MAX,
            state_max: u64::MAX,
            free,
            reserves: Reserves::new(limits),
            assured: 0,
            level: SpaceLevel::Plenty,
            quarantine: Quarantine::default(),
            lease_time,
            trims,
            requests: VecDeque::new(),
            asked_for: None,
            refusal: None,
            awaited: 0,
            settled_at: Monotonic::ZERO,
            next_balance: Some(Monotonic::ZERO),
            next_report: None,
            is_reclaiming: false,
            is_checkpoint_stuck: false,
        }
    }

    pub fn limits(&self) -> SpaceLimits {
        self.limits
    }

    pub fn level(&self) -> SpaceLevel {
        self.level
    }

    pub fn free_blocks(&self) -> u64 {
        self.free.count()
    }

    pub fn used_blocks(&self) -> u64 {
        self.owned - self.free.count()
    }

    /// The core has these blocks in use from its start.
    pub fn add_used(&mut self, blocks: u64) {
        self.owned += blocks;
    }

    /// A partition takes these blocks to another core.
    pub fn remove_used(&mut self, blocks: u64) {
        self.owned -= blocks;
    }

    /// Extents that are freed from now on stay in quarantine, or may leave it again. `flushed` is the present commit.
    pub fn hold_freed(&mut self, flushed: Option<u64>) {
        self.frees_until = flushed.unwrap_or(u64::MAX);
    }

    /// The indexes of all open extents may take about so many bytes.
    pub fn limit_open_indexes(&mut self, bytes: u64) {
        self.state_max = bytes.min(self.limits.ring_bytes() / 16);
    }

    /// An open extent has its index in memory and in each checkpoint. So a core with many busy partitions ends its
    /// extents sooner (nvme/SPACE.md#extents).
    #[inline]
    pub fn open_entries_max(&self) -> usize {
        if self.reserves.state_bytes() > self.state_max.max(STATE_BYTES_MIN) { CROWDED_ENTRIES_MAX } else { usize::MAX }
    }

    pub fn reserves(&self) -> &Reserves {
        &self.reserves
    }

    pub fn reserves_mut(&mut self) -> &mut Reserves {
        self.on_spare_lowered();
        &mut self.reserves
    }

    /// The state of a partition has had the size `before`.
    pub fn on_resized(&mut self, before: StateSize, after: StateSize) {
        if before != after {
            let growth = StateSize {
                blob: after.blob.saturating_sub(before.blob),
                pages: after.pages.saturating_sub(before.pages),
            };
            let assured = self.assured.saturating_sub(Reserves::cost_of(growth) + ROUNDING_BLOCKS);
            self.reserves_mut().on_resized(before, after);
            self.assured = assured;
        }
    }

    fn on_spare_lowered(&mut self) {
        self.assured = 0;
        self.next_balance = Some(Monotonic::ZERO);
    }

    /// A cheap `ensure` for appends. It may return false though there is room.
    pub fn has_assured(&self, blocks: u64) -> bool {
        debug_assert!(self.assured <= self.spare(Claimant::Data), "{} blocks are not there", self.assured);
        self.assured >= blocks
    }

    pub fn floor(&self, claimant: Claimant) -> u64 {
        self.reserves.floor(claimant, self.quarantine.returning())
    }

    /// The blocks that the claimant can take at once.
    pub fn spare(&self, claimant: Claimant) -> u64 {
        self.free.count().saturating_sub(self.floor(claimant))
    }

    /// Succeeds if the claimant can take so many blocks. Otherwise asks the slab pool for them.
    pub fn ensure(&mut self, now: Now, claimant: Claimant, blocks: u64) -> Result<(), NoSpace> {
        let target = self.floor(claimant) + blocks;
        if self.free.count() >= target { Ok(()) } else { Err(self.ask_for(now.monotonic, claimant, target)) }
    }

    #[cold]
    fn ask_for(&mut self, now: Monotonic, claimant: Claimant, target: u64) -> NoSpace {
        let is_refused = self.refusal.is_some_and(|last| target >= last.target && now.since(last.at) < SPACE_RETRY);
        if !is_refused {
            self.awaited = self.awaited.max(target);
            self.settled_at = now + SPACE_RETRY;
            self.request(target);
            return NoSpace::Yet;
        }
        let is_returning = match claimant {
            Claimant::Cleaner => self.quarantine.returning() > 0,
            _ => self.quarantine.has_unwritten(),
        };
        if is_returning || self.is_reclaiming { NoSpace::Yet } else { NoSpace::Full }
    }

    /// Asks for enough blocks to have `target` free ones, and for the core's stock.
    fn request(&mut self, target: u64) {
        if self.asked_for.is_none() {
            let lacking = |blocks: u64| blocks.saturating_sub(self.free.count());
            self.requests.push_back(SlabPoolRequest::Blocks {
                core: self.core,
                for_reserves: lacking(self.floor(Claimant::Data)),
                needed: lacking(target),
                wanted: lacking(target.max(self.without_stock()) + self.limits.stock_blocks(self.level)),
            });
            self.asked_for = Some(target);
        }
    }

    /// The free blocks that the core wants beside its stock.
    fn without_stock(&self) -> u64 {
        let floor = self.floor(Claimant::Data);
        let partial = self.reserves.for_partial_checkpoint().saturating_sub(self.floor(Claimant::Cleaner));
        if self.level == SpaceLevel::Exhausted { floor } else { floor + partial }
    }

    /// Takes blocks of which `ensure` or `spare` has told. They begin at `next_to` if possible.
    pub fn take(&mut self, blocks: u64, next_to: Option<Block>) -> BlockMap {
        self.on_spare_lowered();
        self.free.take(blocks, next_to)
    }

    /// As `take`, for the second copy of something.
    pub fn take_apart(&mut self, blocks: u64) -> BlockMap {
        self.on_spare_lowered();
        self.free.take_last(blocks)
    }

    /// Frees blocks that nothing refers to, and that were not written since they were taken.
    pub fn free(&mut self, range: BlockRange) {
        self.next_balance = Some(Monotonic::ZERO);
        self.free.insert(numbers(range));
    }

    /// Frees blocks that may hold records. Unless they are written again soon, they are cleared.
    pub fn free_written(&mut self, range: BlockRange, requests: &mut DeviceRequests) {
        requests.clearing_work().add(numbers(range));
        self.free(range);
    }

    pub fn quarantine(&self) -> &Quarantine {
        &self.quarantine
    }

    pub fn quarantine_mut(&mut self) -> &mut Quarantine {
        &mut self.quarantine
    }

    /// The time by which leases on freed extents end sooner than they were given.
    pub fn lease_cut(&self) -> Duration {
        match self.level {
            SpaceLevel::Exhausted => self.lease_time.saturating_sub(LEASE_WHEN_EXHAUSTED),
            SpaceLevel::Short | SpaceLevel::Plenty => Duration::ZERO,
        }
    }

    /// The namespace has more free blocks than when it last refused some.
    pub fn forget_refusal(&mut self) {
        self.refusal = None;
    }

    pub fn set_reclaiming(&mut self, is_reclaiming: bool) {
        self.is_reclaiming = is_reclaiming;
    }

    pub fn set_checkpoint_stuck(&mut self, is_stuck: bool) {
        self.is_checkpoint_stuck = is_stuck;
    }

    /// Returns whether the checkpoint waits for space that the namespace does not have. The ring fills up, and only
    /// deletions help. The reserves prevent that, except in a namespace that an older release has filled.
    pub fn is_checkpoint_stuck(&self) -> bool {
        self.is_checkpoint_stuck
    }

    /// Frees blocks whose quarantine has ended, and balances the free blocks with the slab pool. `flushed` is the newest
    /// flushed commit. Returns whether blocks were freed.
    pub fn poll(&mut self, now: Now, flushed: u64, partitions: usize, requests: &mut DeviceRequests) -> bool {
        let is_due = |at: Option<Monotonic>| at.is_some_and(|at| at <= now.monotonic);
        let has_work = self.quarantine.blocks() > 0
            || self.trims.as_ref().is_some_and(|trims| trims.next_deadline().is_some())
            || is_due(self.next_balance)
            || is_due(self.next_report);
        has_work && self.work(now, flushed, partitions, requests)
    }

    /// Most turns do not come here.
    #[inline(never)]
    fn work(&mut self, now: Now, flushed: u64, partitions: usize, requests: &mut DeviceRequests) -> bool {
        let before = self.free.count();
        if self.quarantine.blocks() > 0 {
            for released in
                self.quarantine.poll(now.monotonic, self.lease_cut(), flushed.min(self.frees_until), requests)
            {
                match (released, &mut self.trims) {
                    (Released::Written(blocks), Some(trims)) => blocks.ranges().for_each(|range| trims.add(range)),
                    (Released::Written(blocks), None) => {
                        blocks.ranges().for_each(|range| self.free_written(range, requests));
                    }
                    (Released::Unwritten(blocks), _) => blocks.ranges().for_each(|range| self.free(range)),
                }
            }
        }
        if let Some(trims) = self.trims.as_mut().filter(|trims| trims.next_deadline().is_some()) {
            let untrimmed = trims.take_untrimmed(now.monotonic, self.level == SpaceLevel::Exhausted);
            if let Some(range) = trims.begin(now.monotonic, requests.drive()) {
                requests.trim(range);
            }
            untrimmed.into_iter().for_each(|range| self.free_written(range, requests));
        }
        let has_freed = self.free.count() > before;
        if self.next_balance.is_some_and(|at| at <= now.monotonic) {
            self.balance(now.monotonic, requests);
        }
        if self.next_report.take_if(|at| *at <= now.monotonic).is_some() {
            let spare = self.free.count() as i64 - self.floor(Claimant::Data) as i64;
            let overhead = self.reserves.overhead_to_come(partitions as u64);
            self.requests.push_back(SlabPoolRequest::Spare { core: self.core, blocks: spare, overhead });
        }
        has_freed
    }

    /// Keeps between a half and two times the stock.
    fn balance(&mut self, now: Monotonic, requests: &mut DeviceRequests) {
        self.next_balance = None;
        self.next_report.get_or_insert(now + REPORT_DELAY);
        let is_settled = now >= self.settled_at;
        if is_settled {
            self.awaited = 0;
        }
        let stock = self.limits.stock_blocks(self.level);
        let wanted = self.without_stock();
        let kept = wanted.max(self.awaited);
        let free = self.free.count();
        let has_surplus = free > kept + 2 * stock;
        if has_surplus && requests.is_clearing() {
            // The zeroes in flight could overwrite what the next owner writes.
            self.next_balance = Some(now + RELEASE_RETRY);
        } else if has_surplus {
            let blocks = self.free.take_scraps((free - kept - stock).min(MESSAGE_BLOCKS_MAX), RANGES_MAX);
            self.owned -= u64::from(blocks.count());
            let mut uncleared = Vec::new();
            requests.clearing_work().blocks().hand_over(&blocks, &mut uncleared);
            self.requests.push_back(SlabPoolRequest::Released { core: self.core, blocks, uncleared: uncleared.into() });
            self.next_balance = Some(now);
            self.refusal = None;
        } else if !is_settled {
            self.next_balance = Some(self.settled_at);
        } else if free < wanted + stock / 2 {
            self.request(0);
        }
        self.assured = self.free.count().saturating_sub(self.reserves.floor(Claimant::Data, 0));
    }

    /// The trim has ended, with any result.
    pub fn on_trimmed(&mut self, now: Now, requests: &mut DeviceRequests) {
        let range = self.trims.as_mut().expect("only `Trims` begins a trim").on_answer(now.monotonic, requests.drive());
        self.free_written(range, requests);
    }

    /// When `poll` has something to do.
    #[inline]
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let quarantine =
            if self.quarantine.blocks() > 0 { self.quarantine.next_deadline(self.lease_cut()) } else { None };
        let trim = self.trims.as_ref().and_then(Trims::next_deadline);
        Monotonic::earliest([quarantine, trim, self.next_balance, self.next_report])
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

    pub fn on_reply(&mut self, now: Now, reply: &SlabPoolReply) {
        match reply {
            SlabPoolReply::Level(level) => {
                self.level = *level;
                self.next_balance = Some(now.monotonic);
            }
            SlabPoolReply::Clear(_) => {}
            SlabPoolReply::Blocks { blocks, is_refused, .. } => {
                let target = self.asked_for.take().expect("the slab pool answers a request");
                self.free.insert_all(blocks);
                self.owned += u64::from(blocks.count());
                if *is_refused {
                    self.refusal = Some(Refusal { at: now.monotonic, target });
                    self.awaited = 0;
                }
                // A core that lacks its reserves asks until it has them. For its stock, it asks after the next change.
                if self.free.count() < self.without_stock() + self.limits.stock_blocks(self.level) / 2 {
                    self.settled_at = now.monotonic + SPACE_RETRY;
                }
                if blocks.count() > 0 || self.free.count() < self.floor(Claimant::Data) {
                    self.next_balance = Some(now.monotonic);
                }
            }
        }
    }
}
