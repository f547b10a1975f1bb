//! The security of a migration: the clients are no super users, and one topic is forbidden to them.

use crate::Result;
use crate::commands::invocation::expect_equal;
use crate::node::secured_run::CLIENT_USER;
use crate::node::{NODE_PATIENCE, succeeded};
use client::connection::Connection;
use harness::cluster::{Cluster, eventually};
use wire::ErrorCode;
use wire::messages::create_acls_request::AclCreation;
use wire::messages::create_partitions_request::CreatePartitionsTopic;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::{CreateAclsRequest, CreatePartitionsRequest, MetadataRequest};

pub(super) const SETTINGS: [&str; 5] = [
    "super.users=User:node",
    // This lets the client create the first ACLs. They then cover every resource.
    "allow.everyone.if.no.acl.found=true",
    // Kafka's voters know no SCRAM user before they have a quorum.
    "sasl.mechanism.controller.protocol=PLAIN",
    "listener.name.controller.sasl.enabled.mechanisms=PLAIN",
    "listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
     username=node password=node-secret user_node=node-secret;",
];
const FORBIDDEN: &str = "forbidden";

// Kafka's numbers for the parts of an ACL.
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const LITERAL: i8 = 3;
const ALL_OPERATIONS: i8 = 2;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

pub(super) fn create(cluster: &Cluster) -> Result<()> {
    let acl = |permission_type, resource_type, name: &str| AclCreation {
        resource_type,
        resource_name: name.into(),
        resource_pattern_type: LITERAL,
        principal: format!("User:{CLIENT_USER}").into(),
        host: "*".into(),
        operation: ALL_OPERATIONS,
        permission_type,
        ..Default::default()
    };
    let mut creations = vec![acl(DENY, TOPIC, FORBIDDEN), acl(ALLOW, CLUSTER, "kafka-cluster")];
    creations.extend([TOPIC, GROUP, TRANSACTIONAL_ID].map(|kind| acl(ALLOW, kind, "*")));
    let response = cluster.connect()?.call(3, &CreateAclsRequest { creations, ..Default::default() })?;
    response.results.iter().try_for_each(|result| succeeded("CreateAcls", Some(result.error_code)))?;
    eventually(|| ensure_enforced(cluster))
}

/// Fails unless each broker and the active controller deny the forbidden topic.
pub(super) fn ensure_enforced(cluster: &Cluster) -> Result<()> {
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    let topic = MetadataRequestTopic { name: Some(FORBIDDEN.into()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: false, ..Default::default() };
    for address in cluster.addresses() {
        let response = Connection::open(address, NODE_PATIENCE)?.call(12, &request)?;
        expect_equal(response.topics.first().map(|topic| topic.error_code), Some(denied))?;
    }
    let topic = CreatePartitionsTopic { name: FORBIDDEN.into(), count: 2, assignments: None, ..Default::default() };
    let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    expect_equal(cluster.connect()?.call(3, &request)?.results.first().map(|topic| topic.error_code), Some(denied))
}
