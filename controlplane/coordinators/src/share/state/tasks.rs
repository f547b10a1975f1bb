//! The five operations of the share coordinator, with Kafka's checks in Kafka's order.

use super::machine::{StateContext, StateOutcome};
use super::records::{Snapshot, StateChange, StateRecord};
use super::store::{ShareStates, StoredPartition, updated};
use crate::response::Reply;
use crate::share::batches::{BATCHES_MAX, combine};
use crate::share::terms::{NO_COUNT, NO_START, Progress, ShareError, ShareKey, ShareReply, StateTask};
use std::cmp::Ordering;
use std::sync::Arc;
use wire::ErrorCode;

/// The reply waits for all earlier records. So a read never shows a state that may still be undone.
pub(crate) fn run_task(
    context: &mut StateContext<'_>,
    states: &ShareStates,
    call: u64,
    key: &ShareKey,
    task: &StateTask,
) -> StateOutcome {
    let stored = states.get(key);
    let checked = check_epochs(key, stored, task).and_then(|()| check_limits(context, states, key, task));
    let change = checked.is_ok().then(|| change_for(context, stored, task)).flatten();
    context.shared.share_writes += u64::from(change.is_some());
    let result = checked.map(|()| match stored {
        Some(stored) => stored.latest.progress.clone(),
        None => Progress { start: NO_START, complete_count: NO_COUNT, ..Default::default() },
    });
    let record = change.map(|change| StateRecord { key: key.clone(), change });
    StateOutcome::records(Vec::from_iter(record)).with_reply(Reply::Share(ShareReply::Attempted { call, result }))
}

fn check_epochs(key: &ShareKey, stored: Option<&StoredPartition>, task: &StateTask) -> Result<(), ShareError> {
    let invalid = |text: String| Err(ShareError::new(ErrorCode::InvalidRequest, text));
    let leader_epoch = match task {
        StateTask::Read { leader_epoch } | StateTask::Write(Progress { leader_epoch, .. }) => Some(*leader_epoch),
        _ => None,
    };
    let state_epoch = match task {
        StateTask::Initialize { state_epoch, .. } | StateTask::Write(Progress { state_epoch, .. }) => {
            Some(*state_epoch)
        }
        _ => None,
    };
    let is_below = |number: Option<i32>, bound: i32| number.is_some_and(|number| number < bound);
    let numbers =
        [("partition id", Some(key.partition.index.0)), ("leader epoch", leader_epoch), ("state epoch", state_epoch)];
    if let Some((name, _)) = numbers.into_iter().find(|(_, number)| is_below(*number, 0)) {
        return invalid(format!("The {name} cannot be a negative number."));
    }
    let uninitialized = |name| invalid(format!("{name} operation on uninitialized share partition not allowed."));
    match (stored, task) {
        (None, StateTask::Read { .. }) => uninitialized("Read"),
        (None, StateTask::Write(_)) => uninitialized("Write"),
        (Some(it), _) if is_below(leader_epoch, it.highest_leader_epoch) => Err(ErrorCode::FencedLeaderEpoch.into()),
        (Some(it), _) if is_below(state_epoch, it.latest.progress.state_epoch) => {
            Err(ErrorCode::FencedStateEpoch.into())
        }
        _ => Ok(()),
    }
}

/// With full memory, existing share partitions go on. Their writes free memory when the start offset moves.
fn check_limits(
    context: &mut StateContext<'_>,
    states: &ShareStates,
    key: &ShareKey,
    task: &StateTask,
) -> Result<(), ShareError> {
    if !context.topics.has_partition_id(key.partition) {
        return Err(ErrorCode::UnknownTopicOrPartition.into());
    }
    match (task, states.get(key)) {
        (StateTask::Initialize { .. }, None) if states.memory().available() == 0 => {
            let text = "The broker's memory for share state is full. Delete unused share groups, or add brokers.";
            if context.shared.memory_refusals.begins(context.now.monotonic, "a share partition") {
                tracing::warn!(group = &*key.group, "refused a new share partition. {text}");
            }
            Err(ShareError::new(ErrorCode::CoordinatorNotAvailable, text))
        }
        (StateTask::Write(write), Some(stored)) if has_too_many_batches(&stored.latest.progress, write) => {
            let text = format!("A share partition may have {BATCHES_MAX} state batches.");
            Err(ShareError::new(ErrorCode::InvalidRequest, text))
        }
        _ => Ok(()),
    }
}

fn has_too_many_batches(old: &Progress, write: &Progress) -> bool {
    // Each batch has two ends, and each end cuts at most one other batch.
    let may_exceed = 2 * (old.batches.len() + write.batches.len()) > BATCHES_MAX;
    write.batches.len() > BATCHES_MAX
        || (may_exceed && combine(&old.batches, &write.batches, old.start.max(write.start)).len() > BATCHES_MAX)
}

fn change_for(context: &StateContext<'_>, stored: Option<&StoredPartition>, task: &StateTask) -> Option<StateChange> {
    let snapshot = |progress| {
        let epoch = stored.map_or(0, |stored| stored.latest.epoch.wrapping_add(1));
        StateChange::Snapshot(Snapshot { epoch, created_at: context.now.wall, written_at: context.now.wall, progress })
    };
    if let StateTask::Initialize { state_epoch, start } = *task {
        let complete_count = if start == NO_START { NO_COUNT } else { 0 };
        return Some(snapshot(Progress { state_epoch, start, complete_count, ..Default::default() }));
    }
    let stored = stored?;
    let old = &stored.latest.progress;
    let progress = match *task {
        // The read of a new leader fences the former ones.
        StateTask::Read { leader_epoch } if leader_epoch > stored.highest_leader_epoch => {
            Progress { leader_epoch, batches: Arc::default(), ..*old }
        }
        StateTask::Write(ref write) => update_for(old, write),
        StateTask::Delete => return Some(StateChange::Tombstone),
        _ => return None,
    };
    if stored.updates >= context.settings.updates_per_snapshot {
        return Some(snapshot(updated(old, &progress)));
    }
    Some(StateChange::Update { snapshot_epoch: stored.latest.epoch, progress })
}

/// A write may come late, so it never moves the start offset back.
fn update_for(old: &Progress, write: &Progress) -> Progress {
    let complete_count = match write.start.cmp(&old.start) {
        Ordering::Less => old.complete_count,
        Ordering::Equal => old.complete_count.max(write.complete_count),
        Ordering::Greater => write.complete_count,
    };
    let start = old.start.max(write.start);
    Progress { start, complete_count, batches: combine(&[], &write.batches, start), ..*old }
}
