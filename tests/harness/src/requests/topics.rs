//! Creates, changes, describes and deletes the topics of a test or a measurement.

use crate::{succeeded, wait};
use base::Uuid;
use client::connection::{CallError, Connection};
use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};
use wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest, DescribeLogDirsRequest,
    IncrementalAlterConfigsRequest, ListOffsetsRequest, MetadataRequest,
};
use wire::{ErrorCode, KafkaString};

/// Kafka refuses to create a topic with 10,000 partitions, so more partitions than this are spread over topics.
pub const TOPIC_PARTITIONS_MAX: usize = 1000;
const CREATE_TOPICS_VERSION: i16 = 7;
/// The newest version that names topics in a plain list.
const DELETE_TOPICS_VERSION: i16 = 5;
pub const LIST_OFFSETS_VERSION: i16 = 7;
const METADATA_VERSION: i16 = 12;
/// The first version with the usable bytes.
const DESCRIBE_LOG_DIRS_VERSION: i16 = 4;
/// The timestamp that asks for the end of a log.
const LATEST: i64 = -1;
/// The timestamp that asks for the start of a log.
pub const EARLIEST: i64 = -2;
/// Kafka's number for a topic in requests about settings.
const TOPIC_RESOURCE: i8 = 2;
const GROUP_RESOURCE: i8 = 32;
const PATIENCE: Duration = Duration::from_secs(30);

/// A request that creates a topic without replicas. `configs` are its settings.
pub fn creation(name: &str, partitions: i32, configs: &[(&str, &str)]) -> CreateTopicsRequest {
    let configs = configs.iter().map(|(name, value)| CreatableTopicConfig {
        name: KafkaString::from(*name),
        value: Some(KafkaString::from(*value)),
        ..Default::default()
    });
    let topic = CreatableTopic {
        name: KafkaString::from(name),
        num_partitions: partitions,
        replication_factor: 1,
        configs: configs.collect(),
        ..Default::default()
    };
    CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() }
}

/// A request that creates several topics without replicas.
pub fn creation_of_all<'a>(names: impl IntoIterator<Item = &'a str>, partitions: i32) -> CreateTopicsRequest {
    let topics = names.into_iter().flat_map(|name| creation(name, partitions, &[]).topics).collect();
    CreateTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() }
}

/// Gives the topic of a `creation` so many replicas.
pub fn replicated(mut request: CreateTopicsRequest, factor: i16) -> CreateTopicsRequest {
    request.topics[0].replication_factor = factor;
    request
}

/// Gives the topic of a `creation` one partition for each list of replicas.
pub fn assigned(mut request: CreateTopicsRequest, replicas: impl IntoIterator<Item = Vec<i32>>) -> CreateTopicsRequest {
    let assignment = |(partition_index, broker_ids)| CreatableReplicaAssignment {
        partition_index,
        broker_ids,
        ..Default::default()
    };
    request.topics[0].assignments = (0..).zip(replicas).map(assignment).collect();
    request.topics[0].num_partitions = -1;
    replicated(request, -1)
}

/// Sends a `creation`, and returns the id of the topic. Does not wait for leaders.
pub fn create(connection: &mut Connection, request: &CreateTopicsRequest) -> crate::Result<Uuid> {
    let created = connection.call(CREATE_TOPICS_VERSION, request)?.topics;
    succeeded("CreateTopics", created.first().map(|topic| topic.error_code))?;
    Ok(created[0].topic_id)
}

/// Creates a topic unless it exists, and waits until its partitions have a leader. `configs` are its settings.
pub fn prepare_topic(
    bootstrap: SocketAddr,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> Result<(), CallError> {
    create_and_wait(bootstrap, &creation(name, partitions, configs), partitions)
}

/// As `prepare_topic`, with these replicas for each partition. The first one has the address `leader`.
pub fn prepare_replicated_topic(
    leader: SocketAddr,
    name: &str,
    partitions: i32,
    replicas: &[i32],
) -> Result<(), CallError> {
    let request = assigned(creation(name, partitions, &[]), (0..partitions).map(|_| replicas.to_vec()));
    create_and_wait(leader, &request, partitions)
}

fn create_and_wait(bootstrap: SocketAddr, request: &CreateTopicsRequest, partitions: i32) -> Result<(), CallError> {
    let mut connection = Connection::open(bootstrap, PATIENCE)?;
    let response = connection.call(CREATE_TOPICS_VERSION, request)?;
    let code = response.topics.first().map_or(-1, |topic| topic.error_code);
    if code != ErrorCode::None.code() && code != ErrorCode::TopicAlreadyExists.code() {
        return Err(CallError::Malformed(format!("CreateTopics answered {}", ErrorCode::name_of(code))));
    }
    wait_for_leaders(&mut connection, &request.topics[0].name, partitions)
}

pub fn topic_id(broker: SocketAddr, name: &str) -> crate::Result<Uuid> {
    let wanted = MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![wanted]), ..Default::default() };
    let found = Connection::open(broker, crate::NODE_PATIENCE)?.call(METADATA_VERSION, &request)?.topics;
    succeeded("Metadata", found.first().map(|topic| topic.error_code))?;
    Ok(found[0].topic_id)
}

