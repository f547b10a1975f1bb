//! Kafka's requests for the steps of a move.

use super::mover::MoveStep;
use super::throttles::ThrottleEdit;
use base::SortedMap;
use wire::KafkaString;
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::elect_leaders_request::TopicPartitions;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{AlterPartitionReassignmentsRequest, ElectLeadersRequest, IncrementalAlterConfigsRequest};

/// A controller refuses a request that makes more than 10,000 records. The next step repeats what is left out.
const PARTITIONS_PER_REQUEST: usize = 2_000;

pub fn reassignment_request(step: &MoveStep) -> Option<AlterPartitionReassignmentsRequest> {
    let mut topics: SortedMap<KafkaString, Vec<ReassignablePartition>> = SortedMap::new();
    for (name, target) in step.reassign.iter().take(PARTITIONS_PER_REQUEST) {
        let partition =
            ReassignablePartition { partition_index: name.index, replicas: target.clone(), ..Default::default() };
        topics.entry(name.topic.clone()).or_default().push(partition);
    }
    let topics =
        topics.into_iter().map(|(name, partitions)| ReassignableTopic { name, partitions, ..Default::default() });
    (!step.reassign.is_empty())
        .then(|| AlterPartitionReassignmentsRequest { topics: topics.collect(), ..Default::default() })
}

/// Asks for the preferred leaders.
pub fn election_request(step: &MoveStep) -> Option<ElectLeadersRequest> {
    let mut topics: SortedMap<KafkaString, Vec<i32>> = SortedMap::new();
    for name in step.elect.iter().take(PARTITIONS_PER_REQUEST) {
        topics.entry(name.topic.clone()).or_default().push(name.index);
    }
    let topics =
        topics.into_iter().map(|(topic, partitions)| TopicPartitions { topic, partitions, ..Default::default() });
    (!step.elect.is_empty())
        .then(|| ElectLeadersRequest { topic_partitions: Some(topics.collect()), ..Default::default() })
}

/// The edits of one holder have to be neighbours.
pub fn throttle_request(edits: &[ThrottleEdit]) -> IncrementalAlterConfigsRequest {
    let config = |edit: &ThrottleEdit| AlterableConfig {
        name: edit.holder.settings()[edit.side].into(),
        config_operation: edit.operation as i8,
        value: edit.value.as_deref().map(KafkaString::from),
        ..Default::default()
    };
    let resources = edits.chunk_by(|one, next| one.holder == next.holder).map(|edits| {
        let (resource_type, resource_name) = edits[0].holder.resource();
        AlterConfigsResource {
            resource_type,
            resource_name,
            configs: edits.iter().map(config).collect(),
            ..Default::default()
        }
    });
    IncrementalAlterConfigsRequest { resources: resources.collect(), ..Default::default() }
}
