//! One pass over a log: the scans that its worker asks for, and for each step of the rewrite the flush of the new extents
//! and the swap.

use super::output::{Output, WriteStep};
use super::pacer::{JournalLoad, Pacer, Pause};
use super::planning::{PassStart, Planning, PlanningStep};
use super::source::{ReadStep, Source, bytes_of};
use super::steps::{Step, Steps};
use super::swap::{record, swap};
use super::worker::{Afterwards, Rewritten, Worker};
use crate::api::{LogSlot, SpaceLevel};
use crate::cleaning::{PassError, PassPhase, PassReport, PassStep};
use crate::device::device_requests::CleanerRead;
use crate::partition::Partition;
use crate::read::read_scheduler::ReadScheduler;
use crate::read::wanted_read::Reader;
use crate::resources::Resources;
use crate::space::limits::SpaceLimits;
use crate::space::reserves::Claimant;
use base::{BLOCK_SIZE, Monotonic, Now, Offset, PartitionId, Work};
use compaction::Scan;
use nvme_format::place::PagePlace;
use nvme_plan::Completion;
use std::any::Any;
use std::time::Duration;

/// A job gets at least so many bytes, unless it is the last of its scan. Each job wakes a thread, and then the loop.
const JOB_MIN: usize = 256 << 10;
/// The pass reads no further while so many bytes wait for a job, and begins no job while so many wait to be written.
const WAITING_MAX: usize = 1 << 20;
/// A turn begins no further request after so many bytes (dataplane/README.md rule 1).
const BYTES_A_TURN: usize = 256 << 10;
/// Time until the next attempt of a step that found no memory, no blocks, or no room in the journal.
const RETRY: Duration = Duration::from_millis(1);

/// Where the worker is.
enum WorkerPlace {
    /// There is none yet. The pass may wait for a page.
    Planning(Box<Planning>, Option<PagePlace>),
    Here(Box<Worker>),
    /// It waits for `take_job`.
    Leaving(Box<Worker>),
    Away,
    /// Its job has run, and the pass has not looked at the result.
    Returned(Box<Worker>),
    /// It has ended, and has freed its map.
    Gone,
}

pub struct Pass {
    slot: LogSlot,
    partition: PartitionId,
    /// `LogParts::revision` when the pass began.
    revision: (Offset, u32),
    began: Monotonic,
    read_deadline: Duration,
    first_dirty: Offset,
    phase: PassPhase,
    worker: WorkerPlace,
    source: Source,
    /// The worker has got the last chunk of its scan.
    is_scan_handed_over: bool,
    output: Output,
    pacer: Pacer,
    batch_max: u64,
    /// The position of the first byte that the pass writes.
    start: u64,
    /// Set when the rewrite begins.
    steps: Option<(Steps, Step)>,
    steps_done: u32,
    /// Set when the worker has ended the present step.
    rewritten: Option<Rewritten>,
    /// The first error. The pass ends when its requests and its worker have.
    error: Option<PassError>,
    deadline: Option<Monotonic>,
}

impl Pass {
    /// Returns `None` if the log has nothing to clean.
    pub fn new(slot: LogSlot, partition: &Partition, start: &PassStart, limits: SpaceLimits) -> Option<Pass> {
        let range = partition.cleanable(start.now.wall).filter(|range| range.dirty_bytes > 0)?;
        let dirty = range.first_dirty..range.first_uncleanable;
        let mut source = Source::new(slot);
        source.begin(partition, dirty.clone());
        let position = partition.parts().cleaned_end();
        Some(Pass {
            slot,
            partition: partition.id(),
            revision: partition.parts().revision(),
            began: start.now.monotonic,
            read_deadline: start.read_deadline,
            first_dirty: range.first_dirty,
            phase: PassPhase::Mapping,
            worker: WorkerPlace::Planning(Box::new(Planning::new(partition, dirty, start)?), None),
            source,
            is_scan_handed_over: false,
            output: Output::new(partition, position, 0),
            pacer: Pacer::new(start.now.monotonic, start.options.bytes_per_second),
            batch_max: limits.batch_bytes(),
            start: position,
            steps: None,
            steps_done: 0,
            rewritten: None,
            error: None,
            deadline: Some(Monotonic::ZERO),
        })
    }

