//! Tests of the slab pool and of full namespaces: growth, reserves, and the return of free blocks.

use crate::common;

use base::*;
use common::*;
use nvme_device::sim::{FaultPlan, PerMillion, SimDisk, SimOptions};
use nvme_log::FlushMethod;
use pollux_nvme_log as nvme_log;
use pollux_nvme_log::*;
use std::time::Duration;

const MIB: u64 = 1 << 20;

fn growing(mib: u64, max: u64, seed: u64, options: &OpenOptions) -> (Node, Random) {
    opened_with(FaultPlan::none(), mib, max, seed, options)
}

/// The faults end when the node is open.
fn opened_with(faults: FaultPlan, mib: u64, max: u64, seed: u64, options: &OpenOptions) -> (Node, Random) {
    let disk = SimDisk::new(SimOptions::new(mib * MIB / BLOCK_SIZE as u64), Random::from_seed(seed));
    let (mut random, mut now) = (Random::from_seed(seed + 1), START);
    format(&disk, 2, max * MIB, &mut random, &mut now);
    disk.set_faults(faults);
    let node = open(&disk, options, &mut random, &mut now);
    disk.set_faults(FaultPlan::none());
    (node, random)
}

fn create(node: &mut Node, number: u128) -> LogSlot {
    node.create(number, LogConfig::default())
}

fn blocks(node: &Node) -> u64 {
    node.disk.seen().blocks()
}

#[test]
fn records_take_all_the_space_that_is_reported_as_usable() {
    for (partitions, size) in [(1, 1_000), (1, 15_000), (1, 200_000), (250, 1_000), (250, 15_000)] {
        let (mut node, mut random) = growing(64, 0, 20, &options(2));
        let slots: Vec<LogSlot> = (0..partitions).map(|number| create(&mut node, number)).collect();
        node.turns(5000);
        let usable = node.slab_pool.space().usable;
        let bytes = batch(&mut random, 1, size, node.now.wall);
        let batches = slots.iter().cycle().take_while(|slot| node.append(**slot, &bytes, 0).is_ok()).count();
        let appended = (batches * bytes.len()) as u64;
        assert!(appended >= usable, "{partitions} partitions took {appended} of {usable} bytes in batches of {size}");
        assert!(usable * 10 > appended * 8, "only {usable} bytes are reported");
    }
}

#[test]
fn the_file_grows_one_step_ahead_of_its_use() {
    let (mut node, mut random) = growing(512, 2048, 30, &options(1));
    let idle = blocks(&node);
    node.turns(5000);
    assert_eq!(blocks(&node), idle, "an idle node does not grow");
    let mut first = idle;
    let bytes = batch(&mut random, 1, 900_000, node.now.wall);
    // Topics are created and deleted, and later ones use the same space.
    for round in 0..12u128 {
        let slots: Vec<LogSlot> = (0..4).map(|number| create(&mut node, round * 4 + number)).collect();
        for slot in &slots {
            for _ in 0..8 {
                node.append(*slot, &bytes, 0).expect("appended");
            }
        }
        node.settle();
        for slot in slots {
            node.store().delete(slot).expect("deleted");
        }
        node.turns(3000);
        if round == 2 {
            first = blocks(&node);
            assert!((first - idle) * BLOCK_SIZE as u64 <= 256 * MIB, "the file grows by one step");
        }
    }
    // The topics had 345 MB in total, and 28 MB at a time.
    assert_eq!(blocks(&node), first, "the space of deleted topics is used again");
    let slot = create(&mut node, 1000);
    let mut used = 0;
    for _ in 0..400 {
        used += node.append(slot, &bytes, 0).map(|_| bytes.len() as u64).expect("appended");
    }
    node.settle();
    let grown = (blocks(&node) - first) * BLOCK_SIZE as u64;
    assert!(grown > 0, "the file grew");
    // An extent may have unused blocks, the core has up to two slabs in stock, and 256 MiB are taken at a time.
    let slack = node.superblock.map.slab_bytes() * 3 + 2 * 256 * MIB;
    assert!(first * BLOCK_SIZE as u64 + grown <= used + slack + 512 * MIB, "{grown} for {used}");
    assert_eq!(grown % (256 * MIB), 0);
}

