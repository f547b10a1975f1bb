//! Truncations that are on their way. Meanwhile the partition takes no appends and no changes, so that what was read stays
//! true.

use crate::api::{ChangeError, LogEvent, LogSlot, TruncateError, TruncateOutcome};
use crate::deletion::truncation::{Truncation, TruncationTurn};
use crate::partition::epochs::NO_EPOCH;
use crate::partition::restart_state::RestartState;
use crate::read::read_scheduler::ReadScheduler;
use crate::resources::Resources;
use crate::write::changes::change;
use base::{Monotonic, Offset, SortedMap};
use mistakes::Mistake;
use nvme_format::record::JournalChange;

#[derive(Default)]
pub struct Truncations {
    running: SortedMap<LogSlot, Truncation>,
}

impl Truncations {
    /// Returns whether a truncation of this partition is on its way.
    pub fn is_running(&self, slot: LogSlot) -> bool {
        !self.running.is_empty() && self.running.contains_key(&slot)
    }

    pub fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// When `poll` has something to do though no request completes.
    #[inline]
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.running.values().any(Truncation::can_go_on).then_some(Monotonic::ZERO)
    }

    /// The partition was deleted.
    pub fn cancel(&mut self, slot: LogSlot) {
        self.running.remove(&slot);
    }

    /// Removes the records from `to` on, and the batch that contains it. If that takes more than this turn,
    /// `LogEvent::Truncated` follows.
    pub fn start(
        &mut self,
        slot: LogSlot,
        to: Offset,
        mut turn: TruncationTurn<'_>,
    ) -> Result<TruncateOutcome, ChangeError> {
        let resources = turn.resources();
        if resources.journal.has_failed() {
            return Err(ChangeError::Stopped);
        }
        let partition = resources.partitions.get(slot).ok_or(ChangeError::Unknown)?;
        if to < partition.local_start() {
            return Err(ChangeError::OutOfRange);
        }
        if !self.is_running(slot) && to >= partition.end() {
            let has_empty_epoch = partition.epochs().latest().is_some_and(|latest| latest.offset >= to);
            if has_empty_epoch && !Mistake::EmptyEpochKept.is_made() {
                change(resources, slot, JournalChange::EpochStarted { epoch: NO_EPOCH, offset: to })?;
            }
            return Ok(TruncateOutcome::Done);
        }
        self.begin(slot, Truncation::new(slot, to), turn)
    }

    /// As `start`, but the log may lose more, so that neither damage nor a lack of space stops the truncation.
    pub fn start_repair(
        &mut self,
        slot: LogSlot,
        to: Offset,
        mut turn: TruncationTurn<'_>,
    ) -> Result<TruncateOutcome, ChangeError> {
        if turn.resources().journal.has_ended() {
            return Err(ChangeError::Stopped);
        }
        self.begin(slot, Truncation::for_repair(slot, to), turn)
    }

    fn begin(
        &mut self,
        slot: LogSlot,
        mut truncation: Truncation,
        mut turn: TruncationTurn<'_>,
    ) -> Result<TruncateOutcome, ChangeError> {
        let resources = turn.resources();
        let partition = resources.partitions.get(slot).ok_or(ChangeError::Unknown)?;
        if !partition.pending().is_empty() || self.is_running(slot) {
            resources.backpressure.on_refused();
            return Err(ChangeError::Pressure);
        }
        match truncation.run(&mut turn) {
            Some(Ok(_)) => return Ok(TruncateOutcome::Done),
            Some(result) => turn.resources().events.push(LogEvent::Truncated { slot, result }),
            None => drop(self.running.insert(slot, truncation)),
        }
        Ok(TruncateOutcome::Reading)
    }

    /// Removes all records, and continues with this state.
    pub fn restart(
        &mut self,
        slot: LogSlot,
        state: &mut RestartState,
        mut turn: TruncationTurn<'_>,
    ) -> Result<(), ChangeError> {
        let resources = turn.resources();
        if resources.journal.has_ended() {
            return Err(ChangeError::Stopped);
        }
        let partition = resources.partitions.get(slot).ok_or(ChangeError::Unknown)?;
        if !partition.may_restart_at(state.at()) || self.is_running(slot) {
            resources.backpressure.on_refused();
            return Err(ChangeError::Pressure);
        }
        self.running.extend(Truncation::restart(slot, state, &mut turn)?.map(|waiting| (slot, waiting)));
        Ok(())
    }

    pub fn poll(&mut self, mut turn: TruncationTurn<'_>) {
        let (reads, resources) = turn.reads();
        self.take_reads(reads, resources);
        self.running.retain(|slot, truncation| {
            let Some(result) = truncation.run(&mut turn) else { return true };
            turn.resources().events.push(LogEvent::Truncated { slot: *slot, result });
            false
        });
    }

    /// Takes the results of reads. A failed read ends its truncation.
    #[inline]
    pub fn take_reads(&mut self, reads: &mut ReadScheduler, resources: &mut Resources) {
        while let Some((slot, result)) = reads.take_for_truncation() {
            if let Some(Err(error)) = self.running.get_mut(&slot).map(|truncation| truncation.on_read(result)) {
                self.running.remove(&slot);
                resources.events.push(LogEvent::Truncated { slot, result: Err(TruncateError::Read(error)) });
            }
        }
    }
}
