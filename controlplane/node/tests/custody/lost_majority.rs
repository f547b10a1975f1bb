//! A quorum that is made from a surviving log, beside the lost one that returns.

use super::*;
use crate::common::cluster::{BOOTSTRAP_SERVERS, STATIC_VOTERS};
use pollux_node::{
    InitialVoter, RecoveryRequest, SurvivingLog, format_member_steps, recover_quorum, run_file_for_new_quorum,
};
use quorum::Step;

const NEW_CLUSTER: Uuid = Uuid(0xC1_0000);
const FOUNDER: &str = "controller.quorum.bootstrap.servers=node-1:9093";

fn with_files(old: &MemoryDisk, steps: &[Step]) -> MemoryDisk {
    let run_file = old.run_file.as_deref().map(run_file_for_new_quorum);
    let mut disk = MemoryDisk { run_file, ..MemoryDisk::default() };
    disk.files.apply(steps);
    disk
}

pub(crate) fn founder_disk(source: &MemoryDisk, id: i32, lost: &[i32], lowers_min_isr: bool) -> MemoryDisk {
    let request = RecoveryRequest {
        cluster_id: NEW_CLUSTER,
        voter: InitialVoter {
            node: NodeId(id),
            directory_id: Uuid(0x5000 + id as u128),
            listener: "CONTROLLER".to_owned(),
            host: format!("node-{id}"),
            port: 9093,
        },
        lost_brokers: lost.iter().copied().map(NodeId).collect(),
        allows_unclean_elections: false,
        lowers_min_isr,
        earlier: None,
        settings: member_options(id, &[BOOTSTRAP_SERVERS]).settings,
    };
    let log = SurvivingLog::read(&source.files).unwrap();
    with_files(source, &recover_quorum(&log, None, &request, Default::default()).unwrap().1)
}

fn joined_disk(old: &MemoryDisk, id: i32) -> MemoryDisk {
    let directory = Uuid(0x5000 + id as u128);
    with_files(
        old,
        &format_member_steps(
            &NEW_CLUSTER.to_string(),
            NodeId(id),
            directory,
            &[],
            &Default::default(),
            Default::default(),
        ),
    )
}

pub(crate) fn in_new_cluster(mut plane: Plane) -> Plane {
    plane.hello.cluster_id = NEW_CLUSTER.to_string();
    plane
}

/// Kills a node, and returns what it starts with next.
fn crash(cluster: &mut Cluster, id: i32) -> (MemoryDisk, Plane) {
    let mut world = cluster.kill(id);
    let plane = world.plane.take().unwrap().restarted(2);
    (world.disk, plane)
}

#[test]
fn any_voter_goes_on_alone_while_the_other_two_form_their_own_majority() {
    for (setting, survivor) in
        [STATIC_VOTERS, BOOTSTRAP_SERVERS].into_iter().flat_map(|it| [1, 2, 3].map(|id| (it, id)))
    {
        let settings = [setting, "min.insync.replicas=2"];
        let mut cluster = Cluster::of_three(&settings);
        cluster.pass(SECOND);
        let lost: Vec<i32> = (1..=3).filter(|id| *id != survivor).collect();
        let old: Vec<_> = lost.iter().map(|id| (*id, crash(&mut cluster, *id))).collect();
        let (disk, plane) = crash(&mut cluster, survivor);
        let disk = founder_disk(&disk, survivor, &lost, true);
        cluster.start(survivor, member_options(survivor, &settings), disk).connect(in_new_cluster(plane));
        cluster.until_ready();
        assert_eq!(cluster.led_by(survivor, survivor), 3);
        let before = cluster.node(survivor).node.image().clone();

        for (id, (disk, plane)) in old {
            cluster.start(id, member_options(id, &settings), disk).connect(plane);
        }
        cluster.pass(30 * SECOND);
        assert_eq!(cluster.led_by(lost[0], lost[0]) + cluster.led_by(lost[1], lost[0]), 3, "the old quorum works");
        let after = cluster.node(survivor).node.image();
        assert!(after.has_same_content(&before) && after.provenance.epoch == before.provenance.epoch);
        assert!(
            cluster.node(lost[0]).node.image().provenance.offset < 1000,
            "the old quorum has nothing of the new one"
        );
    }
}

#[test]
fn brokers_join_a_voter_with_a_new_name_and_keep_what_its_log_lacks() {
    let servers = "controller.quorum.bootstrap.servers=node-1:9093,node-2:9093";
    for (level, has_lost_power) in [None, KAFKA_3_9, KAFKA_3_6].into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut scene = Scene::new(&[6, 5, 4], "2", level);
        scene.propose_isr(&[6, 4]);
        let source = scene.cluster.node(5).disk.clone();
        let late = scene.create("late", 1, &[4, 5]);
        let survivors = [5, 4].map(|id| (id, crash(&mut scene.cluster, id)));
        scene.cluster.kill(6);

        // The old controller keeps running at an address that the brokers know.
        let mut founder = founder_disk(&source, 2, &[6], false);
        founder.run_file = None;
        scene.cluster.start(2, member_options(2, &[servers, "process.roles=controller"]), founder);
        for (id, (disk, mut plane)) in survivors {
            if has_lost_power {
                plane.hello.durability_cache = true;
                plane.hello.boot_id = "another".to_owned();
            }
            scene
                .cluster
                .start(id, member_options(id, &[servers]), joined_disk(&disk, id))
                .connect(in_new_cluster(plane));
            scene.cluster.until(|cluster| cluster.node(id).node.is_ready_and_current());
            scene.settle();
            let leader = scene.cluster.node(2).node.image().topics.partition(scene.id).unwrap().leader;
            assert_eq!(leader, (id == 4).then_some(NodeId(4)), "only node 4 was in sync: {level:?} {has_lost_power}");
        }
        for id in [4, 5] {
            let (disk, plane) = crash(&mut scene.cluster, id);
            scene.cluster.start(id, member_options(id, &[servers]), disk).connect(plane.restarted(3));
            scene.cluster.until(|cluster| cluster.node(id).node.is_ready_and_current());
            assert!(scene.plane(id).removed.is_empty() && scene.plane(id).stored.contains_key(&late));
            assert_eq!(scene.cluster.node(id).status().stray_partitions, 1);
        }
    }
}