/// A full namespace refuses appends at once. It can be opened again without growing, and takes appends when it can
/// grow.
#[test]
fn a_full_namespace_opens_again_and_takes_appends_when_it_can_grow() {
    let options = options(1);
    let (mut node, mut random) = growing(48, 63, 40, &options);
    node.disk.set_faults(FaultPlan { growth_refused: PerMillion::ALWAYS, ..FaultPlan::none() });
    let slots: Vec<LogSlot> = (0..160).map(|number| create(&mut node, number)).collect();
    // The states of producers take more space in a checkpoint than their records.
    'filling: for producer in 0..700 {
        for slot in &slots {
            let at = node.now.wall;
            let bytes = producer_batch(&mut random, 1, 10, at, (producer, 0, 0), false);
            if node.append(*slot, &bytes, 0).is_err() {
                break 'filling;
            }
        }
    }
    let bytes = batch(&mut random, 1, 60_000, node.now.wall);
    let mut full = 0;
    while full < 200 {
        let slot = slots[random.below(slots.len() as u64) as usize];
        full += u32::from(node.append(slot, &bytes, 0).is_err());
    }
    node.settle();
    let ends: Vec<Offset> = slots.iter().map(|slot| node.cores[0].store.partition(*slot).end()).collect();
    let before = blocks(&node);
    let (disk, mut now) = node.kill();
    now = advance(now, Duration::from_secs(1));
    let full = open(&disk, &options, &mut random, &mut now);
    assert_eq!(blocks(&full), before);
    drop(full);
    disk.set_faults(FaultPlan::none());
    let mut node = open(&disk, &options, &mut random, &mut now);
    for (number, end) in ends.iter().enumerate() {
        let slot = node.store().find(partition(number as u128)).expect("recovered");
        assert_eq!(node.store().partition(slot).end(), *end);
    }
    let mut taken = 0;
    for number in 0..100 {
        let slot = node.store().find(partition(number)).expect("recovered");
        taken += u32::from(node.append(slot, &bytes, 0).is_ok());
    }
    assert!(blocks(&node) > before && taken > 20, "the file grew, and {taken} appends were taken");
}

#[test]
fn the_measured_flush_method_survives_a_crash_at_any_step() {
    for turns in 0..40 {
        let disk = SimDisk::new(SimOptions::new(64 * 256), Random::from_seed(50 + turns));
        let (mut random, mut now) = (Random::from_seed(51 + turns), START);
        format(&disk, 2, 0, &mut random, &mut now);
        let mut node = open(&disk, &options(1), &mut random, &mut now);
        assert_eq!(node.superblock.flush, FlushMethod::Unknown);
        let arena = arena::Arena::heap(CoreId(0), 1 << 20);
        assert!(node.superblock_writer.store_flush_method(FlushMethod::DurableWrite, &arena));
        let slot = create(&mut node, 1);
        let bytes = batch(&mut random, 1, 100, node.now.wall);
        node.append(slot, &bytes, 0).expect("appended");
        node.turns(turns as usize);
        node.store().set_durable_writes(true);
        node.append(slot, &bytes, 0).expect("appended");
        let done = turns == 39;
        if done {
            node.settle();
        }
        let (disk, mut now) = node.kill();
        disk.power_loss(&mut random);
        let mut node = open(&disk, &options(1), &mut random, &mut now);
        let known = node.superblock.flush;
        assert!(known == FlushMethod::DurableWrite || (!done && known == FlushMethod::Unknown), "{turns}: {known:?}");
        if done {
            let slot = node.store().find(partition(1)).expect("recovered");
            assert_eq!(node.store().partition(slot).end(), Offset(2));
        }
    }
}

