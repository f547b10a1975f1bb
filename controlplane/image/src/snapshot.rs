//! The records of a snapshot. Replaying them makes the same image again.

use crate::image::MetadataImage;
use crate::record::{MetadataRecord, MetadataVersion};
use wire::messages::client_quota_record::{ClientQuotaRecord, EntityData};
use wire::messages::{ConfigRecord, FeatureLevelRecord, ProducerIdsRecord};

/// All records of an image, in the order of Kafka's snapshots. Features come first, because they decide the versions of
/// the other records. The records are made one by one, so that the caller can do other work meanwhile.
pub fn snapshot_records(image: &MetadataImage) -> impl Iterator<Item = MetadataRecord> + '_ {
    let level = image.features.metadata_version.unwrap_or(MetadataVersion::MINIMUM);
    let elr = image.features.has_eligible_leader_replicas();
    let cluster = &image.cluster;
    let brokers = cluster.brokers.values().map(move |broker| broker.to_record(level));
    let controllers = cluster.controllers.values().map(|controller| MetadataRecord::v0(controller.as_ref().clone()));
    let topics = image.topics.iter().flat_map(move |topic| {
        let partitions = topic.partitions.iter();
        let partitions = partitions.map(move |(index, p)| p.to_record(topic.id, *index, level, elr));
        std::iter::once(topic.to_record()).chain(partitions)
    });
    (feature_records(image).chain(brokers).chain(controllers).chain(topics))
        .chain(config_records(image))
        .chain(quota_records(image))
        .chain(image.next_producer_id.map(|next_producer_id| {
            MetadataRecord::v0(ProducerIdsRecord { broker_id: -1, next_producer_id, ..Default::default() })
        }))
        .chain(image.acls.values().map(|acl| MetadataRecord::v0(acl.as_ref().clone())))
        .chain(image.scram.values().map(|credential| MetadataRecord::v0(credential.as_ref().clone())))
        .chain(image.tokens.values().map(|token| MetadataRecord::v0(token.as_ref().clone())))
}

fn feature_records(image: &MetadataImage) -> impl Iterator<Item = MetadataRecord> + '_ {
    let record = |(name, feature_level)| FeatureLevelRecord { name, feature_level, ..Default::default() };
    image.features.all_levels().map(record).map(MetadataRecord::v0)
}

fn config_records(image: &MetadataImage) -> impl Iterator<Item = MetadataRecord> + '_ {
    image.configs.iter().flat_map(|(resource, overrides)| {
        overrides.iter().map(|(name, value)| {
            MetadataRecord::v0(ConfigRecord {
                resource_type: resource.resource_type,
                resource_name: resource.name.clone(),
                name: name.as_str().into(),
                value: Some(value.as_str().into()),
                unknown_tags: Default::default(),
            })
        })
    })
}

fn quota_records(image: &MetadataImage) -> impl Iterator<Item = MetadataRecord> + '_ {
    image.quotas.iter().flat_map(|(entity, quotas)| {
        let part = |(entity_type, entity_name): &(_, _)| EntityData {
            entity_type: Clone::clone(entity_type),
            entity_name: Clone::clone(entity_name),
            unknown_tags: Default::default(),
        };
        let entity: Vec<EntityData> = entity.iter().map(part).collect();
        quotas.iter().map(move |(key, value)| {
            let (entity, key) = (entity.clone(), key.clone());
            MetadataRecord::v0(ClientQuotaRecord { entity, key, value: *value, ..Default::default() })
        })
    })
}
