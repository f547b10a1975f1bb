//! The memory from which the cards send without a copy.

use crate::error::{DpdkError, check};
use crate::handle::EthernetDevice;
use arena::Dma;
use base::DmaAddresses;
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, OnceLock};

/// Regions that a process can register. DPDK itself has only 128 lists of memory.
const REGIONS_MAX: usize = 128;
/// Bytes of a hugepage. Its physical addresses are contiguous.
const PAGE: usize = 2 << 20;

/// How the cards of a process reach memory. The default is for virtual devices, which read with the CPU.
#[derive(Debug, Default)]
pub struct MemoryPlan {
    /// None if no device is on PCIe.
    pub addresses: Option<DmaAddresses>,
    /// The cards for which each region has to be mapped.
    pub mapped_for: Vec<EthernetDevice>,
}

#[derive(Debug, Default)]
struct Region {
    start: AtomicUsize,
    /// Becomes 0 when the region is unregistered.
    end: AtomicUsize,
    /// The cards get copies of these bytes.
    is_withheld: AtomicBool,
    /// The physical address of each page, if the cards use those.
    pages: OnceLock<Vec<u64>>,
}

/// The regions that all network devices of a process can read.
#[derive(Debug)]
pub struct CardMemory {
    plan: MemoryPlan,
    regions: [Region; REGIONS_MAX],
    count: AtomicUsize,
    /// Cores create their arenas at the same time. Readers need no lock.
    writer: Mutex<()>,
}

impl CardMemory {
    pub fn new(plan: MemoryPlan) -> Arc<CardMemory> {
        let regions = std::array::from_fn(|_| Region::default());
        Arc::new(CardMemory { plan, regions, count: AtomicUsize::new(0), writer: Mutex::new(()) })
    }

    /// Registers each region with the drive, and then with the cards.
    pub fn dma(self: &Arc<CardMemory>, drive: Option<Arc<dyn Dma>>) -> Arc<dyn Dma> {
        Arc::new(DriveAndCards { drive, cards: Arc::clone(self) })
    }

    /// Hides the region with these bytes from `contains`. Call this before anything is sent from it.
    pub fn withhold(&self, bytes: &[u8]) {
        if let Some(region) = self.region_of(bytes) {
            region.is_withheld.store(true, Relaxed);
        }
    }

    /// Whether a card can read these bytes as one buffer.
    #[inline]
    pub fn contains(&self, bytes: &[u8]) -> bool {
        self.find(bytes).is_some()
    }

    /// The address at which a card reads bytes that this memory contains.
    #[inline]
    pub(crate) fn dma_address(&self, bytes: &[u8]) -> u64 {
        match self.plan.addresses {
            Some(DmaAddresses::Physical) => self.find(bytes).expect("an external piece is in registered memory"),
            _ => bytes.as_ptr().addr() as u64,
        }
    }

    #[inline]
    fn region_of(&self, bytes: &[u8]) -> Option<&Region> {
        let first = bytes.as_ptr().addr();
        let holds =
            |region: &&Region| region.start.load(Relaxed) <= first && first + bytes.len() <= region.end.load(Relaxed);
        self.regions[..self.count.load(Acquire)].iter().find(holds)
    }

    #[inline]
    fn find(&self, bytes: &[u8]) -> Option<u64> {
        let first = bytes.as_ptr().addr();
        let region = self.region_of(bytes).filter(|region| !region.is_withheld.load(Relaxed))?;
        match region.pages.get() {
            None => Some(first as u64),
            Some(pages) => physical_address(pages, first - region.start.load(Relaxed), bytes.len()),
        }
    }

    fn add(&self, addresses: &Range<usize>) -> io::Result<()> {
        let _writer = self.writer.lock().expect("nothing panics with this lock");
        let count = self.count.load(Relaxed);
        let region = self.regions.get(count).ok_or_else(|| io::Error::other("there are too many regions"))?;
        let is_physical = self.plan.addresses == Some(DmaAddresses::Physical);
        let pages = is_physical.then(|| physical_pages(addresses)).transpose().map_err(io::Error::other)?;
        self.map(addresses).map_err(|error| io::Error::other(format!("{error}; raise `ulimit -l`")))?;
        if let Some(pages) = pages {
            region.pages.set(pages).expect("each entry is used once");
        }
        region.start.store(addresses.start, Relaxed);
        region.end.store(addresses.end, Relaxed);
        self.count.store(count + 1, Release);
        Ok(())
    }