/// All zeroes share one write rate, those for rings and those for growth. When the rings are written, growth gets all
/// of it.
#[test]
fn rings_and_growth_share_the_write_rate_for_zeroes() {
    let mut options = options(2);
    options.store.zero_ahead = true;
    // A slow opening fills only a part of the rings.
    let slow = FaultPlan { stall: PerMillion::ALWAYS, stall_for: Duration::from_secs(2), ..FaultPlan::none() };
    let (mut node, mut random) = opened_with(slow, 256, 768, 60, &options);
    let began = node.now.monotonic;
    let slot = create(&mut node, 1);
    let bytes = batch(&mut random, 1, 200_000, node.now.wall);
    let before = blocks(&node);
    while node.append(slot, &bytes, 0).is_ok() && blocks(&node) == before {}
    assert!(blocks(&node) > before, "the file grew");
    let all = 2 * node.superblock.map.ring_blocks + 256 * 256;
    let mut last = (0, began);
    while node.now.monotonic.since(last.1) < Duration::from_secs(1) {
        node.turn();
        let took = node.now.monotonic.since(began);
        // For each of them, a write of 1 MiB may be in flight.
        let most = took.as_micros() as u64 * 50 / BLOCK_SIZE as u64 + 3 * 256;
        assert!(node.zeroed <= most, "{} blocks in {took:?}", node.zeroed);
        if node.zeroed > last.0 {
            last = (node.zeroed, node.now.monotonic);
        }
    }
    let took = last.1.since(began);
    assert!(node.zeroed > all / 2 && node.zeroed <= all, "{} of {all} blocks", node.zeroed);
    assert!(took < Duration::from_secs(9), "all of {} blocks took {took:?}", node.zeroed);
}

/// Fills the free space with large records in one partition.
fn fill(node: &mut Node, random: &mut Random) -> LogSlot {
    let hog = create(node, 1000);
    let large = batch(random, 1, 200_000, node.now.wall);
    let mut refused = 0;
    while refused < 3 {
        refused += u32::from(node.append(hog, &large, 0).is_err());
        node.turns(200);
    }
    hog
}

/// Returns a node that no record fits into any more, except small ones in some partitions.
fn filled(seed: u64, partitions: u128, options: &OpenOptions, config: &LogConfig) -> (Node, Random, Vec<LogSlot>) {
    let (mut node, mut random) = growing(48, 63, seed, options);
    node.disk.set_faults(FaultPlan { growth_refused: PerMillion::ALWAYS, ..FaultPlan::none() });
    node.turns(200);
    let mut slots = Vec::new();
    for number in 0..partitions {
        let now = node.now;
        slots.push(node.store().create(now, partition(number), 0, config.clone()).expect("created"));
    }
    let small = batch(&mut random, 1, 10, node.now.wall);
    for slot in &slots {
        node.append(*slot, &small, 0).expect("appended");
    }
    fill(&mut node, &mut random);
    node.settle();
    (node, random, slots)
}

/// Retention normally runs every five minutes, but at once when the namespace is full.
#[test]
fn retention_runs_early_when_the_namespace_is_full() {
    let (mut node, mut random) = growing(64, 0, 90, &options(1));
    node.turns(2000);
    let config =
        LogConfig { deletes: true, retention_bytes: Some(4 * MIB), segment_bytes: MIB, ..LogConfig::default() };
    let now = node.now;
    let slot = node.store().create(now, partition(1), 0, config).expect("created");
    let bytes = batch(&mut random, 1, 100_000, node.now.wall);
    let began = node.now.monotonic;
    let mut appended = 0;
    while appended < 200 * MIB {
        match node.append(slot, &bytes, 0) {
            Ok(_) => appended += bytes.len() as u64,
            Err(error) => {
                assert_eq!(error, AppendError::Full);
                let now = node.now;
                let durable = node.store().partition(slot).durable_end();
                node.store().record_high_watermark(now, slot, durable);
                node.turn();
            }
        }
        let took = node.now.monotonic.since(began);
        assert!(took < Duration::from_secs(60), "{appended} bytes in {took:?}");
    }
}

