//! Before a replica drops records, it reads the leader's copy of them. That copy may be damaged in another place.

use crate::follower::FollowError;
use base::{Now, Offset};
use batch::{BatchError, CheckedBatch};
use nvme_log::{Located, LogSlot, Store};
use std::ops::Range;

/// The offsets that the leader has supplied, or that it need not have.
#[derive(Debug, Default)]
pub(super) struct SourceCheck {
    checked: Range<Offset>,
}

impl SourceCheck {
    /// Where to read next, before the records from `from` on are dropped. `None` if the leader has them all.
    pub(super) fn next(&mut self, store: &Store, slot: LogSlot, from: Offset) -> Option<Offset> {
        let log = store.partition(slot);
        let from = from.max(log.local_start());
        if !self.checked.contains(&from) {
            self.checked = from..from;
        }
        Some(self.checked.end).filter(|next| *next < log.end())
    }

    /// Takes the records that the leader has at `next`.
    pub(super) fn on_records(
        &mut self,
        now: Now,
        store: &mut Store,
        slot: LogSlot,
        mut records: &[u8],
    ) -> Result<(), FollowError> {
        loop {
            let batch = match CheckedBatch::check(records) {
                Ok((batch, _)) => batch,
                Err(BatchError::Incomplete { .. }) => return Ok(()),
                Err(error) => return Err(FollowError::Damaged(error)),
            };
            let header = batch.header();
            if header.base_offset.0.checked_add(i64::from(header.last_offset_delta) + 1) <= Some(self.checked.end.0) {
                return Err(FollowError::Unfitting);
            }
            let log = store.partition(slot);
            let gap = self.checked.end..header.base_offset.min(log.end());
            if !gap.is_empty() && log.config().compaction.is_none() {
                check_gap(now, store, slot, gap)?;
            }
            self.checked.end = header.next_offset();
            records = &records[batch.bytes().len()..];
        }
    }

    /// The leader's local log does not include `next`. Its answer does not tell where that log starts.
    pub(super) fn skip_segment(&mut self, store: &Store, slot: LogSlot) {
        let log = store.partition(slot);
        let mut bases = log.segments().map(|(segment, _)| segment.base);
        self.checked.end = bases.find(|base| *base > self.checked.end).unwrap_or(log.end());
    }
}

/// The leader has given up these offsets. Fails if this log has a readable record among them.
fn check_gap(now: Now, store: &mut Store, slot: LogSlot, gap: Range<Offset>) -> Result<(), FollowError> {
    let damaged = store.damaged_offsets(slot).into_iter().find(|damaged| damaged.contains(&gap.start));
    let from = damaged.map_or(gap.start, |damaged| damaged.end);
    match store.locate(now, slot, from, gap.end, 1) {
        Located::Nothing | Located::OutOfRange => Ok(()),
        Located::NeedsRead(plan) => {
            store.read(plan);
            Err(FollowError::Repairing)
        }
        Located::Found(parts, _) => {
            store.release_parts(parts);
            Err(FollowError::LeaderLacks(from))
        }
    }
}
