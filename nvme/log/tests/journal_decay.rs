//! One block of the journal changes after a crash. No partition may lose a record without being suspect.

use crate::common::*;
use base::*;
use nvme_device::Medium;
use nvme_device::sim::{SimDisk, SimOptions};
use pollux_nvme_log::*;
use std::time::Duration;

const BLOCKS: u64 = 64 * 256;
/// After so long, a marker has confirmed every change, also with `Durability::Cache`.
const CONFIRMED_AFTER: Duration = Duration::from_millis(100);

/// A run that has not ended yet.
struct Run {
    node: Node,
    options: OpenOptions,
    random: Random,
}

/// What a killed run has left.
struct Crashed {
    medium: Medium,
    ring: Block,
    options: OpenOptions,
    now: Now,
}

impl Run {
    fn new(durability: Durability) -> Run {
        let (mut random, mut now, mut options) = (Random::from_seed(1), START, options(2));
        options.store.durability = durability;
        let disk = SimDisk::new(SimOptions::new(BLOCKS), Random::from_seed(2));
        format(&disk, 2, 0, &mut random, &mut now);
        let mut run = Run { node: open(&disk, &options, &mut random, &mut now), options, random };
        // A checkpoint follows the opening. It must not have the partitions.
        run.idle();
        run
    }

    fn idle(&mut self) {
        let until = self.node.now.monotonic + CONFIRMED_AFTER;
        while self.node.now.monotonic < until {
            self.node.turn();
        }
    }

    /// The block of the ring behind the last commit.
    fn head(&self) -> u64 {
        let (medium, ring) = (self.node.disk.seen(), self.node.superblock.map.ring(LaneId(0)));
        let is_used = |block: &u64| medium.read_range(BlockRange::new(Block(ring.0 + block), 1)) != [0; BLOCK_SIZE];
        (0..).take_while(is_used).count() as u64
    }

    /// Creates a partition in a commit of its own.
    fn create(&mut self, number: u128) -> LogSlot {
        let slot = self.node.create(number, LogConfig::default());
        self.node.settle();
        slot
    }

    fn append(&mut self, slot: LogSlot) {
        let bytes = batch(&mut self.random, 1, 300, self.node.now.wall);
        self.node.append(slot, &bytes, 0).expect("appended");
        self.node.settle();
    }

    fn crash(mut self) -> Crashed {
        self.idle();
        let ring = self.node.superblock.map.ring(LaneId(0));
        let (disk, now) = self.node.kill();
        Crashed { medium: disk.seen(), ring, options: self.options, now }
    }
}

impl Crashed {
    /// Opens a copy in which this block of the ring has changed.
    fn open_without(&self, block: u64) -> Node {
        let mut medium = self.medium.clone();
        medium.write(Block(self.ring.0 + block), &[7; BLOCK_SIZE]);
        let disk = SimDisk::from_medium(SimOptions::new(BLOCKS), medium, Random::from_seed(3));
        open(&disk, &self.options, &mut Random::from_seed(4), &mut { self.now })
    }
}

fn log_of(node: &Node, number: u128) -> Option<&Partition> {
    node.find(partition(number)).map(|(core, slot)| node.cores[core].store.partition(slot))
}

#[test]
fn a_partition_whose_creation_is_lost_is_suspect() {
    for durability in [Durability::Flush, Durability::Cache] {
        let mut run = Run::new(durability);
        for number in 1..=3 {
            let slot = run.create(number);
            run.append(slot);
            run.append(slot);
        }
        let blocks = run.head();
        let crashed = run.crash();
        let mut without_creation = 0;
        for block in 0..blocks {
            let node = crashed.open_without(block);
            for number in 1..=3 {
                let place = format!("partition {number} without block {block}, {durability:?}");
                let log = log_of(&node, number).unwrap_or_else(|| panic!("{place} is gone"));
                assert!(log.end() == Offset(2) || log.suspect_from().is_some(), "{place}");
                // Its later records show which offsets clients may have seen.
                without_creation += usize::from(log.log_start() == Offset(2) && log.suspect_from() == Some(Offset(0)));
            }
        }
        assert_eq!(without_creation, 3, "{durability:?}");
    }
}

#[test]
fn a_deleted_partition_stays_deleted_if_its_creation_is_lost() {
    let mut run = Run::new(Durability::Flush);
    let creation = run.head();
    let slot = run.create(1);
    run.append(slot);
    run.node.store().delete(slot).expect("deleted");
    let node = run.crash().open_without(creation);
    assert_eq!(node.report.damages.len(), 1);
    assert!(log_of(&node, 1).is_none() && node.report.suspects.is_empty(), "{:?}", node.report);
}

#[test]
fn a_partition_whose_deletion_is_lost_gives_way_to_its_successor_on_another_core() {
    let mut run = Run::new(Durability::Flush);
    let slot = run.create(1);
    run.append(slot);
    run.idle();
    let deletion = run.head();
    run.node.store().delete(slot).expect("deleted");
    run.idle();
    let now = run.node.now;
    run.node.cores[1].store.create(now, partition(1), 7, LogConfig::default()).expect("created");
    let node = run.crash().open_without(deletion);
    assert_eq!((node.report.damages.len(), node.report.partitions), (1, 1), "{:?}", node.report);
    assert_eq!(log_of(&node, 1).expect("it is there").created_at(), 7);
}

/// With `Durability::Cache`, many commits follow a damaged one before any of them confirms it.
#[test]
fn a_damaged_commit_costs_no_records_of_the_commits_after_it() {
    let mut run = Run::new(Durability::Cache);
    let (hit, other) = (run.create(1), run.create(2));
    run.append(other);
    // The first and the last block of this commit have other commits too.
    let (inner, bytes) = (run.head(), batch(&mut run.random, 1, 2 * BLOCK_SIZE, run.node.now.wall));
    run.node.append(hit, &bytes, 0).expect("appended");
    run.node.settle();
    for _ in 0..5 {
        run.append(other);
    }
    let node = run.crash().open_without(inner);
    assert_eq!(node.report.suspects, [(partition(1), Offset(0))]);
    assert_eq!(log_of(&node, 2).expect("it is there").end(), Offset(6));
}

/// The copy of inline batches needs the commit that shows the first damage, though that one is not replayed.
#[test]
fn any_two_damaged_blocks_leave_a_namespace_that_opens() {
    let mut run = Run::new(Durability::Cache);
    let slots = [run.create(1), run.create(2)];
    run.idle();
    let first = run.head();
    for slot in [slots[0], slots[1], slots[0]] {
        let bytes = batch(&mut run.random, 1, 5000, run.node.now.wall);
        run.node.append(slot, &bytes, 0).expect("appended");
        run.node.settle();
    }
    let end = run.head();
    let mut crashed = run.crash();
    let intact = crashed.medium.clone();
    for one in first..end {
        crashed.medium = intact.clone();
        crashed.medium.write(Block(crashed.ring.0 + one), &[7; BLOCK_SIZE]);
        (one + 1..end).for_each(|other| assert!(!crashed.open_without(other).report.suspects.is_empty()));
    }
}
