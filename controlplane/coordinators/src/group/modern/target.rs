//! The target assignment. A job computes it, and only the members whose target has changed get a record.
//!
//! A result is written even if the group epoch has risen meanwhile: it is the target of the older epoch, and the next
//! job begins with it. Otherwise a group that members keep joining would never get an assignment.

use super::editor::GroupEditor;
use super::refusal::Refusal;
use super::sessions::TRY_AGAIN;
use crate::group::operation::{GroupContext, GroupOutcome, GroupTimer, log_full_memory};
use crate::group::state::any_group::StoredKind;
use crate::group::state::modern::{
    Assigning, Change, GroupKind, ModernGroup, ModernMember, NewTarget, TargetChange, TargetEpoch,
};
use crate::group::state::waiting::AdmittedRequest;
use crate::job::JobId;
use crate::runtime::AT_ONCE;
use base::WallMillis;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use wire::KafkaString;

/// The estimated size of the records that one event writes.
const PART_BYTES_MAX: usize = 96 << 10;
/// The estimated size of a target record without its ids and items.
const RECORD_BYTES: usize = 64;
/// The estimated size of an item in a record.
const ITEM_BYTES: usize = 8;
/// Records are up to this many times larger than estimated, if each item has its own topic.
const ESTIMATE_ERROR_MAX: usize = 4;
/// The pause after a target for which there was no memory.
const MEMORY_RETRY_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TargetState {
    Current,
    /// The target is older, and stays until the assignment interval has passed (KIP-1263), or there is memory.
    Delayed,
    /// Nobody may be reconciled now, because the target may be half written.
    Coming,
}

