//! The control plane's directory in memory. A job takes time, and a crash may end it after any step. A step that was
//! done is durable: `quorum/tests` simulates the loss of writes that were not synced.

use crate::cluster::{CLUSTER, NODE};
use base::{FileError, Monotonic, Now, Random, Uuid};
use bytes::Bytes;
use node::{ControlPlaneEvent, DiskWork};
use quorum::{DirectoryReader, DiskFailed, DiskRead, FileName, QuorumEvent, Step};
use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

const JOB_MICROS_MAX: u64 = 2000;
const METADATA_DIRECTORY: Uuid = Uuid(0x5000);

#[derive(Debug, Default)]
pub struct MetadataDisk {
    files: BTreeMap<FileName, Vec<u8>>,
    run_file: Option<Bytes>,
    /// Work with the time at which it is done.
    queue: VecDeque<(Monotonic, DiskWork)>,
}

impl MetadataDisk {
    pub fn formatted(now: Now) -> MetadataDisk {
        let mut disk = MetadataDisk::default();
        node::format_steps(CLUSTER, NODE, METADATA_DIRECTORY, now).iter().for_each(|step| disk.apply(step));
        disk
    }

    pub fn run_file(&self) -> Option<&[u8]> {
        self.run_file.as_deref()
    }

    pub fn submit(&mut self, work: DiskWork, now: Monotonic, random: &mut Random) {
        let begins = self.queue.back().map_or(now, |(at, _)| now.max(*at));
        self.queue.push_back((begins + Duration::from_micros(random.below(JOB_MICROS_MAX)), work));
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.queue.front().map(|(at, _)| *at)
    }

    /// Does the next piece of work if it is due.
    pub fn poll(&mut self, now: Monotonic) -> Option<ControlPlaneEvent> {
        Some(match self.queue.pop_front_if(|(at, _)| *at <= now)?.1 {
            DiskWork::StoreRun(content) => {
                self.run_file = Some(content);
                ControlPlaneEvent::RunStored(Ok(()))
            }
            DiskWork::Job(job) => {
                job.steps.iter().for_each(|step| self.apply(step));
                ControlPlaneEvent::Quorum(QuorumEvent::DiskDone { ticket: job.ticket, result: Ok(()) })
            }
            DiskWork::Read(DiskRead { ticket, file, position, length }) => {
                let result = self.read(file, position, length as usize);
                let result = result.map(Bytes::from).map_err(|error| DiskFailed(error.to_string()));
                ControlPlaneEvent::Quorum(QuorumEvent::ReadDone { ticket, result })
            }
        })
    }

    /// The process has died. Some steps of its current job are done.
    pub fn interrupt(&mut self, random: &mut Random) {
        if let Some((_, DiskWork::Job(job))) = std::mem::take(&mut self.queue).pop_front() {
            let done = random.below(job.steps.len() as u64 + 1) as usize;
            job.steps[..done].iter().for_each(|step| self.apply(step));
        }
    }

    fn apply(&mut self, step: &Step) {
        match step {
            Step::CreateFolder | Step::Sync(_) | Step::SyncFolder(_) => {}
            Step::Create(file) => drop(self.files.insert(*file, Vec::new())),
            Step::Write { file, position, bytes } => {
                let content = self.files.get_mut(file).expect("written files exist");
                let range = *position as usize..*position as usize + bytes.len();
                content.resize(content.len().max(range.end), 0);
                content[range].copy_from_slice(bytes);
            }
            Step::Truncate { file, length } => {
                self.files.get_mut(file).expect("truncated files exist").resize(*length as usize, 0);
            }
            Step::Rename { from, to } => {
                let content = self.files.remove(from).expect("renamed files exist");
                self.files.insert(*to, content);
            }
            Step::Remove(file) => drop(self.files.remove(file)),
        }
    }
}

impl DirectoryReader for MetadataDisk {
    fn list(&self) -> Result<Vec<(FileName, u64)>, FileError> {
        Ok(self.files.iter().map(|(file, content)| (*file, content.len() as u64)).collect())
    }

    fn read(&self, file: FileName, position: u64, length: usize) -> Result<Vec<u8>, FileError> {
        let missing = || FileError::new("reading", Path::new(&file.to_string()), ErrorKind::NotFound.into());
        let content = self.files.get(&file).ok_or_else(missing)?;
        let from = (position as usize).min(content.len());
        Ok(content[from..(from + length).min(content.len())].to_vec())
    }
}