/// A request for the end offsets of a topic. Metadata may name a leader before that leader accepts requests, but this
/// request fails until it does.
pub fn end_offsets(name: &str, partitions: i32) -> ListOffsetsRequest {
    offsets_request(name, partitions, LATEST)
}

pub fn offsets_request(name: &str, partitions: i32, timestamp: i64) -> ListOffsetsRequest {
    let one = |index| ListOffsetsPartition { partition_index: index, timestamp, ..Default::default() };
    let partitions = (0..partitions).map(one).collect();
    let topic = ListOffsetsTopic { name: KafkaString::from(name), partitions, ..Default::default() };
    ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() }
}

/// The sum of the start offsets of a topic to the sum of its end offsets. So the start counts the deleted records.
pub fn summed_offsets(broker: SocketAddr, name: &str, partitions: i32) -> crate::Result<Range<i64>> {
    let mut connection = Connection::open(broker, PATIENCE)?;
    let mut sum_at = |timestamp| -> crate::Result<i64> {
        let response = connection.call(LIST_OFFSETS_VERSION, &offsets_request(name, partitions, timestamp))?;
        let answers = response.topics.iter().flat_map(|topic| &topic.partitions);
        answers.map(|answer| succeeded("ListOffsets", Some(answer.error_code)).map(|()| answer.offset)).sum()
    };
    Ok(sum_at(EARLIEST)?..sum_at(LATEST)?)
}

fn wait_for_leaders(connection: &mut Connection, topic: &str, partitions: i32) -> Result<(), CallError> {
    let request = end_offsets(topic, partitions);
    let until = Instant::now() + PATIENCE;
    loop {
        let response = connection.call(LIST_OFFSETS_VERSION, &request)?;
        let led = response.topics.iter().flat_map(|topic| &topic.partitions).filter(|p| p.error_code == 0).count();
        if led as i32 >= partitions {
            return Ok(());
        }
        if Instant::now() > until {
            return Err(CallError::TimedOut);
        }
        std::thread::yield_now();
    }
}

/// Changes a setting of a topic, and waits until the broker knows the new value.
pub fn change_setting(bootstrap: SocketAddr, topic: &str, name: &str, value: &str) -> crate::Result<()> {
    change_setting_of(bootstrap, TOPIC_RESOURCE, topic, name, value)
}

/// The same for a setting of a group.
pub fn change_group_setting(bootstrap: SocketAddr, group: &str, name: &str, value: &str) -> crate::Result<()> {
    change_setting_of(bootstrap, GROUP_RESOURCE, group, name, value)
}

fn change_setting_of(
    bootstrap: SocketAddr,
    resource_type: i8,
    resource: &str,
    name: &str,
    value: &str,
) -> crate::Result<()> {
    let mut connection = Connection::open(bootstrap, PATIENCE)?;
    let resource_name = KafkaString::from(resource);
    let configs = vec![AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() }];
    let changed =
        AlterConfigsResource { resource_type, resource_name: resource_name.clone(), configs, ..Default::default() };
    let response =
        connection.call(1, &IncrementalAlterConfigsRequest { resources: vec![changed], ..Default::default() })?;
    succeeded("IncrementalAlterConfigs", response.responses.first().map(|result| result.error_code))?;
    let configuration_keys = Some(vec![name.into()]);
    let wanted = DescribeConfigsResource { resource_type, resource_name, configuration_keys, ..Default::default() };
    let request = DescribeConfigsRequest { resources: vec![wanted], ..Default::default() };
    wait::until(&format!("the new {name}"), PATIENCE, || {
        let response = connection.call(4, &request)?;
        let mut configs = response.results.iter().flat_map(|result| &result.configs);
        Ok(configs.any(|config| config.value.as_deref() == Some(value)).then_some(()))
    })
}

pub fn delete_topic(bootstrap: SocketAddr, name: &str) -> Result<(), CallError> {
    let mut connection = Connection::open(bootstrap, PATIENCE)?;
    let names = vec![KafkaString::from(name)];
    let request = DeleteTopicsRequest { topic_names: names, timeout_ms: 30_000, ..Default::default() };
    let response = connection.call(DELETE_TOPICS_VERSION, &request)?;
    match response.responses.first().map_or(-1, |topic| topic.error_code) {
        0 => Ok(()),
        code => Err(CallError::Malformed(format!("DeleteTopics answered {}", ErrorCode::name_of(code)))),
    }
}

/// What DescribeLogDirs says about a broker with one log directory.
#[derive(Clone, Copy, Debug)]
pub struct LogDirSpace {
    held_bytes: u64,
    usable_bytes: u64,
}

impl LogDirSpace {
    pub fn describe(broker: SocketAddr) -> crate::Result<LogDirSpace> {
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let response = Connection::open(broker, PATIENCE)?.call(DESCRIBE_LOG_DIRS_VERSION, &request)?;
        let directory = response.results.first().ok_or("DescribeLogDirs answered without a directory")?;
        succeeded("DescribeLogDirs", Some(directory.error_code))?;
        let held: i64 = directory.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.partition_size).sum();
        Ok(LogDirSpace { held_bytes: held.try_into()?, usable_bytes: directory.usable_bytes.try_into()? })
    }

    /// The bytes of the batches of all partitions.
    pub fn held_bytes(self) -> u64 {
        self.held_bytes
    }

    pub fn usable_bytes(self) -> u64 {
        self.usable_bytes
    }
}