/// Starts the assignor if the target is older than `epoch`, and the interval allows it.
pub(crate) fn request_target<K: StoredKind>(
    context: &mut GroupContext<'_>,
    group: &mut ModernGroup<K>,
    epoch: i32,
    interval: Duration,
    start_assignor: impl FnOnce(&mut GroupContext<'_>, &ModernGroup<K>) -> JobId,
) -> TargetState {
    let target = group.target_epoch();
    match group.assigning() {
        Assigning::Writing(_) => TargetState::Coming,
        _ if target.epoch >= epoch => TargetState::Current,
        Assigning::Computing(_) => TargetState::Coming,
        Assigning::Idle if age(target.computed_at, context.now.wall) < interval => TargetState::Delayed,
        Assigning::Postponed(until) if context.now.monotonic < *until => TargetState::Delayed,
        Assigning::Idle | Assigning::Postponed(_) => {
            context.budget.spend_items(group.members().len());
            *group.assigning() = Assigning::Computing(start_assignor(context, group));
            TargetState::Coming
        }
    }
}

/// A stored time may lie in the future, if a clock was wrong. Nothing must wait until then.
pub(crate) fn age(stored: WallMillis, now: WallMillis) -> Duration {
    Duration::from_millis(stored.0.abs_diff(now.0))
}

/// Keeps a request until the target is written. Its records so far share their append with those of the target.
pub(crate) fn wait_for_target<K: StoredKind>(
    context: &mut GroupContext<'_>,
    editor: &mut GroupEditor<'_, K>,
    request: AdmittedRequest,
) -> GroupOutcome {
    if context.now.monotonic >= request.deadline {
        return GroupOutcome::reply(Refusal::from(TRY_AGAIN).reply_to(&request));
    }
    let group = editor.id().clone();
    context.timers.set(GroupTimer::Resume(group.clone(), request.member.clone()), request.deadline);
    editor.groups().waiting().add(&group, request);
    GroupOutcome { may_linger: true, ..GroupOutcome::nothing() }
}

/// The result is dropped if records of the group were undone while the job ran.
pub(crate) fn on_target_computed<K: StoredKind>(
    context: &mut GroupContext<'_>,
    editor: &mut GroupEditor<'_, K>,
    job: JobId,
    target: NewTarget<K::Item>,
) {
    let bytes = target.growth * Change::<K>::ITEM_BYTES;
    let fits = bytes <= editor.groups().memory().available();
    let assigning = editor.group_mut().assigning();
    if !matches!(assigning, Assigning::Computing(running) if *running == job) {
        return;
    }
    if fits {
        *assigning = Assigning::Writing(target);
        return write_target_part(context, editor);
    }
    *assigning = Assigning::Postponed(context.now.monotonic + MEMORY_RETRY_TIME);
    log_full_memory(context, "an assignment", editor.id(), bytes);
    resume_requests(context, editor);
}

/// After the last part, the waiting requests go on.
pub(crate) fn write_target_part<K: StoredKind>(context: &mut GroupContext<'_>, editor: &mut GroupEditor<'_, K>) {
    let Assigning::Writing(target) = editor.group_mut().assigning() else { return };
    let part = target.parts.pop_front().unwrap_or_default();
    let is_last = target.parts.is_empty();
    let epoch = target.epoch;
    let id = editor.id().clone();
    // A group that has become empty meanwhile has a newer target.
    if epoch > editor.group().target_epoch().epoch {
        for TargetChange { member, instance, items } in part {
            let group = editor.group();
            let found = group.member(&member).or_else(|| group.static_member(instance.as_ref()?));
            if let Some(member) = found.map(|found| found.id.clone()) {
                editor.write(Change::Target(member, Some(items)));
            }
        }
        if !is_last {
            return context.timers.set(GroupTimer::WriteTarget(id), AT_ONCE);
        }
        editor.write(Change::TargetEpoch(Some(TargetEpoch { epoch, computed_at: context.now.wall })));
    }
    *editor.group_mut().assigning() = Assigning::Idle;
    resume_requests(context, editor);
}

fn resume_requests<K: StoredKind>(context: &mut GroupContext<'_>, editor: &mut GroupEditor<'_, K>) {
    let id = editor.id().clone();
    for member in editor.groups().waiting().members_of(&id) {
        context.timers.set(GroupTimer::Resume(id.clone(), member), AT_ONCE);
    }
}

/// The target at the start of a job.
pub(crate) struct OldTarget<I> {
    pub group: KafkaString,
    /// In the order of `ModernGroup::members`.
    pub members: Vec<TargetChange<I>>,
    group_epoch: i32,
    part_bytes_max: usize,
}

impl<I: Clone + Ord> OldTarget<I> {
    pub fn of<K: GroupKind<Item = I>>(context: &GroupContext<'_>, group: &ModernGroup<K>) -> Self {
        let target = |member: &ModernMember<K>| TargetChange {
            member: member.id.clone(),
            instance: member.instance().cloned(),
            items: member.target.clone(),
        };
        OldTarget {
            group: group.id().clone(),
            members: group.members().map(target).collect(),
            group_epoch: group.epoch(),
            part_bytes_max: PART_BYTES_MAX.min(context.batch_bytes_max / ESTIMATE_ERROR_MAX),
        }
    }

    /// The changes that lead to these lists, one for each member. If they need several batches, all losses come before
    /// all gains. So no item is in two targets if the coordinator stops half way.
    pub fn changes_to(&self, lists: Vec<Vec<I>>) -> NewTarget<I> {
        assert_eq!(lists.len(), self.members.len());
        let with = |old: &TargetChange<I>, items: Arc<[I]>| TargetChange { items, ..old.clone() };
        let changed = || self.members.iter().zip(&lists).filter(|(old, new)| *old.items != ***new);
        let mut parts = self.split(changed().map(|(old, new)| with(old, new.as_slice().into())));
        if parts.len() > 1 {
            let mut losses = Vec::new();
            let mut gains = Vec::new();
            for (old, new) in changed() {
                let kept: Arc<[I]> = new.iter().filter(|item| old.items.binary_search(item).is_ok()).cloned().collect();
                gains.extend((kept.len() < new.len()).then(|| with(old, new.as_slice().into())));
                losses.extend((kept.len() < old.items.len()).then(|| with(old, kept)));
            }
            parts = self.split(losses.into_iter().chain(gains));
        }
        let before: usize = self.members.iter().map(|old| old.items.len()).sum();
        let growth = lists.iter().map(Vec::len).sum::<usize>().saturating_sub(before);
        NewTarget { epoch: self.group_epoch, growth, parts }
    }

    fn split(&self, changes: impl Iterator<Item = TargetChange<I>>) -> VecDeque<Vec<TargetChange<I>>> {
        let mut parts: VecDeque<Vec<TargetChange<I>>> = VecDeque::new();
        let mut last_bytes = 0;
        for change in changes {
            let bytes = RECORD_BYTES + self.group.len() + change.member.len() + ITEM_BYTES * change.items.len();
            last_bytes += bytes;
            match parts.back_mut().filter(|_| last_bytes <= self.part_bytes_max) {
                Some(last) => last.push(change),
                None => {
                    parts.push_back(vec![change]);
                    last_bytes = bytes;
                }
            }
        }
        parts
    }
}
