//! Joins `replication` to the loop (dataplane/REPLICATION.md#the-follower).

use crate::context::CoreContext;
use crate::driver::watchdog::Step;
use crate::mesh::jobs::JobOwner;
use base::{Call, Monotonic, NodeId, Work};
use counters::CoreCounters;
use net::{StreamEvent, Streams};
use nvme_log::Store;
use offload::Offload;
use partition::Partitions;
use replication::{FollowerTurn, LookupJob, Replication};
use sasl::NodeSasl;
use std::any::Any;
use view::View;

/// The two steps of a turn in which a core works as a follower.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FollowStep {
    /// Append what leaders have sent.
    Append,
    /// Ask the leaders for more.
    Fetch,
}

#[derive(Default)]
pub(crate) struct Following {
    /// `None` until the core follows a partition, so a node without peers pays one comparison for each step.
    replication: Option<Box<Replication>>,
    sasl: NodeSasl,
    has_stopped: bool,
}

impl Following {
    pub(crate) fn log_in_with(&mut self, sasl: NodeSasl) {
        self.sasl = sasl;
    }

    pub(crate) fn is_active(&self) -> bool {
        self.replication.is_some()
    }

    /// Returns whether the event is about a connection to a leader.
    #[inline]
    pub(crate) fn takes(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, event: &StreamEvent) -> bool {
        self.replication.as_mut().is_some_and(|it| it.on_event(core.now.monotonic, &mut core.net, event))
    }

    /// Returns the work done.
    #[inline(never)]
    pub(crate) fn run(
        &mut self,
        step: FollowStep,
        core: &mut CoreContext<impl Streams, impl Offload>,
        partitions: &mut Partitions,
        store: &mut Store,
        view: &View,
    ) -> usize {
        for change in partitions.take_follow_changes().into_iter().filter(|_| !self.has_stopped) {
            let new = || Box::new(Replication::new(partitions.broker_settings(), &self.sasl));
            self.replication.get_or_insert_with(new).on_change(core.now.monotonic, &mut core.net, change);
        }
        let Some(replication) = &mut self.replication else { return 0 };
        let turn =
            &mut FollowerTurn { now: core.now, net: &mut core.net, store, partitions, view, counters: &core.counters };
        let count = match step {
            FollowStep::Append => replication.apply_responses(turn),
            FollowStep::Fetch => replication.send_requests(turn),
        };
        while let Some(lookup) = replication.take_lookup() {
            let owner = JobOwner::HostOfLeader(lookup.leader());
            core.jobs.submit(core.now.monotonic, owner, Box::new(LookupJob { lookup, found: None }));
        }
        while let Some(job) = replication.take_login_job() {
            let owner = JobOwner::LoginAtLeader { uses_kerberos: job.uses_kerberos };
            core.jobs.submit(core.now.monotonic, owner, Call::boxed(|| job.run()));
        }
        if matches!(step, FollowStep::Fetch) {
            replication.park_waiting();
        }
        if count > 0 {
            core.watchdog.end_step(Step::Partition);
        }
        count
    }

    pub(crate) fn on_resolved(&mut self, leader: NodeId, work: Box<dyn Work>) {
        if let Some(replication) = &mut self.replication {
            let job: Box<LookupJob> = (work as Box<dyn Any>).downcast().expect("this owner has only lookups");
            replication.on_resolved(leader, job.found.expect("a job comes back after it ran"));
        }
    }

    pub(crate) fn on_login_job(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, work: Box<dyn Work>) {
        if let Some(replication) = &mut self.replication {
            replication.on_login_job(core.now.monotonic, &mut core.net, Call::result(work));
        }
    }

    pub(crate) fn on_room(&mut self) {
        self.replication.iter_mut().for_each(|replication| replication.on_room());
    }

    /// The store takes no more appends in this run.
    pub(crate) fn stop(&mut self, net: &mut impl Streams) {
        self.has_stopped = true;
        self.replication.take().into_iter().for_each(|replication| replication.stop(net));
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.replication.as_ref()?.next_deadline()
    }

    pub(crate) fn set_gauges(&self, counters: &CoreCounters) {
        self.replication.iter().for_each(|replication| replication.set_gauges(counters));
    }
}
