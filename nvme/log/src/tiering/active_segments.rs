//! Bounds the bytes in the active segments of replicated, tiered logs.
//!
//! A follower can evict only what its leader has rolled and copied, and the leader does not know when the follower is
//! short of space. So all replicas roll long before that.

use crate::api::LogSlot;
use base::SortedMap;

#[derive(Default)]
pub struct ActiveSegments {
    /// As they were last noted.
    sizes: SortedMap<LogSlot, u64>,
    total: u64,
}

impl ActiveSegments {
    pub fn note(&mut self, slot: LogSlot, bytes: u64) {
        self.total -= self.sizes.insert(slot, bytes).unwrap_or(0);
        self.total += bytes;
    }

    pub fn forget(&mut self, slot: LogSlot) {
        self.total -= self.sizes.remove(&slot).unwrap_or(0);
    }

    /// Above the budget, the segments of at least the mean size roll. Smaller ones would make many small objects.
    pub fn has_to_roll(&self, slot: LogSlot, budget: u64) -> bool {
        let is_large = |bytes: &u64| *bytes >= self.total.div_ceil(self.sizes.len() as u64);
        self.total > budget && self.sizes.get(&slot).is_some_and(is_large)
    }
}
