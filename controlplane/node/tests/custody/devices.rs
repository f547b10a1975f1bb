//! A broker returns with an empty device.

use super::*;
use wire::messages::UpdateFeaturesRequest;
use wire::messages::update_features_request::FeatureUpdateKey;

const NEW_DEVICE: Uuid = Uuid(0x8888);

impl Scene {
    fn start_on_new_device(&mut self, node: i32, disk: MemoryDisk) {
        let mut plane = plane_of(node).restarted(77);
        plane.hello.drives[0].id = NEW_DEVICE;
        self.start(node, disk, plane);
    }
}

#[test]
fn replicas_move_to_a_new_device_and_can_lead_there() {
    let mut scene = Scene::new(&[4, 5], "2", None);
    let single = scene.create("single", 1, &[4]);
    scene.create("many", 2_100, &[5, 4]);
    let (disk, _) = scene.stop(4);
    assert_eq!(scene.elr(), [4]);
    scene.start_on_new_device(4, disk);
    assert_eq!((scene.isr(), scene.elr()), (vec![5], vec![]));
    for topic in scene.cluster.node(1).node.image().topics.iter() {
        assert!(topic.partitions.values().all(|it| it.directory(NodeId(4)) == Some(NEW_DEVICE)));
    }
    assert_eq!(scene.plane(4).assignments[&single].leader, Some(NodeId(4)));
    scene.propose_isr(&[4, 5]);
    scene.stop(5);
    assert_eq!(scene.leader(), Some(4));
}

#[test]
fn an_empty_replica_leads_only_if_the_topic_allows_unclean_elections() {
    for level in [None, KAFKA_3_9, KAFKA_3_6] {
        let mut scene = Scene::new(&[4, 5], "1", level);
        scene.stop(5);
        scene.stop(4);
        scene.start_on_new_device(4, member_disk(4, &[]));
        scene.cluster.pass(10 * SECOND);
        let status = scene.cluster.node(4).status();
        assert_eq!((scene.leader(), status.repairs.withheld, status.ready), (None, 1, level != KAFKA_3_6));
        scene.set("unclean.leader.election.enable", "true");
        assert_eq!(scene.leader(), Some(4), "{level:?}");
    }
}

#[test]
fn a_replica_that_is_lost_under_its_old_directory_id_does_not_lead() {
    for is_wiped in [true, false] {
        let mut scene = Scene::new(&[4, 5], "1", None);
        scene.propose_isr(&[4]);
        let (disk, _) = scene.stop(4);
        let mut plane = plane_of(4).restarted(77);
        plane.hello.damaged = !is_wiped;
        scene.start(4, if is_wiped { member_disk(4, &[]) } else { disk }, plane);
        scene.cluster.pass(10 * SECOND);
        assert_eq!((scene.leader(), scene.cluster.node(4).status().repairs.withheld), (None, 1), "{is_wiped}");
    }
}

#[test]
fn a_wiped_replica_does_not_lead_after_its_first_start_was_interrupted() {
    let mut scene = Scene::new(&[4, 5], "1", None);
    scene.propose_isr(&[4]);
    scene.stop(4);
    scene.start_after_interruption(4, VOTER, member_disk(4, &[]), plane_of(4).restarted(77));
    scene.cluster.pass(10 * SECOND);
    assert_eq!((scene.leader(), scene.cluster.node(4).status().repairs.withheld), (None, 1));
}

#[test]
fn the_old_device_leads_again_after_a_start_with_a_wrong_one() {
    let mut scene = Scene::new(&[4, 5], "1", None);
    scene.propose_isr(&[4]);
    let (disk, plane) = scene.stop(4);
    scene.start_on_new_device(4, member_disk(4, &[]));
    assert_eq!(scene.leader(), None);
    scene.stop(4);
    scene.start(4, disk, plane);
    assert_eq!(scene.leader(), Some(4));
}

#[test]
fn replicas_get_directories_when_the_cluster_does() {
    let mut scene = Scene::new(&[4, 5], "1", KAFKA_3_6);
    scene.propose_isr(&[4]);
    scene.stop(4);
    let update = FeatureUpdateKey {
        feature: "metadata.version".into(),
        max_version_level: KAFKA_3_9.unwrap(),
        upgrade_type: 1,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], timeout_ms: 30_000, ..Default::default() };
    let response = scene.cluster.ask(6, 2, &request);
    assert_eq!(response.error_code, 0, "{response:?}");
    scene.start_on_new_device(4, member_disk(4, &[]));
    assert!(scene.is_online(5) && scene.cluster.node(4).node.is_ready_and_current());
    assert_eq!(scene.leader(), None, "a replica without a directory counts as online on any device");
}
