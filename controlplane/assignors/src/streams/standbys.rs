//! Places the standby copies of stateful tasks.
//!
//! A copy goes to a member that has the task's state, or else to the lightest member. Then copies move from heavy members
//! to light ones until no move improves the balance. So the result for an unchanged group is the previous one.

use super::loads::Loads;
use super::tasks::{Role, Task};
use std::collections::BinaryHeap;

/// A member that gives a copy away compares this many of its copies, so that a move is cheap also with many tasks.
const COMPARED_COPIES_MAX: usize = 16;

/// The members that have a standby copy of each task. `loads` counts the active tasks of `owners`.
pub(super) fn assign_standbys(tasks: &[Task], owners: &[usize], loads: Loads, replicas: usize) -> Vec<Vec<usize>> {
    let replicas = replicas.min(loads.processes() - 1);
    let mut standbys = Standbys { tasks, owners, loads, copies: vec![Vec::new(); tasks.len()] };
    let mut stateful: Vec<usize> = (0..tasks.len()).filter(|&task| tasks[task].is_stateful).collect();
    // The tasks that have a choice come last, when the loads are known.
    stateful.sort_by_cached_key(|&task| {
        tasks[task].holders.iter().filter(|holder| standbys.may_take(holder.member, task, None)).count()
    });
    for choose in [Standbys::member_with_state, Standbys::lightest_member] {
        for &task in &stateful {
            while standbys.copies[task].len() < replicas
                && let Some(member) = choose(&standbys, task)
            {
                standbys.add(task, member);
            }
        }
    }
    // Each move lowers the sum of the squared loads, so this ends.
    while standbys.relieve_heavy_members() {}
    debug_assert!(stateful.iter().all(|&task| standbys.copies[task].len() == replicas));
    standbys.copies
}

/// The move of a copy to a lighter member. The best move is the least.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Move {
    /// The change in the number of copies that must be restored from their changelogs.
    restores: i8,
    receiver_load: usize,
    /// The place of the copy in the giver's list, from its end.
    depth: usize,
    receiver: usize,
}

struct Standbys<'a> {
    tasks: &'a [Task],
    owners: &'a [usize],
    loads: Loads,
    copies: Vec<Vec<usize>>,
}

impl Standbys<'_> {
    /// Whether the member's process has no copy of the task, apart from the one that `giver` gives away.
    fn may_take(&self, member: usize, task: usize, giver: Option<usize>) -> bool {
        let mut others = self.copies[task].iter().chain([&self.owners[task]]).filter(|&&other| Some(other) != giver);
        others.all(|&other| self.loads.process_of(other) != self.loads.process_of(member))
    }

    fn has_state(&self, member: usize, task: usize) -> bool {
        let process = self.loads.process_of(member);
        self.tasks[task].holders.iter().any(|holder| self.loads.process_of(holder.member) == process)
    }

    fn member_with_state(&self, task: usize) -> Option<usize> {
        let holders = self.tasks[task].holders.iter().filter(|holder| self.may_take(holder.member, task, None));
        let best = holders.min_by_key(|holder| (holder.role == Role::Stored, self.loads.of(holder.member)));
        best.map(|holder| holder.member)
    }

    fn lightest_member(&self, task: usize) -> Option<usize> {
        self.loads.lightest().find(|&member| self.may_take(member, task, None))
    }

    fn add(&mut self, task: usize, member: usize) {
        debug_assert!(self.may_take(member, task, None));
        self.copies[task].push(member);
        self.loads.add_task(member);
    }

    fn move_copy(&mut self, task: usize, giver: usize, receiver: usize) {
        self.copies[task].retain(|&member| member != giver);
        self.loads.remove_task(giver);
        self.add(task, receiver);
    }

    /// The standby tasks of each member. Those that it should give away first are at the end.
    fn copies_by_member(&self) -> Vec<Vec<usize>> {
        let mut lists = vec![Vec::new(); self.loads.members()];
        for (task, members) in self.copies.iter().enumerate() {
            members.iter().for_each(|&member| lists[member].push(task));
        }
        for (member, list) in lists.iter_mut().enumerate() {
            list.sort_by_cached_key(|&task| (!self.has_state(member, task), self.tasks[task].id.partition));
        }
        lists
    }

    /// Offers each copy to lighter members, always from the heaviest member. Returns whether one has moved.
    fn relieve_heavy_members(&mut self) -> bool {
        let mut offers = self.copies_by_member();
        let mut givers: BinaryHeap<_> = (0..offers.len()).map(|member| (self.loads.rank(member), member)).collect();
        let mut has_moved = false;
        while let Some((_, giver)) = givers.pop() {
            let count = offers[giver].len();
            if count == 0 || !self.loads.lightest().take(1).any(|lightest| self.improves_balance(giver, lightest)) {
                continue;
            }
            if let Some(Move { depth, receiver, .. }) = self.best_move(giver, &offers[giver]) {
                let task = offers[giver].remove(count - 1 - depth);
                offers[receiver].push(task);
                self.move_copy(task, giver, receiver);
                has_moved = true;
            } else {
                offers[giver].truncate(count.saturating_sub(COMPARED_COPIES_MAX));
            }
            givers.push((self.loads.rank(giver), giver));
        }
        has_moved
    }

    fn best_move(&self, giver: usize, offers: &[usize]) -> Option<Move> {
        let moves = offers.iter().rev().take(COMPARED_COPIES_MAX).enumerate().flat_map(|(depth, &task)| {
            let may_take = move |member: &usize| self.may_take(*member, task, Some(giver));
            let with_state = self.tasks[task].holders.iter().map(|holder| self.loads.lightest_beside(holder.member));
            let receivers = with_state.filter(may_take).chain(self.loads.lightest().find(may_take));
            receivers.filter(move |&receiver| self.improves_balance(giver, receiver)).map(move |receiver| Move {
                restores: i8::from(self.has_state(giver, task)) - i8::from(self.has_state(receiver, task)),
                receiver_load: self.loads.of(receiver),
                depth,
                receiver,
            })
        });
        moves.min()
    }

    fn improves_balance(&self, giver: usize, receiver: usize) -> bool {
        self.loads.of(giver) > self.loads.of(receiver) + 1
    }
}
