//! The cluster as one event of the controller reads it. Handlers of requests get it, and return records.

use crate::effective_settings::{allows_unclean_election, min_isr};
use crate::error::{ApiError, ApiResult};
use crate::index::MetadataIndex;
use crate::operator_rules::OperatorRules;
use crate::options::ControllerOptions;
use crate::partition_change::{ChangeContext, Election, Fitness, PartitionTarget, partition_change};
use crate::state_history::StateHistory;
use base::health::{IllNode, Illness};
use base::{BrokerEpoch, NodeId, PartitionId, TopicId, Uuid};
use image::{BrokerRegistration, MetadataImage, MetadataRecord, MetadataVersion, PartitionRegistration, Resource};
use settings::{BrokerSettings, SettingTexts};
use wire::ErrorCode;

#[derive(Clone, Copy)]
pub(crate) struct ClusterState<'a> {
    pub options: &'a ControllerOptions,
    /// The metadata at the end of the log, uncommitted records included.
    pub image: &'a MetadataImage,
    pub index: &'a MetadataIndex,
    /// This node's settings with the dynamic settings applied.
    pub settings: &'a BrokerSettings,
    pub rules: &'a OperatorRules,
    /// The offset of the next record in the log.
    pub next_offset: i64,
    pub ill_nodes: &'a [IllNode],
    /// These brokers are leaving their ISRs in several events. If they could return meanwhile, that might never end.
    pub leaving: &'a [NodeId],
}

impl<'a> ClusterState<'a> {
    pub fn new(
        options: &'a ControllerOptions,
        history: &'a StateHistory,
        ill_nodes: &'a [IllNode],
        leaving: &'a [NodeId],
    ) -> ClusterState<'a> {
        let metadata = history.latest();
        let next_offset = history.next_offset();
        let (image, index, settings) = (metadata.image(), metadata.index(), metadata.settings());
        ClusterState { options, image, index, settings, rules: metadata.rules(), next_offset, ill_nodes, leaving }
    }

    pub fn level(&self) -> MetadataVersion {
        self.image.features.metadata_version.unwrap_or(MetadataVersion::MINIMUM)
    }

    pub fn elr_enabled(&self) -> bool {
        self.image.features.has_eligible_leader_replicas()
    }

    /// The configuration stored for a resource.
    pub fn stored_config(&self, resource: &Resource) -> SettingTexts {
        self.image.overrides(resource).cloned().unwrap_or_default()
    }

    /// The broker that sent a request. It must be registered under this epoch.
    pub fn requesting_broker(&self, id: i32, epoch: i64) -> ApiResult<&'a BrokerRegistration> {
        let stale = |message: String| Err(ApiError::new(ErrorCode::StaleBrokerEpoch, message));
        match self.image.cluster.broker(NodeId(id)) {
            None => stale(format!("No broker registration found for broker id {id}")),
            Some(broker) if broker.epoch != BrokerEpoch(epoch) => {
                stale(format!("Expected broker epoch {}, but got broker epoch {epoch}", broker.epoch))
            }
            Some(broker) => Ok(broker),
        }
    }

    pub fn is_active_broker(&self, node: NodeId) -> bool {
        self.image.cluster.is_active(node)
    }

    pub fn illness(&self, node: NodeId) -> Option<Illness> {
        self.ill_nodes.iter().find(|ill| ill.node == node).map(|ill| ill.illness)
    }

    pub fn is_in_maintenance(&self, node: NodeId) -> bool {
        self.rules.in_maintenance().contains(&node)
    }

    fn fitness(&self, node: NodeId) -> Fitness {
        match self.illness(node) {
            // The followers of an isolated broker still reach it, so it serves better as a leader.
            Some(illness) if illness != Illness::Isolated => Fitness::Ill,
            _ if self.is_in_maintenance(node) => Fitness::InMaintenance,
            _ => Fitness::Fit,
        }
    }

    pub fn min_isr(&self, topic: TopicId) -> usize {
        min_isr(self.image, self.settings, topic)
    }

    pub fn has_online_directory(&self, partition: &PartitionRegistration, node: NodeId) -> bool {
        let broker = self.image.cluster.broker(node);
        partition.directory(node).is_some_and(|it| broker.is_some_and(|broker| broker.has_online_directory(it)))
    }

    /// The directory of a new replica until its broker reports one.
    pub fn default_directory(&self, node: NodeId) -> Uuid {
        let broker = self.image.cluster.broker(node);
        broker.map_or(image::cluster::DIRECTORY_UNASSIGNED, BrokerRegistration::default_directory)
    }

    /// How the controller elects a leader of this topic when nobody requested the election.
    pub fn automatic_election(&self, topic: TopicId) -> Election {
        if allows_unclean_election(self.image, self.settings, topic) { Election::Unclean } else { Election::Online }
    }

    /// The record that changes a partition as `adjust` sets its target. `None` if nothing changes. Only active brokers
    /// can become leader.
    pub fn change_partition(
        &self,
        id: PartitionId,
        partition: &PartitionRegistration,
        adjust: impl FnOnce(&mut PartitionTarget),
    ) -> Option<MetadataRecord> {
        self.change_partition_among(id, partition, &|node| self.is_active_broker(node), adjust)
    }

    /// As `change_partition`, with another rule about which brokers count as active.
    pub fn change_partition_among(
        &self,
        id: PartitionId,
        partition: &PartitionRegistration,
        is_active: &dyn Fn(NodeId) -> bool,
        adjust: impl FnOnce(&mut PartitionTarget),
    ) -> Option<MetadataRecord> {
        let mut target = PartitionTarget::unchanged(partition);
        adjust(&mut target);
        let context = ChangeContext {
            is_electable: &|node| is_active(node) && self.has_online_directory(partition, node),
            fitness: &|node| self.fitness(node),
            default_directory: &|node| self.default_directory(node),
            level: self.level(),
            min_isr: self.min_isr(id.topic),
            elr_enabled: self.elr_enabled(),
        };
        partition_change(id, partition, &context, target)
    }
}
