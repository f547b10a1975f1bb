//! Members of all protocols act at random on the same group ids, while jobs are late and appends are refused.

use super::members::{Consumer, WITHOUT_DELAYS, Worker};
use super::migration::classic_assignment;
use crate::common::World;
use crate::common::groups::{commit, join_static, leave, sync};
use crate::compacted::{compare, lasting_keys};
use base::{PartitionIndex, Random, SortedSet};
use pollux_coordinators::{AppendResult, RequestToken};
use std::time::Duration;
use wire::messages::*;
use wire::{ErrorCode, ResponseKind};

const GROUPS: [&str; 2] = ["g", "h"];

enum Actor {
    Consumer(Box<Consumer>),
    Worker(Box<Worker>),
    Classic(JoinGroupRequest),
}

impl Actor {
    fn new(random: &mut Random) -> Actor {
        let group = GROUPS[random.below(2) as usize];
        let id = format!("m{}", random.below(6));
        let instance = format!("i{}", random.below(3));
        let instance_id = random.chance(1, 3).then(|| instance.as_str().into());
        let group_id = group.into();
        match random.below(7) {
            0..3 => {
                let pattern = ["", "ord.*", "bills|counts"][random.below(3) as usize];
                let plain =
                    if pattern.is_empty() { Consumer::new(&id) } else { Consumer::new(&id).with_pattern(pattern) };
                Actor::Consumer(Box::new(Consumer(ConsumerGroupHeartbeatRequest { group_id, instance_id, ..plain.0 })))
            }
            3 | 4 => {
                let plain = Worker::new(&id, &instance);
                Actor::Worker(Box::new(Worker(StreamsGroupHeartbeatRequest { group_id, instance_id, ..plain.0 })))
            }
            _ => Actor::Classic(join_static(group, "", &instance)),
        }
    }

    fn act(&self, world: &mut World, random: &mut Random) -> RequestToken {
        let leaves = random.chance(1, 5).then(|| -1 - random.below(2) as i32);
        match self {
            Actor::Consumer(member) => world.ask(1, member.leaving(leaves.unwrap_or(member.0.member_epoch)).0),
            Actor::Worker(member) => {
                let member_epoch = leaves.unwrap_or(member.0.member_epoch);
                world.ask(1, StreamsGroupHeartbeatRequest { member_epoch, ..member.0.clone() })
            }
            Actor::Classic(join) if leaves.is_some() => world.ask(5, leave(&join.group_id, &[(&join.member_id, None)])),
            Actor::Classic(join) => world.ask(9, join.clone()),
        }
    }

    /// After an error or its leave, another member takes the place.
    fn hear(&mut self, world: &mut World, random: &mut Random, response: ResponseKind) {
        match (&mut *self, response) {
            (Actor::Consumer(member), ResponseKind::ConsumerGroupHeartbeat(response)) if response.member_epoch > 0 => {
                member.take(response);
            }
            (Actor::Worker(member), ResponseKind::StreamsGroupHeartbeat(response)) if response.member_epoch > 0 => {
                member.take(response);
            }
            (Actor::Classic(join), ResponseKind::JoinGroup(response)) if response.error_code == 0 => {
                join.member_id = response.member_id;
                let assignment = classic_assignment(&[0, 1]);
                world.ask(
                    5,
                    sync(&join.group_id, &join.member_id, response.generation_id, &[(&join.member_id, &assignment)]),
                );
            }
            _ => *self = Actor::new(random),
        }
    }
}

/// The consumer groups and streams groups. The described topology depends on whether a heartbeat has checked it.
pub fn descriptions(world: &mut World) -> impl PartialEq + std::fmt::Debug + use<> {
    let ids = || GROUPS.map(Into::into).to_vec();
    let mut consumers = world.call(1, ConsumerGroupDescribeRequest { group_ids: ids(), ..Default::default() }).groups;
    let mut streams = world.call(1, StreamsGroupDescribeRequest { group_ids: ids(), ..Default::default() }).groups;
    consumers.retain(|group| group.error_code == 0);
    streams.retain(|group| group.error_code == 0);
    streams.iter_mut().for_each(|group| group.topology.as_mut().unwrap().subtopologies = None);
    for group in &consumers {
        let topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
        let held: Vec<_> =
            topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, index))).collect();
        assert_eq!(held.len(), SortedSet::from_iter(&held).len(), "{group:?}");
    }
    (consumers, streams)
}

