//! The producers that the leader of a partition remembers.

use client::{Cluster, LedPartitions, PerPartition, TopicPartition, ask_leaders, check};
use serde::Serialize;
use wire::messages::describe_producers_request::TopicRequest;
use wire::messages::describe_producers_response::ProducerState;
use wire::messages::{DescribeProducersRequest, DescribeProducersResponse};

/// A partition may have thousands of producers, so a request names only this many partitions.
const PARTITIONS_PER_REQUEST_MAX: usize = 500;

/// An idempotent or transactional producer in one partition.
#[derive(Clone, Debug, Serialize)]
pub struct PartitionProducer {
    #[serde(flatten)]
    pub partition: TopicPartition,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub last_sequence: Option<i32>,
    /// Of its last batch, in milliseconds since 1970. The producer has usually chosen it.
    pub last_timestamp: Option<i64>,
    /// Of its last transaction marker.
    pub coordinator_epoch: Option<i32>,
    /// The first offset of its open transaction.
    pub start_offset: Option<i64>,
}

/// The producers of each partition, sorted by id. It needs the right to read the topics.
pub fn describe_producers(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
) -> PerPartition<Vec<PartitionProducer>> {
    let request = |led: &LedPartitions<'_>| {
        let topics = led.iter().map(|(name, indexes)| TopicRequest {
            name: (*name).into(),
            partition_indexes: indexes.clone(),
            ..Default::default()
        });
        DescribeProducersRequest { topics: topics.collect(), ..Default::default() }
    };
    partitions
        .chunks(PARTITIONS_PER_REQUEST_MAX)
        .flat_map(|part| ask_leaders(cluster, part, 0, &request, read))
        .collect()
}

fn read(response: DescribeProducersResponse) -> PerPartition<Vec<PartitionProducer>> {
    let mut results = PerPartition::new();
    for topic in &response.topics {
        for found in &topic.partitions {
            let partition = TopicPartition::new(&topic.name, found.partition_index);
            let mut producers: Vec<_> = found.active_producers.iter().map(|it| producer(&partition, it)).collect();
            producers.sort_unstable_by_key(|it| it.producer_id);
            let checked = check(found.error_code, found.error_message.as_deref(), partition.subject());
            results.insert(partition, checked.map(|()| producers));
        }
    }
    results
}

fn producer(partition: &TopicPartition, state: &ProducerState) -> PartitionProducer {
    PartitionProducer {
        partition: partition.clone(),
        producer_id: state.producer_id,
        // Only this response has 32 bits for an epoch.
        producer_epoch: state.producer_epoch as i16,
        last_sequence: Some(state.last_sequence).filter(|it| *it >= 0),
        last_timestamp: Some(state.last_timestamp).filter(|it| *it >= 0),
        coordinator_epoch: Some(state.coordinator_epoch).filter(|it| *it >= 0),
        start_offset: Some(state.current_txn_start_offset).filter(|it| *it >= 0),
    }
}
