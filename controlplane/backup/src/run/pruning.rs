//! The retention of a backup: deletes old points, and then the packs that no kept point needs.

use crate::error::{BackupError, Result};
use crate::format::keys::{PACKS, POINTS, PackName, point_key, point_number};
use crate::format::point::Point;
use crate::now_ms;
use crate::points::Points;
use crate::store::Store;
use std::collections::BTreeMap;
use std::time::Duration;

/// A store may list its times in whole seconds.
const LISTED_TIME_ERROR_MS: i64 = 1000;

/// `next` is the beginning of the point after the newest stored one.
pub(super) fn prune(store: &Store, next: &mut Point, keep: Duration) -> Result<()> {
    let points = Points::list(store)?;
    if points.numbers.last().map(|newest| newest + 1) != Some(next.number) {
        // Another run has gone ahead, so `next` does not tell which packs count.
        return Ok(());
    }
    // One clock that runs ahead deletes nothing, and neither does a long time without new points.
    let now = now_ms().min(points.written_ms.saturating_add(LISTED_TIME_ERROR_MS));
    let limit = now.saturating_sub(keep.as_millis().try_into().unwrap_or(i64::MAX));
    let mut first_packs = BTreeMap::new();
    if let Some(oldest) = oldest_to_keep(&points, limit)? {
        for number in points.numbers.iter().take_while(|number| **number < oldest.number) {
            store.delete(&[point_key(*number)])?;
        }
        next.former_topics.retain(|former| former.point >= oldest.number);
        first_packs = oldest.first_packs();
    }
    let mut useless = Vec::new();
    for object in store.list(PACKS)? {
        let Some(pack) = PackName::parse(object.staged_key().unwrap_or(&object.key)) else { continue };
        let is_old = first_packs.get(pack.series).is_some_and(|first| pack.number < *first);
        // A pack whose number is still free may be that of a run that will write the next point.
        let winner = next.series.get(pack.series).and_then(|series| series.run_of(pack.number));
        if is_old || winner.is_some_and(|run| run != pack.run || object.staged_key().is_some()) {
            useless.push(object.key);
        }
    }
    let is_left_over = |key: Option<&str>| key.and_then(point_number).is_some_and(|number| number < next.number);
    useless.extend(store.list(POINTS)?.into_iter().filter(|it| is_left_over(it.staged_key())).map(|it| it.key));
    store.delete(&useless)
}

/// Returns the newest restore point from before `limit`. Keeping that one ensures that a point always stays.
///
/// A run whose clock was behind writes a point that looks old. So this reads each earlier point too, and stops before
/// the first one that is younger than `limit`.
fn oldest_to_keep(points: &Points<'_>, limit: i64) -> Result<Option<Point>> {
    let Some(candidate) = points.at(limit)? else { return Ok(None) };
    let mut oldest = None;
    for number in points.numbers.iter().take_while(|number| **number < candidate.number) {
        match points.read(*number) {
            // A time in the future would stop the retention until then.
            Ok(point) if point.time_ms > now_ms() => {}
            Ok(point) if point.time_ms > limit => return Ok(oldest),
            Ok(point) if point.is_whole() => oldest = Some(point),
            Ok(_) | Err(BackupError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Some(candidate))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            assert!(store.write_new(&point_key(point.number), &point.encode().into()).unwrap());
        }
        point.number += 1;
        prune(&store, &mut point, Duration::from_secs(10 * 3600)).unwrap();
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
