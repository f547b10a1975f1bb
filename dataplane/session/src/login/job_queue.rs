//! The queues in which the jobs of logins wait for a helper thread.

use crate::outputs::NO_REQUEST;
use handoff::PendingRequestId;

/// The request of a `HelperJob` that belongs to a login.
const LOGIN_JOB: PendingRequestId = PendingRequestId { slot: 0, ..NO_REQUEST };
/// The same for a job that calls the library of Kerberos. The core gives it to a thread for such jobs.
pub const KERBEROS_JOB: PendingRequestId = PendingRequestId { slot: 2, ..NO_REQUEST };

/// Kerberos has its own queue, so a keytab that cannot be read delays no other mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JobQueue {
    Common,
    Kerberos,
}

impl JobQueue {
    pub fn of_job(request: PendingRequestId) -> Option<JobQueue> {
        match request {
            LOGIN_JOB => Some(JobQueue::Common),
            KERBEROS_JOB => Some(JobQueue::Kerberos),
            _ => None,
        }
    }

    pub fn request(self) -> PendingRequestId {
        if self == JobQueue::Kerberos { KERBEROS_JOB } else { LOGIN_JOB }
    }
}
