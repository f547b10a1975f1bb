//! Plans for the drives of one broker, and their execution in a model of it.

use crate::planning::{REQUIRED, grown, seeds};
use balancer::{
    BrokerRole, DiskSpace, DriveContents, DriveGoal, DriveMove, DriveMover, DrivePlan, MoveFailure, PartitionName,
    ReplicaSizes, plan_drive_moves, plan_moves,
};
use base::{Monotonic, Random};
use std::time::Duration;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

const MIB: u64 = 1 << 20;
const NODE: i32 = 1;
const PATIENCE: Duration = Duration::from_secs(30);

fn name(index: usize) -> PartitionName {
    PartitionName { topic: "t".into(), index: index as i32 }
}

/// Drives of these sizes in MiB. The first has all replicas.
fn broker(totals: &[u64], replicas: &[u64]) -> Vec<DriveContents> {
    let drive = |(index, total): (usize, &u64)| DriveContents {
        name: format!("/{index}"),
        space: Some(DiskSpace { free: total * MIB, total: total * MIB }),
        ..Default::default()
    };
    let mut drives: Vec<DriveContents> = totals.iter().enumerate().map(drive).collect();
    replicas.iter().enumerate().for_each(|(index, bytes)| put(&mut drives[0], name(index), *bytes));
    drives
}

fn put(drive: &mut DriveContents, name: PartitionName, bytes: u64) {
    let space = drive.space.as_mut().unwrap();
    space.free = space.free.checked_sub(bytes).expect("room on the drive");
    drive.replicas.insert(name, bytes);
}

fn position(path: &str) -> usize {
    path[1..].parse().unwrap()
}

/// All copies are made before any old replica is deleted.
fn apply(drives: &mut [DriveContents], moves: &[DriveMove]) {
    moves.iter().for_each(|it| put(&mut drives[position(&it.to)], it.name.clone(), it.bytes));
    for change in moves {
        let source = &mut drives[position(&change.from)];
        source.space.as_mut().unwrap().free += source.replicas.remove(&change.name).expect("a replica at the source");
    }
}

fn even(drives: &[DriveContents]) -> DrivePlan {
    plan_drive_moves(NODE, drives, DriveGoal::Even(&|_| true))
}

fn drain_first(drives: &[DriveContents]) -> DrivePlan {
    plan_drive_moves(NODE, drives, DriveGoal::Empty(&["/0".to_owned()]))
}

fn counts(plan: &DrivePlan) -> Vec<usize> {
    plan.after.iter().map(|share| share.replicas).collect()
}

fn random_broker(random: &mut Random) -> Vec<DriveContents> {
    let totals: Vec<u64> = (0..2 + random.below(6)).map(|_| 2_000 + random.below(8_000)).collect();
    let mut drives = broker(&totals, &[]);
    for index in 0..random.below(400) {
        let bytes = if random.below(4) == 0 { 0 } else { random.below(100 * MIB) };
        let drive = &mut drives[random.below(totals.len() as u64).min(random.below(8)) as usize];
        if drive.space.unwrap().free > bytes {
            put(drive, name(index as usize), bytes);
        }
    }
    for drive in &mut drives {
        drive.is_cordoned = random.below(6) == 0;
        if random.below(8) == 0 {
            *drive = DriveContents { name: drive.name.clone(), has_failed: true, ..Default::default() };
        }
    }
    drives
}

#[test]
fn drives_of_unequal_size_get_equal_fractions() {
    for bytes in [0, 10 * MIB] {
        let mut drives = broker(&[1_000, 2_000, 3_000], &[bytes; 60]);
        let plan = even(&drives);
        assert_eq!(counts(&plan), [10, 20, 30]);
        assert_eq!(plan.moves.len(), 50);
        apply(&mut drives, &plan.moves);
        assert_eq!(even(&drives).moves, []);
    }
    assert_eq!(even(&broker(&[1_000, 1_000], &[500 * MIB])).moves, [], "one replica gains nothing by a move");
    let pinned = plan_drive_moves(NODE, &broker(&[1_000; 2], &[MIB; 10]), DriveGoal::Even(&|name| name.index < 2));
    assert_eq!(counts(&pinned), [8, 2]);
}

#[test]
fn random_plans_keep_to_open_drives_and_their_room() {
    for (seed, mut random) in seeds() {
        let drives = random_broker(&mut random);
        let drain = drain_first(&drives);
        assert_eq!(drain.moves.len() + drain.blocked.len(), drives[0].replicas.len(), "seed {seed}");
        assert!(drain.moves.iter().all(|it| it.from == "/0" && it.to != "/0"), "seed {seed}");
        let balance = even(&drives);
        assert!(balance.moves.iter().all(|it| drives[position(&it.from)].takes_replicas()), "seed {seed}");
        for plan in [&drain, &balance] {
            assert!(plan.moves.iter().all(|it| drives[position(&it.to)].takes_replicas()), "seed {seed}");
            let mut after = drives.clone();
            apply(&mut after, &plan.moves);
            let bytes = after.iter().map(|drive| drive.replicas.values().sum::<u64>());
            assert!(bytes.eq(plan.after.iter().map(|share| share.bytes)), "seed {seed}");
        }
        let mut after = drives.clone();
        apply(&mut after, &balance.moves);
        assert_eq!(even(&after).moves, [], "seed {seed}");
    }
}

