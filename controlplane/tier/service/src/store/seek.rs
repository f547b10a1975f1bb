//! Finds the place where a walk begins. Indexes only save work: if one is missing or wrong, the walk begins earlier.

use super::chunk::BLOCK;
use super::error::{Result, SegmentError, unless_damaged};
use super::run::Run;
use super::view::SegmentView;
use super::walk::{BatchWalk, Place};
use base::Offset;
use std::ops::Range;
use tier_format::IndexKind;

impl SegmentView {
    /// A walk whose next batch is the first one that ends after `offset`.
    pub async fn seek_offset(&self, offset: Offset) -> Result<BatchWalk> {
        let mut walk = if offset <= self.segment.base || (self.has_checksums() && self.log_bytes() <= BLOCK) {
            BatchWalk::from_start(self)
        } else {
            self.seek(&|place| place.offset <= offset).await?
        };
        walk.skip_to(offset).await?;
        Ok(walk)
    }

    /// A walk from a late place that is early enough.
    async fn seek(&self, is_early: &dyn Fn(Place) -> bool) -> Result<BatchWalk> {
        let Some(index) = unless_damaged(self.offset_index().await)? else { return Ok(BatchWalk::from_start(self)) };
        let (before, after) = index.around(&|offset, position| is_early(Place { position: position.into(), offset }));
        let mut damage: Option<SegmentError> = None;
        // An entry has the last offset of its batch, so the batch of the entry after the target may begin before it.
        for (last, position) in [after, before].into_iter().flatten() {
            damage = None;
            match BatchWalk::from_entry(self, last, position.into()).await {
                Ok(Some(walk)) if is_early(walk.place()) => return Ok(walk),
                Ok(_) if before == Some((last, position)) => drop(self.wrong_index(IndexKind::Offset)),
                Ok(_) => {}
                Err(error @ SegmentError::Damaged { .. }) => damage = Some(error),
                Err(error) => return Err(error),
            }
        }
        // With a verified index, a walk from the start would only arrive at the same damage.
        damage.filter(|_| self.has_checksums() && before.is_some()).map_or_else(|| Ok(BatchWalk::from_start(self)), Err)
    }

    /// A walk that passes over no record from `from` on with this timestamp or a later one.
    pub async fn seek_time(&self, from: Offset, timestamp: i64) -> Result<BatchWalk> {
        let Some(index) = unless_damaged(self.time_index().await)? else { return self.seek_offset(from).await };
        if self.has_checksums() {
            return self.seek_offset(index.offset_before(timestamp).max(from)).await;
        }
        // An entry with the target itself could wrongly name the second of two batches with that timestamp.
        let hint = index.offset_before(timestamp.saturating_sub(1));
        if hint > from {
            let mut walk = self.seek_offset(hint).await?;
            let is_entry =
                |time: i64| index.offset_before(time) == hint && index.offset_before(time.saturating_sub(1)) < hint;
            if walk.peek().await?.is_some_and(|it| it.max_timestamp.0 < timestamp && is_entry(it.max_timestamp.0)) {
                return Ok(walk);
            }
            self.wrong_index(IndexKind::Time);
        }
        self.seek_offset(from).await
    }

    /// Loads any range of the log. Returns the end of what was verified, which may lie after the range.
    pub async fn load_verified(&self, range: Range<u64>) -> Result<(Run, u64)> {
        assert!(range.end <= self.log_bytes());
        if self.has_checksums() {
            let mut run = Run::at(range.start);
            self.load(&mut run, range.end).await?;
            return Ok((run, range.end));
        }
        let mut walk = self.seek(&|place| place.position <= range.start).await?;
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
}
