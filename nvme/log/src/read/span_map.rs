//! Finds the spans of the block cache by their extent and block. A *span* is a buffer with consecutive blocks.
//!
//! Spans mostly join at the end of an extent's list and leave at its front. Neither takes a search through that list.
//! Other changes move a part of the list. The size of an extent limits that work, however large the cache is.

use arena::BufferRef;
use base::{BLOCK_SIZE, SortedMap, Tenancy};
use std::collections::VecDeque;
use std::ops::Range;

/// The tenancy of a span's extent, and the number of its first block there.
pub type SpanKey = (Tenancy, u32);

pub struct Span {
    first: u32,
    bytes: BufferRef,
    /// It was read ahead, and its reader has not come to its end yet.
    is_awaited: bool,
}

impl Span {
    /// `first` is the number of the first block in the extent.
    pub fn written(first: u32, bytes: BufferRef) -> Span {
        Span { first, bytes, is_awaited: false }
    }

    pub fn read_ahead(first: u32, bytes: BufferRef) -> Span {
        Span { first, bytes, is_awaited: true }
    }

    pub fn first(&self) -> u32 {
        self.first
    }

    pub fn bytes(&self) -> &BufferRef {
        &self.bytes
    }

    pub fn is_awaited(&self) -> bool {
        self.is_awaited
    }

    pub fn stop_awaiting(&mut self) {
        self.is_awaited = false;
    }

    /// The number of the block after the last one.
    pub fn end(&self) -> u32 {
        self.first + (self.bytes.len() / BLOCK_SIZE) as u32
    }
}

/// Each list is sorted and not empty, and its spans do not overlap.
#[derive(Default)]
pub struct SpanMap(SortedMap<Tenancy, VecDeque<Span>>);

impl SpanMap {
    /// Returns false, and drops the span, if the map has some of its blocks already.
    pub fn insert(&mut self, tenancy: Tenancy, span: Span) -> bool {
        debug_assert!(!span.bytes.is_empty() && span.bytes.len().is_multiple_of(BLOCK_SIZE));
        let spans = self.0.entry(tenancy).or_default();
        let index = count_before(spans, span.first);
        let is_new = spans.get(index).is_none_or(|next| span.end() <= next.first);
        if is_new {
            spans.insert(index, span);
        }
        is_new
    }

    pub fn remove(&mut self, (tenancy, first): SpanKey) -> Option<Span> {
        let spans = self.0.get_mut(&tenancy)?;
        let span = spans.remove(index_of(spans, first)?);
        if spans.is_empty() {
            self.0.remove(&tenancy);
        } else if spans.len() < spans.capacity() / 8 {
            spans.shrink_to(2 * spans.len());
        }
        span
    }

    pub fn get_mut(&mut self, (tenancy, first): SpanKey) -> Option<&mut Span> {
        let spans = self.0.get_mut(&tenancy)?;
        spans.get_mut(index_of(spans, first)?)
    }

    /// The span that has this block.
    #[inline]
    pub fn containing(&self, tenancy: Tenancy, number: u32) -> Option<&Span> {
        let spans = self.0.get(&tenancy)?;
        spans.get(count_before(spans, number)).filter(|span| span.first <= number)
    }

    /// The first run of these blocks that no span has. It is empty if no block is missing.
    pub fn first_missing(&self, tenancy: Tenancy, numbers: Range<u32>) -> Range<u32> {
        let Some(spans) = self.0.get(&tenancy) else { return numbers };
        let mut start = numbers.start;
        for span in spans.range(count_before(spans, start)..).take_while(|span| span.first < numbers.end) {
            if span.first > start {
                return start..span.first;
            }
            start = span.end().min(numbers.end);
        }
        start..numbers.end
    }
}

/// The number of spans that lie completely before a block.
fn count_before(spans: &VecDeque<Span>, number: u32) -> usize {
    let is_before = |span: &Span| span.end() <= number;
    if spans.back().is_none_or(is_before) { spans.len() } else { spans.partition_point(is_before) }
}

/// The index of the span that begins with this block.
fn index_of(spans: &VecDeque<Span>, first: u32) -> Option<usize> {
    if spans.front()?.first == first { Some(0) } else { spans.binary_search_by_key(&first, |span| span.first).ok() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Random;

    #[test]
    fn the_map_agrees_with_a_table_of_all_blocks() {
        let mut random = Random::from_seed(1);
        let mut map = SpanMap::default();
        // For each block of each extent, the first block of its span.
        let mut table = [[None; 64]; 2];
        for _ in 0..5000 {
            let tenancy = Tenancy(random.below(2));
            let owners = &mut table[tenancy.0 as usize];
            let first = random.below(56) as u32;
            let numbers = first..first + 1 + random.below(8) as u32;
            let is_cached = |number: &u32| owners[*number as usize].is_some();
            let start = numbers.clone().find(|number| !is_cached(number)).unwrap_or(numbers.end);
            let missing = start..(start..numbers.end).find(is_cached).unwrap_or(numbers.end);
            assert_eq!(map.first_missing(tenancy, numbers.clone()), missing);
            assert_eq!(map.containing(tenancy, first).map(|span| span.first), owners[first as usize]);
            let begins_span = owners[first as usize] == Some(first);
            assert_eq!(map.get_mut((tenancy, first)).is_some(), begins_span);
            if random.chance(1, 2) {
                assert_eq!(map.remove((tenancy, first)).is_some(), begins_span);
                *owners = owners.map(|owner| owner.filter(|owner| *owner != first));
                continue;
            }
            let bytes = BufferRef::from_vec(vec![0; numbers.len() * BLOCK_SIZE]);
            assert_eq!(map.insert(tenancy, Span::written(first, bytes)), missing == numbers);
            if missing == numbers {
                numbers.for_each(|number| owners[number as usize] = Some(first));
            }
        }
        for key in (0..128).map(|index| (Tenancy(index / 64), index as u32 % 64)) {
            map.remove(key);
        }
        assert!(map.0.is_empty(), "an extent without spans takes no memory");
    }
}
