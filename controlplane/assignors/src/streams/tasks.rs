//! The input and the output of the task assignor, and which members have the state of each task.

use base::{ColdSort, SortedMap};
use std::cmp::Reverse;
use wire::KafkaString;

/// A task processes the partitions with one index in all input topics of a subtopology.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId {
    pub subtopology: KafkaString,
    pub partition: i32,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SubtopologyTasks {
    pub id: KafkaString,
    pub tasks: u32,
    /// The subtopology has changelog topics. Only such tasks get standby copies.
    pub is_stateful: bool,
}

/// A member of a streams group with the tasks that it has. They may be gone, or another member may name them too.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsWorker {
    pub id: KafkaString,
    /// The members of one process share a state directory.
    pub process: KafkaString,
    pub active: Vec<TaskId>,
    pub standby: Vec<TaskId>,
    pub warmup: Vec<TaskId>,
    /// For each task whose state the member has on disk, the sum of the changelog offsets that it has reached.
    pub task_offsets: Vec<(TaskId, i64)>,
}

/// The target of one member. Both lists are sorted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AssignedTasks {
    pub active: Vec<TaskId>,
    pub standby: Vec<TaskId>,
}

/// Why a member has the state of a task, from the freshest state to the stalest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Active,
    Standby,
    /// The state is from a warm-up task, or from an earlier assignment.
    Stored,
}

/// A member that has the state of a task.
pub(super) struct Holder {
    pub member: usize,
    pub role: Role,
    pub offset: i64,
}

pub(super) struct Task {
    pub id: TaskId,
    pub is_stateful: bool,
    /// The freshest state comes first.
    pub holders: Vec<Holder>,
}

/// All tasks, sorted by id.
pub(super) fn list_tasks(subtopologies: &[SubtopologyTasks], members: &[StreamsWorker]) -> Vec<Task> {
    let by_id: SortedMap<_, _> = subtopologies.iter().map(|subtopology| (&subtopology.id, subtopology)).collect();
    let mut tasks = Vec::new();
    let mut ranges = SortedMap::new();
    for (id, subtopology) in by_id {
        ranges.insert(id, tasks.len()..tasks.len() + subtopology.tasks as usize);
        tasks.extend((0..subtopology.tasks).map(|partition| Task {
            id: TaskId { subtopology: id.clone(), partition: partition as i32 },
            is_stateful: subtopology.is_stateful,
            holders: Vec::new(),
        }));
    }
    let index_of = |id: &TaskId| ranges.get(&id.subtopology)?.clone().nth(usize::try_from(id.partition).ok()?);
    for (member, worker) in members.iter().enumerate() {
        let mut held = SortedMap::new();
        for (ids, role) in
            [(&worker.active, Role::Active), (&worker.standby, Role::Standby), (&worker.warmup, Role::Stored)]
        {
            for index in ids.iter().filter_map(index_of) {
                held.entry(index).or_insert(Holder { member, role, offset: 0 });
            }
        }
        for (id, offset) in &worker.task_offsets {
            if let Some(index) = index_of(id) {
                held.entry(index).or_insert(Holder { member, role: Role::Stored, offset: 0 }).offset = *offset;
            }
        }
        for (index, holder) in held {
            tasks[index].holders.push(holder);
        }
    }
    for task in &mut tasks {
        task.holders.cold_sort_by_key(|holder| (holder.role, Reverse(holder.offset)));
    }
    tasks
}
