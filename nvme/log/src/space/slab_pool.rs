//! The slabs of a namespace: which shard owns each, and the growth of the file when they run out. Core 0 has the only
//! pool. The stores of all cores send it requests.

use crate::api::{SlabNeed, SlabPoolReply, SlabPoolRequest};
use crate::journal::ring_zeroes::{ZERO_BLOCKS, pace};
use base::{Block, BlockRange, CoreId, Monotonic, Now, ShardId};
use nvme_format::SlabId;
use nvme_format::region::{GROWTH_STEP, RegionMap};
use nvme_plan::{Class, Completion, DeviceRequest, Geometry, Operation, Plan, Token};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

const BLOCK: u64 = base::BLOCK_SIZE as u64;
/// A file grows when less than this, or less than half of its last growth, is free beside the reserve. So a shard that
/// needs a slab finds one that is filled with zeroes already.
const GROWTH_AHEAD: u64 = 128 * 1024 * 1024;
/// A growth that begins within this time after the last one is twice as large, so that no append waits for the next.
const GROWS_FAST: Duration = Duration::from_secs(4);
/// A growth that begins after this time is half as large as the last one.
const GROWS_SLOWLY: Duration = Duration::from_secs(30);
/// The largest growth.
const GROWTH_MAX: u64 = 4 * 1024 * 1024 * 1024;
/// How long growths are as small as possible after the file system has refused a larger one.
const NEARLY_FULL: Duration = Duration::from_secs(60);
/// Time until the next attempt after the file system has refused a growth.
const GROWTH_RETRY: Duration = Duration::from_secs(10);
/// Marks the pool's requests. The tokens of a store on the same queue never have this number.
const GROWTH_TOKEN: Token = Token(u64::MAX);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Growth {
    /// The file does not grow at the moment.
    Idle,
    /// The file grows by these blocks.
    Growing(BlockRange),
    /// The new blocks are being filled with zeroes. Those below `done` are, except those of a write in flight.
    Zeroing { done: u64, until: u64, in_flight: bool, next: Monotonic },
    /// The file system had no space for the last growth.
    Refused { at: Monotonic },
}

pub struct SlabPool {
    map: RegionMap,
    /// The owner of each slab that the namespace may ever have.
    owners: Vec<Option<ShardId>>,
    /// Size of the namespace, without blocks that are still being filled with zeroes.
    blocks: u64,
    cores: u16,
    grows: bool,
    transfer_max: u64,
    /// Number of rings that are still being filled with zeroes. They share the write rate with a growth. `None` if
    /// no growth is filled with zeroes.
    rings_to_zero: Option<u16>,
    growth: Growth,
    /// Blocks of the last growth, and when it began.
    last_growth: (u64, Monotonic),
    /// When the file system last refused a growth that could have been smaller.
    nearly_full_at: Option<Monotonic>,
    /// Shards that wait for a growth.
    waiting: VecDeque<ShardId>,
    replies: VecDeque<(CoreId, SlabPoolReply)>,
}

impl SlabPool {
    /// `rings_to_zero` is `None` if no growth is filled with zeroes.
    pub fn new(
        map: RegionMap,
        geometry: &Geometry,
        cores: u16,
        owned: &BTreeMap<SlabId, ShardId>,
        rings_to_zero: Option<u16>,
    ) -> SlabPool {
        let mut owners = vec![None; map.slabs_within(map.blocks_max.max(geometry.blocks)) as usize];
        for (slab, shard) in owned {
            owners[slab.0 as usize] = Some(*shard);
        }
        SlabPool {
            map,
            owners,
            blocks: geometry.blocks,
            cores,
            grows: geometry.grows,
            transfer_max: u64::from(geometry.transfer_max),
            rings_to_zero,
            growth: Growth::Idle,
            last_growth: (0, Monotonic::ZERO),
            nearly_full_at: None,
            waiting: VecDeque::new(),
            replies: VecDeque::new(),
        }
    }

    pub fn on_request(&mut self, now: Now, request: SlabPoolRequest) {
        match request {
            SlabPoolRequest::Released { slab } => self.owners[slab.0 as usize] = None,
            SlabPoolRequest::RingWritten => {
                self.rings_to_zero = self.rings_to_zero.map(|rings| rings.saturating_sub(1));
            }
            SlabPoolRequest::Slab { shard, need } => {
                let keep = match need {
                    SlabNeed::Internal => 0,
                    SlabNeed::Data => self.reserved(),
                    SlabNeed::Ahead => self.reserved() + self.ahead().max(self.slabs() / 4),
                };
                match self.give(shard, keep) {
                    Some(slab) => self.reply_slab(shard, slab),
                    None if need == SlabNeed::Ahead => self.reply(SlabPoolReply::NotNow { shard }),
                    None => self.wait_for_growth(now, shard),
                }
            }
        }
        self.serve_waiting();
    }

