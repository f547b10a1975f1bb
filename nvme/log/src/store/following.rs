//! What only a log with other replicas needs: it removes records that its leader does not have.

use super::Store;
use crate::api::{ChangeError, LogSlot, TruncateOutcome};
use crate::deletion::truncation::TruncationTurn;
use crate::partition::Partition;
use base::{Now, Offset};
use nvme_format::record::JournalChange;

impl Store {
    /// The log has other replicas. It keeps in memory what makes a truncation above its high watermark fast.
    pub fn mark_replicated(&mut self, slot: LogSlot) {
        self.resources.partitions.get_mut(slot).into_iter().for_each(Partition::mark_replicated);
    }

    /// Removes all records, producers and leader epochs. The log continues at the offset, which may also lie before its
    /// start. `LogEvent::LogStartMoved` follows when that is durable.
    pub fn restart_at(&mut self, slot: LogSlot, at: Offset) -> Result<(), ChangeError> {
        if !self.resources.partitions.get(slot).ok_or(ChangeError::Unknown)?.may_restart_at(at) {
            self.resources.backpressure.on_refused();
            return Err(ChangeError::Pressure);
        }
        self.change(slot, JournalChange::Restarted { at })
    }

    /// Removes the records from an offset on, the batch that contains it, and the leader epochs that start there or later.
    pub fn truncate(&mut self, now: Now, slot: LogSlot, to: Offset) -> Result<TruncateOutcome, ChangeError> {
        let Store { resources, reads, truncations, checkpointer, .. } = self;
        let outcome = truncations.start(slot, to, TruncationTurn::new(now, resources, reads, checkpointer));
        reads.poll(now, resources);
        outcome
    }

    /// Whether a truncation for which `truncate` returned `Reading` is still under way.
    pub fn is_truncating(&self, slot: LogSlot) -> bool {
        self.truncations.is_running(slot)
    }
}
