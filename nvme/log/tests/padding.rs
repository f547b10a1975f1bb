//! Tests of the zeroes that fill large folios. The simulated device writes them, so misplaced ones destroy records.

use crate::common::*;
use base::*;
use nvme_device::sim::{SimDisk, SimOptions};
use nvme_plan::{Class, FOLIO_BLOCKS, padding, place_in_folio};
use pollux_nvme_log::*;
use std::time::Duration;

fn start(partitions: u128, random: &mut Random) -> (Node, Vec<LogSlot>) {
    let disk = SimDisk::new(SimOptions::new((256 << 20) / BLOCK_SIZE as u64), Random::from_seed(1));
    let mut now = START;
    format(&disk, 1, 0, random, &mut now);
    let mut options = options(1);
    options.store.durability = Durability::Cache;
    let mut node = open(&disk, &options, random, &mut now);
    let slots = (1..=partitions).map(|number| node.create(number, LogConfig::default())).collect();
    (node, slots)
}

fn ring(node: &Node) -> std::ops::Range<Block> {
    node.superblock.map.rings..node.superblock.map.rings_end()
}

fn padded_direct_writes(node: &Node) -> usize {
    node.padded.iter().filter(|range| !ring(node).contains(&range.start)).count()
}

#[test]
fn padding_destroys_no_record_of_neighbouring_extents() {
    let random = &mut Random::from_seed(2);
    let (mut node, slots) = start(5, random);
    let mut expected = vec![Vec::new(); slots.len()];
    for _ in 0..2000 {
        let index = random.below(slots.len() as u64) as usize;
        let size = random.below(50_000) as usize;
        let bytes = batch(random, 1, size, START.wall);
        let first = node.append(slots[index], &bytes, 0).expect("appended").first;
        expected[index].extend(stamped(&bytes, first, 0));
        node.turn();
    }
    node.settle();
    assert!(padded_direct_writes(&node) > 300, "{} writes were padded", padded_direct_writes(&node));
    let (disk, mut now) = node.kill();
    let mut node = open(&disk, &options(1), random, &mut now);
    for (number, expected) in (1..).zip(expected) {
        let slot = node.store().find(partition(number)).expect("recovered");
        let end = node.store().partition(slot).end();
        assert!(node.read_all(0, slot, end, 1 << 20) == expected, "partition {number}");
    }
}

#[test]
fn a_log_that_writes_little_between_flushes_gets_no_padding() {
    let random = &mut Random::from_seed(2);
    let (mut node, slots) = start(1, random);
    let bytes = batch(random, 1, 20_000, START.wall);
    let mut padded_with_pauses_of = |pause: Duration| {
        node.padded.clear();
        for _ in 0..50 {
            node.append(slots[0], &bytes, 0).expect("appended");
            node.settle();
            let until = node.now.monotonic + pause;
            while node.now.monotonic < until {
                node.turn();
            }
        }
        padded_direct_writes(&node)
    };
    let slow = Duration::from_millis(10);
    assert_eq!(padded_with_pauses_of(slow), 0);
    assert!(padded_with_pauses_of(Duration::ZERO) > 5);
    assert!(padded_with_pauses_of(slow) <= 2, "the log stays busy for two flushes at most");
}

#[test]
fn each_folio_of_the_ring_is_padded_once_and_copy_outs_fill_whole_folios() {
    let random = &mut Random::from_seed(2);
    let (mut node, slots) = start(1, random);
    let ring = ring(&node);
    let blocks = ring.end.0 - ring.start.0;
    let bytes = batch(random, 1, 3500, START.wall);
    for _ in 0..3 * blocks {
        node.append(slots[0], &bytes, 0).expect("appended");
        node.settle();
    }
    let ends: Vec<u64> = node.padded.iter().map(|range| range.end().0 + u64::from(padding(*range))).collect();
    assert!(ends.is_sorted_by(|a, b| a < b), "only the first lap is padded");
    assert!(ends.iter().all(|end| *end < ring.end.0), "the last block keeps its mark");
    assert!(ends.len() as u64 > blocks / u64::from(FOLIO_BLOCKS) * 8 / 10, "{} padded commits", ends.len());

    let is_full_step = |(class, range): &&(Class, BlockRange)| *class == Class::CopyOut && range.count == FOLIO_BLOCKS;
    let places: Vec<u32> =
        node.writes.iter().filter(is_full_step).map(|(_, range)| place_in_folio(range.start)).collect();
    assert!(places.len() > 50 && places.iter().all(|place| *place == 0), "{places:?}");
}
