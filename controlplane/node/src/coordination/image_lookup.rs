//! Answers the coordinators' questions about topics, settings of groups and features from the published image.

use super::topic_hashes::TopicHashes;
use base::{NodeId, PartitionId, TopicId};
use coordinators::{TopicLookup, TopicSnapshot};
use image::{MetadataImage, Resource, TopicsImage, resource_type};
use std::sync::Arc;
use wire::KafkaString;

pub(super) struct ImageLookup<'a> {
    image: &'a MetadataImage,
    hashes: &'a TopicHashes,
    node: NodeId,
}

impl<'a> ImageLookup<'a> {
    pub fn new(image: &'a MetadataImage, hashes: &'a TopicHashes, node: NodeId) -> ImageLookup<'a> {
        ImageLookup { image, hashes, node }
    }
}

impl TopicLookup for ImageLookup<'_> {
    fn id(&self, name: &str) -> Option<TopicId> {
        self.image.topics.id(name)
    }

    fn name(&self, id: TopicId) -> Option<KafkaString> {
        self.image.topics.get(id).map(|topic| topic.name.clone())
    }

    fn partitions(&self, name: &str) -> Option<u32> {
        self.image.topics.named(name).map(|topic| topic.partitions.len() as u32)
    }

    fn other_leader(&self, partition: PartitionId) -> Option<NodeId> {
        self.image.topics.partition(partition)?.leader.filter(|leader| *leader != self.node)
    }

    fn revision(&self) -> i64 {
        self.hashes.revision()
    }

    fn hash(&self, name: &str) -> Option<i64> {
        self.hashes.hash(self.image, name)
    }

    fn snapshot(&self) -> Arc<dyn TopicSnapshot> {
        Arc::new(SharedTopics(self.image.topics.clone()))
    }

    fn group_setting(&self, group: &str, name: &str) -> Option<String> {
        self.image.overrides(&Resource { resource_type: resource_type::GROUP, name: group.into() })?.get(name).cloned()
    }

    fn feature_level(&self, feature: &str) -> i16 {
        self.image.features.level(feature)
    }
}

/// Shares its maps with the image.
struct SharedTopics(TopicsImage);

impl TopicSnapshot for SharedTopics {
    fn names(&self) -> Box<dyn Iterator<Item = &KafkaString> + '_> {
        Box::new(self.0.names().map(|(name, _)| name))
    }

    fn topic(&self, name: &str) -> Option<(TopicId, u32)> {
        self.0.named(name).map(|topic| (topic.id, topic.partitions.len() as u32))
    }
}
