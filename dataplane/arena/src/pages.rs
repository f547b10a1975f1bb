//! The allocator of an arena. It hands out runs of pages, and small pieces of pages.
//!
//! Free runs are found with two-level segregated fit (Masmano et al., "TLSF", 2004), with a page as the unit.
//! Allocating and freeing take the same time in a full region, free neighbours merge at once, and a run has exactly the
//! length that was asked for. A buddy allocator would round a frame just above 1 MiB up to 2 MiB, of a budget of 16
//! MiB.

use crate::touched_pages::TouchedPages;
use base::BLOCK_SIZE;
use std::ops::Range;

/// So many pages in front of the next allocation are kept ready for use.
const AHEAD: u32 = ((128 << 10) / BLOCK_SIZE) as u32;
/// Three quarters of them are ready after a look. It is repeated while there is still half.
const LOOK_AGAIN_AFTER: u32 = AHEAD / 4;
/// Marks the end of a list of pages.
const NONE: u32 = u32::MAX;
pub(crate) const PAGES_MAX: usize = NONE as usize / 2;
/// Each length below this many pages has its own list of free runs. Longer runs have four lists per power of two.
const EXACT: u32 = 8;
const BINS: usize = 128;
/// Runs that an allocation looks at in the one list whose runs may be too short.
const LAST_TRIES: usize = 64;

/// Pieces smaller than a page, in bytes.
pub(crate) const SMALL: [usize; 3] = [512, 1024, 2048];

/// An allocated part of the region. It is needed to free that part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Run { page: u32 },
    Small { page: u32, piece: u8 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Free,
    Used,
    /// Cut into pieces of `SMALL[class]` bytes.
    Cut {
        class: u8,
    },
}

/// Only the first and the last page of a run are up to date.
#[derive(Clone, Copy, Debug)]
struct Page {
    kind: Kind,
    /// The free pieces of a cut page, one bit for each.
    free_pieces: u8,
    /// The length of the run. Valid in the first page of a run, and in the last page of a free one.
    run: u32,
    /// Neighbours in the list of free runs of one bin, or of cut pages of one class.
    next: u32,
    previous: u32,
}

#[derive(Debug)]
pub(crate) struct PageMap {
    pages: Vec<Page>,
    touched: TouchedPages,
    bins: [u32; BINS],
    /// Bit i is set where `bins[i]` is not empty.
    filled: u128,
    /// The first cut page with a free piece, by class.
    partial: [u32; SMALL.len()],
    free: u32,
    /// Pages that may still be allocated before somebody looks ahead again. 0 after an allocation has got pages without
    /// physical memory.
    prepared: u32,
}

impl PageMap {
    #[cfg(test)]
    pub(crate) fn new(pages: usize, page_size: usize) -> PageMap {
        PageMap::growing(pages, pages, page_size)
    }

    /// A map of the first `pages` of a region. `extend` adds the others. `page_size` is the size of a page of the system
    /// in bytes.
    pub(crate) fn growing(pages: usize, pages_max: usize, page_size: usize) -> PageMap {
        assert!(0 < pages && pages <= pages_max && pages_max < PAGES_MAX, "a region has between one page and 2^31");
        let mut map = PageMap {
            pages: Vec::with_capacity(pages_max),
            touched: TouchedPages::new(pages_max, page_size / BLOCK_SIZE),
            bins: [NONE; BINS],
            filled: 0,
            partial: [NONE; SMALL.len()],
            free: 0,
            prepared: LOOK_AGAIN_AFTER,
        };
        map.extend(pages);
        map
    }

    /// Adds free pages without physical memory at the end.
    pub(crate) fn extend(&mut self, count: usize) {
        let first = self.pages.len();
        debug_assert!(count > 0 && first + count <= self.pages.capacity());
        self.pages.resize(first + count, Page { kind: Kind::Used, free_pieces: 0, run: 0, next: NONE, previous: NONE });
        self.merge_free(first as u32, count as u32);
    }

    pub(crate) fn len(&self) -> usize {
        self.pages.len()
    }

    /// Returns at most `count` pages without physical memory near the start of the longest free runs. Allocations come
    /// there when the shorter runs are used up.
    pub(crate) fn untouched_in_longest(&self, count: usize) -> Option<Range<usize>> {
        let start = self.bins[self.filled.checked_ilog2()? as usize] as usize;
        let end = start + (self.pages[start].run as usize).min(2 * count);
        let untouched = self.touched.first_without(start..end)?;
        Some(untouched.start..untouched.end.min(untouched.start + count))
    }

    pub(crate) fn free_pages(&self) -> usize {
        self.free as usize
    }

    /// The free pages with physical memory. The caller may sweep them.
    pub(crate) fn touched(&mut self) -> &mut TouchedPages {
        &mut self.touched
    }

