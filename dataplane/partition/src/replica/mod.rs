//! The replica of one partition on this node: its log, its role, its settings, and which records a reader may see.

pub(crate) mod epochs;
pub(crate) mod follower_progress;
pub(crate) mod followers;
pub(crate) mod freshness;
pub(crate) mod leadership;
pub(crate) mod peers;
pub(crate) mod topic_config;

use crate::changes::assignments::{AssignmentError, ReplicaAssignment};
use crate::replica::freshness::Freshness;
use crate::replica::leadership::{Leadership, Role};
use crate::replica::topic_config::{ThrottledRoles, TopicConfig};
use base::{LeaderEpoch, NodeId, Now, Offset, PartitionId, SHARE_TOPIC, is_internal_topic};
use batch::AppendRules;
use handoff::{Isolation, LeaderOffsets, PartitionError, ReaderKind};
use mistakes::Mistake;
use nvme_log::{ChangeError, LogSlot, ReserveUse, Store};
use settings::{SettingTexts, TopicSettings};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Replica {
    id: PartitionId,
    topic_name: Arc<str>,
    log: LogSlot,
    leadership: Leadership,
    config: TopicConfig,
    throttled: ThrottledRoles,
    /// The storage of the partition failed. Every request gets an error.
    failed: bool,
    condition: Condition,
    /// The leader, if that is another node.
    source: Option<NodeId>,
    /// Shared with the `FollowedLog` of each leader epoch.
    freshness: Rc<Cell<Freshness>>,
    /// The number of the last image of assignments that named the partition.
    image: u64,
}

/// A whole replica on its way to another core.
#[derive(Debug)]
pub(crate) struct MovingReplica {
    id: PartitionId,
    topic_name: Arc<str>,
    leadership: Leadership,
    overrides: SettingTexts,
    throttled: ThrottledRoles,
    source: Option<NodeId>,
    freshness: Freshness,
}

/// What keeps a replica from its usual work (dataplane/REPAIR.md). Damage alone does not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    pub is_suspect: bool,
    pub is_stale: bool,
    pub is_withdrawn: bool,
}

/// What an assignment changed for the requests that wait for the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoleChange {
    /// This node does not lead, as before.
    None,
    /// This node still leads under the same epoch. The in-sync replicas may have changed.
    StillLeads,
    BeganToLead,
    /// Nobody leads. What is in the log will stay there.
    Resigned,
    /// Another node may lead, and its log may lack the last records of this one.
    Follows,
    /// The store has no room to note the new epoch. The assignment has to be applied again.
    Postponed,
    /// An earlier run of this node led under the epoch.
    EpochUsed,
}

impl Replica {
    pub(crate) fn new(store: &Store, log: LogSlot, assignment: &ReplicaAssignment, config: TopicConfig) -> Replica {
        let stored = store.partition(log);
        let high_watermark = stored.high_watermark().max(stored.local_start());
        Replica {
            id: assignment.partition,
            topic_name: assignment.topic_name.as_str().into(),
            log,
            leadership: Leadership::new(assignment.leader_epoch, stored.end(), high_watermark),
            config,
            throttled: ThrottledRoles::default(),
            failed: false,
            condition: Condition::default(),
            source: None,
            freshness: Rc::default(),
            image: 0,
        }
    }

    pub(crate) fn into_moving(self) -> MovingReplica {
        let Replica { id, topic_name, leadership, config, throttled, source, freshness, .. } = self;
        let (overrides, freshness) = (config.into_overrides(), freshness.get());
        MovingReplica { id, topic_name, leadership, overrides, throttled, source, freshness }
    }

    /// `config` makes the settings of a topic from its name and from what it sets itself.
    pub(crate) fn from_moving(
        moving: MovingReplica,
        log: LogSlot,
        image: u64,
        config: impl FnOnce(&str, SettingTexts) -> TopicConfig,
    ) -> Replica {
        let MovingReplica { id, topic_name, leadership, overrides, throttled, source, freshness } = moving;
        let (config, freshness) = (config(&topic_name, overrides), Rc::new(Cell::new(freshness)));
        let condition = Condition::default();
        Replica {
            id,
            topic_name,
            log,
            leadership,
            config,
            throttled,
            failed: false,
            condition,
            source,
            freshness,
            image,
        }
    }

    pub(crate) fn id(&self) -> PartitionId {
        self.id
    }

    pub(crate) fn topic_name(&self) -> &Arc<str> {
        &self.topic_name
    }

