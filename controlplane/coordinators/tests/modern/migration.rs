//! Groups that change between the classic protocol and the consumer protocol.

use super::members::{Consumer, WITHOUT_DELAYS, listed, member_ids};
use crate::common::World;
use crate::common::groups::{commit, join, protocol, sync};
use pollux_coordinators::AppendResult;
use std::time::Duration;
use wire::messages::*;
use wire::{Decoder, ErrorCode, KafkaString, Message};

fn embedded(message: &impl Message) -> Vec<u8> {
    [&[0, 3], &message.to_bytes(3).unwrap()[..]].concat()
}

/// Partitions of "orders", as a leader assigns them.
pub fn classic_assignment(partitions: &[i32]) -> Vec<u8> {
    let topic = consumer_protocol_assignment::TopicPartition { topic: "orders".into(), partitions: partitions.into() };
    embedded(&ConsumerProtocolAssignment { assigned_partitions: vec![topic], user_data: None })
}

/// A cooperative consumer of the classic protocol.
struct Classic {
    id: KafkaString,
    generation: i32,
    owned: Vec<i32>,
}

impl Classic {
    /// The only member of a stable group.
    fn alone(world: &mut World) -> Classic {
        let (id, token) = world.enter("g");
        world.pass_until_answered(token);
        let generation = world.join_result(token).generation_id;
        world.call(5, sync("g", &id, generation, &[(&id, &classic_assignment(&[0, 1, 2]))]));
        Classic { id, generation, owned: vec![0, 1, 2] }
    }

    fn join_request(&self) -> JoinGroupRequest {
        let owned =
            consumer_protocol_subscription::TopicPartition { topic: "orders".into(), partitions: self.owned.clone() };
        let topics = vec!["orders".into()];
        let subscription = ConsumerProtocolSubscription { topics, owned_partitions: vec![owned], ..Default::default() };
        JoinGroupRequest { protocols: vec![protocol("range", &embedded(&subscription))], ..join("g", &self.id) }
    }

    /// Follows a rebalance of a consumer group. Returns the number of its partitions.
    fn rejoin(&mut self, world: &mut World) -> usize {
        assert_eq!(world.beat("g", &self.id, self.generation), ErrorCode::RebalanceInProgress);
        self.generation = world.call(9, self.join_request()).generation_id;
        let bytes = world.call(5, sync("g", &self.id, self.generation, &[])).assignment;
        let assignment = ConsumerProtocolAssignment::decode(&mut Decoder::new(&bytes[2..]), 3).unwrap();
        self.owned = assignment.assigned_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        self.owned.len()
    }
}

/// A stable group with one member of each protocol.
fn mixed(world: &mut World) -> (Classic, Consumer) {
    let mut classic = Classic::alone(world);
    let mut consumer = Consumer::new("new").joined(world);
    assert_eq!(classic.rejoin(world), 2);
    assert_eq!(consumer.beat(world), 0, "the classic member has not confirmed");
    classic.rejoin(world);
    assert_eq!(consumer.beat(world), 1);
    (classic, consumer)
}

#[test]
fn the_rebalance_after_a_downgrade_survives_a_move_of_the_coordinator() {
    let mut world = World::new(WITHOUT_DELAYS);
    let (classic, consumer) = mixed(&mut world);
    consumer.leaving(-1).try_beat(&mut world);
    for mut world in [world.replayed(), world] {
        assert_eq!(listed(&mut world), ["classic PreparingRebalance"]);
        assert_eq!(world.beat("g", &classic.id, classic.generation), ErrorCode::RebalanceInProgress);
    }
}

#[test]
fn an_upgrade_during_a_rebalance_respects_owned_partitions() {
    let mut world = World::new(WITHOUT_DELAYS);
    let classic = Classic::alone(&mut world);
    world.call(9, classic.join_request());
    // This join makes the group drop its assignments.
    let (_, waiting) = world.enter("g");
    assert_eq!(Consumer::new("new").beat(&mut world), 0);
    assert_eq!(world.error_of::<JoinGroupResponse>(waiting), ErrorCode::RebalanceInProgress);
}

#[test]
fn a_refused_downgrade_brings_the_consumer_group_back() {
    let mut world = World::new(WITHOUT_DELAYS);
    let (classic, consumer) = mixed(&mut world);
    world.holding = true;
    world.ask(1, consumer.leaving(-1).0);
    let (_, waiting) = world.enter("g");
    world.end_append(AppendResult::Refused(ErrorCode::NotEnoughReplicas));
    world.holding = false;
    assert_eq!(world.error_of::<JoinGroupResponse>(waiting), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(listed(&mut world), ["consumer Stable"]);
    assert_eq!(member_ids(&mut world), [classic.id, consumer.0.member_id]);
    world.pass(Duration::from_secs(45));
    assert_eq!(listed(&mut world), ["consumer Empty"], "both members have sessions again");
}

#[test]
fn the_migration_policy_decides_both_directions() {
    let with = |policy| World::new(&[WITHOUT_DELAYS, &[("group.consumer.migration.policy", policy)]].concat());
    let mut world = with("downgrade");
    Classic::alone(&mut world);
    assert_eq!(Consumer::new("new").try_beat(&mut world), ErrorCode::GroupIdNotFound);

    let mut world = with("upgrade");
    let (mut classic, consumer) = mixed(&mut world);
    consumer.leaving(-1).try_beat(&mut world);
    world.beat("g", &classic.id, classic.generation);
    assert_eq!(classic.rejoin(&mut world), 3, "the heartbeat of a classic member has started the assignor");
    assert_eq!(listed(&mut world), ["consumer Stable"]);
}

#[test]
fn a_refused_member_does_not_disturb_a_classic_rebalance() {
    let mut world = World::new(WITHOUT_DELAYS);
    let classic = Classic::alone(&mut world);
    let (_, waiting) = world.enter("g");
    assert_eq!(Consumer::new("new").with_pattern("(").try_beat(&mut world), ErrorCode::InvalidRegularExpression);
    world.call(9, classic.join_request());
    assert_eq!(world.join_result(waiting).generation_id, classic.generation + 1);
}

#[test]
fn the_last_consumer_leaves_a_group_that_is_too_large_to_downgrade() {
    let small = [("message.max.bytes", "1000"), ("offsets.topic.compression.codec", "1")];
    let mut world = World::new(&[WITHOUT_DELAYS, &small].concat());
    let consumer = Consumer::new("new").joined(&mut world);
    for _ in 0..50 {
        world.enter("g");
    }
    assert_eq!(consumer.leaving(-1).try_beat(&mut world), ErrorCode::None);
    assert_eq!(member_ids(&mut world).len(), 50);
}

#[test]
fn two_refused_conversions_leave_the_first_group() {
    let mut world = World::new(WITHOUT_DELAYS);
    world.call(9, commit("g", "orders", &[(0, 1)]));
    world.holding = true;
    world.ask(1, Consumer::new("new").0);
    world.ask(1, Consumer::new("new").leaving(-1).0);
    world.enter("g");
    world.end_append(AppendResult::Refused(ErrorCode::NotEnoughReplicas));
    assert_eq!(listed(&mut world), ["classic Empty"]);
}
