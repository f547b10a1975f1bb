//! Requests, responses and records that are too large for one message of the link.

use crate::common;

use base::{ConnectionId, ListenerId};
use bytes::Bytes;
use common::{LISTENER, World};
use link::{ForwardedRequest, LARGE_REQUESTS_BYTES_MAX, PART_BYTES, ToControlPlane, ToDataplane};
use pollux_node::ControlPlaneEvent;
use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;
use wire::messages::join_group_request::JoinGroupRequestProtocol;
use wire::messages::sync_group_request::SyncGroupRequestAssignment;
use wire::messages::*;
use wire::{ApiKey, ErrorCode, KafkaString, ResponseKind};

const MIB: u32 = 1 << 20;

/// A request of 1.2 MB that names 5,000 unknown topics.
fn delete_many() -> DeleteTopicsRequest {
    let name = |number| Some(format!("{number:04}{}", "x".repeat(236)).into());
    let state = |number| delete_topics_request::DeleteTopicState { name: name(number), ..Default::default() };
    DeleteTopicsRequest { topics: (0..5000).map(state).collect(), timeout_ms: 1000, ..Default::default() }
}

fn all_unknown(response: &DeleteTopicsResponse) -> bool {
    let code = ErrorCode::UnknownTopicOrPartition.code();
    response.responses.len() == 5000 && response.responses.iter().all(|topic| topic.error_code == code)
}

/// Announces a large request without providing its body.
fn announce(world: &mut World, id: u64, body_bytes: u32) {
    let request = ForwardedRequest {
        id,
        connection: ConnectionId(7),
        listener: ListenerId(0),
        listener_name: LISTENER.to_owned(),
        principal: "User:ANONYMOUS".to_owned(),
        token_authenticated: false,
        client_host: "/127.0.0.1".to_owned(),
        client_port: None,
        api_key: ApiKey::DeleteTopics.code(),
        api_version: 6,
        correlation_id: 1000 + id as i32,
        client_id: None,
        client_software_name: String::new(),
        client_software_version: String::new(),
        body: Bytes::new(),
    };
    world.event(ControlPlaneEvent::Message(ToControlPlane::ForwardLarge { request: Box::new(request), body_bytes }));
}

/// The ids of the bodies that the control plane has asked for on this connection.
fn wanted(world: &mut World) -> Vec<u64> {
    let id = |down: &ToDataplane| if let ToDataplane::SendBody { id } = down { Some(*id) } else { None };
    world.plane().heard.iter().filter_map(id).collect()
}

#[test]
fn a_large_request_is_answered() {
    let mut world = World::served();
    assert!(all_unknown(&world.ask(6, &delete_many())));
    assert_eq!(wanted(&mut world), [1]);
}

/// The CPU time of this thread, in which the control plane runs. Other processes do not add to it.
fn thread_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).expect("it is not negative")
}

#[test]
fn work_grows_with_the_number_of_names_and_not_with_its_square() {
    // Ten times the names take 10 times as long if the work grows with their number, and 100 times with its square.
    const GROWTH_MAX: u32 = 30;
    let tenth = time_for_names(10_000);
    let whole = time_for_names(100_000);
    assert!(whole < GROWTH_MAX * tenth, "it took {whole:?}, and {tenth:?} for a tenth of the names");
}

/// Returns the CPU time of two requests that each name so many resources or topics.
fn time_for_names(count: usize) -> Duration {
    let mut world = crate::groups::with_topic();
    let began = thread_time();
    let names = || (0..count).map(|number| KafkaString::from(format!("name-{number}")));
    let resource = |resource_name| incremental_alter_configs_request::AlterConfigsResource {
        resource_type: 32,
        resource_name,
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest {
        resources: names().map(resource).collect(),
        validate_only: true,
        ..Default::default()
    };
    assert_eq!(world.ask(1, &request).responses.len(), count);
    let partition = offset_commit_request::OffsetCommitRequestPartition::default();
    let topic = |name| offset_commit_request::OffsetCommitRequestTopic {
        name,
        partitions: vec![partition.clone()],
        ..Default::default()
    };
    // The first half names topics that do not exist. The second half names one topic again and again, and its answers
    // are merged.
    let topics = names().take(count / 2).chain(std::iter::repeat_n("t".into(), count / 2)).map(topic).collect();
    let request = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
    assert_eq!(world.ask(8, &request).topics.len(), count / 2 + 1);
    thread_time() - began
}

#[test]
fn bodies_are_requested_as_far_as_there_is_memory() {
    let mut world = World::served();
    let half = LARGE_REQUESTS_BYTES_MAX as u32 / 2;
    for (id, bytes) in [(101, half), (102, half), (103, MIB), (104, 100 * MIB), (105, MIB)] {
        announce(&mut world, id, bytes);
    }
    assert_eq!(wanted(&mut world), [101, 102]);
    // A small request does not have to wait.
    let id = world.forward(4, &DescribeConfigsRequest::default());
    assert!(world.answer(id, ApiKey::DescribeConfigs, 4).is_some());
    // When the first client disconnects, there is memory for request 103, but not for the 100 MiB of request 104.
    world.event(ControlPlaneEvent::Message(ToControlPlane::BodyCancelled { id: 101 }));
    assert_eq!(wanted(&mut world), [101, 102, 103]);
    world.event(ControlPlaneEvent::Message(ToControlPlane::BodyCancelled { id: 102 }));
    assert_eq!(wanted(&mut world), [101, 102, 103]);
    world.event(ControlPlaneEvent::Message(ToControlPlane::BodyCancelled { id: 103 }));
    assert_eq!(wanted(&mut world), [101, 102, 103, 104], "a single request may have any size");
    world.event(ControlPlaneEvent::Message(ToControlPlane::BodyCancelled { id: 104 }));
    assert_eq!(wanted(&mut world).last(), Some(&105));
}

#[test]
fn incomplete_requests_end_with_the_connection() {
    let mut world = World::served();
    announce(&mut world, 101, 100 * MIB);
    announce(&mut world, 102, MIB);
    let part = Bytes::from(vec![0; PART_BYTES]);
    world.event(ControlPlaneEvent::Message(ToControlPlane::BodyPart { id: 101, bytes: part.clone() }));
    let plane = world.disconnect();
    world.connect(plane.reconnected());
    world.settle();
    // A part of a request of the last connection is ignored.
    world.event(ControlPlaneEvent::Message(ToControlPlane::BodyPart { id: 101, bytes: part }));
    world.settle();
    assert!(world.plane().answers.is_empty() && world.refused.is_none());
    assert!(all_unknown(&world.ask(6, &delete_many())), "the memory is free again");
}

#[test]
fn a_body_that_is_longer_than_announced_is_refused() {
    let mut world = World::served();
    announce(&mut world, 101, MIB);
    for _ in 0..MIB as usize / PART_BYTES {
        world.event(ControlPlaneEvent::Message(ToControlPlane::BodyPart {
            id: 101,
            bytes: Bytes::from(vec![0xFF; PART_BYTES - 1]),
        }));
    }
    assert!(world.refused.is_none(), "the body has its full length");
    world.event(ControlPlaneEvent::Message(ToControlPlane::BodyPart {
        id: 101,
        bytes: Bytes::from(vec![0xFF; PART_BYTES]),
    }));
    assert!(world.refused.is_some());
}

fn join(world: &mut World, member: &str, metadata: usize) -> u64 {
    let metadata = Bytes::from(vec![7; metadata]);
    let protocols = vec![JoinGroupRequestProtocol { name: "range".into(), metadata, ..Default::default() }];
    let request = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 60_000,
        member_id: member.into(),
        protocol_type: "consumer".into(),
        protocols,
        ..Default::default()
    };
    world.forward(5, &request)
}