    /// Returns the next reply and the core that it is for.
    pub fn take_reply(&mut self) -> Option<(CoreId, SlabPoolReply)> {
        self.replies.pop_front()
    }

    /// Sends the next request for a growth.
    pub fn poll(&mut self, now: Now, plan: &mut Plan) {
        match self.growth {
            Growth::Idle | Growth::Refused { .. } => {
                if (!self.waiting.is_empty() || self.is_short()) && self.can_grow(now) {
                    let step = self.next_step(now).min(self.map.blocks_max - self.blocks);
                    self.last_growth = (step, now.monotonic);
                    let range = BlockRange::new(Block(self.blocks), step as u32);
                    self.growth = Growth::Growing(range);
                    self.emit(plan, Operation::Grow { range });
                }
            }
            Growth::Zeroing { done, until, in_flight: false, next } => {
                if done >= until || !self.waiting.is_empty() {
                    // A shard that waits gets the blocks without zeroes. Slower writes are better than none.
                    self.blocks = until;
                    self.growth = Growth::Idle;
                    self.serve_waiting();
                } else if now.monotonic >= next {
                    let count = ZERO_BLOCKS.min(self.transfer_max).min(until - done);
                    let range = BlockRange::new(Block(done), count as u32);
                    let next = now.monotonic + pace(1 + self.rings_to_zero.unwrap_or(0));
                    self.growth = Growth::Zeroing { done: done + count, until, in_flight: true, next };
                    self.emit(plan, Operation::WriteZeroes { range });
                }
            }
            Growth::Growing(_) | Growth::Zeroing { .. } => {}
        }
    }

    /// Returns whether the pool sent the request with this token.
    pub fn owns(token: Token) -> bool {
        token == GROWTH_TOKEN
    }

