//! Finds records by their timestamps (dataplane/README.md rule 17).

use super::copies::{RemoteLog, SEGMENTS_PER_TURN};
use crate::lists::Span;
use crate::runtime::give_turn;
use crate::store::{self, BatchWalk, SegmentView, seek_offset, seek_time};
use base::Offset;
use base::limits::INFLATE_BYTES_MAX;
use batch::{BatchHeader, BatchView, InflateLimits, NO_TIMESTAMP, Walk, walk_records};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use tier_link::{RemoteError, TimedOffset};

/// The leader has applied the topic's limits when it appended the batch.
const LIMITS: InflateLimits = InflateLimits { batch_bytes_max: INFLATE_BYTES_MAX, record_bytes_max: u32::MAX };

/// Larger timestamps win, and among equal ones the earlier offset.
type Precedence = (i64, Reverse<Offset>);

#[derive(Clone, Copy)]
struct Largest {
    precedence: Precedence,
    /// `None` if compaction has left the batch empty.
    record: Option<TimedOffset>,
}

impl Largest {
    const NONE: Largest = Largest { precedence: (NO_TIMESTAMP.0, Reverse(Offset(i64::MIN))), record: None };

    fn offer(&mut self, timestamp: i64, offset: Offset, record: Option<TimedOffset>) {
        let precedence = (timestamp, Reverse(offset));
        if precedence > self.precedence {
            *self = Largest { precedence, record };
        }
    }
}

pub(super) async fn offset_at(log: RemoteLog<'_>, timestamp: i64) -> Result<Option<TimedOffset>, RemoteError> {
    let mut from = log.lineage.from;
    let mut passed: u64 = 0;
    while from < log.lineage.end {
        let copies = log.next_copies(from)?;
        let (span, found) = log.try_copies(copies, async |view, span| first_in(view, span, timestamp).await).await?;
        if found.is_some() {
            return Ok(found);
        }
        from = span.end;
        passed += 1;
        if passed.is_multiple_of(SEGMENTS_PER_TURN) {
            give_turn().await;
        }
    }
    Ok(None)
}

/// The metadata gives an upper bound for each segment, so usually only one is read.
pub(super) async fn largest_timestamp(log: RemoteLog<'_>) -> Result<Option<TimedOffset>, RemoteError> {
    let mut candidates: BinaryHeap<(Precedence, Offset)> = BinaryHeap::new();
    let mut from = log.lineage.from;
    while from < log.lineage.end {
        let span = log.next_copies(from)?.swap_remove(0);
        candidates.push(((span.segment.largest_timestamp, Reverse(span.from)), span.end));
        from = span.end;
        if (candidates.len() as u64).is_multiple_of(SEGMENTS_PER_TURN) {
            give_turn().await;
        }
    }
    let mut largest = Largest::NONE;
    while let Some(((bound, Reverse(from)), end)) = candidates.pop().filter(|(bound, _)| *bound > largest.precedence) {
        let copies = log.next_copies(from)?;
        let (span, ()) = log.try_copies(copies, async |view, span| largest_in(view, span, &mut largest).await).await?;
        if span.end < end {
            candidates.push(((bound, Reverse(span.end)), end));
        }
    }
    Ok(largest.record)
}

async fn first_in(view: &SegmentView, span: &Span, timestamp: i64) -> store::Result<Option<TimedOffset>> {
    if view.segment.largest_timestamp < timestamp {
        return Ok(None);
    }
    let mut walk = seek_time(view, span.from, timestamp).await?;
    let mut found = None;
    while found.is_none()
        && let Some(header) = take_reaching(&mut walk, span, timestamp).await?
    {
        visit_records(view, &walk, &header, span, &mut |record| {
            found = Some(record).filter(|record| record.timestamp >= timestamp);
            if found.is_some() { Walk::Stop } else { Walk::Continue }
        })?;
    }
    Ok(found)
}

async fn largest_in(view: &SegmentView, span: &Span, largest: &mut Largest) -> store::Result<()> {
    // For a segment without timestamps, the metadata has the time of its last change.
    if view.has_checksums()
        && view.segment.largest_timestamp > 0
        && view.time_index().await.is_ok_and(|index| index.largest_timestamp().is_none())
    {
        return Ok(());
    }
    if let Some(record) = first_in(view, span, view.segment.largest_timestamp).await? {
        largest.offer(record.timestamp, record.offset, Some(record));
        return Ok(());
    }
    // That record lies outside the span, and no index knows the largest of the others.
    let mut walk = seek_offset(view, span.from).await?;
    while let Some(header) = take_reaching(&mut walk, span, largest.precedence.0).await? {
        if header.records_count == 0 && header.base_offset < span.end {
            largest.offer(header.max_timestamp.0, header.base_offset, None);
        }
        visit_records(view, &walk, &header, span, &mut |record| {
            largest.offer(record.timestamp, record.offset, Some(record));
            Walk::Continue
        })?;
    }
    Ok(())
}

/// Takes the next batch whose largest timestamp reaches the target.
async fn take_reaching(walk: &mut BatchWalk, span: &Span, timestamp: i64) -> store::Result<Option<BatchHeader>> {
    walk.release().await;
    while walk.place().offset < span.end
        && let Some(header) = walk.peek().await?
    {
        if header.max_timestamp.0 >= timestamp {
            return walk.take(&header).await.map(|()| Some(header));
        }
        walk.skip(&header).await?;
    }
    Ok(None)
}

/// Visits the records of the batch that was taken last, as far as they lie in the span.
fn visit_records(
    view: &SegmentView,
    walk: &BatchWalk,
    header: &BatchHeader,
    span: &Span,
    visit: &mut dyn FnMut(TimedOffset) -> Walk,
) -> store::Result<()> {
    let bytes = walk.taken(header);
    let (batch, _) = BatchView::parse(&bytes).expect("the walk has read this header");
    let epoch = Some(header.partition_leader_epoch).filter(|epoch| epoch.0 >= 0);
    let result = walk_records(&batch, LIMITS, |_, record| {
        let offset = header.offset_at(record.offset_delta);
        let timestamp = header.timestamp_at(record.timestamp_delta).0;
        if (span.from..span.end).contains(&offset) {
            visit(TimedOffset { offset, timestamp, epoch })
        } else {
            Walk::Continue
        }
    });
    let end = walk.place().position;
    result.map_err(|error| {
        let reason = format!("the batch at offset {} is malformed: {error}", header.base_offset);
        view.damaged_log(end - bytes.len() as u64..end, reason)
    })
}
