//! The settings `topic.policy.*`.

use crate::common::bench::Bench;
use image::resource_type::{BROKER, TOPIC};
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::create_partitions_request::CreatePartitionsTopic;
use wire::messages::{AlterPartitionReassignmentsRequest, CreatePartitionsRequest};
use wire::{ErrorCode, ResponseKind};

const POLICY: [(&str, &str); 7] = [
    ("name.pattern", r"[a-z]+\.[a-z]+"),
    ("exempt.pattern", "_schemas"),
    ("partitions.min", "2"),
    ("partitions.max", "4"),
    ("replicas.min", "2"),
    ("replicas.max", "3"),
    ("settings", "retention.ms=1000..5000,cleanup.policy=delete"),
];
const VIOLATION: i16 = ErrorCode::PolicyViolation as i16;

/// The topic `old` breaks each bound, because it is older than the policy.
fn with_policy() -> Bench {
    let mut bench = Bench::with_brokers(4);
    assert_eq!(bench.create("old", 1, 1, &[("retention.ms", "-1")]).0, 0);
    for (name, value) in POLICY {
        assert_eq!(bench.configure(BROKER, "", &format!("topic.policy.{name}"), Some(value)).0, 0);
    }
    bench
}

fn grow(bench: &mut Bench, name: &str, count: i32) -> i16 {
    let topics = vec![CreatePartitionsTopic { name: name.into(), count, assignments: None, ..Default::default() }];
    let request = CreatePartitionsRequest { topics, ..Default::default() };
    let ResponseKind::CreatePartitions(response) = bench.ask(request).0 else { unreachable!() };
    response.results[0].error_code
}

fn reassign(bench: &mut Bench, name: &str, replicas: &[i32]) -> i16 {
    let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: name.into(), partitions, ..Default::default() }];
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    let ResponseKind::AlterPartitionReassignments(response) = bench.ask(request).0 else { unreachable!() };
    response.responses[0].partitions[0].error_code
}

#[test]
fn a_new_topic_has_to_keep_the_bounds() {
    let mut bench = with_policy();
    for (name, partitions, replicas, set, broken) in [
        ("Orders", 2, 2, &[][..], "name.pattern"),
        ("a.b", 1, 2, &[], "partitions.min"),
        ("a.b", 5, 2, &[], "partitions.max"),
        ("a.b", 2, 1, &[], "replicas.min"),
        ("a.b", 2, 4, &[], "replicas.max"),
        ("a.b", 2, 2, &[("retention.ms", "-1")], "settings"),
        ("a.b", 2, 2, &[("cleanup.policy", "compact")], "settings"),
    ] {
        let (code, message) = bench.create(name, partitions, replicas, set);
        assert!(code == VIOLATION && message.contains(&format!("topic.policy.{broken}")), "{broken}: {message}");
    }
    assert_eq!(bench.controller.image().topics.len(), 1);
    assert_eq!(bench.create("a.b", 4, 3, &[("retention.ms", "5000")]).0, 0);
    assert_eq!(bench.create("a.c", -1, -1, &[]).0, 0, "the defaults are two partitions and two replicas");
    assert_eq!(bench.configure(BROKER, "", "topic.policy.partitions.min", Some("3")).0, 0);
    assert_eq!(bench.create("a.d", -1, -1, &[]).0, VIOLATION);
}

#[test]
fn internal_and_exempt_topics_are_spared() {
    let mut bench = with_policy();
    for name in [base::GROUP_TOPIC, base::TRANSACTION_TOPIC, base::SHARE_TOPIC, "__remote_log_metadata", "_schemas"] {
        assert_eq!(bench.create(name, 50, 1, &[("cleanup.policy", "compact")]).0, 0, "{name}");
        assert_eq!(bench.configure(TOPIC, name, "retention.ms", Some("-1")).0, 0, "{name}");
    }
    assert_eq!(bench.create("__other", 2, 2, &[]).0, VIOLATION);
}

#[test]
fn a_change_cannot_lead_a_topic_out_of_the_bounds() {
    let mut bench = with_policy();
    assert_eq!(bench.create("a.b", 2, 2, &[]).0, 0);
    assert_eq!([grow(&mut bench, "a.b", 5), grow(&mut bench, "a.b", 4)], [VIOLATION, 0]);
    assert_eq!([reassign(&mut bench, "a.b", &[1]), reassign(&mut bench, "a.b", &[1, 2, 3, 4])], [VIOLATION; 2]);
    assert_eq!(bench.configure(TOPIC, "a.b", "retention.ms", Some("999")).0, VIOLATION);
    assert_eq!(bench.configure(TOPIC, "a.b", "retention.ms", Some("1000")).0, 0);
}

#[test]
fn an_older_topic_can_still_be_moved_and_changed() {
    let mut bench = with_policy();
    assert_eq!(bench.configure(TOPIC, "old", "leader.replication.throttled.replicas", Some("*")).0, 0);
    assert_eq!(reassign(&mut bench, "old", &[4]), 0);
    assert_eq!(bench.configure(TOPIC, "old", "retention.ms", Some("-1")).0, 0, "that is no change");
    assert_eq!(bench.configure(TOPIC, "old", "retention.ms", None).0, 0);
}

#[test]
fn the_controller_stores_no_bound_that_it_could_not_obey() {
    let mut bench = with_policy();
    for (name, value) in [("name.pattern", "("), ("partitions.max", "many"), ("settings", "retention.ms")] {
        let refusal = bench.configure(BROKER, "", &format!("topic.policy.{name}"), Some(value));
        assert_eq!(refusal.0, ErrorCode::InvalidConfig.code(), "{name}: {}", refusal.1);
    }
}
