//! Requests that several probes send.

use crate::node::drive_name;
use base::{NodeId, WallMillis};
use batch::BatchBuilder;
use wire::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{AlterReplicaLogDirsRequest, CreateTopicsRequest, FetchRequest, MetadataRequest};
use workloads::VersionedRequest;
use workloads::requests::{ACKS_ALL, produce_to};

pub const FETCH_VERSION: i16 = 12;
pub const CREATION_VERSION: i16 = 7;

/// Appends one record with acks=all.
pub fn append(topic: &str, partition: i32, value: &[u8], timestamp: WallMillis) -> VersionedRequest {
    produce_to(topic, partition, ACKS_ALL, BatchBuilder::new().append(timestamp, None, Some(value), &[]).build().into())
}

/// Asks the first partition for the one batch at an offset.
pub fn fetch_body(topic: &str, fetch_offset: i64) -> FetchRequest {
    let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes: 1, ..Default::default() }];
    let topics = vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
    FetchRequest { topics, ..Default::default() }
}

pub fn fetch(topic: &str, offset: i64) -> VersionedRequest {
    VersionedRequest::new(FETCH_VERSION, fetch_body(topic, offset))
}

pub fn metadata(topics: &[&str]) -> VersionedRequest {
    let topics = topics.iter().map(|name| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() });
    VersionedRequest::new(12, MetadataRequest { topics: Some(topics.collect()), ..Default::default() })
}

/// Moves the replica of the broker that gets the request.
pub fn move_to_drive(topic: &str, partition: i32, drive: usize) -> VersionedRequest {
    let topics =
        vec![AlterReplicaLogDirTopic { name: topic.into(), partitions: vec![partition], ..Default::default() }];
    let dirs = vec![AlterReplicaLogDir { path: drive_name(drive).as_str().into(), topics, ..Default::default() }];
    VersionedRequest::new(2, AlterReplicaLogDirsRequest { dirs, ..Default::default() })
}

/// With `only_on`, each partition has one replica. Otherwise it has the default number.
pub fn creation_body(name: &str, partitions: i32, only_on: Option<NodeId>) -> CreateTopicsRequest {
    let mut topic =
        CreatableTopic { name: name.into(), num_partitions: partitions, replication_factor: -1, ..Default::default() };
    if let Some(node) = only_on {
        let assignment = |partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: vec![node.0],
            ..Default::default()
        };
        topic.num_partitions = -1;
        topic.assignments = (0..partitions).map(assignment).collect();
    }
    CreateTopicsRequest { topics: vec![topic], ..Default::default() }
}

pub fn creation(name: &str, partitions: i32, only_on: Option<NodeId>) -> VersionedRequest {
    VersionedRequest::new(CREATION_VERSION, creation_body(name, partitions, only_on))
}
