//! Applies records of the metadata log to an image, and notes the changes in a delta.

use crate::cluster::BrokerRegistration;
use crate::delta::{MetadataDelta, RemovedTopic};
use crate::image::{FEATURE_KRAFT, MetadataImage, QuotaEntity, Resource};
use crate::record::MetadataVersion;
use crate::topics::{NO_LEADER_CHANGE, NO_RECOVERY_CHANGE, PartitionRegistration};
use base::{BrokerEpoch, ColdSort, NodeId, PartitionId, PartitionIndex, TopicId};
use std::sync::Arc;
use wire::messages::*;
use wire::{KafkaString, MetadataRecordKind};

/// A record contradicts the image, for example because it changes a topic that does not exist. The image is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    #[error("topic {0} is created twice")]
    DuplicateTopic(KafkaString),
    #[error("there is no topic with id {0}")]
    UnknownTopic(TopicId),
    #[error("there is no topic {0}")]
    UnknownTopicName(KafkaString),
    #[error("there is no partition {0}")]
    UnknownPartition(PartitionId),
    #[error("a record of partition {0} is invalid")]
    MalformedPartition(PartitionId),
    #[error("broker {0} is not registered")]
    UnknownBroker(NodeId),
    #[error("a record of broker {broker} names epoch {record}, but it is {current}")]
    BrokerEpoch { broker: NodeId, record: BrokerEpoch, current: BrokerEpoch },
    #[error("a registration change of broker {0} is invalid")]
    MalformedRegistration(NodeId),
    #[error("controller {0} is not registered")]
    UnknownController(NodeId),
    #[error("there is no ACL with id {0}")]
    UnknownAcl(base::Uuid),
    #[error("metadata.version {0} is not between {min} and {max}", min = MIN.0, max = MAX.0)]
    UnsupportedMetadataVersion(i16),
    /// A record of a metadata transaction (KIP-866). `MetadataLoader` handles these, and replays only the records
    /// inside.
    #[error("unexpected {0}")]
    Transaction(&'static str),
}

const MIN: MetadataVersion = MetadataVersion::MINIMUM;
const MAX: MetadataVersion = MetadataVersion::LATEST_TESTING;

/// Applies the record at `offset`.
pub fn replay(
    image: &mut MetadataImage,
    delta: &mut MetadataDelta,
    record: &MetadataRecordKind,
    offset: i64,
) -> Result<(), ReplayError> {
    Replay { image, delta, offset }.record(record)
}

struct Replay<'a> {
    image: &'a mut MetadataImage,
    delta: &'a mut MetadataDelta,
    /// The offset of the record.
    offset: i64,
}

