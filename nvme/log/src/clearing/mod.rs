//! Overwrites deleted records with zeroes, in the background (nvme/SPACE.md#clearing).
//!
//! The clearing has one piece in flight. It reads the piece, and writes zeroes to those blocks that are not empty and still
//! not needed. They come from the core's uncleared blocks, from its ring, or from the slab pool, which lends its own to core 0.

pub mod extents;
mod renewal;

use crate::api::{SlabPoolReply, SlabPoolRequest};
use crate::checkpoint::checkpointer::Checkpointer;
use crate::config::{ClearingOptions, StoreOptions};
use crate::device::device_requests::{Purpose, READ_BLOCKS};
use crate::journal::ring_zeroes::mark;
use crate::read::wanted_read::LEFT_TO_APPENDS;
use crate::resources::Resources;
use crate::space::free_blocks::numbers;
use crate::space::uncleared::{Pace, UnclearedBlocks};
use arena::Buffer;
use base::{BLOCK_SIZE, Block, BlockRange, Monotonic, Now};
use nvme_format::BlockMap;
use nvme_format::zeroes::is_zeroes;
use nvme_plan::{Class, Completion, DeviceError, Operation};
use renewal::Renewal;
use std::time::Duration;

/// The core counts as busy for this long after a commit.
const BUSY_FOR: Duration = Duration::from_millis(500);
/// A read waits at most so long for a flush of the page cache, and looks at it after each `RETRY`.
const PATIENCE: Duration = Duration::from_millis(20);
const RETRY: Duration = Duration::from_millis(2);
/// Pause after a read that found no memory, or that the device has not answered in time.
const PAUSE: Duration = Duration::from_secs(1);
/// The zeroes are flushed when no further piece has followed for so long.
const FLUSH_DELAY: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Lent,
    Ring,
    Core,
}

enum Transfer {
    None,
    Read { source: Source, range: BlockRange, began: Monotonic },
    Writes { left: u32 },
    Flush,
}

pub struct Clearing {
    /// `None` if the store clears nothing.
    options: Option<ClearingOptions>,
    read_deadline: Duration,
    cores: u16,
    renewal: Renewal,
    /// The blocks of the ring that the present pass has not looked at.
    ring: UnclearedBlocks,
    /// What is left of the blocks that the slab pool has lent.
    lent: Option<BlockRange>,
    transfer: Transfer,
    /// The source that comes first next time, so that both get their turns.
    first: Source,
    paused_until: Monotonic,
    yields_since: Option<Monotonic>,
    /// `None` if all zeroes are flushed.
    flushes_at: Option<Monotonic>,
}

impl Clearing {
    pub fn new(cores: u16, options: &StoreOptions) -> Clearing {
        Clearing {
            options: options.clearing,
            read_deadline: options.read_deadline,
            cores,
            renewal: Renewal::new(options.lease_time),
            ring: UnclearedBlocks::default(),
            lent: None,
            transfer: Transfer::None,
            first: Source::Ring,
            paused_until: Monotonic::ZERO,
            yields_since: None,
            flushes_at: None,
        }
    }

    #[inline]
    pub fn poll(&mut self, now: Now, is_stopping: bool, checkpointer: &mut Checkpointer, resources: &mut Resources) {
        if resources.requests.next_clearing().is_some_and(|at| at <= now.monotonic) {
            self.work(now, is_stopping, checkpointer, resources);
        }
    }

    #[cold]
    fn work(&mut self, now: Now, is_stopping: bool, checkpointer: &mut Checkpointer, resources: &mut Resources) {
        let may_work = !is_stopping && matches!(self.transfer, Transfer::None);
        let Some(ClearingOptions { delay, .. }) = self.options.filter(|_| may_work) else {
            return resources.requests.clearing_work().wake_at(None);
        };
        let is_busy = is_busy(now, resources);
        if self.lent.take_if(|lent| lent.count == 0).is_some() {
            resources.space.send(SlabPoolRequest::Cleared { is_busy });
        }
        if self.ring.is_empty() && self.renewal.poll(now.monotonic, delay, is_busy, checkpointer, resources) {
            self.ring.add(resources.journal.ring().numbers());
        }
        self.renewal.release_cut_extents(now.monotonic, resources);
        let renews_at = self.ring.is_empty().then(|| self.renewal.next_deadline(resources)).flatten();
        let next_at = self.begin_transfer(now, delay, resources);
        let wakes_at = Monotonic::earliest([renews_at, self.renewal.next_release(), next_at]);
        resources.requests.clearing_work().wake_at(wakes_at);
    }

    /// Begins a read, or the flush after the last piece. Otherwise returns when to try again.
    fn begin_transfer(&mut self, now: Now, delay: Duration, resources: &mut Resources) -> Option<Monotonic> {
        if now.monotonic < self.paused_until {
            return Some(self.paused_until);
        }
        let Some((source, range)) = self.next_piece(now.monotonic, delay, resources) else {
            let own = resources.requests.clearing_work().blocks().next_deadline();
            let next_at = Monotonic::earliest([own, self.ring.next_deadline()]);
            return self.flush_before(now, next_at, resources);
        };
        // A write to the page cache waits for a read in flight, and that read may wait for a flush.
        if resources.page_cache.is_flushing()
            && now.monotonic.since(*self.yields_since.get_or_insert(now.monotonic)) < PATIENCE
        {
            return Some(now.monotonic + RETRY);
        }
        self.yields_since = None;
        let Some(into) = resources.memory.allocate_spare(range.bytes() as usize, LEFT_TO_APPENDS) else {
            self.paused_until = now.monotonic + PAUSE;
            return Some(self.paused_until);
        };
        let deadline = Some(now.monotonic + self.read_deadline);
        resources.requests.read(Class::Background, deadline, Purpose::ClearingRead, range, into);
        self.transfer = Transfer::Read { source, range, began: now.monotonic };
        self.first = if source == Source::Ring { Source::Core } else { Source::Ring };
        None
    }

