//! Members of the streams protocol.

use super::members::{WITHOUT_DELAYS, Worker, listed};
use crate::common::World;
use crate::compacted::lasting_keys;
use std::time::Duration;
use wire::messages::streams_group_heartbeat_request::Endpoint;
use wire::{Decoder, GroupRecordKey};

/// Two processes, each with a copy of all three tasks.
fn with_standbys() -> (World, [Worker; 2]) {
    let mut world = World::new(WITHOUT_DELAYS);
    world.topics.set("counts", 3);
    world.topics.group_settings.insert(("g", "streams.num.standby.replicas"), "1");
    let [mut first, mut second] = [Worker::new("a", "p"), Worker::new("b", "q")];
    assert_eq!(first.beat(&mut world), [3, 0]);
    assert_eq!(second.beat(&mut world), [0, 2]);
    assert_eq!(first.beat(&mut world), [2, 1], "the task becomes a standby without a pause");
    assert_eq!(second.beat(&mut world), [0, 2], "the first member has not confirmed");
    first.beat(&mut world);
    assert_eq!(second.beat(&mut world), [1, 2]);
    (world, [first, second])
}

#[test]
fn tasks_wait_for_internal_topics_and_for_the_initial_delay() {
    let mut world = World::new(&[]);
    let mut worker = Worker::new("a", "p");
    worker.beat(&mut world);
    assert_eq!(listed(&mut world), ["streams NotReady"]);
    let topic = world.topics_to_create.pop().unwrap();
    world.topics.set(&topic.name, topic.num_partitions as u32);
    assert_eq!(worker.beat(&mut world), [0, 0]);
    world.pass(Duration::from_secs(3));
    assert_eq!(listed(&mut world), ["streams Reconciling"]);
    assert_eq!(worker.beat(&mut world), [3, 0]);
}

#[test]
fn another_coordinator_goes_on_without_a_rebalance() {
    let (world, [mut first, _]) = with_standbys();
    let mut world = world.replayed();
    assert_eq!(first.beat(&mut world), [2, 1]);
    assert_eq!(listed(&mut world), ["streams Stable"]);
}

#[test]
fn a_member_that_has_missed_a_promotion_gets_its_tasks_again() {
    let (mut world, [mut first, mut second]) = with_standbys();
    first.0.member_epoch = -1;
    world.call(1, first.0);
    second.clone().beat(&mut world);
    assert_eq!(second.beat(&mut world), [3, 0]);
}

#[test]
fn a_member_that_has_missed_a_promotion_keeps_the_task_until_it_revokes_the_standby() {
    let (mut world, [mut first, mut second]) = with_standbys();
    second.0.member_epoch = -1;
    world.call(1, second.0);
    assert_eq!(first.clone().beat(&mut world), [3, 0]);
    world.topics.group_settings.clear();
    let mut thread = Worker::new("c", "p");
    thread.beat(&mut world);
    for _ in 0..3 {
        assert_eq!(first.clone().beat(&mut world), [2, 0]);
        assert_eq!(thread.beat(&mut world), [0, 0], "the process still runs the task as a standby");
    }
    first.beat(&mut world);
    first.beat(&mut world);
    assert_eq!(thread.beat(&mut world), [1, 0]);
}

#[test]
fn a_member_that_has_missed_a_promotion_need_not_confirm_its_demotion() {
    let (mut world, [mut first, mut second]) = with_standbys();
    second.0.member_epoch = -1;
    world.call(1, second.0);
    assert_eq!(first.clone().beat(&mut world), [3, 0]);
    let mut third = Worker::new("c", "r");
    assert_eq!(third.beat(&mut world), [0, 2]);
    assert_eq!(first.beat(&mut world), [2, 1], "its tasks do not change, so a client does not report them again");
    assert_eq!(third.beat(&mut world), [1, 2]);
}

#[test]
fn a_process_runs_a_task_only_once() {
    let (mut world, [mut first, _]) = with_standbys();
    let mut thread = Worker::new("c", "p");
    for _ in 0..3 {
        let tasks = [thread.beat(&mut world), first.beat(&mut world)];
        assert!(tasks.as_flattened().iter().sum::<usize>() <= 3, "{tasks:?}");
    }
    assert_eq!(thread.beat(&mut world)[0], 1);
}

#[test]
fn a_member_that_waits_for_the_assignor_has_the_records_that_kafka_needs() {
    let mut world = World::new(WITHOUT_DELAYS);
    world.holding_jobs = true;
    world.ask(1, Worker::new("a", "p").0);
    world.pass(Duration::from_secs(1));
    let mut keys = lasting_keys(&world).into_iter().map(|key| GroupRecordKey::decode(&mut Decoder::new(&key)).unwrap());
    assert!(keys.any(|key| matches!(key, GroupRecordKey::StreamsGroupCurrentMemberAssignment(_))));
}

#[test]
fn a_new_endpoint_reaches_the_others_if_its_heartbeat_is_repeated() {
    let (mut world, [mut first, second]) = with_standbys();
    first.0.user_endpoint = Some(Endpoint { host: "new".into(), port: 80, ..Default::default() });
    world.holding_jobs = true;
    world.ask(1, first.0.clone());
    world.holding_jobs = false;
    first.beat(&mut world);
    assert_eq!(world.call(1, second.0).partitions_by_user_endpoint.unwrap()[0].user_endpoint.host, "new");
}
