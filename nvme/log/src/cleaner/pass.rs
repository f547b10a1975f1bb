//! One pass over a log: the scans that its worker asks for, the flush of the new extents, and the swap.

use super::output::{Output, WriteStep};
use super::pacer::{JournalLoad, Pacer, Pause};
use super::source::{ReadStep, Source};
use super::swap::Replacement;
use super::worker::{Afterwards, Rewritten, Worker};
use crate::api::LogSlot;
use crate::cleaning::{PassError, PassOptions, PassPhase, PassReport};
use crate::partition::Partition;
use crate::read::read_scheduler::ReadScheduler;
use crate::resources::Resources;
use base::{Monotonic, Now, Offset, PartitionId, WallMillis, Work};
use compaction::{AbortedTransaction, CompactionPlan, KeyBudget, LastOfProducer, Scan};
use nvme_format::blob::ProducerState;
use nvme_format::region::RegionMap;
use nvme_plan::Completion;
use std::any::Any;
use std::ops::Range;
use std::time::Duration;

/// A job gets at least so many bytes, unless it is the last of its scan. Each job wakes a thread, and then the loop.
const JOB_MIN: usize = 256 << 10;
/// The pass reads no further while so many bytes wait for a job, and begins no job while so many wait to be written.
const WAITING_MAX: usize = 1 << 20;
/// A turn begins no further request after so many bytes (dataplane/README.md rule 1).
const BYTES_A_TURN: usize = 256 << 10;
/// The pass keeps 1/16 of its memory budget for read and write buffers, and 8 MiB at most. The keys get the rest.
const BUFFERS_DIVISOR: usize = 16;
const BUFFERS_MAX: usize = 8 * WAITING_MAX;
/// Time until the next attempt of a step that found no memory, no slab, or no room in the journal.
const RETRY: Duration = Duration::from_millis(1);

/// What a pass needs to know beside its log.
pub struct PassStart {
    pub now: Now,
    /// Delete horizons up to this time have passed.
    pub deletion_time: WallMillis,
    pub options: PassOptions,
    /// The key of the hash function.
    pub secret: (u64, u64),
    pub map: RegionMap,
    pub read_deadline: Duration,
}

/// Where the worker is.
enum WorkerPlace {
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
    /// Set when the rewrite begins.
    replacement: Option<Replacement>,
    /// Set when the rewrite ends.
    rewritten: Option<Rewritten>,
    /// The first error. The pass ends when its requests and its worker have.
    error: Option<PassError>,
    deadline: Option<Monotonic>,
}

