//! Which records a consumer gets.

use crate::queue::*;
use base::Offset;
use handoff::AcknowledgeKind::*;
use handoff::{ShareError, ShareSupply};
use pollux_share::SharePartitions;
use settings::ShareOffsetReset;

#[test]
fn the_last_batch_is_acquired_whole_unless_the_mode_is_record_limit() {
    let mut queue = Queue::of(&[4; 6]);
    queue.limits.batch_size = 5;
    assert_eq!(queue.fetch(1, 10), [(0, 7, 1), (8, 11, 1)]);
    queue.limits.is_exact = true;
    assert_eq!(queue.fetch(2, 6), [(12, 17, 1)]);
    assert_eq!(queue.fetch(3, 3), [(18, 19, 1), (20, 20, 1)]);
}

#[test]
fn a_huge_batch_is_acquired_in_parts() {
    let mut queue = Queue::of(&[1_000_000]);
    assert_eq!(queue.fetch(1, 500), [(0, 10_499, 1)]);
    queue.acknowledge(1, 0..10_500, Accept).unwrap();
    assert_eq!(queue.fetch(1, 1), [(10_500, 20_500, 1)]);
}

#[test]
fn a_full_window_delivers_only_released_records() {
    let mut queue = Queue::of(&[50; 4]);
    queue.settings.record_locks_max = 100;
    assert_eq!(queue.fetch(1, 500), [(0, 99, 1)]);
    queue.acknowledge(1, 1..100, Accept).unwrap();
    assert_eq!(queue.fetch(2, 500), []);
    queue.acknowledge(1, 0..1, Release).unwrap();
    assert_eq!(queue.fetch(2, 500), [(0, 0, 2)]);
    queue.acknowledge(2, 0..1, Accept).unwrap();
    assert_eq!(queue.fetch(2, 500), [(100, 199, 1)]);
}

#[test]
fn redelivery_is_throttled_and_ends_at_the_limit() {
    let mut queue = Queue::of(&[8]);
    for (first, last, count) in
        [(0, 7, 1), (0, 7, 2), (0, 7, 3), (0, 3, 4), (0, 0, 5), (1, 1, 5), (2, 2, 5), (3, 3, 5), (4, 7, 4)]
    {
        assert_eq!(queue.fetch(1, 500), [(first, last, count)]);
        queue.acknowledge(1, first..last + 1, Release).unwrap();
    }
    assert_eq!(queue.shares.counts().exhausted, 4);
}

#[test]
fn markers_and_a_gap_of_a_million_offsets_are_finished_without_delivery() {
    let mut queue = Queue::of(&[3]);
    queue.append(1, false);
    queue.log.end += 1_000_000;
    queue.append(2, true);
    assert_eq!(queue.fetch(1, 500), [(0, 2, 1), (1_000_004, 1_000_005, 1)]);
    assert!(queue.shares.counts().used_bytes < 4096);
    queue.append(1, true);
    assert_eq!(queue.fetch(1, 500), [(1_000_006, 1_000_006, 1)], "the gap takes no record locks");
    queue.acknowledge(1, 0..1_000_007, Accept).unwrap();
    queue.append(1, false);
    assert_eq!(queue.fetch(1, 500), []);
    queue.answer_all();
    assert_eq!(queue.stored.start, Some(Offset(queue.log.end)));
}

#[test]
fn records_that_are_removed_while_acquired_can_be_acknowledged_but_do_not_come_again() {
    let mut queue = Queue::of(&[2; 4]);
    assert_eq!(queue.fetch(1, 500), [(0, 7, 1)]);
    queue.log.start = 3;
    queue.log.batches.remove(2);
    queue.acknowledge(1, 0..1, Accept).unwrap();
    queue.disconnect(1);
    assert_eq!(queue.fetch(2, 500), [(3, 3, 2), (6, 7, 2)]);
}

#[test]
fn a_new_epoch_delivers_the_records_without_a_stored_state() {
    let mut queue = Queue::of(&[10]);
    queue.fetch(1, 500);
    queue.send(1, &[(2..4, Accept), (6..7, Release), (7..8, Reject)]);
    queue.answer_all();
    queue.elect();
    assert_eq!(queue.acknowledge(1, 0..1, Accept), Err(ShareError::NotLoaded));
    assert_eq!(queue.fetch(2, 500), [(0, 1, 1), (4, 5, 1), (6, 6, 2), (8, 9, 1)]);
}

#[test]
fn the_latest_offset_is_stored_before_the_first_delivery() {
    let mut queue = Queue::of(&[5]);
    queue.settings.offset_reset = ShareOffsetReset::Latest;
    assert_eq!(queue.fetch(1, 500), []);
    assert_eq!(queue.stored.start, None);
    queue.append(2, true);
    assert_eq!(queue.fetch(1, 500), [(5, 6, 1)]);
    queue.elect();
    assert_eq!(queue.fetch(1, 500), [(5, 6, 1)]);
}

#[test]
fn without_memory_no_partition_is_loaded_and_the_others_go_on_record_by_record() {
    let mut queue = Queue::of(&[100]);
    queue.shares = SharePartitions::new(1000);
    assert_eq!(queue.fetch(1, 500), [(0, 0, 1)]);
    assert_eq!(queue.fetch(2, 500), []);
    queue.acknowledge(1, 0..1, Accept).unwrap();
    assert_eq!(queue.fetch(2, 500), [(1, 1, 1)]);
    queue.group = "other";
    queue.watch(3, 1);
    assert_eq!(queue.supplies().pop(), Some((3, ShareSupply::Failed(ShareError::NoMemory))));
}

#[test]
fn a_gap_takes_no_record_locks_after_a_load() {
    let mut queue = Queue::of(&[1]);
    queue.log.end = 1_000_000;
    queue.append(1, true);
    let first = queue.fetch(1, 500);
    queue.answer_all();
    queue.elect();
    assert_eq!(queue.fetch(1, 500), first);
}

/// The share coordinator ignores a state with a lower delivery count than the stored one.
#[test]
fn a_deleted_record_is_archived_with_its_delivery_count() {
    let mut queue = Queue::of(&[2, 2]);
    queue.fetch(1, 2);
    queue.acknowledge(1, 1..2, Release).unwrap();
    queue.log.start = 4;
    assert_eq!(queue.fetch(1, 9), []);
    let stored: Vec<_> = queue.stored.batches.iter().map(|it| (it.first.0, it.delivery_count)).collect();
    assert_eq!(stored, [(1, 1), (2, 0)]);
}
