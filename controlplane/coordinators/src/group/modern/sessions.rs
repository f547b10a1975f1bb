//! The timers of a member, and its request that waits for a job.

use super::admission::Admitted;
use super::editor::GroupEditor;
use super::refusal::Refusal;
use crate::group::operation::{GroupContext, GroupTimer};
use crate::group::state::any_group::StoredKind;
use crate::group::state::groups::Groups;
use crate::group::state::member::timeout;
use crate::group::state::modern::{AWAY_EPOCH, Change, CurrentAssignment, GroupKind, Held, ModernMember};
use crate::group::state::waiting::{AdmittedRequest, ReplyInput};
use crate::response::{WaitingClient, why_not_stored};
use base::Monotonic;
use std::sync::Arc;
use std::time::Duration;
use wire::{ErrorCode, KafkaString};

/// With this error, every client repeats its request at the same coordinator.
pub(crate) const TRY_AGAIN: ErrorCode = ErrorCode::CoordinatorLoadInProgress;

/// `of_group` is the session timeout of the members that have none of their own.
fn session_end<K: GroupKind>(context: &GroupContext<'_>, member: &ModernMember<K>, of_group: Duration) -> Monotonic {
    context.now.monotonic + K::classic_session_timeout_ms(&member.profile).map_or(of_group, timeout)
}

/// Restarts the session of an admitted member. This request replaces its earlier one, whose list of items is outdated.
pub(crate) fn begin_request<K: StoredKind>(
    context: &mut GroupContext<'_>,
    editor: &mut GroupEditor<'_, K>,
    admitted: Admitted<K>,
    session_timeout: Duration,
    client: WaitingClient,
    input: ReplyInput,
) -> AdmittedRequest {
    let group = editor.id().clone();
    if let Some(old) = &admitted.replaced {
        forget_member(context, editor.groups(), &group, old);
    }
    end_wait(context, editor.groups(), &group, &admitted.id, TRY_AGAIN);
    let end = session_end(context, editor.member(&admitted.id), session_timeout);
    context.timers.set(GroupTimer::Session(group, admitted.id.clone()), end);
    // The member cannot send a heartbeat while it waits.
    let wait = context.settings.commit_timeout.min(end.since(context.now.monotonic) / 2);
    let deadline = context.now.monotonic + wait;
    AdmittedRequest { client, member: admitted.id, group_epoch: editor.group().epoch(), deadline, input }
}

/// Leaves a running timer as it is.
pub(crate) fn set_rebalance_timer<K: GroupKind>(
    context: &mut GroupContext<'_>,
    group: &KafkaString,
    member: &ModernMember<K>,
) {
    let deadline = context.now.monotonic + timeout(K::rebalance_timeout_ms(&member.profile));
    context.timers.set_if_absent(GroupTimer::Rebalance(group.clone(), member.id.clone()), deadline);
}

/// Sets the timers that a member lacks after a load, an undo or a conversion.
pub(crate) fn restore_timers<K: GroupKind>(
    context: &mut GroupContext<'_>,
    group: &KafkaString,
    member: &ModernMember<K>,
    session_timeout: Duration,
) {
    context.budget.spend_step();
    let end = session_end(context, member, session_timeout);
    context.timers.set_if_absent(GroupTimer::Session(group.clone(), member.id.clone()), end);
    if member.current.revoking.is_empty() {
        context.timers.cancel(&GroupTimer::Rebalance(group.clone(), member.id.clone()));
    } else {
        set_rebalance_timer(context, group, member);
    }
}

/// Ends the timers and the waiting request of a removed member.
pub(crate) fn forget_member(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    group: &KafkaString,
    id: &KafkaString,
) {
    context.timers.cancel(&GroupTimer::Session(group.clone(), id.clone()));
    context.timers.cancel(&GroupTimer::Rebalance(group.clone(), id.clone()));
    end_wait(context, groups, group, id, TRY_AGAIN);
}

/// Answers the waiting request of a member, if it has one.
pub(crate) fn end_wait(
    context: &mut GroupContext<'_>,
    groups: &mut Groups,
    group: &KafkaString,
    member: &KafkaString,
    error: ErrorCode,
) {
    if let Some(request) = groups.waiting().take(group, member) {
        context.timers.cancel(&GroupTimer::Resume(group.clone(), member.clone()));
        context.replies.push(Refusal { error, message: why_not_stored(error) }.reply_to(&request));
    }
}

/// A static member leaves for a time. It keeps its assignment until its session ends. Its successor begins with
/// epoch 0, so the items count as held since then.
pub(crate) fn go_away<K: StoredKind>(
    context: &mut GroupContext<'_>,
    editor: &mut GroupEditor<'_, K>,
    id: &KafkaString,
) {
    let current = &editor.member(id).current;
    let away = CurrentAssignment {
        epoch: AWAY_EPOCH,
        previous_epoch: current.previous_epoch,
        state: current.state,
        assigned: current.assigned_items().map(|item| Held { item: item.clone(), since: 0 }).collect(),
        revoking: Vec::new(),
    };
    editor.write(Change::Current(id.clone(), Some(Arc::new(away))));
    let group = editor.id().clone();
    end_wait(context, editor.groups(), &group, id, TRY_AGAIN);
    context.timers.cancel(&GroupTimer::Rebalance(group, id.clone()));
}
