//! What changed between two images. A delta names what changed. The values are in the two images.

use crate::cow_map::CowMap;
use crate::image::{MetadataImage, QuotaEntity, Resource, ScramUser};
use crate::topics::TopicImage;
use base::{NodeId, PartitionIndex, SortedMap, SortedSet, TopicId, Uuid};
use std::sync::Arc;
use wire::KafkaString;

#[derive(Clone, Debug, PartialEq)]
pub struct RemovedTopic {
    /// The last state of the topic.
    pub topic: Arc<TopicImage>,
    /// The metadata offset of the record that removed the topic.
    pub removed_at: i64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataDelta {
    pub features: bool,
    pub producer_ids: bool,
    pub brokers: SortedSet<NodeId>,
    pub controllers: SortedSet<NodeId>,
    /// New topics, each with the metadata offset of its creation. Topics that were removed again are not included.
    pub created_topics: SortedMap<TopicId, i64>,
    /// New and changed partitions, each with the metadata offset of its last change.
    pub partitions: SortedMap<TopicId, SortedMap<PartitionIndex, i64>>,
    /// Removed topics in the order of their removal, including those that the same delta created.
    pub removed_topics: Vec<RemovedTopic>,
    pub configs: SortedSet<Resource>,
    pub quotas: SortedSet<QuotaEntity>,
    pub acls: SortedSet<Uuid>,
    pub scram: SortedSet<ScramUser>,
    pub tokens: SortedSet<KafkaString>,
}

impl MetadataDelta {
    /// Whether the dynamic settings of this broker may have changed: its own, or the cluster's defaults.
    pub fn changes_settings_of(&self, broker: NodeId) -> bool {
        self.configs.contains(&Resource::broker_default()) || self.configs.contains(&Resource::broker(broker))
    }

    /// Compares two images. Needed after a snapshot was loaded, because there are no single records to follow.
    pub fn between(before: &MetadataImage, after: &MetadataImage) -> MetadataDelta {
        let offset = after.provenance.offset;
        let mut delta = MetadataDelta {
            features: before.features != after.features,
            producer_ids: before.next_producer_id != after.next_producer_id,
            brokers: changed(&before.cluster.brokers, &after.cluster.brokers),
            controllers: changed(&before.cluster.controllers, &after.cluster.controllers),
            configs: changed(&before.configs, &after.configs),
            quotas: changed(&before.quotas, &after.quotas),
            acls: changed(&before.acls, &after.acls),
            scram: changed(&before.scram, &after.scram),
            tokens: changed(&before.tokens, &after.tokens),
            ..MetadataDelta::default()
        };
        if before.topics.is_same(&after.topics) {
            return delta;
        }
        for topic in before.topics.iter().filter(|topic| after.topics.get(topic.id).is_none()) {
            delta.removed_topics.push(RemovedTopic { topic: topic.clone(), removed_at: offset });
        }
        for topic in after.topics.iter() {
            let old = before.topics.get(topic.id);
            if old.is_none() {
                delta.created_topics.insert(topic.id, offset);
            }
            for (index, partition) in &topic.partitions {
                if old.and_then(|old| old.partitions.get(index)) != Some(partition) {
                    delta.partitions.entry(topic.id).or_default().insert(*index, offset);
                }
            }
        }
        delta
    }
}

fn changed<K: Ord + Clone, V: PartialEq>(before: &CowMap<K, V>, after: &CowMap<K, V>) -> SortedSet<K> {
    if before.is_same(after) {
        return SortedSet::new();
    }
    let gone = before.keys().filter(|key| !after.contains(key));
    let new = after.iter().filter(|(key, value)| before.get(key) != Some(value)).map(|(key, _)| key);
    gone.chain(new).cloned().collect()
}
