//! Each API of the data plane, with and without its rights. The topics `t` and `u` exist, and `x` does not.

use super::node::{Client, Node, REACHED, fetch, id_of, produce, record_bytes};
use crate::common;
use access::AclOperation::{self, *};
use access::AclResource::{self, *};
use base::{ProducerEpoch, ProducerId, Sequence, TopicId, Uuid, WallMillis};
use link::{SecurityChange, ToControlPlane, ViewAcl, ViewChange, ViewTopic};
use net::sim::PeerState;
use pollux_session::EndReason;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use wire::messages::*;
use wire::{ApiKey, ErrorCode};

pub const AUTHORIZER: [&str; 2] =
    ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:root"];
const DENIED: i16 = ErrorCode::TopicAuthorizationFailed as i16;
const UNKNOWN: i16 = ErrorCode::UnknownTopicOrPartition as i16;
const UNKNOWN_ID: i16 = ErrorCode::UnknownTopicId as i16;
/// A helper thread reads a request that names so many topics.
const MANY: usize = 300;

fn acl_id(operation: AclOperation, resource: AclResource<'_>) -> Uuid {
    Uuid(BuildHasherDefault::<DefaultHasher>::default().hash_one(format!("{operation:?}{resource:?}")).into())
}

/// Gives alice a right, from the network of the tests' clients.
fn grant(node: &mut Node, operation: AclOperation, resource: AclResource<'_>) {
    let acl = ViewAcl {
        resource_type: resource.resource_type() as i8,
        resource_name: resource.name().into(),
        pattern_type: 3,
        principal: "User:alice".into(),
        host: "10.0.0.0/24".into(),
        operation: operation as i8,
        permission_type: 3,
    };
    node.secure(SecurityChange::Acl { id: acl_id(operation, resource), acl: Some(acl) });
}

fn revoke(node: &mut Node, operation: AclOperation, resource: AclResource<'_>) {
    node.secure(SecurityChange::Acl { id: acl_id(operation, resource), acl: None });
}

fn node_and_alice() -> (Node, Client) {
    let mut node = Node::new(1, &AUTHORIZER);
    node.partitions.record_bytes = 100;
    let alice = node.connect(0, "alice");
    (node, alice)
}

fn batch(is_transactional: bool) -> Vec<u8> {
    let producer =
        batch::BatchProducer { id: ProducerId(1), epoch: ProducerEpoch(0), base_sequence: Some(Sequence(0)) };
    let mut builder = batch::BatchBuilder::new();
    builder.producer(producer).transactional(is_transactional).append(WallMillis(1), None, Some(b"v"), &[]);
    builder.build()
}

fn produce_errors(response: ProduceResponse) -> Vec<i16> {
    response.responses.iter().map(|topic| topic.partition_responses[0].error_code).collect()
}

/// The errors of all partitions of these topics of a response.
macro_rules! errors {
    ($topics:expr) => {
        $topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect::<Vec<i16>>()
    };
}

#[test]
fn no_path_of_produce_appends_without_the_right() {
    // Core 0 takes the direct path, and core 1 the spread path.
    for (core, version) in [(0, 9), (0, 13), (1, 9), (1, 13)] {
        let mut node = Node::new(2, &AUTHORIZER);
        let mut alice = node.connect(core, "alice");
        let mut bob = node.connect(core, "bob");
        let mut write = |node: &mut Node, topics: &[&str]| {
            produce_errors(node.ask(&mut alice, version, &produce(topics, &batch(false))))
        };
        assert_eq!(write(&mut node, &["t", "x"]), [DENIED, if version < 13 { DENIED } else { UNKNOWN_ID }]);
        assert_eq!(write(&mut node, &["t"; MANY]), [DENIED; MANY]);
        assert_eq!(node.partitions.noted_refusals, 0, "it cannot hold back the batches of others");
        grant(&mut node, Write, Topic("t"));
        assert_eq!(write(&mut node, &["t"]), [0]);
        assert_eq!(node.partitions.direct, usize::from(core == 0));
        assert_eq!(write(&mut node, &["t", "u"]), [0, DENIED]);
        assert_eq!(produce_errors(node.ask(&mut bob, version, &produce(&["t"], b""))), [DENIED]);
        revoke(&mut node, Write, Topic("t"));
        assert_eq!(write(&mut node, &["t"]), [DENIED], "the connection has forgotten its decision");
        assert!(node.try_ask(&mut bob, version, &ProduceRequest { acks: 0, ..produce(&["t"], b"") }).is_none());
        assert_eq!(bob.peer.state(), PeerState::Finished);
        assert_eq!(node.partitions.direct + node.partitions.commanded, 2);
    }
}