#[test]
fn retention_runs_early_on_an_idle_core_when_another_one_is_refused() {
    let (mut node, mut random) = growing(64, 0, 91, &options(2));
    node.turns(2000);
    let config = LogConfig { deletes: true, retention_age: Some(Duration::from_secs(20)), ..LogConfig::default() };
    let now = node.now;
    let idle = node.cores[1].store.create(now, partition(1), 0, config).expect("created");
    let bytes = batch(&mut random, 1, 100_000, now.wall);
    while node.cores[1].store.partition(idle).size() < 20 * MIB {
        let (now, mode) = (node.now, AppendMode::Leader { epoch: LeaderEpoch(0) });
        let appended = node.cores[1].store.append_batch(now, idle, &checked(&bytes), mode);
        assert!(matches!(appended, Ok(_) | Err(AppendError::Pressure)), "{appended:?}");
        node.turn();
    }
    node.settle();
    let (now, end) = (node.now, node.cores[1].store.partition(idle).end());
    node.cores[1].store.record_high_watermark(now, idle, end);
    let hog = fill(&mut node, &mut random);
    let is_taken = (0..60).any(|_| {
        node.now = advance(node.now, Duration::from_secs(1));
        node.turns(50);
        node.append(hog, &bytes, 0).is_ok() && node.cores[1].store.partition(idle).size() == 0
    });
    assert!(is_taken, "the expired records are still there after a minute");
}

/// The record that frees the unused blocks of an extent may wait for a direct write, and the deletion cancels it.
#[test]
fn a_full_namespace_refuses_after_a_deletion_during_direct_writes() {
    let (mut node, mut random) = growing(64, 0, 92, &options(1));
    node.turns(2000);
    let bytes = batch(&mut random, 1, 100_000, node.now.wall);
    for batches in 1..40 {
        let slot = create(&mut node, batches);
        (0..batches).for_each(|_| _ = node.append(slot, &bytes, 0).expect("appended"));
        node.store().delete(slot).expect("deleted");
        node.turns(500);
    }
    let hog = fill(&mut node, &mut random);
    assert_eq!(node.append(hog, &batch(&mut random, 1, 1_000_000, START.wall), 0).err(), Some(AppendError::Full));
}

/// Empty partitions also need space in checkpoints. New ones are refused while there is still enough for the next
/// opening.
#[test]
fn a_full_namespace_refuses_new_partitions_and_can_be_opened() {
    let options = options(1);
    let (mut node, mut random, _) = filled(70, 96, &options, &LogConfig::default());
    let mut created = 0u128;
    let refusal = loop {
        let now = node.now;
        match node.store().create(now, partition(2000 + created), 0, LogConfig::default()) {
            Ok(_) => created += 1,
            Err(ChangeError::Pressure) => node.turns(100),
            Err(error) => break error,
        }
        assert!(created < 100_000, "a new partition is refused at some point");
    };
    assert_eq!(refusal, ChangeError::Full);
    node.settle();
    let (used, ring) = node.store().journal_use();
    assert!(used * 16 <= ring * 15, "{used} of {ring}: deletions have their part");
    let before = blocks(&node);
    let (disk, mut now) = node.kill();
    now = advance(now, Duration::from_secs(1));
    let mut node = open(&disk, &options, &mut random, &mut now);
    assert_eq!((blocks(&node), node.store().partition_count() as u128), (before, 97 + created));
    let hog = node.store().find(partition(1000)).expect("recovered");
    node.store().delete(hog).expect("deleted");
    node.turns(20_000);
    create(&mut node, 1001);
}

