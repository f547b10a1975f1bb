//! Truncations that are on their way. Some have to read batches first. Meanwhile the partition takes no appends and no
//! changes, so that what was read stays true.

use crate::api::{ChangeError, LogEvent, LogSlot, Part, ReadError, ReadPlan, TruncateOutcome};
use crate::deletion::truncation_search::TruncationSearch;
use crate::partition::Partition;
use crate::partition::state_size::PRODUCER_BYTES;
use crate::read::locate::SearchedLog;
use crate::read::read_scheduler::ReadScheduler;
use crate::read::wanted_read::Reader;
use crate::resources::Resources;
use crate::write::changes::change;
use arena::BufferRef;
use base::{Monotonic, Offset};
use nvme_format::record::JournalChange;
use std::collections::BTreeMap;

/// Steps of one truncation in a turn. A step looks at a stretch, or at a section of the history.
const STEPS_A_TURN: usize = 16;

#[derive(Default)]
pub struct Truncations {
    running: BTreeMap<LogSlot, Truncation>,
}

struct Truncation {
    to: Offset,
    /// `None` until the index is in memory in which the search begins.
    search: Option<TruncationSearch>,
    /// The offset at which the search cuts the log. A truncation may take several cuts.
    cut: Offset,
    progress: Progress,
    is_reading: bool,
    /// Batches, or a page of the history, that the search has not looked at.
    input: Option<BufferRef>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// The next step can follow at once.
    Continues,
    /// A read, or room in the journal, has to come first.
    Waits,
    Done,
}

impl Truncations {
    /// Returns whether a truncation of this partition is on its way.
    pub fn is_running(&self, slot: LogSlot) -> bool {
        self.running.contains_key(&slot)
    }

    pub fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// When `poll` has something to do though no request completes.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.running.values().any(|truncation| truncation.progress == Progress::Continues).then_some(Monotonic::ZERO)
    }

    /// The partition was deleted.
    pub fn cancel(&mut self, slot: LogSlot) {
        self.running.remove(&slot);
    }

    /// Removes the records from `to` on, and the batch that contains it. If something has to be read first,
    /// `LogEvent::Truncated` follows.
    pub fn start(
        &mut self,
        slot: LogSlot,
        to: Offset,
        resources: &mut Resources,
        reads: &mut ReadScheduler,
    ) -> Result<TruncateOutcome, ChangeError> {
        if resources.journal.has_failed() {
            return Err(ChangeError::Stopped);
        }
        let partition = resources.partitions.get(slot).ok_or(ChangeError::Unknown)?;
        if to < partition.log_start() {
            return Err(ChangeError::OutOfRange);
        }
        if to >= partition.end() {
            return Ok(TruncateOutcome::Done);
        }
        if !partition.pending().is_empty() || self.is_running(slot) {
            resources.backpressure.on_refused();
            return Err(ChangeError::Pressure);
        }
        let mut truncation =
            Truncation { to, search: None, cut: to, progress: Progress::Continues, is_reading: false, input: None };
        if truncation.run(slot, resources, reads) {
            return Ok(TruncateOutcome::Done);
        }
        self.running.insert(slot, truncation);
        Ok(TruncateOutcome::Reading)
    }

    pub fn poll(&mut self, resources: &mut Resources, reads: &mut ReadScheduler) {
        self.take_reads(reads, resources);
        self.running.retain(|slot, truncation| {
            let is_done = truncation.run(*slot, resources, reads);
            if is_done {
                resources.events.push(LogEvent::Truncated { slot: *slot, result: Ok(truncation.to) });
            }
            !is_done
        });
    }

    /// Takes the results of reads. A failed read ends its truncation.
    pub fn take_reads(&mut self, reads: &mut ReadScheduler, resources: &mut Resources) {
        while let Some((slot, result)) = reads.take_for_truncation() {
            let Some(truncation) = self.running.get_mut(&slot) else { continue };
            truncation.is_reading = false;
            match result {
                Ok(bytes) => truncation.input = Some(bytes).filter(|bytes| !bytes.is_empty()),
                // The next step asks for the same read.
                Err(ReadError::NoMemory) => {}
                Err(error) => {
                    self.running.remove(&slot);
                    resources.events.push(LogEvent::Truncated { slot, result: Err(error) });
                }
            }
        }
    }
}

