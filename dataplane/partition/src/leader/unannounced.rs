//! Partitions with new records that their followers have not been woken for. Records can be read when their journal
//! commit is closed, which is before it is durable.

use crate::replica::leadership::Leadership;
use crate::tokens::PartitionToken;
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(crate) struct Unannounced {
    /// The first `due` may have readable records. The others wait until the open commit is closed.
    partitions: VecDeque<PartitionToken>,
    due: usize,
    /// The number of that commit.
    open_commit: u64,
}

impl Unannounced {
    pub(crate) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(crate) fn has_due(&self) -> bool {
        self.due > 0
    }

    /// A log may have new records.
    #[inline(always)]
    pub(crate) fn note(&mut self, partition: PartitionToken, leadership: &mut Leadership) {
        if leadership.followers_mut().is_some_and(|followers| followers.set_unannounced(true)) {
            self.add(partition);
        }
    }

    /// The partition is due at once, because a large batch is readable without a commit.
    #[inline(never)]
    fn add(&mut self, partition: PartitionToken) {
        self.partitions.push_front(partition);
        self.due += 1;
    }

    pub(crate) fn set_open_commit(&mut self, number: u64) {
        if std::mem::replace(&mut self.open_commit, number) != number {
            self.due = self.partitions.len();
        }
    }

    pub(crate) fn pop_due(&mut self) -> Option<PartitionToken> {
        self.due = self.due.checked_sub(1)?;
        self.partitions.pop_front()
    }

    pub(crate) fn await_commit(&mut self, partition: PartitionToken) {
        self.partitions.push_back(partition);
    }
}
