//! Reads blocks into the block cache before a consumer asks for them (nvme/CACHES.md#reading-ahead): the rest of its
//! response, and for a sequential reader what its next fetch will get. Nobody learns of a failure here. The reader's
//! own read then finds it.

use super::block_cache::{AWAITED_TIME, BlockCache};
use super::wanted_read::{LEFT_TO_APPENDS, numbers_of};
use crate::api::{LogPosition, LogSlot, Stretch};
use crate::device::device_requests::{BlockSpan, Purpose};
use crate::partition::layout::log_bytes::LogBytes;
use crate::resources::Resources;
use base::{BLOCK_SIZE, IdMap, Monotonic, Tenancy};
use nvme_plan::{Class, Completion, Operation};
use std::collections::VecDeque;
use std::ops::Range;

/// A sequential reader is so far ahead if it is alone, or by the length of its last response if that is more.
const DISTANCE: usize = 4 << 20;
/// Wishes of each kind, and readers whose place is known. Further ones get no read ahead.
const WISHES_MAX: usize = 256;
const READERS_MAX: usize = 4096;
/// Wishes that one call looks at.
const STEPS_MAX: usize = 64;
/// Each place of the queue allows so many blocks in flight. The next commit may have to wait for all of them.
const BLOCKS_A_PLACE: usize = 64;
/// A longer read takes less CPU time for each byte. Eight of these fill 15 places.
const LONG_READ_BLOCKS_MAX: usize = 120;

/// Returns the maximum length of a read, in blocks, on a core that is not committing. With a small cache, reads are
/// shorter, so that about `depth` of them fit into it.
pub fn long_read_blocks(depth: usize, cache: &BlockCache) -> u32 {
    (cache.awaited_max() / depth / BLOCK_SIZE).clamp(BLOCKS_A_PLACE, LONG_READ_BLOCKS_MAX) as u32
}

/// Blocks of an extent that somebody will probably read.
struct Wish {
    slot: LogSlot,
    tenancy: Tenancy,
    numbers: Range<u32>,
    expires: Monotonic,
}

/// The extents that hold these positions of a log, each with the range of its bytes.
fn extent_ranges(log: &LogBytes, positions: Range<u64>) -> impl Iterator<Item = (Tenancy, Range<u64>)> {
    let Range { start, end } = positions;
    log.extents_at(positions).filter(move |_| start < end).map(move |extent| {
        let bytes = start.saturating_sub(extent.position())..end.min(extent.end()) - extent.position();
        (extent.state().tenancy, bytes)
    })
}

/// The records of one partition in a response.
#[derive(Clone, Copy, Debug)]
pub struct ResponseBytes {
    pub from: LogPosition,
    pub len: usize,
    /// So many of the first bytes are being read already.
    pub ready: usize,
}

#[derive(Default)]
pub struct ReadAhead {
    /// For responses under way, in the order in which they are sent.
    named: VecDeque<Wish>,
    /// For the next fetches.
    guessed: VecDeque<Wish>,
    /// Where the responses of the last seconds have ended, and until when that counts.
    readers: IdMap<(LogSlot, LogPosition), Monotonic>,
    next_sweep: Monotonic,
    in_flight: Vec<BlockSpan>,
    in_flight_bytes: usize,
}

impl ReadAhead {
    /// A response has records that are not in the tail of their log.
    pub fn on_response(&mut self, now: Monotonic, slot: LogSlot, bytes: ResponseBytes, resources: &Resources) {
        let (part, from) = bytes.from.split();
        let Some(log) = resources.partitions.get(slot).and_then(|partition| partition.parts().bytes_at(part, from))
        else {
            return;
        };
        let expires = now + AWAITED_TIME;
        let is_sequential = self.note_reader(now, slot, bytes);
        let share = resources.read_cache.blocks().awaited_max() / 2 / self.readers.len().max(1);
        let end = from + bytes.len as u64;
        self.drop_guesses(log, from..end);
        let distance = if is_sequential { bytes.len.max(DISTANCE.min(share)) } else { 0 };
        let on_device = log.tail().first().map_or(log.end(), |piece| piece.position);
        let guessed = end..(end + distance as u64).min(on_device);
        for (wishes, positions) in [(&mut self.named, from + bytes.ready as u64..end), (&mut self.guessed, guessed)] {
            for (tenancy, bytes) in extent_ranges(log, positions) {
                let numbers = numbers_of(bytes);
                let start = resources.read_cache.blocks().first_missing(tenancy, numbers.clone()).start;
                if start < numbers.end && wishes.len() < WISHES_MAX {
                    wishes.push_back(Wish { slot, tenancy, numbers: start..numbers.end, expires });
                }
            }
        }
    }

    /// Removes the positions of a response from the guesses. Otherwise the store could read their blocks after the reader
    /// has passed them. Those blocks would take the room of useful guesses for `AWAITED_TIME`.
    fn drop_guesses(&mut self, log: &LogBytes, positions: Range<u64>) {
        for (tenancy, bytes) in extent_ranges(log, positions) {
            let numbers = numbers_of(bytes);
            self.guessed.retain_mut(|wish| {
                // A guess that begins before the response stays, because a reader further behind needs it.
                if wish.tenancy == tenancy && numbers.contains(&wish.numbers.start) {
                    wish.numbers.start = numbers.end;
                }
                !wish.numbers.is_empty()
            });
        }
    }

    /// Returns whether the response begins where a recent one has ended.
    fn note_reader(&mut self, now: Monotonic, slot: LogSlot, bytes: ResponseBytes) -> bool {
        let is_sequential = self.readers.remove(&(slot, bytes.from)).is_some_and(|expires| expires > now);
        if now >= self.next_sweep {
            self.next_sweep = now + AWAITED_TIME;
            self.readers.retain(|_, expires| *expires > now);
        }
        if self.readers.len() < READERS_MAX {
            self.readers.insert((slot, LogPosition(bytes.from.0 + bytes.len as u64)), now + AWAITED_TIME);
        }
        is_sequential
    }

