//! Grows a namespace that is a file, ahead of need, and fills the new space with zeroes (nvme/README.md rule 13).

use crate::journal::ring_zeroes::{ZERO_BLOCKS, pace};
use base::{Block, BlockRange, Monotonic};
use nvme_format::region::{GROWTH_STEP, RegionMap};
use nvme_plan::{Class, Completion, DeviceRequest, Geometry, Operation, Plan, Token};
use std::time::Duration;

const BLOCK: u64 = base::BLOCK_SIZE as u64;
/// A file grows when less than this, or less than half of its last growth, is free. So a core that needs a slab finds
/// one that is filled with zeroes already.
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
pub const GROWTH_TOKEN: Token = Token(u64::MAX);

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

pub struct FileGrowth {
    /// Size of the namespace, without blocks that are still being filled with zeroes.
    blocks: u64,
    blocks_max: u64,
    /// The size for which the file system had room when it was last asked.
    blocks_reachable: u64,
    slab_blocks: u64,
    transfer_max: u64,
    /// Number of rings that are still being filled with zeroes. They share the write rate with a growth. `None` if
    /// no growth is filled with zeroes.
    rings_to_zero: Option<u16>,
    growth: Growth,
    /// Blocks of the last growth, and when it began.
    last_step: u64,
    last_began: Monotonic,
    /// When the file system last refused a growth that could have been smaller.
    nearly_full_at: Option<Monotonic>,
    /// The file system had no space for the smallest growth, and none has succeeded since.
    is_refused: bool,
}

impl FileGrowth {
    /// `rings_to_zero` is `None` if no growth is filled with zeroes.
    pub fn new(map: RegionMap, geometry: &Geometry, rings_to_zero: Option<u16>) -> FileGrowth {
        FileGrowth {
            blocks: geometry.blocks,
            blocks_max: if geometry.grows { map.blocks_max.max(geometry.blocks) } else { geometry.blocks },
            blocks_reachable: u64::MAX,
            slab_blocks: map.slab_blocks,
            transfer_max: u64::from(geometry.transfer_max),
            rings_to_zero,
            growth: Growth::Idle,
            last_step: 0,
            last_began: Monotonic::ZERO,
            nearly_full_at: None,
            is_refused: false,
        }
    }

    pub fn blocks(&self) -> u64 {
        self.blocks
    }

    /// The blocks that the file can still get, as far as is known.
    pub fn blocks_to_come(&self) -> u64 {
        if self.is_refused { 0 } else { self.blocks_max.min(self.blocks_reachable).saturating_sub(self.blocks) }
    }

    /// The file system has room for so many further blocks. Only whole growths count.
    pub fn set_room(&mut self, room: u64) {
        let allocated = match self.growth {
            // It is not known whether the room includes this growth.
            Growth::Growing(_) => return,
            Growth::Zeroing { until, .. } => until,
            Growth::Idle | Growth::Refused { .. } => self.blocks,
        };
        let is_enough = allocated + room >= self.blocks_max;
        self.blocks_reachable = allocated + if is_enough { room } else { room - room % self.least_step() };
    }

    pub fn on_ring_written(&mut self) {
        self.rings_to_zero = self.rings_to_zero.map(|rings| rings.saturating_sub(1));
    }

    /// Returns whether so many blocks may come without a long wait.
    pub fn may_bring(&self, now: Monotonic, blocks: u64) -> bool {
        let may_retry = match self.growth {
            Growth::Refused { at } => now.since(at) >= GROWTH_RETRY,
            _ => true,
        };
        may_retry && blocks <= self.blocks_max - self.blocks
    }

