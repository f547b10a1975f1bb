//! The reference counts of an arena's buffers. Only the arena's own core counts, with plain numbers. A reference that
//! was sent to another core comes back through the lock-free stack in `returns`.
//!
//! Each request clones and drops several references, so that must cost no more than to change one number. A reference
//! is an `Rc` of its slot. The arena has one as well, and notices the end of an allocation when only its own is left.

use crate::pages::{PageMap, Place};
use crate::region::Region;
use crate::returns::{Returns, Taken};
use crate::spent_regions::SpentRegions;
use base::BLOCK_SIZE;
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::ptr::NonNull;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};

/// Lengths in pages of the allocations that `touch_ahead` prepares: a journal commit, and a receive chunk or copy-out.
const AHEAD_OF: [u32; 2] = [1, ((64 << 10) / BLOCK_SIZE) as u32];

/// An arena's budget grows in steps of this size. It is a multiple of the page size of every supported system.
pub(crate) const GROWTH_UNIT: usize = 2 << 20;

/// Bytes of one system call of `PagesToPrepare::prepare`. A loop on the same CPU may have to wait for its end.
const PREPARED_AT_ONCE: usize = 32 << 10;

/// The slots of all buffers of one arena. It lives as long as the last of its buffers on this core.
pub struct Allocations {
    shared: Arc<Shared>,
    state: RefCell<State>,
}

/// The part of an arena that references on other cores keep alive.
#[derive(Debug)]
struct Shared {
    returns: Returns,
    region: Region,
    /// Registered memory for the one oversized buffer. Only an arena with a registered region has it.
    reserve: Option<Region>,
    /// Memory outside the region that references on other cores still use after the arena has ended.
    orphans: OnceLock<Vec<Source>>,
}

/// Pages of an arena to which another thread can give physical memory. That changes no byte, so the arena may use them
/// meanwhile.
#[derive(Debug)]
pub struct PagesToPrepare {
    shared: Arc<Shared>,
    bytes: Range<usize>,
}

impl PagesToPrepare {
    /// Takes about 250 us for each MiB, and 15 times as long in a virtual machine whose host has to map the pages too.
    pub fn prepare(self) {
        let mut start = self.bytes.start;
        while start < self.bytes.end {
            let end = (start + 1).next_multiple_of(PREPARED_AT_ONCE).min(self.bytes.end);
            self.shared.region.populate(start, end - start);
            base::give_way();
            start = end;
        }
    }
}

/// A reference to a slot that has left the arena's core. Dropping it, on any thread, gives the reference back.
#[derive(Debug)]
pub(crate) struct SentReference {
    /// None once the reference has come back to its own core.
    shared: Option<Arc<Shared>>,
    slot: u32,
}

struct State {
    pages: PageMap,
    slots: Vec<Rc<Slot>>,
    vacant: Vec<u32>,
    /// Bytes of all oversized buffers.
    oversized: usize,
    /// A further oversized buffer is given only if all together have at most so many bytes.
    oversized_total_max: usize,
    spent: SpentRegions,
    /// Bytes of all buffers that `allocate_beside` made.
    beside: usize,
    taken: Taken,
    /// The system cannot prepare pages of this region ahead of their use, and is not asked again.
    cannot_populate: bool,
}

/// One allocation, or one reference that another core sent. Later allocations use the slot again.
struct Slot {
    index: u32,
    /// The arena, while there are references on this core. They keep it alive.
    arena: Cell<Option<Rc<Allocations>>>,
    /// References on other cores.
    sent: Cell<u32>,
    /// A vacant slot has none.
    source: Cell<Option<Source>>,
}

/// The count of a slot without references on this core: the arena's own.
const UNUSED: usize = 1;

/// Keeps the memory of an allocation, from the arena's own core.
#[derive(Clone)]
pub(crate) struct Reference(Rc<Slot>);

/// What becomes free with the last reference to a slot.
#[derive(Debug)]
enum Source {
    Place(Place),
    /// The one oversized buffer of an arena with registered memory.
    Reserve,
    Oversized(Box<Region>),
    Beside(Box<Region>),
    OtherCore(SentReference),
}

impl Allocations {
    pub(crate) fn new(region: Region, reserve: Option<Region>) -> Allocations {
        Allocations::growing(region.len(), region, reserve)
    }