fn disturb(world: &mut World, random: &mut Random) {
    let group = GROUPS[random.below(2) as usize];
    match random.below(40) {
        0..4 => world.pass(Duration::from_millis(random.below(4_000))),
        4 => world.pass(Duration::from_secs(30)),
        5 => _ = world.topics.set("bills", 1 + random.below(4) as u32),
        6 => world.topics.delete("bills"),
        7 => _ = world.ask(9, commit(group, "orders", &[(0, 1)])),
        8 | 9 => _ = world.ask(2, DeleteGroupsRequest { groups_names: vec![group.into()], ..Default::default() }),
        10..13 if !world.appends.is_empty() => world.end_append(AppendResult::Refused(ErrorCode::NotEnoughReplicas)),
        13..24 if !world.jobs.is_empty() => {
            world.jobs.rotate_left(random.below(2) as usize);
            world.finish_job();
        }
        _ if !world.appends.is_empty() => world.finish_append(),
        _ => {}
    }
    world.end_turn();
}

/// Also collects the changes of kind that groups went through.
fn played(seed: u64, conversions: &mut SortedSet<(&str, &str)>) -> World {
    let mut random = Random::from_seed(seed);
    let mut world = World::new(&[WITHOUT_DELAYS, &[("group.streams.num.standby.replicas", "1")]].concat());
    world.topics.set("counts", 3);
    world.holding = true;
    let mut actors: Vec<(Actor, Option<RequestToken>)> = (0..5).map(|_| (Actor::new(&mut random), None)).collect();
    let kinds = |world: &World| -> SortedSet<&str> {
        world.coordinators.group_statistics().groups.iter().filter(|it| it.count > 0).map(|it| it.kind).collect()
    };
    for _ in 0..250 {
        let (actor, asked) = &mut actors[random.below(5) as usize];
        if let Some(response) = asked.and_then(|token| world.answer(token)) {
            *asked = None;
            actor.hear(&mut world, &mut random, response);
        }
        let before = kinds(&world);
        asked.get_or_insert_with(|| actor.act(&mut world, &mut random));
        let after = kinds(&world);
        conversions.extend(before.difference(&after).copied().zip(after.difference(&before).copied()));
        disturb(&mut world, &mut random);
    }
    world.holding = false;
    world.pass(Duration::from_millis(20));
    world
}

#[test]
fn the_state_equals_the_log_and_nothing_outlasts_the_members() {
    let mut conversions = SortedSet::new();
    for seed in 0..60 {
        let mut world = played(seed, &mut conversions);
        assert_eq!(descriptions(&mut world), descriptions(&mut world.replayed()), "seed {seed}");
        world.pass(Duration::from_secs(1200));
        assert_eq!(world.unanswered(), 0, "seed {seed}");
        world.call(2, DeleteGroupsRequest { groups_names: GROUPS.map(Into::into).into(), ..Default::default() });
        assert_eq!(lasting_keys(&world), Vec::<bytes::Bytes>::new(), "seed {seed}");
        assert_eq!(world.coordinators.group_statistics().members_bytes, 0, "seed {seed}");
    }
    let all = [("classic", "consumer"), ("classic", "streams"), ("consumer", "classic"), ("streams", "classic")];
    assert_eq!(conversions, all.into());
}

#[test]
fn every_compaction_loads_the_same_state_across_conversions() {
    let mut removed = 0;
    for seed in 0..20 {
        let world = played(seed, &mut SortedSet::new());
        removed += compare(&world, &world.logs[&PartitionIndex(0)], seed);
    }
    assert!(removed > 2_000, "only {removed} records were removed");
}
