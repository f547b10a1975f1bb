//! An import stores everything or nothing, whatever ends it.

use crate::common::damage::{agreed, passing_time};
use crate::common::*;
use base::*;
use nvme_device::Medium;
use nvme_device::sim::SimDisk;
use nvme_format::Generation;
use nvme_log::{ImportGuard, LogConfig};
use pollux_nvme_tools::*;
use std::io::Read;

const GENERATIONS: [Generation; 2] = [Generation(5), Generation(6)];
const EPOCH: LeaderEpoch = LeaderEpoch(4);
/// Partitions of `namespace`.
const EMPTY: u128 = 0;
const NEIGHBOUR: u128 = 1;
/// A partition that `namespace` lacks.
const MISSING: u128 = 2;

fn namespace() -> Medium {
    let mut random = Random::from_seed(1);
    let mut node = open(&format(32, 2, &mut random), 1);
    let empty = node.create(0, partition(EMPTY), LogConfig::default());
    node.stores[0].start_epoch(empty, EPOCH, Offset::ZERO).expect("started");
    let neighbour = node.create(0, partition(NEIGHBOUR), LogConfig::default());
    node.append(0, neighbour, &batch(&mut random, 3, 9000, START.wall), 0).expect("appended");
    node.settle();
    node.stop()
}

/// Batches of one record each, from offset 100 on.
fn segment(sizes: &[usize]) -> Vec<u8> {
    let mut random = Random::from_seed(2);
    let of = |(offset, size): (i64, &usize)| {
        let mut bytes = batch(&mut random, 1, *size, START.wall);
        batch::stamp_offset(&mut bytes, Offset(offset), EPOCH);
        bytes
    };
    (100..).zip(sizes).flat_map(of).collect()
}

fn import_into(disk: &SimDisk, target: u128, segment: &mut dyn Read) -> Result<TransferSummary, ToolError> {
    import_device(&mut disk.open(), &mut passing_time(), partition(target), segment, GENERATIONS)
}

/// Checks that the namespace is clean and has the partitions of `namespace`, and that the import works then.
fn assert_nothing_is_left(disk: &SimDisk, target: u128) {
    let (report, opened) = agreed(&disk.seen());
    assert_eq!(report.status, CheckStatus::Clean, "{report}");
    let node = opened.expect("it opens");
    assert_eq!(node.state(), open(&disk_of(&namespace()), 2).state());
    let (core, slot) = node.find(partition(EMPTY));
    assert_eq!(node.stores[core].partition(slot).epochs().latest().map(|start| start.epoch), Some(EPOCH));
    let whole = segment(&[400_000; 30]);
    assert_eq!(import_into(disk, target, &mut &whole[..]).expect("imported").batches, 30);
    assert!(open(disk, 1).read(partition(target), Offset(100)).expect("readable").0 == whole);
}

#[test]
fn a_bad_file_leaves_nothing() {
    struct Failing;
    impl Read for Failing {
        fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
            Err(std::io::ErrorKind::TimedOut.into())
        }
    }
    let whole = segment(&[200, 400_000, 400_000, 400_000, 300]);
    let mut flipped = whole.clone();
    *flipped.last_mut().expect("a byte") ^= 1;
    let mut negative = whole.clone();
    batch::stamp_offset(&mut negative, Offset(-5), EPOCH);
    let files: [(u128, &mut dyn Read, &str); 5] = [
        (MISSING, &mut &negative[..], "base offset -5 is negative"),
        (EMPTY, &mut &whole[..whole.len() - 1], "4 complete batches"),
        (MISSING, &mut &flipped[..], "the batch at byte 1200"),
        (EMPTY, &mut (&whole[..]).chain(&whole[..]), "offset 100"),
        (MISSING, &mut (&whole[..]).chain(Failing), "timed out"),
    ];
    for (target, file, reason) in files {
        let disk = disk_of(&namespace());
        let error = import_into(&disk, target, file).expect_err("refused").to_string();
        assert!(error.contains(reason), "{error}");
        assert_nothing_is_left(&disk, target);
    }
}

#[test]
fn a_file_that_does_not_fit_leaves_nothing_and_takes_no_space() {
    for (target, sizes) in [(EMPTY, &[400_000; 100][..]), (MISSING, &[10_000; 4000])] {
        let disk = disk_of(&namespace());
        let refused = import_into(&disk, target, &mut &segment(sizes)[..]);
        assert!(matches!(refused, Err(ToolError::Full)), "{refused:?}");
        assert_nothing_is_left(&disk, target);
    }
}

/// Returns what a kill and what a power cut would leave, at each moment of an import at which the disk has changed.
fn interruptions(before: &Medium, target: u128, segment: &[u8]) -> Vec<Medium> {
    let disk = disk_of(before);
    let mut states = vec![before.clone()];
    let mut time = passing_time();
    let mut clock = || {
        for state in [disk.seen(), disk.durable()] {
            if !states.iter().rev().take(4).any(|earlier| *earlier == state) {
                states.push(state);
            }
        }
        time()
    };
    import_device(&mut disk.open(), &mut clock, partition(target), &mut &segment[..], GENERATIONS).expect("imported");
    states
}

#[test]
fn a_kill_or_a_power_cut_at_any_moment_leaves_everything_or_nothing() {
    let before = namespace();
    let untouched = open(&disk_of(&before), 1).state();
    let whole = segment(&[200, 30_000, 300, 90_000, 100]);
    for target in [EMPTY, MISSING] {
        let (mut undone, mut complete) = (0, 0);
        for state in interruptions(&before, target, &whole) {
            let mut node = open(&disk_of(&state), 1);
            if node.state() == untouched {
                undone += node.report.undone_imports.len();
            } else {
                assert!(node.read(partition(target), Offset(100)).expect("readable").0 == whole);
                assert_eq!(node.state().len(), untouched.len() + usize::from(target == MISSING));
                complete += 1;
            }
        }
        assert!(undone > 3 && complete > 0, "{undone} imports were undone, and {complete} complete");
    }
}

/// An older release does not know guards. It leaves them in place, and serves the target.
#[test]
fn the_guard_of_an_earlier_run_removes_no_records() {
    let mut node = open(&disk_of(&namespace()), 1);
    let untouched = node.state();
    let guard = ImportGuard::new(partition(NEIGHBOUR), &damage::superblock(&namespace()));
    node.create_at(0, guard.id(), guard.created_at(), LogConfig::default());
    let node = open(&disk_of(&node.stop()), 1);
    assert_eq!(node.state(), untouched);
    assert_eq!(node.report.undone_imports, []);
}
