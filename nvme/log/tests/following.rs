//! What a follower does to a log beside appending.

use crate::common::*;
use base::*;
use nvme_device::sim::{SimDisk, SimOptions};
use pollux_nvme_log::*;

fn new_log(random: &mut Random) -> (Node, LogSlot) {
    let disk = SimDisk::new(SimOptions::new((128 << 20) / BLOCK_SIZE as u64), Random::from_seed(1));
    let mut now = START;
    format(&disk, 2, 0, random, &mut now);
    let mut options = options(1);
    options.store.tail_cache = 64 << 10;
    options.store.read_cache = 256 << 10;
    let mut node = open(&disk, &options, random, &mut now);
    let slot = node.create(1, LogConfig::default());
    (node, slot)
}

/// The bytes that a cut of the last two of 2,000 batches reads, and the producers after it.
fn cut_the_end(is_replicated: bool) -> (u64, Vec<ProducerState>) {
    let mut random = Random::from_seed(2);
    let (mut node, slot) = new_log(&mut random);
    if is_replicated {
        node.store().mark_replicated(slot, false);
    }
    for number in 0..2000 {
        let producer = if number % 1999 == 0 { 9 } else { i64::from(number % 3) };
        let bytes = producer_batch(&mut random, 1, 4000, START.wall, (producer, 0, number), producer == 9);
        let appended = node.append(slot, &bytes, 0).unwrap();
        let now = node.now;
        node.store().record_high_watermark(now, slot, Offset(appended.first.0 - 100));
    }
    node.settle();
    node.turns(200);
    node.read_bytes = 0;
    let now = node.now;
    node.store().truncate(now, slot, Offset(1998)).unwrap();
    node.turns(2000);
    assert_eq!(node.store().partition(slot).end(), Offset(1998));
    (node.read_bytes, node.store().partition(slot).producers().iter().cloned().collect())
}

#[test]
fn a_cut_above_the_high_watermark_of_a_replicated_log_reads_little() {
    let (read_alone, producers_alone) = cut_the_end(false);
    let (read_replicated, producers_replicated) = cut_the_end(true);
    assert!(read_alone > 4 << 20 && read_replicated < 512 << 10, "{read_alone} and {read_replicated} bytes");
    assert_eq!(producers_replicated, producers_alone);
}

#[test]
fn a_cut_at_the_log_end_removes_an_empty_epoch_for_good() {
    let mut random = Random::from_seed(2);
    let (mut node, slot) = new_log(&mut random);
    let bytes = batch(&mut random, 3, 10, START.wall);
    node.append(slot, &bytes, 5).unwrap();
    node.store().start_epoch(slot, LeaderEpoch(6), Offset(3)).unwrap();
    let now = node.now;
    assert_eq!(node.store().truncate(now, slot, Offset(3)), Ok(TruncateOutcome::Done));
    node.append(slot, &bytes, 5).unwrap();
    node.settle();
    let (disk, mut now) = node.kill();
    let mut node = open(&disk, &options(1), &mut random, &mut now);
    let (_, slot) = node.find(partition(1)).unwrap();
    assert_eq!(node.store().partition(slot).epochs().epoch_at(Offset(4)), Some(LeaderEpoch(5)));
}

#[test]
fn a_restart_below_the_end_waits_for_appends_and_is_not_durable_at_once() {
    let mut random = Random::from_seed(2);
    let (mut node, slot) = new_log(&mut random);
    node.append(slot, &batch(&mut random, 9, 10, START.wall), 5).unwrap();
    assert_eq!(node.store().restart_at(slot, Offset(2)), Err(ChangeError::Pressure));
    node.settle();
    assert_eq!(node.store().restart_at(slot, Offset(2)), Ok(()));
    assert!(!node.store().partition(slot).is_durable());
    node.turns(100);
    assert!(node.store().partition(slot).is_durable());
}