    pub fn slot(&self) -> LogSlot {
        self.slot
    }

    pub fn partition(&self) -> PartitionId {
        self.partition
    }

    pub fn phase(&self) -> PassPhase {
        self.phase
    }

    pub fn step(&self) -> Option<PassStep> {
        self.steps.as_ref().map(|(steps, step)| PassStep { end: step.end, keys_read_until: steps.dirty().end })
    }

    pub fn took(&self, now: Monotonic) -> Duration {
        now.since(self.began)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.deadline
    }

    fn wake_at(&mut self, at: Monotonic) {
        self.deadline = Some(self.deadline.map_or(at, |deadline| deadline.min(at)));
    }

    pub fn limit(&mut self, bytes_per_second: Option<u64>) {
        self.pacer.limit(bytes_per_second);
        self.wake_at(Monotonic::ZERO);
    }

    pub fn take_job(&mut self) -> Option<Box<dyn Work>> {
        match std::mem::replace(&mut self.worker, WorkerPlace::Away) {
            WorkerPlace::Leaving(worker) => return Some(worker),
            other => self.worker = other,
        }
        None
    }

    pub fn on_job(&mut self, work: Box<dyn Work>) {
        assert!(matches!(self.worker, WorkerPlace::Away), "a job comes back once");
        self.worker = WorkerPlace::Returned((work as Box<dyn Any>).downcast().expect("the job is the worker"));
        self.wake_at(Monotonic::ZERO);
    }

    pub fn on_read(&mut self, read: CleanerRead, completion: Completion) {
        if let Err(error) = self.source.on_read(read, completion) {
            self.error.get_or_insert(error);
        }
        self.wake_at(Monotonic::ZERO);
    }

    pub fn on_written(&mut self) {
        self.output.on_written();
        self.wake_at(Monotonic::ZERO);
    }

    /// Does a turn's share of the work. Returns the result when the pass has ended. `must_end`: the pass is to make
    /// no further step.
    pub fn poll(
        &mut self,
        now: Now,
        must_end: bool,
        resources: &mut Resources,
        reads: &mut ReadScheduler,
    ) -> Option<Result<PassReport, PassError>> {
        self.deadline = None;
        let partition = resources.partitions.get(self.slot);
        if self.phase == PassPhase::Swapping
            && let Some(log) = partition
        {
            if log.parts().is_step_pending() {
                return None;
            }
            if self.steps.as_ref().is_some_and(|(steps, _)| steps.is_finished()) {
                return Some(Ok(self.report(now.monotonic)));
            }
        }
        let is_unchanged =
            |log: &Partition| log.parts().revision() == self.revision && log.config().compaction.is_some();
        if must_end || !partition.is_some_and(is_unchanged) {
            self.error.get_or_insert(PassError::Interrupted);
        }
        let result = self.plan(resources, reads).and_then(|is_planned| match is_planned {
            true => self.source.poll_index(reads).and_then(|()| self.advance(now, resources, reads)),
            false => Ok(()),
        });
        self.error = self.error.take().or(result.err());
        let error = self.error.clone()?;
        self.abandon(resources).then_some(Err(error))
    }

    /// Goes on with the plan. Returns whether there is a worker.
    fn plan(&mut self, resources: &Resources, reads: &mut ReadScheduler) -> Result<bool, PassError> {
        let WorkerPlace::Planning(planning, awaited) = &mut self.worker else { return Ok(true) };
        let mut page = None;
        if awaited.is_some() {
            let Some(result) = reads.take_for_cleaner() else { return Ok(false) };
            page = awaited.take().zip(bytes_of(result, self.first_dirty)?);
        }
        let Some(partition) = resources.partitions.get(self.slot).filter(|_| self.error.is_none()) else {
            return Ok(false);
        };
        match planning.step(partition, page)? {
            PlanningStep::Continues => {}
            PlanningStep::Reads(place) => reads.request_page(awaited.insert(place), Reader::Cleaner),
            PlanningStep::Done => {
                if let WorkerPlace::Planning(planning, _) = std::mem::replace(&mut self.worker, WorkerPlace::Gone) {
                    self.worker = WorkerPlace::Here(Box::new(Worker::new(planning, self.batch_max, self.start)));
                }
                return Ok(true);
            }
        }
        self.wake_at(Monotonic::ZERO);
        Ok(false)
    }

