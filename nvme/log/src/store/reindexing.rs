//! Gives an extent another index, for `pollux repair`. A running store never calls this.

use super::Store;
use crate::api::{ChangeError, LogSlot};
use crate::scrub::stage_index;
use crate::space::core_space::NoSpace;
use base::{Now, Tenancy};
use nvme_format::index::IndexEntry;

/// Replaces the index of an extent by entries from `IndexRebuild` or `split_stretch`. They begin at its first byte.
/// Stretches that the extent has closed after them keep their entries.
pub fn reindex_extent(
    store: &mut Store,
    now: Now,
    slot: LogSlot,
    tenancy: Tenancy,
    entries: &[IndexEntry],
) -> Result<(), ChangeError> {
    let partition = store.resources.partitions.get(slot).ok_or(ChangeError::Unknown)?;
    let extent = partition.parts().extent(tenancy).ok_or(ChangeError::Unknown)?;
    let closed = extent.open_stretch().map_or(extent.state().len, |open| open.start);
    let given = entries.last().map_or(0, IndexEntry::end);
    let later = extent.state().entries.iter().filter(|entry| u64::from(entry.position) >= given);
    let entries: Vec<IndexEntry> = entries.iter().chain(later).filter(|it| it.end() <= closed).copied().collect();
    let end = entries.iter().try_fold(0, |at, entry| (u64::from(entry.position) == at).then(|| entry.end()));
    if end != Some(closed) {
        return Err(ChangeError::OutOfRange);
    }
    if store.truncations.is_running(slot) {
        return Err(ChangeError::Pressure);
    }
    stage_index(now, slot, tenancy, entries, &mut store.resources).map_err(|why| match why {
        NoSpace::Yet => ChangeError::Pressure,
        NoSpace::Full => ChangeError::Full,
    })
}
