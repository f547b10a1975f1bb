//! Counts the tasks of members and of processes, and finds the members that have the fewest.

use super::tasks::StreamsWorker;
use base::{SortedMap, SortedSet};

/// The average load of a process is a fixed-point number with this many bits after the point.
const FRACTION_BITS: u32 = 20;

/// Orders members by their own load, and then by the load of their process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    tasks: usize,
    process_average: u64,
    member: usize,
}

#[derive(Default)]
struct Process {
    tasks: usize,
    /// The load and the index of each member.
    members: SortedSet<(usize, usize)>,
}

pub(super) struct Loads {
    tasks_of_members: Vec<usize>,
    process_of_members: Vec<usize>,
    processes: Vec<Process>,
    /// The lightest member of each process.
    lightest: SortedSet<Rank>,
}

impl Loads {
    pub fn new(members: &[StreamsWorker]) -> Loads {
        let mut by_id: SortedMap<&str, Process> = SortedMap::new();
        for (member, worker) in members.iter().enumerate() {
            by_id.entry(&worker.process).or_default().members.insert((0, member));
        }
        let mut loads = Loads {
            tasks_of_members: vec![0; members.len()],
            process_of_members: vec![0; members.len()],
            processes: by_id.into_values().collect(),
            lightest: SortedSet::new(),
        };
        for (index, process) in loads.processes.iter().enumerate() {
            process.members.iter().for_each(|&(_, member)| loads.process_of_members[member] = index);
            loads.lightest.insert(loads.rank(loads.lightest_in(index)));
        }
        loads
    }

    pub fn members(&self) -> usize {
        self.tasks_of_members.len()
    }

    pub fn processes(&self) -> usize {
        self.processes.len()
    }

    pub fn process_of(&self, member: usize) -> usize {
        self.process_of_members[member]
    }

    pub fn of(&self, member: usize) -> usize {
        self.tasks_of_members[member]
    }

    pub fn rank(&self, member: usize) -> Rank {
        let process = &self.processes[self.process_of(member)];
        let process_average = ((process.tasks as u64) << FRACTION_BITS) / process.members.len() as u64;
        Rank { tasks: self.of(member), process_average, member }
    }

    /// The lightest member of each process, by rank.
    pub fn lightest(&self) -> impl Iterator<Item = usize> {
        self.lightest.iter().map(|rank| rank.member)
    }

    /// The lightest member in the process of this member.
    pub fn lightest_beside(&self, member: usize) -> usize {
        self.lightest_in(self.process_of(member))
    }

    pub fn add_task(&mut self, member: usize) {
        self.set(member, self.of(member) + 1);
    }

    pub fn remove_task(&mut self, member: usize) {
        self.set(member, self.of(member) - 1);
    }

    fn lightest_in(&self, process: usize) -> usize {
        let &(_, member) = self.processes[process].members.first().expect("a process has a member");
        member
    }

    fn set(&mut self, member: usize, tasks: usize) {
        self.lightest.remove(&self.rank(self.lightest_beside(member)));
        let before = std::mem::replace(&mut self.tasks_of_members[member], tasks);
        let process = &mut self.processes[self.process_of_members[member]];
        process.tasks = process.tasks + tasks - before;
        process.members.remove(&(before, member));
        process.members.insert((tasks, member));
        self.lightest.insert(self.rank(self.lightest_beside(member)));
        debug_assert_eq!(self.lightest.len(), self.processes.len());
    }
}
