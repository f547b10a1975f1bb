//! The steps of one truncation, some in each turn (nvme/RECOVERY.md#truncations).

use crate::api::{ChangeError, LogSlot, Part, ReadError, ReadPlan, TruncateError};
use crate::checkpoint::checkpointer::Checkpointer;
use crate::deletion::truncation_search::TruncationSearch;
use crate::partition::Partition;
use crate::partition::changes::growth_of_lists;
use crate::partition::producer_state::producer_pages::PAGE_STATES;
use crate::partition::producer_state::rollback::{Remains, Rollback};
use crate::partition::restart_state::RestartState;
use crate::partition::state_size::{PRODUCER_BYTES, StateSize};
use crate::read::locate::SearchedLog;
use crate::read::read_scheduler::ReadScheduler;
use crate::read::wanted_read::Reader;
use crate::resources::Resources;
use crate::space::core_space::NoSpace;
use crate::write::admission::admit_truncation;
use crate::write::changes::{change, change_reserved};
use arena::BufferRef;
use base::{Now, Offset};
use nvme_format::record::{JournalChange, Truncated};
use nvme_plan::DeviceError;

/// A truncation begins no further step in a turn after it has looked at so many batches and producers.
const ITEMS_A_TURN: usize = 1024;
/// What a step counts for beside its items.
const STEP_WEIGHT: usize = 8;
/// A journal record has the producers of a cut only if it changes no more of them, in no more pages.
const RECORDED_PRODUCERS_MAX: usize = 256;
const RECORDED_PAGES_MAX: usize = 8;

/// What the truncations of a store work with in one turn.
pub struct TruncationTurn<'a> {
    now: Now,
    resources: &'a mut Resources,
    reads: &'a mut ReadScheduler,
    checkpointer: &'a mut Checkpointer,
}

pub struct Truncation {
    slot: LogSlot,
    to: Offset,
    stage: Stage,
    can_go_on: bool,
    /// What is left of `ITEMS_A_TURN`.
    budget: usize,
    is_reading: bool,
    /// Batches, or a page of the history, that the search has not looked at.
    input: Option<BufferRef>,
    /// A repair does not fail. It cuts earlier instead, or empties the log. At its end, the log is not suspect.
    is_repair: bool,
    /// A cut at this offset does not need the read that is under way.
    fallback: Offset,
}

/// A truncation into the cleaned part goes through these stages twice.
enum Stage {
    Start,
    Search(TruncationSearch),
    /// The record has its producers, and waits for room.
    Record(Truncated),
    /// The producers are too many for the record.
    Rollback(Truncated, Rollback),
    /// The log is cut, but the record stays out of the journal until the checkpoint with this number is complete. The
    /// former producers leave the memory meanwhile.
    Checkpoints {
        until: u64,
        former: Option<Remains>,
    },
    /// A repair has cut the log, and ends its suspicion.
    EndSuspicion,
}

/// Why no step follows in this turn.
enum Pause {
    /// A read, a checkpoint, blocks, or room in the journal have to come first.
    Waits,
    Done,
    Full,
}

impl<'a> TruncationTurn<'a> {
    pub fn new(
        now: Now,
        resources: &'a mut Resources,
        reads: &'a mut ReadScheduler,
        checkpointer: &'a mut Checkpointer,
    ) -> TruncationTurn<'a> {
        TruncationTurn { now, resources, reads, checkpointer }
    }

    pub fn resources(&mut self) -> &mut Resources {
        self.resources
    }

    pub fn reads(&mut self) -> (&mut ReadScheduler, &mut Resources) {
        (self.reads, self.resources)
    }

    fn admit(&mut self, growth: StateSize) -> Result<(), Pause> {
        admit_truncation(self.now, growth, &mut self.resources.space).map_err(|why| match why {
            NoSpace::Yet => Pause::Waits,
            NoSpace::Full => {
                self.checkpointer.reclaim(self.now, self.resources);
                self.resources.backpressure.on_refused_for_space(self.now);
                Pause::Full
            }
        })
    }

    fn partition(&self, slot: LogSlot) -> &Partition {
        self.resources.partitions.get(slot).expect("a deletion ends the truncation")
    }

    /// Admits a cut at this offset, or the rejoin of a log that ends there.
    fn admit_change(&mut self, slot: LogSlot, at: Offset, change: &JournalChange<'_>) -> Result<(), Pause> {
        let partition = self.partition(slot);
        let mut growth = partition.producers().pages().growth_by_rollback(at);
        growth.blob += growth_of_lists(partition, change);
        self.admit(growth)
    }

    fn make(&mut self, slot: LogSlot, at: Offset, made: JournalChange<'_>) -> Result<(), Pause> {
        self.admit_change(slot, at, &made)?;
        change(self.resources, slot, made).map_err(|_| Pause::Waits)
    }

    /// The number of the newest checkpoint that has begun.
    fn checkpoints_begun(&self) -> u64 {
        self.checkpointer.newest().checkpoint + u64::from(self.checkpointer.is_running())
    }
}