#[test]
fn a_restoring_append_needs_alter_on_the_cluster_and_all_acks() {
    let (mut node, mut alice) = node_and_alice();
    let mut restore = |node: &mut Node, acks| {
        let mut request = ProduceRequest { acks, ..produce(&["t"], &batch(false)) };
        request.topic_data[0].partition_data[0].restore_at = 0;
        produce_errors(node.ask(&mut alice, 9, &request))
    };
    grant(&mut node, Write, Topic("t"));
    assert_eq!(restore(&mut node, -1), [ErrorCode::ClusterAuthorizationFailed.code()]);
    grant(&mut node, Alter, Cluster);
    assert_eq!(restore(&mut node, 1), [ErrorCode::InvalidRequiredAcks.code()]);
    assert_eq!(restore(&mut node, -1), [0]);
    revoke(&mut node, Write, Topic("t"));
    assert_eq!(restore(&mut node, -1), [DENIED]);
    assert_eq!((node.partitions.direct, node.partitions.commanded), (0, 1));
}

#[test]
fn a_transactional_batch_needs_the_right_to_its_id() {
    let (mut node, mut alice) = node_and_alice();
    grant(&mut node, Write, Topic("t"));
    grant(&mut node, Write, TransactionalId("own"));
    let denied = ErrorCode::TransactionalIdAuthorizationFailed.code();
    for (id, error) in [(Some("own"), 0), (Some("other"), denied), (None, denied), (Some("own"), 0)] {
        let request = ProduceRequest { transactional_id: id.map(Into::into), ..produce(&["t"], &batch(true)) };
        assert_eq!(produce_errors(node.ask(&mut alice, 11, &request)), [error], "{id:?}");
    }
    assert_eq!((node.partitions.direct, node.partitions.commanded), (2, 0));
}

#[test]
fn only_a_client_that_may_write_gets_a_buffer_of_the_log() {
    let (mut node, _) = node_and_alice();
    grant(&mut node, Write, Topic("t"));
    for (user, buffers) in [("bob", 0), ("alice", 1)] {
        let mut client = node.connect(0, user);
        client.peer.write(&common::frame(9, &produce(&["t"], &[0; 40_000]))[..500]);
        node.settle();
        assert_eq!(node.cores[0].sessions.outputs().arriving.len(), buffers);
    }
}

#[test]
fn a_removed_right_stops_a_fetch_session_at_its_next_request() {
    for version in [12, 17] {
        let (mut node, mut alice) = node_and_alice();
        assert_eq!(errors!(node.ask(&mut alice, version, &fetch(&["t"; MANY])).responses), [DENIED; MANY]);
        grant(&mut node, Read, Topic("t"));
        let first = node.ask(&mut alice, version, &FetchRequest { session_epoch: 0, ..fetch(&["u", "x", "t"]) });
        assert_eq!(errors!(first.responses), [0, if version < 13 { DENIED } else { UNKNOWN_ID }, DENIED]);
        let next = |session_epoch| FetchRequest { session_id: first.session_id, session_epoch, ..fetch(&[]) };
        assert_eq!(record_bytes(&node.ask(&mut alice, version, &next(1))), 100);
        revoke(&mut node, Read, Topic("t"));
        let stopped = node.ask(&mut alice, version, &next(2));
        assert_eq!(errors!(stopped.responses)[1..], [DENIED; 2]);
        assert_eq!(record_bytes(&stopped), 0);
    }
}

#[test]
fn another_principal_can_neither_use_nor_end_a_fetch_session() {
    let (mut node, mut alice) = node_and_alice();
    let mut root = node.connect(0, "root");
    let session_id = node.ask(&mut root, 12, &FetchRequest { session_epoch: 0, ..fetch(&["t"]) }).session_id;
    let next = |session_epoch| FetchRequest { session_id, session_epoch, ..fetch(&[]) };
    assert_eq!(node.ask(&mut alice, 12, &next(1)).error_code, ErrorCode::FetchSessionIdNotFound.code());
    node.ask(&mut alice, 12, &next(-1));
    assert_eq!(record_bytes(&node.ask(&mut root, 12, &next(1))), 100);
}

#[test]
fn a_follower_needs_cluster_action_for_each_request() {
    let (mut node, mut alice) = node_and_alice();
    node.add_follower();
    grant(&mut node, Read, Topic("t"));
    let full = FetchRequest { replica_id: 2, session_epoch: 0, ..fetch(&["t", "x"]) };
    assert_eq!(errors!(node.ask(&mut alice, 13, &full).responses), [DENIED; 2]);
    revoke(&mut node, Read, Topic("t"));
    assert_eq!(
        errors!(node.ask(&mut alice, 13, &FetchRequest { replica_id: -2, ..fetch(&["t"]) }).responses),
        [DENIED]
    );
    grant(&mut node, ClusterAction, Cluster);
    assert_eq!(record_bytes(&node.ask(&mut alice, 12, &full)), 100);
    let first = node.ask(&mut alice, 13, &full);
    assert_eq!(record_bytes(&first), 100);
    revoke(&mut node, ClusterAction, Cluster);
    let next = FetchRequest { session_id: first.session_id, session_epoch: 1, ..full };
    assert_eq!(node.ask(&mut alice, 13, &next).error_code, ErrorCode::FetchSessionIdNotFound.code());
}