/// A producer that is refused for want of space tries again and again. That must not write to the device. (Simulator
/// seed 1797100779 had 26,178 commits for 124 batches.)
#[test]
fn a_refused_append_writes_no_commit() {
    let (mut node, mut random) = growing(48, 0, 111, &options(1));
    let hog = fill(&mut node, &mut random);
    node.settle();
    node.cores[0].events.clear();
    let large = batch(&mut random, 1, 200_000, node.now.wall);
    let mut told = 0;
    for _ in 0..100 {
        assert_eq!(node.append(hog, &large, 0), Err(AppendError::Full));
        node.turns(50);
        let events = std::mem::take(&mut node.cores[0].events);
        told += events.iter().filter(|event| matches!(event, LogEvent::Room)).count();
        let commits = events.iter().filter(|event| matches!(event, LogEvent::Committed { .. })).count();
        assert_eq!(commits, 0, "a refused append has caused a commit");
    }
    assert!(told > 0 && told <= 200, "{told} events for 100 refusals");
}

/// The space of deleted partitions can be used by any other partition, without a restart.
#[test]
fn the_space_of_deleted_partitions_goes_to_refused_ones() {
    let options = options(1);
    let (mut node, mut random) = growing(96, 0, 112, &options);
    node.turns(2000);
    let slots: Vec<LogSlot> = (0..12).map(|number| create(&mut node, number)).collect();
    node.turns(2000);
    let fill = |node: &mut Node, slots: &[LogSlot], bytes: &[u8]| {
        let (mut taken, mut refused) = (0, 0);
        while refused < 200 {
            for slot in slots {
                match node.append(*slot, bytes, 0) {
                    Ok(_) => (taken, refused) = (taken + bytes.len(), 0),
                    Err(_) => refused += 1,
                }
            }
            node.turns(20);
            node.now = advance(node.now, Duration::from_millis(100));
        }
        taken
    };
    let (small, large) = (batch(&mut random, 1, 20_000, node.now.wall), batch(&mut random, 1, 400_000, node.now.wall));
    let before = fill(&mut node, &slots, &small);
    // Two checkpoints take space in every shard.
    for _ in 0..2 {
        node.store().checkpoint();
        node.turns(2000);
    }
    for slot in &slots[4..] {
        node.store().delete(*slot).expect("deleted");
    }
    let after = fill(&mut node, &slots[..4], &large);
    assert!(after * 10 > before * 6, "two thirds of {before} bytes were deleted, and {after} fit again");
}

/// A core that was refused a slab asks again by itself, since nobody tells it when another core returns one (simulator
/// seeds 1796700018 and 1796700234).
#[test]
fn a_slab_that_one_core_frees_goes_to_another_that_was_refused() {
    let options = options(2);
    let (mut node, mut random) = growing(48, 0, 110, &options);
    node.disk.set_faults(FaultPlan { growth_refused: PerMillion::ALWAYS, ..FaultPlan::none() });
    node.turns(200);
    let hog = fill(&mut node, &mut random);
    let make = |node: &mut Node, number| {
        let now = node.now;
        node.cores[1].store.create(now, partition(number), 0, LogConfig::default()).err()
    };
    // Checkpoints give some space back after the first refusals.
    for number in 3000..9000 {
        make(&mut node, number);
        node.turn();
    }
    while make(&mut node, 2001) == Some(ChangeError::Pressure) {
        node.turn();
    }
    assert_eq!(make(&mut node, 2001), Some(ChangeError::Full));
    // `Room` must not come in every turn. Otherwise the loop is never idle, and a stop never ends.
    let began = node.now.monotonic;
    let mut tries = 0;
    for _ in 0..2000 {
        let events = std::mem::take(&mut node.cores[1].events);
        if events.iter().any(|event| matches!(event, LogEvent::Room)) {
            tries += 1;
            assert!(make(&mut node, 2001).is_some());
        }
        node.turn();
    }
    // Each try asks the slab pool, and hears of its answer.
    let most = 2 * (node.now.monotonic.since(began).as_millis() / 100 + 1);
    assert!(tries > 0 && tries <= most, "{tries} tries where {most} are due");
    node.store().delete(hog).expect("deleted");
    let mut turns = 0;
    while make(&mut node, 2001).is_some() {
        node.turns(10);
        turns += 10;
        assert!(turns < 100_000, "the partition is refused with {:?}", node.slab_pool.space());
    }
}

