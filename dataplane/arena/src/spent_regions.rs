//! The memory of oversized buffers that have ended. To unmap 100 MiB at once would hold a loop for milliseconds, so
//! their pages go back to the system in slices.

use crate::region::Region;
use std::collections::VecDeque;

/// A shorter region is unmapped at once.
const SLICED_BYTES_MIN: usize = 2 << 20;
/// With more regions, the oldest is unmapped at once. So the memory stays limited if nobody calls `release`.
const REGIONS_MAX: usize = 2;

#[derive(Default)]
pub(crate) struct SpentRegions {
    /// The oldest first.
    regions: VecDeque<Region>,
    /// Bytes at the start of the oldest region that the system has back.
    released: usize,
}

impl SpentRegions {
    pub(crate) fn is_empty(&self) -> bool {
        self.regions.is_empty()
    }

    /// No buffer may use the region any more.
    pub(crate) fn push(&mut self, region: Region) {
        if region.is_mapped() && region.len() >= SLICED_BYTES_MIN {
            self.regions.push_back(region);
        }
        if self.regions.len() > REGIONS_MAX {
            self.unmap_oldest();
        }
    }

    /// Gives `budget` bytes back, rounded up to whole pages.
    pub(crate) fn release(&mut self, budget: usize) {
        let Some(region) = self.regions.front() else { return };
        let bytes = budget.next_multiple_of(region.page_size());
        if self.released + bytes < region.len() && region.give_back(self.released, bytes) {
            self.released += bytes;
        } else {
            self.unmap_oldest();
        }
    }

    fn unmap_oldest(&mut self) {
        self.regions.pop_front();
        self.released = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(miri, ignore = "maps memory")]
    fn regions_go_back_in_slices_and_few_wait_for_that() {
        let mut spent = SpentRegions::default();
        (0..5).for_each(|_| spent.push(Region::anonymous(8 << 20).unwrap()));
        let mut slices = 0;
        while !spent.is_empty() {
            spent.release(1 << 20);
            slices += 1;
        }
        assert_eq!(slices, 8 * REGIONS_MAX);
    }
}
