//! The topics of a consumer group. A new subscription, a new match of a pattern, or a changed topic raises its epoch.

use crate::group::modern::admission::Admitted;
use crate::group::modern::editor::{GroupEditor, all_or_nothing};
use crate::group::modern::refusal::Refusal;
use crate::group::modern::target::age;
use crate::group::operation::{GroupContext, GroupJobResult};
use crate::group::state::groups::Groups;
use crate::group::state::modern::{
    Change, Consumer, ConsumerChange, ConsumerProfile, ModernGroup, PatternFailure, Resolution, pattern_of, sorted_set,
};
use crate::job::JobKind;
use crate::messages::TopicSnapshot;
use crate::pattern::TopicPattern;
use access::{AclOperation, AclResource, Rights};
use assignors::PartitionAssignor;
use base::WallMillis;
use std::sync::Arc;
use std::time::Duration;
use wire::messages::ConsumerGroupMetadataValue;
use wire::{ErrorCode, KafkaString};

/// As in Kafka, new topics make a pattern be resolved again at most this often.
const PATTERN_INTERVAL_MIN: Duration = Duration::from_secs(10);

pub(crate) type ConsumerEditor<'a> = GroupEditor<'a, Consumer>;

pub(super) fn assignor_of(context: &GroupContext<'_>, group: &ModernGroup<Consumer>) -> PartitionAssignor {
    let first = || PartitionAssignor::from_name(context.settings.protocols.consumer_assignors()[0]);
    group.kind().preferred_assignor().or_else(first).expect("the settings name only assignors that exist")
}

/// Writes the new profile of a member, and what follows from it. Returns true if its subscription has changed.
pub(super) fn update_profile(
    context: &mut GroupContext<'_>,
    editor: &mut ConsumerEditor<'_>,
    admitted: &Admitted<Consumer>,
    new: ConsumerProfile,
) -> bool {
    let old = &admitted.profile;
    if new == **old {
        return false;
    }
    let new = Arc::new(new);
    let assignor = assignor_of(context, editor.group());
    editor.write(Change::Profile(admitted.id.clone(), Some(new.clone())));
    drop_unused_pattern(editor, old);
    let has_new_names = new.subscribed_topic_names != old.subscribed_topic_names;
    let has_new_pattern = pattern_of(&new) != pattern_of(old);
    let has_new_topics = has_new_names || (has_new_pattern && !awaits_pattern(editor, &new));
    if has_new_topics || assignor != assignor_of(context, editor.group()) {
        raise_epoch(context, editor);
    }
    has_new_names || has_new_pattern
}

/// The epoch rises when the pattern is resolved.
fn awaits_pattern(editor: &ConsumerEditor<'_>, profile: &ConsumerProfile) -> bool {
    pattern_of(profile).is_some_and(|pattern| editor.group().kind().resolution(pattern).is_none())
}

pub(super) fn drop_unused_pattern(editor: &mut ConsumerEditor<'_>, old: &ConsumerProfile) {
    let kind = editor.group().kind();
    if let Some(pattern) = pattern_of(old).filter(|it| !kind.uses_pattern(it) && kind.resolution(it).is_some()) {
        editor.write(Change::Own(ConsumerChange::Pattern(pattern.clone(), None)));
    }
}

pub(super) fn raise_epoch(context: &mut GroupContext<'_>, editor: &mut ConsumerEditor<'_>) {
    let metadata_hash = editor.group_mut().kind_mut().topics_hash(context.topics);
    editor.raise_epoch(|epoch| ConsumerGroupMetadataValue { epoch, metadata_hash, ..Default::default() });
    context.shared.rebalances.consumer += 1;
}

/// Raises the epoch if the subscribed topics have changed. Each request of a member calls this, so the coordinator
/// needs no list of the groups of each topic.
pub(super) fn follow_topics(context: &mut GroupContext<'_>, editor: &mut ConsumerEditor<'_>, member: &str) {
    let group = editor.group_mut();
    let has_changed = group.kind_mut().topics_hash(context.topics) != group.metadata().metadata_hash;
    if has_changed && !awaits_pattern(editor, &editor.member(member).profile) {
        raise_epoch(context, editor);
    }
}