    /// The budget is the first `bytes` of the region, until `grow` raises it.
    pub(crate) fn growing(bytes: usize, region: Region, reserve: Option<Region>) -> Allocations {
        let state = State {
            pages: PageMap::growing(bytes / BLOCK_SIZE, region.len() / BLOCK_SIZE, region.page_size()),
            slots: Vec::new(),
            vacant: Vec::new(),
            oversized: 0,
            oversized_total_max: 0,
            spent: SpentRegions::default(),
            beside: 0,
            taken: Taken::nothing(),
            cannot_populate: false,
        };
        let shared = Arc::new(Shared { returns: Returns::new(), region, reserve, orphans: OnceLock::new() });
        Allocations { shared, state: RefCell::new(state) }
    }

    /// Memory of the region: its address, and the first reference to it.
    #[inline]
    pub(crate) fn allocate(self: &Rc<Self>, len: usize) -> Option<(NonNull<u8>, Reference)> {
        let mut state = self.state.borrow_mut();
        let place = state.pages.take(len)?;
        let offset = state.pages.offset(place);
        Some((self.shared.region.at(offset), state.occupy(self, Source::Place(place))))
    }

    /// Memory outside the region for a frame or a batch that is longer than the region allows.
    pub(crate) fn allocate_oversized(self: &Rc<Self>, len: usize) -> Option<(NonNull<u8>, Reference)> {
        let bytes = len.checked_next_multiple_of(BLOCK_SIZE)?;
        let fits = |state: &State| state.oversized.saturating_add(bytes) <= state.oversized_total_max;
        self.make_room(|state| state.oversized == 0 || (self.shared.reserve.is_none() && fits(state)))?;
        let (start, source) = match &self.shared.reserve {
            Some(reserve) => (len <= reserve.len()).then(|| (reserve.at(0), Source::Reserve))?,
            None => {
                let region = self.shared.region.another(len).ok()?;
                debug_assert_eq!(region.len(), bytes, "`vacate` subtracts the length of the region");
                (region.at(0), Source::Oversized(Box::new(region)))
            }
        };
        let mut state = self.state.borrow_mut();
        state.oversized += bytes;
        Some((start, state.occupy(self, source)))
    }

    /// Allows several oversized buffers at a time, if they have at most `total_max` bytes together. An arena with
    /// registered memory still gives one at a time, because it has one reserve.
    pub fn allow_oversized_together(&self, total_max: usize) {
        self.state.borrow_mut().oversized_total_max = total_max;
    }

    /// Memory outside the region, `total_max` bytes for all such buffers together. A single one may have any length.
    pub(crate) fn allocate_beside(self: &Rc<Self>, len: usize, total_max: usize) -> Option<(NonNull<u8>, Reference)> {
        self.make_room(|state| state.beside == 0 || state.beside.saturating_add(len) <= total_max)?;
        let region = self.shared.region.another(len).ok()?;
        let mut state = self.state.borrow_mut();
        state.beside += region.len();
        Some((region.at(0), state.occupy(self, Source::Beside(Box::new(region)))))
    }

    /// Takes references of other cores back if there is no room without them. None if there is none with them either.
    fn make_room(&self, has_room: impl Fn(&State) -> bool) -> Option<()> {
        if !has_room(&self.state.borrow()) {
            self.poll_returns(usize::MAX);
            return has_room(&self.state.borrow()).then_some(());
        }
        Some(())
    }

    /// Takes a reference that any core sent.
    pub(crate) fn receive(self: &Rc<Self>, mut sent: SentReference) -> Reference {
        if sent.shared.as_ref().is_none_or(|shared| !Arc::ptr_eq(shared, &self.shared)) {
            return self.state.borrow_mut().occupy(self, Source::OtherCore(sent));
        }
        // It is from this core, so it need not come back through `returns`.
        sent.shared = None;
        let slot = Rc::clone(&self.state.borrow().slots[sent.slot as usize]);
        slot.sent.set(slot.sent.get() - 1);
        slot.arena.set(Some(self.clone()));
        Reference(slot)
    }

    /// Takes back at most `budget` buffers whose references other cores have dropped, and returns how many.
    #[inline]
    pub fn poll_returns(&self, budget: usize) -> usize {
        if self.shared.returns.is_empty(&self.state.borrow().taken) { 0 } else { self.take_back(budget) }
    }

