//! Keeps room for the followers of tiered logs.

use super::Store;
use crate::api::LogSlot;

/// Rolls the active segment if those of all replicated, tiered logs hold too many bytes (dataplane/TIERED.md). Call it
/// regularly for each tiered log.
pub fn bound_active_segment(store: &mut Store, slot: LogSlot, is_replicated: bool) {
    if store.takes_changes() && !store.truncations.is_running(slot) {
        store.tier.bound_active_segment(slot, is_replicated, &mut store.resources);
    }
}
