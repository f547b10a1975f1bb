//! One replica of this node. It turns each survey into a plan.

use super::backlog::CopyBacklog;
use crate::decisions::copy::next_copy;
use crate::decisions::expiry::{retained_start, start_after_deletions, unneeded};
use crate::decisions::remote_log::RemoteLog;
use crate::decisions::role::ReplicaRole;
use crate::metadata::catalog::PartitionCatalog;
use crate::outputs::RoleCheck;
use crate::status::TopicTierStatus;
use crate::tasks::context::TierContext;
use crate::tasks::deletions::first_to_delete;
use base::{Monotonic, Now, Offset, PartitionId, WallMillis};
use link::{LogSurvey, TierStep};
use std::time::Duration;
use tier_link::{CopyOrder, RemoteSegment, SegmentId};

/// A log counts as busy for this time after it has grown.
const BUSY_TIME: Duration = Duration::from_secs(2);

/// What a decision depends on, beside the replica's role.
pub(crate) struct Situation<'a> {
    pub survey: &'a LogSurvey,
    /// `None` while it may lack records of this node.
    pub catalog: Option<&'a PartitionCatalog>,
    pub own_copy: Option<SegmentId>,
    pub task_interval: Duration,
    pub now: Now,
    /// From the `DeletionClock`.
    pub deletion_time: WallMillis,
}

#[derive(Default)]
pub(crate) struct ReplicaPlan {
    pub step: Option<TierStep>,
    pub copy: Option<CopyOrder>,
    /// `None` if this replica deletes no objects.
    pub deletions: Option<Vec<RemoteSegment>>,
    pub role_check: Option<RoleCheck>,
}

/// Whether it is certain that the topic still discards its objects (controlplane/tier/README.md rule 8).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Discarding {
    Unchecked,
    Checking,
    Checked { segments_seen: usize },
}

pub(crate) struct TieredReplica {
    partition: PartitionId,
    role: ReplicaRole,
    /// A new role begins a new term. The replica decides nothing in it before it has caught up
    /// (controlplane/tier/README.md rule 3).
    term: u64,
    has_caught_up: bool,
    discarding: Discarding,
    retention_due: Monotonic,
    last_end: Option<Offset>,
    busy_until: Monotonic,
    has_reported_restore: bool,
    backlog: CopyBacklog,
}

impl TieredReplica {
    /// Call `begin_term` next.
    pub fn new(partition: PartitionId, role: ReplicaRole) -> TieredReplica {
        TieredReplica {
            partition,
            role,
            term: 0,
            has_caught_up: false,
            discarding: Discarding::Unchecked,
            retention_due: Monotonic::ZERO,
            last_end: None,
            busy_until: Monotonic::ZERO,
            has_reported_restore: false,
            backlog: CopyBacklog::default(),
        }
    }

    pub fn role(&self) -> &ReplicaRole {
        &self.role
    }

    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    /// False for a replica of an ordinary topic.
    pub fn needs_surveys(&self, context: &TierContext) -> bool {
        let has_objects = || context.topic.catalog(self.partition).is_some_and(PartitionCatalog::has_objects);
        self.role.policy.is_tiered || (self.role.is_leader && has_objects())
    }

    pub fn begin_term(&mut self, role: ReplicaRole, context: &mut TierContext) {
        self.role = role;
        self.term = context.out.next_id();
        self.has_caught_up = false;
        self.discarding = Discarding::Unchecked;
        self.retention_due = Monotonic::ZERO;
        context.topic.catch_up(self.partition, self.term);
    }

    pub fn on_caught_up(&mut self, term: u64) {
        self.has_caught_up |= term == self.term;
    }

    pub fn on_role_checked(&mut self, check: RoleCheck) {
        if check.term == self.term {
            self.discarding = Discarding::Checked { segments_seen: check.segments_seen };
        }
    }

    /// Takes the end of the log, and says whether it has changed lately.
    pub fn is_busy(&mut self, end: Offset, now: Monotonic) -> bool {
        if self.last_end.replace(end) != Some(end) {
            self.busy_until = now + BUSY_TIME;
        }
        now < self.busy_until
    }

    /// `None` while the catalog is not fit for decisions.
    pub fn plan(&mut self, situation: &Situation<'_>) -> Option<ReplicaPlan> {
        let Situation { survey, now, .. } = *situation;
        let log = situation.catalog.filter(|_| self.has_caught_up).map(|catalog| RemoteLog::new(catalog, survey));
        self.backlog.observe(survey, log.map(|log| log.copied_end), &self.role, now.wall);
        let log = log?;
        let mut plan = ReplicaPlan::default();
        if self.role.policy.is_tiered {
            plan.step = log.tiered_step().or_else(|| self.adoption(log));
        }
        if self.role.copies() {
            plan.copy = next_copy(log, self.partition, &self.role, now.wall);
        }
        if self.role.deletes() {
            plan.step = plan.step.or_else(|| self.move_log_start(log, situation));
            plan.deletions =
                Some(first_to_delete(log.catalog, unneeded(log, self.role.leader_epoch), situation.own_copy));
            if self.role.policy.discards && survey.log_start >= survey.local_start {
                self.discard(log.catalog, situation.own_copy, &mut plan);
            }
        }
        Some(plan)
    }

    pub fn add_status(&self, status: &mut TopicTierStatus, context: &TierContext, now: WallMillis) {
        status.counters = context.counts.topics.get(&self.partition.topic).copied().unwrap_or_default();
        self.backlog.add_to(status, &self.role.policy, context.topic.catalog(self.partition), now);
    }

    fn adoption(&mut self, log: RemoteLog<'_>) -> Option<TierStep> {
        log.unadopted_end().filter(|_| self.role.is_leader)?;
        let step = log.adoption();
        if step.is_none() && !std::mem::replace(&mut self.has_reported_restore, true) {
            tracing::error!(
                topic = &*self.role.topic_name,
                partition = self.partition.index.0,
                "restored segments are not used, because the partition has got records of its own; restore into a \
                 new topic, and start its producers afterwards"
            );
        }
        step
    }

    fn move_log_start(&mut self, log: RemoteLog<'_>, situation: &Situation<'_>) -> Option<TierStep> {
        let policy = &self.role.policy;
        let mut to = if policy.discards { log.survey.local_start } else { start_after_deletions(log) };
        // Retention by size may visit all segments, so it runs only once in an interval.
        if policy.is_tiered && situation.now.monotonic >= self.retention_due {
            self.retention_due = situation.now.monotonic + situation.task_interval;
            to = to.max(retained_start(log, policy, situation.deletion_time));
        }
        debug_assert!(to <= log.copied_end, "only copied records expire here");
        (to > log.survey.log_start).then_some(TierStep::MoveLogStart { to })
    }

    fn discard(&mut self, catalog: &PartitionCatalog, own_copy: Option<SegmentId>, plan: &mut ReplicaPlan) {
        let segments = first_to_delete(catalog, catalog.undeleted(), own_copy);
        let segments_seen = catalog.segments_seen();
        if self.discarding == (Discarding::Checked { segments_seen }) {
            self.discarding = Discarding::Unchecked;
            plan.deletions = Some(segments);
        } else if self.discarding != Discarding::Checking && !segments.is_empty() {
            self.discarding = Discarding::Checking;
            plan.role_check = Some(RoleCheck { partition: self.partition, term: self.term, segments_seen });
        }
    }
}