    pub(crate) fn log(&self) -> LogSlot {
        self.log
    }

    pub(crate) fn leadership(&self) -> &Leadership {
        &self.leadership
    }

    pub(crate) fn leadership_mut(&mut self) -> &mut Leadership {
        &mut self.leadership
    }

    /// On a follower, as of the leader's last answer.
    pub(crate) fn high_watermark(&self) -> Offset {
        self.leadership.high_watermark()
    }

    pub(crate) fn config(&self) -> &TopicConfig {
        &self.config
    }

    pub(crate) fn throttled(&self) -> ThrottledRoles {
        self.throttled
    }

    pub(crate) fn rules(&self) -> &AppendRules {
        self.config.rules()
    }

    pub(crate) fn image(&self) -> u64 {
        self.image
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failed || self.condition.is_suspect
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.condition == Condition::default()
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.condition.is_withdrawn
    }

    pub(crate) fn set_condition(&mut self, condition: Condition) {
        self.condition = condition;
    }

    /// The node to fetch from. A suspect or stale replica waits until it is withdrawn, so that it cannot join the ISR.
    pub(crate) fn source(&self) -> Option<NodeId> {
        self.source.filter(|_| !self.failed && (self.is_whole() || self.is_withdrawn()))
    }

    pub(crate) fn freshness(&self) -> Rc<Cell<Freshness>> {
        Rc::clone(&self.freshness)
    }

    /// Returns false if the replica had failed before.
    pub(crate) fn fail(&mut self) -> bool {
        !std::mem::replace(&mut self.failed, true)
    }

    /// Checks that this node leads the partition, and that the leader epoch in the request is the current one. Produce
    /// requests have no epoch (`None`). The order of the checks is Kafka's.
    pub(crate) fn check_leader(&self, clients_epoch: Option<LeaderEpoch>) -> Result<(), PartitionError> {
        if self.has_failed() {
            return Err(PartitionError::Storage);
        }
        let epoch = self.leadership.epoch();
        match clients_epoch {
            Some(older) if older < epoch => Err(PartitionError::FencedEpoch),
            Some(newer) if newer > epoch => Err(PartitionError::UnknownEpoch),
            _ if self.leadership.is_leader() => Ok(()),
            _ => Err(PartitionError::NotLeader),
        }
    }

    /// As `check_leader`, for a producer.
    pub(crate) fn check_producer(&self) -> Result<(), PartitionError> {
        self.check_leader(None)?;
        if self.leadership.is_cut_off() { Err(PartitionError::NotLeader) } else { Ok(()) }
    }

    pub(crate) fn offsets(&self, store: &Store) -> LeaderOffsets {
        LeaderOffsets {
            high_watermark: self.high_watermark(),
            last_stable_offset: self.last_stable_offset(store),
            log_start: store.partition(self.log).log_start(),
        }
    }

    /// Lets the log of an internal topic use reserved space when the namespace is full.
    pub(crate) fn allow_reserve(&self, store: &mut Store) {
        if *self.topic_name == *SHARE_TOPIC {
            store.allow_reserve(self.log, ReserveUse::Quarter);
        } else if is_internal_topic(&self.topic_name) {
            store.allow_reserve(self.log, ReserveUse::Whole);
        }
    }

    /// Only a recorded copy frees the space of a tiered log. Other brokers write these records as producers.
    pub(crate) fn allow_reserve_to_producers(&self, store: &mut Store) {
        if *self.topic_name == *tier_link::TIER_TOPIC {
            store.allow_reserve(self.log, ReserveUse::Whole);
        }
    }

    pub(crate) fn has_min_isr(&self) -> bool {
        self.leadership.has_min_isr(self.config.min_insync_replicas())
    }

    pub(crate) fn min_insync_replicas(&self) -> u32 {
        self.config.min_insync_replicas()
    }

    /// The end of what a reader may see now (nvme/README.md rule 1, dataplane/README.md rule 14).
    pub(crate) fn visible_end(&self, store: &Store, reader: ReaderKind) -> Offset {
        match reader {
            ReaderKind::Consumer(Isolation::ReadUncommitted) => self.high_watermark(),
            ReaderKind::Consumer(Isolation::ReadCommitted) => self.last_stable_offset(store),
            ReaderKind::Follower(_) => store.partition(self.log).readable_end(),
            ReaderKind::Debugging => store.partition(self.log).durable_end(),
        }
    }