/// Reports once that the last job for this member's pattern has failed.
pub(super) fn check_pattern_job(editor: &mut ConsumerEditor<'_>, member: &str) -> Result<(), Refusal> {
    let Some(pattern) = pattern_of(&editor.member(member).profile).cloned() else { return Ok(()) };
    let failure = editor.group_mut().kind_mut().take_failure(&pattern);
    failure.map_or(Ok(()), |PatternFailure { error, message, .. }| Err(Refusal { error, message }))
}

/// Starts a job for the pattern of this member, if its topics may have changed. The job uses the member's rights. Rights
/// may change without any event, so the job also runs after each `refresh_interval`.
pub(super) fn refresh_pattern(
    context: &mut GroupContext<'_>,
    editor: &mut ConsumerEditor<'_>,
    member: &str,
    rights: &Rights,
    refresh_interval: Duration,
) {
    let Some(pattern) = pattern_of(&editor.member(member).profile).cloned() else { return };
    let version = context.topics.revision();
    let now = context.now.wall;
    let is_due = editor.group().kind().resolution(&pattern).is_none_or(|last| {
        age(WallMillis(last.timestamp), now)
            > if last.version < version { PATTERN_INTERVAL_MIN } else { refresh_interval }
    });
    let group = editor.id().clone();
    if !is_due || !editor.groups().waiting().begin_pattern(&group, &pattern) {
        return;
    }
    let snapshot = context.topics.snapshot();
    let rights = rights.clone();
    context.start_job(JobKind::Pattern, move || {
        let topics = matching_topics(&pattern, &*snapshot, &rights);
        let resolution = topics.map(|topics| Resolution { topics, version, timestamp: now.0, ..Default::default() });
        GroupJobResult::Pattern { group: group.clone(), pattern: pattern.clone(), resolution }
    });
}

/// `None` if the pattern exceeds a limit. Kafka may have accepted it.
fn matching_topics(pattern: &str, topics: &dyn TopicSnapshot, rights: &Rights) -> Option<Vec<KafkaString>> {
    let mut pattern = TopicPattern::compile(pattern)?;
    let mut matching = Vec::new();
    // Neighbours in this order need the same states of the automaton.
    for name in sorted_set(topics.names()) {
        if pattern.matches(name).ok()? && rights.allows_quietly(AclOperation::Describe, AclResource::Topic(name)) {
            matching.push(name.clone());
        }
    }
    Some(matching)
}

/// If the result cannot be stored, the next heartbeat with this pattern gets the error.
pub(crate) fn on_pattern_resolved(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    group: &KafkaString,
    pattern: &KafkaString,
    resolution: Option<Resolution>,
) {
    groups.waiting().end_pattern(group, pattern);
    let stored = all_or_nothing(context, groups, group, |context, groups| {
        let text = "SubscribedTopicRegex takes too long to match the topics of the cluster. Use fewer repetitions.";
        let resolution = resolution.ok_or_else(|| Refusal::new(ErrorCode::InvalidRegularExpression, text))?;
        store_resolution(context, &mut ConsumerEditor::open(groups, group)?, pattern.clone(), resolution);
        Ok(())
    });
    if let Err(Refusal { error, message }) = stored
        && let Some(group) = groups.modern_mut::<Consumer>(group)
    {
        group.kind_mut().note_failure(PatternFailure { pattern: pattern.clone(), error, message });
    }
}

fn store_resolution(
    context: &mut GroupContext<'_>,
    editor: &mut ConsumerEditor<'_>,
    pattern: KafkaString,
    resolution: Resolution,
) {
    let group = editor.group();
    if !group.kind().uses_pattern(&pattern) {
        return;
    }
    let has_changed = match group.kind().resolution(&pattern) {
        Some(last) => last.topics != resolution.topics,
        // A member may still have a target from its earlier pattern. Other members have to take those partitions, so
        // the group needs a rebalance even if the new pattern matches no topic.
        None => {
            let mut subscribers = group.members().filter(|member| pattern_of(&member.profile) == Some(&pattern));
            let may_lose = group.is_assigning() || subscribers.any(|member| !member.target.is_empty());
            !resolution.topics.is_empty() || (may_lose && group.members().len() > 1)
        }
    };
    editor.write(Change::Own(ConsumerChange::Pattern(pattern, Some(Arc::new(resolution)))));
    if has_changed {
        raise_epoch(context, editor);
    }
}
