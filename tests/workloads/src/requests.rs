//! The requests that several workloads and their drivers send.

use crate::vocabulary::VersionedRequest;
use base::{NodeId, Random};
use bytes::Bytes;
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::messages::elect_leaders_request::TopicPartitions;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{
    AlterPartitionReassignmentsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    ElectLeadersRequest, FindCoordinatorRequest, IncrementalAlterConfigsRequest, MetadataRequest, ProduceRequest,
};

pub const ACKS_ALL: i16 = -1;
/// No partition of a workload has more replicas.
pub(crate) const REPLICAS_MAX: usize = 3;
pub(crate) const TIMEOUT_MS: i32 = 1000;
const PRODUCE_TIMEOUT_MS: i32 = 3000;
/// Asks for the broker's `default.replication.factor`.
const DEFAULT_REPLICATION: i16 = -1;
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
const GROUP_RESOURCE: i8 = 32;
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;
const PREFERRED_ELECTION: i8 = 0;
pub const UNCLEAN_ELECTION: i8 = 1;

pub fn produce_to(topic: &str, index: i32, acks: i16, batch: Bytes) -> VersionedRequest {
    VersionedRequest::new(11, produce_body(topic, index, acks, batch))
}

pub(crate) fn produce_body(topic: &str, index: i32, acks: i16, batch: Bytes) -> ProduceRequest {
    let partition_data = vec![PartitionProduceData { index, records: Some(batch), ..Default::default() }];
    let topic_data = vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
    ProduceRequest { transactional_id: None, acks, timeout_ms: PRODUCE_TIMEOUT_MS, topic_data, ..Default::default() }
}

pub(crate) fn metadata_of(topics: &[&str]) -> VersionedRequest {
    let topic = |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
    let topics = Some(topics.iter().map(topic).collect());
    VersionedRequest::new(12, MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() })
}

pub(crate) fn find_group_coordinator(group: &str) -> VersionedRequest {
    VersionedRequest::new(3, FindCoordinatorRequest { key: group.into(), key_type: GROUP_KEY, ..Default::default() })
}

pub(crate) fn find_transaction_coordinator(id: &str) -> VersionedRequest {
    VersionedRequest::new(3, FindCoordinatorRequest { key: id.into(), key_type: TRANSACTION_KEY, ..Default::default() })
}

pub fn topic_creation(topic: &str, partitions: i32) -> VersionedRequest {
    topic_creation_with(topic, partitions, &[])
}

pub(crate) fn topic_creation_with(topic: &str, num_partitions: i32, settings: &[(&str, &str)]) -> VersionedRequest {
    let config = |&(name, value): &(&str, &str)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    };
    let topics = vec![CreatableTopic {
        name: topic.into(),
        num_partitions,
        replication_factor: DEFAULT_REPLICATION,
        configs: settings.iter().map(config).collect(),
        ..Default::default()
    }];
    VersionedRequest::new(7, CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() })
}

pub fn topic_deletion(topic: &str) -> VersionedRequest {
    let topic_names = vec![topic.into()];
    VersionedRequest::new(5, DeleteTopicsRequest { topic_names, timeout_ms: TIMEOUT_MS, ..Default::default() })
}

pub fn configure_topic(topic: &str, settings: &[(&str, &str)]) -> VersionedRequest {
    configure(TOPIC_RESOURCE, topic, settings)
}

pub(crate) fn configure_group(group: &str, settings: &[(&str, &str)]) -> VersionedRequest {
    configure(GROUP_RESOURCE, group, settings)
}

pub fn configure_brokers(settings: &[(&str, &str)]) -> VersionedRequest {
    configure(BROKER_RESOURCE, "", settings)
}

fn configure(resource_type: i8, resource: &str, settings: &[(&str, &str)]) -> VersionedRequest {
    let config = |&(name, value): &(&str, &str)| AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    };
    let configs = settings.iter().map(config).collect();
    let resource =
        AlterConfigsResource { resource_type, resource_name: resource.into(), configs, ..Default::default() };
    VersionedRequest::new(1, IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() })
}

pub fn move_leaders(topic: &str, partitions: u32, brokers: &[NodeId], random: &mut Random) -> Vec<VersionedRequest> {
    let mut replicas = vec![brokers.to_vec(); partitions as usize];
    replicas.iter_mut().for_each(|nodes| nodes.rotate_left(random.below(brokers.len() as u64) as usize));
    replicas.iter_mut().for_each(|nodes| nodes.truncate(REPLICAS_MAX));
    move_and_elect(topic, &replicas)
}

pub(crate) fn delete_records_request(topic: &str, partition_index: i32, offset: i64) -> VersionedRequest {
    let partitions = vec![DeleteRecordsPartition { partition_index, offset, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: topic.into(), partitions, ..Default::default() }];
    VersionedRequest::new(2, DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() })
}

/// Gives the partitions of a topic these replicas, and elects their preferred leaders.
pub(crate) fn move_and_elect(topic: &str, replicas: &[Vec<NodeId>]) -> Vec<VersionedRequest> {
    let partition = |(partition_index, nodes): (i32, &Vec<NodeId>)| {
        let replicas = Some(nodes.iter().map(|node| node.0).collect());
        ReassignablePartition { partition_index, replicas, ..Default::default() }
    };
    let partitions = (0..).zip(replicas).map(partition).collect();
    let topics = vec![ReassignableTopic { name: topic.into(), partitions, ..Default::default() }];
    let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
    vec![VersionedRequest::new(0, request), elect(PREFERRED_ELECTION, topic, replicas.len() as i32)]
}

pub fn elect(election_type: i8, topic: &str, partitions: i32) -> VersionedRequest {
    let topic = TopicPartitions { topic: topic.into(), partitions: (0..partitions).collect(), ..Default::default() };
    let topic_partitions = Some(vec![topic]);
    VersionedRequest::new(
        2,
        ElectLeadersRequest { election_type, topic_partitions, timeout_ms: TIMEOUT_MS, ..Default::default() },
    )
}
