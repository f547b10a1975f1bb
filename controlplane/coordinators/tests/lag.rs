//! The lag of groups for the metrics.

use crate::common::groups::{commit, commit_as};
use crate::common::{World, error};
use crate::modern::members::{Consumer, WITHOUT_DELAYS, Worker};
use crate::share::support::{ACKNOWLEDGED, HOME, SECOND, node, orders, record, write};
use base::{Monotonic, NodeId, Offset, PartitionIndex};
use pollux_coordinators::{CoordinatorEvent, CoordinatorKind, ShareEvent, ShareOutput, TopicEvent};
use wire::ErrorCode;
use wire::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use wire::messages::{ListOffsetsResponse, OffsetCommitRequest};

/// The high watermark of each partition that this node leads.
const END: i64 = 100;

fn store(world: &mut World, request: OffsetCommitRequest) {
    assert!(world.commit_errors(9, request).iter().all(|it| *it == ErrorCode::None));
}

/// Answers for the data plane, and returns the number of questions.
fn list_ends(world: &mut World) -> usize {
    let id_of = |it: &ShareOutput| if let ShareOutput::ListEnd { id, .. } = it { Some(*id) } else { None };
    let asked: Vec<_> = world.share_outputs.extract_if(.., |it| id_of(it).is_some()).collect();
    for id in asked.iter().filter_map(id_of) {
        world.raw_event(CoordinatorEvent::Share(ShareEvent::EndListed { id, end: Ok(Offset(END)) }));
    }
    asked.len()
}

fn measure(world: &mut World, series_max: usize) {
    world.event(CoordinatorEvent::MeasureLag { series_max });
    list_ends(world);
    world.settle();
}

fn lags(world: &World) -> Vec<String> {
    assert!(!world.coordinators.is_measuring_lag());
    let report = world.coordinators.lag_report(world.now.monotonic).expect("a report");
    let lines =
        report.lags.iter().map(|(key, lag)| format!("{} {} {:?}", key.group, key.topic, lag.map(|it| it.records)));
    lines.chain((report.omitted > 0).then(|| format!("{} omitted", report.omitted))).collect()
}

#[test]
fn classic_consumer_and_streams_groups_lag_by_their_committed_offsets() {
    type Join = fn(&mut World) -> (String, i32);
    let joins: [Join; 3] = [
        |world| {
            let (members, generation) = world.stable("g", 1);
            (members[0].to_string(), generation)
        },
        |world| ("a".to_owned(), Consumer::new("a").joined(world).0.member_epoch),
        |world| {
            let mut worker = Worker::new("a", "p");
            worker.beat(world);
            ("a".to_owned(), worker.0.member_epoch)
        },
    ];
    for join in joins {
        let mut world = World::new(WITHOUT_DELAYS);
        let (member, epoch) = join(&mut world);
        measure(&mut world, 9);
        assert!(lags(&world).is_empty(), "a group without offsets has no lag");
        store(&mut world, commit_as("g", &member, epoch, &[(0, 93), (1, i64::MAX), (2, -1)]));
        measure(&mut world, 9);
        assert_eq!(lags(&world), ["g orders Some(7)"]);
        world.pass(121 * SECOND);
        assert_eq!(world.share_outputs, [], "only a scrape asks, and it creates no topic");
        assert_eq!(world.coordinators.lag_report(world.now.monotonic), None);
    }
}

#[test]
fn the_lag_in_time_grows_while_a_record_waits() {
    let mut world = World::new(&[]);
    let seconds_later = |world: &mut World, seconds: u32| {
        world.pass(seconds * SECOND);
        measure(world, 9);
        let report = world.coordinators.lag_report(world.now.monotonic).expect("a report");
        Vec::from_iter(report.lags.values().map(|lag| lag.expect("a lag").time.as_secs()))
    };
    store(&mut world, commit("a", "orders", &[(0, END - 1), (1, END)]));
    store(&mut world, commit("b", "orders", &[(0, END - 2)]));
    store(&mut world, commit("c", "orders", &[(0, END)]));
    assert_eq!(seconds_later(&mut world, 0), [0, 0, 0]);
    assert_eq!(seconds_later(&mut world, 600), [600, 600, 0]);
    world.topics.set(base::TRANSACTION_TOPIC, 1);
    assert_eq!(seconds_later(&mut world, 1), [0, 601, 0], "the last offset may be a marker");
    store(&mut world, commit("b", "orders", &[(0, END)]));
    assert_eq!(seconds_later(&mut world, 1), [0, 0, 0]);
}