/// The errors for the topics `u`, `x` and `t`.
fn partition_errors(node: &mut Node, client: &mut Client, api: ApiKey) -> Vec<i16> {
    macro_rules! ask {
        ($request:ident, $version:literal, $name:ident, $partitions:ident) => {{
            let mut request = $request { topics: vec![Default::default(); 3], ..Default::default() };
            for (topic, name) in request.topics.iter_mut().zip(["u", "x", "t"]) {
                topic.$name = name.into();
                topic.$partitions.push(Default::default());
            }
            errors!(node.ask(client, $version, &request).topics)
        }};
    }
    match api {
        ApiKey::ListOffsets => ask!(ListOffsetsRequest, 7, name, partitions),
        ApiKey::OffsetForLeaderEpoch => ask!(OffsetForLeaderEpochRequest, 4, topic, partitions),
        ApiKey::DeleteRecords => ask!(DeleteRecordsRequest, 2, name, partitions),
        _ => ask!(DescribeProducersRequest, 0, name, partition_indexes),
    }
}

#[test]
fn requests_about_partitions_check_the_right_before_the_existence() {
    let (mut node, mut alice) = node_and_alice();
    for (api, operation, resource, expected) in [
        (ApiKey::ListOffsets, Describe, Topic("t"), [REACHED, DENIED, DENIED]),
        (ApiKey::ListOffsets, Describe, Topic("x"), [UNKNOWN, DENIED, DENIED]),
        (ApiKey::ListOffsets, ClusterAction, Cluster, [DENIED; 3]),
        (ApiKey::OffsetForLeaderEpoch, Describe, Topic("t"), [REACHED, DENIED, DENIED]),
        (ApiKey::OffsetForLeaderEpoch, ClusterAction, Cluster, [REACHED, UNKNOWN, REACHED]),
        (ApiKey::DeleteRecords, Delete, Topic("t"), [DENIED, DENIED, REACHED]),
        (ApiKey::DeleteRecords, Write, Topic("t"), [DENIED; 3]),
        (ApiKey::DescribeProducers, Read, Topic("t"), [DENIED, DENIED, REACHED]),
        (ApiKey::DescribeProducers, Describe, Topic("t"), [DENIED; 3]),
    ] {
        grant(&mut node, operation, resource);
        assert_eq!(partition_errors(&mut node, &mut alice, api), expected, "{api} with {operation:?}");
        revoke(&mut node, operation, resource);
    }
}

#[test]
fn metadata_shows_and_creates_only_what_is_allowed() {
    use metadata_request::MetadataRequestTopic;
    let (mut node, mut alice) = node_and_alice();
    let mut ask = |node: &mut Node, topics| {
        let request = MetadataRequest { topics, include_topic_authorized_operations: true, ..Default::default() };
        node.ask(&mut alice, 12, &request).topics
    };
    let named = |names: &[&str]| {
        Some(
            names
                .iter()
                .map(|name| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() })
                .collect(),
        )
    };
    grant(&mut node, Read, Topic("t"));
    let [listed] = &ask(&mut node, None)[..] else { panic!("only t is listed") };
    assert_eq!(listed.topic_authorized_operations, (1 << Read as i32) | (1 << Describe as i32));
    let [allowed, hidden, missing] = &mut ask(&mut node, named(&["u", "x", "t"]))[..] else { panic!("three topics") };
    assert_eq!((allowed.error_code, hidden.error_code), (0, DENIED));
    missing.name = Some("u".into());
    assert_eq!(hidden, missing);
    let by_id =
        ask(&mut node, Some(vec![MetadataRequestTopic { topic_id: id_of("u"), ..Default::default() }])).remove(0);
    assert_eq!((by_id.error_code, by_id.name), (DENIED, None));
    grant(&mut node, Describe, Topic("x"));
    assert_eq!(ask(&mut node, named(&["x"]))[0].error_code, DENIED);
    assert!(node.take_up().is_empty());
    for (resource, times) in [(Topic("x"), 1), (Cluster, MANY)] {
        grant(&mut node, Create, resource);
        assert_eq!(ask(&mut node, named(&["x", "y"].repeat(times)))[0].error_code, UNKNOWN);
        let [ToControlPlane::AutoCreateTopics { topics, principal, client_id, .. }] = &node.take_up()[..] else {
            panic!("one message")
        };
        assert_eq!(topics, &["x"]);
        assert_eq!((principal.as_str(), client_id.as_deref()), ("User:alice", Some("test")));
        revoke(&mut node, Create, resource);
    }
}

