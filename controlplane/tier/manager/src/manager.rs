//! The manager as a whole. It gives each event to its part, and carries out the plans of the replicas.

use crate::decisions::recovery::recoveries_before;
use crate::decisions::role::ReplicaRole;
use crate::deleted_topics::DeletedTopics;
use crate::lists::SegmentLists;
use crate::metadata::topic::MetadataTopic;
use crate::metadata::waiter::{TopicNews, TopicWaiter, WaitPurpose};
use crate::outputs::{Outbox, RoleCheck, TierOutputs, TopicReadResult};
use crate::replicas::replica::{Situation, TieredReplica};
use crate::replicas::surveys::Surveys;
use crate::status::{TaskCounts, TierStatus};
use crate::tasks::context::TierContext;
use crate::tasks::copies::Copies;
use crate::tasks::deletions::{Deletions, first_to_delete};
use base::{
    DeletionClock, LeaderEpoch, Monotonic, NodeId, Now, PartitionId, PartitionIndex, Random, SortedMap, TopicId,
};
use link::{LogSurvey, TierStep};
use settings::TierSettings;
use tier_link::{ControlToTier, TIER_PROTOCOL_VERSION, TierLimits, TierToControl};

/// The most partitions of deleted topics that one event looks at.
const EVENT_PARTITIONS_MAX: usize = 64;

/// Something has happened on the connection to the tier process.
#[derive(Clone, Debug)]
pub enum TierEvent {
    Connected,
    Lost,
    Message(TierToControl),
}

pub struct TierManager {
    cluster_id: String,
    context: TierContext,
    /// All replicas of this node. One that is not tiered may still have objects.
    replicas: SortedMap<PartitionId, TieredReplica>,
    surveys: Surveys,
    copies: Copies,
    deletions: Deletions,
    deleted_topics: DeletedTopics,
    /// `None` while the tier process is not connected.
    lists: Option<SegmentLists>,
    clock: DeletionClock,
}

impl TierManager {
    /// The ids of segments come from `random`, so it must differ in each run.
    pub fn new(node: NodeId, cluster_id: &str, settings: TierSettings, random: Random, now: Now) -> TierManager {
        let context = TierContext {
            node,
            settings,
            topic: MetadataTopic::new(settings.metadata_topic.partitions.max(1) as usize),
            out: Outbox::default(),
            counts: TaskCounts::default(),
            is_process_connected: false,
        };
        TierManager {
            cluster_id: cluster_id.to_owned(),
            context,
            replicas: SortedMap::new(),
            surveys: Surveys::default(),
            copies: Copies::new(random),
            deletions: Deletions::default(),
            deleted_topics: DeletedTopics::default(),
            lists: None,
            clock: DeletionClock::at(now),
        }
    }

    /// Starts a limited amount of the work that is due. Call it only while the manager and the data plane have the
    /// same roles for all replicas.
    pub fn advance(&mut self, now: Now) {
        let context = &mut self.context;
        if let Some(lists) = &mut self.lists {
            lists.advance(context);
        }
        while let Some(partition) = self.surveys.pop_due(now.monotonic) {
            if let Some(replica) = self.replicas.get(&partition).filter(|replica| replica.needs_surveys(context)) {
                self.surveys.call(partition, replica.role().leader_epoch, TierStep::Survey, &mut context.out);
            }
        }
        for _ in 0..EVENT_PARTITIONS_MAX {
            let Some(partition) = self.deleted_topics.pop_due(now.monotonic) else { break };
            match self.deleted_topics.claim(partition, &context.topic, now.monotonic) {
                Some(catalog) => {
                    let segments = first_to_delete(catalog, catalog.undeleted(), self.copies.under_way(partition));
                    self.deletions.want(partition, &segments, context, now);
                }
                None => self.deletions.withdraw(partition),
            }
        }
        self.copies.advance(context, now);
        self.deletions.advance(context, now.monotonic);
        context.topic.advance(&mut context.out, now);
    }

