//! Keeps whole blocks of extents in memory: the buffers from which they were written, and those that were read ahead
//! (nvme/CACHES.md#caches). A block is written once per tenancy, so nothing here gets out of date. Nothing is checked
//! either: a reader compares the checksum of its stretch, as after a read from the device.

use super::span_map::{Span, SpanKey, SpanMap};
use crate::lists::chunked_list::ChunkedList;
use arena::BufferRef;
use base::{BLOCK_SIZE, Monotonic, Tenancy};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// Blocks that were read ahead and that nobody has taken for so long may be dropped.
pub const AWAITED_TIME: Duration = Duration::from_secs(2);
/// What a span takes beside its blocks: its entries here, and the unused ends of its buffer.
const SPAN_OVERHEAD: usize = BLOCK_SIZE;
/// Spans that one call drops.
const EVICTIONS: usize = 32;

/// The bytes that a span counts for.
fn size_of_span(span: &Span) -> usize {
    span.bytes().len() + SPAN_OVERHEAD
}

/// Spans that may be dropped, oldest first.
#[derive(Default)]
struct DropOrder {
    keys: ChunkedList<SpanKey>,
    bytes: usize,
}

impl DropOrder {
    fn push(&mut self, key: SpanKey, size: usize) {
        self.keys.push_back(key);
        self.bytes += size;
    }

    /// Returns false if there is no span to drop.
    fn drop_oldest(&mut self, spans: &mut SpanMap) -> bool {
        let Some(key) = self.keys.get(0) else { return false };
        self.bytes -= size_of_span(&spans.remove(*key).expect("each span is in one order"));
        self.keys.drop_front(1);
        true
    }
}

/// What the owner of a store needs to know to size the block cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlockCacheUse {
    pub bytes: usize,
    pub capacity: usize,
    /// The bytes that were kept when they were written.
    pub written: usize,
    /// All bytes that were added in that way so far.
    pub written_total: u64,
    /// All bytes that were read ahead so far, because the cache lacked them.
    pub missed: u64,
    /// How often blocks were added or asked for so far.
    pub uses: u64,
}

#[derive(Default)]
pub struct BlockCache {
    spans: SpanMap,
    written: DropOrder,
    read: DropOrder,
    /// Spans that were read ahead, each with the time from which it is not awaited any more.
    expiries: VecDeque<(Monotonic, SpanKey)>,
    awaited_bytes: usize,
    /// The size of the cache before it has grown.
    base: usize,
    growth: usize,
    keeps_written: bool,
    written_total: u64,
    missed: u64,
    uses: u64,
}

impl BlockCache {
    pub fn new(base: usize, keeps_written: bool) -> BlockCache {
        BlockCache { base, keeps_written, ..BlockCache::default() }
    }

    pub fn bytes(&self) -> usize {
        self.written.bytes + self.read.bytes + self.awaited_bytes
    }

    fn capacity(&self) -> usize {
        self.base + self.growth
    }

    #[inline]
    pub fn usage(&self) -> BlockCacheUse {
        BlockCacheUse {
            bytes: self.bytes(),
            capacity: self.capacity(),
            written: self.written.bytes,
            written_total: self.written_total,
            missed: self.missed,
            uses: self.uses,
        }
    }

    pub fn has_grown(&self) -> bool {
        self.growth > 0
    }

    pub fn set_growth(&mut self, bytes: usize) {
        self.growth = bytes;
    }

    /// The bytes that were read ahead and wait for their readers.
    pub fn awaited_bytes(&self) -> usize {
        self.awaited_bytes
    }

    /// The rest of the cache keeps blocks that a reader needs once more, because its socket was full.
    pub fn awaited_max(&self) -> usize {
        self.base / 4 * 3
    }

    pub fn keeps_written(&self) -> bool {
        self.keeps_written
    }

