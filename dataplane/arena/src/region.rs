//! The memory of an arena: mapped from the system, or from the heap for tests and the simulator.
#![allow(unsafe_code)]

use crate::dma::{Dma, HUGEPAGE};
use base::BLOCK_SIZE;
use rustix::mm::{Advice, MapFlags, ProtFlags, mmap, mmap_anonymous};
use std::alloc::Layout;
use std::io;
use std::ops::Range;
use std::ptr::NonNull;
use std::sync::Arc;

/// Contiguous memory, aligned to blocks and a whole number of blocks long. It is zero at first. A page takes physical
/// memory when it is first used, and a hugepage at once.
#[derive(Debug)]
pub struct Region {
    base: NonNull<u8>,
    len: usize,
    /// Bytes of a page of the system. The region begins at the start of one.
    page_size: usize,
    backing: Backing,
    /// The device with which the region is registered.
    dma: Option<Arc<dyn Dma>>,
}

#[derive(Debug)]
enum Backing {
    /// The start and layout of the allocation. It starts less than a block before the region.
    Heap(NonNull<u8>, Layout),
    /// The start and length of a private anonymous mapping that contains the region.
    Mapped(NonNull<u8>, usize),
}

// SAFETY: a `Region` is an address range that it owns alone, and that any thread may use. The arena gives each byte to
// one buffer at a time.
unsafe impl Send for Region {}
// SAFETY: the shared methods read immutable fields, or pass pages to the system that the caller promises are free.
// None of them accesses the bytes.
unsafe impl Sync for Region {}

