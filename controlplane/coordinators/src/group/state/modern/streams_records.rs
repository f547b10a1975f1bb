//! The records of streams groups in Kafka's schemas.

use super::assignment::{CurrentAssignment, Held, MemberState, sorted_set, with_epochs};
use super::kind::{Change, TargetEpoch};
use super::streams::{Role, Streams, Task, by_subtopology, tasks_of};
use base::{ColdSort, WallMillis};
use std::sync::Arc;
use wire::messages::streams_group_current_member_assignment_value::TaskIds as HeldTaskIds;
use wire::messages::streams_group_target_assignment_member_value::TaskIds;
use wire::messages::{
    StreamsGroupCurrentMemberAssignmentKey, StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataKey,
    StreamsGroupMetadataKey, StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyKey,
};
use wire::{GroupRecordKey as Key, GroupRecordValue as Value, KafkaString};

const FIRST_STATE_CODE: i8 = 1;

pub(crate) fn encode_streams(group_id: KafkaString, change: &Change<Streams>) -> (Key, Option<Value>) {
    match change.clone() {
        Change::Metadata(value) => (StreamsGroupMetadataKey { group_id }.into(), value.map(Value::from)),
        Change::TargetEpoch(target) => {
            let value = target.map(|target| StreamsGroupTargetAssignmentMetadataValue {
                assignment_epoch: target.epoch,
                assignment_timestamp: target.computed_at.0,
                ..Default::default()
            });
            (StreamsGroupTargetAssignmentMetadataKey { group_id }.into(), value.map(Value::from))
        }
        Change::Profile(member_id, profile) => {
            let key = StreamsGroupMemberMetadataKey { group_id, member_id };
            (key.into(), profile.map(|profile| Arc::unwrap_or_clone(profile).into()))
        }
        Change::Target(member_id, target) => {
            let key = StreamsGroupTargetAssignmentMemberKey { group_id, member_id };
            (key.into(), target.map(|target| target_value(&target).into()))
        }
        Change::Current(member_id, current) => {
            let key = StreamsGroupCurrentMemberAssignmentKey { group_id, member_id };
            (key.into(), current.map(|current| current_value(&current).into()))
        }
        Change::Own(topology) => (
            StreamsGroupTopologyKey { group_id }.into(),
            topology.map(|topology| Arc::unwrap_or_clone(topology).into()),
        ),
    }
}

fn target_value(target: &[Task]) -> StreamsGroupTargetAssignmentMemberValue {
    let ids = |(subtopology_id, partitions)| TaskIds { subtopology_id, partitions, ..Default::default() };
    let tasks = |role: Role| by_subtopology(target.iter(), role).map(ids).collect();
    StreamsGroupTargetAssignmentMemberValue {
        active_tasks: tasks(Role::Active),
        standby_tasks: tasks(Role::Standby),
        warmup_tasks: tasks(Role::Warmup),
        ..Default::default()
    }
}

fn current_value(current: &CurrentAssignment<Task>) -> StreamsGroupCurrentMemberAssignmentValue {
    StreamsGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.code(FIRST_STATE_CODE),
        active_tasks: held_task_ids(&current.assigned, Role::Active),
        standby_tasks: held_task_ids(&current.assigned, Role::Standby),
        warmup_tasks: held_task_ids(&current.assigned, Role::Warmup),
        active_tasks_pending_revocation: held_task_ids(&current.revoking, Role::Active),
        standby_tasks_pending_revocation: held_task_ids(&current.revoking, Role::Standby),
        warmup_tasks_pending_revocation: held_task_ids(&current.revoking, Role::Warmup),
        ..Default::default()
    }
}