impl Replay<'_> {
    fn record(mut self, record: &MetadataRecordKind) -> Result<(), ReplayError> {
        use MetadataRecordKind as Kind;
        match record {
            Kind::RegisterBroker(r) => self.put_broker(BrokerRegistration::from_record(r)),
            Kind::UnregisterBroker(r) => self.unregister_broker(r)?,
            Kind::BrokerRegistrationChange(r) => self.change_broker(r)?,
            Kind::FenceBroker(r) => self.fence(r.id, r.epoch, true)?,
            Kind::UnfenceBroker(r) => self.fence(r.id, r.epoch, false)?,
            Kind::RegisterController(r) => {
                self.delta.controllers.insert(NodeId(r.controller_id));
                self.image.cluster.controllers.insert(NodeId(r.controller_id), Arc::new(r.clone()));
            }
            Kind::UnregisterController(r) => {
                let id = NodeId(r.controller_id);
                self.image.cluster.controllers.remove(&id).ok_or(ReplayError::UnknownController(id))?;
                self.delta.controllers.insert(id);
            }
            Kind::Topic(r) => self.create_topic(r)?,
            Kind::RemoveTopic(r) => self.remove_topic(r)?,
            Kind::Partition(r) => self.put_partition(r)?,
            Kind::PartitionChange(r) => self.change_partition(r)?,
            Kind::ClearElr(r) => self.clear_elr(r)?,
            Kind::Config(r) => self.configure(r),
            Kind::FeatureLevel(r) => self.finalize(r)?,
            Kind::ProducerIds(r) => {
                self.image.next_producer_id = Some(r.next_producer_id);
                self.delta.producer_ids = true;
            }
            // Kafka 4 ignores the first. The second has no content.
            Kind::ZkMigrationState(_) | Kind::NoOp(_) => {}
            Kind::BeginTransaction(_) | Kind::EndTransaction(_) | Kind::AbortTransaction(_) => {
                return Err(ReplayError::Transaction(record.name()));
            }
            security => self.replay_security(security)?,
        }
        self.image.provenance.offset = self.offset;
        Ok(())
    }

    fn put_broker(&mut self, broker: BrokerRegistration) {
        self.delta.brokers.insert(broker.id);
        self.image.cluster.brokers.insert(broker.id, Arc::new(broker));
    }

    fn registered(&self, id: i32, epoch: i64) -> Result<&BrokerRegistration, ReplayError> {
        let id = NodeId(id);
        let broker = self.image.cluster.broker(id).ok_or(ReplayError::UnknownBroker(id))?;
        if broker.epoch != BrokerEpoch(epoch) {
            return Err(ReplayError::BrokerEpoch { broker: id, record: BrokerEpoch(epoch), current: broker.epoch });
        }
        Ok(broker)
    }

    fn unregister_broker(&mut self, r: &UnregisterBrokerRecord) -> Result<(), ReplayError> {
        let id = self.registered(r.broker_id, r.broker_epoch)?.id;
        self.image.cluster.brokers.remove(&id);
        self.delta.brokers.insert(id);
        Ok(())
    }

    fn change_broker(&mut self, r: &BrokerRegistrationChangeRecord) -> Result<(), ReplayError> {
        let broker = self.registered(r.broker_id, r.broker_epoch)?;
        let next = broker.changed(r).ok_or(ReplayError::MalformedRegistration(broker.id))?;
        if next != *broker {
            self.put_broker(next);
        }
        Ok(())
    }

    fn fence(&mut self, id: i32, epoch: i64, fenced: bool) -> Result<(), ReplayError> {
        self.put_broker(BrokerRegistration { fenced, ..self.registered(id, epoch)?.clone() });
        Ok(())
    }

    fn create_topic(&mut self, r: &TopicRecord) -> Result<(), ReplayError> {
        let (id, name) = (TopicId(r.topic_id), r.name.detached());
        if !self.image.topics.create(id, name.clone()) {
            return Err(ReplayError::DuplicateTopic(name));
        }
        self.delta.created_topics.insert(id, self.offset);
        Ok(())
    }

    fn remove_topic(&mut self, r: &RemoveTopicRecord) -> Result<(), ReplayError> {
        let id = TopicId(r.topic_id);
        let topic = self.image.topics.remove(id).ok_or(ReplayError::UnknownTopic(id))?;
        let resource = Resource::topic(topic.name.clone());
        if self.image.configs.remove(&resource).is_some() {
            self.delta.configs.insert(resource);
        }
        self.delta.created_topics.remove(&id);
        self.delta.partitions.remove(&id);
        self.delta.removed_topics.push(RemovedTopic { topic, removed_at: self.offset });
        Ok(())
    }

    fn put_partition(&mut self, r: &PartitionRecord) -> Result<(), ReplayError> {
        let id = PartitionId { topic: TopicId(r.topic_id), index: PartitionIndex(r.partition_id) };
        let mut partition =
            PartitionRegistration::from_record(r, self.offset).map_err(|_| ReplayError::MalformedPartition(id))?;
        let topic = self.image.topics.get(id.topic).ok_or(ReplayError::UnknownTopic(id.topic))?;
        if let Some(existing) = topic.partition(id.index) {
            partition.created_at = existing.created_at;
        }
        self.set_partition(id, partition);
        Ok(())
    }

    fn change_partition(&mut self, r: &PartitionChangeRecord) -> Result<(), ReplayError> {
        let id = PartitionId { topic: TopicId(r.topic_id), index: PartitionIndex(r.partition_id) };
        let before = self.image.topics.partition(id).ok_or(ReplayError::UnknownPartition(id))?;
        let next = before.changed(r).map_err(|_| ReplayError::MalformedPartition(id))?;
        self.set_partition(id, next);
        Ok(())
    }

    fn set_partition(&mut self, id: PartitionId, partition: PartitionRegistration) {
        self.image.topics.put(id, partition);
        self.delta.partitions.entry(id.topic).or_default().insert(id.index, self.offset);
    }

    /// Empties ELRs by ordinary partition changes, so that the partition epochs rise.
    fn clear_elr(&mut self, r: &ClearElrRecord) -> Result<(), ReplayError> {
        let unknown = || ReplayError::UnknownTopicName(r.topic_name.detached());
        let topics: Vec<_> = match r.topic_name.as_str() {
            "" => self.image.topics.iter().cloned().collect(),
            name => vec![self.image.topics.named(name).ok_or_else(unknown)?.clone()],
        };
        for topic in topics {
            let with_elr =
                |p: &PartitionRegistration| !p.eligible_leader_replicas.is_empty() || !p.last_known_elr.is_empty();
            for (index, _) in topic.partitions.iter().filter(|(_, partition)| with_elr(partition)) {
                let change = PartitionChangeRecord {
                    partition_id: index.0,
                    topic_id: topic.id.0,
                    leader: NO_LEADER_CHANGE,
                    leader_recovery_state: NO_RECOVERY_CHANGE,
                    eligible_leader_replicas: Some(Vec::new()),
                    last_known_elr: Some(Vec::new()),
                    ..Default::default()
                };
                self.change_partition(&change)?;
            }
        }
        Ok(())
    }

    fn configure(&mut self, r: &ConfigRecord) {
        let resource = Resource { resource_type: r.resource_type, name: r.resource_name.detached() };
        let overrides = Arc::make_mut(self.image.configs.get_or_default(resource.clone()));
        match &r.value {
            Some(value) => overrides.insert(r.name.to_string(), value.to_string()),
            None => overrides.remove(r.name.as_str()),
        };
        if overrides.is_empty() {
            self.image.configs.remove(&resource);
        }
        self.delta.configs.insert(resource);
    }

    fn finalize(&mut self, r: &FeatureLevelRecord) -> Result<(), ReplayError> {
        self.delta.features = true;
        if r.name == MetadataVersion::FEATURE {
            let level = MetadataVersion(r.feature_level);
            if !(MIN..=MAX).contains(&level) {
                return Err(ReplayError::UnsupportedMetadataVersion(r.feature_level));
            }
            self.image.features.metadata_version = Some(level);
        } else if r.name == FEATURE_KRAFT {
            // The quorum keeps this level in its control records.
        } else if r.feature_level == 0 {
            self.image.features.levels.remove(r.name.as_str());
        } else {
            self.image.features.levels.insert(r.name.detached(), r.feature_level);
        }
        Ok(())
    }

    fn replay_security(&mut self, record: &MetadataRecordKind) -> Result<(), ReplayError> {
        use MetadataRecordKind as Kind;
        match record {
            Kind::AccessControlEntry(r) => {
                self.delta.acls.insert(r.id);
                self.image.acls.insert(r.id, Arc::new(r.clone()));
            }
            Kind::RemoveAccessControlEntry(r) => {
                self.image.acls.remove(&r.id).ok_or(ReplayError::UnknownAcl(r.id))?;
                self.delta.acls.insert(r.id);
            }
            Kind::UserScramCredential(r) => {
                let user = (r.mechanism, r.name.detached());
                self.delta.scram.insert(user.clone());
                self.image.scram.insert(user, Arc::new(r.clone()));
            }
            Kind::RemoveUserScramCredential(r) => {
                let user = (r.mechanism, r.name.detached());
                self.image.scram.remove(&user);
                self.delta.scram.insert(user);
            }
            Kind::DelegationToken(r) => {
                self.delta.tokens.insert(r.token_id.detached());
                self.image.tokens.insert(r.token_id.detached(), Arc::new(r.clone()));
            }
            Kind::RemoveDelegationToken(r) => {
                self.image.tokens.remove(r.token_id.as_str());
                self.delta.tokens.insert(r.token_id.detached());
            }
            Kind::ClientQuota(r) => self.quota(r),
            other => unreachable!("{} is replayed elsewhere", other.name()),
        }
        Ok(())
    }

    fn quota(&mut self, r: &ClientQuotaRecord) {
        let part = |e: &client_quota_record::EntityData| {
            (e.entity_type.detached(), e.entity_name.as_ref().map(KafkaString::detached))
        };
        let mut entity: QuotaEntity = r.entity.iter().map(part).collect();
        entity.cold_sort();
        let quotas = Arc::make_mut(self.image.quotas.get_or_default(entity.clone()));
        if r.remove {
            quotas.remove(r.key.as_str());
        } else {
            quotas.insert(r.key.detached(), r.value);
        }
        if quotas.is_empty() {
            self.image.quotas.remove(&entity);
        }
        self.delta.quotas.insert(entity);
    }
}