    pub(crate) fn offset(&self, place: Place) -> usize {
        match place {
            Place::Run { page } => page as usize * BLOCK_SIZE,
            Place::Small { page, piece } => {
                let Kind::Cut { class } = self.pages[page as usize].kind else {
                    unreachable!("a piece of a whole page")
                };
                page as usize * BLOCK_SIZE + piece as usize * SMALL[class as usize]
            }
        }
    }

    /// Allocates `bytes` bytes. None if no free run is long enough.
    pub(crate) fn take(&mut self, bytes: usize) -> Option<Place> {
        assert!(bytes > 0, "an allocation has at least one byte");
        match SMALL.iter().position(|size| bytes <= *size) {
            Some(class) => self.take_piece(class),
            None => {
                let count = u32::try_from(bytes.div_ceil(BLOCK_SIZE)).ok()?;
                self.take_run(count).map(|page| Place::Run { page })
            }
        }
    }

    pub(crate) fn give_back(&mut self, place: Place) {
        match place {
            Place::Run { page } => {
                assert_eq!(self.pages[page as usize].kind, Kind::Used, "a run is freed once, by its first page");
                self.free_run(page);
            }
            Place::Small { page, piece } => self.free_piece(page, piece),
        }
    }

    fn take_piece(&mut self, class: usize) -> Option<Place> {
        let mut page = self.partial[class];
        if page == NONE {
            page = self.take_run(1)?;
            let cut = &mut self.pages[page as usize];
            cut.kind = Kind::Cut { class: class as u8 };
            cut.free_pieces = all_pieces(class);
            self.link_partial(class, page);
        }
        let cut = &mut self.pages[page as usize];
        let piece = cut.free_pieces.trailing_zeros() as u8;
        cut.free_pieces &= cut.free_pieces - 1;
        if cut.free_pieces == 0 {
            self.unlink_partial(class, page);
        }
        Some(Place::Small { page, piece })
    }

    fn free_piece(&mut self, page: u32, piece: u8) {
        let cut = &mut self.pages[page as usize];
        let Kind::Cut { class } = cut.kind else { panic!("a piece of a page that is not cut") };
        let class = class as usize;
        assert!(cut.free_pieces & (1 << piece) == 0, "a piece is freed once");
        let was_full = cut.free_pieces == 0;
        cut.free_pieces |= 1 << piece;
        let now_empty = cut.free_pieces == all_pieces(class);
        if was_full {
            self.link_partial(class, page);
        }
        if now_empty {
            self.unlink_partial(class, page);
            self.free_run(page);
        }
    }

    #[inline]
    fn take_run(&mut self, count: u32) -> Option<u32> {
        let page = self.find_free(count)?;
        let length = self.pages[page as usize].run;
        self.remove_free(page);
        if length > count {
            self.insert_free(page + count, length - count);
        }
        let first = &mut self.pages[page as usize];
        first.kind = Kind::Used;
        first.run = count;
        self.pages[(page + count - 1) as usize].kind = Kind::Used;
        let had_memory = self.touched.remove(page as usize..(page + count) as usize);
        self.prepared = if had_memory { self.prepared.saturating_sub(count) } else { 0 };
        self.free -= count;
        Some(page)
    }

    /// Whether the next allocations may get pages without physical memory.
    #[inline]
    pub(crate) fn is_look_ahead_due(&self) -> bool {
        self.prepared == 0
    }

    pub(crate) fn note_look_ahead(&mut self) {
        self.prepared = LOOK_AGAIN_AFTER;
    }

    /// Looks at the first `AHEAD` pages of the run that the next allocation of `count` pages would use. Returns the
    /// first pages there without physical memory. None if three quarters have memory.
    pub(crate) fn untouched_ahead(&self, count: u32) -> Option<Range<usize>> {
        let start = self.find_free(count)? as usize;
        let end = start + self.pages[start].run.min(AHEAD) as usize;
        self.touched.first_without(start..end).filter(|pages| pages.start - start < AHEAD as usize / 4 * 3)
    }

    fn free_run(&mut self, page: u32) {
        let count = self.pages[page as usize].run;
        self.touched.add(page as usize..(page + count) as usize);
        self.merge_free(page, count);
    }

    /// Makes a run free, together with its free neighbours.
    #[inline]
    fn merge_free(&mut self, page: u32, count: u32) {
        self.free += count;
        let (mut start, mut length) = (page, count);
        let after = page + count;
        if (after as usize) < self.pages.len() && self.pages[after as usize].kind == Kind::Free {
            length += self.pages[after as usize].run;
            self.remove_free(after);
        }
        if page > 0 && self.pages[page as usize - 1].kind == Kind::Free {
            let before = self.pages[page as usize - 1].run;
            start -= before;
            length += before;
            self.remove_free(start);
        }
        self.insert_free(start, length);
    }

