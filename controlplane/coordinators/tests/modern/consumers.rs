//! Members of the consumer protocol.

use super::members::{Consumer, WITHOUT_DELAYS, described, listed, member_ids, stabilize};
use crate::common::groups::{commit, commit_as};
use crate::common::{World, denying};
use access::{AclOperation, AclResource};
use base::{PartitionIndex, SortedSet};
use std::time::Duration;
use wire::{Decoder, ErrorCode, GroupRecordKey};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_partition_moves_only_after_its_revocation_also_with_another_coordinator() {
    let mut world = World::new(WITHOUT_DELAYS);
    let mut first = Consumer::new("a").joined(&mut world);
    let mut second = Consumer::new("b").joined(&mut world);
    assert_eq!(first.try_beat(&mut world), ErrorCode::None);
    let mut world = world.replayed();
    assert_eq!(first.beat(&mut world), 2);
    assert_eq!(second.beat(&mut world), 0, "the first member has not confirmed");
    first.beat(&mut world);
    assert_eq!(second.beat(&mut world), 1);
    assert_eq!(listed(&mut world), ["consumer Stable"]);
}

#[test]
fn a_member_that_does_not_revoke_is_removed_after_its_rebalance_timeout() {
    for moves in [false, true] {
        let mut world = World::new(WITHOUT_DELAYS);
        let stubborn = Consumer::new("a").joined(&mut world);
        let mut second = Consumer::new("b").joined(&mut world);
        stubborn.try_beat(&mut world);
        let mut world = if moves { world.replayed() } else { world };
        world.pass(19 * SECOND);
        assert_eq!(stubborn.try_beat(&mut world), ErrorCode::None);
        world.pass(SECOND);
        assert_eq!(stubborn.try_beat(&mut world), ErrorCode::UnknownMemberId);
        assert_eq!(second.beat(&mut world), 3);
    }
}

#[test]
fn any_number_of_lost_responses_fences_nobody() {
    let mut world = World::new(WITHOUT_DELAYS);
    let mut member = Consumer::new("a").with_instance("host");
    member.try_beat(&mut world);
    member.beat(&mut world);
    for partitions in 4..8 {
        world.topics.set("orders", partitions);
        assert_eq!(member.try_beat(&mut world), ErrorCode::None);
    }
    let outdated = member.clone();
    assert_eq!(member.beat(&mut world), 7);
    world.topics.set("orders", 8);
    member.beat(&mut world);
    assert_eq!(outdated.try_beat(&mut world), ErrorCode::FencedMemberEpoch);
}

#[test]
fn a_static_member_keeps_its_partitions_for_one_session() {
    let mut world = World::new(WITHOUT_DELAYS);
    let mut members = [Consumer::new("a").with_instance("host"), Consumer::new("b")];
    stabilize(&mut world, &mut members);
    let [old, mut other] = members;
    let mut new = Consumer::new("c").with_instance("host");
    assert_eq!(new.try_beat(&mut world), ErrorCode::UnreleasedInstanceId);
    old.leaving(-2).try_beat(&mut world);
    new.beat(&mut world);
    assert_eq!(new.partitions(), old.partitions());
    assert_eq!(new.0.member_epoch, old.0.member_epoch, "there was no rebalance");
    new.leaving(-2).try_beat(&mut world);
    world.pass(44 * SECOND);
    assert_eq!(other.beat(&mut world), 1);
    world.pass(SECOND);
    assert_eq!(other.beat(&mut world), 3);
}

#[test]
fn a_join_writes_targets_only_for_the_members_whose_target_changes() {
    let mut world = World::new(WITHOUT_DELAYS);
    world.topics.set("orders", 60);
    let mut members: Vec<Consumer> = (0..20).map(|number| Consumer::new(&format!("m{number}"))).collect();
    stabilize(&mut world, &mut members);
    let before = world.logs[&PartitionIndex(0)].clone();
    Consumer::new("new").joined(&mut world);
    let log = &world.logs[&PartitionIndex(0)];
    assert_eq!(log.count, before.count + 1, "the records before and after the job share an append");
    let records = log.records().split_off(before.end as usize);
    let targets = records.iter().filter_map(|(key, _)| match GroupRecordKey::decode(&mut Decoder::new(key)).unwrap() {
        GroupRecordKey::ConsumerGroupTargetAssignmentMember(key) => Some(key.member_id),
        _ => None,
    });
    let targets: SortedSet<_> = targets.collect();
    let changed = described(&mut world).members.into_iter().filter(|it| it.assignment != it.target_assignment);
    assert_eq!(targets, changed.map(|member| member.member_id).collect());
    assert_eq!(targets.len(), 3);
}

