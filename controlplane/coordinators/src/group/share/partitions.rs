//! Keeps the list of a group's share partitions. The group stores its intent before a share coordinator creates or
//! deletes state. So after a crash, the list still names every partition that may have state.

use super::assignment::{ShareEditor, initialized, raise_epoch, share_settings};
use crate::group::modern::refusal::Refusal;
use crate::group::operation::GroupContext;
use crate::group::state::any_group::StoredKind;
use crate::group::state::groups::Groups;
use crate::group::state::modern::{Change, Share, SharedTopic, SharedTopics};
use crate::group::state::records::GroupRecord;
use crate::share::terms::{
    GROUP_CALL_TIMEOUT, Initialization, NO_START, StateTask, StateTasks, TaskResults, partition_id,
};
use base::{PartitionId, SortedMap, SortedSet, TopicId};
use std::sync::Arc;
use std::time::Duration;
use wire::{ErrorCode, KafkaString};

type StartOffsets = SortedMap<PartitionId, i64>;

/// Writes the changed list, without deleted topics.
fn change_list(context: &GroupContext<'_>, editor: &mut ShareEditor<'_>, change: impl FnOnce(&mut SharedTopics)) {
    let mut topics = editor.group().kind().shared().cloned().unwrap_or_default();
    change(&mut topics);
    topics.retain(|id, topic| {
        let Some(name) = context.topics.name(*id) else { return false };
        topic.name = name;
        topic.is_deleting || !topic.initializing.is_empty() || !topic.initialized.is_empty()
    });
    editor.write(Change::Own(Some(Arc::new(topics))));
}

/// As in Kafka, the interval is at least as long as an append may take.
fn retry_interval(context: &GroupContext<'_>, group: &str) -> Duration {
    share_settings(context, group).initialize_retry_interval.max(context.settings.commit_timeout)
}

fn open_empty<'a>(groups: &'a mut Groups, id: &str) -> Result<ShareEditor<'a>, Refusal> {
    let editor = ShareEditor::open(groups, id)?;
    if editor.group().is_empty() { Ok(editor) } else { Err(ErrorCode::NonEmptyGroup.into()) }
}

/// Begins to initialize the subscribed partitions that have no state.
pub(super) fn initialize_subscribed(
    context: &mut GroupContext<'_>,
    editor: &mut ShareEditor<'_>,
) -> Option<Initialization> {
    let now = context.now.monotonic;
    let since = editor.group_mut().kind_mut().initializing_since(now);
    let share = editor.group().kind();
    let unknown = SharedTopic::default();
    let mut starts = StartOffsets::new();
    let mut is_retry = false;
    for name in share.subscribed() {
        let Some((id, count)) = context.topics.id(name).zip(context.topics.partitions(name)) else { continue };
        let topic = share.shared().and_then(|topics| topics.get(&id)).unwrap_or(&unknown);
        if topic.initialized.len() >= count as usize || share.is_deleting(id, now) {
            continue;
        }
        let missing = (0..count as i32).filter(|index| !topic.initialized.contains(index));
        if missing.clone().any(|index| topic.initializing.contains(&index)) {
            if now.since(since) < retry_interval(context, editor.id()) {
                continue;
            }
            is_retry = true;
        }
        // A partition that is added to a known topic is delivered from its first record on.
        let start = if topic.initialized.is_empty() { NO_START } else { 0 };
        starts.extend(missing.map(|index| (partition_id(id.0, index), start)));
    }
    if is_retry {
        // The group epoch is the state epoch. A higher one fences the earlier attempt, which may still arrive.
        raise_epoch(context, editor);
    }
    begin_initialization(context, editor, starts)
}

fn begin_initialization(
    context: &GroupContext<'_>,
    editor: &mut ShareEditor<'_>,
    starts: StartOffsets,
) -> Option<Initialization> {
    if starts.is_empty() {
        return None;
    }
    change_list(context, editor, |topics| {
        for partition in starts.keys() {
            let topic = topics.entry(partition.topic).or_default();
            topic.initializing.insert(partition.index.0);
            topic.is_deleting = false;
        }
    });
    editor.group_mut().kind_mut().note_initialization(context.now.monotonic);
    let state_epoch = editor.group().epoch();
    Some(Initialization {
        group: editor.id().clone(),
        tasks: starts.into_iter().map(|(at, start)| (at, StateTask::Initialize { state_epoch, start })).collect(),
        expires: context.now.monotonic + retry_interval(context, editor.id()),
    })
}

/// A topic fails as a whole. Otherwise its next attempt would take the remaining partitions for added ones. Returns
/// the results as the group counts them.
pub(crate) fn end_initialization(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    id: &str,
    mut results: TaskResults,
) -> TaskResults {
    let Some(mut editor) = ShareEditor::find(groups, id) else { return results };
    let failures: SortedMap<_, _> = results.iter().filter_map(|(at, it)| Some((at.topic, it.clone().err()?))).collect();
    change_list(context, &mut editor, |topics| {
        for (partition, result) in &mut results {
            let topic = topics.entry(partition.topic).or_default();
            let is_awaited = topic.initializing.remove(&partition.index.0);
            if let Some(failure) = failures.get(&partition.topic) {
                *result = Err(failure.clone());
            } else if is_awaited {
                topic.initialized.insert(partition.index.0);
            } else if !topic.initialized.contains(&partition.index.0) {
                // A deletion or a failed attempt has come in between.
                *result = Err(ErrorCode::CoordinatorNotAvailable.into());
            }
        }
    });
    if let Some(failure) = failures.values().next() {
        tracing::info!(
            group = id,
            error = failure.error.name(),
            "a share group could not initialize partitions. If this repeats, check that __share_group_state is online"
        );
        // The next attempt gets a higher state epoch, and so fences this one.
        raise_epoch(context, &mut editor);
    }
    results
}