    /// Sends the next request. The pool has `free` blocks. `is_awaited`: a core waits for more.
    pub fn poll(&mut self, now: Monotonic, free: u64, is_awaited: bool, plan: &mut Plan) {
        match self.growth {
            Growth::Idle | Growth::Refused { .. } => {
                if (is_awaited || free < self.blocks_ahead()) && self.may_bring(now, 1) {
                    self.last_step = self.next_step(now).min(self.blocks_max - self.blocks);
                    self.last_began = now;
                    let range = BlockRange::new(Block(self.blocks), self.last_step as u32);
                    self.growth = Growth::Growing(range);
                    emit(plan, Operation::Grow { range });
                }
            }
            Growth::Zeroing { done, until, in_flight: false, next } => {
                if done >= until || is_awaited {
                    // A core that waits gets the blocks without zeroes. Slower writes are better than none.
                    self.blocks = until;
                    self.growth = Growth::Idle;
                } else if now >= next {
                    let count = ZERO_BLOCKS.min(self.transfer_max).min(until - done);
                    let range = BlockRange::new(Block(done), count as u32);
                    let next = now + pace(1 + self.rings_to_zero.unwrap_or(0));
                    self.growth = Growth::Zeroing { done: done + count, until, in_flight: true, next };
                    emit(plan, Operation::WriteZeroes { range });
                }
            }
            Growth::Growing(_) | Growth::Zeroing { .. } => {}
        }
    }

    pub fn on_completion(&mut self, now: Monotonic, completion: &Completion) {
        match (self.growth, completion.result) {
            (Growth::Growing(range), Ok(())) => {
                let (done, until) = (range.start.0, range.end().0);
                // A larger growth means that zeroing cannot keep up. It would only take bandwidth from the appends.
                let zeroes = self.rings_to_zero.is_some() && u64::from(range.count) <= self.least_step();
                let done = if zeroes { done } else { until };
                self.growth = Growth::Zeroing { done, until, in_flight: false, next: now };
                self.blocks_reachable = self.blocks_reachable.max(until);
                self.is_refused = false;
            }
            (Growth::Growing(range), Err(_)) if u64::from(range.count) > self.least_step() => {
                self.growth = Growth::Idle;
                self.nearly_full_at = Some(now);
            }
            (Growth::Growing(_), Err(_)) => {
                self.growth = Growth::Refused { at: now };
                self.is_refused = true;
            }
            (Growth::Zeroing { done, until, next, .. }, result) => {
                // Zeroes only make later writes faster. If writing them fails, the blocks are used without them.
                let done = if result.is_ok() { done } else { until };
                self.growth = Growth::Zeroing { done, until, in_flight: false, next };
                self.blocks = self.blocks.max(done);
            }
            (Growth::Idle | Growth::Refused { .. }, _) => {}
        }
    }

    pub fn next_deadline(&self, is_awaited: bool) -> Option<Monotonic> {
        match self.growth {
            Growth::Zeroing { in_flight: false, next, .. } => Some(if is_awaited { Monotonic::ZERO } else { next }),
            // After a refusal, a smaller growth follows at once.
            Growth::Idle if is_awaited => Some(Monotonic::ZERO),
            _ => None,
        }
    }

    /// Returns whether a request is on its way to the device.
    pub fn is_busy(&self) -> bool {
        matches!(self.growth, Growth::Growing(_) | Growth::Zeroing { in_flight: true, .. })
    }

    /// The smallest growth, in blocks.
    fn least_step(&self) -> u64 {
        (GROWTH_STEP / BLOCK).max(self.slab_blocks)
    }

    fn next_step(&self, now: Monotonic) -> u64 {
        let is_nearly_full = self.nearly_full_at.is_some_and(|at| now.since(at) < NEARLY_FULL);
        let step = match now.since(self.last_began) {
            _ if is_nearly_full => 0,
            pause if pause < GROWS_FAST => self.last_step * 2,
            pause if pause < GROWS_SLOWLY => self.last_step,
            _ => self.last_step / 2,
        };
        step.clamp(self.least_step(), (GROWTH_MAX / BLOCK).max(self.least_step()))
    }

    /// Returns how many blocks should be free.
    fn blocks_ahead(&self) -> u64 {
        (GROWTH_AHEAD / BLOCK).max(self.last_step / 2) + self.slab_blocks
    }
}

fn emit(plan: &mut Plan, operation: Operation) {
    plan.push_back(DeviceRequest { token: GROWTH_TOKEN, class: Class::Background, deadline: None, operation });
}

#[cfg(test)]
mod tests {
    use super::*;
    use nvme_format::region::FormatPlan;
    use nvme_plan::DeviceError;