    fn take_back(&self, budget: usize) -> usize {
        let state = &mut *self.state.borrow_mut();
        let mut seen = 0;
        while seen < budget {
            let Some((index, references)) = self.shared.returns.pop(&mut state.taken) else { break };
            let slot = Rc::clone(&state.slots[index as usize]);
            let left = slot.sent.get().checked_sub(references).expect("no more references come back than were sent");
            slot.sent.set(left);
            if left == 0 && Rc::strong_count(&slot) == UNUSED + 1 {
                state.vacate(&slot);
            }
            seen += 1;
        }
        seen
    }

    #[inline]
    pub fn capacity(&self) -> usize {
        self.state.borrow().pages.len() * BLOCK_SIZE
    }

    /// The budget to which `grow` can raise this one.
    pub fn capacity_max(&self) -> usize {
        self.shared.region.len()
    }

    /// Raises the budget to at least `bytes`, as far as `capacity_max` allows. That takes no physical memory.
    pub fn grow(&self, bytes: usize) {
        let added = bytes.next_multiple_of(GROWTH_UNIT).min(self.capacity_max()).saturating_sub(self.capacity());
        if added > 0 {
            self.state.borrow_mut().pages.extend(added / BLOCK_SIZE);
        }
    }

    /// Chooses about `bytes` of free memory that a growing cache is going to use, and that have no physical memory.
    pub fn pages_to_prepare(&self, bytes: usize) -> Option<PagesToPrepare> {
        let state = &mut *self.state.borrow_mut();
        let pages = state.pages.untouched_in_longest(bytes.next_multiple_of(GROWTH_UNIT) / BLOCK_SIZE)?;
        state.pages.touched().add(pages.clone());
        Some(PagesToPrepare {
            shared: Arc::clone(&self.shared),
            bytes: pages.start * BLOCK_SIZE..pages.end * BLOCK_SIZE,
        })
    }

    pub(crate) fn region(&self) -> &Region {
        &self.shared.region
    }

    /// Whether these bytes count towards the budget of this arena.
    pub fn holds(&self, bytes: &[u8]) -> bool {
        self.shared.region.contains(bytes)
    }

    /// Bytes of pages that are wholly free. They need not be adjacent, so a buffer of this length may not fit.
    #[inline]
    pub fn free_bytes(&self) -> usize {
        self.state.borrow().pages.free_pages() * BLOCK_SIZE
    }

    /// Bytes of pages in use, without the buffers outside the budget.
    pub fn used_bytes(&self) -> usize {
        self.capacity() - self.free_bytes()
    }

    /// Bytes of the buffers of `allocate_oversized` that are in use.
    pub fn oversized_bytes(&self) -> usize {
        self.state.borrow().oversized
    }

    /// Bytes of the buffers of `allocate_beside` that are in use.
    pub fn beside_bytes(&self) -> usize {
        self.state.borrow().beside
    }

    /// Free bytes that have physical memory behind them, which `release_idle` may give back.
    #[inline]
    pub fn touched_bytes(&self) -> usize {
        if self.shared.region.is_registered() {
            return 0;
        }
        self.state.borrow_mut().pages.touched().count() * BLOCK_SIZE
    }

    /// Lets the system put physical memory behind the pages that are likely to be allocated next. The first use of a
    /// page costs 0.7 us natively, and 4 us and more under a hypervisor. A loop calls this after it has sent its
    /// answers.
    #[inline]
    pub fn touch_ahead(&self) {
        if self.state.borrow().pages.is_look_ahead_due() {
            self.populate_ahead();
        }
    }

    fn populate_ahead(&self) {
        let state = &mut *self.state.borrow_mut();
        state.pages.note_look_ahead();
        for count in AHEAD_OF {
            if state.cannot_populate {
                return;
            }
            let Some(pages) = state.pages.untouched_ahead(count) else { continue };
            state.cannot_populate = !self.shared.region.populate(pages.start * BLOCK_SIZE, pages.len() * BLOCK_SIZE);
            if !state.cannot_populate {
                state.pages.touched().add(pages);
            }
        }
    }

    /// Whether oversized buffers have ended whose memory `release_spent` has yet to give back.
    #[inline]
    pub fn has_spent(&self) -> bool {
        !self.state.borrow().spent.is_empty()
    }