    /// The first page of a free run of at least `count` pages.
    #[inline]
    fn find_free(&self, count: u32) -> Option<u32> {
        // In this list and all later ones, every run is long enough.
        let sure = bin(round_up(count)?);
        let filled = self.filled & (u128::MAX << sure);
        if filled != 0 {
            return Some(self.bins[filled.trailing_zeros() as usize]);
        }
        let mut page = self.bins[bin(count)];
        for _ in 0..LAST_TRIES {
            if page == NONE {
                return None;
            }
            if self.pages[page as usize].run >= count {
                return Some(page);
            }
            page = self.pages[page as usize].next;
        }
        None
    }

    fn insert_free(&mut self, page: u32, length: u32) {
        let bin = bin(length);
        let last = &mut self.pages[(page + length - 1) as usize];
        last.kind = Kind::Free;
        last.run = length;
        let first = &mut self.pages[page as usize];
        first.kind = Kind::Free;
        first.run = length;
        self.link(page, self.bins[bin]);
        self.bins[bin] = page;
        self.filled |= 1 << bin;
    }

    fn remove_free(&mut self, page: u32) {
        let bin = bin(self.pages[page as usize].run);
        self.bins[bin] = self.unlink(page, self.bins[bin]);
        if self.bins[bin] == NONE {
            self.filled &= !(1 << bin);
        }
    }

    fn link_partial(&mut self, class: usize, page: u32) {
        self.link(page, self.partial[class]);
        self.partial[class] = page;
    }

    fn unlink_partial(&mut self, class: usize, page: u32) {
        self.partial[class] = self.unlink(page, self.partial[class]);
    }

    /// Puts a page before the list that starts at `head`.
    fn link(&mut self, page: u32, head: u32) {
        let first = &mut self.pages[page as usize];
        first.next = head;
        first.previous = NONE;
        if head != NONE {
            self.pages[head as usize].previous = page;
        }
    }

    /// Takes a page out of the list that starts at `head`. Returns the new start of the list.
    fn unlink(&mut self, page: u32, head: u32) -> u32 {
        let Page { next, previous, .. } = self.pages[page as usize];
        if next != NONE {
            self.pages[next as usize].previous = previous;
        }
        if previous == NONE {
            debug_assert_eq!(head, page);
            return next;
        }
        self.pages[previous as usize].next = next;
        head
    }
}

fn all_pieces(class: usize) -> u8 {
    // A page has 8, 4 or 2 pieces.
    (u16::MAX >> (16 - BLOCK_SIZE / SMALL[class])) as u8
}

/// The list for free runs of this length.
fn bin(length: u32) -> usize {
    if length < EXACT {
        return length as usize;
    }
    let power = length.ilog2();
    let quarter = (length >> (power - 2)) & 3;
    (EXACT + (power - 3) * 4 + quarter) as usize
}

/// The shortest length for which all runs in its list have at least `length` pages.
fn round_up(length: u32) -> Option<u32> {
    if length < EXACT {
        return Some(length);
    }
    length.checked_add((1 << (length.ilog2() - 2)) - 1)
}