impl Pass {
    /// Returns `None` if the log has nothing to clean.
    pub fn new(slot: LogSlot, partition: &Partition, start: &PassStart) -> Option<Pass> {
        let range = partition.cleanable(start.now.wall).filter(|range| range.dirty_bytes > 0)?;
        let dirty = range.first_dirty..range.first_uncleanable;
        let mut source = Source::new(slot);
        source.begin(partition, dirty.clone());
        // A rewritten batch can be larger than the original: it may get a delete horizon, or compress less well. The
        // limit leaves room for that, and such a batch still fits into one extent.
        let worker = Worker::new(plan(partition, dirty, start)?, start.map.batch_max() * 3 / 2);
        let position = partition.parts().cleaned().map_or(0, |cleaned| cleaned.bytes().end());
        Some(Pass {
            slot,
            partition: partition.id(),
            revision: partition.parts().revision(),
            began: start.now.monotonic,
            read_deadline: start.read_deadline,
            first_dirty: range.first_dirty,
            phase: PassPhase::Mapping,
            worker: WorkerPlace::Here(Box::new(worker)),
            source,
            is_scan_handed_over: false,
            output: Output::new((partition.id(), partition.shard()), start.map.largest_extent(), position),
            pacer: Pacer::new(start.now.monotonic, start.options.bytes_per_second),
            replacement: None,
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

    pub fn on_read(&mut self, number: u64, completion: Completion) {
        if let Err(error) = self.source.on_read(number, completion) {
            self.error.get_or_insert(error);
        }
        self.wake_at(Monotonic::ZERO);
    }

    pub fn on_written(&mut self) {
        self.output.on_written();
        self.wake_at(Monotonic::ZERO);
    }

    /// Does a turn's share of the work. Returns the result when the pass has ended. `must_end`: the pass is to leave
    /// the log as it is, if it still can.
    pub fn poll(
        &mut self,
        now: Now,
        must_end: bool,
        resources: &mut Resources,
        reads: &mut ReadScheduler,
    ) -> Option<Result<PassReport, PassError>> {
        self.deadline = None;
        let partition = resources.partitions.get(self.slot);
        if self.phase == PassPhase::Swapping {
            let Some(cleaned) = partition.and_then(|log| log.parts().cleaned()) else {
                return Some(Err(PassError::Interrupted));
            };
            return cleaned.is_durable().then(|| Ok(self.report(now.monotonic)));
        }
        let is_unchanged =
            |log: &Partition| log.parts().revision() == self.revision && log.config().compaction.is_some();
        if must_end || !partition.is_some_and(is_unchanged) {
            self.error.get_or_insert(PassError::Interrupted);
        }
        let result = self.source.poll_index(reads).and_then(|()| match self.error {
            None => self.advance(now, resources, reads),
            Some(_) => Ok(()),
        });
        self.error = self.error.take().or(result.err());
        let error = self.error.clone()?;
        self.abandon(resources).then_some(Err(error))
    }

    /// Returns true when the failed pass has given back all that it had.
    fn abandon(&mut self, resources: &mut Resources) -> bool {
        self.output.discard(resources);
        self.worker = match std::mem::replace(&mut self.worker, WorkerPlace::Gone) {
            WorkerPlace::Away => WorkerPlace::Away,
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
        self.take_result(resources.partitions.get(self.slot).expect("the log is unchanged"))?;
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
        let (replacement, rewritten) =
            self.replacement.as_ref().zip(self.rewritten.as_ref()).expect("the rewrite has ended");
        if replacement.swap((now.monotonic, self.slot), (&self.output, rewritten), resources)? {
            self.phase = PassPhase::Swapping;
            self.wake_at(Monotonic::ZERO);
        } else {
            self.wake_at(now.monotonic + RETRY);
        }
        Ok(())
    }

    /// Looks at a job that has come back, and begins the next scan if the worker has ended one.
    fn take_result(&mut self, partition: &Partition) -> Result<(), PassError> {
        let mut worker = match std::mem::replace(&mut self.worker, WorkerPlace::Gone) {
            WorkerPlace::Returned(worker) => worker,
            other => {
                self.worker = other;
                return Ok(());
            }
        };
        self.rewritten = worker.take_result()?;
        self.output.add(worker.take_batches());
        let Some((scan, until)) = worker.scan() else {
            self.output.close();
            return Ok(());
        };
        if worker.has_enough() {
            self.source.skip_rest();
        }
        if self.is_scan_handed_over && !worker.is_unfinished() {
            let (phase, offsets) = match scan {
                Scan::Dirty => (PassPhase::Mapping, self.first_dirty..until),
                Scan::Clean => (PassPhase::Marking, partition.parts().first_kept()..self.first_dirty),
                Scan::Rewrite => {
                    let (replacement, segments) = Replacement::new(partition, self.first_dirty..until);
                    worker.set_segments(segments);
                    self.output.expect(replacement.bytes());
                    (PassPhase::Rewriting, partition.parts().first_kept()..self.replacement.insert(replacement).end())
                }
            };
            self.source.begin(partition, offsets);
            (self.phase, self.is_scan_handed_over) = (phase, false);
        }
        self.worker = WorkerPlace::Here(worker);
        Ok(())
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
        if !has_work || self.output.bytes_queued() >= WAITING_MAX {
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
        let (replacement, rewritten) =
            self.replacement.as_ref().zip(self.rewritten.as_ref()).expect("the rewrite has ended");
        let (positions, counts) = (self.output.positions(), rewritten.counts);
        PassReport {
            dirty: replacement.dirty(),
            bytes_before: replacement.bytes(),
            bytes_after: positions.end - positions.start,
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

/// Collects what the `Compactor` has to know about the log.
fn plan(partition: &Partition, dirty: Range<Offset>, start: &PassStart) -> Option<CompactionPlan> {
    let count = |offsets: Range<Offset>| (offsets.end.0 - offsets.start.0).max(0) as u64;
    // The cleaned part knows the number of its records. In the appended part, each offset may have one.
    let (boundary, cleaned) =
        (partition.parts().appended_from(), partition.parts().cleaned().map_or(0, |cleaned| cleaned.records()));
    let records_max = |offsets: Range<Offset>| {
        count(offsets.start..offsets.end.min(boundary)).min(cleaned) + count(offsets.start.max(boundary)..offsets.end)
    };
    let last_of = |state: &ProducerState| match state.batches.last() {
        Some(batch) => (state.id, LastOfProducer::Batch(batch.last_offset)),
        None => (state.id, LastOfProducer::Markers(state.epoch)),
    };
    let aborted = partition.transactions().aborted(Offset::ZERO, dirty.end);
    Some(CompactionPlan {
        high_watermark: partition.high_watermark(),
        now: start.now.wall,
        deletion_time: start.deletion_time,
        delete_retention: partition.config().compaction?.delete_retention,
        producers: partition.producers().iter().map(last_of).collect(),
        aborted: aborted
            .map(|range| AbortedTransaction { producer: range.producer, first: range.first, marker: range.last })
            .collect(),
        inflate_max: start.options.inflate_max,
        keys: KeyBudget {
            bytes: start.options.map_bytes - (start.options.map_bytes / BUFFERS_DIVISOR).min(BUFFERS_MAX),
            load_factor: start.options.load_factor,
            clean_records: records_max(partition.parts().first_kept()..dirty.start),
            dirty_records: records_max(dirty.clone()),
            secret: start.secret,
        },
        dirty,
    })
}
