//! Timers and waiting requests are not in the log. This makes them fit the groups after a load or an undo.

use super::classic::rebalance::{refuse_waiting_members, restore_classic_timers, start_rebalance};
use super::consumer::assignment::consumer_settings;
use super::modern::sessions::{end_wait, forget_member, restore_timers};
use super::operation::{GroupContext, GroupTimer};
use super::share::assignment::share_settings;
use super::state::any_group::{Group, StoredKind};
use super::state::classic_group::ClassicGroup;
use super::state::group_state::GroupState;
use super::state::groups::Groups;
use super::state::modern::{Assigning, Consumer, ModernGroup, Share, Streams};
use super::streams::assignment::streams_settings;
use crate::runtime::AT_ONCE;
use base::SortedSet;
use std::time::Duration;
use wire::{ErrorCode, KafkaString};

/// Gives each member of the loaded groups a whole session. It begins at `first_member` of `first_group`.
pub(super) fn start_sessions(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    first_group: &KafkaString,
    first_member: &str,
) {
    let mut unsettled = Vec::new();
    for (position, group) in groups.iter_from(first_group.clone()).enumerate() {
        let id = group.id();
        let from = if id == first_group { first_member } else { "" };
        context.budget.spend_items(1);
        let next_member = match group {
            _ if position > 0 && context.budget.is_spent() => Some(KafkaString::default()),
            Group::Classic(group) => {
                restore_classic_timers(context, group);
                // group.max.size may have been lowered. In a rebalance, members can commit before some are refused.
                let is_too_large = group.members_count() > context.settings.members_max;
                if group.state() == GroupState::Stable && (is_too_large || group.needs_rebalance()) {
                    unsettled.push(id.clone());
                }
                None
            }
            Group::Consumer(group) => {
                start_members(context, group, from, consumer_settings(context, id).session_timeout)
            }
            Group::Share(group) => start_members(context, group, from, share_settings(context, id).session_timeout),
            Group::Streams(group) => start_members(context, group, from, streams_settings(context, id).session_timeout),
        };
        if let Some(member) = next_member {
            context.timers.set(GroupTimer::StartSessions(id.clone(), member), AT_ONCE);
            break;
        }
    }
    for id in unsettled {
        let outcome = start_rebalance(context, groups.classic_mut(&id).expect("the group was just found"));
        assert!(outcome.records.is_empty(), "a stable group has members");
    }
}

/// Starts sessions until the event's budget is spent. Returns the id of the first member that is left over.
fn start_members<K: StoredKind>(
    context: &mut GroupContext<'_>,
    group: &ModernGroup<K>,
    from: &str,
    session_timeout: Duration,
) -> Option<KafkaString> {
    for (position, member) in group.members_from(from).enumerate() {
        if position > 0 && context.budget.is_spent() {
            return Some(member.id.clone());
        }
        restore_timers(context, group.id(), member, session_timeout);
    }
    None
}

/// A member whose removal was refused gets a new session. So the removal is tried again.
pub(super) fn after_undo(context: &mut GroupContext<'_>, groups: &mut Groups, error: ErrorCode) {
    let undone = groups.take_undone();
    for classic in &undone.displaced {
        forget_classic(context, classic, error);
    }
    for (id, members) in &undone.groups {
        // A waiting request may depend on any undone record. The error may be about another member.
        for member in groups.waiting().members_of(id) {
            let error = if members.contains(&member) { error } else { ErrorCode::CoordinatorNotAvailable };
            end_wait(context, groups, id, &member, error);
        }
        match groups.get(id) {
            Some(Group::Classic(group)) => {
                for member in members {
                    context.timers.cancel(&GroupTimer::Rebalance(id.clone(), member.clone()));
                }
                restore_classic_timers(context, group);
            }
            Some(Group::Consumer(_)) => {
                restore_members::<Consumer>(
                    context,
                    groups,
                    id,
                    members,
                    consumer_settings(context, id).session_timeout,
                );
            }
            Some(Group::Streams(_)) => {
                restore_members::<Streams>(context, groups, id, members, streams_settings(context, id).session_timeout);
            }
            Some(Group::Share(_)) => {
                restore_members::<Share>(context, groups, id, members, share_settings(context, id).session_timeout);
            }
            None => members.iter().for_each(|member| forget_member(context, groups, id, member)),
        }
    }
}

/// A running assignor has seen the undone records, so its result is dropped.
fn restore_members<K: StoredKind>(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    id: &KafkaString,
    members: &SortedSet<KafkaString>,
    session_timeout: Duration,
) {
    *groups.modern_mut::<K>(id).expect("the caller has found the group").assigning() = Assigning::Idle;
    for member in members {
        match groups.modern::<K>(id).and_then(|group| group.member(member)) {
            Some(member) => restore_timers(context, id, member, session_timeout),
            None => forget_member(context, groups, id, member),
        }
    }
}

/// Ends the timers of a classic group that an undo has removed. Its members get an error and join again.
fn forget_classic(context: &mut GroupContext<'_>, group: &ClassicGroup, error: ErrorCode) {
    let id = group.id();
    context.timers.cancel(&GroupTimer::Join(id.clone()));
    context.timers.cancel(&GroupTimer::Sync(id.clone()));
    for member in group.pending_joins().iter().chain(group.members().map(|member| &member.id)) {
        context.timers.cancel(&GroupTimer::Session(id.clone(), member.clone()));
    }
    refuse_waiting_members(context, group, error);
}
