//! Requests about the topic of the fuzzed node.

use base::{TopicId, Uuid};
use bytes::Bytes;
use wire::messages::*;
use wire::{ApiKey, KafkaString, RequestKind};

pub const FUZZED_TOPIC: TopicId = TopicId(Uuid(77));

/// Golden requests are about topics that this node does not have.
pub fn requests_about_the_topic(api: ApiKey) -> Vec<RequestKind> {
    let name = || KafkaString::from("t");
    match api {
        ApiKey::Produce => [-1, 1, 0].into_iter().map(produce).collect(),
        ApiKey::Fetch => vec![fetch(0, 0, -1), fetch(500, 1, -1), fetch(20, 1 << 20, 0)],
        ApiKey::ShareFetch => share_fetches(),
        ApiKey::ShareAcknowledge => {
            vec![share_acknowledge(1, &[0, 1, 2, 3]), share_acknowledge(1, &[4]), share_acknowledge(-1, &[1])]
        }
        ApiKey::ListOffsets => vec![list_offsets()],
        ApiKey::OffsetForLeaderEpoch => {
            let partition = |partition| offset_for_leader_epoch_request::OffsetForLeaderPartition {
                partition,
                leader_epoch: 1,
                ..Default::default()
            };
            let topic = offset_for_leader_epoch_request::OffsetForLeaderTopic {
                topic: name(),
                partitions: vec![partition(0), partition(1), partition(7)],
                ..Default::default()
            };
            vec![OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() }.into()]
        }
        ApiKey::DeleteRecords => {
            let partition = |partition_index, offset| delete_records_request::DeleteRecordsPartition {
                partition_index,
                offset,
                ..Default::default()
            };
            let topic = delete_records_request::DeleteRecordsTopic {
                name: name(),
                partitions: vec![partition(0, -1), partition(1, 5), partition(0, -7)],
                ..Default::default()
            };
            vec![DeleteRecordsRequest { topics: vec![topic], timeout_ms: 100, ..Default::default() }.into()]
        }
        ApiKey::DescribeProducers => {
            let topic = describe_producers_request::TopicRequest {
                name: name(),
                partition_indexes: vec![0, 1, 5],
                ..Default::default()
            };
            vec![DescribeProducersRequest { topics: vec![topic], ..Default::default() }.into()]
        }
        ApiKey::DescribeLogDirs => vec![DescribeLogDirsRequest { topics: None, ..Default::default() }.into()],
        ApiKey::Metadata => {
            let topic =
                |name: &str| metadata_request::MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
            vec![
                MetadataRequest { topics: Some(vec![topic("t"), topic("absent")]), ..Default::default() }.into(),
                MetadataRequest { topics: None, ..Default::default() }.into(),
            ]
        }
        ApiKey::FindCoordinator => {
            vec![
                FindCoordinatorRequest { key: "g".into(), ..Default::default() }.into(),
                FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..Default::default() }.into(),
            ]
        }
        _ => Vec::new(),
    }
}

fn list_offsets() -> RequestKind {
    let partition = |index, timestamp| list_offsets_request::ListOffsetsPartition {
        partition_index: index,
        timestamp,
        ..Default::default()
    };
    let partitions = vec![partition(0, -1), partition(1, -2), partition(2, 5), partition(9, -3)];
    let topic = list_offsets_request::ListOffsetsTopic { name: "t".into(), partitions, ..Default::default() };
    ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() }.into()
}

fn produce(acks: i16) -> RequestKind {
    use produce_request::{PartitionProduceData, TopicProduceData};
    let partition = |index| PartitionProduceData {
        index,
        records: Some(Bytes::from_static(b"some bytes that are no batch")),
        ..Default::default()
    };
    let topic = |topic_id| TopicProduceData {
        name: KafkaString::from("t"),
        topic_id,
        partition_data: vec![partition(0), partition(1), partition(2), partition(7)],
        ..Default::default()
    };
    let topic_data = vec![topic(base::Uuid::ZERO), topic(FUZZED_TOPIC.0)];
    ProduceRequest { acks, timeout_ms: 100, topic_data, ..Default::default() }.into()
}

