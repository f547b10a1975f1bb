//! The repair of a replica, and what may happen in the middle of one.

use super::*;
use image::cluster::{DIRECTORY_REFILLING, DIRECTORY_WITHDRAWN};
use link::RepairProgress::{Blocked, CaughtUp, Paused, Working};
use wire::messages::PartitionChangeRecord;

impl Scene {
    /// Writes a change that Apache's controller permits, and Pollux's does not.
    fn force(&mut self, change: PartitionChangeRecord) {
        let mut disk = self.cluster.kill(1).disk;
        let change = PartitionChangeRecord { topic_id: self.id.topic.0, partition_id: 0, ..change };
        disk.append_to_log(&[image::MetadataRecord::new(change, 1).encode()]);
        self.start_controller(disk);
        self.cluster.pass(3 * SECOND);
    }

    fn empty(&mut self, node: i32) {
        self.report(node, Some(STALE), Working);
        assert!(!self.was_permitted_to_drop(node), "it has not paused");
        self.report(node, Some(STALE), Paused);
        assert_eq!(self.step(node), RepairStep::Drop { leader_epoch: self.partition().leader_epoch });
        self.report(node, None, Working);
    }
}

#[test]
fn a_damaged_leader_leaves_patches_and_returns() {
    let mut scene = Scene::new(&[4, 5, 6], "2", None);
    scene.report(4, Some(DAMAGE), Working);
    assert_eq!((scene.leader(), scene.isr(), scene.step(4)), (Some(5), vec![5, 6], RepairStep::Repair));
    assert_eq!(scene.directory(4).to_string(), "pollux-withdrawn-AAAAA");
    scene.propose_isr(&[4, 5, 6]);
    assert_eq!(scene.isr(), [5, 6]);
    scene.report(4, None, Working);
    scene.propose_isr(&[4, 5, 6]);
    assert_eq!((scene.isr(), scene.step(4)), (vec![4, 5, 6], RepairStep::Serve));
    let expected = pollux_node::RepairStatistics { completed: 1, ..Default::default() };
    assert_eq!(scene.cluster.node(4).status().repairs, expected);
}

#[test]
fn a_refill_outlasts_a_restart_and_ends_when_the_replica_has_caught_up() {
    let mut scene = Scene::new(&[4, 5, 6], "2", None);
    scene.empty(5);
    let (disk, plane) = scene.stop(5);
    scene.start(5, disk, plane);
    scene.report(5, None, Working);
    assert_eq!((scene.directory(5), scene.step(5)), (DIRECTORY_REFILLING, RepairStep::Repair));
    scene.report(5, None, CaughtUp);
    assert!(scene.is_online(5));
}

#[test]
fn the_last_copy_leads_on_and_drops_nothing() {
    for replicas in [&[4][..], &[4, 5, 6]] {
        let mut scene = Scene::new(replicas, "1", None);
        scene.propose_isr(&[4]);
        let before = scene.partition().clone();
        scene.report(4, Some(STALE), Paused);
        scene.cluster.pass(20 * SECOND);
        assert_eq!((scene.partition(), scene.orders(4)), (&before, vec![]));
        assert_eq!(scene.cluster.node(4).status().repairs.defective, 1);
        scene.propose_isr(replicas);
        assert_eq!(scene.is_online(4), replicas.len() == 1);
    }
}

#[test]
fn replicas_that_withdraw_at_once_take_turns_and_do_not_wait_for_a_dead_one() {
    let mut scene = Scene::new(&[4, 5, 6], "1", None);
    (4..=6).for_each(|node| scene.tell(node, Some(DAMAGE), Working));
    scene.cluster.pass(2 * SECOND);
    assert_eq!([4, 5, 6].map(|node| scene.is_online(node)), [false, true, true]);
    assert_eq!((scene.leader(), scene.step(5)), (Some(6), RepairStep::Serve));
    scene.stop(4);
    assert_eq!(scene.step(5), RepairStep::Repair);
}

#[test]
fn an_intact_replica_leads_again_when_the_others_have_died() {
    let mut scene = Scene::new(&[4, 5], "2", None);
    scene.report(4, Some(DAMAGE), Working);
    assert_eq!(scene.elr(), [4]);
    scene.stop(5);
    assert_eq!((scene.leader(), scene.step(4)), (Some(4), RepairStep::Serve));

    // The request reaches Apache's controller after the death of the other replica.
    let mut scene = Scene::new(&[4, 5], "1", KAFKA_3_9);
    scene.stop(5);
    scene.report(4, Some(DAMAGE), Working);
    let epoch = scene.partition().leader_epoch.0;
    let directories = Some(vec![DIRECTORY_WITHDRAWN, scene.directory(5)]);
    scene.force(PartitionChangeRecord { leader: -1, directories, ..Default::default() });
    assert_eq!((scene.leader(), scene.partition().leader_epoch.0), (Some(4), epoch + 2));
}