const _: () = assert!(BLOCK_SIZE / SMALL[0] <= 8, "the free pieces of a page fit a byte");
const _: () = assert!((EXACT as usize) + (31 - 3) * 4 + 3 < BINS, "every length has a list");

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Walks over all runs, and checks that the lists contain exactly the free ones.
    fn check(map: &PageMap) {
        let mut at = 0u32;
        let (mut free, mut free_runs, mut previous_free) = (0, 0, false);
        while (at as usize) < map.pages.len() {
            let page = map.pages[at as usize];
            assert!(page.run > 0);
            if page.kind == Kind::Free {
                assert!(!previous_free, "two free neighbours were not merged");
                assert_eq!(map.pages[(at + page.run - 1) as usize].run, page.run);
                free += page.run;
                free_runs += 1;
            }
            previous_free = page.kind == Kind::Free;
            let pages = at as usize..(at + page.run) as usize;
            assert!(page.kind == Kind::Free || map.touched.first_without(pages.clone()) == Some(pages));
            at += page.run;
        }
        assert_eq!(free, map.free);
        let mut listed = 0;
        for (i, head) in map.bins.iter().enumerate() {
            assert_eq!(*head != NONE, map.filled & (1 << i) != 0);
            let mut page = *head;
            while page != NONE {
                assert_eq!(map.pages[page as usize].kind, Kind::Free);
                assert_eq!(bin(map.pages[page as usize].run), i);
                listed += 1;
                page = map.pages[page as usize].next;
            }
        }
        assert_eq!(listed, free_runs);
    }

    fn bytes_of(bytes: usize) -> usize {
        SMALL.into_iter().find(|size| bytes <= *size).unwrap_or(bytes.next_multiple_of(BLOCK_SIZE))
    }

    #[test]
    fn every_length_finds_a_list_of_long_enough_runs() {
        for length in (1..5000).chain([1 << 20, (1 << 20) + 1, 1 << 30, NONE / 2 - 1]) {
            let rounded = round_up(length).unwrap();
            assert!(rounded >= length && bin(rounded) < BINS);
            if length > 1 {
                assert!(bin(length) >= bin(length - 1));
                assert!(bin(length - 1) < bin(rounded), "{length}: a shorter run lies in a list that is sure");
            }
        }
    }

    #[test]
    fn the_whole_region_can_be_taken_at_any_length() {
        for pages in [1, 7, 8, 9, 13, 100, 1000] {
            let mut map = PageMap::new(pages, BLOCK_SIZE);
            assert_eq!(map.take((pages + 1) * BLOCK_SIZE), None);
            let all = map.take(pages * BLOCK_SIZE).unwrap_or_else(|| panic!("{pages} pages"));
            if pages > 0 {
                assert_eq!(map.take(1), None);
            }
            map.give_back(all);
            check(&map);
            assert_eq!(map.free_pages(), pages);
        }
    }

    #[test]
    fn small_pieces_share_a_page_and_free_it_with_the_last() {
        for (class, size) in SMALL.into_iter().enumerate() {
            let mut map = PageMap::new(2, BLOCK_SIZE);
            let each = BLOCK_SIZE / size;
            let places: Vec<_> = (0..2 * each).map(|_| map.take(size).unwrap()).collect();
            assert_eq!(map.take(1), None, "class {class}");
            assert_eq!(map.free_pages(), 0);
            for place in places.iter().skip(1).step_by(2).chain(places.iter().step_by(2)) {
                map.give_back(*place);
                check(&map);
            }
            assert_eq!(map.free_pages(), 2);
        }
    }

    #[test]
    #[should_panic(expected = "freed once")]
    fn freeing_a_run_twice_is_a_bug() {
        let mut map = PageMap::new(4, BLOCK_SIZE);
        let place = map.take(BLOCK_SIZE).unwrap();
        map.give_back(place);
        map.give_back(place);
    }

    #[test]
    fn what_will_be_taken_next_is_prepared_before() {
        let mut map = PageMap::new(200, BLOCK_SIZE);
        assert!(!map.is_look_ahead_due());
        let first = map.take(BLOCK_SIZE).unwrap();
        assert!(map.is_look_ahead_due(), "the page had no memory");
        map.note_look_ahead();
        assert_eq!(map.untouched_ahead(1), Some(1..33));
        map.touched().add(1..33);
        assert_eq!(map.untouched_ahead(1), None);
        let held = [map.take(7 * BLOCK_SIZE).unwrap(), map.take(BLOCK_SIZE).unwrap()];
        assert!(map.is_look_ahead_due(), "a quarter is used");
        assert_eq!(map.untouched_ahead(1), None, "three quarters are left");
        map.note_look_ahead();
        let more = map.take(BLOCK_SIZE).unwrap();
        assert_eq!((map.is_look_ahead_due(), map.untouched_ahead(1)), (false, Some(33..42)));
        map.give_back(first);
        assert_eq!(map.untouched_ahead(1), None, "the page that was given back is next, and all of its run");
        assert_eq!(map.untouched_ahead(300), None, "no such run");
        held.into_iter().chain([more]).for_each(|place| map.give_back(place));
        check(&map);
        assert_eq!((map.touched().count(), map.untouched_ahead(1)), (33, None));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: if cfg!(miri) { 4 } else { 256 }, failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn places_never_overlap_and_everything_comes_back(
            pages in 1usize..200,
            steps in prop::collection::vec((any::<bool>(), 1usize..40_000, any::<usize>()), 1..200),
        ) {
            let mut map = PageMap::new(pages, BLOCK_SIZE);
            let mut owner = vec![false; pages * BLOCK_SIZE / 512];
            let mut held: Vec<(Place, usize, usize)> = Vec::new();
            for (take, bytes, pick) in steps {
                if take {
                    if let Some(place) = map.take(bytes) {
                        let (offset, len) = (map.offset(place), bytes_of(bytes));
                        prop_assert!(offset.is_multiple_of(len.min(BLOCK_SIZE)));
                        for unit in &mut owner[offset / 512..(offset + len) / 512] {
                            prop_assert!(!*unit);
                            *unit = true;
                        }
                        held.push((place, offset, len));
                    }
                } else if !held.is_empty() {
                    let (place, offset, len) = held.swap_remove(pick % held.len());
                    owner[offset / 512..(offset + len) / 512].fill(false);
                    map.give_back(place);
                }
                check(&map);
            }
            for (place, ..) in held {
                map.give_back(place);
            }
            check(&map);
            prop_assert_eq!(map.free_pages(), pages);
        }
    }
}
