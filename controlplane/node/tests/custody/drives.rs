//! Node 4 has three drives.

use super::*;
use link::{Drive, DriveSpace, DriveState, MoveOrder, MoveReport};
use wire::ErrorCode;
use wire::messages::AlterReplicaLogDirsRequest;
use wire::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};

const DRIVES: [Uuid; 3] = [Uuid(0x7004), Uuid(0x8001), Uuid(0x8002)];

impl Scene {
    /// The first drive has the replica of "t".
    fn with_drives(replicas: &[i32], min_isr: &str) -> Scene {
        let mut scene = Scene::new(replicas, min_isr, None);
        scene.restart_with(|_| ());
        scene
    }

    fn restart_with(&mut self, change: impl FnOnce(&mut Plane)) {
        let (disk, mut plane) = self.stop(4);
        let space = DriveSpace { capacity: 1 << 30, usable: 1 << 29 };
        let drive = |(id, name): (Uuid, &str)| Drive { id, name: name.into(), space, ..Drive::default() };
        plane.hello.drives = DRIVES.into_iter().zip(["/a", "/b", "/c"]).map(drive).collect();
        change(&mut plane);
        self.start(4, disk, plane);
    }

    fn say(&mut self, message: ToControlPlane) {
        self.cluster.node(4).event(ControlPlaneEvent::Message(message));
        self.settle();
    }

    fn pass_seconds(&mut self, seconds: u32) {
        (0..seconds / 10).for_each(|_| self.cluster.pass(10 * SECOND));
    }

    fn fail(&mut self, directory: Uuid) {
        self.say(ToControlPlane::DirectoryFailed { directory, reason: "a test".into() });
    }

    /// The drive that the data plane was given for the replica of "t".
    fn assigned_drive(&self) -> Option<Uuid> {
        self.plane(4).assignments[&self.id].directory
    }

    fn alter(&mut self, topic: &str, path: &str) -> i16 {
        let topics = vec![AlterReplicaLogDirTopic { name: topic.into(), partitions: vec![0], ..Default::default() }];
        let dirs = vec![AlterReplicaLogDir { path: path.into(), topics, ..Default::default() }];
        let response = self.cluster.ask(4, 2, &AlterReplicaLogDirsRequest { dirs, ..Default::default() });
        response.results[0].partitions[0].error_code
    }

    fn move_orders(&self) -> Vec<Option<Uuid>> {
        let orders =
            |message: &ToDataplane| if let ToDataplane::MoveOrders(it) = message { it.clone() } else { Vec::new() };
        self.plane(4).heard.iter().flat_map(orders).map(|order: MoveOrder| order.to).collect()
    }
}

#[test]
fn an_older_copy_of_one_drive_costs_only_its_own_replicas() {
    for (epochs, leader) in [([9, 8, 9], Some(4)), ([8, 9, 9], None)] {
        let mut scene = Scene::with_drives(&[4, 5], "2");
        scene.propose_isr(&[4, 5]);
        DRIVES.into_iter().for_each(|directory| scene.say(ToControlPlane::DriveEpochRaised { directory, epoch: 9 }));
        scene.stop(5);
        scene.restart_with(|plane| plane.hello.drives.iter_mut().zip(epochs).for_each(|(it, epoch)| it.epoch = epoch));
        assert_eq!((scene.leader(), scene.is_online(4)), (leader, leader.is_some()), "{epochs:?}");
        assert_eq!(scene.elr(), [5]);
    }
}

#[test]
fn a_topic_spreads_over_the_drives_and_a_failure_costs_only_the_replicas_of_one() {
    let mut scene = Scene::with_drives(&[5, 4], "1");
    let topic = scene.create("many", 9, &[4, 5]).topic;
    scene.fail(DRIVES[1]);
    let many = scene.cluster.node(1).node.image().topics.get(topic).unwrap().clone();
    for drive in DRIVES {
        let its = many.partitions.values().filter(|it| it.directory(NodeId(4)) == Some(drive));
        let expected = if drive == DRIVES[1] { (Some(NodeId(5)), 1) } else { (Some(NodeId(4)), 0) };
        assert_eq!(Vec::from_iter(its.map(|it| (it.leader, it.leader_epoch.0))), [expected; 3]);
    }
}

#[test]
fn a_replica_fills_again_after_the_grace_period_and_is_not_elected_before_its_end() {
    let mut scene = Scene::with_drives(&[5, 4], "1");
    let single = scene.create("single", 3, &[4]).topic;
    scene.fail(DRIVES[0]);
    scene.pass_seconds(590);
    assert_eq!(scene.directory(4), DRIVES[0]);
    scene.cluster.pass(11 * SECOND);
    assert_eq!((scene.directory(4), scene.step(4)), (image::cluster::DIRECTORY_REFILLING, RepairStep::Repair));
    let new_drive = scene.assigned_drive().filter(|drive| *drive != DRIVES[0]).unwrap();
    assert!(
        scene.plane(4).assignments[&scene.id].config.iter().any(|(name, _)| name.starts_with("follower.replication"))
    );
    let round = scene.orders(4).last().unwrap().round;
    let reports = vec![ReplicaReport { partition: scene.id, defect: None, round, progress: RepairProgress::CaughtUp }];
    scene.say(ToControlPlane::ReplicaReports { directory: DRIVES[0], reports: reports.clone() });
    assert_ne!(scene.directory(4), new_drive, "that report is about another copy");
    scene.say(ToControlPlane::ReplicaReports { directory: new_drive, reports });
    assert_eq!((scene.directory(4), scene.step(4)), (new_drive, RepairStep::Serve));
    let single = scene.cluster.node(1).node.image().topics.get(single).unwrap().clone();
    let offline = Vec::from_iter(single.partitions.values().filter(|it| it.leader.is_none()));
    assert_eq!(
        Vec::from_iter(offline.iter().map(|it| it.directory(NodeId(4)))),
        [Some(DRIVES[0])],
        "the last copy stays"
    );
}