    /// These bytes are being written to the blocks of an extent from `first` on.
    pub fn add_written(&mut self, tenancy: Tenancy, first: u32, bytes: BufferRef) {
        if let Some(size) = self.insert(tenancy, Span::written(first, bytes)) {
            self.written.push((tenancy, first), size);
            self.written_total += size as u64;
        }
    }

    pub fn add_read_ahead(&mut self, now: Monotonic, tenancy: Tenancy, first: u32, bytes: BufferRef) {
        if let Some(size) = self.insert(tenancy, Span::read_ahead(first, bytes)) {
            self.awaited_bytes += size;
            self.missed += size as u64;
            self.expiries.push_back((now + AWAITED_TIME, (tenancy, first)));
        }
    }

    /// Returns the size of the span, or `None` if the cache has some of its blocks already.
    fn insert(&mut self, tenancy: Tenancy, span: Span) -> Option<usize> {
        let size = size_of_span(&span);
        let is_new = self.spans.insert(tenancy, span);
        self.uses += u64::from(is_new);
        is_new.then_some(size)
    }

    /// The first run of these blocks that the cache lacks. It is empty if the cache has all.
    pub fn first_missing(&self, tenancy: Tenancy, numbers: Range<u32>) -> Range<u32> {
        self.spans.first_missing(tenancy, numbers)
    }

    /// Returns these blocks if the cache has all of them. Blocks of several spans are copied into a buffer from
    /// `allocate`.
    pub fn take(
        &mut self,
        tenancy: Tenancy,
        numbers: Range<u32>,
        allocate: impl FnOnce(usize) -> Option<arena::Buffer>,
    ) -> Option<BufferRef> {
        self.uses += 1;
        let span = self.spans.containing(tenancy, numbers.start)?;
        let skipped = (numbers.start - span.first()) as usize * BLOCK_SIZE;
        let len = numbers.len() * BLOCK_SIZE;
        if skipped + len <= span.bytes().len() {
            let blocks = span.bytes().slice(skipped..skipped + len);
            if skipped + len == span.bytes().len() && span.is_awaited() {
                self.stop_awaiting((tenancy, span.first()));
            }
            return Some(blocks);
        }
        // The reader has reached the end of this span, even if it has to get the other blocks from the device.
        self.stop_awaiting((tenancy, span.first()));
        if !self.first_missing(tenancy, numbers.clone()).is_empty() {
            return None;
        }
        let mut joined = allocate(len)?;
        let mut number = numbers.start;
        while number < numbers.end {
            let span = self.spans.containing(tenancy, number).expect("no block is missing");
            let end = span.end();
            let count = (end.min(numbers.end) - number) as usize * BLOCK_SIZE;
            let from = &span.bytes()[(number - span.first()) as usize * BLOCK_SIZE..][..count];
            joined[(number - numbers.start) as usize * BLOCK_SIZE..][..count].copy_from_slice(from);
            // The first span is not awaited any more.
            if number > numbers.start && end <= numbers.end {
                self.stop_awaiting((tenancy, span.first()));
            }
            number = end;
        }
        Some(joined.freeze())
    }

    fn stop_awaiting(&mut self, key: SpanKey) {
        if let Some(span) = self.spans.get_mut(key).filter(|span| span.is_awaited()) {
            span.stop_awaiting();
            self.awaited_bytes -= size_of_span(span);
            self.read.push(key, size_of_span(span));
        }
    }

    /// Drops some spans if the cache is too large.
    #[inline]
    pub fn poll(&mut self, now: Monotonic) {
        if !self.expiries.is_empty() || self.bytes() > self.capacity() {
            self.expire(now);
            self.evict_down_to(self.capacity());
        }
    }

    /// Drops some spans, whether they are awaited or not.
    pub fn shrink(&mut self) {
        self.expire(Monotonic(u64::MAX));
        self.evict_down_to(0);
    }

    fn expire(&mut self, now: Monotonic) {
        for _ in 0..EVICTIONS {
            let Some((_, key)) = self.expiries.pop_front_if(|(at, _)| *at <= now) else { return };
            self.stop_awaiting(key);
        }
    }

