//! The retention of a backup: deletes old points, and then the packs that no kept point needs.

use crate::error::Result;
use crate::format::keys::{PACKS, POINTS, PackName, point_key, point_number};
use crate::format::point::Point;
use crate::now_ms;
use crate::points::Points;
use crate::store::Store;
use std::collections::BTreeMap;
use std::time::Duration;

/// `next` is the beginning of the point after the newest stored one.
pub(super) fn prune(store: &Store, next: &mut Point, keep: Duration) -> Result<()> {
    let points = Points::list(store)?;
    if points.numbers.last().map(|newest| newest + 1) != Some(next.number) {
        // Another run has gone ahead, so `next` does not tell which packs count.
        return Ok(());
    }
    let limit = now_ms().saturating_sub(keep.as_millis().try_into().unwrap_or(i64::MAX));
    let mut first_packs = BTreeMap::new();
    // This restore point is the first that stays, so the newest one always does.
    if let Some(oldest) = points.at(limit)? {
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
