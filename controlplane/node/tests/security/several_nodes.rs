//! Nodes that log in to each other's controller listeners.

use super::*;
use crate::common::CLUSTER;
use crate::common::cluster::{Cluster, STATIC_VOTERS, member_disk, member_options, plane_of};
use crate::common::disk::MemoryDisk;
use crate::log::{change, logged, logged_and_audited, setting};
use access::{AclOperation, AclResource};
use base::{NodeId, Now, Uuid};
use pollux_node::{ExitReason, InitialMetadata, InitialUser, format_member_steps, stored_image};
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
fn a_pulse_needs_the_right_of_a_heartbeat() {
    let mut cluster = Cluster::of_three(&SECURED);
    cluster.pass(Duration::from_secs(1));
    let world = cluster.node(1);
    // A pulse of node 2. It says that the node has a data plane. All its other fields are zero or empty.
    let pulse = [&[CLUSTER.len() as u8], CLUSTER.as_bytes(), &[4, 1], &[0; 10]].concat();
    for (user, length, gets_bulletin) in [
        (None, pulse.len(), false),
        (Some("ann"), pulse.len(), false),
        (Some("node-2"), pulse.len() - 1, false),
        (Some("node-2"), pulse.len(), true),
    ] {
        connect_tool(world, user);
        let mut request = ApiVersionsRequest {
            client_software_name: "tool".into(),
            client_software_version: "1".into(),
            ..Default::default()
        };
        request.unknown_tags.push(20_000, pulse[..length].to_vec().into());
        let frame = crate::controller_listener::frame(3, &request);
        world.event(ControlPlaneEvent::Network(NetworkEvent::Frame { socket: TOOL, frame }));
        let frame = world.network.drain(..).find_map(|work| match work {
            NetworkWork::Send { socket: TOOL, frame } => Some(frame),
            _ => None,
        });
        let response =
            wire::ResponseKind::decode(wire::ApiKey::ApiVersions, 3, &mut wire::Decoder::new(&frame.unwrap()[4..]));
        assert!(
            matches!(response, Ok(wire::ResponseKind::ApiVersions(it)) if it.unknown_tags.is_empty() != gets_bulletin),
            "{user:?}"
        );
    }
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
        let initial = InitialMetadata::with_users(&users);
        disk.files.apply(&format_member_steps(CLUSTER, NodeId(id), directory, &[], &initial, Now::default()));
        cluster.start(id, member_options(id, &SECURED), disk).connect(plane_of(id));
    }
    assert_eq!(salt(cluster.node(2)), b"first");
    cluster.until_ready();
    assert_eq!(salt(cluster.node(2)), b"first");
    cluster.ask(2, 0, &password("admin", "second"));
    assert_eq!(salt(cluster.node(2)), b"second");
    assert_eq!(salt(&cluster.kill(2).restart_node()), b"second", "it has not heard of a leader yet");
}

#[test]
fn a_request_with_long_texts_is_not_repeated() {
    let mut cluster = Cluster::of_three(&SECURED);
    let began = cluster.now.monotonic;
    let long = "x".repeat(32_767);
    let quoted = AclCreation { principal: long.as_str().into(), ..allow("", AclOperation::Read, AclResource::Cluster) };
    assert_eq!(cluster.ask(2, 3, &acls([quoted])).results[0].error_code, ErrorCode::InvalidRequest.code());
    cluster.node(2).client_id = "\u{FFFD}".repeat(11_000);
    assert_eq!(cluster.ask(2, 7, &topic("t", 1)).topics[0].error_code, 0);
    cluster.node(2).principal = Principal::user(&long.repeat(2));
    let id = cluster.node(2).forward(7, &topic("u", 1));
    assert!(cluster.node(2).is_closed(id));
    assert!(cluster.now.monotonic.since(began) < Duration::from_secs(2));
}

#[test]
fn the_broker_and_the_controller_both_audit_a_forwarded_change() {
    let mut cluster = Cluster::of_three(&SECURED);
    let creation = acls((0..11).map(|user| allow(&user.to_string(), AclOperation::Alter, AclResource::Cluster)));
    let lines = logged_and_audited(|| cluster.ask(2, 3, &creation));
    assert_eq!(lines.len(), 13, "{lines:#?}");
    assert!(lines[0].contains("11 changes follow") && lines[12].contains("forwarded to the active controller"));
}

#[test]
fn a_standby_controller_without_an_authorizer_stops_at_the_first_acl() {
    let mut cluster = Cluster::of_three(&SECURED);
    let disk = cluster.kill(3).disk;
    cluster.start(3, member_options(3, &[STATIC_VOTERS, "process.roles=controller"]), disk);
    cluster.until_ready();
    cluster.ask(1, 3, &acls([allow("ann", AclOperation::Alter, AclResource::Cluster)]));
    cluster.until(|cluster| matches!(cluster.node(3).end, Some(ExitReason::Refused(_))));
}

#[test]
fn a_restart_does_not_bring_back_a_replaced_trust_store() {
    let mut cluster = Cluster::of_three(&SECURED);
    let request = change(4, "2", setting("listener.name.controller.ssl.truststore.location", 0, "new"));
    assert_eq!(cluster.ask(2, 1, &request).responses[0].error_code, 0);
    let without_leader = cluster.kill(2).restart_node();
    let properties = without_leader.node.settings().security_properties("CONTROLLER");
    assert_eq!(properties.text("ssl.truststore.location"), Some("new"));
}
