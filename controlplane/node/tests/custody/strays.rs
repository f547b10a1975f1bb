//! Partitions that a node stores, and that the metadata does not assign to it.

use super::*;
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::{AlterPartitionReassignmentsRequest, DeleteTopicsRequest};

impl Scene {
    pub(super) fn begin_move(&mut self, replicas: &[i32]) {
        let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
        let topics = vec![ReassignableTopic { name: "t".into(), partitions, ..Default::default() }];
        self.cluster.ask(6, 0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
        self.settle();
    }

    fn move_to(&mut self, replicas: &[i32]) {
        self.begin_move(replicas);
        self.propose_isr(replicas);
        assert_eq!(image::topics::ids(&self.partition().replicas), replicas);
    }
}

#[test]
fn what_has_moved_or_was_deleted_during_an_absence_is_removed() {
    let mut scene = Scene::new(&[5, 4], "1", None);
    scene.create("deleted", 1, &[4]);
    let staying = scene.create("staying", 1, &[4]);
    let (disk, plane) = scene.stop(4);
    scene.move_to(&[5, 6]);
    scene.cluster.ask(
        6,
        5,
        &DeleteTopicsRequest { topic_names: vec!["deleted".into()], timeout_ms: 30_000, ..Default::default() },
    );
    scene.cluster.cut_off.insert(4);
    scene.start(4, disk, plane);
    assert_eq!(scene.plane(4).stored.len(), 3, "the metadata has not caught up");
    let (disk, plane) = scene.stop(4);
    scene.cluster.cut_off.clear();
    scene.start(4, disk, plane);
    assert!(scene.plane(4).stored.keys().eq([&staying]));
    assert_eq!(scene.cluster.node(4).status().stray_partitions, 0);
}

#[test]
fn a_replica_that_has_moved_away_and_back_stays() {
    let mut scene = Scene::new(&[5, 4], "1", None);
    let (disk, plane) = scene.stop(4);
    scene.move_to(&[5]);
    scene.begin_move(&[5, 4]);
    scene.start(4, disk, plane);
    assert!(scene.cluster.node(4).node.is_ready_and_current() && scene.plane(4).removed.is_empty());
}

#[test]
fn an_old_copy_or_a_new_format_deletes_nothing_even_when_it_has_grown() {
    for is_copy in [true, false] {
        let mut scene = Scene::new(&[5, 4], "1", None);
        scene.move_to(&[5]);
        let [controller, own, witness] =
            [1, 4, 6].map(|node| if is_copy { scene.cluster.node(node).disk.clone() } else { member_disk(node, &[]) });
        scene.move_to(&[5, 4]);
        scene.create("later", 1, &[4]);
        let (_, mut plane) = scene.stop(4);
        plane.removed.clear();
        [1, 5, 6].into_iter().for_each(|node| drop(scene.cluster.kill(node)));

        scene.start_controller(controller);
        scene.start(6, witness, plane_of(6).restarted(2));
        scene.cluster.until_ready();
        scene.create("growth", 200, &[6]);
        // The node's own log grows too, before it sees its data plane.
        scene.cluster.start(4, member_options(4, &[VOTER]), own);
        scene.cluster.pass(20 * SECOND);
        let mut disk = scene.cluster.kill(4).disk;
        for _ in 0..3 {
            scene.start(4, disk, plane);
            scene.cluster.until_ready();
            assert_eq!(scene.plane(4).removed, []);
            assert_eq!(scene.cluster.node(4).status().stray_partitions, 2);
            (disk, plane) = scene.stop(4);
        }
    }
}
