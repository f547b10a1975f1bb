//! Nodes that log in to each other's controller listeners.

use super::*;
use crate::common::CLUSTER;
use crate::common::cluster::{Cluster, STATIC_VOTERS, member_disk, member_options, plane_of};
use crate::common::disk::MemoryDisk;
use crate::log::logged;
use access::{AclOperation, AclResource};
use base::{NodeId, Now, Uuid};
use pollux_node::{InitialUser, format_member_steps, stored_image};
use sasl::ScramMechanism;
use std::time::Duration;
use wire::ErrorCode;

const SECURED: [&str; 6] = [
    STATIC_VOTERS,
    AUTHORIZER,
    "super.users=User:ANONYMOUS;User:node-1;User:node-2;User:node-3",
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL",
    "sasl.enabled.mechanisms=SCRAM-SHA-256",
    "sasl.mechanism.controller.protocol=SCRAM-SHA-256",
];

#[test]
fn a_forwarded_request_has_the_rights_of_its_client() {
    let mut cluster = Cluster::of_three(&SECURED);
    let creation = acls([allow("ann", AclOperation::Create, AclResource::Topic("hers"))]);
    assert_eq!(cluster.ask(3, 3, &creation).results[0].error_code, 0);
    assert_eq!(cluster.controller(), Some(1));
    cluster.node(2).principal = Principal::user("ann");
    assert_eq!(cluster.ask(2, 7, &topic("hers", 1)).topics[0].error_code, 0);
    assert_eq!(cluster.ask(2, 7, &topic("his", 1)).topics[0].error_code, ErrorCode::TopicAuthorizationFailed.code());
    let described = cluster.ask(2, 2, &DescribeQuorumRequest::default());
    assert_eq!(described.error_code, ErrorCode::ClusterAuthorizationFailed.code());
    let registered = stored_image(&cluster.node(1).disk.files).unwrap().cluster.controllers;
    assert_eq!(registered.get(&NodeId(2)).unwrap().end_points[0].security_protocol, 3);
}

#[test]
fn a_denied_broker_logs_the_cure_and_joins_with_that_right() {
    let mut cluster = Cluster::of_three(&SECURED);
    let lines = logged(|| {
        cluster.start(4, member_options(4, &SECURED), member_disk(4, &[])).connect(plane_of(4));
        cluster.pass(Duration::from_secs(2));
    });
    let cures = lines.iter().filter(|line| line.contains("allow it ClusterAction on the cluster")).count();
    assert!((1..=3).contains(&cures), "one for each voter at most: {lines:#?}");
    assert_eq!(cluster.node(4).plane().heard, []);
    cluster.ask(1, 3, &acls([allow("node-4", AclOperation::ClusterAction, AclResource::Cluster)]));
    cluster.until_ready();
    assert_eq!(cluster.ask(4, 7, &topic("t", 1)).topics[0].error_code, 0);
}

#[test]
fn without_a_quorum_only_super_users_that_have_logged_in_are_served() {
    let settings = [&SECURED[..], &["allow.everyone.if.no.acl.found=true"]].concat();
    let world = &mut World::start(member_options(1, &settings), member_disk(1, &[]), Now::default()).unwrap();
    for (user, expected) in [(None, "a close"), (Some("ann"), "a close"), (Some("node-2"), "a response")] {
        connect_tool(world, user);
        assert_eq!(send_as_tool(world, 0, &ApiVersionsRequest::default()), "a response");
        assert_eq!(send_as_tool(world, 2, &DescribeQuorumRequest::default()), expected, "{user:?}");
    }
}

#[test]
fn the_password_of_formatting_counts_only_until_it_is_changed() {
    let mechanism = ScramMechanism::Sha256;
    let credential = sasl::scram_credential(mechanism, b"hush", b"first", 4096);
    let users = [InitialUser { name: "admin".to_owned(), mechanism, credential }];
    let salt = |world: &World| world.node.credentials().scram_credential("admin", 1).unwrap().salt;
    let mut cluster = Cluster::default();
    for id in 1..=3 {
        let mut disk = MemoryDisk::default();
        let directory = Uuid(0x5000 + id as u128);
        disk.files.apply(&format_member_steps(CLUSTER, NodeId(id), directory, &[], &users, Now::default()));
        cluster.start(id, member_options(id, &SECURED), disk).connect(plane_of(id));
    }
    assert_eq!(salt(cluster.node(2)), b"first");
    cluster.until_ready();
    assert_eq!(salt(cluster.node(2)), b"first");
    cluster.ask(2, 0, &password("admin", "second"));
    assert_eq!(salt(cluster.node(2)), b"second");
    assert_eq!(salt(&cluster.kill(2).restart_node()), b"second", "it has not heard of a leader yet");
}
