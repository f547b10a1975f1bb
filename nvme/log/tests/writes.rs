//! Tests of the writes that appends cause: their size, their way to the device, and the memory that they come from.

use crate::common;

use base::*;
use common::*;
use nvme_device::sim::{SimDisk, SimOptions};
use nvme_plan::Class;
use pollux_nvme_log::*;
use std::time::Duration;

const LEADER: AppendMode = AppendMode::Leader { epoch: LeaderEpoch(3) };

/// A node with one partition, on a device whose flushes take this long.
fn start(durability: Durability, flush: Duration) -> (Node, LogSlot, Random) {
    let mut disk = SimOptions::new((512 << 20) / BLOCK_SIZE as u64);
    disk.latency.flush = flush;
    let (disk, mut random, mut now) = (SimDisk::new(disk, Random::from_seed(1)), Random::from_seed(2), START);
    format(&disk, 1, 0, &mut random, &mut now);
    let mut options = options(1);
    options.store.durability = durability;
    let mut node = open(&disk, &options, &mut random, &mut now);
    let slot = node.store().create(now, partition(1), 0, LogConfig::default()).expect("created");
    (node, slot, random)
}

/// Appends 10 KB in each turn, 10 MB in all.
fn load_with_small_batches() -> Node {
    let (mut node, slot, mut random) = start(Durability::Cache, Duration::from_micros(100));
    let bytes = batch(&mut random, 1, 5000, START.wall);
    for _ in 0..1000 {
        node.append(slot, &bytes, 0).expect("appended");
        node.append(slot, &bytes, 0).expect("appended");
        node.turn();
    }
    node
}

#[test]
fn copy_outs_stay_large_when_every_turn_appends() {
    let copy_outs = load_with_small_batches().writes.iter().filter(|(class, _)| *class == Class::CopyOut).count();
    // A step to the page cache has 64 KiB.
    assert!((140..200).contains(&copy_outs), "{copy_outs} copy-outs for 10 MB");
}

#[test]
fn a_checkpoint_of_many_partitions_copies_little_in_each_turn() {
    let (mut node, _, mut random) = start(Durability::Cache, Duration::from_micros(100));
    let bytes = batch(&mut random, 1, 5000, START.wall);
    for number in 2..22 {
        let slot = node.create(number, LogConfig::default());
        for _ in 0..40 {
            node.append(slot, &bytes, 0).expect("appended");
            node.settle();
        }
    }
    node.store().checkpoint();
    let copied_in_turn = |_| {
        node.writes.clear();
        node.turn();
        node.writes.iter().filter(|(class, _)| *class == Class::CopyOut).map(|(_, range)| range.bytes()).sum()
    };
    let copied: Vec<u64> = (0..1000).map(copied_in_turn).filter(|bytes| *bytes > 0).collect();
    assert!(copied.iter().sum::<u64>() > 3_500_000 && !node.store().is_checkpointing(), "{copied:?}");
    assert!(copied.iter().all(|bytes| *bytes < 128 << 10), "{copied:?}");
}

#[test]
fn a_checkpoint_that_the_journal_causes_takes_its_time_until_somebody_waits() {
    let duration = |is_awaited: bool| {
        let (mut node, _, mut random) = start(Durability::Cache, Duration::from_micros(100));
        let bytes = batch(&mut random, 1, 1000, START.wall);
        let slots: Vec<LogSlot> = (2..102).map(|number| node.create(number, LogConfig::default())).collect();
        node.turns(1000);
        for slot in slots.iter().cycle() {
            node.append(*slot, &bytes, 0).expect("appended");
            node.settle();
            if node.store().is_checkpointing() {
                break;
            }
        }
        let began = node.now.monotonic;
        if is_awaited {
            node.store().checkpoint();
        }
        while node.store().is_checkpointing() && node.now.monotonic.since(began).as_secs() < 2 {
            node.turn();
        }
        node.now.monotonic.since(began).as_millis()
    };
    let [paced, awaited] = [false, true].map(duration);
    assert!((290..400).contains(&paced) && awaited < 100, "{paced} and {awaited} ms");
}

#[test]
fn cached_batches_do_not_keep_the_padding_of_their_commits() {
    for (durability, large_one_in) in [(Durability::Cache, 2000), (Durability::Flush, 10)] {
        let (mut node, slot, mut random) = start(durability, Duration::from_micros(100));
        let mut appended = 0;
        for number in 0..2000 {
            let bytes = batch(&mut random, 1, if number % large_one_in == 0 { 11_000 } else { 500 }, START.wall);
            node.append(slot, &bytes, 0).expect("appended");
            node.settle();
            appended += bytes.len();
        }
        let used = node.cores[0].arena.used_bytes();
        assert!((appended..appended * 7 / 4).contains(&used), "{used} bytes of memory for {appended} of batches");
    }
}

#[test]
fn with_durability_cache_no_copy_out_or_checkpoint_bypasses_the_page_cache() {
    let mut node = load_with_small_batches();
    node.store().checkpoint();
    node.turns(1000);
    assert_eq!((node.store().is_checkpointing(), node.uncached), (false, 0));
}