    /// Takes the completion of a request that the pool sent.
    pub fn on_completion(&mut self, now: Now, completion: &Completion) {
        match (self.growth, completion.result) {
            (Growth::Growing(range), Ok(())) => {
                let (done, until) = (range.start.0, range.end().0);
                // A larger growth means that zeroing cannot keep up. It would only take bandwidth from the appends.
                let zeroes = self.rings_to_zero.is_some() && u64::from(range.count) <= self.least_step();
                let done = if zeroes { done } else { until };
                self.growth = Growth::Zeroing { done, until, in_flight: false, next: now.monotonic };
            }
            (Growth::Growing(range), Err(_)) if u64::from(range.count) > self.least_step() => {
                (self.growth, self.nearly_full_at) = (Growth::Idle, Some(now.monotonic));
            }
            (Growth::Growing(_), Err(_)) => {
                self.growth = Growth::Refused { at: now.monotonic };
                for shard in std::mem::take(&mut self.waiting) {
                    self.reply(SlabPoolReply::Full { shard });
                }
            }
            (Growth::Zeroing { done, until, next, .. }, result) => {
                // Zeroes only make later writes faster. If writing them fails, the blocks are used without them.
                let done = if result.is_ok() { done } else { until };
                self.growth = Growth::Zeroing { done, until, in_flight: false, next };
                self.blocks = self.blocks.max(done);
                self.serve_waiting();
            }
            (Growth::Idle | Growth::Refused { .. }, _) => {}
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        match self.growth {
            Growth::Zeroing { in_flight: false, next, .. } => Some(next),
            // After a refusal, a smaller growth follows at once.
            Growth::Idle if !self.waiting.is_empty() && self.may_grow() => Some(Monotonic::ZERO),
            _ => None,
        }
    }

    /// Returns the number of slabs that no shard owns.
    pub fn unowned(&self) -> usize {
        self.owners[..self.slabs()].iter().filter(|owner| owner.is_none()).count()
    }

    /// Returns the size of all slabs that no shard owns, in bytes.
    pub fn unowned_bytes(&self) -> u64 {
        self.unowned() as u64 * self.map.slab_bytes()
    }

    /// Returns the size of the namespace in bytes, without blocks that are still being filled with zeroes.
    pub fn pool_bytes(&self) -> u64 {
        self.blocks * BLOCK
    }

    pub(crate) fn blocks(&self) -> u64 {
        self.blocks
    }

    /// Returns whether a shard waits for a growth.
    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns whether a request of the pool is on its way to the device.
    pub(crate) fn is_busy(&self) -> bool {
        matches!(self.growth, Growth::Growing(_) | Growth::Zeroing { in_flight: true, .. })
    }

    /// The smallest growth, in blocks.
    fn least_step(&self) -> u64 {
        (GROWTH_STEP / BLOCK).max(self.map.slab_blocks)
    }

    fn next_step(&self, now: Now) -> u64 {
        let (last, began) = self.last_growth;
        let is_nearly_full = self.nearly_full_at.is_some_and(|at| now.monotonic.since(at) < NEARLY_FULL);
        let step = match now.monotonic.since(began) {
            _ if is_nearly_full => 0,
            pause if pause < GROWS_FAST => last * 2,
            pause if pause < GROWS_SLOWLY => last,
            _ => last / 2,
        };
        step.clamp(self.least_step(), (GROWTH_MAX / BLOCK).max(self.least_step()))
    }

    /// Returns how many slabs should be free beside the reserve.
    fn ahead(&self) -> usize {
        let half_a_growth = self.last_growth.0 * BLOCK / 2;
        (GROWTH_AHEAD.max(half_a_growth) / self.map.slab_bytes()).max(1) as usize
    }

    /// Returns whether fewer slabs are free than there should be.
    fn is_short(&self) -> bool {
        self.unowned() < self.reserved() + self.ahead()
    }

    fn reserved(&self) -> usize {
        self.map.reserved_slabs(self.blocks) as usize
    }

    fn slabs(&self) -> usize {
        (self.map.slabs_within(self.blocks) as usize).min(self.owners.len())
    }

    /// Gives a slab to the shard if more than `keep` are free.
    fn give(&mut self, shard: ShardId, keep: usize) -> Option<SlabId> {
        if self.unowned() <= keep {
            return None;
        }
        let slabs = self.slabs();
        let free = self.owners[..slabs].iter().position(Option::is_none)?;
        self.owners[free] = Some(shard);
        Some(SlabId(free as u32))
    }

    fn reply_slab(&mut self, shard: ShardId, slab: SlabId) {
        let reserve = self.unowned() < self.reserved();
        self.reply(SlabPoolReply::Slab { shard, slab, reserve });
    }

    fn reply(&mut self, reply: SlabPoolReply) {
        let (SlabPoolReply::Slab { shard, .. } | SlabPoolReply::Full { shard } | SlabPoolReply::NotNow { shard }) =
            reply;
        self.replies.push_back((CoreId(shard.0 % self.cores), reply));
    }

    fn can_grow(&self, now: Now) -> bool {
        let may_retry = match self.growth {
            Growth::Refused { at } => now.monotonic.since(at) >= GROWTH_RETRY,
            _ => true,
        };
        may_retry && self.may_grow()
    }

    fn may_grow(&self) -> bool {
        self.grows && self.blocks + self.map.slab_blocks <= self.map.blocks_max
    }

    fn wait_for_growth(&mut self, now: Now, shard: ShardId) {
        let growing = matches!(self.growth, Growth::Growing(_) | Growth::Zeroing { .. });
        if growing || self.can_grow(now) {
            self.waiting.push_back(shard);
        } else {
            self.reply(SlabPoolReply::Full { shard });
        }
    }

    fn serve_waiting(&mut self) {
        let keep = self.reserved();
        while let Some(shard) = self.waiting.front().copied() {
            let Some(slab) = self.give(shard, keep) else { return };
            self.waiting.pop_front();
            self.reply_slab(shard, slab);
        }
    }

    fn emit(&mut self, plan: &mut Plan, operation: Operation) {
        plan.push_back(DeviceRequest { token: GROWTH_TOKEN, class: Class::Background, deadline: None, operation });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::WallMillis;
    use nvme_format::region::FormatPlan;
    use nvme_plan::DeviceError;

    const NOW: Now = Now { monotonic: Monotonic(1), wall: WallMillis(0) };

    /// A pool of a namespace that may grow to `blocks_max`.
    fn pool(blocks: u64, blocks_max: u64) -> SlabPool {
        let plan = FormatPlan { blocks, blocks_max, cpus: 1, ring_bytes: 1 << 20 };
        let map = RegionMap::compute(plan).expect("large enough");
        let geometry = Geometry { grows: blocks_max > blocks, transfer_max: 256, ..Geometry::of_file(blocks) };
        SlabPool::new(map, &geometry, 1, &BTreeMap::new(), None)
    }

    fn ask(pool: &mut SlabPool, need: SlabNeed) -> Option<SlabPoolReply> {
        pool.on_request(NOW, SlabPoolRequest::Slab { shard: ShardId(0), need });
        pool.take_reply().map(|(_, reply)| reply)
    }

    #[test]
    fn the_reserve_is_for_internal_needs() {
        let mut pool = pool(1 << 13, 0);
        while let Some(SlabPoolReply::Slab { reserve, .. }) = ask(&mut pool, SlabNeed::Data) {
            assert!(!reserve);
        }
        let reserved = pool.unowned();
        assert!(reserved > 0 && reserved == pool.reserved());
        let Some(SlabPoolReply::Slab { slab, reserve: true, .. }) = ask(&mut pool, SlabNeed::Internal) else {
            panic!("a checkpoint may take the reserve")
        };
        assert_eq!(ask(&mut pool, SlabNeed::Data), Some(SlabPoolReply::Full { shard: ShardId(0) }));
        pool.on_request(NOW, SlabPoolRequest::Released { slab });
        assert_eq!(pool.unowned(), reserved);
    }

    #[test]
    fn growths_get_larger_while_they_follow_each_other_soon() {
        let mut pool = pool(1 << 17, 1 << 24);
        let (mut plan, mut now) = (Plan::new(), NOW);
        let mut grow = |pool: &mut SlabPool, pause, result| {
            now.monotonic = now.monotonic + pause;
            while pool.unowned() > 0 {
                ask(pool, SlabNeed::Internal);
            }
            pool.poll(now, &mut plan);
            let request = plan.pop_front().expect("no slab is free");
            let Operation::Grow { range } = request.operation else { panic!("{request:?}") };
            pool.on_completion(now, &Completion { token: request.token, operation: None, result });
            pool.poll(now, &mut plan);
            u64::from(range.count) * BLOCK / GROWTH_STEP
        };
        let soon = GROWS_FAST / 2;
        assert_eq!([soon; 6].map(|pause| grow(&mut pool, pause, Ok(()))), [1, 2, 4, 8, 16, 16]);
        assert_eq!([GROWS_FAST, GROWS_SLOWLY].map(|pause| grow(&mut pool, pause, Ok(()))), [16, 8]);
        // The file system is nearly full.
        let results = [Err(DeviceError::NoSpace), Ok(()), Ok(())];
        assert_eq!(results.map(|result| grow(&mut pool, soon, result)), [16, 1, 1]);
        assert_eq!([NEARLY_FULL, soon].map(|pause| grow(&mut pool, pause, Ok(()))), [1, 2]);
    }

    #[test]
    fn a_shard_without_a_free_slab_waits_for_a_growth() {
        for result in [Ok(()), Err(DeviceError::NoSpace)] {
            let mut pool = pool(1 << 13, 1 << 15);
            while ask(&mut pool, SlabNeed::Data).is_some() {}
            assert!(pool.has_waiting());
            let mut plan = Plan::new();
            pool.poll(NOW, &mut plan);
            let request = plan.pop_front().expect("the pool grows");
            assert!(matches!(request.operation, Operation::Grow { .. }) && SlabPool::owns(request.token));
            pool.on_completion(NOW, &Completion { token: request.token, operation: None, result });
            pool.poll(NOW, &mut plan);
            let reply = pool.take_reply().map(|(_, reply)| reply);
            match result {
                Ok(()) => assert!(matches!(reply, Some(SlabPoolReply::Slab { .. })), "{reply:?}"),
                Err(_) => assert_eq!(reply, Some(SlabPoolReply::Full { shard: ShardId(0) })),
            }
        }
    }

    #[test]
    fn a_growth_for_fast_appends_gets_no_zeroes() {
        for (steps, gets_zeroes) in [(1, true), (2, false)] {
            let (mut pool, mut plan) = (pool(1 << 17, 1 << 24), Plan::new());
            let range = BlockRange::new(Block(pool.blocks), steps * pool.least_step() as u32);
            (pool.rings_to_zero, pool.growth) = (Some(0), Growth::Growing(range));
            pool.on_completion(NOW, &Completion { token: GROWTH_TOKEN, operation: None, result: Ok(()) });
            pool.poll(NOW, &mut plan);
            assert_eq!((plan.len() == 1, pool.blocks < range.end().0), (gets_zeroes, gets_zeroes));
        }
    }
}
