//! The function of `Store` that keeps room for the followers of tiered logs.

use super::Store;
use crate::api::LogSlot;

impl Store {
    /// Rolls the active segment if those of all replicated, tiered logs hold too many bytes (nvme/TIERING.md). Call it
    /// regularly for each tiered log.
    pub fn bound_active_segment(&mut self, slot: LogSlot, is_replicated: bool) {
        if self.takes_changes() && !self.truncations.is_running(slot) {
            self.tier.bound_active_segment(slot, is_replicated, &mut self.resources);
        }
    }
}
