//! The topics that all members subscribe to.

use base::{SortedMap, Uuid};
use harness::Result;
use harness::topics::{TOPIC_PARTITIONS_MAX, prepare_topic, topic_id};
use std::net::SocketAddr;
use wire::KafkaString;

/// The id of a topic, and the index of one of its partitions.
pub(super) type Partition = (Uuid, i32);

#[derive(Debug, Default)]
pub struct SubscribedTopics {
    names: Vec<KafkaString>,
    partition_counts: SortedMap<Uuid, i32>,
    partitions: usize,
}

impl SubscribedTopics {
    /// Creates topics that have so many partitions together, and waits until all have a leader.
    pub fn create(broker: SocketAddr, partitions: usize) -> Result<SubscribedTopics> {
        let mut topics = SubscribedTopics::default();
        while topics.partitions < partitions {
            let name = KafkaString::from(format!("subscribed-{}", topics.names.len()));
            let count = TOPIC_PARTITIONS_MAX.min(partitions - topics.partitions) as i32;
            prepare_topic(broker, &name, count, &[])?;
            let id = topic_id(broker, &name)?;
            topics.add(name, id, count);
        }
        Ok(topics)
    }

    pub(super) fn add(&mut self, name: KafkaString, id: Uuid, partitions: i32) {
        self.names.push(name);
        self.partition_counts.insert(id, partitions);
        self.partitions += partitions as usize;
    }

    pub(super) fn names(&self) -> &[KafkaString] {
        &self.names
    }

    pub(super) fn partitions(&self) -> usize {
        self.partitions
    }

    pub(super) fn contains(&self, partition: Partition) -> bool {
        self.partition_counts.get(&partition.0).is_some_and(|count| (0..*count).contains(&partition.1))
    }
}

/// Turns the partitions of several topics into one sorted list.
pub(super) fn flatten<'a>(topics: impl Iterator<Item = (Uuid, &'a Vec<i32>)>) -> Vec<Partition> {
    let mut all: Vec<_> = topics.flat_map(|(id, indexes)| indexes.iter().map(move |index| (id, *index))).collect();
    all.sort_unstable();
    all
}

/// The reverse of `flatten`.
pub(super) fn by_topic(sorted: &[Partition]) -> impl Iterator<Item = (Uuid, impl Iterator<Item = i32>)> {
    sorted.chunk_by(|a, b| a.0 == b.0).map(|topic| (topic[0].0, topic.iter().map(|partition| partition.1)))
}
