//! The metadata that the coordinators see.

use base::{NodeId, PartitionId, SortedMap, TopicId, Uuid};
use coordinators::{TopicLookup, TopicSnapshot};
use std::sync::Arc;
use wire::KafkaString;
use wire::messages::create_topics_request::CreatableTopic;

pub const ORDERS: TopicId = TopicId(Uuid(1001));
/// Larger internal topics are not created. Their tasks would take more memory than an input may use.
const CREATED_PARTITIONS_MAX: i32 = 64;

/// Each topic with its id and its number of partitions.
#[derive(Clone)]
pub struct SomeTopics(SortedMap<KafkaString, (TopicId, u32)>);

impl SomeTopics {
    pub fn new(group_topic: TopicId) -> SomeTopics {
        SomeTopics([("orders".into(), (ORDERS, 3)), (base::GROUP_TOPIC.into(), (group_topic, 1))].into())
    }

    pub fn create(&mut self, topic: CreatableTopic) {
        let id = TopicId(Uuid(ORDERS.0.0 + self.0.len() as u128));
        if (1..=CREATED_PARTITIONS_MAX).contains(&topic.num_partitions) {
            self.0.entry(topic.name).or_insert((id, topic.num_partitions as u32));
        }
    }
}

impl TopicSnapshot for SomeTopics {
    fn names(&self) -> Box<dyn Iterator<Item = &KafkaString> + '_> {
        Box::new(self.0.keys())
    }

    fn topic(&self, name: &str) -> Option<(TopicId, u32)> {
        self.0.get(name).copied()
    }
}

impl TopicLookup for SomeTopics {
    fn id(&self, name: &str) -> Option<TopicId> {
        self.topic(name).map(|(id, _)| id)
    }

    fn name(&self, id: TopicId) -> Option<KafkaString> {
        self.names().find(|name| self.id(name) == Some(id)).cloned()
    }

    fn partitions(&self, name: &str) -> Option<u32> {
        self.topic(name).map(|(_, partitions)| partitions)
    }

    fn other_leader(&self, _: PartitionId) -> Option<NodeId> {
        None
    }

    fn revision(&self) -> i64 {
        self.0.len() as i64
    }

    /// A topic never changes, so its id will do.
    fn hash(&self, name: &str) -> Option<i64> {
        self.id(name).map(|TopicId(id)| id.0 as i64)
    }

    fn snapshot(&self) -> Arc<dyn TopicSnapshot> {
        Arc::new(self.clone())
    }

    /// Without delays, a few requests suffice for an assignment.
    fn group_setting(&self, _: &str, name: &str) -> Option<String> {
        match name {
            "consumer.assignment.interval.ms"
            | "share.assignment.interval.ms"
            | "streams.assignment.interval.ms"
            | "streams.initial.rebalance.delay.ms" => Some("0".to_owned()),
            "streams.num.standby.replicas" => Some("1".to_owned()),
            _ => None,
        }
    }

    fn feature_level(&self, _: &str) -> i16 {
        1
    }
}