    pub(crate) fn last_stable_offset(&self, store: &Store) -> Offset {
        self.check_high_watermark(store);
        let high_watermark = self.high_watermark();
        let unstable = store.partition(self.log).first_unstable(high_watermark);
        unstable.map_or(high_watermark, |first| first.min(high_watermark))
    }

    /// Moves the high watermark as far as the in-sync replicas allow. `durable` is the durable end of the own log.
    pub(crate) fn advance_high_watermark(&mut self, now: Now, store: &mut Store, durable: Offset) -> bool {
        let moved = self.leadership.advance_high_watermark(durable, self.config.min_insync_replicas());
        if moved {
            assert!(self.high_watermark() <= durable, "the high watermark passes only durable records");
            store.record_high_watermark(now, self.log, self.leadership.high_watermark());
        }
        self.check_high_watermark(store);
        moved
    }

    /// What holds whenever a leader acknowledges records, or shows them to a consumer.
    #[inline]
    fn check_high_watermark(&self, store: &Store) {
        // The simulator's audit has to find that mistake by itself.
        if cfg!(debug_assertions) && self.leadership.is_leader() && !Mistake::LastCopyEmptied.is_made() {
            let log = store.partition(self.log);
            assert!(self.high_watermark() <= log.durable_end(), "{}: committed records are durable", self.id);
        }
    }

    pub(crate) fn on_log_start_moved(&mut self, log_start: Offset) {
        self.leadership.raise_high_watermark(log_start);
    }

    /// Takes what an assignment says of the partition, apart from the role of this node. Returns what
    /// `Leadership::set_replicas` does.
    pub(crate) fn assign(
        &mut self,
        store: &mut Store,
        node: NodeId,
        image: u64,
        assignment: &ReplicaAssignment,
    ) -> isize {
        self.image = image;
        self.throttled = self.config.throttled(self.id.index, node);
        self.allow_reserve_to_producers(store);
        store.configure(self.log, self.config.log_config()).expect("the log of a replica is open");
        self.leadership.set_replicas(node, assignment)
    }

    pub(crate) fn set_config(&mut self, config: TopicConfig) {
        self.config = config;
    }

    /// Takes the settings that follow from new settings of the broker.
    pub(crate) fn update_settings(&mut self, store: &mut Store, settings: TopicSettings) {
        if self.config.update(settings) {
            store.configure(self.log, self.config.log_config()).expect("the log of a replica is open");
        }
    }

    /// Takes the role that an assignment gives this node.
    pub(crate) fn take_role(
        &mut self,
        store: &mut Store,
        node: NodeId,
        assignment: &ReplicaAssignment,
    ) -> Result<RoleChange, AssignmentError> {
        let source = assignment.leader.filter(|leader| *leader != node);
        if std::mem::replace(&mut self.source, source) != source {
            self.freshness.update(Freshness::under_new_leader);
        }
        let suspect_from = store.partition(self.log).suspect_from();
        self.condition.is_suspect = suspect_from.is_some();
        if let Some(from) = suspect_from.filter(|_| self.source.is_none()) {
            self.leadership.wait_to_lead(assignment.leader_epoch);
            return Err(AssignmentError::Suspect { from });
        }
        let (before, epoch) = (self.leadership.role(), assignment.leader_epoch);
        if assignment.leader != Some(node) {
            self.leadership.follow(node, assignment);
            return Ok(match self.leadership.role() {
                after if after == before => RoleChange::None,
                Role::ResignedLeader { .. } => RoleChange::Resigned,
                _ => RoleChange::Follows,
            });
        }
        if before == (Role::Leader { epoch }) {
            return Ok(RoleChange::StillLeads);
        }
        let log_end = store.partition(self.log).end();
        match store.start_epoch(self.log, epoch, log_end) {
            Ok(()) => {
                let stored = store.partition(self.log);
                debug_assert_eq!(stored.epochs().latest().map(|start| start.epoch), Some(epoch), "the epoch is noted");
                self.leadership.lead(node, assignment, log_end, stored.high_watermark().max(stored.local_start()));
                tracing::debug!(partition = %self.id, epoch = epoch.0, from = log_end.0, isr = ?assignment.isr, "leading");
                self.freshness.take();
                Ok(RoleChange::BeganToLead)
            }
            Err(ChangeError::Stopped) => Err(AssignmentError::Stopped),
            Err(error) => {
                self.leadership.wait_to_lead(epoch);
                let is_postponed = error == ChangeError::Pressure;
                Ok(if is_postponed { RoleChange::Postponed } else { RoleChange::EpochUsed })
            }
        }
    }
}
