//! Reads of coordinators that wait for the high watermark.
//!
//! A coordinator loads its partition up to the high watermark. Records above it may have been acknowledged by the
//! previous leader, and will be committed in any case. So a read begins only when the high watermark has passed all
//! records that were in the log when the read arrived.

use crate::effects::Effects;
use crate::partition_table::PartitionTable;
use crate::replica::Replica;
use base::{Offset, PartitionId};
use handoff::{FetchError, InternalRead, InternalReadError, Outcome, PartitionError};
use mistakes::Mistake;
use nvme_log::Store;

/// A coordinator has one read at a time for each partition that it loads, so the list is short.
#[derive(Debug, Default)]
pub(crate) struct HeldReads {
    /// Each with the high watermark that it waits for.
    reads: Vec<(Offset, InternalRead)>,
}

impl HeldReads {
    pub(crate) fn len(&self) -> usize {
        self.reads.len()
    }

    /// Returns the read if it may begin now.
    pub(crate) fn admit(&mut self, store: &Store, table: &PartitionTable, read: InternalRead) -> Option<InternalRead> {
        let Ok((_, replica)) = table.leader(read.partition, Some(read.expected_epoch)) else { return Some(read) };
        let (leadership, end) = (replica.leadership(), store.partition(replica.log()).end());
        let lags = leadership.is_watermark_uncertain() || leadership.has_followers() && end > replica.high_watermark();
        if !lags || Mistake::CoordinatorLoadsToStaleWatermark.is_made() {
            return Some(read);
        }
        tracing::debug!(partition = %read.partition, until = end.0, "a coordinator waits for the high watermark");
        self.reads.push((end, read));
        None
    }

    /// The reads of this replica that may begin now.
    pub(crate) fn take_due(&mut self, replica: &Replica) -> Vec<InternalRead> {
        let (id, reached) = (replica.id(), replica.high_watermark());
        let due = self.reads.extract_if(.., |(until, read)| read.partition == id && *until <= reached);
        due.map(|(_, read)| read).collect()
    }

    /// Refuses the reads of one partition, or of all.
    pub(crate) fn refuse(&mut self, effects: &mut Effects, partition: Option<PartitionId>, error: PartitionError) {
        for (_, read) in self.reads.extract_if(.., |(_, read)| partition.is_none_or(|id| id == read.partition)) {
            let result = Err(InternalReadError::Failed(FetchError::Partition(error)));
            effects.answer_coordinator(Outcome::InternalRead { id: read.id, result });
        }
    }
}