impl Region {
    /// Private anonymous memory.
    pub fn anonymous(bytes: usize) -> io::Result<Region> {
        let len = whole_blocks(bytes)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "a region needs at least one byte"))?;
        Region::map(0, len, MapFlags::empty())
    }

    /// As `anonymous`, but as if the system had pages of `page_size` bytes. That is a multiple of their real size.
    #[cfg(test)]
    pub(crate) fn with_page_size(bytes: usize, page_size: usize) -> io::Result<Region> {
        let mut region = Region::aligned(bytes)?;
        assert!(page_size.is_multiple_of(region.page_size) && HUGEPAGE.is_multiple_of(page_size));
        region.page_size = page_size;
        Ok(region)
    }

    /// Memory that a device may read and write. It is aligned to `HUGEPAGE`, and a multiple of that long. It keeps its
    /// pages until it is dropped, and is unregistered before it is unmapped.
    pub(crate) fn registered(bytes: usize, dma: &Arc<dyn Dma>) -> io::Result<Region> {
        let len = bytes.max(1).checked_next_multiple_of(HUGEPAGE).ok_or(io::ErrorKind::OutOfMemory)?;
        let mut region = if dma.needs_hugepages() { Region::hugepages(len)? } else { Region::aligned(len)? };
        dma.register(region.addresses())?;
        region.dma = Some(Arc::clone(dma));
        Ok(region)
    }

    /// A device on PCIe uses the virtual addresses of the process, and some IOMMUs translate only 39 bits. The system
    /// would choose addresses of 47 bits. So these regions ask for places below 2^39, from the top down. DPDK takes its
    /// own from the bottom up.
    #[cfg(target_os = "linux")]
    fn hugepages(len: usize) -> io::Result<Region> {
        use std::sync::atomic::{AtomicUsize, Ordering};
        const IOMMU_ADDRESS_END: usize = 1 << 39;
        static TAKEN: AtomicUsize = AtomicUsize::new(0);
        let hint = IOMMU_ADDRESS_END.saturating_sub(TAKEN.fetch_add(len, Ordering::Relaxed)).saturating_sub(len);
        Region::map(hint, len, MapFlags::HUGETLB | MapFlags::HUGE_2MB | MapFlags::POPULATE).map_err(|error| {
            io::Error::new(
                error.kind(),
                "too few hugepages are free; raise vm.nr_hugepages as controlplane/pollux/docs/bare-metal.md says",
            )
        })
    }

    #[cfg(not(target_os = "linux"))]
    fn hugepages(_: usize) -> io::Result<Region> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux has hugepages"))
    }

    /// Ordinary pages that begin where a hugepage would.
    fn aligned(len: usize) -> io::Result<Region> {
        let mut region = Region::anonymous(len.saturating_add(HUGEPAGE))?;
        let start = region.base.addr().get();
        (region.base, region.len) = (region.at(start.next_multiple_of(HUGEPAGE) - start), len);
        Ok(region)
    }

    /// Transparent hugepages, or ordinary pages if the system has none. They take physical memory at once, because the
    /// fault of a hugepage can take milliseconds.
    pub(crate) fn contiguous(len: usize) -> io::Result<Region> {
        assert!(len > 0 && len.is_multiple_of(HUGEPAGE), "{len} bytes are no whole hugepages");
        let region = Region::aligned(len)?;
        #[cfg(target_os = "linux")]
        // SAFETY: the range is this region, and the advice changes no byte of it.
        let _refused = unsafe { rustix::mm::madvise(region.base.as_ptr().cast(), len, Advice::LinuxHugepage) };
        region.populate(0, len);
        Ok(region)
    }

    /// Asks for the pages on the NUMA node of the calling thread, whichever thread touches them first. If that node is
    /// full, or the system refuses, they come from any node. A thread with a policy of its own keeps that.
    pub(crate) fn on_own_node(self) -> Region {
        #[cfg(target_os = "linux")]
        {
            const NODES_MAX: usize = 64;
            let mut node = 0_u32;
            let mut policy = libc::MPOL_DEFAULT;
            // SAFETY: each call writes one integer to the variable whose address it gets, and takes 0 for no address.
            unsafe {
                libc::syscall(libc::SYS_getcpu, 0_usize, &raw mut node, 0_usize);
                libc::syscall(libc::SYS_get_mempolicy, &raw mut policy, 0_usize, 0_usize, 0_usize, 0_usize);
            }
            if let Some(mask) = 1_u64.checked_shl(node).filter(|_| policy == libc::MPOL_DEFAULT) {
                let start = self.base.as_ptr();
                let mode = libc::MPOL_PREFERRED as usize;
                // SAFETY: the range is this region, and a policy changes no byte of it. For a count of
                // `NODES_MAX + 1`, mbind reads `NODES_MAX` bits, and `mask` has that many.
                unsafe {
                    libc::syscall(libc::SYS_mbind, start, self.len, mode, &raw const mask, NODES_MAX + 1, 0_usize)
                };
            }
        }
        self
    }

    /// Whether these bytes lie in the region.
    pub(crate) fn contains(&self, bytes: &[u8]) -> bool {
        bytes.as_ptr().addr().wrapping_sub(self.base.addr().get()) < self.len
    }

    /// The region begins at the address `hint` if that is not 0 and the range is free.
    fn map(hint: usize, len: usize, flags: MapFlags) -> io::Result<Region> {
        let (hint, access) = (std::ptr::without_provenance_mut(hint), ProtFlags::READ | ProtFlags::WRITE);
        // SAFETY: no caller passes MAP_FIXED. So the system takes an unused range, and replaces no existing memory.
        let start = unsafe { mmap_anonymous(hint, len, access, MapFlags::PRIVATE | flags)? };
        let base = NonNull::new(start.cast::<u8>()).expect("the system maps nothing at address zero");
        let page_size = rustix::param::page_size();
        assert!(page_size.is_multiple_of(BLOCK_SIZE), "pages of the system are whole blocks");
        Ok(Region { base, len, page_size, backing: Backing::Mapped(base, len), dma: None })
    }

    /// Memory from the heap. It needs no system call, so tests can run under miri. Panics if the heap is exhausted.
    pub fn heap(bytes: usize) -> Region {
        let len = whole_blocks(bytes).expect("a heap region has between one block and isize::MAX bytes");
        // The layout asks for no alignment. For aligned memory, the allocator would write zeroes to every byte instead
        // of relying on zeroed pages of the system.
        let layout =
            Layout::array::<u8>(len.saturating_add(BLOCK_SIZE)).expect("a heap region is far below isize::MAX");
        // SAFETY: the layout's size is not zero.
        let pointer = unsafe { std::alloc::alloc_zeroed(layout) };
        let Some(start) = NonNull::new(pointer) else { std::alloc::handle_alloc_error(layout) };
        let skip = start.addr().get().next_multiple_of(BLOCK_SIZE) - start.addr().get();
        // SAFETY: less than a block is skipped, and the allocation is a block longer than the region.
        let base = unsafe { start.add(skip) };
        Region { base, len, page_size: BLOCK_SIZE, backing: Backing::Heap(start, layout), dma: None }
    }

    /// Another region, from the heap or from the system like this one. It is not registered.
    pub(crate) fn another(&self, bytes: usize) -> io::Result<Region> {
        match self.backing {
            Backing::Heap(..) => Ok(Region::heap(bytes)),
            Backing::Mapped(..) => Region::anonymous(bytes),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn page_size(&self) -> usize {
        self.page_size
    }

    /// The system rounds a range up to whole pages, so it would also act on the bytes after any other range. The last
    /// page may reach beyond the region, where the mapping holds nothing.
    fn assert_whole_pages(&self, offset: usize, bytes: usize) {
        let end = offset + bytes;
        assert!(offset.is_multiple_of(self.page_size), "byte {offset} begins no page");
        assert!(end == self.len || (end < self.len && end.is_multiple_of(self.page_size)), "byte {end} ends no page");
    }

    pub(crate) fn is_mapped(&self) -> bool {
        matches!(self.backing, Backing::Mapped(..))
    }

    pub(crate) fn is_registered(&self) -> bool {
        self.dma.is_some()
    }

    fn addresses(&self) -> Range<usize> {
        let start = self.base.as_ptr().expose_provenance();
        start..start + self.len
    }

    /// The address of the byte at `offset`. The pointer may access the rest of the region, too.
    pub(crate) fn at(&self, offset: usize) -> NonNull<u8> {
        assert!(offset < self.len, "byte {offset} of a region of {}", self.len);
        // SAFETY: the result lies inside the one allocation that `base` points to, as just asserted.
        unsafe { self.base.add(offset) }
    }

    /// Gives physical memory to `bytes` (whole pages) at `offset`, without changing their contents. Their first use is
    /// then faster. False if this kind of region or the system cannot do so.
    pub(crate) fn populate(&self, offset: usize, bytes: usize) -> bool {
        self.assert_whole_pages(offset, bytes);
        match self.backing {
            #[cfg(target_os = "linux")]
            Backing::Mapped(..) => {
                let start = self.at(offset).as_ptr().cast();
                // SAFETY: the range lies in this mapping (asserted above), and populating changes no byte of it.
                unsafe { rustix::mm::madvise(start, bytes, Advice::LinuxPopulateWrite) }.is_ok()
            }
            _ => false,
        }
    }

    /// Gives the physical memory of `bytes` (whole pages) at `offset` back to the system. They have unspecified values
    /// afterwards. False if the system did not take them.
    ///
    /// The caller promises that no buffer uses any of these bytes. The arena, the only caller, knows that from its page
    /// map.
    pub(crate) fn give_back(&self, offset: usize, bytes: usize) -> bool {
        self.assert_whole_pages(offset, bytes);
        // A device would go on using the old pages of a registered region.
        if !matches!(self.backing, Backing::Mapped(..)) || self.is_registered() {
            return false;
        }
        // On systems other than Linux, the hint may keep the pages.
        #[cfg(target_os = "linux")]
        let advice = Advice::LinuxDontNeed;
        #[cfg(not(target_os = "linux"))]
        let advice = Advice::DontNeed;
        // SAFETY: the range lies in this mapping (asserted above) and no one refers to its bytes (the caller's
        // promise); dropped pages read as zeroes, which are valid bytes.
        unsafe { rustix::mm::madvise(self.at(offset).as_ptr().cast(), bytes, advice) }.is_ok()
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        if let Some(dma) = &self.dma {
            dma.unregister(self.addresses());
        }
        match self.backing {
            // SAFETY: allocated in `heap`, at this start and with this very layout, and freed only here.
            Backing::Heap(start, layout) => unsafe { std::alloc::dealloc(start.as_ptr(), layout) },
            Backing::Mapped(start, len) => {
                // SAFETY: mapped by this region with this length, unmapped only here; buffers and parcels keep the
                // region alive, so nothing refers to it any more.
                let unmapped = unsafe { rustix::mm::munmap(start.as_ptr().cast(), len) };
                debug_assert!(unmapped.is_ok(), "unmapping a whole mapping cannot fail");
            }
        }
    }
}

/// Maps the first `len` bytes of a file for reading and writing. Other processes that map the file see the changes.
pub(crate) fn map_shared(file: impl std::os::fd::AsFd, len: usize) -> io::Result<*mut std::ffi::c_void> {
    // SAFETY: a null hint lets the system choose an unused range, so that no existing memory is replaced.
    Ok(unsafe { mmap(std::ptr::null_mut(), len, ProtFlags::READ | ProtFlags::WRITE, MapFlags::SHARED, file, 0)? })
}

/// `bytes` rounded up to whole blocks. None if that is zero, or more than an allocation can have.
fn whole_blocks(bytes: usize) -> Option<usize> {
    let len = bytes.checked_next_multiple_of(BLOCK_SIZE)?;
    (len > 0 && isize::try_from(len).is_ok()).then_some(len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(all(target_os = "linux", not(miri)))]
    fn a_region_prefers_the_numa_node_of_its_thread() {
        let region = Region::anonymous(1 << 20).unwrap().on_own_node();
        let start = format!("{:x} ", region.base.addr());
        // A kernel without NUMA lacks this file, and a container may forbid policies.
        let Ok(maps) = std::fs::read_to_string("/proc/self/numa_maps") else { return };
        let is_confined = !std::fs::read_to_string("/proc/self/status").unwrap().contains("Seccomp:\t0");
        assert!(is_confined || maps.lines().any(|line| line.starts_with(&start) && line.contains("prefer:")), "{maps}");
    }

    #[test]
    fn lengths_are_rounded_up_to_blocks_and_checked() {
        assert_eq!(Region::heap(1).len(), BLOCK_SIZE);
        assert_eq!(Region::heap(BLOCK_SIZE + 1).len(), 2 * BLOCK_SIZE);
        assert_eq!(whole_blocks(0), None);
        assert_eq!(whole_blocks(usize::MAX), None);
    }

    #[test]
    #[cfg_attr(miri, ignore = "maps memory")]
    fn a_mapping_is_zeroed_and_writable_and_gives_pages_back() {
        let region = Region::anonymous(1 << 20).unwrap();
        let last = region.at(region.len() - 1);
        // SAFETY: the test is the only user of this region.
        unsafe {
            assert_eq!(last.read(), 0);
            last.write(7);
            assert_eq!(last.read(), 7);
            let populates = region.populate(0, region.len());
            assert!(populates || !cfg!(target_os = "linux"));
            assert_eq!(last.read(), 7, "populating changes nothing");
            assert!(region.give_back(region.len() - region.page_size(), region.page_size()));
            if cfg!(target_os = "linux") {
                assert_eq!(last.read(), 0);
            }
        }
        assert!(Region::anonymous(0).is_err());
    }

    #[test]
    #[cfg_attr(miri, ignore = "maps memory")]
    #[should_panic(expected = "ends no page")]
    fn a_part_of_a_page_is_never_given_back() {
        Region::with_page_size(1 << 20, 64 << 10).unwrap().give_back(0, BLOCK_SIZE);
    }

    #[test]
    #[cfg_attr(miri, ignore = "maps memory")]
    fn large_pages_go_back_only_when_no_buffer_uses_them() {
        const PAGE: usize = 64 << 10;
        // This kernel may not round up to 64 KiB, so `assert_whole_pages` stands in for it. The last page is not whole.
        let bytes = 64 * PAGE + 3 * BLOCK_SIZE;
        let arena = crate::Arena::new(base::CoreId(0), Region::with_page_size(bytes, PAGE).unwrap());
        let mut random = base::Random::from_seed(1);
        let mut buffers = Vec::new();
        let mut released = 0;
        for _ in 0..200 {
            for _ in 0..random.below(40) {
                buffers.extend(arena.copy(&vec![7; 1 + random.below(40 * BLOCK_SIZE as u64) as usize]));
                arena.touch_ahead();
            }
            buffers.retain(|_| random.below(2) == 0);
            for _ in 0..20 {
                released += arena.release_idle(BLOCK_SIZE * (1 + random.below(300) as usize));
            }
            assert!(buffers.iter().all(|buffer| buffer[0] == 7 && buffer[buffer.len() - 1] == 7));
        }
        assert!(released > bytes, "only {released} bytes went back");
        drop(buffers);
        for _ in 0..3 {
            arena.release_idle(bytes);
        }
        assert_eq!(arena.touched_bytes(), 0);
    }

    #[test]
    fn a_heap_region_keeps_its_pages() {
        let region = Region::heap(2 * BLOCK_SIZE);
        assert!(!region.give_back(0, BLOCK_SIZE) && !region.populate(0, BLOCK_SIZE));
        assert_eq!(region.len(), 2 * BLOCK_SIZE);
    }

    #[derive(Debug, Default)]
    struct Device {
        hugepages: bool,
        registered: std::sync::Mutex<Vec<Range<usize>>>,
    }

    impl Dma for Device {
        fn needs_hugepages(&self) -> bool {
            self.hugepages
        }

        fn register(&self, addresses: Range<usize>) -> io::Result<()> {
            self.registered.lock().unwrap().push(addresses);
            Ok(())
        }

        fn unregister(&self, addresses: Range<usize>) {
            // SAFETY: a region is still mapped when it is unregistered. If it is not, the test crashes here.
            unsafe { std::ptr::with_exposed_provenance::<u8>(addresses.end - 1).read_volatile() };
            self.registered.lock().unwrap().retain(|other| *other != addresses);
        }
    }

    #[test]
    #[cfg_attr(miri, ignore = "maps memory")]
    fn a_registered_region_is_aligned_keeps_its_pages_and_is_unregistered_while_it_is_mapped() {
        for hugepages in [false, true] {
            let device = Arc::new(Device { hugepages, ..Device::default() });
            match Region::registered(HUGEPAGE + 1, &(device.clone() as Arc<dyn Dma>)) {
                Ok(region) => {
                    assert_eq!(*device.registered.lock().unwrap(), [region.addresses()]);
                    assert_eq!((region.addresses().start % HUGEPAGE, region.len()), (0, 2 * HUGEPAGE));
                    assert!(!region.give_back(0, HUGEPAGE));
                    assert!(!hugepages || region.addresses().end <= 1 << 39, "a narrow IOMMU reaches it");
                }
                Err(error) => assert!(hugepages && error.to_string().contains("hugepages"), "{error}"),
            }
            assert!(device.registered.lock().unwrap().is_empty());
        }
    }

    #[test]
    #[cfg_attr(miri, ignore = "maps memory")]
    fn an_oversized_buffer_comes_from_the_reserve_which_stays_registered_while_it_is_used() {
        let device = Arc::new(Device::default());
        let size = crate::ArenaSize { bytes: HUGEPAGE, oversized_max: 2 * HUGEPAGE };
        let arena = crate::Arena::for_device(base::CoreId(0), size, Some(device.clone())).unwrap();
        assert!(arena.allocate_oversized(2 * HUGEPAGE + 1).is_none());
        assert!(arena.contiguous_sibling(1).is_none(), "the device could not reach it");
        drop((arena.allocate_oversized(1).unwrap(), arena.try_allocate(HUGEPAGE).unwrap()));
        assert_eq!(arena.touched_bytes(), 0, "no memory can go back to the system");
        let parcel = arena.allocate_oversized(2 * HUGEPAGE).unwrap().freeze().into_parcel();
        assert!(arena.allocate_oversized(1).is_none(), "there is one at a time");
        drop(arena);
        assert_eq!(device.registered.lock().unwrap()[1].start, parcel.as_ptr().addr());
        drop(parcel);
        assert!(device.registered.lock().unwrap().is_empty());
    }
}
