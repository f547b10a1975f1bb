//! The metadata of the simulated node.

use base::{NodeId, PartitionId, SortedMap, SortedSet, TopicId, Uuid};
use pollux_coordinators::{TopicLookup, TopicSnapshot};
use std::sync::Arc;
use wire::KafkaString;

#[derive(Clone, Debug, Default)]
pub struct FakeTopics {
    /// The id and the number of partitions of each topic.
    pub named: SortedMap<KafkaString, (TopicId, u32)>,
    pub other_leaders: SortedMap<PartitionId, NodeId>,
    /// By group and name.
    pub group_settings: SortedMap<(&'static str, &'static str), &'static str>,
    pub disabled_features: SortedSet<&'static str>,
    revision: i64,
}

impl FakeTopics {
    /// Creates a topic, or changes its number of partitions.
    pub fn set(&mut self, name: &str, partitions: u32) -> TopicId {
        self.revision += 1;
        let id = self.id(name).unwrap_or(TopicId(Uuid(2000 + self.revision as u128)));
        self.named.insert(name.into(), (id, partitions));
        id
    }

    pub fn delete(&mut self, name: &str) {
        self.revision += 1;
        self.named.remove(name);
    }
}

impl TopicLookup for FakeTopics {
    fn id(&self, name: &str) -> Option<TopicId> {
        self.topic(name).map(|(id, _)| id)
    }
    fn name(&self, id: TopicId) -> Option<KafkaString> {
        self.named.iter().find(|(_, (known, _))| *known == id).map(|(name, _)| name.clone())
    }
    fn partitions(&self, name: &str) -> Option<u32> {
        self.topic(name).map(|(_, count)| count)
    }
    fn other_leader(&self, partition: PartitionId) -> Option<NodeId> {
        self.other_leaders.get(&partition).copied()
    }
    fn revision(&self) -> i64 {
        self.revision
    }
    fn hash(&self, name: &str) -> Option<i64> {
        self.topic(name).map(|(id, count)| assignors::topic_hash(id, name, (0..count).map(|_| Vec::new())))
    }
    fn snapshot(&self) -> Arc<dyn TopicSnapshot> {
        Arc::new(self.clone())
    }
    fn group_setting(&self, group: &str, name: &str) -> Option<String> {
        self.group_settings.get(&(group, name)).map(|value| (*value).to_owned())
    }
    fn feature_level(&self, feature: &str) -> i16 {
        (!self.disabled_features.contains(feature)).into()
    }
}

impl TopicSnapshot for FakeTopics {
    fn names(&self) -> Box<dyn Iterator<Item = &KafkaString> + '_> {
        Box::new(self.named.keys())
    }
    fn topic(&self, name: &str) -> Option<(TopicId, u32)> {
        self.named.get(name).copied()
    }
}
