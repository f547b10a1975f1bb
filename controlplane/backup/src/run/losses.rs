//! Finds the packs that a store has lost, as to a bucket's rule of expiry, so that no further point builds on them.

use crate::error::Result;
use crate::format::finding::FindingKind;
use crate::format::keys::{PACKS, PackName};
use crate::format::point::Point;
use crate::format::series::Series;
use crate::store::Store;
use base::{SortedMap, SortedSet};

/// The packs that a stored point needs.
pub(super) struct NeededPacks {
    series: SortedMap<String, Series>,
    firsts: SortedMap<String, u64>,
}

impl NeededPacks {
    pub fn of(point: &Point) -> NeededPacks {
        NeededPacks { series: point.series.clone(), firsts: point.first_packs() }
    }

    /// The key of the last missing pack of each series.
    pub fn find_missing(&self, store: &Store) -> Result<Vec<String>> {
        let mut missing = Vec::new();
        for (name, series) in &self.series {
            let first = self.firsts[name];
            let keys = |positions: std::ops::Range<u64>| positions.filter_map(move |it| series.key(name, it));
            // The store also has the many small packs of earlier points, so a listing of those would be long.
            let small: Vec<String> = keys(first.max(series.next_pack)..series.next_position()).collect();
            let mut last = store.missing(&small)?.pop();
            if last.is_none() && first < series.next_pack {
                let listed = store.list(&format!("{PACKS}{name}/"))?;
                let listed: SortedSet<String> = listed.into_iter().map(|object| object.key).collect();
                last = keys(first..series.next_pack).rfind(|key| !listed.contains(key));
            }
            missing.extend(last);
        }
        Ok(missing)
    }
}

/// Marks the partitions that need this pack or an earlier one of its series. The next round copies them again. A restore
/// reads the packs of a series as one range, so none of them may begin before the gap.
pub(super) fn on_lost_pack(point: &mut Point, key: &str, reason: &str) {
    let Some(pack) = PackName::parse(key) else { return };
    let name = pack.series_if_small().unwrap_or(pack.folder);
    let position = match pack.series_if_small() {
        Some(_) => point.series.get(name).and_then(|series| series.position_of_small(&pack)),
        None => Some(pack.number),
    };
    // A small pack without a position was merged meanwhile. The merge has noticed the loss.
    let Some(position) = position else { return };
    let mut is_needed = false;
    point.for_each_copy(name, |copy| {
        if copy.marks.first_pack().is_some_and(|first| first <= position) {
            copy.is_damaged = true;
            is_needed = true;
        }
    });
    if is_needed {
        let text = format!(
            "the object {key} is damaged: {reason}. Its partitions are copied again, but earlier restore points may \
             lack records; let nothing but --keep delete objects of the store"
        );
        point.findings.add(FindingKind::Damaged, text);
    }
}