    /// A reader has come before its blocks were read ahead, and reads this stretch itself.
    pub fn on_overtaken(&mut self, stretch: &Stretch) {
        let numbers = numbers_of(stretch.bytes());
        for wish in self.named.iter_mut().chain(&mut self.guessed) {
            if wish.tenancy == stretch.tenancy && wish.numbers.start < numbers.end && numbers.start < wish.numbers.end {
                // The next stretch may begin in the last block.
                wish.numbers.start = (stretch.bytes().end / BLOCK_SIZE as u64) as u32;
            }
        }
    }

    /// Whether a read in flight has blocks of this stretch.
    pub fn is_reading(&self, stretch: &Stretch) -> bool {
        self.first_in_flight(stretch.tenancy, &numbers_of(stretch.bytes())).is_some()
    }

    fn first_in_flight(&self, tenancy: Tenancy, numbers: &Range<u32>) -> Option<Range<u32>> {
        let of_extent = self.in_flight.iter().filter(|span| span.tenancy == tenancy).map(|span| span.numbers());
        of_extent.filter(|span| span.start < numbers.end && numbers.start < span.end).min_by_key(|span| span.start)
    }

    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    #[inline]
    pub fn has_wishes(&self) -> bool {
        !self.named.is_empty() || !self.guessed.is_empty()
    }

    /// Whether a queue of `depth` places takes another read.
    fn has_place(&self, depth: usize, limits: ReadLimits) -> bool {
        let blocks = self.in_flight_bytes / BLOCK_SIZE + limits.blocks as usize;
        self.in_flight.len() < depth && (self.in_flight.is_empty() || blocks <= depth * BLOCKS_A_PLACE)
    }

    /// Begins reads until a queue of `depth` places is full, or enough bytes wait for their readers.
    pub fn submit(&mut self, now: Monotonic, depth: usize, limits: ReadLimits, resources: &mut Resources) {
        for _ in 0..STEPS_MAX {
            let is_named = !self.named.is_empty();
            let Some(mut wish) = self.named.pop_front().or_else(|| self.guessed.pop_front()) else { return };
            if wish.expires <= now {
                continue;
            }
            // Guesses leave room for the responses of other readers.
            let cache = resources.read_cache.blocks();
            let bytes_max = if is_named { cache.awaited_max() } else { cache.awaited_max() / 2 };
            let has_room = self.has_place(depth, limits) && cache.awaited_bytes() + self.in_flight_bytes < bytes_max;
            let goes_on = has_room && self.advance(&mut wish, limits, resources);
            if !wish.numbers.is_empty() {
                let wishes = if is_named { &mut self.named } else { &mut self.guessed };
                wishes.push_front(wish);
            }
            if !goes_on {
                return;
            }
        }
    }

    /// Skips or reads the first blocks of a wish. Returns false if there is no memory for them.
    fn advance(&mut self, wish: &mut Wish, limits: ReadLimits, resources: &mut Resources) -> bool {
        let Resources { partitions, read_cache, memory, requests, .. } = resources;
        let extent = partitions.get(wish.slot).and_then(|partition| partition.parts().extent(wish.tenancy));
        let written = extent.map_or(0, |extent| (extent.written() / BLOCK_SIZE as u64) as u32);
        wish.numbers.end = wish.numbers.end.min(written);
        let Some(extent) = extent.filter(|_| !wish.numbers.is_empty()) else { return true };
        let mut missing = read_cache.blocks().first_missing(wish.tenancy, wish.numbers.clone());
        wish.numbers.start = missing.start;
        match self.first_in_flight(wish.tenancy, &missing) {
            Some(span) if span.start <= missing.start => wish.numbers.start = span.end,
            Some(span) => missing.end = span.start,
            None => {}
        }
        if missing.is_empty() || wish.numbers.start > missing.start {
            return true;
        }
        let count = (missing.len() as u32).min(limits.blocks).min(requests.transfer_max());
        let range = extent.state().blocks.range_at(missing.start, count);
        // A guess must not make the other caches shrink.
        let Some(into) = memory.allocate_spare(range.bytes() as usize, 2 * LEFT_TO_APPENDS) else { return false };
        let span = BlockSpan { tenancy: wish.tenancy, first: missing.start, count: range.count };
        requests.read(Class::Backlog, Some(limits.deadline), Purpose::ReadAhead(span), range, into);
        self.in_flight.push(span);
        self.in_flight_bytes += range.bytes() as usize;
        wish.numbers.start += range.count;
        true
    }

    pub fn on_read(&mut self, now: Monotonic, span: BlockSpan, completion: Completion, resources: &mut Resources) {
        self.in_flight.retain(|other| *other != span);
        self.in_flight_bytes -= span.count as usize * BLOCK_SIZE;
        match (completion.result, completion.operation) {
            (Ok(()), Some(Operation::Read { into, .. })) => {
                resources.read_cache.blocks_mut().add_read_ahead(now, span.tenancy, span.first, into.freeze());
            }
            // A drive may take seconds for each attempt at a bad block.
            _ => [&mut self.named, &mut self.guessed]
                .into_iter()
                .for_each(|wishes| wishes.retain(|wish| wish.tenancy != span.tenancy)),
        }
    }
}

/// The limits of one read.
#[derive(Clone, Copy, Debug)]
pub struct ReadLimits {
    pub blocks: u32,
    pub deadline: Monotonic,
}