impl Truncation {
    pub fn new(slot: LogSlot, to: Offset) -> Truncation {
        Truncation {
            slot,
            to,
            stage: Stage::Start,
            can_go_on: true,
            budget: 0,
            is_reading: false,
            input: None,
            is_repair: false,
            fallback: Offset::ZERO,
        }
    }

    /// A cut at or before the local start empties the log.
    pub fn for_repair(slot: LogSlot, to: Offset) -> Truncation {
        Truncation { is_repair: true, ..Truncation::new(slot, to) }
    }

    fn begin_again(&mut self, to: Offset) {
        *self = Truncation::for_repair(self.slot, if to < self.to { to } else { Offset::ZERO });
    }

    /// Empties a log and gives it a state. If that is too large for a journal record, checkpoints make it durable as in
    /// `cut_before_checkpoints`. Then the returned truncation waits for them.
    pub fn restart(
        slot: LogSlot,
        state: &mut RestartState,
        turn: &mut TruncationTurn<'_>,
    ) -> Result<Option<Truncation>, ChangeError> {
        match turn.admit(state.size()) {
            Ok(()) => {}
            Err(Pause::Full) => return Err(ChangeError::Full),
            Err(_) => {
                turn.resources.backpressure.on_refused();
                return Err(ChangeError::Pressure);
            }
        }
        let bytes_max =
            (RECORDED_PRODUCERS_MAX as u64 * PRODUCER_BYTES).min(turn.resources.journal.record_max() as u64 / 2);
        if let Some(record) = state.to_record(bytes_max) {
            return change(turn.resources, slot, JournalChange::Continued(record)).map(|()| None);
        }
        turn.resources.partitions.get_mut(slot).ok_or(ChangeError::Unknown)?.pending_mut().hold();
        change_reserved(turn.resources, slot, JournalChange::Continued(state.to_bare_record()));
        let Resources { partitions, space, .. } = turn.resources;
        let partition = partitions.get_mut(slot).expect("it was changed");
        let before = partition.state_size();
        state.move_into(partition);
        space.on_resized(before, partition.state_size());
        let stage = Stage::Checkpoints { until: turn.checkpoints_begun() + 2, former: None };
        Ok(Some(Truncation { stage, ..Truncation::new(slot, state.at()) }))
    }

    /// Returns whether the next step can follow at once.
    pub fn can_go_on(&self) -> bool {
        self.can_go_on
    }