#[test]
fn no_cursor_of_describe_topic_partitions_names_a_hidden_topic() {
    let (mut node, mut alice) = node_and_alice();
    grant(&mut node, Describe, Topic("t"));
    let mut request = DescribeTopicPartitionsRequest { response_partition_limit: 1, ..Default::default() };
    let all = node.ask(&mut alice, 0, &request);
    assert_eq!((all.topics.len(), all.next_cursor), (1, None));
    assert_eq!(all.topics[0].topic_authorized_operations, 1 << Describe as i32);
    let topic =
        |name: &str| describe_topic_partitions_request::TopicRequest { name: name.into(), ..Default::default() };
    request.topics = ["a", "t", "u"].map(topic).to_vec();
    let named = node.ask(&mut alice, 0, &request).topics;
    assert_eq!(named.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [0, DENIED, DENIED]);
}

#[test]
fn requests_about_the_cluster_need_their_rights() {
    let (mut node, mut alice) = node_and_alice();
    let denied = ErrorCode::ClusterAuthorizationFailed.code();
    let cluster = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
    assert_eq!(node.ask(&mut alice, 1, &cluster).cluster_authorized_operations, 0);
    assert_eq!(node.ask(&mut alice, 4, &DescribeLogDirsRequest::default()).error_code, denied);
    grant(&mut node, Describe, Cluster);
    assert_eq!(node.ask(&mut alice, 1, &cluster).cluster_authorized_operations, 1 << Describe as i32);
    assert_eq!(node.ask(&mut alice, 4, &DescribeLogDirsRequest::default()).results.len(), 1);
    node.cores[0].sessions.on_producer_ids(1, 10);
    let init = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    for (operation, resource, error) in
        [(Read, Topic("t"), denied), (Write, Topic("x"), 0), (IdempotentWrite, Cluster, 0)]
    {
        grant(&mut node, operation, resource);
        assert_eq!(node.ask(&mut alice, 4, &init).error_code, error);
        revoke(&mut node, operation, resource);
    }
}

#[test]
fn a_coordinator_is_named_only_to_those_who_may_describe_its_key() {
    let (mut node, mut alice) = node_and_alice();
    for (key_type, topic, resource, error) in [
        (0, base::GROUP_TOPIC, Group("own"), ErrorCode::GroupAuthorizationFailed),
        (1, base::TRANSACTION_TOPIC, TransactionalId("own"), ErrorCode::TransactionalIdAuthorizationFailed),
    ] {
        let partitions =
            node.cores[0].sessions.view().topic("t").unwrap().partitions.iter().cloned().collect::<Vec<_>>();
        let id = TopicId(Uuid(1 + key_type as u128));
        node.change(vec![ViewChange::Topic(ViewTopic { id, name: topic.into(), partitions })]);
        let request = FindCoordinatorRequest { key_type, key: "own".into(), ..Default::default() };
        assert_eq!(node.ask(&mut alice, 3, &request).error_code, error.code());
        grant(&mut node, Describe, resource);
        assert_eq!(node.ask(&mut alice, 3, &request).node_id, 1);
    }
}

#[test]
fn until_the_first_view_only_super_users_are_served_and_nobody_is_denied() {
    let mut node = Node::with_saved_view(1, &[&AUTHORIZER[..], &["allow.everyone.if.no.acl.found=true"]].concat());
    let [mut root, mut writer, mut asker] = ["root", "alice", "alice"].map(|user| node.connect(0, user));
    let write = produce(&["t"], b"");
    assert_eq!(produce_errors(node.ask(&mut root, 9, &write)), [ErrorCode::NotLeaderOrFollower.code()]);
    assert_eq!(node.ask(&mut writer, 0, &ApiVersionsRequest::default()).error_code, 0);
    assert!(node.try_ask(&mut writer, 9, &write).is_none());
    assert_eq!(node.cores[0].sessions.outputs().ended[0].1, EndReason::AclsNotLoaded(ApiKey::Produce));
    assert!(node.try_ask(&mut asker, 12, &MetadataRequest { topics: None, ..Default::default() }).is_none());
    grant(&mut node, DescribeConfigs, Topic("u"));
    node.on_core_0(|sessions, turn| sessions.on_link_down(turn));
    assert_eq!(asker.response::<MetadataRequest>(12).unwrap().topics.len(), 1, "only t has no ACL");
    assert_eq!(produce_errors(node.ask(&mut asker, 9, &produce(&["t", "u"], b""))), [0, DENIED]);
}
