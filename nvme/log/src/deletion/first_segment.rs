//! Frees the front of a log's first segment when space runs short (nvme/SPACE.md#within-a-segment). Otherwise a segment
//! goes only as a whole, as in Kafka, and the active one may be all that a full namespace has.

use crate::partition::Partition;
use crate::partition::layout::segments::{DELETED_AT_ONCE, empty_segment, is_too_old};
use base::{Offset, Position, WallMillis};
use nvme_format::blob::{CleanedLog, Segment};
use nvme_format::record::{CleanerStep, JournalChange};

/// An object store gets whole segments.
fn is_local(log: &Partition) -> bool {
    !log.config().tiering.is_on() && !log.has_remote_records()
}

/// The log start that retention would want if each extent were a segment, and the number of extents before it.
pub fn retained_extents_from(log: &Partition, now: WallMillis) -> Option<(Offset, usize)> {
    let part = log.parts().iter().next().filter(|_| is_local(log))?.part;
    let extents = part.bytes().extents();
    let limit = log.high_watermark().min(log.durable_end());
    let mut by_age = true;
    let mut found = None;
    for (count, (extent, next)) in (1..=DELETED_AT_ONCE).zip(extents.iter().zip(extents.iter().skip(1))) {
        let segment = log.parts().segment_at(next.state().base_offset);
        by_age &= is_too_old(&Segment { largest_timestamp: extent.largest().0, ..*segment }, log.config(), now);
        let rest = log.size() - next.position().saturating_sub(part.start());
        let by_size = log.config().retention_bytes.is_some_and(|bytes| rest >= bytes);
        if !(by_age || by_size) || next.state().base_offset > limit {
            break;
        }
        if next.state().len > 0 {
            found = Some((next.state().base_offset, count));
        }
    }
    found.filter(|(to, _)| *to > log.log_start())
}

/// The change that frees the extents before the log start. It is a step of the cleaner that reads no key and keeps no
/// record. As any step, it ends before the first open transaction, whose start a truncation may have to find.
pub fn front_deletion(log: &Partition) -> Option<JournalChange<'static>> {
    let part = log.parts().iter().next().filter(|_| is_local(log))?.part;
    let unstable = log.transactions().first_unstable(log.producers(), log.high_watermark());
    let until = unstable.map_or(log.log_start(), |first| first.min(log.log_start()));
    let extents = part.bytes().extents();
    let kept = extents.range(..=part.bytes().index_of(until)?).rfind(|extent| extent.state().len > 0)?;
    let end = kept.state().base_offset;
    if kept.position() <= part.start() || part.segments().containing(end).base >= end {
        return None;
    }
    let position = log.parts().cleaned_end();
    let segments = vec![empty_segment(part.base(), position)];
    Some(JournalChange::CleanerStep(CleanerStep {
        from: None,
        log: CleanedLog { end, end_position: Position(position), records: 0, segments, extents: Vec::new() },
        cut: Position(kept.position()),
        keys_read_until: Offset::ZERO,
        aborted_kept: Vec::new(),
    }))
}