/// Only active tasks commit offsets, so only their epochs are stored.
fn held_task_ids(list: &[Held<Task>], role: Role) -> Vec<HeldTaskIds> {
    let runs = list.chunk_by(|a, b| a.item.role == b.item.role && a.item.id.subtopology == b.item.id.subtopology);
    let ids = |run: &[Held<Task>]| HeldTaskIds {
        subtopology_id: run[0].item.id.subtopology.clone(),
        partitions: run.iter().map(|held| held.item.id.partition).collect(),
        assignment_epochs: Some(run.iter().filter(|_| role == Role::Active).map(|held| held.since).collect()),
        ..Default::default()
    };
    runs.filter(|run| run[0].item.role == role).map(ids).collect()
}

/// Returns the group id and the change. `None` if the key is that of another kind of group.
pub(crate) fn decode_streams(key: Key, value: Option<Value>) -> Option<(KafkaString, Change<Streams>)> {
    let (group, tombstone) = match key {
        Key::StreamsGroupMetadata(key) => (key.group_id, Change::Metadata(None)),
        Key::StreamsGroupTargetAssignmentMetadata(key) => (key.group_id, Change::TargetEpoch(None)),
        Key::StreamsGroupMemberMetadata(key) => (key.group_id, Change::Profile(key.member_id, None)),
        Key::StreamsGroupTargetAssignmentMember(key) => (key.group_id, Change::Target(key.member_id, None)),
        Key::StreamsGroupCurrentMemberAssignment(key) => (key.group_id, Change::Current(key.member_id, None)),
        Key::StreamsGroupTopology(key) => (key.group_id, Change::Own(None)),
        _ => return None,
    };
    let Some(value) = value else { return Some((group, tombstone)) };
    Some((group, with_value(tombstone, value)))
}

fn with_value(tombstone: Change<Streams>, value: Value) -> Change<Streams> {
    match (tombstone, value) {
        (_, Value::StreamsGroupMetadata(value)) => Change::Metadata(Some(value)),
        (_, Value::StreamsGroupTargetAssignmentMetadata(value)) => {
            let computed_at = WallMillis(value.assignment_timestamp);
            Change::TargetEpoch(Some(TargetEpoch { epoch: value.assignment_epoch, computed_at }))
        }
        (_, Value::StreamsGroupTopology(topology)) => Change::Own(Some(Arc::new(topology))),
        (Change::Profile(member, _), Value::StreamsGroupMemberMetadata(mut profile)) => {
            profile.client_tags.cold_sort_by(|a, b| a.key.cmp(&b.key));
            Change::Profile(member, Some(Arc::new(profile)))
        }
        (Change::Target(member, _), Value::StreamsGroupTargetAssignmentMember(value)) => {
            let roles = Role::ALL.into_iter().zip([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]);
            let tasks = roles.flat_map(|(role, list)| {
                list.iter().flat_map(move |ids| tasks_of(role, &ids.subtopology_id, &ids.partitions))
            });
            Change::Target(member, Some(sorted_set(tasks).into()))
        }
        (Change::Current(member, _), Value::StreamsGroupCurrentMemberAssignment(value)) => {
            let revoking = [
                value.active_tasks_pending_revocation,
                value.standby_tasks_pending_revocation,
                value.warmup_tasks_pending_revocation,
            ];
            let current = CurrentAssignment {
                epoch: value.member_epoch,
                previous_epoch: value.previous_member_epoch,
                state: MemberState::from_code(value.state, FIRST_STATE_CODE),
                assigned: held_tasks(
                    &[value.active_tasks, value.standby_tasks, value.warmup_tasks],
                    value.member_epoch,
                ),
                revoking: held_tasks(&revoking, value.member_epoch),
            };
            Change::Current(member, Some(Arc::new(current)))
        }
        _ => unreachable!("a value is decoded as the type of its key"),
    }
}

/// There is one list for each role.
fn held_tasks(lists: &[Vec<HeldTaskIds>; 3], member_epoch: i32) -> Vec<Held<Task>> {
    sorted_set(Role::ALL.into_iter().zip(lists).flat_map(|(role, list)| {
        list.iter().flat_map(move |ids| {
            with_epochs(
                tasks_of(role, &ids.subtopology_id, &ids.partitions),
                ids.assignment_epochs.as_deref(),
                member_epoch,
            )
        })
    }))
}
