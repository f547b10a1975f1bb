//! The memory from which the cards send without a copy.

use crate::device::EthernetDevice;
use crate::error::{DpdkError, check};
use arena::Dma;
use std::io;
use std::ops::Range;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::{Arc, Mutex};

/// Regions that a process can register. DPDK itself has only 128 lists of memory.
const REGIONS_MAX: usize = 128;

/// The regions that all network devices of a process can read.
#[derive(Debug)]
pub struct CardMemory {
    /// The devices on PCIe. A virtual device reads with the CPU, and needs no mapping.
    cards: Vec<EthernetDevice>,
    /// SPDK maps the memory for a drive on PCIe. All devices of a process share one address space in the IOMMU.
    is_mapped_by_spdk: bool,
    /// The start and the end of each region. The end becomes 0 when the region is unregistered.
    regions: [(AtomicUsize, AtomicUsize); REGIONS_MAX],
    count: AtomicUsize,
    /// Cores create their arenas at the same time. Readers need no lock.
    writer: Mutex<()>,
}

impl CardMemory {
    pub fn new(cards: Vec<EthernetDevice>, is_mapped_by_spdk: bool) -> Arc<CardMemory> {
        let (regions, count) = (std::array::from_fn(|_| Default::default()), AtomicUsize::new(0));
        Arc::new(CardMemory { cards, is_mapped_by_spdk, regions, count, writer: Mutex::new(()) })
    }

    /// Registers each region with the drive, and then with the cards.
    pub fn dma(self: &Arc<CardMemory>, drive: Option<Arc<dyn Dma>>) -> Arc<dyn Dma> {
        Arc::new(DriveAndCards { drive, cards: Arc::clone(self) })
    }

    #[inline]
    pub fn contains(&self, bytes: &[u8]) -> bool {
        let first = bytes.as_ptr().addr();
        let holds = |(start, end): &(AtomicUsize, AtomicUsize)| {
            start.load(Relaxed) <= first && first + bytes.len() <= end.load(Relaxed)
        };
        self.regions[..self.count.load(Acquire)].iter().any(holds)
    }

    fn add(&self, addresses: &Range<usize>) -> io::Result<()> {
        let _writer = self.writer.lock().expect("nothing panics with this lock");
        let count = self.count.load(Relaxed);
        let (start, end) = self.regions.get(count).ok_or_else(|| io::Error::other("there are too many regions"))?;
        self.map(addresses).map_err(io::Error::other)?;
        start.store(addresses.start, Relaxed);
        end.store(addresses.end, Relaxed);
        self.count.store(count + 1, Release);
        Ok(())
    }

    fn remove(&self, addresses: &Range<usize>) {
        let _writer = self.writer.lock().expect("nothing panics with this lock");
        let is_it = |(start, end): &&(AtomicUsize, AtomicUsize)| (start.load(Relaxed)..end.load(Relaxed)) == *addresses;
        if let Some((_, end)) = self.regions.iter().find(is_it) {
            end.store(0, Relaxed);
            self.unmap(addresses);
        }
    }

    fn unmapped_cards(&self) -> &[EthernetDevice] {
        if self.is_mapped_by_spdk { &[] } else { &self.cards }
    }

    fn map(&self, addresses: &Range<usize>) -> Result<(), DpdkError> {
        if self.cards.is_empty() {
            return Ok(());
        }
        // SAFETY: DPDK only records the addresses. The EAL has started, because there is a card.
        check(unsafe { call!(pd_register_memory(addresses.start, addresses.len())) }, "register the memory")?;
        for card in self.unmapped_cards() {
            // SAFETY: the kernel checks the addresses. A card only reads this memory, and only where a frame points.
            let result = unsafe { call!(pd_map(card.raw(), addresses.start, addresses.len())) };
            check(result, "map the memory").inspect_err(|_| self.unmap(addresses))?;
        }
        Ok(())
    }

    fn unmap(&self, addresses: &Range<usize>) {
        for card in self.unmapped_cards() {
            // SAFETY: DPDK refuses unknown addresses. No frame points there, because a frame keeps its region alive.
            unsafe { call!(pd_unmap(card.raw(), addresses.start, addresses.len())) }
        }
        if !self.cards.is_empty() {
            // SAFETY: DPDK only looks the addresses up.
            unsafe { call!(pd_unregister_memory(addresses.start, addresses.len())) }
        }
    }
}

#[derive(Debug)]
struct DriveAndCards {
    drive: Option<Arc<dyn Dma>>,
    cards: Arc<CardMemory>,
}

impl Dma for DriveAndCards {
    fn needs_hugepages(&self) -> bool {
        !self.cards.cards.is_empty() || self.drive.as_ref().is_some_and(|drive| drive.needs_hugepages())
    }

    /// SPDK comes first. It would not map memory that DPDK already knows.
    fn register(&self, addresses: Range<usize>) -> io::Result<()> {
        self.drive.as_ref().map_or(Ok(()), |drive| drive.register(addresses.clone()))?;
        if let Err(error) = self.cards.add(&addresses) {
            tracing::warn!(%error, "the network card cannot read memory, so records are copied; raise `ulimit -l`");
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
        let (drive, cards) = (CardMemory::new(Vec::new(), false), CardMemory::new(Vec::new(), false));
        let size = ArenaSize { bytes: 1 << 20, oversized_max: 1 << 20 };
        let arena = Arena::for_device(base::CoreId(0), size, Some(cards.dma(Some(drive.dma(None))))).unwrap();
        let buffer = arena.copy(&[1; 4096]).unwrap();
        assert!(drive.contains(&buffer) && cards.contains(&buffer) && !cards.contains(&[1; 4096]));
        drop((arena, buffer));
        assert!([drive, cards].iter().flat_map(|memory| &memory.regions).all(|(_, end)| end.load(Relaxed) == 0));
    }
}