impl Truncation {
    /// Does a turn's share of the work. Returns whether the log is truncated.
    fn run(&mut self, slot: LogSlot, resources: &mut Resources, reads: &mut ReadScheduler) -> bool {
        for _ in 0..STEPS_A_TURN {
            self.progress = self.step(slot, resources, reads);
            if self.progress != Progress::Continues {
                break;
            }
        }
        self.progress == Progress::Done
    }

    fn step(&mut self, slot: LogSlot, resources: &mut Resources, reads: &mut ReadScheduler) -> Progress {
        let Some(log) = SearchedLog::new(slot, resources).filter(|_| !self.is_reading) else { return Progress::Waits };
        // A truncation into the cleaned part needs three journal records. The first empties the appended part. The
        // second moves the cleaned part there. The third cuts that part. The log is valid after each of them.
        let to = self.to.max(log.partition().parts().appended_from());
        if to > self.to && to == log.partition().end() {
            return change(resources, slot, JournalChange::Rejoined).map_or(Progress::Waits, |()| Progress::Continues);
        }
        let Some(search) = &mut self.search else {
            self.cut = next_cut(log.partition(), to, resources.journal.record_max() / 2 / PRODUCER_BYTES as usize);
            match TruncationSearch::start(log, self.cut) {
                Ok(search) => self.search = Some(search),
                Err(read) => return self.read(slot, read, resources, reads),
            }
            return Progress::Continues;
        };
        match search.add_history(log.partition(), self.input.as_deref()) {
            Ok(false) => {}
            Ok(true) => {
                self.input = None;
                return Progress::Continues;
            }
            Err(page) => {
                self.is_reading = true;
                reads.request_page(page, Reader::Truncation(slot));
                return Progress::Waits;
            }
        }
        if let Some(bytes) = self.input.take() {
            search.add(&bytes, log.partition());
            return Progress::Continues;
        }
        if let Some(next) = search.next(log.partition()) {
            // The search itself stops at the cut. `find_batches` would leave out a large batch if the cut lies in a gap
            // behind it.
            let found = log.find_batches(next..log.partition().end(), 1).map(|(parts, ..)| parts.into_iter().next());
            match found {
                Err(read) => return self.read(slot, read, resources, reads),
                Ok(Some(Part::Device(stretch))) => {
                    return self.read(slot, ReadPlan::Stretch(stretch), resources, reads);
                }
                Ok(Some(Part::Memory(bytes))) => {
                    self.input = Some(bytes);
                    return Progress::Continues;
                }
                // The next batch is in the commit that is being built. It can be read when the commit is closed.
                Ok(None) if !search.is_at_end(log.partition()) => return Progress::Waits,
                Ok(None) => {}
            }
        }
        match search.finish(log) {
            Err(read) => self.read(slot, read, resources, reads),
            Ok(truncated) => match change(resources, slot, JournalChange::Truncated(truncated)) {
                Ok(()) if self.cut == self.to => Progress::Done,
                Ok(()) => {
                    self.search = None;
                    Progress::Continues
                }
                Err(_) => Progress::Waits,
            },
        }
    }

    fn read(&mut self, slot: LogSlot, plan: ReadPlan, resources: &Resources, reads: &mut ReadScheduler) -> Progress {
        if let ReadPlan::Stretch(stretch) = &plan
            && let Some(bytes) = resources.read_cache.stretch(stretch)
        {
            self.input = Some(bytes.clone());
            return Progress::Continues;
        }
        self.is_reading = true;
        reads.request(plan, Reader::Truncation(slot));
        Progress::Waits
    }
}

/// The record of a cut has the earlier state of each producer that the cut changes. Returns the lowest offset from `to` on
/// at which these are at most `producers_max`.
fn next_cut(partition: &Partition, to: Offset, producers_max: usize) -> Offset {
    let mut lasts: Vec<Offset> =
        partition.producers().pages().written_from(to).map(|state| state.last_offset).collect();
    match lasts.len().checked_sub(producers_max + 1) {
        Some(index) => lasts.select_nth_unstable(index).1.plus(1),
        None => to,
    }
}
