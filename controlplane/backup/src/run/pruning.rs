//! The retention of a backup: deletes old points, and then the objects that no kept point needs. A run may write
//! further points meanwhile.

use crate::error::{BackupError, Result};
use crate::format::keys::{BASES, BaseName, PACKS, POINTS, PackName, point_key, point_number};
use crate::format::point::Point;
use crate::now_ms;
use crate::points::Points;
use crate::store::Store;
use base::ColdSort;
use std::time::Duration;
use tier_process::ListedObject;

/// A store may list its times in whole seconds.
const LISTED_TIME_ERROR_MS: i64 = 1000;

/// One application of the retention.
pub(super) struct Pruning<'a> {
    store: &'a Store,
    /// The points before this one are gone, also after a failure.
    pub first_kept: u64,
}

impl<'a> Pruning<'a> {
    pub fn new(store: &'a Store) -> Pruning<'a> {
        Pruning { store, first_kept: 0 }
    }

    /// A store that locks young objects refuses some points. The packs of the earlier ones still go.
    pub fn run(&mut self, keep: Duration) -> Result<()> {
        let points = Points::list(self.store)?;
        // One clock that runs ahead deletes nothing, and neither does a long time without new points.
        let now = now_ms().min(points.written_ms.saturating_add(LISTED_TIME_ERROR_MS));
        let limit = now.saturating_sub(keep.as_millis().try_into().unwrap_or(i64::MAX));
        let deleted = self.delete_points(&points, limit);
        let swept = self.delete_unneeded(&points);
        deleted.and(swept)
    }

    /// Deletes the points before the newest restore point from before `limit`. So a point always stays.
    ///
    /// A run whose clock was behind writes a point that looks old. So this reads each earlier point too, and stops
    /// before the first one that is younger than `limit`.
    fn delete_points(&mut self, points: &Points<'_>, limit: i64) -> Result<()> {
        let Some(candidate) = points.at(limit)?.map(|point| point.number) else { return Ok(()) };
        let mut remaining = points.numbers.iter().peekable();
        for number in points.numbers.iter().take_while(|number| **number <= candidate) {
            match points.read(*number) {
                // A time in the future would stop the retention until then.
                Ok(point) if point.time_ms > now_ms() => {}
                Ok(point) if point.time_ms > limit => break,
                Ok(point) if point.is_whole() => {
                    // They go in their order, which a run relies on when it takes the next number.
                    while let Some(earlier) = remaining.next_if(|earlier| *earlier < number) {
                        self.store.delete(&[point_key(*earlier)])?;
                    }
                    self.first_kept = *number;
                }
                Ok(_) | Err(BackupError::Damaged { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn delete_unneeded(&self, points: &Points<'_>) -> Result<()> {
        let Some(newest) = points.numbers.last() else { return Ok(()) };
        let newest = points.read(*newest)?;
        // Without an oldest point, nothing counts as old.
        let (oldest, base) = match self.first_kept {
            0 => (Point::default(), None),
            number => points.read_with_base(number)?,
        };
        let first_base = base.map_or(oldest.number, |base| base.name.number);
        let first_packs = oldest.first_packs();
        let is_unneeded_pack = |object: &ListedObject| {
            let Some(pack) = PackName::parse(object.staged_key().unwrap_or(&object.key)) else { return false };
            if let Some(series) = pack.series_if_small() {
                return oldest.series.get(series).is_some_and(|series| series.has_dropped_small(&pack));
            }
            let is_old = first_packs.get(pack.folder).is_some_and(|first| pack.number < *first);
            // A pack whose number is still free may be that of a run that will write the next point.
            let winner = newest.series.get(pack.folder).and_then(|series| series.run_of(pack.number));
            is_old || winner.is_some_and(|run| run != pack.run || object.staged_key().is_some())
        };
        let is_old_base = |object: &ListedObject| {
            BaseName::parse(object.staged_key().unwrap_or(&object.key)).is_some_and(|base| base.number < first_base)
        };
        let is_left_over = |object: &ListedObject| {
            object.staged_key().and_then(point_number).is_some_and(|number| number <= newest.number)
        };
        let mut unneeded = Vec::new();
        unneeded.extend(self.store.list(POINTS)?.into_iter().filter(is_left_over));
        unneeded.extend(self.store.list(PACKS)?.into_iter().filter(is_unneeded_pack));
        unneeded.extend(self.store.list(BASES)?.into_iter().filter(is_old_base));
        // The oldest come first, because a store that locks young objects refuses the others.
        unneeded.cold_sort_by_key(|object| object.modified);
        self.store.delete(&unneeded.into_iter().map(|object| object.key).collect::<Vec<_>>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::encoding::encode_point;

    const HOUR_MS: i64 = 3_600_000;

    /// Each point has its age in hours, or only saves progress. Returns those that a retention of 10 hours leaves.
    fn kept(ages: &[Option<i64>]) -> Vec<u64> {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::in_directory(folder.path());
        let mut point = Point::default();
        for age in ages {
            point.number += 1;
            if let Some(hours) = age {
                point.whole = Some(point.number);
                point.time_ms = now_ms() - hours * HOUR_MS;
            }
            assert!(store.write_new(&point_key(point.number), &encode_point(&point, None).unwrap().point).unwrap());
        }
        Pruning::new(&store).run(Duration::from_secs(10 * 3600)).unwrap();
        Points::list(&store).unwrap().numbers
    }

    #[test]
    fn the_retention_keeps_the_newest_restore_point_and_all_young_ones() {
        assert_eq!(kept(&[Some(30), None, Some(20), Some(5), Some(1)]), [3, 4, 5]);
        assert_eq!(kept(&[Some(30), Some(20), None, None]), [2, 3, 4]);
        assert_eq!(kept(&[None, None]), [1, 2]);
        assert_eq!(kept(&[Some(30), Some(20), Some(5), Some(9000), Some(9000), Some(1)]), [2, 3, 4, 5, 6]);
    }
}
