//! Extents that a pass of the cleaner has replaced, while responses that began before may still need them.
//!
//! A response names some of its bytes by their position in the log, and holds no lease on them. So the store keeps each
//! replaced extent readable. It does so for one lease time after a reader last located bytes in the extent. Until then,
//! the extent stays in quarantine (nvme/README.md rule 7). An *old copy* is such an extent of a cleaned part.

use crate::api::{LogPart, LogSlot};
use crate::partition::extent::Extent;
use crate::read::read_cache::ReadCache;
use base::{Monotonic, SortedMap, SortedSet, Tenancy};

/// A partition, a part of its log, and the position at which an extent ends there.
type Place = (LogSlot, LogPart, u64);

#[derive(Default)]
pub struct ReplacedExtents {
    extents: SortedMap<Place, Extent>,
    places: SortedMap<Tenancy, Place>,
    expiries: SortedSet<(Monotonic, Place)>,
    old_copy_bytes: u64,
}

impl ReplacedExtents {
    pub fn add(&mut self, slot: LogSlot, part: LogPart, extent: Extent) {
        let place = (slot, part, extent.end());
        self.places.insert(extent.state().tenancy, place);
        self.expiries.insert((extent.located_until(), place));
        self.old_copy_bytes += old_copy_bytes(part, &extent);
        let earlier = self.extents.insert(place, extent);
        debug_assert!(earlier.is_none(), "no pass uses a position again");
    }

    /// The extent that held the byte at this position.
    pub fn extent_at(&self, slot: LogSlot, part: LogPart, position: u64) -> Option<&Extent> {
        let (_, extent) = self.extents.range((slot, part, position.checked_add(1)?)..=(slot, part, u64::MAX)).next()?;
        (extent.position() <= position).then_some(extent)
    }

    /// The space that old copies take on the device.
    pub fn old_copy_bytes(&self) -> u64 {
        self.old_copy_bytes
    }

    pub fn has_any_of(&self, slot: LogSlot) -> bool {
        self.extents.keys().any(|(of, ..)| *of == slot)
    }

    /// Returns whether any of the extents is an old copy of this log.
    pub fn has_old_copy_of(&self, slot: LogSlot) -> bool {
        self.extents.range((slot, LogPart::Cleaned, 0)..=(slot, LogPart::Cleaned, u64::MAX)).next().is_some()
    }

    pub fn extent(&self, tenancy: Tenancy) -> Option<&Extent> {
        self.extents.get(self.places.get(&tenancy)?)
    }

    pub fn is_empty(&self) -> bool {
        self.extents.is_empty()
    }

    /// Forgets the extents whose time is over. The quarantine wakes the store then.
    pub fn expire(&mut self, now: Monotonic, cache: &mut ReadCache) {
        while !self.is_empty()
            && let Some((_, place @ (_, part, _))) = self.expiries.first().copied().filter(|(at, _)| *at <= now)
        {
            self.expiries.pop_first();
            if let Some(extent) = self.extents.remove(&place) {
                self.places.remove(&extent.state().tenancy);
                self.old_copy_bytes -= old_copy_bytes(part, &extent);
                cache.remove_index(extent.state().tenancy);
            }
        }
        debug_assert!(!self.is_empty() || self.old_copy_bytes == 0);
    }
}

fn old_copy_bytes(part: LogPart, extent: &Extent) -> u64 {
    match part {
        LogPart::Cleaned => extent.state().blocks.bytes(),
        LogPart::Appended => 0,
    }
}