    /// Flushes the zeroes when they are due. Returns when to go on.
    fn flush_before(&mut self, now: Now, next_at: Option<Monotonic>, resources: &mut Resources) -> Option<Monotonic> {
        let Some(due) = self.flushes_at else { return next_at };
        if now.monotonic < due {
            return Monotonic::earliest([next_at, Some(due)]);
        }
        self.flushes_at = None;
        self.transfer = Transfer::Flush;
        resources.requests.flush(now, Class::Background, Purpose::Clearing);
        None
    }

    fn next_piece(
        &mut self,
        now: Monotonic,
        delay: Duration,
        resources: &mut Resources,
    ) -> Option<(Source, BlockRange)> {
        let most = READ_BLOCKS.min(resources.requests.transfer_max());
        let lent = self.lent.map(|lent| (Source::Lent, BlockRange::new(lent.start, lent.count.min(most))));
        let ring = self.ring.next_piece(now, Duration::ZERO, most).map(|range| (Source::Ring, range));
        let own =
            resources.requests.clearing_work().blocks().next_piece(now, delay, most).map(|range| (Source::Core, range));
        lent.or(if self.first == Source::Ring { ring.or(own) } else { own.or(ring) })
    }

    /// A block that cannot be read may hold anything, so it gets zeroes too.
    pub fn on_read(&mut self, now: Now, completion: Completion, resources: &mut Resources) {
        let Transfer::Read { source, range, began } = std::mem::replace(&mut self.transfer, Transfer::None) else {
            unreachable!("the clearing has one request in flight");
        };
        resources.requests.clearing_work().wake_at(Some(now.monotonic));
        let has_ended = resources.journal.has_ended() || completion.result == Err(DeviceError::Gone);
        let Some(Operation::Read { mut into, .. }) = completion.operation.filter(|_| !has_ended) else {
            self.paused_until = now.monotonic + PAUSE;
            return;
        };
        if completion.result.is_err() {
            into.fill(u8::MAX);
        }
        let written = blank(source, range, &mut into, resources);
        let pace = Pace::new(self.options.unwrap_or_default(), is_busy(now, resources), self.cores);
        match source {
            Source::Lent => {
                self.lent = self.lent.map(|lent| BlockRange { start: range.end(), count: lent.count - range.count })
            }
            Source::Ring => self.ring.on_cleared(range, began, pace),
            Source::Core => resources.requests.clearing_work().blocks().on_cleared(range, began, pace),
        }
        if written.count() > 0 {
            let promise = resources.page_cache.promise(written.bytes() as usize);
            let left = resources.requests.clear(now, range, &into.freeze(), &written, promise);
            self.transfer = Transfer::Writes { left };
        }
        // The zeroes that a read finds after a trim may be only in the drive's cache, too.
        self.flushes_at = Some(now.monotonic + FLUSH_DELAY);
    }

    /// A write or the flush has succeeded.
    pub fn on_written(&mut self, now: Now, resources: &mut Resources) {
        if let Transfer::Writes { left: left @ 2.. } = &mut self.transfer {
            *left -= 1;
            return;
        }
        self.transfer = Transfer::None;
        resources.requests.end_clearing();
        resources.requests.clearing_work().wake_at(Some(now.monotonic));
    }

    /// Takes what a reply of the slab pool has to be cleared.
    pub fn on_slab_reply(&mut self, now: Now, reply: &SlabPoolReply, resources: &mut Resources) {
        let work = resources.requests.clearing_work();
        match reply {
            SlabPoolReply::Blocks { uncleared, .. } => uncleared.iter().for_each(|blocks| work.add(blocks.clone())),
            SlabPoolReply::Clear(blocks) => {
                assert!(self.lent.replace(*blocks).is_none(), "the slab pool lends one range at a time");
                work.wake_at(Some(now.monotonic));
            }
            SlabPoolReply::Level(_) => {}
        }
    }
}

fn is_busy(now: Now, resources: &Resources) -> bool {
    resources.requests.is_drive_busy(now) || now.monotonic < resources.journal.commits().last_activity() + BUSY_FOR
}

/// Replaces what was read of a piece by what its blocks are to hold. Returns the blocks that have to be written.
fn blank(source: Source, piece: BlockRange, bytes: &mut Buffer, resources: &mut Resources) -> BlockMap {
    let ring = resources.journal.ring();
    let own = resources.requests.clearing_work().blocks();
    let mut written = BlockMap::default();
    for (block, contents) in numbers(piece).zip(bytes.as_chunks_mut::<BLOCK_SIZE>().0) {
        // The block may have been written while the read was in flight.
        let is_unneeded = match source {
            Source::Lent => true,
            Source::Ring => !ring.is_needed(Block(block)),
            Source::Core => own.is_in_batch(block),
        };
        if !is_unneeded || is_zeroes(contents) {
            continue;
        }
        let mut blank = [0; BLOCK_SIZE];
        if block + 1 == ring.numbers().end {
            mark(&mut blank);
        }
        if *contents != blank {
            *contents = blank;
            written.push(BlockRange::new(Block(block), 1));
        }
    }
    written
}