#[test]
fn large_batches_wait_for_a_slow_flush_when_the_page_cache_is_full() {
    let flush = Duration::from_secs(5);
    let (mut node, slot, mut random) = start(Durability::Cache, flush);
    let (bytes, began) = (batch(&mut random, 1, 1_000_000, START.wall), node.now.monotonic);
    let append = |_| {
        node.append(slot, &bytes, 0).expect("appended");
        node.now.monotonic.since(began)
    };
    let at_once = (0..140).map(append).filter(|waited| *waited < flush).count();
    assert!((64..137).contains(&at_once) && node.uncached == 0, "{at_once} MB without a flush");
}

#[test]
fn batches_in_lent_buffers_survive_a_power_cut_in_whatever_order_they_come() {
    let (mut node, slot, mut random) = start(Durability::Flush, Duration::from_micros(100));
    let (mut expected, mut arriving, mut appended) = (Vec::new(), Vec::new(), 0);
    for _ in 0..600 {
        let (size, at) = (random.below(60_000) as usize, random.below(300) as usize);
        let bytes = batch(&mut random, 1, size, START.wall);
        let records = at..at + bytes.len();
        let Some(mut buffer) = node.store().lend_buffer(partition(1), records.end + 3, records.clone()) else {
            expected.extend(stamped(&bytes, node.append(slot, &bytes, 3).expect("appended").first, 3));
            continue;
        };
        buffer[records].copy_from_slice(&bytes);
        arriving.push((buffer.freeze(), at, bytes));
        while !arriving.is_empty() && random.chance(3, 4) {
            let index = random.below(arriving.len() as u64) as usize;
            let ((request, at, bytes), now) = (&mut arriving[index], node.now);
            match node.store().append_from_request(now, slot, checked(bytes).header(), (request, *at), LEADER) {
                Ok(done) => {
                    expected.extend(stamped(&arriving.remove(index).2, done.first, 3));
                    appended += 1;
                }
                Err(error) => assert_eq!(error, AppendError::Pressure),
            }
            node.turns(3);
        }
    }
    let in_place = node.store().take_appends_in_place();
    assert!(in_place > 100 && appended > in_place + 50, "{in_place} of {appended} needed no copy");
    node.settle();
    let end = node.store().partition(slot).end();
    assert!(node.read_all(0, slot, end, 1 << 20) == expected);
    let (disk, mut now) = node.kill();
    disk.power_loss(&mut random);
    let mut node = open(&disk, &options(1), &mut random, &mut now);
    let slot = node.store().find(partition(1)).expect("recovered");
    assert!(node.read_all(0, slot, end, 1 << 20) == expected);
}

/// A marker and the end of its transaction are two records. Behind a direct write, they were staged one by one.
#[test]
fn no_commit_ends_between_a_marker_and_the_end_of_its_transaction() {
    const TRANSACTIONS: i32 = 300;
    for padding in (0..512).step_by(32) {
        let (mut node, slot, mut random) = start(Durability::Flush, Duration::from_micros(100));
        // The log grows until its extent holds all that follows.
        for _ in 0..8 {
            node.append(slot, &batch(&mut random, 1, 1_000_000, START.wall), 3).expect("appended");
        }
        node.settle();
        let before = node.store().partition(slot).end();
        // The first batch is a direct write. Those behind it nearly fill a commit.
        for size in [100_000, padding].into_iter().chain([8000; 120]) {
            node.append(slot, &batch(&mut random, 1, size, START.wall), 3).expect("appended");
        }
        let first = node.store().partition(slot).end();
        for sequence in 0..TRANSACTIONS {
            let records = producer_batch(&mut random, 1, 10, START.wall, (7, 0, sequence), true);
            node.append(slot, &records, 3).expect("appended");
            node.append(slot, &marker(7, 0, true, START.wall), 3).expect("appended");
        }
        let is_durable = (0..10_000).any(|_| {
            node.turn();
            node.store().partition(slot).durable_end() > before
        });
        let (disk, mut now) = node.kill();
        disk.power_loss(&mut random);
        let mut node = open(&disk, &options(1), &mut random, &mut now);
        let slot = node.store().find(partition(1)).expect("recovered");
        let log = node.store().partition(slot);
        let recovered = log.end().0 - first.0;
        assert!(is_durable && (1..2 * i64::from(TRANSACTIONS)).contains(&recovered), "{recovered} batches are left");
        let ends_with_marker = recovered % 2 == 0;
        assert_eq!(log.producers().first_open().is_none(), ends_with_marker, "with {padding} bytes of padding");
    }
}

/// The cleaner's simulation has found a ring that stayed full, because no further checkpoint began.
#[test]
fn a_ring_that_has_filled_during_a_checkpoint_is_freed() {
    // Commits do not wait for a flush, but a checkpoint does.
    let (mut node, slot, mut random) = start(Durability::Cache, Duration::from_secs(5));
    let bytes = batch(&mut random, 1, 10_000, START.wall);
    let is_pressed = |(used, ring): (u64, u64)| used * 4 >= ring * 3;
    node.store().checkpoint();
    node.turn();
    while !is_pressed(node.store().journal_use()) {
        node.append(slot, &bytes, 0).expect("appended");
        node.turn();
    }
    node.turns(20_000);
    assert!(!is_pressed(node.store().journal_use()), "{:?}", node.store().journal_use());
}
