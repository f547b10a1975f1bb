//! A broker returns with an older copy of a drive, or of a drive and its data directory.

use super::*;
use image::cluster::DIRECTORY_REFILLING;
use link::Drive;

/// What a snapshot of a volume has.
struct Snapshot {
    drives: Vec<Drive>,
    run_file: Option<bytes::Bytes>,
}

impl Scene {
    /// The drives of a broker carry out its last order to raise their epochs. With `is_stop`, they raise them again.
    fn raise_epochs(&mut self, node: i32, is_stop: bool) {
        let order =
            |message: &ToDataplane| if let ToDataplane::RaiseDriveEpochs(it) = message { Some(*it) } else { None };
        let epoch = self.plane(node).heard.iter().rev().find_map(order).expect("an order") + u64::from(is_stop);
        let world = self.cluster.node(node);
        world.plane().hello.drives.iter_mut().for_each(|drive| drive.epoch = epoch);
        for drive in world.plane().hello.drives.clone() {
            world.event(ControlPlaneEvent::Message(ToControlPlane::DriveEpochRaised { directory: drive.id, epoch }));
        }
        self.settle();
    }

    /// A scene in which the replicas 4 and 5 have drives with epochs.
    fn with_epochs(min_isr: &str) -> Scene {
        let mut scene = Scene::new(&[4, 5], min_isr, None);
        (4..=5).for_each(|node| scene.raise_epochs(node, false));
        scene
    }

    fn snapshot(&mut self, node: i32) -> Snapshot {
        let run_file = self.cluster.node(node).disk.run_file.clone();
        Snapshot { drives: self.plane(node).hello.drives.clone(), run_file }
    }

    /// Kills and starts a broker, and lets it rejoin the ISR.
    fn restart(&mut self, node: i32) {
        let (disk, plane) = self.stop(node);
        self.start(node, disk, plane);
        self.raise_epochs(node, false);
        self.propose_isr(&[4, 5]);
    }

    fn shut_down(&mut self, node: i32) -> (MemoryDisk, Plane) {
        self.cluster.node(node).event(ControlPlaneEvent::Stop);
        self.cluster.until(|cluster| cluster.node(node).end.is_some());
        let mut ended = self.cluster.kill(node);
        (ended.disk, ended.plane.take().unwrap().restarted(self.cluster.now.monotonic.0.into()))
    }

    /// Broker 4 was the last leader, and starts with this. It has to leave the partition to broker 5.
    fn expect_refill(&mut self, older: (MemoryDisk, Plane), whole: (MemoryDisk, Plane)) {
        self.start(4, older.0, older.1);
        assert_eq!((self.leader(), self.elr(), self.directory(4)), (None, vec![5], DIRECTORY_REFILLING));
        self.start(5, whole.0, whole.1);
        assert_eq!((self.leader(), self.step(4)), (Some(5), RepairStep::Repair));
        self.report(4, None, RepairProgress::CaughtUp);
        assert!(self.is_online(4));
    }
}

#[test]
fn a_copy_from_an_earlier_run_does_not_lead_with_or_without_its_data_directory() {
    for has_directory in [false, true] {
        let mut scene = Scene::with_epochs("2");
        let snapshot = scene.snapshot(4);
        scene.restart(4);
        let whole = scene.stop(5);
        let (mut disk, mut plane) = scene.stop(4);
        plane.hello.drives = snapshot.drives;
        if has_directory {
            disk.run_file = snapshot.run_file;
        }
        scene.expect_refill((disk, plane), whole);
    }
}

#[test]
fn a_copy_from_the_last_run_does_not_lead_after_a_clean_stop() {
    for has_directory in [false, true] {
        let mut scene = Scene::with_epochs("2");
        let snapshot = scene.snapshot(4);
        let whole = scene.stop(5);
        scene.raise_epochs(4, true);
        let (mut disk, mut plane) = scene.shut_down(4);
        plane.hello.drives = snapshot.drives;
        if has_directory {
            disk.run_file = snapshot.run_file;
        }
        scene.expect_refill((disk, plane), whole);
    }
}

