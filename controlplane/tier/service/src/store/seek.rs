//! Finds the place where a walk begins. Indexes only save work: if one is missing or wrong, the walk begins earlier.

use super::chunk::BLOCK;
use super::error::{Result, SegmentError, unless_damaged};
use super::run::Run;
use super::view::SegmentView;
use super::walk::{BatchWalk, Place};
use base::Offset;
use std::ops::Range;
use tier_format::IndexKind;

/// A walk whose next batch is the first one that ends after `offset`.
pub(crate) async fn seek_offset(view: &SegmentView, offset: Offset) -> Result<BatchWalk> {
    let mut walk = if offset <= view.segment.base || (view.has_checksums() && view.log_bytes() <= BLOCK) {
        BatchWalk::from_start(view)
    } else {
        seek(view, &|place| place.offset <= offset).await?
    };
    walk.skip_to(offset).await?;
    Ok(walk)
}

/// A walk from a late place that is early enough.
async fn seek(view: &SegmentView, is_early: &dyn Fn(Place) -> bool) -> Result<BatchWalk> {
    let Some(index) = unless_damaged(view.offset_index().await)? else { return Ok(BatchWalk::from_start(view)) };
    let (before, after) = index.around(&|offset, position| is_early(Place { position: position.into(), offset }));
    let mut damage: Option<SegmentError> = None;
    // An entry has the last offset of its batch, so the batch of the entry after the target may begin before it.
    for (last, position) in [after, before].into_iter().flatten() {
        damage = None;
        match BatchWalk::from_entry(view, last, position.into()).await {
            Ok(Some(walk)) if is_early(walk.place()) => return Ok(walk),
            Ok(_) if before == Some((last, position)) => drop(view.wrong_index(IndexKind::Offset)),
            Ok(_) => {}
            Err(error @ SegmentError::Damaged { .. }) => damage = Some(error),
            Err(error) => return Err(error),
        }
    }
    // With a verified index, a walk from the start would only arrive at the same damage.
    damage.filter(|_| view.has_checksums() && before.is_some()).map_or_else(|| Ok(BatchWalk::from_start(view)), Err)
}

/// A walk that passes over no record from `from` on with this timestamp or a later one.
pub(crate) async fn seek_time(view: &SegmentView, from: Offset, timestamp: i64) -> Result<BatchWalk> {
    let Some(index) = unless_damaged(view.time_index().await)? else { return seek_offset(view, from).await };
    if view.has_checksums() {
        return seek_offset(view, index.offset_before(timestamp).max(from)).await;
    }
    // An entry with the target itself could wrongly name the second of two batches with that timestamp.
    let hint = index.offset_before(timestamp.saturating_sub(1));
    if hint > from {
        let mut walk = seek_offset(view, hint).await?;
        let is_entry =
            |time: i64| index.offset_before(time) == hint && index.offset_before(time.saturating_sub(1)) < hint;
        if walk.peek().await?.is_some_and(|it| it.max_timestamp.0 < timestamp && is_entry(it.max_timestamp.0)) {
            return Ok(walk);
        }
        view.wrong_index(IndexKind::Time);
    }
    seek_offset(view, from).await
}

/// Loads any range of the log. Returns the end of what was verified, which may lie after the range.
pub(crate) async fn load_verified(view: &SegmentView, range: Range<u64>) -> Result<(Run, u64)> {
    assert!(range.end <= view.log_bytes());
    if view.has_checksums() {
        let mut run = Run::at(range.start);
        view.load(&mut run, range.end).await?;
        return Ok((run, range.end));
    }
    let mut walk = seek(view, &|place| place.position <= range.start).await?;
    while walk.place().position < range.end
        && let Some(header) = walk.peek().await?
    {
        walk.take(&header).await?;
        if walk.place().position <= range.start {
            walk.release().await;
        }
    }
    let end = walk.place().position;
    Ok((walk.into_run(), end))
}