    fn remove(&self, addresses: &Range<usize>) {
        let _writer = self.writer.lock().expect("nothing panics with this lock");
        let is_it = |region: &&Region| (region.start.load(Relaxed)..region.end.load(Relaxed)) == *addresses;
        if let Some(region) = self.regions.iter().find(is_it) {
            region.end.store(0, Relaxed);
            self.unmap(addresses);
        }
    }

    fn map(&self, addresses: &Range<usize>) -> Result<(), DpdkError> {
        if self.plan.addresses.is_none() {
            return Ok(());
        }
        // SAFETY: DPDK only records the addresses. The EAL has started, because there is a card.
        check(unsafe { call!(pd_register_memory(addresses.start, addresses.len())) }, "register the memory")?;
        for card in &self.plan.mapped_for {
            // SAFETY: the kernel checks the addresses. A card only reads this memory, and only where a frame points.
            let result = unsafe { call!(pd_map(card.raw(), addresses.start, addresses.len())) };
            check(result, "map the memory").inspect_err(|_| self.unmap(addresses))?;
        }
        Ok(())
    }

    fn unmap(&self, addresses: &Range<usize>) {
        for card in &self.plan.mapped_for {
            // SAFETY: DPDK refuses unknown addresses. No frame points there, because a frame keeps its region alive.
            unsafe { call!(pd_unmap(card.raw(), addresses.start, addresses.len())) }
        }
        if self.plan.addresses.is_some() {
            // SAFETY: DPDK only looks the addresses up.
            unsafe { call!(pd_unregister_memory(addresses.start, addresses.len())) }
        }
    }
}

fn physical_pages(addresses: &Range<usize>) -> Result<Vec<u64>, DpdkError> {
    assert!(addresses.start.is_multiple_of(PAGE));
    let of_page = |address: usize| {
        let mut physical = 0;
        // SAFETY: DPDK asks the kernel about the address, and writes only the number.
        let result = unsafe { call!(pd_physical_address(address, &mut physical)) };
        check(result, "find a physical address").map(|_| physical)
    };
    addresses.clone().step_by(PAGE).map(of_page).collect()
}

/// None if the `len` bytes from `position` in a region continue on the next page, which may lie anywhere.
fn physical_address(pages: &[u64], position: usize, len: usize) -> Option<u64> {
    let within = position % PAGE;
    (within + len <= PAGE).then(|| pages[position / PAGE] + within as u64)
}

#[derive(Debug)]
struct DriveAndCards {
    drive: Option<Arc<dyn Dma>>,
    cards: Arc<CardMemory>,
}

impl Dma for DriveAndCards {
    /// A card gets the same kind of pages from us as from DPDK.
    fn needs_hugepages(&self) -> bool {
        // SAFETY: the function only reads DPDK's configuration.
        let for_cards = self.cards.plan.addresses.is_some() && unsafe { call!(pd_has_hugepages()) };
        for_cards || self.drive.as_ref().is_some_and(|drive| drive.needs_hugepages())
    }

    /// SPDK comes first. It would not map memory that DPDK already knows.
    fn register(&self, addresses: Range<usize>) -> io::Result<()> {
        self.drive.as_ref().map_or(Ok(()), |drive| drive.register(addresses.clone()))?;
        if let Err(error) = self.cards.add(&addresses) {
            tracing::warn!(%error, "the network card cannot read memory, so records are copied");
        }
        Ok(())
    }

    fn unregister(&self, addresses: Range<usize>) {
        self.cards.remove(&addresses);
        if let Some(drive) = &self.drive {
            drive.unregister(addresses);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arena::{Arena, ArenaSize};

    #[test]
    fn a_region_is_known_to_the_drive_and_the_cards_while_it_lives() {
        let drive = CardMemory::new(MemoryPlan::default());
        let cards = CardMemory::new(MemoryPlan::default());
        let size = ArenaSize { bytes: 1 << 20, oversized_max: 1 << 20 };
        let arena = Arena::for_device(base::CoreId(0), size, Some(cards.dma(Some(drive.dma(None))))).unwrap();
        let buffer = arena.copy(&[1; 4096]).unwrap();
        assert!(drive.contains(&buffer) && cards.contains(&buffer) && !cards.contains(&[1; 4096]));
        drop((arena, buffer));
        assert!([drive, cards].iter().flat_map(|memory| &memory.regions).all(|region| region.end.load(Relaxed) == 0));
    }

    #[test]
    fn a_piece_has_a_physical_address_only_within_one_page() {
        let pages = [8 << 21, 3 << 21];
        assert_eq!(physical_address(&pages, PAGE - 10, 10), Some((9 << 21) - 10));
        assert_eq!(physical_address(&pages, PAGE - 10, 11), None);
        assert_eq!(physical_address(&pages, PAGE + 5, 11), Some((3 << 21) + 5));
    }
}
