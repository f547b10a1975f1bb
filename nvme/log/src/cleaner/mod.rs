//! Compacts logs (nvme/COMPACTION.md). The owner of the store decides when: it asks for a survey of the logs, and
//! then for a pass over one of them.
//!
//! Read first: `pass.rs`. It moves batches from `source.rs` through `worker.rs` to `output.rs`, as fast as `pacer.rs`
//! allows. `steps.rs` divides the rewrite, and `swap.rs` ends each step.

mod output;
mod pacer;
mod pass;
mod planning;
mod source;
mod steps;
mod survey;
mod swap;
mod worker;

use crate::api::{LogEvent, LogSlot};
use crate::cleaning::{PassError, PassOptions, PassPhase, PassStep};
use crate::damage::FailedRead;
use crate::deletion::truncations::Truncations;
use crate::device::device_requests::CleanerRead;
use crate::read::read_scheduler::ReadScheduler;
use crate::resources::Resources;
use base::{BLOCK_SIZE, DeletionClock, Monotonic, Now, Random, Work};
use nvme_format::region::RegionMap;
use nvme_plan::Completion;
use pass::Pass;
use planning::PassStart;
use std::time::Duration;
use survey::Surveyor;

/// The old copies that a core keeps for readers may take its share of the namespace divided by this, and one more copy
/// of each log. Without a limit, a log that is read and cleaned every second would be there 60 times.
const OLD_COPIES_DIVISOR: u64 = 16;

pub struct Cleaner {
    /// A read that takes longer has failed.
    read_deadline: Duration,
    /// For the keys of the hash function.
    random: Random,
    clock: DeletionClock,
    surveyor: Surveyor,
    pass: Option<Box<Pass>>,
    /// The store stops, so no pass may begin or go on.
    is_stopping: bool,
}

impl Cleaner {
    pub fn new(map: RegionMap, cores: u16, random: Random, read_deadline: Duration) -> Cleaner {
        let old_copies_max = map.blocks_max * BLOCK_SIZE as u64 / OLD_COPIES_DIVISOR / u64::from(cores);
        let (clock, surveyor) = (DeletionClock::default(), Surveyor::new(old_copies_max));
        Cleaner { read_deadline, random, clock, surveyor, pass: None, is_stopping: false }
    }

    pub fn survey(&mut self, resources: &mut Resources) {
        if resources.journal.has_failed() {
            return resources.events.push(LogEvent::Surveyed(Default::default()));
        }
        self.surveyor.begin();
    }

    /// Returns whether a pass has begun.
    pub fn begin(&mut self, now: Now, slot: LogSlot, options: PassOptions, resources: &Resources) -> bool {
        let Some(partition) = resources.partitions.get(slot).filter(|_| self.pass.is_none() && !self.is_stopping)
        else {
            return false;
        };
        let start = PassStart {
            now,
            deletion_time: self.clock.look(now),
            options,
            secret: (self.random.next_u64(), self.random.next_u64()),
            read_deadline: self.read_deadline,
        };
        self.pass = Pass::new(slot, partition, &start, resources.space.limits()).map(Box::new);
        self.pass.is_some()
    }

    /// The partition of the pass under way.
    pub fn slot(&self) -> Option<LogSlot> {
        self.pass.as_ref().map(|pass| pass.slot())
    }

    pub fn phase(&self) -> Option<PassPhase> {
        self.pass.as_ref().map(|pass| pass.phase())
    }

    pub fn step(&self) -> Option<PassStep> {
        self.pass.as_ref()?.step()
    }

    pub fn is_busy(&self) -> bool {
        self.pass.is_some() || self.surveyor.is_running()
    }

    /// Does a turn's share of the survey and of the pass. Returns whether the pass has ended.
    pub fn poll(
        &mut self,
        now: Now,
        resources: &mut Resources,
        reads: &mut ReadScheduler,
        truncations: &Truncations,
    ) -> bool {
        if self.surveyor.is_running() {
            // The clock finds a step by comparing with its last look, so it has to look between passes, too.
            self.clock.look(now);
            let survey = self.surveyor.poll(now, resources, self.slot(), truncations);
            resources.events.extend(survey.map(LogEvent::Surveyed));
        }
        let Some(pass) = &mut self.pass else { return false };
        let must_end = self.is_stopping || truncations.is_running(pass.slot());
        let Some(result) = pass.poll(now, must_end, resources, reads) else { return false };
        if let Err(PassError::Unreadable { from, .. }) = result {
            resources.damage.on_failed_read(FailedRead::From { slot: pass.slot(), offset: from });
        }
        match &result {
            Ok(report) => self.surveyor.on_cleaned(now.monotonic, pass.slot(), report),
            Err(error) => self.surveyor.on_failed(now.monotonic, pass.slot(), error, pass.took(now.monotonic)),
        }
        resources.events.push(LogEvent::Cleaned { partition: pass.partition(), result });
        self.pass = None;
        true
    }

    /// When `poll` has something to do though no request completes and no job comes back.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        if self.surveyor.is_running() { Some(Monotonic::ZERO) } else { self.pass.as_ref()?.next_deadline() }
    }

    pub fn limit(&mut self, bytes_per_second: Option<u64>) {
        self.pass.iter_mut().for_each(|pass| pass.limit(bytes_per_second));
    }

    pub fn take_job(&mut self) -> Option<Box<dyn Work>> {
        self.pass.as_mut()?.take_job()
    }

    pub fn on_job(&mut self, work: Box<dyn Work>) {
        if let Some(pass) = &mut self.pass {
            pass.on_job(work);
        }
    }

    pub fn on_read(&mut self, read: CleanerRead, completion: Completion) {
        if let Some(pass) = &mut self.pass {
            pass.on_read(read, completion);
        }
    }

    /// A write or flush is complete.
    pub fn on_written(&mut self) {
        self.pass.iter_mut().for_each(|pass| pass.on_written());
    }

    pub fn stop(&mut self) {
        self.is_stopping = true;
    }

    /// `poll` will not be called again, so the survey and the pass end here.
    pub fn on_namespace_stopped(&mut self, events: &mut Vec<LogEvent>) {
        self.is_stopping = true;
        if self.surveyor.cancel() {
            events.push(LogEvent::Surveyed(Default::default()));
        }
        if let Some(pass) = self.pass.take() {
            events.push(LogEvent::Cleaned { partition: pass.partition(), result: Err(PassError::Interrupted) });
        }
    }
}
