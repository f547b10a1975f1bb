//! An arena: the memory from which one core takes its buffers, and its budget.

use crate::allocations::{Allocations, GROWTH_UNIT};
use crate::buffer::{Buffer, BufferRef, Parcel};
use crate::dma::{Dma, HUGEPAGE};
use crate::pages::PAGES_MAX;
use crate::region::Region;
use base::{BLOCK_SIZE, CoreId};
use std::fmt;
use std::io;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

#[derive(Clone, Copy, Debug)]
pub struct ArenaSize {
    /// The budget.
    pub bytes: usize,
    /// Bytes of the longest buffer that `Arena::allocate_oversized` must be able to give. Only an arena with registered
    /// memory sets them aside, and gives no longer one.
    pub oversized_max: usize,
}

/// A handle to one core's memory for buffers. A clone is another handle to the same memory. Not `Send`: it stays on its
/// core. `Allocations` tells how much is in use.
#[derive(Clone)]
pub struct Arena {
    owner: CoreId,
    allocations: Rc<Allocations>,
}

impl Arena {
    pub fn new(owner: CoreId, region: Region) -> Arena {
        Arena { owner, allocations: Rc::new(Allocations::new(region, None)) }
    }

    /// An arena whose buffers go to a device. With `dma`, its memory is registered, and so is a reserve for
    /// `allocate_oversized`. Without, the arena maps each oversized buffer when it is needed.
    pub fn for_device(owner: CoreId, size: ArenaSize, dma: Option<Arc<dyn Dma>>) -> io::Result<Arena> {
        let Some(dma) = dma else { return Ok(Arena::new(owner, Region::anonymous(size.bytes)?)) };
        let (region, reserve) = (Region::registered(size.bytes, &dma)?, Region::registered(size.oversized_max, &dma)?);
        Ok(Arena { owner, allocations: Rc::new(Allocations::new(region, Some(reserve))) })
    }

    /// An arena with a budget of at least `bytes`, which `Allocations::grow` can raise by about `growth_max`. Fails if
    /// that is too little to be of use, or if the system refuses the addresses.
    pub fn growing(owner: CoreId, bytes: usize, growth_max: usize) -> io::Result<Arena> {
        let first = bytes.checked_next_multiple_of(GROWTH_UNIT).ok_or(io::ErrorKind::OutOfMemory)?;
        let len = bytes.saturating_add(growth_max).min((PAGES_MAX - 1) * BLOCK_SIZE) / GROWTH_UNIT * GROWTH_UNIT;
        if len <= first {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        // A helper thread gives the further pages their memory, and it may run on another NUMA node.
        let region = Region::anonymous(len)?.on_own_node();
        Ok(Arena { owner, allocations: Rc::new(Allocations::growing(first, region, None)) })
    }

    /// A second arena for the same device, in transparent hugepages. The kernel passes such a buffer to the device in
    /// one piece. None if the device takes only registered memory, or if the system refuses.
    pub fn contiguous_sibling(&self, hugepages: usize) -> Option<Arena> {
        let bytes = hugepages * HUGEPAGE;
        let region = match self.region() {
            own if own.is_registered() => return None,
            own if own.is_mapped() => Region::contiguous(bytes).ok()?,
            _ => Region::heap(bytes),
        };
        Some(Arena::new(self.owner, region))
    }

    /// An arena over memory from the heap, for tests, tools and the simulator.
    pub fn heap(owner: CoreId, limit: usize) -> Arena {
        Arena::new(owner, Region::heap(limit))
    }

    /// A buffer of `len` bytes of unspecified value, or none if the budget is used up. A buffer of at least one block
    /// starts at a block boundary. `len` must not be zero.
    #[inline]
    pub fn try_allocate(&self, len: usize) -> Option<Buffer> {
        assert!(len > 0, "an empty buffer needs no arena");
        let allocations = &self.allocations;
        let allocated = allocations.allocate(len).or_else(|| {
            // Other cores may have given references back.
            (allocations.poll_returns(usize::MAX) > 0).then(|| allocations.allocate(len)).flatten()
        });
        allocated.map(|(bytes, reference)| Buffer::new(bytes, len, reference))
    }

    /// A frozen copy of `bytes`, or none if the budget is used up.
    pub fn copy(&self, bytes: &[u8]) -> Option<BufferRef> {
        if bytes.is_empty() {
            return Some(BufferRef::empty());
        }
        let mut buffer = self.try_allocate(bytes.len())?;
        buffer.copy_from_slice(bytes);
        Some(buffer.freeze())
    }

    /// A buffer outside the budget, for a frame or a batch that is longer than the core's share. There is one at a time,
    /// unless `allow_oversized_together` was called. None is given while the others leave no room, if the system refuses
    /// the memory, or if the reserve is too short.
    pub fn allocate_oversized(&self, len: usize) -> Option<Buffer> {
        assert!(len > 0, "an empty buffer needs no arena");
        let (bytes, reference) = self.allocations.allocate_oversized(len)?;
        Some(Buffer::new(bytes, len, reference))
    }

    /// A buffer outside the budget, for a frame that may be kept for long. All buffers of this kind together have at
    /// most `total_max` bytes, but a single one may have any length. They are never registered with a device.
    pub fn allocate_beside(&self, len: usize, total_max: usize) -> Option<Buffer> {
        assert!(len > 0, "an empty buffer needs no arena");
        let (bytes, reference) = self.allocations.allocate_beside(len, total_max)?;
        Some(Buffer::new(bytes, len, reference))
    }

    /// Opens a parcel from any core. The bytes are not copied. When the last reference made from the result is dropped,
    /// the sender's arena gets its memory back.
    pub fn open(&self, parcel: Parcel) -> BufferRef {
        parcel.open(&self.allocations)
    }
}

impl Deref for Arena {
    type Target = Allocations;

    fn deref(&self) -> &Allocations {
        &self.allocations
    }
}

impl fmt::Debug for Arena {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Arena(core {}, {} of {} bytes used)", self.owner, self.used_bytes(), self.capacity())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    #[cfg_attr(miri, ignore)]
    fn a_contiguous_sibling_begins_at_a_hugepage() {
        let arena = Arena::new(CoreId(0), Region::anonymous(MIB).unwrap());
        let all = arena.contiguous_sibling(2).unwrap().try_allocate(2 * HUGEPAGE).unwrap();
        assert_eq!(all.as_ptr().addr() % HUGEPAGE, 0);
    }

    #[test]
    #[cfg_attr(miri, ignore)]
    fn an_arena_grows_up_to_its_limit_and_keeps_its_buffers() {
        let arena = Arena::growing(CoreId(0), 2 * MIB, 4 * MIB).unwrap();
        let mut first = arena.try_allocate(2 * MIB).unwrap();
        first.fill(7);
        assert!(arena.try_allocate(MIB).is_none() && arena.pages_to_prepare(MIB).is_none());
        arena.grow(100 * MIB);
        assert_eq!(arena.capacity(), 6 * MIB);
        let pages = arena.pages_to_prepare(4 * MIB).unwrap();
        let mut second = arena.try_allocate(4 * MIB).unwrap();
        second.fill(8);
        std::thread::spawn(|| pages.prepare()).join().unwrap();
        assert!(first.iter().all(|byte| *byte == 7) && second.iter().all(|byte| *byte == 8));
        assert!(arena.try_allocate(1).is_none());
    }
}
