//! The jobs that a core has given to helper threads, and who gets the result of each.

use base::{IdMap, Monotonic, NodeId, Work};
use counters::{CoreCounters, Counter, Histogram};
use handoff::PendingRequestId;
use offload::{Job, JobClass, JobToken, Offload};
use partition::JobId;
use session::KERBEROS_JOB;
use std::collections::VecDeque;

/// Who gets the result of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobOwner {
    Partitions(JobId),
    Sessions(PendingRequestId),
    View,
    Calibration,
    Cleaner,
    CacheGrowth,
    Handshake,
    /// The lookup of the host name of this broker.
    HostOfLeader(NodeId),
    /// The lookup of the names in `max.connections.per.ip.overrides`.
    HostsOfClients,
    LoginAtLeader {
        uses_kerberos: bool,
    },
}

pub(crate) struct Jobs<O> {
    offload: O,
    counters: CoreCounters,
    /// Jobs for which the helpers had no room, in order.
    waiting: VecDeque<(JobOwner, Box<dyn Work>)>,
    /// The owner of each job that the helpers have, and when they got it.
    submitted: IdMap<JobToken, (JobOwner, Monotonic)>,
    /// Jobs that the helpers have given back, in reverse order.
    finished: Vec<Job>,
    next_token: u64,
}

/// Jobs that the core takes back from the helpers at once.
const FINISHED_AT_ONCE: usize = 16;

impl<O: Offload> Jobs<O> {
    pub(crate) fn new(offload: O, counters: CoreCounters) -> Jobs<O> {
        let (waiting, submitted, finished) = (VecDeque::new(), IdMap::default(), Vec::new());
        Jobs { offload, counters, waiting, submitted, finished, next_token: 0 }
    }

    /// Gives a job to the helpers. The job waits here while they have no room.
    pub(crate) fn submit(&mut self, now: Monotonic, owner: JobOwner, work: Box<dyn Work>) {
        self.waiting.push_back((owner, work));
        self.submit_waiting(now);
    }

    /// Gives waiting jobs to the helpers. Finished jobs have made room.
    pub(crate) fn submit_waiting(&mut self, now: Monotonic) {
        while let Some((owner, work)) = self.waiting.pop_front() {
            let class = match owner {
                JobOwner::Sessions(KERBEROS_JOB) => JobClass::TicketCheck,
                JobOwner::LoginAtLeader { uses_kerberos: true } => JobClass::TicketRequest,
                JobOwner::Partitions(_) | JobOwner::Sessions(_) => JobClass::Request,
                JobOwner::View => JobClass::Image,
                JobOwner::Handshake => JobClass::Handshake,
                JobOwner::Calibration
                | JobOwner::Cleaner
                | JobOwner::CacheGrowth
                | JobOwner::HostOfLeader(_)
                | JobOwner::HostsOfClients
                | JobOwner::LoginAtLeader { .. } => JobClass::Background,
            };
            let token = JobToken(self.next_token);
            if let Err(work) = self.offload.submit(class, token, work) {
                return self.waiting.push_front((owner, work));
            }
            self.next_token += 1;
            self.counters.add(Counter::OffloadJobs, 1);
            self.submitted.insert(token, (owner, now));
        }
    }

    /// Whether a helper has finished a job. Part of the last check before a sleep.
    pub(crate) fn has_finished(&mut self) -> bool {
        if self.finished.is_empty() && !self.submitted.is_empty() {
            self.offload.poll(FINISHED_AT_ONCE, &mut self.finished);
            self.finished.reverse();
        }
        !self.finished.is_empty()
    }

    /// The next finished job, and who gets its result.
    pub(crate) fn next_finished(&mut self, now: Monotonic) -> Option<(JobOwner, Box<dyn Work>)> {
        if !self.has_finished() {
            return None;
        }
        let Job { token, work } = self.finished.pop()?;
        let (owner, submitted) = self.submitted.remove(&token).expect("each job comes back once");
        if matches!(owner, JobOwner::Partitions(_) | JobOwner::Sessions(_)) {
            self.counters.record(Histogram::Offload, now.since(submitted));
        }
        Some((owner, work))
    }

    pub(crate) fn set_gauges(&self) {
        self.counters.set(Counter::OffloadWaiting, self.offload.in_flight() as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::CoreId;
    use counters::heap_words;
    use offload::InlineOffload;

    struct Nothing;

    impl Work for Nothing {
        fn run(&mut self) {}
    }

    #[test]
    fn each_result_goes_to_its_owner_also_after_a_wait_for_room() {
        let counters = CoreCounters::new(heap_words(1), CoreId(0));
        let mut jobs = Jobs::new(InlineOffload::in_order(2), counters.clone());
        let request_id = |slot| JobOwner::Sessions(PendingRequestId { core: CoreId(0), slot, generation: 0 });
        let owners = [
            JobOwner::Partitions(JobId(1)),
            request_id(1),
            request_id(2),
            JobOwner::Partitions(JobId(2)),
            JobOwner::View,
        ];
        owners.iter().for_each(|owner| jobs.submit(Monotonic(1), *owner, Box::new(Nothing)));
        assert_eq!(counters.get(Counter::OffloadJobs), 2, "the helpers have room for two");
        let mut done = Vec::new();
        while let Some((owner, _)) = jobs.next_finished(Monotonic(2)) {
            done.push(owner);
            jobs.submit_waiting(Monotonic(2));
        }
        assert!(done == owners && !jobs.has_finished());
    }
}