fn fetch(max_wait_ms: i32, min_bytes: i32, session_epoch: i32) -> RequestKind {
    let partition =
        |partition| fetch_request::FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = fetch_request::FetchTopic {
        topic: KafkaString::from("t"),
        topic_id: FUZZED_TOPIC.0,
        partitions: vec![partition(0), partition(1)],
        ..Default::default()
    };
    FetchRequest {
        max_wait_ms,
        min_bytes,
        max_bytes: 1 << 20,
        session_epoch,
        topics: vec![topic],
        ..Default::default()
    }
    .into()
}

/// Opens the session that the other requests of share consumers continue. It does not wait.
pub fn opening_share_fetch() -> ShareFetchRequest {
    ShareFetchRequest { max_wait_ms: 0, ..share_fetch(0, &[]) }
}

fn share_fetches() -> Vec<RequestKind> {
    let forgotten =
        share_fetch_request::ForgottenTopic { topic_id: FUZZED_TOPIC.0, partitions: vec![1, 9], ..Default::default() };
    // A helper thread handles a request with so many partitions.
    let mut long = share_fetch(1, &[]);
    let partition = |partition_index| share_fetch_request::FetchPartition { partition_index, ..Default::default() };
    long.topics[0].partitions = (0..1500).map(partition).collect();
    let requests = [
        long,
        share_fetch(0, &[]),
        share_fetch(1, &[0, 1, 2, 3]),
        share_fetch(-1, &[1]),
        ShareFetchRequest { share_acquire_mode: 1, min_bytes: 1 << 20, ..share_fetch(1, &[1]) },
        ShareFetchRequest { forgotten_topics_data: vec![forgotten], ..share_fetch(1, &[3]) },
        ShareFetchRequest {
            is_renew_ack: true,
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes: 0,
            max_records: 0,
            ..share_fetch(1, &[4])
        },
    ];
    requests.map(RequestKind::from).into()
}

/// With `types`, the request acknowledges four offsets in each partition.
fn share_fetch(share_session_epoch: i32, types: &[i8]) -> ShareFetchRequest {
    use share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
    let batch = || AcknowledgementBatch { last_offset: 3, acknowledge_types: types.to_vec(), ..Default::default() };
    let partition = |partition_index| FetchPartition {
        partition_index,
        acknowledgement_batches: Vec::from_iter((!types.is_empty()).then(batch)),
        ..Default::default()
    };
    let partitions = [0, 1, 2, 7].map(partition).into();
    ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some("m".into()),
        share_session_epoch,
        max_wait_ms: 20,
        min_bytes: 1,
        max_records: 15,
        batch_size: 5,
        topics: vec![FetchTopic { topic_id: FUZZED_TOPIC.0, partitions, ..Default::default() }],
        ..Default::default()
    }
}

fn share_acknowledge(share_session_epoch: i32, types: &[i8]) -> RequestKind {
    use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
    let batch = |first_offset: i64| AcknowledgementBatch {
        first_offset,
        last_offset: first_offset + 3,
        acknowledge_types: types.to_vec(),
        ..Default::default()
    };
    let partition = |partition_index| AcknowledgePartition {
        partition_index,
        acknowledgement_batches: [0, 4, i64::MAX - 3].map(batch).into(),
        ..Default::default()
    };
    let partitions = [0, 1, 2, 7].map(partition).into();
    ShareAcknowledgeRequest {
        group_id: Some("g".into()),
        member_id: Some("m".into()),
        share_session_epoch,
        is_renew_ack: types.contains(&4),
        topics: vec![AcknowledgeTopic { topic_id: FUZZED_TOPIC.0, partitions, ..Default::default() }],
        ..Default::default()
    }
    .into()
}