    /// Gives about `budget` bytes of oversized buffers that have ended back to the system.
    pub fn release_spent(&self, budget: usize) {
        self.state.borrow_mut().spent.release(budget);
    }

    /// Whether `release_idle` has finished a pass.
    pub fn is_swept(&self) -> bool {
        self.state.borrow_mut().pages.touched().is_swept()
    }

    /// Gives free memory that was not used since the last pass but one back to the system. Looks at `budget` bytes at
    /// most, and the next call goes on from there. Returns the bytes given back.
    pub fn release_idle(&self, budget: usize) -> usize {
        let region = &self.shared.region;
        let give_back = |pages: Range<usize>| region.give_back(pages.start * BLOCK_SIZE, pages.len() * BLOCK_SIZE);
        self.state.borrow_mut().pages.touched().sweep(budget.div_ceil(BLOCK_SIZE), give_back) * BLOCK_SIZE
    }
}

impl State {
    fn occupy(&mut self, arena: &Rc<Allocations>, source: Source) -> Reference {
        let slot = match self.vacant.pop() {
            Some(index) => Rc::clone(&self.slots[index as usize]),
            None => self.add_slot(),
        };
        slot.arena.set(Some(arena.clone()));
        slot.source.set(Some(source));
        Reference(slot)
    }

    fn add_slot(&mut self) -> Rc<Slot> {
        let index = u32::try_from(self.slots.len()).expect("fewer buffers than bytes");
        let slot = Slot { index, arena: Cell::new(None), sent: Cell::new(0), source: Cell::new(None) };
        self.slots.push(Rc::new(slot));
        Rc::clone(&self.slots[index as usize])
    }

    #[inline]
    fn vacate(&mut self, slot: &Slot) {
        match slot.source.take().expect("an occupied slot has a source") {
            Source::Place(place) => self.pages.give_back(place),
            Source::Reserve => self.oversized = 0,
            Source::Oversized(region) => {
                self.oversized -= region.len();
                self.spent.push(*region);
            }
            Source::Beside(region) => self.beside -= region.len(),
            Source::OtherCore(sent) => drop(sent),
        }
        self.vacant.push(slot.index);
    }
}

impl Reference {
    /// The number of references to the allocation. One on another core counts until the arena has taken it back.
    pub(crate) fn count(&self) -> usize {
        Rc::strong_count(&self.0) - UNUSED + self.0.sent.get() as usize
    }

    pub(crate) fn has_allocation_of(&self, other: &Reference) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }

    /// The same reference, ready to leave this core.
    #[inline]
    pub(crate) fn send(self) -> SentReference {
        let slot = &self.0;
        let arena = slot.arena.take().expect("a slot in use has its arena");
        arena.shared.returns.prepare(slot.index);
        let sent = SentReference { shared: Some(Arc::clone(&arena.shared)), slot: slot.index };
        slot.arena.set(Some(arena));
        slot.sent.set(slot.sent.get().checked_add(1).expect("fewer references than 2^32"));
        sent
    }
}

impl Drop for Reference {
    #[inline]
    fn drop(&mut self) {
        if Rc::strong_count(&self.0) == UNUSED + 1 {
            self.0.leave();
        }
    }
}

impl Slot {
    /// The last reference on this core ends.
    #[inline]
    fn leave(&self) {
        let arena = self.arena.take().expect("a slot in use has its arena");
        if self.sent.get() == 0 {
            arena.state.borrow_mut().vacate(self);
        }
    }
}

impl Drop for SentReference {
    #[inline]
    fn drop(&mut self) {
        if let Some(shared) = &self.shared {
            shared.returns.push(self.slot);
        }
    }
}

impl Drop for Allocations {
    /// This core has no buffer of the arena any more, but other cores may have some. Their references keep the region
    /// mapped. Buffers outside the region would be freed here, so they move to `orphans`, which lives as long.
    fn drop(&mut self) {
        self.poll_returns(usize::MAX);
        let sources = self.state.get_mut().slots.drain(..).filter_map(|slot| slot.source.take());
        let orphans: Vec<Source> = sources.filter(|source| !matches!(source, Source::Place(_))).collect();
        if !orphans.is_empty() {
            self.shared.orphans.set(orphans).expect("an arena ends once");
        }
    }
}
