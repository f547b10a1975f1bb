//! Fills a ring with zeroes before its first use (nvme/README.md rule 13). No commit goes into a part that was never
//! written. A mark in the last block tells later openings that the whole ring was written.
//!
//! The opening fills the front of each new ring, for at most `FIRST_TIME`. `RingZeroes` fills the rest while no client
//! appends anything, or where commits come close to it.
//!
//! On ext4, a commit into allocated blocks that were never written takes about six times as long as one into written
//! blocks. Zeroes beside the commits halve their rate, in small writes as in large ones. So they wait for idle time.

use crate::api::SlabPoolRequest;
use crate::device::device_requests::Purpose;
use crate::device::io_batch::IoBatch;
use crate::journal::Journal;
use crate::resources::Resources;
use base::{BLOCK_SIZE, Block, Monotonic, Now};
use nvme_format::zeroes::is_zeroes;
use nvme_plan::{Class, Promise};
use std::time::Duration;

/// Blocks that are filled at once. With one such write every 21 ms, the device gets 50 MB/s. All rings that are not yet
/// written, and the growth of the file, share this rate. The share of a ring stays the same until the ring is written.
pub const ZERO_BLOCKS: u64 = 256;
const ZERO_INTERVAL: Duration = Duration::from_millis(21);
/// If fewer written blocks are left for the commits, the next zeroes do not wait. In a small ring, a quarter of the
/// ring.
const LEFT_BLOCKS: u64 = 2048;
/// Otherwise, zeroes are written when there was no commit for so long.
const IDLE_TIME: Duration = Duration::from_millis(100);
/// How long the first opening of a namespace fills its rings. A ring of 64 MiB takes 0.2 s on a disk with 350 MB/s.
const FIRST_TIME: Duration = Duration::from_secs(1);
/// The same for later openings. They come after a crash in the first minutes, and clients are waiting.
const LATER_TIME: Duration = Duration::from_millis(250);
/// Blocks that an opening fills before it looks at the time. All rings share them.
const OPENING_STEP: u64 = 4096;
/// Contents of the last block. If a commit came that far, its bytes tell the same.
const MARK: &[u8] = b"every block of this ring was written once";

/// Returns the time between two writes of zeroes if this many writers share the rate.
pub fn pace(writers: u16) -> Duration {
    ZERO_INTERVAL * u32::from(writers.max(1))
}

/// Returns whether the whole ring with this last block was written.
pub fn was_written(last_block: &[u8]) -> bool {
    !is_zeroes(last_block)
}

/// Makes the last block of a ring that was written and has no commit there.
pub fn mark(block: &mut [u8]) {
    block.fill(0);
    block[..MARK.len()].copy_from_slice(MARK);
}

/// A ring that has to be filled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewRing {
    /// Blocks that were written already.
    written: u64,
    /// Time between two writes of zeroes.
    interval: Duration,
}

impl NewRing {
    /// Nothing was written yet.
    pub fn new(interval: Duration) -> NewRing {
        NewRing { written: 0, interval }
    }

    /// The opening has filled this many blocks at the front.
    pub fn after_opening(self, written: u64) -> NewRing {
        NewRing { written, ..self }
    }
}

/// Fills the front of all new rings during an opening, when nothing refers to their contents any more.
pub struct FirstZeroes {
    rings: Vec<Block>,
    ring_blocks: u64,
    written: u64,
    until: Monotonic,
}

impl FirstZeroes {
    /// `is_first`: nothing was ever stored in the namespace.
    pub fn new(now: Now, rings: Vec<Block>, ring_blocks: u64, is_first: bool) -> FirstZeroes {
        let until = now.monotonic + if is_first { FIRST_TIME } else { LATER_TIME };
        FirstZeroes { rings, ring_blocks, written: 0, until }
    }

