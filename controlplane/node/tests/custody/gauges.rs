//! The partitions that the metrics count as moving or as at their minimum ISR.

use super::*;

/// At the minimum ISR, at it with a lost replica, and moving.
fn counts(scene: &mut Scene) -> [usize; 3] {
    let status = scene.cluster.node(6).status();
    [status.at_min_isr_partitions, status.at_min_isr_under_replicated_partitions, status.reassigning_partitions]
}

#[test]
fn a_replica_that_a_move_adds_does_not_count_as_lost() {
    let mut scene = Scene::new(&[5], "1", None);
    assert_eq!(counts(&mut scene), [1, 0, 0]);
    scene.begin_move(&[5, 4]);
    assert_eq!(counts(&mut scene), [1, 0, 1]);
    scene.propose_isr(&[5, 4]);
    assert_eq!(counts(&mut scene), [0, 0, 0]);
    scene.stop(4);
    assert_eq!(counts(&mut scene), [1, 1, 0]);
}
