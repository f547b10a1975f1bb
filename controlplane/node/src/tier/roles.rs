//! Tells the manager what the image says about this node's replicas, and about `__remote_log_metadata`.

use base::{NodeId, Now, PartitionId, PartitionIndex, SortedMap};
use image::{MetadataImage, Overrides, Publication, Resource, TopicImage, resource_type};
use settings::{BrokerSettings, TierSettings, TopicSettings};
use std::sync::Arc;
use tier_link::TIER_TOPIC;
use tier_manager::{ReplicaRole, TierManager, TopicPolicy};

pub(super) struct RoleFeed {
    node: NodeId,
    /// Before the data plane gets its first image, the node may still replay outdated ones.
    has_begun: bool,
}

impl RoleFeed {
    pub fn new(node: NodeId) -> RoleFeed {
        RoleFeed { node, has_begun: false }
    }

    /// Only the first call does anything.
    pub fn begin(&mut self, image: &MetadataImage, settings: &BrokerSettings, manager: &mut TierManager, now: Now) {
        if !std::mem::replace(&mut self.has_begun, true) {
            let mut update = RoleUpdate { node: self.node, image, settings, manager, now, policies: SortedMap::new() };
            update.metadata_topic();
            update.all_topics();
        }
    }

    pub fn on_publication(
        &self,
        Publication { before, image, delta }: &Publication,
        settings: &BrokerSettings,
        manager: &mut TierManager,
        now: Now,
    ) {
        delta.removed_topics.iter().for_each(|removed| manager.on_topic_deleted(removed.topic.id, now));
        if !self.has_begun {
            return;
        }
        let mut update = RoleUpdate { node: self.node, image, settings, manager, now, policies: SortedMap::new() };
        let id = image.topics.id(TIER_TOPIC);
        if id != before.topics.id(TIER_TOPIC) || id.is_some_and(|id| delta.partitions.contains_key(&id)) {
            update.metadata_topic();
        }
        if delta.changes_settings_of(self.node) {
            return update.all_topics();
        }
        let reconfigured = delta.configs.iter().filter(|resource| resource.resource_type == resource_type::TOPIC);
        reconfigured.filter_map(|resource| image.topics.named(&resource.name)).for_each(|topic| update.topic(topic));
        for (id, changed) in &delta.partitions {
            let Some(topic) = image.topics.get(*id) else { continue };
            if before.topics.get(*id).is_some_and(|old| old.partitions.len() == topic.partitions.len()) {
                update.partitions(topic, &mut changed.keys());
            } else {
                update.topic(topic);
            }
        }
    }
}

/// The work for one image.
struct RoleUpdate<'a> {
    node: NodeId,
    image: &'a MetadataImage,
    settings: &'a BrokerSettings,
    manager: &'a mut TierManager,
    now: Now,
    /// Most topics have the same settings as others, and resolving them takes long.
    policies: SortedMap<&'a Overrides, Arc<TopicPolicy>>,
}

impl RoleUpdate<'_> {
    /// As in Kafka, the topic is unusable with another number of partitions. Records would lie in the wrong ones.
    fn metadata_topic(&mut self) {
        let expected = TierSettings::of(self.settings).metadata_topic.partitions as usize;
        let mut topic = self.image.topics.named(TIER_TOPIC);
        if let Some(other) = topic.take_if(|topic| topic.partitions.len() != expected) {
            tracing::error!(
                partitions = other.partitions.len(),
                expected,
                "tiered storage stands still, because __remote_log_metadata has another number of partitions than \
                 rlmm.config.remote.log.metadata.topic.num.partitions says; give all brokers the topic's number"
            );
        }
        let is_led = |index| topic.and_then(|topic| topic.partition(index)?.leader) == Some(self.node);
        self.manager.set_metadata_topic(topic.map(|topic| topic.id), &is_led, self.now);
    }

    fn all_topics(&mut self) {
        self.manager.set_settings(TierSettings::of(self.settings));
        self.image.topics.iter().for_each(|topic| self.topic(topic));
    }

    fn topic(&mut self, topic: &TopicImage) {
        self.partitions(topic, &mut topic.partitions.keys());
    }

    fn partitions(&mut self, topic: &TopicImage, indexes: &mut dyn Iterator<Item = &PartitionIndex>) {
        // Nobody could find its remote segments.
        if topic.name == TIER_TOPIC {
            return;
        }
        let overrides =
            self.image.overrides(&Resource::topic(topic.name.clone())).unwrap_or(const { &Overrides::new() });
        let resolve = || {
            let settings = TopicSettings::resolve(overrides, self.settings);
            if settings.remote_storage_enable && settings.cleanup_policy.compact {
                tracing::error!(
                    topic = topic.name.as_str(),
                    "tiered topics inherit log.cleanup.policy=compact, so their segments are neither copied nor \
                     deleted; give each of them cleanup.policy=delete"
                );
            }
            Arc::new(TopicPolicy::of(&settings))
        };
        let policy = self.policies.entry(overrides).or_insert_with(resolve);
        let topic_name: Arc<str> = topic.name.as_str().into();
        for &index in indexes {
            let partition = PartitionId { topic: topic.id, index };
            let Some(registration) = topic.partition(index).filter(|it| it.replicas.contains(&self.node)) else {
                self.manager.remove_replica(partition);
                continue;
            };
            let role = ReplicaRole {
                topic_name: topic_name.clone(),
                partition_count: topic.partitions.len() as u32,
                is_leader: registration.leader == Some(self.node),
                leader_epoch: registration.leader_epoch,
                policy: policy.clone(),
            };
            self.manager.set_replica(partition, role, self.now);
        }
    }
}

/// Why this broker must not serve, if it lacks tiered storage and one of its replicas needs it.
pub(crate) fn missing_tiering(node: NodeId, image: &MetadataImage, settings: &BrokerSettings) -> Option<String> {
    if settings.typed().remote_log_storage_system_enable {
        return None;
    }
    let topic = image.configs.iter().find_map(|(resource, overrides)| {
        let is_tiered = settings::topic_override(overrides, "remote.storage.enable")?.as_boolean()?;
        let topic = image.topics.named(&resource.name).filter(|_| resource.resource_type == resource_type::TOPIC)?;
        (is_tiered && topic.partitions.values().any(|partition| partition.replicas.contains(&node))).then_some(topic)
    })?;
    Some(format!(
        "the topic {} has remote.storage.enable=true, but tiered storage is off on this broker. Start it with \
         remote.log.storage.system.enable=true and its tier.store. To switch tiered storage off, first delete such \
         topics, or set their remote.storage.enable=false and remote.log.delete.on.disable=true",
        topic.name.as_str()
    ))
}
