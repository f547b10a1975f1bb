//! Changes that the store refused because it had no room. They are tried again, oldest first, when the store has room.

use crate::changes::assignments::{ReplicaAssignment, ReplicaRemoval};
use crate::tokens::{PartitionToken, RequestToken};
use base::{PartitionId, SortedMap};
use std::collections::VecDeque;

/// Retries of one turn. An assignment takes up to 20 us.
const RETRIES_PER_TURN: usize = 8;

#[derive(Clone, Debug)]
pub(crate) enum Retry {
    /// Append the batches that wait in the queue of this partition.
    Append(PartitionToken),
    Assign(Box<ReplicaAssignment>),
    Remove(ReplicaRemoval),
    /// Move the log starts that a DeleteRecords request asks for.
    DeleteRecords(RequestToken),
}

#[derive(Debug, Default)]
pub(crate) struct RetryQueue {
    refused: VecDeque<Retry>,
    /// So many at the front were refused before the store had room again, and are due.
    due: usize,
    /// New partitions for which the whole namespace was full. Space may become free only by a removal, so nothing else
    /// waits for these. After the other retries, they are tried up to the first refusal.
    unplaced: SortedMap<PartitionId, ReplicaAssignment>,
    is_placing: bool,
}

impl RetryQueue {
    pub(crate) fn push(&mut self, retry: Retry) {
        self.refused.push_back(retry);
    }

    /// An assignment for which the namespace is full replaces the one that waits for the same partition.
    pub(crate) fn push_until_space_is_free(&mut self, assignment: ReplicaAssignment) {
        self.forget_unplaced(&assignment);
        self.unplaced.entry(assignment.partition).or_insert(assignment);
    }

    pub(crate) fn is_unplaced(&self, partition: PartitionId) -> bool {
        self.unplaced.contains_key(&partition)
    }

    /// Forgets the assignment that waits for space, unless it is newer than this one.
    pub(crate) fn forget_unplaced(&mut self, assignment: &ReplicaAssignment) {
        if self.unplaced.get(&assignment.partition).is_some_and(|old| old.partition_epoch <= assignment.partition_epoch)
        {
            self.unplaced.remove(&assignment.partition);
        }
    }

    pub(crate) fn first_unplaced(&self) -> Option<ReplicaAssignment> {
        self.unplaced.values().next().cloned()
    }

    /// Whether the next turn tries a further partition that waits for space.
    pub(crate) fn set_placing(&mut self, is_placing: bool) {
        self.is_placing = is_placing;
    }

    /// The store has room: everything that waits is due. Returns true if the caller has to start the retries; false if
    /// earlier ones still go on.
    pub(crate) fn on_room(&mut self) -> bool {
        let starts = self.due == 0 && !self.is_placing;
        self.due = self.refused.len();
        starts
    }

    /// How many to take in this turn, and whether more are due in the next one.
    pub(crate) fn begin_turn(&mut self) -> (usize, bool) {
        let due = self.due.min(self.refused.len());
        let count = due.min(RETRIES_PER_TURN);
        self.due = due - count;
        (count, self.due > 0)
    }

    pub(crate) fn pop(&mut self) -> Option<Retry> {
        self.refused.pop_front()
    }

    /// Assignments and removals that are applied as soon as the store has room.
    pub(crate) fn waiting_assignments(&self) -> usize {
        self.refused.iter().filter(|retry| matches!(retry, Retry::Assign(_) | Retry::Remove(_))).count()
    }

    pub(crate) fn any_waits_for_space(&self) -> bool {
        !self.unplaced.is_empty()
    }

    /// Forgets the assignments for which the namespace is full.
    pub(crate) fn forget_full(&mut self) {
        self.unplaced.clear();
    }

    /// Forgets the partitions whose batches wait for room, and returns them.
    pub(crate) fn take_appends(&mut self) -> Vec<PartitionToken> {
        let mut tokens = Vec::new();
        self.refused.retain(|retry| {
            let Retry::Append(token) = retry else { return true };
            tokens.push(*token);
            false
        });
        tokens
    }

    /// The log of this partition is needed again, so its removal must not follow later.
    pub(crate) fn forget_removal(&mut self, partition: PartitionId) {
        self.refused.retain(|retry| !matches!(retry, Retry::Remove(removal) if removal.partition == partition));
    }

    /// Forgets the assignments of a partition that was created before the removal.
    pub(crate) fn forget_removed(&mut self, partition: PartitionId, removed_at: i64) {
        let is_removed = |old: &ReplicaAssignment| old.partition == partition && old.created_at <= removed_at;
        if self.unplaced.get(&partition).is_some_and(is_removed) {
            self.unplaced.remove(&partition);
        }
        self.refused.retain(|retry| match retry {
            Retry::Assign(old) => !is_removed(old),
            Retry::Append(_) | Retry::Remove(_) | Retry::DeleteRecords(_) => true,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::SlotToken;

    fn append(number: u64) -> Retry {
        Retry::Append(PartitionToken(SlotToken::from_bits(number)))
    }

    /// Takes one turn's retries; `again` says which of them the store refuses once more.
    fn turn(queue: &mut RetryQueue, again: impl Fn(u64) -> bool) -> (Vec<u64>, bool) {
        let (count, more) = queue.begin_turn();
        let mut taken = Vec::new();
        for _ in 0..count {
            let Some(Retry::Append(PartitionToken(token))) = queue.pop() else { panic!("an append is due") };
            taken.push(token.to_bits());
            if again(token.to_bits()) {
                queue.push(append(token.to_bits()));
            }
        }
        (taken, more)
    }

    #[test]
    fn retries_run_in_order_and_those_refused_again_wait_for_the_next_room() {
        let mut queue = RetryQueue::default();
        (0..10).for_each(|number| queue.push(append(number)));
        assert_eq!(queue.begin_turn(), (0, false), "nothing is due before there is room");
        assert!(queue.on_room());
        assert_eq!(turn(&mut queue, |number| number == 3), ((0..8).collect(), true));
        assert_eq!(turn(&mut queue, |_| false), (vec![8, 9], false));
        assert_eq!(turn(&mut queue, |_| false), (vec![], false));
        assert!(queue.on_room());
        assert_eq!(turn(&mut queue, |_| false), (vec![3], false));
    }

    #[test]
    fn room_that_comes_during_the_retries_extends_them() {
        let mut queue = RetryQueue::default();
        (0..10).for_each(|number| queue.push(append(number)));
        assert!(queue.on_room());
        turn(&mut queue, |_| true);
        assert!(!queue.on_room(), "a timer for the next turn is set already");
        assert_eq!(turn(&mut queue, |_| false).0, [8, 9, 0, 1, 2, 3, 4, 5]);
    }
}
