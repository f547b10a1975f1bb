//! The functions of `Store` for logs whose older records are in an object store (nvme/TIERING.md).

use super::Store;
use crate::api::{ChangeError, LogSlot, ReadTicket, SegmentRequest, SpaceLevel};
use crate::deletion::truncation::TruncationTurn;
use crate::partition::restart_state::RestartState;
use base::{Monotonic, Now, Offset};
use std::ops::Range;

impl Store {
    /// Finished copies hold all local records before `end`, so the store may delete these. It ignores an offset after
    /// the end of the log, and a log without tiering.
    pub fn set_tiered_end(&mut self, slot: LogSlot, end: Offset) {
        if let Some(partition) = self.resources.partitions.get_mut(slot) {
            partition.set_tiered_end(end);
            self.tier.eviction_mut().note(slot, partition);
        }
    }

    /// Reads from the rolled segment with exactly these offsets. One `LogEvent::SegmentRead` follows. It has
    /// `ReadError::Gone` if there is no such segment, or if the segment has fewer bytes.
    pub fn read_segment(&mut self, slot: LogSlot, offsets: Range<Offset>, request: SegmentRequest) -> ReadTicket {
        let ticket = self.reads.new_ticket();
        self.tier.reads_mut().add(ticket, slot, offsets, request);
        ticket
    }

    /// Removes all records, and continues with this state. A crash leaves the old log, or the new one with its whole
    /// state. `LogEvent::LogStartMoved` follows when that is durable. A large state counts as a truncation meanwhile.
    /// After an error, the caller may try again with the same state.
    pub fn restart_with(&mut self, now: Now, slot: LogSlot, state: &mut RestartState) -> Result<(), ChangeError> {
        let Store { resources, reads, truncations, checkpointer, .. } = self;
        truncations.restart(slot, state, TruncationTurn::new(now, resources, reads, checkpointer))
    }

    /// A change after the last commit would be lost in a clean stop.
    fn takes_changes(&self) -> bool {
        !self.is_stopping && self.stop_reason.is_none()
    }

    #[inline(never)]
    pub(super) fn poll_tier(&mut self, now: Now) {
        self.tier.reads_mut().poll(now, &mut self.reads, &mut self.resources);
        if self.takes_changes() {
            self.tier.delete(now, &self.truncations, &mut self.resources);
            if self.resources.space.level() != SpaceLevel::Plenty {
                // Retention rolls the active segments that hold the space.
                self.retention.hasten(now);
            }
        }
    }

    #[inline(never)]
    pub(super) fn with_tier_deadline(&self, other: Option<Monotonic>) -> Option<Monotonic> {
        let deletion = self.tier.next_deletion(self.resources.space.level()).filter(|_| self.takes_changes());
        Monotonic::earliest([other, deletion, self.tier.reads().next_deadline()])
    }
}