#[test]
fn the_refill_of_an_eligible_replica_needs_the_whole_log_of_the_leader() {
    let mut scene = Scene::with_drives(&[5, 4], "2");
    scene.fail(DRIVES[0]);
    scene.pass_seconds(610);
    assert_eq!((scene.elr(), scene.step(4)), (vec![4], RepairStep::FillToEnd));
}

#[test]
fn the_old_copy_of_an_eligible_replica_leads_if_its_drive_returns_before_the_end_of_the_refill() {
    let mut scene = Scene::with_drives(&[5, 4], "2");
    scene.fail(DRIVES[0]);
    scene.pass_seconds(610);
    assert_ne!(scene.assigned_drive(), Some(DRIVES[0]));
    scene.stop(5);
    scene.pass_seconds(120);
    assert_eq!((scene.leader(), scene.directory(4)), (None, DRIVES[0]));
    scene.restart_with(|_| ());
    assert_eq!((scene.leader(), scene.assigned_drive()), (Some(4), Some(DRIVES[0])));
}

#[test]
fn an_emptied_replica_without_a_leader_stays_offline_when_its_new_drive_fails_and_returns() {
    let mut scene = Scene::with_drives(&[4, 5], "2");
    scene.stop(5);
    scene.pass_seconds(120);
    let replace = |plane: &mut Plane| plane.hello.drives[0].id = Uuid(0x8003);
    scene.restart_with(|plane| {
        plane.stored.clear();
        replace(plane);
    });
    scene.fail(scene.assigned_drive().unwrap());
    assert_eq!((scene.leader(), scene.directory(4)), (None, image::cluster::DIRECTORY_REFILLING));
    scene.restart_with(replace);
    assert_eq!((scene.leader(), scene.directory(4)), (None, image::cluster::DIRECTORY_REFILLING));
}

#[test]
fn a_last_copy_that_an_absent_drive_may_have_is_not_created_anew() {
    let mut scene = Scene::with_drives(&[4], "1");
    assert_eq!((scene.leader(), scene.assigned_drive()), (Some(4), Some(DRIVES[0])));
    // A move to the third drive has ended just before the crash.
    scene.restart_with(|plane| {
        plane.stored.clear();
        plane.hello.drives[2].state = DriveState::Absent;
    });
    assert_eq!((scene.leader(), scene.directory(4), scene.assigned_drive()), (None, DRIVES[2], Some(DRIVES[2])));
}

#[test]
fn a_move_is_ordered_and_cancelled_and_its_end_reaches_the_metadata() {
    let mut scene = Scene::with_drives(&[4], "1");
    let codes = ["/nowhere", "/b", "/b", "/a", "/c"].map(|path| scene.alter("t", path));
    assert_eq!(codes, [ErrorCode::LogDirNotFound.code(), 0, 0, 0, 0]);
    assert_eq!(scene.move_orders(), [Some(DRIVES[1]), None, Some(DRIVES[2])]);
    assert_eq!(scene.directory(4), DRIVES[0]);
    scene.say(ToControlPlane::MoveEnded(Box::new(MoveReport { partition: scene.id, to: DRIVES[2], failure: None })));
    assert_eq!((scene.directory(4), scene.leader()), (DRIVES[2], Some(4)));
    assert_eq!(scene.alter("later", "/c"), ErrorCode::UnknownTopicOrPartition.code());
    let later = scene.create("later", 1, &[4]);
    assert_eq!(scene.plane(4).assignments[&later].directory, Some(DRIVES[2]));
    scene.fail(DRIVES[2]);
    assert_eq!(["/a", "/c"].map(|path| scene.alter("t", path)), [ErrorCode::KafkaStorageError.code(); 2]);
}

#[test]
fn an_eligible_replica_that_had_moved_to_a_replaced_drive_is_not_trusted() {
    let mut scene = Scene::with_drives(&[5, 4], "2");
    scene.restart_with(|plane| {
        plane.stored.clear();
        plane.hello.drives[2].id = Uuid(0x8003);
        plane.hello.drives[2].is_new = true;
    });
    assert_eq!((scene.elr(), scene.cluster.node(4).status().ready), (vec![], true));
}

#[test]
fn a_damaged_drive_leaves_the_eligible_replicas_of_the_others_alone() {
    for (damaged, elr) in [(1, vec![4]), (0, vec![])] {
        let mut scene = Scene::with_drives(&[5, 4], "2");
        scene.restart_with(|plane| plane.hello.drives[damaged].is_damaged = true);
        assert_eq!((scene.elr(), scene.cluster.node(4).status().ready), (elr, true));
    }
}