    struct GrowingFile {
        growth: FileGrowth,
        now: Monotonic,
    }

    impl GrowingFile {
        fn new(rings_to_zero: Option<u16>) -> GrowingFile {
            let blocks = 1 << 17;
            let plan =
                FormatPlan { blocks, blocks_max: 1 << 24, cpus: 1, ring_bytes: 1 << 20, slab_bytes: Some(4 << 20) };
            let map = RegionMap::compute(plan).expect("large enough");
            let geometry = Geometry { grows: true, transfer_max: 256, ..Geometry::of_file(blocks) };
            GrowingFile { growth: FileGrowth::new(map, &geometry, rings_to_zero), now: Monotonic::ZERO }
        }

        fn poll(&mut self, free: u64) -> Option<Operation> {
            let mut plan = Plan::new();
            self.growth.poll(self.now, free, false, &mut plan);
            plan.pop_front().map(|request| request.operation)
        }

        /// Returns the size of the growth after a pause, in `GROWTH_STEP`.
        fn begin(&mut self, pause: Duration, result: Result<(), DeviceError>) -> u64 {
            self.now = self.now + pause;
            let Some(Operation::Grow { range }) = self.poll(0) else { panic!("no block is free") };
            self.growth.on_completion(self.now, &Completion { token: GROWTH_TOKEN, operation: None, result });
            range.bytes() / GROWTH_STEP
        }

        fn grow(&mut self, pause: Duration, result: Result<(), DeviceError>) -> u64 {
            let steps = self.begin(pause, result);
            assert!(self.poll(u64::MAX).is_none());
            steps
        }
    }

    const SOON: Duration = Duration::from_secs(2);

    #[test]
    fn growths_get_larger_while_they_follow_each_other_soon() {
        let mut file = GrowingFile::new(None);
        assert_eq!([SOON; 6].map(|pause| file.grow(pause, Ok(()))), [1, 2, 4, 8, 16, 16]);
        assert_eq!([GROWS_FAST, GROWS_SLOWLY].map(|pause| file.grow(pause, Ok(()))), [16, 8]);
        // The file system is nearly full.
        let results = [Err(DeviceError::NoSpace), Ok(()), Ok(())];
        assert_eq!(results.map(|result| file.grow(SOON, result)), [16, 1, 1]);
        assert_eq!([NEARLY_FULL, SOON].map(|pause| file.grow(pause, Ok(()))), [1, 2]);
    }

    #[test]
    fn nobody_waits_for_a_file_whose_smallest_growth_was_refused() {
        let mut file = GrowingFile::new(None);
        file.grow(SOON, Err(DeviceError::NoSpace));
        assert!(!file.growth.may_bring(file.now, 1));
        assert_eq!(file.growth.blocks_to_come(), 0);
        file.grow(GROWTH_RETRY, Ok(()));
        assert!(file.growth.blocks_to_come() > 0);
    }

    #[test]
    fn the_room_in_the_file_system_limits_the_blocks_to_come() {
        const STEP: u64 = GROWTH_STEP / BLOCK;
        let mut file = GrowingFile::new(None);
        let all = file.growth.blocks_to_come();
        file.growth.set_room(3 * STEP - 1);
        assert_eq!(file.growth.blocks_to_come(), 2 * STEP);
        file.grow(SOON, Ok(()));
        assert_eq!(file.growth.blocks_to_come(), STEP);
        file.growth.set_room(all);
        assert_eq!(file.growth.blocks_to_come(), all - STEP);
    }

    #[test]
    fn a_growth_for_fast_appends_gets_no_zeroes() {
        for (last_step, gets_zeroes) in [(0, true), (GROWTH_STEP / BLOCK, false)] {
            let mut file = GrowingFile::new(Some(0));
            file.growth.last_step = last_step;
            let before = file.growth.blocks();
            file.begin(SOON, Ok(()));
            assert_eq!(matches!(file.poll(u64::MAX), Some(Operation::WriteZeroes { .. })), gets_zeroes);
            assert_eq!(file.growth.blocks() == before, gets_zeroes);
        }
    }
}
