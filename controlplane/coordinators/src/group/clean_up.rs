//! Deletes expired offsets, empty groups, and the offsets of deleted topics.

use super::operation::{GroupContext, GroupOutcome, GroupTimer};
use super::share::partitions::lists_without;
use super::state::any_group::Group;
use super::state::group_state::GroupState;
use super::state::groups::Groups;
use super::state::records::{Commit, CommitKey, GroupRecord};
use crate::runtime::AT_ONCE;
use base::{TopicId, WallMillis};
use std::time::Duration;
use wire::KafkaString;

pub(super) fn set_cleanup_timer(context: &mut GroupContext<'_>) {
    let deadline = context.now.monotonic + context.settings.offsets_retention_check_interval;
    context.timers.set(GroupTimer::Cleanup { from: KafkaString::default() }, deadline);
}

/// Deletes expired offsets, and empty groups that have none left, from this group id on.
pub(super) fn clean_up(context: &mut GroupContext<'_>, groups: &mut Groups, from: KafkaString) -> GroupOutcome {
    set_cleanup_timer(context);
    let now = groups.deletion_time(context.now);
    let mut records = Vec::new();
    for (position, group) in groups.iter_from(from).enumerate() {
        if position > 0 && context.budget.is_spent() {
            context.timers.set(GroupTimer::Cleanup { from: group.id().clone() }, AT_ONCE);
            break;
        }
        let before = records.len();
        let all_expired = expire_offsets(groups, group, context.settings.offsets_retention, now, &mut records);
        // The offsets of a share group are with the share coordinator, and never expire.
        let may_expire = all_expired && !matches!(group, Group::Share(_));
        if may_expire && group.is_empty() && !groups.offsets().has_open_transaction(group.id()) {
            records.extend(group.tombstones());
        }
        let topics = groups.offsets().of_group(group.id()).into_iter().flat_map(|topics| topics.values());
        context.budget.spend_items(1 + topics.map(|partitions| partitions.len()).sum::<usize>());
        records[before..].iter().for_each(|_| context.budget.spend_record(group.id().len()));
    }
    GroupOutcome { divisible: true, ..GroupOutcome::records(records) }
}

/// Returns true if the group has no offsets left.
fn expire_offsets(
    groups: &Groups,
    group: &Group,
    retention: Duration,
    now: WallMillis,
    records: &mut Vec<GroupRecord>,
) -> bool {
    let Some(topics) = groups.offsets().of_group(group.id()) else { return true };
    let Some(age) = OffsetAge::of(group) else { return false };
    let mut all_expired = true;
    for (topic, partitions) in topics {
        let is_subscribed = group.is_subscribed_to(topic);
        for (partition, commit) in partitions {
            let expired = !is_subscribed
                && age.exceeds(retention, commit, now)
                && !groups.offsets().is_pending(group.id(), topic, *partition);
            if expired {
                let key = CommitKey { group: group.id().clone(), topic: topic.clone(), partition: *partition };
                records.push(GroupRecord::Commit(key, None));
            }
            all_expired &= expired;
        }
    }
    all_expired
}

/// Deletes the offsets of a deleted topic. Offsets of a new topic with the same name stay.
pub(crate) fn delete_topic(groups: &Groups, topic: TopicId, name: &KafkaString) -> GroupOutcome {
    let keys = groups.offsets().keys_of_topic(name, |commit| commit.topic.is_none_or(|known| known == topic));
    let records =
        keys.into_iter().map(|key| GroupRecord::Commit(key, None)).chain(lists_without(groups, topic)).collect();
    GroupOutcome { divisible: true, ..GroupOutcome::records(records) }
}

/// From when the age of an offset counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OffsetAge {
    /// Since the group became empty. `None` if that time is not known.
    SinceEmpty(Option<WallMillis>),
    SinceCommit,
}

impl OffsetAge {
    /// `None` if the group's offsets do not expire: it is active, and its topics may not be known.
    fn of(group: &Group) -> Option<OffsetAge> {
        let Group::Classic(group) = group else { return Some(OffsetAge::SinceCommit) };
        if group.protocol_type().is_none() {
            return Some(OffsetAge::SinceCommit);
        }
        match group.state() {
            GroupState::Empty => Some(OffsetAge::SinceEmpty(group.state_since())),
            GroupState::Stable if group.has_consumers() && group.knows_subscriptions() => Some(OffsetAge::SinceCommit),
            _ => None,
        }
    }

    fn exceeds(self, retention: Duration, commit: &Commit, now: WallMillis) -> bool {
        if let Some(expires_at) = commit.expires_at {
            return now >= expires_at;
        }
        let from = match self {
            OffsetAge::SinceEmpty(Some(since)) => since,
            OffsetAge::SinceEmpty(None) | OffsetAge::SinceCommit => commit.committed_at,
        };
        u128::try_from(now.0.saturating_sub(from.0)).is_ok_and(|age| age >= retention.as_millis())
    }
}