#[test]
fn a_broker_that_has_not_joined_changes_nothing_through_its_last_leader() {
    let mut scene = Scene::new(&[4, 5], "1", None);
    let disk = founder_disk(&scene.cluster.kill(1).disk, 1, &[], false);
    scene.start_controller(disk);
    scene.settle();
    let before = scene.cluster.node(1).node.image().clone();
    let request =
        wire::messages::DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 30_000, ..Default::default() };
    assert_ne!(scene.cluster.ask(4, 5, &request).responses[0].error_code, 0);
    assert_eq!(scene.cluster.controller(), Some(1));
    assert!(scene.cluster.node(1).node.image().has_same_content(&before));
}

/// Recovers the quorum from its current log. Broker 4 has deleted its replica since. Returns what it and broker 5 start with.
fn after_deletion(mut scene: Scene) -> (Scene, [(MemoryDisk, Plane); 2]) {
    let mut brokers = [4, 5].map(|id| {
        let (disk, plane) = crash(&mut scene.cluster, id);
        (joined_disk(&disk, id), in_new_cluster(plane))
    });
    let (_, emptied) = &mut brokers[0];
    emptied.stored.remove(&scene.id);
    emptied.assignments.remove(&scene.id);
    scene.cluster.kill(6);
    let founder = founder_disk(&scene.cluster.kill(1).disk, 1, &[6], false);
    scene.start_controller(founder);
    (scene, brokers)
}

fn join(scene: &mut Scene, id: i32, (disk, plane): (MemoryDisk, Plane)) {
    scene.cluster.start(id, member_options(id, &[FOUNDER]), disk).connect(plane);
    scene.cluster.until(|cluster| cluster.node(id).node.is_ready_and_current());
    scene.settle();
}

#[test]
fn a_replica_that_was_deleted_after_the_log_ends_does_not_lead() {
    for level in [None, KAFKA_3_9] {
        let (mut scene, [emptied, whole]) = after_deletion(Scene::new(&[4, 5], "1", level));
        join(&mut scene, 4, emptied);
        scene.cluster.pass(10 * SECOND);
        assert_eq!(scene.leader(), None, "{level:?}");
        join(&mut scene, 5, whole);
        assert_eq!((scene.leader(), scene.isr()), (Some(5), vec![5]), "{level:?}");
    }
}

#[test]
fn such_a_replica_does_not_lead_after_its_first_start_was_interrupted() {
    for level in [None, KAFKA_3_9] {
        let (mut scene, [(disk, plane), _]) = after_deletion(Scene::new(&[4, 5], "1", level));
        scene.start_after_interruption(4, FOUNDER, disk, plane);
        scene.cluster.until(|cluster| cluster.node(4).node.is_ready_and_current());
        assert_eq!(scene.leader(), None, "{level:?}");
    }
}

#[test]
fn such_a_replica_leaves_the_isr_if_another_one_leads_already() {
    for level in [None, KAFKA_3_9] {
        let (mut scene, [emptied, whole]) = after_deletion(Scene::new(&[4, 5], "1", level));
        join(&mut scene, 5, whole);
        join(&mut scene, 4, emptied);
        assert_eq!((scene.leader(), scene.isr()), (Some(5), vec![5]), "{level:?}");
        scene.stop(5);
        assert_eq!(scene.leader(), None, "{level:?}");
    }
}

#[test]
fn such_a_replica_is_not_elected_as_an_eligible_leader_after_a_restart() {
    for (is_withdrawn, starts_first) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut scene = Scene::new(&[5, 4], "2", None);
        if is_withdrawn {
            scene.report(4, Some(DAMAGE), RepairProgress::Working);
        } else {
            scene.propose_isr(&[5]);
        }
        assert_eq!((scene.elr(), scene.is_online(4)), (vec![4], !is_withdrawn));
        let (mut scene, [emptied, whole]) = after_deletion(scene);
        let mut brokers = [(5, whole), (4, emptied)];
        if starts_first {
            brokers.reverse();
        }
        brokers.into_iter().for_each(|(id, start)| join(&mut scene, id, start));
        let restarted = scene.stop(4);
        join(&mut scene, 4, restarted);
        assert_eq!((scene.leader(), scene.elr()), (Some(5), vec![4]), "{is_withdrawn} {starts_first}");
        scene.stop(5);
        assert_eq!(scene.leader(), None, "{is_withdrawn} {starts_first}");
    }
}

#[test]
fn a_broker_takes_no_markers_from_a_coordinator_of_another_cluster() {
    let mut scene = Scene::new(&[4], "1", None);
    let broker = scene.cluster.node(4);
    for (cluster_id, is_refused) in [(NEW_CLUSTER.to_string(), true), (broker.node.cluster_id().to_owned(), false)] {
        let mut request = wire::messages::WriteTxnMarkersRequest::default();
        request.unknown_tags.push(20_003, cluster_id.into());
        let id = broker.forward(1, &request);
        broker.settle();
        assert_eq!(broker.is_closed(id), is_refused);
    }
}