    /// Adds the next writes. Returns false at the end.
    pub fn write_next(&mut self, now: Now, io: &mut IoBatch) -> bool {
        if self.written == self.ring_blocks || self.rings.is_empty() || now.monotonic >= self.until {
            return false;
        }
        let step = (OPENING_STEP / self.rings.len() as u64).clamp(1, self.ring_blocks.div_ceil(4));
        let count = step.min(self.ring_blocks - self.written);
        let is_last = self.written + count == self.ring_blocks;
        for ring in &self.rings {
            let start = Block(ring.0 + self.written);
            io.zero(start, count - u64::from(is_last));
            if is_last {
                let mut block = vec![0; BLOCK_SIZE];
                mark(&mut block);
                io.write(Block(ring.0 + self.ring_blocks - 1), block);
            }
        }
        // Otherwise the first commit would have to wait until all this is on the medium.
        io.flush();
        self.written += count;
        true
    }

    /// Number of blocks at the front of each ring that are written.
    pub fn written(&self) -> u64 {
        self.written
    }
}

/// Fills the rest of a core's ring while the node runs.
pub struct RingZeroes {
    /// `None` if every block of the ring was written.
    ring: Option<NewRing>,
    /// The next write does not come earlier.
    due: Monotonic,
}

impl RingZeroes {
    /// `None` is for a ring that needs no zeroes.
    pub fn new(ring: Option<NewRing>, journal: &mut Journal) -> RingZeroes {
        journal.ring_mut().keep_below(ring.map(|ring| ring.written));
        RingZeroes { ring, due: Monotonic::ZERO }
    }

    pub fn poll(&mut self, now: Now, is_stopping: bool, resources: &mut Resources) {
        let is_due = self.next_deadline(is_stopping, &resources.journal).is_some_and(|due| due <= now.monotonic);
        let Some(ring) = self.ring.as_mut().filter(|_| is_due) else { return };
        let Resources { journal, memory, requests, .. } = resources;
        let left = journal.ring_use().1 - ring.written;
        let count = if left > 1 {
            let count = ZERO_BLOCKS.min(u64::from(requests.transfer_max())).min(left - 1);
            let range = journal.ring_mut().begin_zeroing(ring.written, count);
            requests.write_zeroes(now, Class::Background, range, Purpose::RingZeroes);
            count
        } else if left == 1 {
            let Some(mut block) = memory.allocate(BLOCK_SIZE) else { return };
            mark(&mut block);
            let start = journal.ring_mut().begin_zeroing(ring.written, 1).start;
            let (class, promise) = (Class::Background, Promise::Accepted);
            requests.write(now, class, start, &block.freeze(), promise, |_| Purpose::RingZeroes);
            1
        } else {
            return self.complete(resources);
        };
        ring.written += count;
        self.due = now.monotonic + ring.interval;
    }

    pub fn on_written(&mut self, resources: &mut Resources) {
        resources.journal.ring_mut().end_zeroing();
        resources.journal.ring_mut().keep_below(self.ring.map(|ring| ring.written));
        // A commit may have waited, and appends for its end.
        resources.backpressure.on_freed();
        if self.ring.is_some_and(|ring| ring.written == resources.journal.ring_use().1) {
            self.complete(resources);
        }
    }

    fn complete(&mut self, resources: &mut Resources) {
        self.ring = None;
        resources.journal.ring_mut().keep_below(None);
        resources.space.send(SlabPoolRequest::RingWritten);
    }

    /// When the next zeroes are due.
    #[inline]
    pub fn next_deadline(&self, is_stopping: bool, journal: &Journal) -> Option<Monotonic> {
        let ring = self.ring.as_ref().filter(|_| !journal.ring().is_zeroing())?;
        let blocks = journal.ring_use().1;
        if ring.written == blocks || ring.written < journal.mark().position + LEFT_BLOCKS.min(blocks / 4) {
            return Some(Monotonic::ZERO);
        }
        let idle_from = journal.commits().last_activity() + IDLE_TIME;
        (journal.is_idle() && !is_stopping).then(|| self.due.max(idle_from))
    }
}
