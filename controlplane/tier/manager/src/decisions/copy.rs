//! Which segment a leader copies next.

use super::remote_log::{RemoteLog, epoch_range};
use super::role::{ReplicaRole, TopicPolicy};
use base::{NodeId, Offset, PartitionId, Uuid, WallMillis};
use link::{EpochOffset, LocalSegment, LogSurvey};
use tier_link::{CopyOrder, RemoteSegment, SegmentId, SegmentOrigin};

/// The oldest rolled segment that ends after `copied_end`, if its copy lag has passed or space is short.
pub(crate) fn waiting_segment(
    survey: &LogSurvey,
    copied_end: Offset,
    policy: &TopicPolicy,
    now: WallMillis,
) -> Option<LocalSegment> {
    let at = survey.rolled.iter().position(|segment| segment.end > copied_end)?;
    let segment = survey.rolled[at];
    let bytes_after = survey.untiered_bytes.saturating_sub(survey.rolled[..=at].iter().map(|it| it.bytes).sum());
    // As in Kafka, a timestamp in the future holds no copy back.
    let age = u64::try_from(now.0.saturating_sub(segment.largest_timestamp)).unwrap_or(u64::MAX);
    let is_old = policy.copy_lag_ms.is_some_and(|lag| age >= lag);
    let is_far_back = policy.copy_lag_bytes.is_some_and(|lag| bytes_after >= lag);
    (is_old || is_far_back || survey.is_space_short).then_some(segment)
}

/// The segment in the order gets its id, its broker and its time when the copy starts.
pub(crate) fn next_copy(
    log: RemoteLog<'_>,
    partition: PartitionId,
    role: &ReplicaRole,
    now: WallMillis,
) -> Option<CopyOrder> {
    let survey = log.survey;
    let local = waiting_segment(survey, log.copied_end, &role.policy, now)?;
    // If the replica's tiered end is too high, the survey lacks the next segment.
    if local.end > survey.last_stable_offset || local.base > log.copied_end {
        return None;
    }
    let has_records = |at: &usize| !epoch_range(&survey.epochs, *at, local.end).is_empty();
    let epochs: Vec<EpochOffset> = (0..survey.epochs.len()).filter(has_records).map(|at| survey.epochs[at]).collect();
    let first = local.base.max(epochs.first()?.offset.min(log.copied_end));
    let mut own_epochs = epochs[epochs.partition_point(|entry| entry.offset <= first).saturating_sub(1)..].to_vec();
    own_epochs[0].offset = first;
    let segment = RemoteSegment {
        id: SegmentId(Uuid::ZERO),
        topic_name: role.topic_name.to_string(),
        partition,
        base: local.base,
        end: local.end,
        bytes: i32::try_from(local.bytes).ok()?.cast_unsigned(),
        largest_timestamp: local.largest_timestamp,
        epochs: own_epochs,
        may_have_aborts: local.may_have_aborts,
        broker: NodeId(-1),
        copied_at: 0,
        origin: SegmentOrigin::Pollux,
    };
    let ReplicaRole { leader_epoch, partition_count, .. } = *role;
    Some(CopyOrder { segment, leader_epoch, epochs, index_interval: role.policy.index_interval, partition_count })
}