#[test]
fn a_drain_names_what_has_no_room_and_counts_running_moves() {
    let plan = drain_first(&broker(&[1_000, 100], &[95 * MIB, 50 * MIB, 45 * MIB, 30 * MIB]));
    assert_eq!(plan.blocked, [name(0), name(2)]);

    let mut drives = broker(&[1_000, 100, 1_000], &[80 * MIB]);
    drives[1].future_replicas.insert(name(0), MIB);
    put(&mut drives[2], name(1), 5 * MIB);
    drives[0].future_replicas.insert(name(1), 0);
    let plan = drain_first(&drives);
    let routes: Vec<_> = plan.moves.iter().map(|it| (it.from.as_str(), it.to.as_str(), it.copied_bytes())).collect();
    assert_eq!(routes, [("/0", "/1", 80 * MIB), ("/2", "/2", 0)]);
    assert_eq!(even(&drives).moves, []);
}

#[test]
fn a_replica_has_to_fit_on_one_drive_of_its_new_broker() {
    let directory = |free: u64, error_code, is_cordoned| DescribeLogDirsResult {
        total_bytes: (1_000 * MIB) as i64,
        usable_bytes: (free * MIB) as i64,
        error_code,
        is_cordoned,
        ..Default::default()
    };
    let mut sizes = ReplicaSizes::default();
    let directories = [(200, 0, false), (300, 0, false), (900, 0, true), (900, 56, false)];
    sizes.add(1, &directories.map(|(free, error_code, is_cordoned)| directory(free, error_code, is_cordoned)));
    assert_eq!(sizes.space(1), Some(DiskSpace { free: 500 * MIB, total: 2_000 * MIB }));
    for (bytes, moves) in [(250 * MIB, 1), (350 * MIB, 0)] {
        let mut inventory = grown(1, 1, 1, &[bytes]);
        inventory.brokers[0].role = BrokerRole::Emptied;
        inventory.brokers[1].space = sizes.space(1);
        inventory.brokers[1].roomiest_drive = sizes.roomiest_drive(1);
        assert_eq!(plan_moves(&inventory, REQUIRED).moves.len(), moves);
    }
}

/// A broker that carries out the drain of its first drive, one second for each step.
struct Model {
    drives: Vec<DriveContents>,
    mover: DriveMover,
    now: Monotonic,
}

impl Model {
    fn draining(replicas: usize) -> Model {
        let drives = broker(&[100_000; 2], &vec![500 * MIB; replicas]);
        let mover = DriveMover::new(NODE, drain_first(&drives).moves, PATIENCE, Monotonic::ZERO);
        let mut model = Model { drives, mover, now: Monotonic::ZERO };
        model.step();
        model.step();
        model
    }

    fn step(&mut self) {
        self.now = self.now + Duration::from_secs(1);
        self.mover.watch();
        let step = self.mover.advance(&self.drives, self.now);
        for (name, target) in step.start {
            self.drives[position(&target)].future_replicas.entry(name.clone()).or_insert(0);
            self.mover.on_started(&name, 0, self.now);
        }
        for (name, source) in step.cancel {
            assert_eq!(source, "/0");
            self.drives[1].future_replicas.remove(&name);
        }
    }

    fn complete_copies(&mut self) {
        let moves = DriveMove::running(NODE, &self.drives);
        self.drives[1].future_replicas.clear();
        apply(&mut self.drives, &moves);
    }

    fn failures_at_the_end(mut self) -> Vec<MoveFailure> {
        (0..400).for_each(|_| self.step());
        assert_eq!(self.mover.moves_left(), 0);
        assert!(self.drives[1].future_replicas.is_empty());
        self.mover.tally().failures.iter().map(|(_, failure)| failure.clone()).collect()
    }
}

#[test]
fn a_few_copies_run_at_a_time_and_begin_again_after_a_restart() {
    let mut model = Model::draining(10);
    assert_eq!(model.drives[1].future_replicas.len(), 4);
    model.drives[1].future_replicas.clear();
    model.mover.on_silence(model.now);
    model.drives[0].replicas.remove(&name(0));
    model.step();
    model.mover.on_started(&name(0), 3, model.now);
    model.drives[1].future_replicas.remove(&name(0));
    for _ in 0..10 {
        model.complete_copies();
        model.step();
    }
    assert_eq!((model.mover.tally().moved, model.mover.tally().vanished), (9, 1));
    assert_eq!(model.mover.copied_bytes(), 9 * 500 * MIB);
    assert_eq!(model.failures_at_the_end(), []);
}

#[test]
fn a_replica_whose_copy_does_not_begin_stops_no_other_move() {
    let mut model = Model::draining(6);
    model.complete_copies();
    let mut stuck = None;
    for _ in 0..10 {
        model.step();
        model.drives[1].future_replicas.retain(|name, _| stuck.get_or_insert(name.clone()) != name);
        model.complete_copies();
    }
    assert_eq!(model.mover.tally().moved, 5);
    assert!(matches!(model.failures_at_the_end()[..], [MoveFailure::NotStarted(_)]));
}

#[test]
fn each_mishap_ends_all_moves_with_its_reason() {
    let after = |mishap: fn(&mut Model)| {
        let mut model = Model::draining(5);
        mishap(&mut model);
        let mut failures = model.failures_at_the_end();
        assert_eq!(failures.len(), 5);
        failures.dedup();
        failures
    };
    assert_eq!(after(|model| model.mover.cancel()), [MoveFailure::Cancelled]);
    assert_eq!(after(|_| {}), [MoveFailure::DriveStalled]);
    let dropped = after(|model| model.drives[1].future_replicas.clear());
    assert_eq!(dropped, [MoveFailure::Cancelled, MoveFailure::CopyDropped]);
    let failed =
        after(|model| model.drives[1] = DriveContents { name: "/1".into(), has_failed: true, ..Default::default() });
    assert_eq!(failed, [MoveFailure::DriveFailed("/1".to_owned())]);
    let silent = after(|model| {
        model.drives[1].future_replicas.clear();
        model.mover.on_silence(model.now + PATIENCE);
    });
    assert_eq!(silent, [MoveFailure::TargetDown(NODE)]);
}
