//! Who waits for the topic, and what the topic reports.

use super::catalog::ListChange;
use base::PartitionId;
use tier_link::SegmentId;

#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicWaiter {
    pub partition: PartitionId,
    pub purpose: WaitPurpose,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum WaitPurpose {
    /// A replica has a new role. It has written nothing.
    CatchUp {
        term: u64,
    },
    /// The copy holds a place in the budget, so its wait ends at the first failure.
    CopyStart(SegmentId),
    CopyFinish,
    DeletionStart,
    DeletionFinish,
}

#[derive(Debug)]
pub(crate) enum TopicNews {
    Changed(PartitionId, ListChange),
    /// The wait has ended. Only the catalog says whether the waiter's records count.
    Settled(TopicWaiter),
    /// Records are lost, so a catalog was emptied and is loaded again.
    Emptied,
    ReadFailed(String),
    /// A repeated record has no reason, because it is routine.
    Ignored {
        reason: Option<String>,
    },
}

impl TopicWaiter {
    pub fn ends_at_failure(&self) -> bool {
        matches!(self.purpose, WaitPurpose::CopyStart(_))
    }

    /// The end of a task stays true, so its record is repeated. The decision to start one may become wrong.
    pub fn repeats_records(&self) -> bool {
        matches!(self.purpose, WaitPurpose::CopyFinish | WaitPurpose::DeletionFinish)
    }
}
