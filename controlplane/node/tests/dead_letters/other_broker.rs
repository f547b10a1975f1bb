//! Node 1 leads the source partition, and node 2 the dead-letter topic. The tests play the broker listener of node 2.

use super::*;
use crate::common::cluster::{Cluster, STATIC_VOTERS};
use crate::common::peer::respond;
use wire::messages::api_versions_response::ApiVersion;
use wire::messages::create_topics_request::CreatableReplicaAssignment;
use wire::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use wire::messages::{ApiVersionsResponse, ProduceResponse};
use wire::{ApiKey, RequestKind, ResponseKind};

/// Node 1 has a call for two letters, and has learned the highest version of Produce at node 2.
fn calling_cluster(max_version: i16) -> Cluster {
    let mut cluster = Cluster::of_three(&[STATIC_VOTERS]);
    for (name, leader) in [("jobs", 1), (QUEUE, 2)] {
        let placed = |partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: vec![leader],
            ..Default::default()
        };
        let mut request = topic(name, -1);
        request.topics[0].replication_factor = -1;
        request.topics[0].assignments = (0..4).map(placed).collect();
        assert_eq!(cluster.ask(1, 7, &request).topics[0].error_code, 0);
    }
    cluster.ask(1, 1, &change(TOPIC, QUEUE, ENABLE, "true"));
    cluster.ask(1, 1, &change(GROUP, "g", NAME, QUEUE));
    assert_eq!(call(cluster.node(1), &[rejected(0..=1)]), None);
    let produce = ApiVersion { api_key: ApiKey::Produce.code(), min_version: 3, max_version, ..Default::default() };
    respond(cluster.node(1), ApiVersionsResponse { api_keys: vec![produce], ..Default::default() }.into());
    cluster
}

fn produced(error: ErrorCode) -> ResponseKind {
    let partition = PartitionProduceResponse { index: 3, error_code: error.code(), ..Default::default() };
    let topic = TopicProduceResponse { partition_responses: vec![partition], ..Default::default() };
    ProduceResponse { responses: vec![topic], ..Default::default() }.into()
}

#[test]
fn another_broker_gets_a_produce_request_with_acks_all() {
    for version in [9, 13] {
        let mut cluster = calling_cluster(version);
        let world = cluster.node(1);
        assert_eq!(answer(world), None);
        let RequestKind::Produce(request) = respond(world, produced(ErrorCode::None)) else { panic!("no Produce") };
        assert_eq!(answer(world), DONE);
        assert_eq!((request.acks, request.transactional_id), (-1, None));
        let topic = &request.topic_data[0];
        assert!(topic.name == QUEUE || topic.topic_id == world.plane().topics[QUEUE].id.0);
        assert_eq!(topic.partition_data[0].index, 3);
        assert_eq!(decode(topic.partition_data[0].records.as_ref().unwrap()).len(), 2);
    }
}

#[test]
fn only_an_error_of_the_configuration_drops_letters() {
    let mut cluster = calling_cluster(13);
    let world = cluster.node(1);
    for error in [ErrorCode::UnknownTopicId, ErrorCode::NotEnoughReplicas, ErrorCode::KafkaStorageError] {
        respond(world, produced(error));
        assert_eq!(answer(world), Some(error));
        call(world, &[rejected(0..=1)]);
    }
    respond(world, ProduceResponse::default().into());
    assert_eq!(answer(world), Some(ErrorCode::RequestTimedOut));
    call(world, &[rejected(0..=1)]);
    let lines = logged(|| respond(world, produced(ErrorCode::TopicAuthorizationFailed)));
    assert!(lines[0].contains("allow it Write"), "{lines:?}");
    assert_eq!(answer(world), DONE);
    assert_eq!(world.status().dead_letters.dropped, 2);
}

#[test]
fn a_call_fails_when_the_leader_is_silent_or_fenced() {
    let mut cluster = calling_cluster(13);
    let has_failed = |cluster: &mut Cluster| answer(cluster.node(1)) == Some(ErrorCode::RequestTimedOut);
    assert_eq!(cluster.until(has_failed).as_secs(), 30);
    let mut cluster = calling_cluster(13);
    cluster.node(2).disconnect();
    assert_eq!(cluster.until(has_failed).as_secs(), 0);
    assert_eq!(call(cluster.node(1), &[rejected(0..=1)]), Some(ErrorCode::LeaderNotAvailable));
}