    /// When to call `advance`. It may lie in the past.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([
            self.lists.as_ref().is_some_and(SegmentLists::has_work).then_some(Monotonic::ZERO),
            self.surveys.next_deadline(),
            self.deleted_topics.next_deadline(),
            self.copies.next_deadline(&self.context),
            self.deletions.next_deadline(&self.context),
            self.context.topic.next_deadline(),
        ])
    }

    pub fn take_outputs(&mut self) -> TierOutputs {
        std::mem::take(&mut self.context.out.outputs)
    }

    /// Why copies to the store fail, if they do.
    pub fn copy_failure(&self) -> Option<&str> {
        self.copies.failure()
    }

    /// Visits every replica.
    pub fn status(&self, now: Now) -> TierStatus {
        let context = &self.context;
        let mut status = TierStatus {
            process_connected: context.is_process_connected,
            running_copies: self.copies.tasks().count() as u64,
            running_deletions: self.deletions.tasks().count() as u64,
            copy_throttled: self.copies.throttled(),
            metadata_write_errors: context.topic.write_errors(),
            ignored_records: context.topic.ignored_records(),
            totals: context.counts.totals,
            ..TierStatus::default()
        };
        for replica in self.replicas.values().filter(|replica| replica.needs_surveys(context)) {
            status.loading_partitions += u64::from(!replica.has_caught_up());
            if replica.role().is_leader {
                let topic = status.topics.entry(replica.role().topic_name.to_string()).or_default();
                replica.add_status(topic, context, now.wall);
                status.oldest_pending_age = status.oldest_pending_age.max(topic.oldest_pending_age);
            }
        }
        status
    }

    /// Leads to a new decision about the partition.
    fn wake(&mut self, partition: PartitionId, now: Now) {
        if self.deleted_topics.contains(partition.topic) {
            self.deleted_topics.wake(partition, now.monotonic);
        } else if self.replicas.get(&partition).is_some_and(|replica| replica.needs_surveys(&self.context)) {
            self.surveys.wake(partition, now.monotonic);
        }
    }
}

/// The cluster's metadata.
impl TierManager {
    pub fn set_settings(&mut self, settings: TierSettings) {
        let before = std::mem::replace(&mut self.context.settings, settings);
        if self.context.is_process_connected && limits(&before) != limits(&settings) {
            self.context.out.tell_process(ControlToTier::Limits(limits(&settings)));
        }
    }

    /// Call this when `__remote_log_metadata` or one of its leaders has changed.
    pub fn set_metadata_topic(&mut self, id: Option<TopicId>, is_led: &dyn Fn(PartitionIndex) -> bool, now: Now) {
        if self.context.topic.follow(id, is_led) {
            self.on_catalog_emptied(now);
        }
    }

    pub fn set_replica(&mut self, partition: PartitionId, role: ReplicaRole, now: Now) {
        let before = self.replicas.get(&partition).map(TieredReplica::role);
        if before == Some(&role) {
            return;
        }
        if !role.copies() || before.is_some_and(|before| before.leader_epoch != role.leader_epoch) {
            self.copies.cancel(partition, &mut self.context);
        }
        match &mut self.lists {
            Some(lists) if role.policy.is_tiered => lists.add(partition, false),
            Some(lists) if before.is_some_and(|it| it.policy.is_tiered) => lists.forget(partition, &mut self.context),
            _ => {}
        }
        if role.policy.is_tiered || role.policy.discards {
            self.context.counts.topics.entry(partition.topic).or_default();
        }
        self.copies.want(partition, None, now.monotonic);
        self.deletions.withdraw(partition);
        self.surveys.forget(partition);
        let replica = self.replicas.entry(partition).or_insert_with(|| TieredReplica::new(partition, role.clone()));
        replica.begin_term(role, &mut self.context);
        self.wake(partition, now);
    }

    /// The node has no replica of this partition. Its objects stay.
    pub fn remove_replica(&mut self, partition: PartitionId) {
        let Some(replica) = self.replicas.remove(&partition) else { return };
        self.copies.cancel(partition, &mut self.context);
        self.deletions.withdraw(partition);
        self.surveys.forget(partition);
        if let Some(lists) = self.lists.as_mut().filter(|_| replica.role().policy.is_tiered) {
            lists.forget(partition, &mut self.context);
        }
    }

