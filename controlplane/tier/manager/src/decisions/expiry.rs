//! Where a leader's log has to start, and which remote segments the leader may delete.

use super::remote_log::RemoteLog;
use super::role::TopicPolicy;
use crate::metadata::segment_list::ListedSegment;
use base::{LeaderEpoch, Offset, WallMillis};

/// The log start after total retention. The replica must have the right tiered end, or its bytes would count twice.
pub(crate) fn retained_start(log: RemoteLog<'_>, policy: &TopicPolicy, now: WallMillis) -> Offset {
    let oldest_kept = policy.retention_ms.map(|age| now.0.saturating_sub_unsigned(age));
    let is_after_restore = |oldest_kept: &i64| policy.restored_at.is_none_or(|at| at.0 < *oldest_kept);
    let by_time = oldest_kept.filter(is_after_restore).map(|oldest_kept| start_by_time(log, oldest_kept));
    let by_size = policy.retention_bytes.and_then(|limit| start_by_size(log, limit));
    by_time.max(by_size).unwrap_or(log.survey.log_start)
}

fn start_by_time(log: RemoteLog<'_>, oldest_kept: i64) -> Offset {
    let mut start = log.survey.log_start;
    for segment in log.catalog.finished().ending_after(start) {
        let Some(end) = log.shared_end(segment).filter(|end| (start..=log.copied_end).contains(end)) else { continue };
        if segment.largest_timestamp >= oldest_kept {
            break;
        }
        // The records before it may lie in a longer segment of another leader, which has not expired.
        if segment.first() <= start || segment.first() <= log.next_stored(start) {
            start = end;
        }
    }
    start
}

/// As in Kafka, a segment goes if the later ones have at least `limit` bytes. Of two segments that overlap, only the
/// later one counts, so that a change of leader deletes nothing early.
fn start_by_size(log: RemoteLog<'_>, limit: u64) -> Option<Offset> {
    let survey = log.survey;
    let finished = log.catalog.finished();
    let oldest = finished.ending_after(survey.log_start).next()?;
    if finished.bytes() + survey.untiered_bytes - u64::from(oldest.bytes) < limit {
        return None;
    }
    let mut kept = survey.untiered_bytes;
    let mut kept_from = survey.untiered_base;
    for segment in finished.ending_after(survey.log_start).rev().filter(|segment| log.agrees(segment)) {
        // The survey has the exact size from the local start on.
        if kept_from >= survey.local_start && segment.end <= survey.local_start {
            kept = survey.local_bytes;
            kept_from = survey.local_start;
        }
        if segment.end > kept_from {
            continue;
        }
        if kept >= limit && (segment.end <= survey.local_start || survey.local_bytes >= limit) {
            return Some(segment.end);
        }
        kept += u64::from(segment.bytes);
        kept_from = segment.base;
    }
    None
}

/// An earlier leader may have deleted segments before this replica learned its log start
/// (controlplane/tier/README.md rule 7).
pub(crate) fn start_after_deletions(log: RemoteLog<'_>) -> Offset {
    let start = log.survey.log_start;
    let deleted_end = log.catalog.deleted_end();
    if start < deleted_end { log.next_stored(start).min(deleted_end) } else { start }
}

/// The segments whose deletion a leader under `leader_epoch` may start (controlplane/tier/README.md rules 5 and 6).
pub(crate) fn unneeded(log: RemoteLog<'_>, leader_epoch: LeaderEpoch) -> impl Iterator<Item = &ListedSegment> {
    let survey = log.survey;
    let first_epoch = survey.epochs.first().filter(|it| it.offset <= survey.log_start).map(|it| it.epoch);
    let first_epoch = first_epoch.filter(|_| survey.last_stable_offset > survey.log_start);
    let is_before_log = move |segment: &&ListedSegment| {
        segment.end <= survey.log_start || (Some(segment.last_epoch()) < first_epoch && !segment.is_restored())
    };
    let is_replaced = move |segment: &ListedSegment| {
        log.agrees(segment) && log.is_covered(segment.first().max(survey.log_start)..segment.end)
    };
    let finished = log.catalog.finished();
    // Segments of a lost line of epochs can lie anywhere. Without any, the search ends at the log start.
    let has_lost_line = finished.oldest_epoch() < first_epoch;
    let finished = finished.iter().take_while(move |segment| has_lost_line || segment.end <= survey.log_start);
    let unfinished = log.catalog.started().iter().filter(move |it| is_before_log(it) || is_replaced(it));
    // A segment with a later epoch shows that this leader is deposed.
    finished.filter(is_before_log).chain(unfinished).filter(move |segment| segment.last_epoch() <= leader_epoch)
}
