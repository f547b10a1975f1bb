//! The control plane's directory in memory. A job takes time, and a crash may end it after any step. A step that was
//! done is durable: `quorum/tests` simulates the loss of writes that were not synced.

use base::{Monotonic, Random};
use bytes::Bytes;
use node::{ControlPlaneEvent, DiskWork};
use quorum::{MemoryDirectory, QuorumEvent, Step};
use std::collections::VecDeque;
use std::time::Duration;

const JOB_MICROS_MAX: u64 = 2000;

#[derive(Debug, Default)]
pub struct MetadataDisk {
    files: MemoryDirectory,
    run_file: Option<Bytes>,
    /// Work with the time at which it is done.
    queue: VecDeque<(Monotonic, DiskWork)>,
    hangs_until: Monotonic,
}

impl MetadataDisk {
    pub fn formatted(steps: &[Step]) -> MetadataDisk {
        let mut disk = MetadataDisk::default();
        disk.files.apply(steps);
        disk
    }

    /// The directory after a recovery of the quorum, which writes these steps.
    pub fn in_new_quorum(&self, steps: &[Step]) -> MetadataDisk {
        MetadataDisk { run_file: self.run_file().map(node::run_file_for_new_quorum), ..MetadataDisk::formatted(steps) }
    }

    /// A directory with these contents.
    pub fn of(files: MemoryDirectory, run_file: &[u8]) -> MetadataDisk {
        MetadataDisk { files, run_file: Some(Bytes::copy_from_slice(run_file)), ..MetadataDisk::default() }
    }

    pub fn files(&self) -> &MemoryDirectory {
        &self.files
    }

    pub fn run_file(&self) -> Option<&[u8]> {
        self.run_file.as_deref()
    }

    pub fn submit(&mut self, work: DiskWork, now: Monotonic, random: &mut Random) {
        let begins = self.queue.back().map_or(now, |(at, _)| now.max(*at));
        self.queue.push_back((begins + Duration::from_micros(random.below(JOB_MICROS_MAX)), work));
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.queue.front().map(|(at, _)| self.hangs_until.max(*at))
    }

    pub fn hang(&mut self, until: Monotonic) {
        self.hangs_until = self.hangs_until.max(until);
    }

    pub fn has_hung_within(&self, time: Duration, now: Monotonic) -> bool {
        self.hangs_until > Monotonic::ZERO && now.since(self.hangs_until) < time
    }

    /// Does the next piece of work if it is due.
    pub fn poll(&mut self, now: Monotonic) -> Option<ControlPlaneEvent> {
        Some(match self.queue.pop_front_if(|(at, _)| self.hangs_until.max(*at) <= now)?.1 {
            DiskWork::StoreRun(content) => {
                self.run_file = Some(content);
                ControlPlaneEvent::RunStored(Ok(()))
            }
            DiskWork::Job(job) => {
                self.files.apply(&job.steps);
                ControlPlaneEvent::Quorum(QuorumEvent::DiskDone { ticket: job.ticket, result: Ok(()) })
            }
            DiskWork::Read(read) => ControlPlaneEvent::Quorum(self.files.answer(&read)),
        })
    }

    /// The process has died. Some steps of its current job are done.
    pub fn interrupt(&mut self, random: &mut Random) {
        if let Some((_, DiskWork::Job(job))) = std::mem::take(&mut self.queue).pop_front() {
            let done = random.below(job.steps.len() as u64 + 1) as usize;
            self.files.apply(&job.steps[..done]);
        }
    }
}
