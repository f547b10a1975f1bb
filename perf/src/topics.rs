//! Creates and deletes the topics of a measurement.

use crate::client::{CallError, Connection};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::{CreateTopicsRequest, DeleteTopicsRequest, ListOffsetsRequest};
use wire::{ErrorCode, KafkaString};

const CREATE_TOPICS_VERSION: i16 = 7;
/// The newest version that names topics in a plain list.
const DELETE_TOPICS_VERSION: i16 = 5;
const LIST_OFFSETS_VERSION: i16 = 7;
/// The timestamp that asks for the end of a log.
const LATEST: i64 = -1;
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

/// Creates a topic unless it exists, and waits until its partitions have a leader. `configs` are its settings.
pub fn prepare_topic(
    bootstrap: SocketAddr,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> Result<(), CallError> {
    let mut connection = Connection::open(bootstrap, PATIENCE)?;
    let response = connection.call(CREATE_TOPICS_VERSION, &creation(name, partitions, configs))?;
    let code = response.topics.first().map_or(-1, |topic| topic.error_code);
    if code != ErrorCode::None.code() && code != ErrorCode::TopicAlreadyExists.code() {
        return Err(CallError::Malformed(format!("CreateTopics answered {}", ErrorCode::name_of(code))));
    }
    wait_for_leaders(&mut connection, name, partitions)
}

/// A request for the end offsets of a topic. Metadata may name a leader before that leader accepts requests, but this
/// request fails until it does.
pub fn end_offsets(name: &str, partitions: i32) -> ListOffsetsRequest {
    let one = |index| ListOffsetsPartition { partition_index: index, timestamp: LATEST, ..Default::default() };
    let partitions = (0..partitions).map(one).collect();
    let topic = ListOffsetsTopic { name: KafkaString::from(name), partitions, ..Default::default() };
    ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() }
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