    /// Returns true when the failed pass has given back all that it had.
    fn abandon(&mut self, resources: &mut Resources) -> bool {
        self.output.discard(resources);
        self.worker = match std::mem::replace(&mut self.worker, WorkerPlace::Gone) {
            waiting @ (WorkerPlace::Away | WorkerPlace::Planning(_, Some(_))) => waiting,
            WorkerPlace::Here(mut worker) | WorkerPlace::Leaving(mut worker) | WorkerPlace::Returned(mut worker)
                if worker.scan().is_some() =>
            {
                worker.add_input(std::iter::empty(), Afterwards::Abandon);
                WorkerPlace::Leaving(worker)
            }
            _ => WorkerPlace::Gone,
        };
        matches!(self.worker, WorkerPlace::Gone) && self.source.in_flight() + self.output.in_flight() == 0
    }

    fn advance(&mut self, now: Now, resources: &mut Resources, reads: &mut ReadScheduler) -> Result<(), PassError> {
        if self.error.is_some() {
            return Ok(());
        }
        if self.phase == PassPhase::Swapping {
            let (steps, _) = self.steps.take().expect("a step has ended");
            self.begin_step(steps, resources);
        }
        self.take_result(resources)?;
        if self.phase != PassPhase::Flushing {
            self.begin_requests(now, resources, reads)?;
            self.begin_job();
            if self.output.is_written() {
                self.output.flush(now, resources);
                self.phase = PassPhase::Flushing;
            }
            return Ok(());
        }
        if self.output.in_flight() > 0 {
            return Ok(());
        }
        if let Some(at) = self.pacer.paid_at(now.monotonic) {
            // Otherwise many short passes together would exceed the limit.
            self.wake_at(at);
            return Ok(());
        }
        let ((steps, step), rewritten) = self.steps.as_mut().zip(self.rewritten.as_ref()).expect("the step has ended");
        if swap(now.monotonic, self.slot, step, record(step, steps.dirty().end, &self.output, rewritten), resources)? {
            steps.on_written(&rewritten.segments);
            self.output.hand_over(&mut resources.space);
            self.steps_done += 1;
            self.phase = PassPhase::Swapping;
            self.wake_at(Monotonic::ZERO);
        } else {
            self.wake_at(now.monotonic + RETRY);
        }
        Ok(())
    }

    /// Looks at a job that has come back, and begins the next scan if the worker has ended one.
    fn take_result(&mut self, resources: &Resources) -> Result<(), PassError> {
        let mut worker = match std::mem::replace(&mut self.worker, WorkerPlace::Gone) {
            WorkerPlace::Returned(worker) => worker,
            other => {
                self.worker = other;
                return Ok(());
            }
        };
        self.rewritten = worker.take_result()?;
        self.output.add(worker.take_batches());
        if self.rewritten.is_some() {
            self.output.close();
        }
        let Some((scan, until)) = worker.scan() else { return Ok(()) };
        if worker.has_enough() {
            self.source.skip_rest();
        }
        let has_ended_scan = self.is_scan_handed_over && !worker.is_unfinished() && self.rewritten.is_none();
        self.worker = WorkerPlace::Here(worker);
        if has_ended_scan {
            let partition = resources.partitions.get(self.slot).expect("the log is unchanged");
            let (phase, offsets) = match scan {
                Scan::Dirty => (PassPhase::Mapping, self.first_dirty..until),
                Scan::Clean => (PassPhase::Marking, partition.parts().first_kept()..self.first_dirty),
                Scan::Rewrite => {
                    self.begin_step(Steps::new(partition, self.first_dirty..until), resources);
                    return Ok(());
                }
            };
            self.source.begin(partition, offsets);
            self.phase = phase;
            self.is_scan_handed_over = false;
        }
        Ok(())
    }

