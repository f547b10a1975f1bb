//! The brokers, the topics and the leaders of their partitions.

use crate::config::address::Address;
use crate::error::{ClientError, Result, Subject, check};
use base::{SortedMap, Uuid};
use serde::Serialize;
use wire::ErrorCode;
use wire::messages::MetadataResponse;
use wire::messages::metadata_response::MetadataResponseTopic;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct TopicPartition {
    pub topic: String,
    pub partition: i32,
}

#[derive(Clone, Debug)]
pub struct Broker {
    pub id: i32,
    pub address: Address,
    pub rack: Option<String>,
}

#[derive(Clone, Debug)]
pub struct Metadata {
    pub cluster_id: Option<String>,
    /// The running brokers, sorted by id.
    pub brokers: Vec<Broker>,
    pub topics: SortedMap<String, Result<TopicMetadata>>,
}

#[derive(Clone, Debug)]
pub struct TopicMetadata {
    pub name: String,
    /// Zero if the broker is too old for topic ids.
    pub id: Uuid,
    pub is_internal: bool,
    /// Sorted by index.
    pub partitions: Vec<PartitionMetadata>,
}

#[derive(Clone, Debug, Serialize)]
pub struct PartitionMetadata {
    pub partition: i32,
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub in_sync_replicas: Vec<i32>,
    pub offline_replicas: Vec<i32>,
}

impl TopicPartition {
    pub fn new(topic: &str, partition: i32) -> TopicPartition {
        TopicPartition { topic: topic.to_owned(), partition }
    }

    pub fn subject(&self) -> Subject<'_> {
        Subject::Partition(&self.topic, self.partition)
    }
}

impl PartitionMetadata {
    pub fn is_under_replicated(&self) -> bool {
        self.in_sync_replicas.len() < self.replicas.len()
    }
}

impl Metadata {
    pub fn read(response: MetadataResponse) -> Metadata {
        let brokers = response.brokers.iter().map(|broker| Broker {
            id: broker.node_id,
            address: Address::advertised(&broker.host, broker.port),
            rack: broker.rack.as_deref().map(str::to_owned),
        });
        let mut brokers: Vec<Broker> = brokers.collect();
        brokers.sort_unstable_by_key(|broker| broker.id);
        let topics = response.topics.into_iter().filter_map(|topic| {
            let name = topic.name.clone()?;
            Some((name.to_string(), TopicMetadata::read(&name, topic)))
        });
        Metadata { cluster_id: response.cluster_id.as_deref().map(str::to_owned), brokers, topics: topics.collect() }
    }

    pub fn topic(&self, name: &str) -> Result<&TopicMetadata> {
        let found = self.topics.get(name).ok_or_else(|| ClientError::unanswered(Subject::Topic(name)))?;
        found.as_ref().map_err(ClientError::clone)
    }
}

impl TopicMetadata {
    fn read(name: &str, topic: MetadataResponseTopic) -> Result<TopicMetadata> {
        check(topic.error_code, None, Subject::Topic(name))?;
        let partitions = topic.partitions.into_iter().map(|found| PartitionMetadata {
            partition: found.partition_index,
            leader: Some(found.leader_id).filter(|id| *id >= 0),
            leader_epoch: found.leader_epoch,
            replicas: found.replica_nodes,
            in_sync_replicas: found.isr_nodes,
            offline_replicas: found.offline_replicas,
        });
        let mut partitions: Vec<PartitionMetadata> = partitions.collect();
        partitions.sort_unstable_by_key(|found| found.partition);
        // Brokers do not mark this topic, but no remote record can be read without it.
        let is_internal = topic.is_internal || name == tier_manager::TIER_TOPIC;
        Ok(TopicMetadata { name: name.to_owned(), id: topic.topic_id, is_internal, partitions })
    }

    /// The error is retriable if the partition exists and has no leader.
    pub fn leader(&self, partition: i32) -> Result<i32> {
        let error = |code| ClientError::of_code(code, None, Subject::Partition(&self.name, partition));
        match self.partitions.binary_search_by_key(&partition, |found| found.partition) {
            Ok(index) => self.partitions[index].leader.ok_or_else(|| error(ErrorCode::LeaderNotAvailable)),
            Err(_) => Err(error(ErrorCode::UnknownTopicOrPartition).retriable(false)),
        }
    }

    /// The partitions with these indexes, sorted and each once. No index stands for all. Fails if one does not exist.
    pub fn chosen_partitions(&self, indexes: &[i32]) -> Result<Vec<TopicPartition>> {
        if let Some(missing) =
            indexes.iter().filter_map(|index| self.leader(*index).err()).find(|it| !it.is_retriable())
        {
            return Err(missing);
        }
        let mut partitions = self.topic_partitions();
        partitions.retain(|it| indexes.is_empty() || indexes.contains(&it.partition));
        Ok(partitions)
    }

    pub fn topic_partitions(&self) -> Vec<TopicPartition> {
        self.partitions.iter().map(|found| TopicPartition::new(&self.name, found.partition)).collect()
    }
}