#[test]
fn a_share_group_lags_by_its_unfinished_records_wherever_its_state_is() {
    let mut coordinator = node(&[]);
    coordinator.alter(&[(0, 3), (1, 90), (2, -1)]).unwrap();
    coordinator.try_call(0, write(4, &[record(6, ACKNOWLEDGED, 1)]));
    measure(&mut coordinator, 9);
    assert_eq!(lags(&coordinator), ["g orders Some(105)"]);

    let mut world = coordinator.successor();
    world.topics.other_leaders.insert(HOME, NodeId(2));
    measure(&mut world, 9);
    world.exchange(&mut coordinator);
    assert_eq!(lags(&world), ["g orders Some(105)"]);
    measure(&mut world, 9);
    let (id, _) = world.sent();
    world.receive(id, None);
    assert_eq!(lags(&world), ["g orders None"]);
}

#[test]
fn a_leader_that_fails_makes_only_the_lag_of_its_readers_unknown() {
    let mut world = World::new(&[]);
    world.topics.other_leaders.insert(orders(1), NodeId(2));
    store(&mut world, commit("a", "orders", &[(0, END), (1, 20)]));
    store(&mut world, commit("b", "orders", &[(0, END)]));
    let response = |error_code, offset| {
        let found = ListOffsetsPartitionResponse { partition_index: 1, error_code, offset, ..Default::default() };
        let topic = ListOffsetsTopicResponse { name: "orders".into(), partitions: vec![found], ..Default::default() };
        Some(ListOffsetsResponse { topics: vec![topic], ..Default::default() }.into())
    };
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    for (code, end, expected) in [(denied, 0, "a orders None"), (0, -1, "a orders None"), (0, 50, "a orders Some(30)")]
    {
        measure(&mut world, 9);
        let (id, _) = world.sent();
        world.receive(id, response(code, end));
        assert_eq!(lags(&world), [expected, "b orders Some(0)"], "{:?}", error(code));
    }
    (0..2).for_each(|_| measure(&mut world, 9));
    let (late, _) = world.sent();
    assert_eq!(world.share_outputs, [], "two scrapes share a measurement");
    world.event(CoordinatorEvent::LinkLost);
    world.pass(2 * SECOND);
    world.receive(late, response(0, 50));
    assert_eq!(lags(&world), ["a orders None", "b orders Some(0)"]);

    measure(&mut world, 9);
    let resigned = TopicEvent::Resigned { partition: PartitionIndex(0), epoch: None };
    world.event(CoordinatorEvent::Topic(CoordinatorKind::Group, resigned));
    world.pass(2 * SECOND);
    assert_eq!(world.coordinators.lag_report(world.now.monotonic), None, "the new coordinator reports the groups");
}

#[test]
fn many_groups_take_many_events_and_the_first_ones_get_a_series() {
    let mut world = World::unloaded(&[], 3);
    (0..3).for_each(|shard| world.lead(shard));
    for id in (0..3000).map(|number| format!("g{number:04}")).chain(["a".repeat(1025)]) {
        store(&mut world, commit(&id, "orders", &[(0, 1), (2, 99)]));
    }
    world.topics.set("omitted", 5);
    store(&mut world, commit("z", "omitted", &[(0, 1)]));
    world.raw_event(CoordinatorEvent::MeasureLag { series_max: 2 });
    let mut questions = Vec::new();
    while world.coordinators.next_deadline() == Some(Monotonic::ZERO) {
        assert!(world.coordinators.next_timer() > Some(Monotonic::ZERO), "the measurement hides no timer");
        world.raw_event(CoordinatorEvent::Time { until: Monotonic::ZERO });
        questions.push(list_ends(&mut world));
    }
    assert!(questions.len() > 10, "{} events", questions.len());
    assert_eq!(questions.iter().sum::<usize>(), 3, "one question for each partition that a series needs");
    assert_eq!(lags(&world), ["g0000 orders Some(100)", "g0001 orders Some(100)", "3000 omitted"]);
    world.raw_event(CoordinatorEvent::MeasureLag { series_max: 0 });
    assert!(lags(&world).is_empty(), "the first event ends it");
}

#[test]
fn a_measurement_leaves_connections_to_a_slow_broker_for_acknowledgements() {
    let mut world = World::new(&[]);
    world.topics.set("orders", 2_000);
    world.topics.other_leaders.extend((0..2_000).map(|index| (orders(index), NodeId(2))));
    store(&mut world, commit("g", "orders", &[(0, 1)]));
    for _ in 0..2 {
        measure(&mut world, 1);
        world.pass(2 * SECOND);
        assert_eq!(lags(&world), ["g orders None"]);
        assert_eq!(world.share_outputs.len(), 2, "requests without an answer");
    }
}

#[test]
fn a_measurement_ends_although_nobody_answers_for_many_partitions() {
    let mut world = World::new(&[]);
    world.topics.set("orders", 23_000);
    store(&mut world, commit("g", "orders", &[(0, 1)]));
    world.event(CoordinatorEvent::MeasureLag { series_max: 1 });
    assert_eq!(world.share_outputs.len(), 2_000);
    world.pass(20 * SECOND);
    assert_eq!(lags(&world), ["g orders None"]);
}