    /// The caller must be certain, because all objects of the topic go (controlplane/tier/README.md rule 9).
    pub fn on_topic_deleted(&mut self, topic: TopicId, now: Now) {
        let of_topic = |index| PartitionId { topic, index: PartitionIndex(index) };
        let own: Vec<PartitionId> = self.replicas.range(of_topic(0)..=of_topic(i32::MAX)).map(|(id, _)| *id).collect();
        let led: Vec<PartitionId> = own.iter().copied().filter(|id| self.replicas[id].role().is_leader).collect();
        own.into_iter().for_each(|partition| self.remove_replica(partition));
        self.context.counts.topics.remove(&topic);
        self.deleted_topics.insert(topic, &led, &self.context.topic, now.monotonic);
    }

    /// A current image lacks the topic, and has this leader epoch for a partition of `__remote_log_metadata`. That proves
    /// a deletion only if the topic has had a record since the last recovery of the quorum.
    pub fn on_topic_missing(&mut self, topic: TopicId, metadata_epoch: LeaderEpoch, now: Now) {
        let Some(last_epoch) = self.context.topic.last_epoch(topic) else { return };
        let records = &self.context.topic;
        let has_objects = |partition| records.catalog(partition).is_some_and(|catalog| catalog.has_objects());
        if recoveries_before(last_epoch) >= recoveries_before(metadata_epoch) {
            self.on_topic_deleted(topic, now);
        } else if !self.deleted_topics.contains(topic)
            && let Some(catalog) =
                records.partitions_of(topic).find(|it| has_objects(*it)).and_then(|it| records.catalog(it))
        {
            tracing::warn!(
                topic = catalog.topic_name(),
                id = %topic.0,
                "the store has objects of a topic that the recovered metadata does not know. They are kept: `pollux \
                 tier restore` can make a new topic of them"
            );
        }
    }

    pub fn on_role_checked(&mut self, check: RoleCheck, now: Now) {
        if let Some(replica) = self.replicas.get_mut(&check.partition) {
            replica.on_role_checked(check);
            self.wake(check.partition, now);
        }
    }
}

/// The data plane.
impl TierManager {
    pub fn on_surveyed(&mut self, id: u64, survey: Option<&LogSurvey>, now: Now) {
        let Some((partition, last_step)) = self.surveys.on_answer(id) else { return };
        let context = &mut self.context;
        let task_interval = context.settings.task_interval;
        let Some(survey) = survey else { return self.surveys.pause(partition, true, task_interval, now.monotonic) };
        let replica = self.replicas.get_mut(&partition).expect("the call of a removed replica is forgotten");
        let situation = Situation {
            survey,
            catalog: context.topic.catalog(partition).filter(|_| !self.deletions.is_starting(partition)),
            own_copy: self.copies.under_way(partition),
            task_interval,
            now,
            deletion_time: self.clock.look(now),
        };
        if let Some(plan) = replica.plan(&situation) {
            self.copies.want(partition, plan.copy, now.monotonic);
            if let Some(segments) = plan.deletions {
                self.deletions.want(partition, &segments, context, now);
            }
            context.out.outputs.role_checks.extend(plan.role_check);
            // A step that had no effect is repeated only after a pause.
            if let Some(step) = plan.step.filter(|step| *step != last_step) {
                return self.surveys.call(partition, replica.role().leader_epoch, step, &mut context.out);
            }
        }
        let is_busy = replica.is_busy(survey.end, now.monotonic);
        self.surveys.pause(partition, is_busy, task_interval, now.monotonic);
    }

    /// No call gets an answer.
    pub fn on_link_lost(&mut self, now: Now) {
        self.surveys.on_link_lost(now.monotonic);
    }
}

/// The topic `__remote_log_metadata`.
impl TierManager {
    /// After an error, the batch may or may not be in the log.
    pub fn on_appended(&mut self, id: u64, result: Result<(), String>, now: Now) {
        let news = self.context.topic.on_appended(id, result, now.monotonic);
        news.into_iter().for_each(|item| self.on_news(item, now));
    }

    pub fn on_read(&mut self, id: u64, result: TopicReadResult, now: Now) {
        let news = self.context.topic.on_read(id, result, self.context.settings.task_interval, now.monotonic);
        news.into_iter().for_each(|item| self.on_news(item, now));
    }

