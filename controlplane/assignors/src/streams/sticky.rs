//! The assignor `sticky` of streams groups, and its choice of active tasks.

use super::loads::Loads;
use super::standbys::assign_standbys;
use super::tasks::{AssignedTasks, Role, StreamsWorker, SubtopologyTasks, Task, list_tasks};
use base::ColdSort;

/// The tasks of each member, in the order of `members`.
///
/// The numbers of active tasks differ by at most 1, and as few active tasks move as that allows. A task that moves goes
/// to a member or a process that has its state, if one has room. A stateful task gets `standby_replicas` standby copies,
/// or fewer if there are too few processes, because a process has at most one copy of a task.
pub fn assign_tasks(
    subtopologies: &[SubtopologyTasks],
    members: &[StreamsWorker],
    standby_replicas: u32,
) -> Vec<AssignedTasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let tasks = list_tasks(subtopologies, members);
    let mut loads = Loads::new(members);
    let owners = ActiveTasks::new(&tasks, &mut loads).assign();
    let standbys = assign_standbys(&tasks, &owners, loads, standby_replicas as usize);
    let mut assignment = vec![AssignedTasks::default(); members.len()];
    for (index, task) in tasks.into_iter().enumerate() {
        for &member in &standbys[index] {
            assignment[member].standby.push(task.id.clone());
        }
        assignment[owners[index]].active.push(task.id);
    }
    assignment
}

struct ActiveTasks<'a> {
    tasks: &'a [Task],
    loads: &'a mut Loads,
    owners: Vec<Option<usize>>,
    /// Every member gets this many tasks.
    quota: usize,
    /// This many further members get one more.
    remainder: usize,
}

impl<'a> ActiveTasks<'a> {
    fn new(tasks: &'a [Task], loads: &'a mut Loads) -> ActiveTasks<'a> {
        let quota = tasks.len() / loads.members();
        let remainder = tasks.len() % loads.members();
        ActiveTasks { tasks, loads, owners: vec![None; tasks.len()], quota, remainder }
    }

    /// The owner of each task.
    fn assign(mut self) -> Vec<usize> {
        let by_subtopology: Vec<usize> = (0..self.tasks.len()).collect();
        // In this order, a member with too many tasks keeps some of each subtopology.
        let mut by_partition = by_subtopology.clone();
        by_partition.cold_sort_by_key(|&task| self.tasks[task].id.partition);
        self.place(&by_partition, Self::previous_owner);
        self.place(&by_partition, Self::member_with_state);
        self.place(&by_partition, Self::member_of_process_with_state);
        // In this order, the tasks of one subtopology go to different members.
        self.place(&by_subtopology, |this, _| this.loads.lightest().next());
        debug_assert_eq!(self.remainder, 0);
        self.owners.into_iter().map(|owner| owner.expect("a group has a lightest member")).collect()
    }

    /// Lets `choose` name an owner for each task that has none.
    fn place(&mut self, order: &[usize], choose: impl Fn(&Self, &Task) -> Option<usize>) {
        for &task in order {
            if self.owners[task].is_none()
                && let Some(member) = choose(self, &self.tasks[task])
            {
                debug_assert!(self.has_room(member));
                self.remainder -= usize::from(self.loads.of(member) == self.quota);
                self.loads.add_task(member);
                self.owners[task] = Some(member);
            }
        }
    }

    fn previous_owner(&self, task: &Task) -> Option<usize> {
        let owners = task.holders.iter().take_while(|holder| holder.role == Role::Active);
        owners.map(|holder| holder.member).find(|&member| self.has_room(member))
    }

    fn member_with_state(&self, task: &Task) -> Option<usize> {
        let holders = task.holders.iter().filter(|holder| self.has_room(holder.member));
        holders.min_by_key(|holder| (holder.role, self.loads.of(holder.member))).map(|holder| holder.member)
    }

    fn member_of_process_with_state(&self, task: &Task) -> Option<usize> {
        let mut neighbours = task.holders.iter().map(|holder| self.loads.lightest_beside(holder.member));
        neighbours.find(|&member| task.is_stateful && self.has_room(member))
    }

    fn has_room(&self, member: usize) -> bool {
        self.loads.of(member) < self.quota + usize::from(self.remainder > 0)
    }
}