/// A member joins with metadata of this length, and syncs with an assignment of the same length. Returns the error
/// code.
fn settle_group(world: &mut World, bytes: usize) -> i16 {
    let answer = |world: &mut World, id| match world.answer(id, ApiKey::JoinGroup, 5) {
        Some(ResponseKind::JoinGroup(response)) => response,
        other => panic!("{other:?}"),
    };
    let id = join(world, "", bytes);
    world.settle();
    let member = answer(world, id).member_id;
    let id = join(world, &member, bytes);
    world.settle();
    assert!(
        world.plane().heard.contains(&ToDataplane::ReleaseCredit { id }),
        "a request that waits for other members uses no credit"
    );
    world.pass(Duration::from_secs(4));
    let joined = answer(world, id);
    assert_eq!(joined.error_code, 0);
    let assignment = Bytes::from(vec![8; bytes]);
    let assignments = vec![SyncGroupRequestAssignment { member_id: member.clone(), assignment, ..Default::default() }];
    let request = SyncGroupRequest {
        group_id: "g".into(),
        generation_id: joined.generation_id,
        member_id: member,
        assignments,
        ..Default::default()
    };
    world.ask(3, &request).error_code
}

/// Sets `max.message.bytes` of the topic that stores the groups.
fn set_limit(world: &mut World, bytes: &str) {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let config = AlterableConfig { name: "max.message.bytes".into(), value: Some(bytes.into()), ..Default::default() };
    let resource = AlterConfigsResource {
        resource_type: 2,
        resource_name: "__consumer_offsets".into(),
        configs: vec![config],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let id = world.forward(1, &request);
    world.settle();
    let Some(ResponseKind::IncrementalAlterConfigs(response)) = world.answer(id, ApiKey::IncrementalAlterConfigs, 1)
    else {
        panic!("an answer")
    };
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

fn with_offsets_topic() -> World {
    let mut world = World::served();
    let request = FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..Default::default() };
    world.ask(4, &request);
    assert_eq!(world.ask(4, &request).coordinators[0].error_code, 0);
    world
}

#[test]
fn max_message_bytes_of_the_topic_limits_the_size_of_a_group() {
    assert_eq!(settle_group(&mut with_offsets_topic(), 900_000), ErrorCode::UnknownServerError.code());

    let mut world = with_offsets_topic();
    set_limit(&mut world, "8000000");
    assert_eq!(settle_group(&mut world, 900_000), 0);
    assert!(world.plane().heard.iter().any(|down| matches!(down, ToDataplane::InternalAppendPart { .. })));
    // A restarted control plane reads the same group.
    let mut world = world.restart_node();
    let request = DescribeGroupsRequest { groups: vec!["g".into()], ..Default::default() };
    let id = world.forward(5, &request);
    world.settle();
    let Some(ResponseKind::DescribeGroups(response)) = world.answer(id, ApiKey::DescribeGroups, 5) else {
        panic!("an answer")
    };
    assert_eq!(response.groups[0].members[0].member_assignment, vec![8; 900_000]);

    let mut world = with_offsets_topic();
    set_limit(&mut world, "2000");
    assert_eq!(settle_group(&mut world, 1500), ErrorCode::UnknownServerError.code());
}

#[test]
fn an_invalid_limit_for_groups_is_ignored() {
    let mut world = with_offsets_topic();
    set_limit(&mut world, " 8000000");
    assert_eq!(settle_group(&mut world, 900_000), 0, "spaces around a number are ignored");

    let mut world = with_offsets_topic();
    set_limit(&mut world, "8123456");
    world.disk.replace_in_log(b"8123456", b"-812345");
    let mut world = world.restart_node();
    assert_eq!(settle_group(&mut world, 1500), 0, "the broker's value is in force instead of the invalid one");
}