#[test]
fn the_last_drive_leads_at_once_after_a_crash_or_a_stop_and_beside_an_older_run_file() {
    for (is_clean, has_older_file) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut scene = Scene::with_epochs("1");
        let snapshot = scene.snapshot(4);
        scene.restart(4);
        scene.stop(5);
        let (mut disk, plane) = if is_clean { scene.shut_down(4) } else { scene.stop(4) };
        if has_older_file {
            disk.run_file = snapshot.run_file;
        }
        scene.start(4, disk, plane);
        assert_eq!(scene.leader(), Some(4), "{is_clean} {has_older_file}");
        assert_eq!(scene.partition().recovering, has_older_file);
    }
}

#[test]
fn another_file_or_device_is_eligible_only_after_a_clean_stop() {
    for is_clean in [false, true] {
        let mut scene = Scene::with_epochs("2");
        let (disk, mut plane) = scene.stop(4);
        plane.hello.drives[0].identity = "original".into();
        scene.start(4, disk, plane);
        scene.propose_isr(&[4, 5]);
        scene.stop(5);
        let (disk, mut plane) = if is_clean { scene.shut_down(4) } else { scene.stop(4) };
        plane.hello.drives[0].identity = "copy".into();
        scene.start(4, disk, plane);
        assert_eq!(scene.leader(), is_clean.then_some(4));
    }
}

#[test]
fn a_crashed_node_leaves_the_lead_to_one_that_has_stopped_cleanly() {
    for (has_other_stopped, has_node_crashed) in [(true, true), (true, false), (false, true)] {
        let mut scene = Scene::with_epochs("2");
        scene.create("led-by-5", 1, &[5, 6]);
        let other = if has_other_stopped { scene.shut_down(5) } else { scene.stop(5) };
        if has_node_crashed {
            let (disk, plane) = scene.stop(4);
            scene.start(4, disk, plane);
        } else {
            let plane = scene.cluster.node(4).disconnect().restarted(scene.cluster.now.monotonic.0.into());
            scene.cluster.node(4).connect(plane);
            scene.cluster.pass(SECOND);
        }
        let waits = has_other_stopped && has_node_crashed;
        assert_eq!(scene.leader(), (!waits).then_some(4), "{has_other_stopped} {has_node_crashed}");
        scene.start(5, other.0, other.1);
        assert_eq!(scene.leader(), Some(if waits { 5 } else { 4 }));
    }
}

#[test]
fn a_crashed_node_stays_eligible_if_another_partition_may_need_it() {
    let mut scene = Scene::with_epochs("2");
    scene.create("led-by-5", 1, &[5, 6]);
    scene.create("led-by-6", 1, &[6, 4]);
    scene.shut_down(5);
    let mut killed = scene.cluster.kill(4);
    let plane = killed.plane.take().unwrap().restarted(scene.cluster.now.monotonic.0.into());
    scene.start(4, killed.disk, plane);
    assert_eq!(scene.leader(), Some(4));
}

#[test]
fn the_last_leader_is_not_elected_with_an_older_copy_after_an_interrupted_start() {
    let mut scene = Scene::with_epochs("1");
    let snapshot = scene.snapshot(4);
    scene.restart(4);
    let whole = scene.stop(5);
    let (mut disk, mut plane) = scene.stop(4);
    plane.hello.drives = snapshot.drives;
    disk.run_file = snapshot.run_file;
    scene.start_after_interruption(4, VOTER, disk, plane);
    scene.start(5, whole.0, whole.1);
    scene.cluster.pass(10 * SECOND);
    assert_eq!((scene.leader(), scene.cluster.node(4).status().repairs.withheld), (None, 1));
}

#[test]
fn the_last_leader_is_elected_if_all_replicas_are_older_copies() {
    let mut scene = Scene::with_epochs("2");
    let snapshots = [5, 4].map(|node| scene.snapshot(node));
    (4..=5).for_each(|node| scene.restart(node));
    let stopped = [5, 4].map(|node| (node, scene.stop(node)));
    for ((node, (disk, mut plane)), snapshot) in stopped.into_iter().zip(snapshots).rev() {
        assert_eq!(scene.leader(), None);
        plane.hello.drives = snapshot.drives;
        scene.start(node, disk, plane);
    }
    assert_eq!((scene.leader(), scene.step(5)), (Some(4), RepairStep::Repair));
}