    /// The growth is for what was written last, so readers of a long backlog do not displace that.
    fn evict_down_to(&mut self, bytes_max: usize) {
        for _ in 0..EVICTIONS {
            if self.bytes() <= bytes_max {
                return;
            }
            let has_read_most = self.read.bytes + self.awaited_bytes > self.base && self.read.bytes > 0;
            let order = if has_read_most || self.written.bytes == 0 { &mut self.read } else { &mut self.written };
            if !order.drop_oldest(&mut self.spans) {
                return;
            }
        }
    }

    /// Whether `poll` can drop further spans at once.
    pub fn is_too_large(&self) -> bool {
        self.bytes() > self.capacity() && self.bytes() > self.awaited_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arena::Arena;
    use base::CoreId;

    const EXTENT: Tenancy = Tenancy(7);

    /// Each block is filled with its number.
    fn blocks(numbers: Range<u32>) -> BufferRef {
        BufferRef::from_vec(numbers.flat_map(|number| [number as u8; BLOCK_SIZE]).collect())
    }

    fn has(cache: &mut BlockCache, numbers: Range<u32>) -> bool {
        let arena = Arena::heap(CoreId(0), 1 << 20);
        let taken = cache.take(EXTENT, numbers.clone(), |len| arena.try_allocate(len));
        taken.inspect(|bytes| assert!(**bytes == *blocks(numbers))).is_some()
    }

    #[test]
    fn blocks_are_found_within_a_span_and_across_spans() {
        let mut cache = BlockCache::new(1 << 20, true);
        for numbers in [2..4, 4..5, 5..9, 12..14, 8..13] {
            cache.add_written(EXTENT, numbers.start, blocks(numbers));
        }
        cache.add_written(Tenancy(6), 9, blocks(9..12));
        assert_eq!([2..4, 6..8, 3..7, 2..9, 12..13].map(|numbers| has(&mut cache, numbers)), [true; 5]);
        assert_eq!([0..1, 1..3, 8..10, 8..13, 13..15].map(|numbers| has(&mut cache, numbers)), [false; 5]);
        assert_eq!([0..20, 2..20, 3..8].map(|numbers| cache.first_missing(EXTENT, numbers)), [0..2, 9..12, 8..8]);
    }

    #[test]
    fn a_span_stays_until_its_reader_has_come_to_its_end_or_its_time_is_over() {
        let mut cache = BlockCache::new(0, false);
        cache.add_read_ahead(Monotonic::ZERO, EXTENT, 0, blocks(0..4));
        cache.add_read_ahead(Monotonic::ZERO, EXTENT, 4, blocks(4..8));
        assert!(has(&mut cache, 0..3) && !cache.is_too_large());
        cache.poll(Monotonic(1));
        assert!(has(&mut cache, 2..5) && cache.is_too_large());
        cache.poll(Monotonic(2));
        assert!(!has(&mut cache, 0..1) && has(&mut cache, 4..5));
        cache.poll(Monotonic::ZERO + AWAITED_TIME);
        assert_eq!(cache.bytes(), 0);
        assert_eq!(cache.first_missing(EXTENT, 0..u32::MAX), 0..u32::MAX);
    }

    #[test]
    fn a_long_backlog_leaves_the_growth_to_the_newest_writes() {
        let mut cache = BlockCache::new(5 * (BLOCK_SIZE + SPAN_OVERHEAD), true);
        cache.set_growth(15 * (BLOCK_SIZE + SPAN_OVERHEAD));
        for number in 0..130 {
            if number < 30 {
                cache.add_written(EXTENT, number, blocks(number..number + 1));
            } else {
                cache.add_read_ahead(Monotonic::ZERO, EXTENT, number, blocks(number..number + 1));
                assert!(has(&mut cache, number..number + 1));
            }
            cache.poll(Monotonic::ZERO);
        }
        assert_eq!([0..30, 20..130].map(|numbers| cache.first_missing(EXTENT, numbers)), [0..15, 30..125]);
    }
}
