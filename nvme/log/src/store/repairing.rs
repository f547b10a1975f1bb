//! The changes with which a replica mends its log (nvme/RECOVERY.md#repair-from-a-replica).

use crate::api::{ChangeError, LogSlot, Remedy, TruncateOutcome};
use crate::checkpoint::checkpointer::Checkpointer;
use crate::damage::unknown_loss::loss_guard;
use crate::deletion::truncation::TruncationTurn;
use crate::deletion::truncations::Truncations;
use crate::read::read_scheduler::ReadScheduler;
use crate::resources::Resources;
use crate::scrub::Scrub;
use crate::write::changes::delete;
use base::{Now, Offset};

/// The components of a store that a repair needs. `Store::remedy` says which change is due.
pub struct LogRepairs<'a> {
    resources: &'a mut Resources,
    reads: &'a mut ReadScheduler,
    truncations: &'a mut Truncations,
    checkpointer: &'a mut Checkpointer,
    scrub: &'a mut Scrub,
}

impl<'a> LogRepairs<'a> {
    pub(super) fn new(
        resources: &'a mut Resources,
        reads: &'a mut ReadScheduler,
        truncations: &'a mut Truncations,
        checkpointer: &'a mut Checkpointer,
        scrub: &'a mut Scrub,
    ) -> LogRepairs<'a> {
        LogRepairs { resources, reads, truncations, checkpointer, scrub }
    }

    /// Takes the records that another replica has sent for a fetch from this offset. They may end anywhere. Only bytes
    /// with the checksum of a damaged stretch are written. Returns their number. The remedy may be another afterwards.
    pub fn patch(&mut self, slot: LogSlot, from: Offset, records: &[u8]) -> u64 {
        let Resources { partitions, damage, .. } = &mut self.resources;
        let proven = partitions.get(slot).map_or(0, |partition| damage.receive(slot, partition, from, records));
        self.scrub.notice(damage);
        proven
    }

    /// Removes the records from the first damage on, and ends the suspicion. Removes more if it meets further damage
    /// or lacks space, so it fails only if the namespace stops. Otherwise as `Store::truncate`.
    pub fn drop_damaged(&mut self, now: Now, slot: LogSlot) -> Result<TruncateOutcome, ChangeError> {
        let partition = self.resources.partitions.get(slot).ok_or(ChangeError::Unknown)?;
        if self.resources.damage.remedy(slot, partition) == Remedy::Nothing {
            return Ok(TruncateOutcome::Done);
        }
        self.drop_from(now, slot, self.resources.damage.sound_until(slot, partition))
    }

    /// As `drop_damaged`, for all records, producers and epochs. The log continues at its log start, or at 0 if it was
    /// suspect. `LogEvent::LogStartMoved` follows when that is durable.
    pub fn empty(&mut self, now: Now, slot: LogSlot) -> Result<TruncateOutcome, ChangeError> {
        self.drop_from(now, slot, Offset::ZERO)
    }

    fn drop_from(&mut self, now: Now, slot: LogSlot, from: Offset) -> Result<TruncateOutcome, ChangeError> {
        let LogRepairs { resources, reads, truncations, checkpointer, .. } = self;
        let outcome = truncations.start_repair(slot, from, TruncationTurn::new(now, resources, reads, checkpointer));
        reads.poll(now, resources);
        outcome
    }

    /// This core has all partitions that the metadata gives it. So a partition that is created from now on is new, and
    /// not suspect. See `RecoveryReport::has_unknown_loss`.
    pub fn end_unknown_loss(&mut self) -> Result<(), ChangeError> {
        let guard = self.resources.partitions.find(loss_guard(self.resources.shard));
        guard.map_or(Ok(()), |guard| delete(self.resources, guard))
    }
}