    fn on_news(&mut self, news: TopicNews, now: Now) {
        match news {
            TopicNews::Changed(partition, change) => {
                if let Some(lists) = &mut self.lists {
                    lists.on_change(partition, change, &mut self.context);
                }
                if !self.deleted_topics.contains(partition.topic) {
                    self.context.out.outputs.named_topics.insert(partition.topic);
                }
                self.wake(partition, now);
            }
            TopicNews::Settled(waiter) => self.on_settled(waiter, now),
            TopicNews::Emptied => self.on_catalog_emptied(now),
            TopicNews::ReadFailed(_) | TopicNews::Ignored { .. } => {}
        }
    }

    fn on_settled(&mut self, TopicWaiter { partition, purpose }: TopicWaiter, now: Now) {
        match purpose {
            WaitPurpose::CatchUp { term } => {
                let Some(replica) = self.replicas.get_mut(&partition) else { return };
                replica.on_caught_up(term);
                if let Some(lists) = self.lists.as_mut().filter(|_| replica.role().policy.is_tiered) {
                    lists.add(partition, replica.has_caught_up());
                }
            }
            WaitPurpose::CopyStart(id) => self.copies.on_start_settled(partition, id, &mut self.context, now),
            WaitPurpose::CopyFinish => self.copies.on_finish_settled(partition),
            WaitPurpose::DeletionStart => self.deletions.on_start_settled(partition),
            WaitPurpose::DeletionFinish => self.deletions.on_finish_settled(partition),
        }
        self.wake(partition, now);
    }

    /// Each replica that has lost its catalog begins anew.
    fn on_catalog_emptied(&mut self, now: Now) {
        tracing::error!(
            "__remote_log_metadata has lost records or was changed, so remote segments may be unreadable. Their objects \
             are kept: `pollux tier restore` can make a new topic of them, unless they are removed as orphans"
        );
        let affected = self.replicas.iter().filter(|(id, _)| self.context.topic.catalog(**id).is_none());
        for (partition, role) in affected.map(|(id, replica)| (*id, replica.role().clone())).collect::<Vec<_>>() {
            self.remove_replica(partition);
            self.set_replica(partition, role, now);
        }
    }
}

/// The tier process.
impl TierManager {
    pub fn on_process(&mut self, event: TierEvent, now: Now) {
        match event {
            TierEvent::Connected => {
                self.on_process_lost(now);
                self.on_process_connected();
            }
            TierEvent::Lost => self.on_process_lost(now),
            TierEvent::Message(TierToControl::Done { task, result }) => self.on_done(task, &result, now),
            TierEvent::Message(_) => {}
        }
    }

    fn on_process_connected(&mut self) {
        let context = &mut self.context;
        context.is_process_connected = true;
        let cluster_id = self.cluster_id.clone();
        context.out.tell_process(ControlToTier::Hello { protocol_version: TIER_PROTOCOL_VERSION, cluster_id });
        context.out.tell_process(ControlToTier::Limits(limits(&context.settings)));
        let lists = self.lists.insert(SegmentLists::default());
        for (partition, replica) in self.replicas.iter().filter(|(_, replica)| replica.role().policy.is_tiered) {
            lists.add(*partition, replica.has_caught_up());
        }
    }

    fn on_process_lost(&mut self, now: Now) {
        self.context.is_process_connected = false;
        self.context.out.outputs.process.clear();
        self.lists = None;
        let result = Err("the connection to the tier process has ended".to_owned());
        for task in self.copies.tasks().chain(self.deletions.tasks()).collect::<Vec<_>>() {
            self.on_done(task, &result, now);
        }
    }

    fn on_done(&mut self, task: u64, result: &Result<(), String>, now: Now) {
        if let Some(segment) = self.copies.on_done(task, result, &mut self.context, now) {
            let partition = segment.partition;
            if result.is_err() {
                // Nobody else can finish this attempt, and its objects may fill the store.
                self.deletions.want(partition, &[segment], &mut self.context, now);
            }
            self.wake(partition, now);
        } else if let Some(partition) = self.deletions.on_done(task, result, &mut self.context, now) {
            self.wake(partition, now);
        }
    }
}

fn limits(settings: &TierSettings) -> TierLimits {
    TierLimits {
        downloads: settings.downloads,
        waiting_reads: settings.waiting_reads,
        index_cache_bytes: settings.index_cache_bytes,
        fetch_bytes_per_second: settings.fetch_quota.bytes_per_second,
        fetch_windows: settings.fetch_quota.windows,
        fetch_window_seconds: settings.fetch_quota.window_seconds,
    }
}
