//! Settings of the broker that change how the control plane works.

use crate::common;

use base::{NodeId, Now};
use common::plane::Plane;
use common::{World, formatted, options};
use pollux_node::ControlPlaneEvent;
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::*;

fn served(set: &[&str]) -> World {
    let mut world = World::start(options(set), formatted(), Now::default()).expect("a formatted directory");
    world.connect(Plane::new(1));
    world.settle();
    assert!(world.status().ready, "{:?}", world.status());
    world
}

/// Creates a topic with the default numbers of partitions and replicas.
fn create(world: &mut World, name: &str) -> create_topics_response::CreatableTopicResult {
    let topic = CreatableTopic { name: name.into(), num_partitions: -1, replication_factor: -1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    world.ask(7, &request).topics.remove(0)
}

#[test]
fn a_topic_gets_the_default_numbers_of_partitions_and_replicas() {
    let made = create(&mut served(&["num.partitions=3"]), "t");
    assert_eq!((made.error_code, made.num_partitions, made.replication_factor), (0, 3, 1));
    let refused = create(&mut served(&["default.replication.factor=2"]), "t");
    assert_eq!(refused.error_code, ErrorCode::InvalidReplicationFactor.code(), "there is one broker");
}

#[test]
fn topics_are_deleted_only_if_delete_topic_enable_is_set() {
    for (set, code) in
        [(&[][..], ErrorCode::None), (&["delete.topic.enable=false"][..], ErrorCode::TopicDeletionDisabled)]
    {
        let mut world = served(set);
        assert_eq!(create(&mut world, "t").error_code, 0);
        let state = delete_topics_request::DeleteTopicState { name: Some("t".into()), ..Default::default() };
        let request = DeleteTopicsRequest { topics: vec![state], timeout_ms: 1000, ..Default::default() };
        assert_eq!(world.ask(6, &request).responses[0].error_code, code.code());
        assert_eq!(world.status().topics, usize::from(code != ErrorCode::None));
    }
}

#[test]
fn the_topics_of_transactions_and_share_groups_get_kafkas_settings() {
    let transactions = "cleanup.policy=compact compression.type=uncompressed unclean.leader.election.enable=false";
    let shares = "cleanup.policy=delete compression.type=producer retention.ms=-1";
    for (name, prefix, fixed) in [
        ("__transaction_state", "transaction.state.log", transactions),
        ("__share_group_state", "share.coordinator.state.topic", shares),
    ] {
        let used_with = |replicas: &str| {
            let own = ["num.partitions=7", "segment.bytes=2000000", "min.isr=4", replicas];
            let own = own.map(|setting| format!("{prefix}.{setting}"));
            // The policy of other topics does not matter.
            let all: Vec<&str> = own.iter().map(String::as_str).chain(["log.cleanup.policy=compact,delete"]).collect();
            let mut world = served(&all);
            world.event(ControlPlaneEvent::Message(link::ToControlPlane::AutoCreateTopics {
                topics: vec![name.to_owned()],
                principal: "User:ANONYMOUS".into(),
                token_authenticated: false,
                client_id: None,
                client_host: "/127.0.0.1".into(),
            }));
            world.settle();
            world
        };
        let mut world = used_with("replication.factor=1");
        assert_eq!(world.plane().topics[name].partitions.len(), 7);
        let config = world.plane().assignment(name, 6).config.clone();
        for expected in fixed.split(' ').chain(["segment.bytes=2000000", "min.insync.replicas=4"]) {
            assert!(config.iter().any(|(key, value)| format!("{key}={value}") == expected), "{expected}: {config:?}");
        }
        assert_eq!(used_with("replication.factor=3").status().topics, 0, "one node cannot hold three replicas");
    }
}

#[test]
fn the_offsets_topic_has_the_partitions_and_segments_that_are_set() {
    let mut world = served(&["offsets.topic.num.partitions=7", "offsets.topic.segment.bytes=2000000"]);
    let asked = |names: &[&str]| link::ToControlPlane::AutoCreateTopics {
        topics: names.iter().map(|name| (*name).to_owned()).collect(),
        principal: "User:ANONYMOUS".into(),
        token_authenticated: false,
        client_id: None,
        client_host: "/127.0.0.1".into(),
    };
    world.event(ControlPlaneEvent::Message(asked(&["__consumer_offsets"])));
    world.settle();
    let topic = &world.plane().topics["__consumer_offsets"];
    assert_eq!((topic.partitions.len(), topic.partitions[0].replicas.len()), (7, 1));
    let assignment = world.plane().assignment("__consumer_offsets", 6).clone();
    assert!(assignment.config.contains(&("segment.bytes".to_owned(), "2000000".to_owned())), "{:?}", assignment.config);
    let mut world = served(&["offsets.topic.replication.factor=3"]);
    world.event(ControlPlaneEvent::Message(asked(&["__consumer_offsets"])));
    world.settle();
    assert_eq!(world.status().topics, 0, "one broker cannot hold three replicas");
}

#[test]
fn clients_see_the_rack_of_a_broker() {
    let mut world = served(&["broker.rack=r7"]);
    assert_eq!(world.plane().brokers[0].rack.as_deref(), Some("r7"));
    assert_eq!(world.plane().brokers[0].id, NodeId(1));
}

#[test]
fn the_session_of_a_broker_has_the_length_that_is_set() {
    let mut world = served(&["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=500"]);
    world.pass(Duration::from_secs(20));
    let pings = world.plane().heard.iter().filter(|down| matches!(down, link::ToDataplane::Ping(_))).count();
    assert!((38..=42).contains(&pings), "one for each heartbeat: {pings}");
    world.disconnect();
    world.pass(Duration::from_millis(2_400));
    assert_eq!(world.status().fenced_brokers, 0);
    world.pass(Duration::from_millis(1_600));
    assert_eq!(world.status().fenced_brokers, 1);
}

#[test]
fn snapshots_are_written_and_deleted_by_age() {
    // Formatting writes the first snapshot.
    for (interval, retention, most) in [(0, -1, 1..=1), (240_000, -1, 10..=13), (240_000, 330_000, 1..=4)] {
        let (interval, retention) = (
            format!("metadata.log.max.snapshot.interval.ms={interval}"),
            format!("metadata.max.retention.ms={retention}"),
        );
        let mut world = served(&[&interval, &retention, "metadata.log.segment.ms=1000"]);
        for number in 0..24 {
            create(&mut world, &format!("t{number}"));
            world.pass(Duration::from_secs(120));
        }
        let found = world.disk.names().filter(|name| name.ends_with(".checkpoint") && name.starts_with("0")).count();
        assert!(most.contains(&found), "{interval} {retention}: {found} snapshots");
    }
}

#[test]
fn a_new_segment_begins_when_the_last_one_is_old() {
    let segments = ["604800000", "120000"].map(|age| {
        let mut world = served(&[&format!("metadata.log.segment.ms={age}")]);
        for number in 0..30 {
            create(&mut world, &format!("t{number}"));
            world.pass(Duration::from_secs(60));
        }
        world.disk.names().filter(|name| name.ends_with(".log")).count()
    });
    assert!(segments[0] == 1 && segments[1] > 5, "{segments:?}");
}

#[test]
fn the_metadata_log_is_cut_when_it_is_too_large() {
    let starts = ["1000", "-1"].map(|most| {
        let retention = format!("metadata.max.retention.bytes={most}");
        let mut world = served(&[
            &retention,
            "metadata.log.max.record.bytes.between.snapshots=3000",
            "metadata.log.segment.ms=1000",
        ]);
        for number in 0..60 {
            create(&mut world, &format!("t{number}"));
            world.pass(Duration::from_secs(60));
        }
        world.status().log_start
    });
    assert!(starts[0] > 0 && starts[1] == 0, "{starts:?}");
}

/// Changes settings of a topic. Returns the error code and the error message.
fn alter(world: &mut World, topic: &str, set: &[(&str, &str)]) -> (i16, String) {
    let config = |(name, value): &(&str, &str)| AlterableConfig {
        name: (*name).into(),
        config_operation: 0,
        value: Some((*value).into()),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: 2,
        resource_name: topic.into(),
        configs: set.iter().map(config).collect(),
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let answer = world.ask(1, &request).responses.remove(0);
    (answer.error_code, answer.error_message.map(|message| message.to_string()).unwrap_or_default())
}

#[test]
fn invalid_stored_settings_of_a_topic_are_shown_and_can_be_corrected() {
    let mut world = served(&[]);
    create(&mut world, "t");
    let stored = [("retention.ms", "-1"), ("segment.ms", "1234567"), ("flush.ms", "7654321")];
    assert_eq!(alter(&mut world, "t", &stored).0, 0);
    world.disk.replace_in_log(b"1234567", b"1234-67");
    world.disk.replace_in_log(b"7654321", b"7654-21");
    let mut world = world.restart_node();
    let resource = describe_configs_request::DescribeConfigsResource {
        resource_type: 2,
        resource_name: "t".into(),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let described = world.ask(4, &request).results.remove(0);
    let shown = |name: &str| {
        let entry = described.configs.iter().find(|entry| entry.name == name).expect("it is described");
        (entry.value.as_deref(), entry.config_source)
    };
    assert_eq!(described.error_code, 0);
    assert_eq!([shown("retention.ms"), shown("segment.ms")], [(Some("-1"), 1), (Some("1234-67"), 1)]);

    let refused = alter(&mut world, "t", &[("segment.ms", "1234567")]);
    assert_eq!(refused.0, ErrorCode::InvalidConfig.code(), "the other one is still invalid");
    assert!(refused.1.contains("flush.ms"), "{}", refused.1);
    assert_eq!(alter(&mut world, "t", &[("segment.ms", "1234567"), ("flush.ms", "7654321")]).0, 0);
    let assignment = world.plane().assignment("t", 0).clone();
    let mut expected = stored.map(|(name, value)| (name.to_owned(), value.to_owned()));
    expected.sort();
    assert_eq!(assignment.config, expected);
}
