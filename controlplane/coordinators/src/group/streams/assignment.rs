//! The job of the task assignor, and the reconciliation of the members of a streams group.

use crate::group::modern::editor::GroupEditor;
use crate::group::modern::reconcile::{Step, may_own_any};
use crate::group::modern::target::{OldTarget, TargetState, request_target};
use crate::group::operation::{GroupContext, GroupJobResult};
use crate::group::state::modern::{
    CurrentAssignment, Held, MemberState, ModernGroup, ModernMember, Role, Streams, Task, find, held_as, sorted_set,
};
use crate::group::state::waiting::Claim;
use crate::job::{JobId, JobKind};
use assignors::{AssignedTasks, StreamsWorker, TaskId, assign_tasks};
use settings::StreamsGroupSettings;
use std::sync::Arc;
use wire::KafkaString;

pub(crate) type StreamsEditor<'a> = GroupEditor<'a, Streams>;

pub(crate) fn streams_settings(context: &GroupContext<'_>, group: &str) -> StreamsGroupSettings {
    context.settings.protocols.streams(&|name| context.topics.group_setting(group, name))
}

/// See `request_target`.
pub(super) fn request_tasks(
    context: &mut GroupContext<'_>,
    editor: &mut StreamsEditor<'_>,
    epoch: i32,
    settings: &StreamsGroupSettings,
) -> TargetState {
    request_target(context, editor.group_mut(), epoch, settings.assignment_interval, |context, group| {
        start_assignor(context, group, settings.standby_replicas)
    })
}

/// The members that have joined during the delay find their target at their next heartbeat.
pub(crate) fn end_initial_delay(context: &mut GroupContext<'_>, editor: &mut StreamsEditor<'_>) {
    if editor.group().kind().configured().is_some() {
        let settings = streams_settings(context, editor.id());
        request_tasks(context, editor, editor.group().epoch(), &settings);
    }
}

/// What a job shares with a member. The assignor looks at the tasks that a member has, because their state is on its disk.
struct WorkerInput {
    id: KafkaString,
    process: KafkaString,
    current: Arc<CurrentAssignment<Task>>,
    offsets: Arc<[(TaskId, i64)]>,
}

impl WorkerInput {
    fn of(member: &ModernMember<Streams>) -> WorkerInput {
        WorkerInput {
            id: member.id.clone(),
            process: member.profile.process_id.clone(),
            current: member.current.clone(),
            offsets: member.report.offsets().clone(),
        }
    }

    fn to_worker(&self) -> StreamsWorker {
        let ids = |role| self.current.assigned_items().filter(|it| it.role == role).map(|it| it.id.clone()).collect();
        StreamsWorker {
            id: self.id.clone(),
            process: self.process.clone(),
            active: ids(Role::Active),
            standby: ids(Role::Standby),
            warmup: ids(Role::Warmup),
            task_offsets: self.offsets.to_vec(),
        }
    }
}

/// A group that is not ready has no tasks.
fn start_assignor(context: &mut GroupContext<'_>, group: &ModernGroup<Streams>, standby_replicas: u32) -> JobId {
    let topology = group.kind().configured().cloned();
    let inputs: Vec<WorkerInput> = group.members().map(WorkerInput::of).collect();
    let old = OldTarget::of(context, group);
    context.start_job(JobKind::Assignor, move || {
        let counts = topology.as_ref().map(|topology| topology.task_counts()).unwrap_or_default();
        let workers: Vec<StreamsWorker> = inputs.iter().map(WorkerInput::to_worker).collect();
        let with_roles = |AssignedTasks { active, standby }| {
            let active = active.into_iter().map(|id| Task { role: Role::Active, id });
            active.chain(standby.into_iter().map(|id| Task { role: Role::Standby, id })).collect()
        };
        let lists = assign_tasks(&counts, &workers, standby_replicas).into_iter().map(with_roles).collect();
        GroupJobResult::Tasks(old.group.clone(), old.changes_to(lists))
    })
}

pub(super) fn next_assignment(
    group: &ModernGroup<Streams>,
    member: &ModernMember<Streams>,
    claim: &Claim<Task>,
) -> Option<CurrentAssignment<Task>> {
    let current = &member.current;
    if group.is_reconciled(member) {
        return None;
    }
    let claim = &in_held_roles(claim, member);
    if may_own_any(claim, &current.revoking) {
        return None;
    }
    let target_epoch = group.target_epoch().epoch;
    let mut step = Step::towards(current, &member.target, target_epoch, |task| group.kind().is_free_for(member, task));
    change_roles_in_place(&mut step, member, claim);
    // As in Kafka, a confirmed revocation raises the epoch even if another revocation follows.
    let revoking_epoch = current.epoch.saturating_add(i32::from(current.state == MemberState::Unrevoked));
    Some(step.take(current, claim, revoking_epoch))
}

/// A member that has missed the promotion of a standby task still runs it. So that task counts as its active one.
/// That does not hold if the task is to be a standby again: the member would have no change to confirm.
fn in_held_roles(claim: &Claim<Task>, member: &ModernMember<Streams>) -> Claim<Task> {
    let must_change = |task: &Task| member.target.binary_search(task).is_err();
    let as_held = |task: &Task| held_as(&member.current, task).filter(|_| must_change(task)).unwrap_or(task).clone();
    Claim { epoch: claim.epoch, owned: claim.owned.as_ref().map(|owned| sorted_set(owned.iter().map(as_held))) }
}

/// A task that only changes its role never leaves the member's assignment. So the member keeps its state stores open.
fn change_roles_in_place(step: &mut Step<Task>, member: &ModernMember<Streams>, claim: &Claim<Task>) {
    let as_active = |held: &Held<Task>| held.item.in_role(Role::Active);
    let was_active = |held: &mut Held<Task>| find(&member.current.assigned, &as_active(held)).is_some();
    step.kept.extend(step.gained.extract_if(.., was_active));
    let will_be_active = |held: &mut Held<Task>| member.target.binary_search(&as_active(held)).is_ok();
    let promoted: Vec<Held<Task>> = step.lost.extract_if(.., will_be_active).collect();
    let must_revoke_first = may_own_any(claim, &step.lost);
    step.kept.extend(
        promoted.into_iter().filter(|held| must_revoke_first || find(&step.gained, &as_active(held)).is_none()),
    );
}
