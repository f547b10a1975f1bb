//! Which free pages have physical memory behind them, as bitmaps. From time to time a sweep gives the memory of idle
//! pages back to the system.
//!
//! A page of the arena is one block. A page of the system may be larger, for example 16 or 64 KiB on ARM. The system
//! gives and takes memory only in its own pages. So either all free pages within a system page are touched, or the
//! whole system page is free and has no memory.

use std::ops::Range;

const BITS: usize = u64::BITS as usize;

#[derive(Debug)]
pub(crate) struct TouchedPages {
    /// Free pages that were used, or prepared for use, since the system had their memory.
    touched: Box<[u64]>,
    /// Those of them that nobody has used since the last sweep.
    idle: Box<[u64]>,
    pages: usize,
    /// Pages of the arena in one page of the system.
    per_system_page: usize,
    count: usize,
    sweep_at: usize,
}

impl TouchedPages {
    pub(crate) fn new(pages: usize, per_system_page: usize) -> TouchedPages {
        // New zeroes take no physical memory, and a copy of them would.
        let words = || vec![0; pages.div_ceil(BITS)].into_boxed_slice();
        TouchedPages { touched: words(), idle: words(), pages, per_system_page, count: 0, sweep_at: 0 }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// These pages are free, and have physical memory.
    pub(crate) fn add(&mut self, pages: Range<usize>) {
        self.count += pages.len();
        for (word, mask) in words(pages) {
            debug_assert_eq!(self.touched[word] & mask, 0, "a page becomes free once");
            self.touched[word] |= mask;
        }
    }

    /// These free pages are allocated. Returns whether all of them had physical memory.
    pub(crate) fn remove(&mut self, pages: Range<usize>) -> bool {
        if self.per_system_page > 1 {
            self.add_neighbours(pages.clone());
        }
        self.clear(pages)
    }

    /// The first use of these free pages gives memory to the other pages within their system pages, too.
    #[cold]
    fn add_neighbours(&mut self, pages: Range<usize>) {
        let around = self.system_pages_around(pages.clone());
        if !is_set(&self.touched, pages.start) {
            self.add(around.start..pages.start);
        }
        if !is_set(&self.touched, pages.end - 1) {
            self.add(pages.end..around.end);
        }
    }

    /// The smallest range of whole system pages that contains these pages. The end of the region ends a system page.
    fn system_pages_around(&self, pages: Range<usize>) -> Range<usize> {
        let start = pages.start - pages.start % self.per_system_page;
        start..pages.end.next_multiple_of(self.per_system_page).min(self.pages)
    }

    /// The whole system pages within these pages. The range may be empty.
    fn system_pages_within(&self, pages: Range<usize>) -> Range<usize> {
        let rest = if pages.end == self.pages { 0 } else { pages.end % self.per_system_page };
        pages.start.next_multiple_of(self.per_system_page)..pages.end - rest
    }

    /// Returns whether all of these pages were touched.
    fn clear(&mut self, pages: Range<usize>) -> bool {
        let (wanted, before) = (pages.len(), self.count);
        for (word, mask) in words(pages) {
            self.count -= (self.touched[word] & mask).count_ones() as usize;
            self.touched[word] &= !mask;
            self.idle[word] &= !mask;
        }
        before - self.count == wanted
    }

    /// The first of these free pages that have no physical memory, widened to whole system pages.
    pub(crate) fn first_without(&self, pages: Range<usize>) -> Option<Range<usize>> {
        let start = next(&self.touched, false, pages.clone());
        (start < pages.end).then(|| self.system_pages_around(start..next(&self.touched, true, start..pages.end)))
    }

    /// Whether the next sweep begins with the first page.
    pub(crate) fn is_swept(&self) -> bool {
        self.sweep_at == 0
    }

    /// Gives pages back to the system that nobody has used since the last sweep. Each call looks at up to `budget`
    /// pages. It skips pages without memory, and goes on where the last call stopped. `release` gives back a run of
    /// whole system pages, and returns false if the system refuses. Returns how many pages were given back.
    pub(crate) fn sweep(&mut self, budget: usize, mut release: impl FnMut(Range<usize>) -> bool) -> usize {
        let first = next(&self.touched, true, self.sweep_at..self.pages);
        let part = self.system_pages_around(first..self.pages.min(first.saturating_add(budget)));
        let (before, mut at) = (self.count, part.start);
        while at < part.end {
            let start = next(&self.idle, true, at..part.end);
            at = next(&self.idle, false, start..part.end);
            let run = self.system_pages_within(start..at);
            if !run.is_empty() && release(run.clone()) {
                self.clear(run);
            }
        }
        let rest = next(&self.touched, true, part.end..self.pages);
        self.sweep_at = if rest == self.pages { 0 } else { rest };
        for (word, mask) in words(part) {
            self.idle[word] |= self.touched[word] & mask;
        }
        before - self.count
    }
}

fn is_set(words: &[u64], bit: usize) -> bool {
    words[bit / BITS] >> (bit % BITS) & 1 == 1
}

/// The words that have these bits, each with a mask of them.
fn words(mut bits: Range<usize>) -> impl Iterator<Item = (usize, u64)> {
    std::iter::from_fn(move || {
        let (word, first) = (bits.start / BITS, bits.start % BITS);
        let count = bits.len().min(BITS - first);
        bits.start += count;
        (count > 0).then(|| (word, u64::MAX >> (BITS - count) << first))
    })
}

/// The first bit in the range that is set, or not set. The end of the range if there is none.
fn next(words: &[u64], set: bool, range: Range<usize>) -> usize {
    let mut at = range.start;
    while at < range.end {
        let word = if set { words[at / BITS] } else { !words[at / BITS] };
        let rest = word >> (at % BITS);
        if rest != 0 {
            return range.end.min(at + rest.trailing_zeros() as usize);
        }
        at = (at / BITS + 1) * BITS;
    }
    range.end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_bits_may_cross_words() {
        assert_eq!(words(3..3).count(), 0);
        assert_eq!(words(3..5).collect::<Vec<_>>(), [(0, 0b11000)]);
        assert_eq!(words(63..129).collect::<Vec<_>>(), [(0, 1 << 63), (1, u64::MAX), (2, 1)]);
        let bits = [1 << 63, 0, 2];
        assert_eq!((next(&bits, true, 0..192), next(&bits, true, 64..192), next(&bits, true, 64..100)), (63, 129, 100));
        assert_eq!((next(&bits, false, 63..192), next(&[u64::MAX; 2], false, 5..128)), (64, 128));
    }

    #[test]
    fn a_sweep_gives_back_what_was_idle_for_a_whole_pass() {
        let mut pages = TouchedPages::new(200, 1);
        pages.add(10..150);
        let sweep = |pages: &mut TouchedPages, budget| {
            let mut released = Vec::new();
            let count = pages.sweep(budget, |run| (released.push((run.start, run.end)), true).1);
            assert_eq!(count, released.iter().map(|(start, end)| end - start).sum::<usize>());
            released
        };
        assert_eq!(sweep(&mut pages, 1000), []);
        assert!(pages.remove(20..30));
        pages.add(20..30);
        assert_eq!((sweep(&mut pages, 100), pages.is_swept()), (vec![(10, 20), (30, 110)], false));
        assert_eq!((sweep(&mut pages, 100), pages.is_swept()), (vec![(110, 150)], true));
        assert_eq!((pages.count(), pages.first_without(20..40)), (10, Some(30..40)));
        assert!(!pages.remove(29..31));
        assert_eq!(sweep(&mut pages, 1000), [(20, 29)]);
        pages.add(0..1);
        assert_eq!(pages.sweep(1000, |_| true) + pages.sweep(1000, |_| false), 0, "the system has refused");
        assert_eq!(pages.count(), 1);
    }
}