/// Returns a full node in which new producers have written until an append was refused.
fn filled_with_producers(partitions: u128, options: &OpenOptions) -> (Node, Random) {
    let config = LogConfig { segment_bytes: 2_000, ..LogConfig::default() };
    let (mut node, mut random, slots) = filled(71, partitions, options, &config);
    'filling: for producer in 0..900 {
        for slot in &slots {
            let at = node.now.wall;
            let bytes = producer_batch(&mut random, 1, 10, at, (producer, 0, 0), false);
            if node.append(*slot, &bytes, 0).is_err() {
                break 'filling;
            }
        }
    }
    node.settle();
    (node, random)
}

#[test]
fn appends_of_new_producers_end_while_a_full_namespace_can_still_be_opened() {
    let options = options(1);
    for partitions in (60..120).step_by(6) {
        let (node, mut random) = filled_with_producers(partitions, &options);
        let (disk, mut now) = node.kill();
        assert_eq!(open(&disk, &options, &mut random, &mut now).store().partition_count() as u128, partitions + 1);
    }
}

/// The journal does not say that the index of a full extent was written. If the first checkpoint took all these indexes
/// along, it would grow with the replayed data, and a full namespace would not open.
#[test]
fn the_checkpoint_of_a_recovery_does_not_hold_the_indexes_of_full_extents() {
    let options = options(1);
    let (mut node, mut random) = growing(256, 0, 95, &options);
    node.turns(2_000);
    let slot = create(&mut node, 1);
    // Each batch fills whole blocks, so its journal record is short, and no checkpoint becomes due.
    let sizes = 16_200..16_384;
    let bytes = sizes.map(|size| batch(&mut random, 1, size, START.wall)).find(|bytes| bytes.len() == 16_384).unwrap();
    for _ in 0..2_600 {
        node.append(slot, &bytes, 0).expect("appended");
    }
    node.settle();
    let before = node.store().used_bytes();
    let (disk, mut now) = node.kill();
    let mut node = open(&disk, &options, &mut random, &mut now);
    assert!(node.store().used_bytes() <= before + 4 * BLOCK_SIZE as u64, "the index takes 83 KB");
}

#[test]
fn a_full_file_grows_when_its_limit_is_raised_and_the_superblock_keeps_the_limit() {
    let (lower, mut raised) = (options(1), options(1));
    raised.store.bytes_max = 80 * MIB;
    let (mut node, mut random) = growing(48, 0, 98, &lower);
    fill(&mut node, &mut random);
    node.settle();
    let (disk, mut now) = node.kill();
    let mut node = open(&disk, &raised, &mut random, &mut now);
    let (slot, bytes) = (create(&mut node, 1), batch(&mut random, 1, 200_000, START.wall));
    (0..80).for_each(|_| _ = node.append(slot, &bytes, 0).expect("appended"));
    node.settle();
    let (disk, mut now) = node.kill();
    let mut node = open(&disk, &lower, &mut random, &mut now);
    let slot = node.store().find(partition(1)).expect("recovered");
    assert_eq!(node.read_all(0, slot, Offset(80), 1 << 20).len(), 80 * bytes.len());
    assert_eq!(blocks(&node) * BLOCK_SIZE as u64, 80 * MIB);
    assert_eq!(node.superblock.map.blocks_max, blocks(&node));
}
