//! Helper threads for work that would hold a data core for more than 200 us.
//!
//! `dataplane/core` submits jobs and polls for finished ones. This crate does not know what a job does. Invariants: a
//! core has a limited number of jobs at the helpers, so neither submitting nor finishing a job ever waits, and a data
//! core takes no lock. Every job comes back to the core that sent it, in any order. No core can starve another. If a
//! job panics, the panic continues in its core. The simulator runs jobs on its own thread (`InlineOffload`). Tests:
//! beside the code.
#![forbid(unsafe_code)]

mod inline;
mod placement;
mod threads;

pub use inline::InlineOffload;
pub use threads::{HelperThreads, HelperThreadsOptions, ThreadedOffload};

use base::Work;

/// The urgency of a job. A helper takes a job only if no job of a higher class waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum JobClass {
    /// A client waits for the result, for example for the check of a compressed batch.
    Request,
    /// Updates of the cluster's metadata. They may take milliseconds.
    Image,
    /// No client waits for the result, for example in the log cleaner. These jobs may take tens of milliseconds. They
    /// have threads of their own, so that no other job waits for them.
    Background,
    /// A step of a TLS handshake. These jobs have threads of their own, so that strangers cannot delay other jobs.
    Handshake,
    /// Kerberos checks a client's ticket, and may wait for files. These jobs have threads of their own.
    TicketCheck,
    /// A follower logs in with Kerberos, and may wait seconds for the KDC. These jobs have a thread of their own.
    TicketRequest,
}

impl JobClass {
    pub const ALL: [JobClass; 6] = [
        JobClass::Request,
        JobClass::Image,
        JobClass::Background,
        JobClass::Handshake,
        JobClass::TicketCheck,
        JobClass::TicketRequest,
    ];
}

/// Identifies a job of one core. The core chooses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobToken(pub u64);

/// A job at the helpers, and then its result.
pub struct Job {
    pub token: JobToken,
    pub work: Box<dyn Work>,
}

/// One core's access to the helper threads.
pub trait Offload {
    /// Submits a job. Returns it if the core has too many jobs at the helpers.
    fn submit(&mut self, class: JobClass, token: JobToken, work: Box<dyn Work>) -> Result<(), Box<dyn Work>>;

    /// Appends at most `budget` finished jobs, and returns how many.
    fn poll(&mut self, budget: usize, finished: &mut Vec<Job>) -> usize;

    /// Submitted jobs that `poll` has not returned.
    fn in_flight(&self) -> usize;
}
