//! A member of a cluster starts without the checkpoints of its second core.

use crate::common::*;
use crate::superblock::read_superblock;
use base::{BLOCK_SIZE, ShardId};
use link::{AssignmentsPart, PartitionRemoval, ToControlPlane, ToDataplane};
use nvme_format::superblock::SuperblockReading;
use startup::DataplaneOptions;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// More partitions than the full namespace has room for.
const TOO_MANY: i32 = 2_000;
const STORAGE_ERROR: i16 = wire::ErrorCode::KafkaStorageError.code();

fn start_member(directory: &Path) -> (Dataplane, ControlPlane) {
    let options =
        options(directory, false, &["listen=\"127.0.0.1:0\"", "cores=2", "log.retention.ms=-1", "size=\"64MiB\""]);
    (run(DataplaneOptions { is_member: true, ..options }), ControlPlane::connect(directory))
}

fn damage_roots(directory: &Path) {
    let file = std::fs::File::options().write(true).open(directory.join("namespace")).unwrap();
    let SuperblockReading::Present { superblock, .. } = read_superblock(directory) else { panic!("no superblock") };
    for slot in [0, 1] {
        file.write_all_at(&[7; BLOCK_SIZE], superblock.map.root(ShardId(1), slot).0 * BLOCK_SIZE as u64).unwrap();
    }
}

fn count_stored(plane: &mut ControlPlane) -> usize {
    let mut count = 0;
    plane.wait(|message| {
        let ToControlPlane::StoredPartitions { partitions, last } = message else { return false };
        count += partitions.len();
        *last
    });
    count
}

fn change(plane: &mut ControlPlane, offset: i64, added: Range<i32>, removed: Range<i32>) {
    let removal = |index| PartitionRemoval { partition: assignment(TOPIC, index, 0).partition, removed_at: offset };
    plane.say(ToDataplane::Assignments(Box::new(AssignmentsPart {
        provenance: provenance(offset),
        is_whole: false,
        last: true,
        assignments: added.map(|index| assignment(TOPIC, index, 0)).collect(),
        removals: removed.map(removal).collect(),
    })));
    plane.wait(|message| matches!(message, ToControlPlane::AssignmentsApplied { .. }));
}

#[test]
fn new_logs_are_trusted_again_when_a_full_namespace_has_room() {
    let directory = tempfile::tempdir().unwrap();
    let (dataplane, mut plane) = start_member(directory.path());
    plane.state(10, 0, 1);
    let mut client = Client::connect(&dataplane);
    let large = records(&[&"x".repeat(200_000)]);
    wait_until("the namespace is full", || client.produce(0, large.clone()).error_code == STORAGE_ERROR);
    plane.stop(dataplane);
    damage_roots(directory.path());

    let (dataplane, mut plane) = start_member(directory.path());
    plane.state(20, 0, TOO_MANY);
    plane = ControlPlane::connect(directory.path());
    assert!(plane.hello.as_ref().unwrap().damaged);
    let stored = count_stored(&mut plane);
    assert!(stored < TOO_MANY as usize);
    plane.state(20, 0, TOO_MANY);
    change(&mut plane, 21, 0..0, 0..TOO_MANY);
    change(&mut plane, 22, 1..2, 0..0);
    let mut client = Client::connect(&dataplane);
    wait_until("the new log takes records", || client.produce(1, records(&["new"])).error_code == 0);
    plane.stop(dataplane);
}