    /// In an exhausted namespace, a step takes no more than is free.
    fn begin_step(&mut self, mut steps: Steps, resources: &Resources) {
        let WorkerPlace::Here(worker) = &mut self.worker else { unreachable!("the worker waits between two steps") };
        let Resources { partitions, space, .. } = resources;
        let free = match space.level() {
            SpaceLevel::Exhausted => space.spare(Claimant::Cleaner) * BLOCK_SIZE as u64 / 8 * 7,
            SpaceLevel::Short | SpaceLevel::Plenty => u64::MAX,
        };
        let partition = partitions.get(self.slot).expect("the log is unchanged");
        let (step, segments) = steps.plan(partition, space.limits().step_bytes().min(free));
        worker.begin_step(step.end, steps.is_finished(), segments);
        self.source.begin_at(step.positions.iter().cloned());
        self.output = Output::new(partition, self.output.positions().end, step.bytes());
        self.steps = Some((steps, step));
        self.rewritten = None;
        self.phase = PassPhase::Rewriting;
        self.is_scan_handed_over = false;
    }

    /// Gives the device as many requests as the pacer and the turn allow. Writes go first, because they free memory.
    fn begin_requests(
        &mut self,
        now: Now,
        resources: &mut Resources,
        reads: &mut ReadScheduler,
    ) -> Result<(), PassError> {
        let commits = resources.journal.commits();
        // A write to the page cache waits for a read in flight, and that read may wait for a flush.
        let is_writing = commits.any_in_flight() || resources.page_cache.is_flushing();
        let journal = if is_writing { JournalLoad::Writing } else { JournalLoad::IdleSince(commits.last_activity()) };
        let mut bytes = 0;
        while bytes < BYTES_A_TURN {
            let in_flight = self.source.in_flight() + self.output.in_flight();
            let len = match self.pacer.allowance(now.monotonic, journal, in_flight) {
                Ok(len) => len,
                Err(Pause::ForCompletion) => return Ok(()),
                Err(Pause::Until(at)) => {
                    self.wake_at(at);
                    return Ok(());
                }
            };
            let (written, limits) =
                (self.output.write_next(now, len, resources)?, (len, now.monotonic + self.read_deadline));
            let read = match written {
                WriteStep::Began(written) => ReadStep::Began(written),
                _ if self.source.bytes_ahead() >= WAITING_MAX => ReadStep::Nothing,
                _ => self.source.read_next(limits, resources, reads),
            };
            if written == WriteStep::Waits || read == ReadStep::NoMemory {
                self.wake_at(now.monotonic + RETRY);
            }
            let ReadStep::Began(began) = read else { return Ok(()) };
            self.pacer.charge(began);
            bytes += began;
            // The store gives the read of an index to the device in its next turn.
            if !reads.is_at_rest() {
                self.wake_at(Monotonic::ZERO);
            }
        }
        self.wake_at(Monotonic::ZERO);
        Ok(())
    }

    /// Sends the worker off, if it is here and has enough to do.
    fn begin_job(&mut self) {
        let WorkerPlace::Here(worker) = &mut self.worker else { return };
        let is_last = self.source.is_all_ready();
        let has_work = worker.is_unfinished() || is_last || self.source.has_ready(JOB_MIN);
        if !has_work || self.rewritten.is_some() || self.output.bytes_queued() >= WAITING_MAX {
            return;
        }
        if !worker.is_unfinished() {
            let afterwards = if is_last { Afterwards::EndScan } else { Afterwards::Continue };
            worker.add_input(std::iter::from_fn(|| self.source.take_ready()), afterwards);
            self.is_scan_handed_over = is_last;
            // There is room to read ahead again.
            self.deadline = Some(Monotonic::ZERO);
        }
        if let WorkerPlace::Here(worker) = std::mem::replace(&mut self.worker, WorkerPlace::Away) {
            self.worker = WorkerPlace::Leaving(worker);
        }
    }

    fn report(&self, now: Monotonic) -> PassReport {
        let ((steps, _), rewritten) = self.steps.as_ref().zip(self.rewritten.as_ref()).expect("the rewrite has ended");
        let (positions, counts) = (self.output.positions(), rewritten.counts);
        PassReport {
            dirty: steps.dirty(),
            bytes_before: steps.bytes(),
            bytes_after: positions.end - self.start,
            steps: self.steps_done,
            records_before: counts.records_before,
            records_after: counts.records_after,
            without_key: counts.without_key,
            prefixes: counts.prefixes,
            map_bytes: counts.map_bytes,
            io_bytes: self.pacer.total(),
            took: self.took(now),
        }
    }
}
