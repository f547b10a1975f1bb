//! Computations that take too long for the control plane's loop. The caller runs them on other threads.

use crate::balancing::plan_job::{FinishedPlan, PlanJob};
use crate::dead_letters::letter_job::{BuiltLetters, LetterJob};
use crate::metadata::pipeline::snapshots::SnapshotJob;
use coordinators::{CoordinatorJob, JobKind, JobResult};
use quorum::SnapshotFile;

/// The threads that run a job. No job should wait for one of another pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobPool {
    Assignors,
    Patterns,
    DeadLetters,
    Balancing,
    Snapshots,
}

/// A pure computation that owns its input.
#[derive(Clone, Debug)]
pub enum ControlPlaneJob {
    Coordinator(CoordinatorJob),
    DeadLetters(Box<LetterJob>),
    Balancing(Box<PlanJob>),
    Snapshot(Box<SnapshotJob>),
}

#[derive(Clone, Debug)]
pub enum ControlPlaneJobResult {
    Coordinator(JobResult),
    DeadLetters(BuiltLetters),
    Balancing(FinishedPlan),
    Snapshot(SnapshotFile),
}

impl ControlPlaneJob {
    pub fn pool(&self) -> JobPool {
        match self {
            ControlPlaneJob::Coordinator(job) => match job.kind() {
                JobKind::Assignor => JobPool::Assignors,
                JobKind::Pattern => JobPool::Patterns,
            },
            ControlPlaneJob::DeadLetters(_) => JobPool::DeadLetters,
            ControlPlaneJob::Balancing(_) => JobPool::Balancing,
            ControlPlaneJob::Snapshot(_) => JobPool::Snapshots,
        }
    }

    pub fn run(self) -> ControlPlaneJobResult {
        match self {
            ControlPlaneJob::Coordinator(job) => ControlPlaneJobResult::Coordinator(job.run()),
            ControlPlaneJob::DeadLetters(job) => ControlPlaneJobResult::DeadLetters(job.run()),
            ControlPlaneJob::Balancing(job) => ControlPlaneJobResult::Balancing(job.run()),
            ControlPlaneJob::Snapshot(job) => ControlPlaneJobResult::Snapshot(job.run()),
        }
    }
}