/// Creates the group if it does not exist. `None` if there is nothing to change.
pub(crate) fn begin_offsets_change(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    id: &KafkaString,
    starts: StartOffsets,
) -> Result<Option<Initialization>, Refusal> {
    let mut editor = match groups.get(id) {
        None if starts.is_empty() => return Ok(None),
        None => ShareEditor::create(groups, id),
        Some(_) => open_empty(groups, id)?,
    };
    if starts.keys().any(|at| editor.group().kind().is_deleting(at.topic, context.now.monotonic)) {
        let text = "The offsets of the topic are being deleted.";
        return Err(Refusal::new(ErrorCode::CoordinatorLoadInProgress, text));
    }
    if editor.group().kind().shared().into_iter().flatten().any(|(_, topic)| !topic.initializing.is_empty()) {
        // A higher state epoch fences the unfinished attempt, which may still arrive.
        raise_epoch(context, &mut editor);
    }
    Ok(begin_initialization(context, &mut editor, starts))
}

/// `None` if the group has never had share partitions.
pub(crate) fn begin_offsets_deletion(
    context: &GroupContext<'_>,
    groups: &mut Groups,
    id: &str,
    topics: SortedSet<TopicId>,
) -> Result<Option<StateTasks>, Refusal> {
    Ok(begin_deletion(context, &mut open_empty(groups, id)?, |topic| topics.contains(topic)))
}

pub(crate) fn begin_group_deletion(
    context: &GroupContext<'_>,
    groups: &mut Groups,
    id: &str,
) -> Result<StateTasks, Refusal> {
    Ok(begin_deletion(context, &mut open_empty(groups, id)?, |_| true).unwrap_or_default())
}

fn begin_deletion(
    context: &GroupContext<'_>,
    editor: &mut ShareEditor<'_>,
    is_meant: impl Fn(&TopicId) -> bool,
) -> Option<StateTasks> {
    editor.group().kind().shared()?;
    let mut tasks = StateTasks::new();
    change_list(context, editor, |topics| {
        for (id, topic) in topics.iter_mut().filter(|(id, _)| is_meant(id)) {
            let count = context.topics.partitions(&topic.name).unwrap_or(0);
            tasks.extend((0..count as i32).map(|index| (partition_id(id.0, index), StateTask::Delete)));
            *topic = SharedTopic { is_deleting: true, ..Default::default() };
        }
    });
    let until = context.now.monotonic + context.settings.commit_timeout + GROUP_CALL_TIMEOUT;
    editor.group_mut().kind_mut().note_deletion(until);
    Some(tasks)
}

pub(crate) fn end_offsets_deletion(
    context: &GroupContext<'_>,
    groups: &mut Groups,
    id: &str,
    deleted: &SortedSet<TopicId>,
) -> Result<(), Refusal> {
    change_list(context, &mut ShareEditor::open(groups, id)?, |topics| {
        deleted.iter().for_each(|topic| topics.entry(*topic).or_default().is_deleting = false);
    });
    Ok(())
}

/// The group stays if it has got members or new state meanwhile.
pub(crate) fn end_group_deletion(groups: &mut Groups, id: &str) -> Result<(), Refusal> {
    if open_empty(groups, id)?.group().kind().shared().into_iter().flatten().any(|(_, topic)| !topic.is_deleting) {
        return Err(ErrorCode::NonEmptyGroup.into());
    }
    groups.write_tombstones(id);
    Ok(())
}

/// Empty if there is no such share group.
pub(crate) fn initialized_partitions(
    context: &GroupContext<'_>,
    groups: &Groups,
    id: &str,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<PartitionId> {
    groups.modern::<Share>(id).map(|group| initialized(context.topics, group.kind(), is_wanted)).unwrap_or_default()
}

/// The initialized partitions of each topic. Other kinds of groups have none.
pub(crate) fn shared_partitions(groups: &Groups, id: &str) -> impl Iterator<Item = (TopicId, Vec<i32>)> {
    let topics = groups.modern::<Share>(id).and_then(|group| group.kind().shared());
    topics.into_iter().flatten().map(|(id, topic)| (*id, topic.initialized.iter().copied().collect()))
}

pub(crate) fn is_share_group(groups: &Groups, id: &str) -> bool {
    groups.modern::<Share>(id).is_some()
}

/// The records that remove a deleted topic from the lists of all share groups.
pub(crate) fn lists_without(groups: &Groups, topic: TopicId) -> impl Iterator<Item = GroupRecord> {
    groups.iter().filter_map(Share::of).filter_map(move |group| {
        let mut topics = group.kind().shared().filter(|topics| topics.contains_key(&topic))?.clone();
        topics.remove(&topic);
        Some(GroupRecord::Share(group.id().clone(), Change::Own(Some(Arc::new(topics)))))
    })
}