    /// Returns an error that ends the truncation.
    pub fn on_read(&mut self, result: Result<BufferRef, ReadError>) -> Result<(), ReadError> {
        self.is_reading = false;
        match result {
            Ok(bytes) => self.input = Some(bytes).filter(|bytes| !bytes.is_empty()),
            // The next step asks for the same read.
            Err(ReadError::NoMemory) => {}
            Err(ReadError::Device(DeviceError::TimedOut)) if self.is_repair => {}
            Err(error) if self.is_repair && error != ReadError::Stopped => self.begin_again(self.fallback),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Does a turn's share of the work. Returns the result at the end.
    pub fn run(&mut self, turn: &mut TruncationTurn<'_>) -> Option<Result<Offset, TruncateError>> {
        self.budget = ITEMS_A_TURN;
        self.can_go_on = !self.is_reading;
        while self.budget > 0 && self.can_go_on {
            self.spend(STEP_WEIGHT);
            match self.step(turn) {
                Ok(()) => {}
                Err(Pause::Waits) => self.can_go_on = false,
                Err(Pause::Done) => return Some(Ok(self.to)),
                Err(Pause::Full) if self.is_repair => self.begin_again(Offset::ZERO),
                Err(Pause::Full) => return Some(Err(TruncateError::Full)),
            }
        }
        None
    }

    fn spend(&mut self, items: usize) {
        self.budget = self.budget.saturating_sub(items);
    }

    fn step(&mut self, turn: &mut TruncationTurn<'_>) -> Result<(), Pause> {
        let slot = self.slot;
        match &mut self.stage {
            Stage::Start if self.is_repair && self.to <= turn.partition(slot).local_start() => self.empty(turn)?,
            Stage::Start if self.is_repair && self.to == turn.partition(slot).end() => {}
            Stage::EndSuspicion => {
                let accepted = JournalChange::LossAccepted { end: self.to };
                return Err(change(turn.resources, slot, accepted).map_or(Pause::Waits, |()| Pause::Done));
            }
            Stage::Start => return self.begin_cut(turn),
            Stage::Search(_) => return self.search(turn),
            Stage::Record(record) => turn.make(slot, record.to, JournalChange::Truncated(record.clone()))?,
            Stage::Rollback(record, rollback) => {
                if turn.partition(slot).producers().step_rollback(rollback) {
                    self.spend(PAGE_STATES);
                    return Ok(());
                }
                turn.admit_change(slot, record.to, &JournalChange::Truncated(record.clone()))?;
                self.cut_before_checkpoints(turn);
                return Ok(());
            }
            Stage::Checkpoints { until, former } => {
                if turn.checkpoints_begun() < *until {
                    turn.checkpointer.request();
                }
                if former.as_mut().is_some_and(Remains::drop_some) {
                    return Ok(());
                }
                if turn.checkpointer.newest().checkpoint < *until {
                    return Err(Pause::Waits);
                }
                let Resources { partitions, journal, memory, .. } = turn.resources;
                partitions.get_mut(slot).expect("a deletion ends the truncation").pending_mut().release();
                journal.stage_pending(slot, memory, partitions).map_err(|_| Pause::Waits)?;
            }
        }
        self.stage = match turn.partition(slot) {
            partition if partition.end() != self.to => Stage::Start,
            partition if self.is_repair && partition.suspect_from().is_some() => Stage::EndSuspicion,
            _ => return Err(Pause::Done),
        };
        Ok(())
    }

    /// Needs no read and no space. A suspect log may have lost its log start too.
    fn empty(&mut self, turn: &mut TruncationTurn<'_>) -> Result<(), Pause> {
        let partition = turn.partition(self.slot);
        let at = if partition.suspect_from().is_some() { Offset::ZERO } else { partition.log_start() };
        if !partition.may_restart_at(at) {
            return Err(Pause::Waits);
        }
        change(turn.resources, self.slot, JournalChange::Restarted { at }).map_err(|_| Pause::Waits)?;
        // No replay gets to this record while the checkpoints have a lost page.
        turn.checkpointer.request();
        self.to = at;
        Ok(())
    }

    /// A truncation into the cleaned part needs three journal records. The first empties the appended part. The second
    /// moves the cleaned part there. The third cuts that part. The log is valid after each of them.
    fn begin_cut(&mut self, turn: &mut TruncationTurn<'_>) -> Result<(), Pause> {
        let partition = turn.partition(self.slot);
        let cut = self.to.max(partition.parts().appended_from());
        if cut > self.to && cut == partition.end() {
            return turn.make(self.slot, cut, JournalChange::Rejoined);
        }
        // A search may be long, so it does not begin if its result has no room.
        turn.admit(partition.producers().pages().growth_by_rollback(cut))?;
        let log = SearchedLog::new(self.slot, turn.resources).expect("a deletion ends the truncation");
        match TruncationSearch::start(log, cut) {
            Ok(search) => self.stage = Stage::Search(search),
            Err(read) => return self.read(read, turn),
        }
        Ok(())
    }

    fn search(&mut self, turn: &mut TruncationTurn<'_>) -> Result<(), Pause> {
        let Stage::Search(search) = &mut self.stage else { unreachable!("the caller has looked") };
        let log = SearchedLog::new(self.slot, turn.resources).expect("a deletion ends the truncation");
        match search.add_history(log.partition(), self.input.as_deref()) {
            Ok(None) => {}
            Ok(Some(states)) => {
                self.input = None;
                self.spend(states);
                return Ok(());
            }
            Err(page) => {
                self.fallback = Offset::ZERO;
                self.is_reading = true;
                turn.reads.request_page(page, Reader::Truncation(self.slot));
                return Err(Pause::Waits);
            }
        }
        if let Some(bytes) = self.input.take() {
            let batches = search.add(&bytes, log.partition());
            self.spend(batches);
            return Ok(());
        }
        if let Some(next) = search.next(log.partition()) {
            self.fallback = next;
            // The search itself stops at the cut. `find_batches` would leave out a large batch if the cut lies in a gap
            // behind it.
            match log.find_batches(next..log.partition().end(), 1).map(|(parts, ..)| parts.into_iter().next()) {
                Err(read) => return self.read(log.at_start_of_batch(read), turn),
                Ok(Some(Part::Device(stretch))) => return self.read(ReadPlan::Stretch(stretch), turn),
                Ok(Some(Part::Memory(bytes))) => {
                    self.input = Some(bytes);
                    return Ok(());
                }
                // The next batch is in the commit that is being built. It can be read when the commit is closed.
                Ok(None) if !search.is_at_end(log.partition()) => return Err(Pause::Waits),
                Ok(None) => {}
            }
        }
        let record = match search.finish(log) {
            Ok(record) => record,
            Err(read) => return self.read(read, turn),
        };
        let earlier = search.take_producers();
        let producers_max =
            RECORDED_PRODUCERS_MAX.min(turn.resources.journal.record_max() / 2 / PRODUCER_BYTES as usize);
        let table = log.partition().producers().pages();
        let fits = table.written_from(record.to).count() <= RECORDED_PAGES_MAX
            && earlier.of_changed(table).count() <= producers_max;
        self.stage = match fits {
            true => Stage::Record(Truncated { producers: earlier.of_changed(table).cloned().collect(), ..record }),
            false => Stage::Rollback(record, Rollback::new(earlier)),
        };
        Ok(())
    }

    /// A replay must never apply a record that lacks its producers. So that record waits until both checkpoints have the
    /// cut log. A crash before the first of them leaves the whole log, whose extents only the record frees.
    fn cut_before_checkpoints(&mut self, turn: &mut TruncationTurn<'_>) {
        let Stage::Rollback(record, rollback) = std::mem::replace(&mut self.stage, Stage::Start) else {
            unreachable!("the caller has looked")
        };
        let Resources { partitions, space, .. } = turn.resources;
        let partition = partitions.get_mut(self.slot).expect("a deletion ends the truncation");
        let before = partition.state_size();
        let former = partition.roll_back_producers(rollback);
        space.on_resized(before, partition.state_size());
        partition.pending_mut().hold();
        change_reserved(turn.resources, self.slot, JournalChange::Truncated(record));
        self.stage = Stage::Checkpoints { until: turn.checkpoints_begun() + 2, former: Some(former) };
        // The checkpoint begins in the next turn.
        self.budget = 0;
    }

    fn read(&mut self, plan: ReadPlan, turn: &mut TruncationTurn<'_>) -> Result<(), Pause> {
        if let ReadPlan::Stretch(stretch) = &plan
            && let Some(bytes) = turn.resources.read_cache.stretch(stretch)
        {
            self.input = Some(bytes.clone());
            return Ok(());
        }
        if let ReadPlan::Index(index) = plan {
            let extent = turn.partition(self.slot).parts().extent(index.tenancy);
            self.fallback = extent.map_or(Offset::ZERO, |extent| extent.state().base_offset);
        }
        self.is_reading = true;
        turn.reads.request(plan, Reader::Truncation(self.slot));
        Err(Pause::Waits)
    }
}