#[test]
fn an_emptied_replica_that_an_old_fetch_has_put_into_the_isr_never_leads() {
    let mut scene = Scene::new(&[4, 5], "1", KAFKA_3_9);
    scene.empty(5);
    scene.force(PartitionChangeRecord { isr: Some(vec![4, 5]), ..Default::default() });
    assert_eq!(scene.isr(), [4]);
    scene.force(PartitionChangeRecord { isr: Some(vec![5]), leader: -1, ..Default::default() });
    let (disk, plane) = scene.stop(5);
    scene.start(5, disk, plane);
    assert_eq!((scene.leader(), scene.cluster.node(5).status().repairs.withheld), (None, 1));
}

#[test]
fn a_replica_drops_records_only_after_it_has_left_the_elr() {
    for leads_alone_elsewhere in [false, true] {
        let mut scene = Scene::new(&[4, 5], "2", None);
        if leads_alone_elsewhere {
            scene.create("other", 1, &[5, 6]);
            scene.stop(6);
        }
        scene.report(5, Some(STALE), Working);
        scene.report(5, Some(STALE), Paused);
        assert_eq!((scene.elr(), scene.step(5)), (vec![5], RepairStep::Repair));
        scene.cluster.pass(7 * SECOND);
        assert_eq!(scene.elr().is_empty(), !leads_alone_elsewhere);
        assert_eq!(scene.was_permitted_to_drop(5), !leads_alone_elsewhere);
        assert!(scene.cluster.node(5).node.is_ready_and_current());
    }
}

#[test]
fn a_damaged_source_makes_way_for_the_third_replica() {
    let mut scene = Scene::new(&[4, 5, 6], "1", None);
    scene.report(4, Some(DAMAGE), Working);
    scene.report(5, Some(DAMAGE), Working);
    assert_eq!(scene.leader(), Some(5));
    scene.report(4, Some(DAMAGE), Blocked);
    scene.cluster.pass(4 * SECOND);
    assert_eq!(scene.leader(), Some(6));
    assert_eq!([4, 5].map(|node| scene.step(node)), [RepairStep::Repair, RepairStep::Serve]);
}

#[test]
fn a_repair_without_a_source_is_tried_less_and_less_often() {
    let mut scene = Scene::new(&[4, 5], "1", None);
    let end = scene.cluster.now.monotonic + 60 * SECOND;
    while scene.cluster.now.monotonic < end {
        scene.report(5, Some(DAMAGE), Blocked);
    }
    let postponed = scene.cluster.node(5).status().repairs.postponed;
    assert!((5..=6).contains(&postponed) && scene.is_online(5), "{postponed}");
}

#[test]
fn a_suspect_replica_is_offline_before_its_broker_is_unfenced() {
    let mut scene = Scene::new(&[4, 5], "2", None);
    let other = scene.create("other", 1, &[4, 5]);
    let (first_disk, first_plane) = scene.stop(5);
    let (disk, mut plane) = scene.stop(4);
    let epoch = scene.partition().leader_epoch;
    plane.defects.insert(scene.id, SUSPECT);
    scene.start(4, disk, plane);
    assert_eq!((scene.leader(), scene.partition().leader_epoch), (None, epoch));
    let intact = &scene.plane(4).assignments[&other];
    assert_eq!((intact.leader, intact.recovering), (Some(NodeId(4)), false), "the start is clean");
    scene.start(5, first_disk, first_plane);
    assert_eq!((scene.leader(), scene.step(4)), (Some(5), RepairStep::Repair));
}

#[test]
fn an_unclean_election_does_not_choose_a_suspect_replica() {
    let mut scene = Scene::new(&[4, 5], "1", None);
    scene.set("unclean.leader.election.enable", "true");
    let (disk, mut plane) = scene.stop(4);
    let (other_disk, other_plane) = scene.stop(5);
    plane.defects.insert(scene.id, SUSPECT);
    scene.start(4, disk, plane);
    assert_eq!(scene.leader(), None);
    scene.start(5, other_disk, other_plane);
    assert_eq!(scene.leader(), Some(5));
}

#[test]
fn without_directories_a_follower_drops_records_once_it_is_out_of_sync() {
    let mut scene = Scene::new(&[4, 5, 6], "1", KAFKA_3_6);
    scene.report(5, Some(STALE), Working);
    scene.report(5, Some(STALE), Paused);
    assert_eq!(scene.step(5), RepairStep::Repair);
    scene.propose_isr(&[4, 6]);
    assert!(scene.was_permitted_to_drop(5));
    scene.report(5, None, CaughtUp);
    assert_eq!(scene.step(5), RepairStep::Serve);
}