#[test]
fn the_assignment_interval_collects_joins_even_if_the_clock_is_set_back() {
    let mut world = World::new(&[]);
    let mut first = Consumer::new("a").joined(&mut world);
    Consumer::new("b").joined(&mut world);
    assert_eq!(first.beat(&mut world), 3);
    assert_eq!(listed(&mut world), ["consumer Assigning"]);
    world.now.wall.0 -= 3_600_000;
    assert_eq!(first.beat(&mut world), 2);
}

#[test]
fn a_pattern_follows_topics_and_rights() {
    let mut world = World::new(WITHOUT_DELAYS);
    world.authorizer = denying(&[(AclOperation::Describe, AclResource::Topic("log-secret"))]);
    let mut member = Consumer::new("a").with_pattern("log-.*").joined(&mut world);
    assert_eq!(member.beat(&mut world), 0);
    world.topics.set("log-open", 2);
    world.topics.set("log-secret", 5);
    world.pass(11 * SECOND);
    member.beat(&mut world);
    assert_eq!(member.beat(&mut world), 2);
    world.authorizer = denying(&[]);
    for _ in 0..21 {
        world.pass(30 * SECOND);
        assert_eq!(member.beat(&mut world), 2);
    }
    assert_eq!(member.beat(&mut world), 7, "group.consumer.regex.refresh.interval.ms has passed");
    world.topics.delete("log-open");
    assert_eq!(member.beat(&mut world), 5);
}

#[test]
fn the_partitions_of_an_earlier_pattern_go_to_other_members() {
    let mut world = World::new(WITHOUT_DELAYS);
    let mut members = ["a", "b"].map(|id| Consumer::new(id).with_pattern("ord.*").joined(&mut world));
    stabilize(&mut world, &mut members);
    members[0].0.subscribed_topic_regex = Some("nothing".into());
    stabilize(&mut world, &mut members);
    assert_eq!(members.map(|member| member.partitions().len()), [0, 3]);
}

#[test]
fn an_older_epoch_commits_only_partitions_that_the_member_had_then() {
    let mut world = World::new(WITHOUT_DELAYS);
    let mut member = Consumer::new("a").joined(&mut world);
    let old = member.0.member_epoch;
    world.topics.set("orders", 4);
    member.beat(&mut world);
    let mut world = world.replayed();
    assert_eq!(world.commit_errors(9, commit_as("g", "a", old, &[(2, 7)])), [ErrorCode::None]);
    assert_eq!(world.commit_errors(9, commit_as("g", "a", old, &[(2, 8), (3, 8)])), [ErrorCode::StaleMemberEpoch; 2]);
    assert_eq!(world.committed("g", 2), 7);
}

#[test]
fn offsets_expire_unless_a_member_subscribes_to_their_topic() {
    let mut world = World::new(&[("offsets.retention.minutes", "1"), ("offsets.retention.check.interval.ms", "1000")]);
    world.commit_errors(9, commit("g", "orders", &[(0, 5)]));
    let mut member = Consumer::new("a");
    for _ in 0..3 {
        member.beat(&mut world);
        world.pass(30 * SECOND);
    }
    assert_eq!(world.committed("g", 0), 5);
    member.0.subscribed_topic_names = Some(vec!["bills".into()]);
    member.beat(&mut world);
    world.pass(SECOND);
    assert_eq!(world.committed("g", 0), -1);
    world.pass(60 * SECOND);
    assert!(listed(&mut world).is_empty());
}

#[test]
fn the_settings_of_a_group_take_effect() {
    let mut world = World::new(&[]);
    world.topics.group_settings.insert(("g", "consumer.session.timeout.ms"), "50000");
    world.topics.group_settings.insert(("g", "consumer.heartbeat.interval.ms"), "7000");
    assert_eq!(world.call(1, Consumer::new("a").0).heartbeat_interval_ms, 7000);
    world.pass(49 * SECOND);
    assert_eq!(member_ids(&mut world), ["a"]);
    world.pass(SECOND);
    assert_eq!(listed(&mut world), ["consumer Empty"]);
}

#[test]
fn the_protocol_needs_its_feature() {
    let mut world = World::new(&[]);
    world.topics.disabled_features.insert("group.version");
    assert_eq!(Consumer::new("a").try_beat(&mut world), ErrorCode::UnsupportedVersion);
}
