//! Tests of device faults: the store reports each, and never returns bad bytes.

use crate::common;

use base::*;
use common::*;
use nvme_device::sim::{FaultPlan, PerMillion, SimDisk, SimOptions};
use pollux_nvme_log::*;
use std::time::Duration;

const MIB: u64 = 1 << 20;

fn disk(mib: u64, seed: u64) -> SimDisk {
    SimDisk::new(SimOptions::new(mib * MIB / BLOCK_SIZE as u64), Random::from_seed(seed))
}

fn node(disk: &SimDisk, random: &mut Random, options: &OpenOptions) -> Node {
    let mut now = START;
    format(disk, 2, 0, random, &mut now);
    open(disk, options, random, &mut now)
}

/// Returns a disk, and a node that keeps no batches in memory, so that every fetch reads.
fn from_the_device(seed: u64) -> (SimDisk, Random, OpenOptions) {
    let mut options = options(1);
    options.store.tail_cache = 0;
    (disk(64, seed), Random::from_seed(seed + 1), options)
}

fn create(node: &mut Node, number: u128) -> LogSlot {
    let now = node.now;
    node.store().create(now, partition(number), 0, LogConfig::default()).expect("created")
}

/// Appends a batch to each partition, waits until they are durable, and returns the bytes of all.
fn rounds(node: &mut Node, slots: &[LogSlot], random: &mut Random, count: usize, value: usize) -> Vec<Vec<u8>> {
    let mut all = vec![Vec::new(); slots.len()];
    for _ in 0..count {
        for (slot, bytes) in slots.iter().zip(&mut all) {
            let one = batch(random, 1, value, node.now.wall);
            let base = node.store().partition(*slot).end();
            node.append(*slot, &one, 0).expect("appended");
            bytes.extend(stamped(&one, base, 0));
        }
        node.settle();
    }
    all
}

#[test]
fn a_failed_commit_or_flush_stops_the_namespace_and_loses_no_acknowledged_record() {
    for fault in 0..3 {
        let (disk, mut random) = (disk(64, 20 + fault), Random::from_seed(21 + fault));
        let options = options(1);
        let mut node = node(&disk, &mut random, &options);
        let slot = create(&mut node, 1);
        let expected = rounds(&mut node, &[slot], &mut random, 20, 500).remove(0);
        let durable = node.store().partition(slot).durable_end();
        let always = PerMillion::ALWAYS;
        let value = if fault == 2 { 50_000 } else { 500 };
        disk.set_faults(match fault {
            0 | 2 => FaultPlan { write_error: always, ..FaultPlan::none() },
            _ => FaultPlan { flush_error: always, ..FaultPlan::none() },
        });
        let bytes = batch(&mut random, 1, value, node.now.wall);
        node.append(slot, &bytes, 0).expect("staged");
        node.turns(200);
        let failed = |event: &LogEvent| matches!(event, LogEvent::AppendFailed { from, .. } if *from == durable);
        assert!(node.cores[0].events.iter().any(failed), "{:?}", node.cores[0].events);
        assert!(node.store().stop_reason().is_some());
        assert_eq!(node.append(slot, &bytes, 0), Err(AppendError::Stopped));
        assert_eq!(node.store().partition(slot).durable_end(), durable);
        disk.set_faults(FaultPlan::none());
        let (disk, mut now) = node.kill();
        disk.power_loss(&mut random);
        let mut node = open(&disk, &options, &mut random, &mut now);
        let slot = node.store().find(partition(1)).expect("recovered");
        assert_eq!(node.read_all(0, slot, durable, 10_000), expected);
    }
}

/// After a failed flush, the data can still be read, but a later power cut loses it, although later flushes succeed. So
/// the store overwrites the commit. (Simulator seed 1797101311 had a hole in a log, with acknowledged records behind
/// it.) A kill during a flush must not leave such a hole either.
#[test]
fn a_direct_write_is_not_recovered_after_its_flush_failed() {
    for seed in (80..88).chain(90..98) {
        let killed = seed >= 90;
        let (disk, mut random) = (disk(64, seed), Random::from_seed(seed));
        let options = options(1);
        let mut node = node(&disk, &mut random, &options);
        let slot = create(&mut node, 1);
        let mut expected = rounds(&mut node, &[slot], &mut random, 5, 500).remove(0);
        let base = node.store().partition(slot).end();
        let large = batch(&mut random, 1, 50_000, node.now.wall);
        if !killed {
            disk.set_faults(FaultPlan { flush_error: PerMillion::ALWAYS, ..FaultPlan::none() });
        }
        node.append(slot, &large, 0).expect("staged");
        while killed && node.store().partition(slot).durable_end() == base {
            // The commit is in flight, or complete but not flushed.
            if random.chance(1, 12) {
                break;
            }
            node.turn();
        }
        node.turns(if killed { 0 } else { 200 });
        disk.set_faults(FaultPlan::none());
        let (disk, mut now) = node.kill();
        let mut node = open(&disk, &options, &mut random, &mut now);
        let slot = node.store().find(partition(1)).expect("recovered");
        if node.store().partition(slot).end() > base {
            expected.extend(stamped(&large, base, 0));
        }
        expected.extend(rounds(&mut node, &[slot], &mut random, 5, 500).remove(0));
        let end = node.store().partition(slot).durable_end();
        let (disk, mut now) = node.kill();
        disk.power_loss(&mut random);
        let mut node = open(&disk, &options, &mut random, &mut now);
        let slot = node.store().find(partition(1)).expect("recovered");
        assert_eq!(node.read_all(0, slot, end, 10_000), expected, "seed {seed}");
    }
}

#[test]
fn damaged_batches_are_never_returned() {
    let (disk, mut random, options) = from_the_device(30);
    let mut node = node(&disk, &mut random, &options);
    let slot = create(&mut node, 1);
    rounds(&mut node, &[slot], &mut random, 30, 40_000);
    let (disk, mut now) = node.kill();
    let mut node = open(&disk, &options, &mut random, &mut now);
    let slot = node.store().find(partition(1)).expect("recovered");
    let end = node.store().partition(slot).end();
    let map = node.superblock.map;
    let slabs = BlockRange::new(map.slabs, (disk.seen().blocks() - map.slabs.0) as u32);
    for _ in 0..400 {
        disk.flip_bit(slabs, &mut random);
    }
    let (mut good, mut corrupt) = (0, 0);
    for from in 0..end.0 {
        let now = node.now;
        let Located::Found(parts, ..) = node.store().locate(now, slot, Offset(from), end, 1) else { continue };
        for part in parts {
            let Part::Device(stretch) = part else { continue };
            let ticket = node.store().read_leased(stretch);
            match node.wait_read(0, ticket) {
                Ok(_) => good += 1,
                Err(ReadError::Corrupt) => corrupt += 1,
                Err(error) => panic!("{error}"),
            }
        }
    }
    assert!(corrupt > 0, "{good} stretches were good");
    let told = |event: &&LogEvent| matches!(event, LogEvent::Unreadable { partition: its, .. } if *its == partition(1));
    let told = node.cores[0].events.iter().filter(told).count();
    assert_eq!(told, corrupt, "each damaged stretch is reported once");
}

/// Clients repeat a failed fetch at once. The device must not read the damaged blocks each time.
#[test]
fn a_damaged_stretch_is_read_again_after_a_pause() {
    let (disk, mut random, options) = from_the_device(42);
    let mut node = node(&disk, &mut random, &options);
    let slot = create(&mut node, 1);
    let expected = rounds(&mut node, &[slot], &mut random, 20, 50_000).remove(0);
    node.turns(2000);
    let (first, other) = (stretch(&mut node, slot, 0), stretch(&mut node, slot, 12));
    assert_ne!(first, other);
    disk.set_faults(FaultPlan { read_error: PerMillion::ALWAYS, ..FaultPlan::none() });
    let began = node.now.monotonic;
    let ask = |node: &mut common::Node| {
        let ticket = node.store().read(ReadPlan::Stretch(first));
        node.wait_read(0, ticket)
    };
    for _ in 0..11 {
        assert!(matches!(ask(&mut node), Err(ReadError::Device(_))));
    }
    let took = node.now.monotonic.since(began);
    assert!((500..750).contains(&took.as_millis()), "ten of eleven reads have waited: {took:?}");
    // Other reads do not wait meanwhile, and the next attempt succeeds.
    disk.set_faults(FaultPlan::none());
    let (again, beside) = (node.store().read(ReadPlan::Stretch(first)), node.store().read(ReadPlan::Stretch(other)));
    let began = node.now.monotonic;
    assert!(node.wait_read(0, beside).is_ok());
    assert!(node.now.monotonic.since(began).as_millis() < 20);
    assert_eq!(node.wait_read(0, again).map(|bytes| expected.starts_with(&bytes)), Ok(true));
    assert!(node.now.monotonic.since(began).as_millis() < 60);
    assert!(ask(&mut node).is_ok() && node.now.monotonic.since(began).as_millis() < 60, "from memory");
}

#[test]
fn a_truncation_keeps_a_large_batch_whose_end_could_not_be_read_before() {
    let (disk, mut random, options) = from_the_device(43);
    let mut node = node(&disk, &mut random, &options);
    let slot = create(&mut node, 1);
    let expected = rounds(&mut node, &[slot], &mut random, 1, 300_000).remove(0);
    rounds(&mut node, &[slot], &mut random, 1, 100);
    node.turns(2000);
    let (now, end) = (node.now, node.store().partition(slot).end());
    let Located::Found(mut parts, span) = node.store().locate(now, slot, Offset::ZERO, end, 1) else { panic!() };
    assert!(parts.len() > 2 && span.next < end);
    let Part::Device(later) = parts.swap_remove(1) else { panic!("the batch is on the device") };
    disk.set_faults(FaultPlan { read_error: PerMillion::ALWAYS, ..FaultPlan::none() });
    let ticket = node.store().read(ReadPlan::Stretch(later));
    assert!(matches!(node.wait_read(0, ticket), Err(ReadError::Device(_))));
    disk.set_faults(FaultPlan::none());
    let now = node.now;
    node.store().truncate(now, slot, span.next).expect("begun");
    node.turns(2000);
    assert_eq!(node.store().partition(slot).end(), span.next);
    assert!(node.read_all(0, slot, span.next, 1 << 20) == expected);
}

#[test]
fn a_read_without_memory_waits_until_its_deadline() {
    let (disk, mut random, mut options) = from_the_device(40);
    options.store.read_cache = 0;
    let mut node = node(&disk, &mut random, &options);
    let slot = create(&mut node, 1);
    let expected = rounds(&mut node, &[slot], &mut random, 20, 50_000).remove(0);
    node.turns(2000);
    let first = stretch(&mut node, slot, 0);
    // All memory is in use, except for single pages.
    let mut held = Vec::new();
    for len in [1 << 20, BLOCK_SIZE] {
        held.extend(std::iter::from_fn(|| node.cores[0].arena.try_allocate(len)));
    }
    let wait = options.store.read_deadline;
    let ticket = node.store().read_leased(first);
    let done = |node: &Node| node.cores[0].events.iter().any(|event| matches!(event, LogEvent::ReadDone { .. }));
    let until = node.now.monotonic + wait / 2;
    while node.now.monotonic < until {
        node.turn();
        assert!(!done(&node), "the read waits");
        assert!(node.store().next_deadline().is_some_and(|at| at <= node.now.monotonic + Duration::from_millis(10)));
    }
    held.clear();
    let bytes = node.wait_read(0, ticket).expect("there is memory again");
    assert_eq!(bytes, expected[..bytes.len()]);

    held.extend(std::iter::from_fn(|| node.cores[0].arena.try_allocate(BLOCK_SIZE)));
    // Read another stretch, since the first may be in the cache.
    let another = stretch(&mut node, slot, 15);
    let ticket = node.store().read_leased(another);
    node.turns(10);
    assert!(!done(&node), "the read waits");
    node.now = advance(node.now, wait);
    assert_eq!(node.wait_read(0, ticket).map(|bytes| bytes.len()), Err(ReadError::NoMemory));
}

/// The test damages a commit that a later one declares durable. The affected partitions must refuse appends until the
/// loss is accepted.
#[test]
fn damage_in_the_journal_is_not_taken_for_its_end() {
    let (disk, mut random) = (disk(64, 40), Random::from_seed(41));
    let options = options(1);
    let mut node = node(&disk, &mut random, &options);
    let slots: Vec<LogSlot> = (1..=3).map(|number| create(&mut node, number)).collect();
    rounds(&mut node, &slots, &mut random, 10, 300);
    let ring = node.superblock.map.ring(LaneId(0));
    let head = node.store().journal_use().0;
    // From here on, only the first partition gets records.
    rounds(&mut node, &slots[..1], &mut random, 10, 300);
    let ends: Vec<Offset> = slots.iter().map(|slot| node.cores[0].store.partition(*slot).end()).collect();
    let (disk, mut now) = node.kill();
    for _ in 0..12 {
        // A changed bit in the padding behind the records does no harm.
        disk.flip_bit(BlockRange::new(Block(ring.0 + head - 4), 1), &mut random).expect("a commit is there");
    }
    let mut node = open(&disk, &options, &mut random, &mut now);
    assert_eq!(node.report.damages.len(), 1, "{:?}", node.report);
    assert!(!node.report.suspects.is_empty() && !node.report.clean);
    for round in 0..2 {
        for (id, from) in node.report.suspects.clone() {
            let slot = node.store().find(id).expect("it is there");
            assert_eq!(node.store().partition(slot).suspect_from(), Some(from));
            let bytes = batch(&mut random, 1, 10, node.now.wall);
            assert_eq!(node.append(slot, &bytes, 0), Err(AppendError::Suspect));
            assert!(from <= ends[(id.topic.0.0 - 1001) as usize]);
            node.read_all(0, slot, from, 10_000);
        }
        if round == 0 {
            // The partition is still suspect after another restart.
            let (disk, mut now) = node.kill();
            node = open(&disk, &options, &mut random, &mut now);
            assert!(!node.report.suspects.is_empty());
        }
    }
    for (id, _) in node.report.suspects.clone() {
        let slot = node.store().find(id).expect("it is there");
        node.store().accept_loss(slot).expect("accepted");
        let bytes = batch(&mut random, 1, 10, node.now.wall);
        node.append(slot, &bytes, 0).expect("it takes appends again");
    }
    node.settle();
    let (disk, mut now) = node.kill();
    let node = open(&disk, &options, &mut random, &mut now);
    assert!(node.report.suspects.is_empty(), "{:?}", node.report);
}

#[test]
fn a_damaged_root_is_reported_and_the_previous_one_is_used() {
    let (disk, mut random) = (disk(64, 50), Random::from_seed(51));
    let options = options(1);
    let mut node = node(&disk, &mut random, &options);
    let slots: Vec<LogSlot> = (1..=6).map(|number| create(&mut node, number)).collect();
    let mut expected = rounds(&mut node, &slots, &mut random, 20, 700);
    for _ in 0..2 {
        node.store().checkpoint();
        for (all, more) in expected.iter_mut().zip(rounds(&mut node, &slots, &mut random, 5, 700)) {
            all.extend(more);
        }
        while node.store().is_checkpointing() {
            node.turn();
        }
    }
    node.settle();
    let shard = node.store().partition(slots[0]).shard();
    let map = node.superblock.map;
    let (disk, mut now) = node.kill();
    // The test does not know which of the two is the newest. Only the damage of that one has an effect.
    let saved = disk.seen();
    let mut fell_back = 0;
    for slot in 0..2 {
        let options_of_disk = SimOptions::new(saved.blocks());
        let copy = SimDisk::from_medium(options_of_disk, saved.clone(), Random::from_seed(52));
        copy.flip_bit(BlockRange::new(map.root(shard, slot), 1), &mut random).expect("a root is there");
        let mut node = open(&copy, &options, &mut random, &mut now);
        fell_back += node.report.older_checkpoints.len();
        assert!(node.report.suspects.is_empty(), "the records prove that nothing is missing");
        for (number, bytes) in expected.iter().enumerate() {
            let slot = node.store().find(partition(number as u128 + 1)).expect("recovered");
            let end = node.store().partition(slot).end();
            assert_eq!(&node.read_all(0, slot, end, 100_000), bytes);
        }
    }
    assert_eq!(fell_back, 1);
    // With both roots damaged, the shard cannot be opened.
    for slot in 0..2 {
        disk.flip_bit(BlockRange::new(map.root(shard, slot), 1), &mut random).expect("a root is there");
    }
    match try_open(&disk, &options, &mut random, &mut now, 100_000) {
        Some(Err(OpenError::ShardUnreadable { shard: unreadable })) => assert_eq!(unreadable, shard),
        _ => panic!("an unreadable shard opened"),
    }
    let accepting = OpenOptions { accept_loss: true, ..options };
    let node = open(&disk, &accepting, &mut random, &mut now);
    assert_eq!(node.report.unreadable_shards, vec![shard]);
}

#[test]
fn a_damaged_copy_of_the_superblock_is_repaired() {
    let (disk, mut random) = (disk(64, 60), Random::from_seed(61));
    let options = options(1);
    let node = node(&disk, &mut random, &options);
    let copies = node.superblock.map.superblock_copies();
    let (disk, mut now) = node.kill();
    for copy in copies {
        disk.flip_bit(BlockRange::new(copy, 1), &mut random).expect("a copy is there");
        let node = open(&disk, &options, &mut random, &mut now);
        drop(node);
    }
    for copy in &copies[..3] {
        disk.flip_bit(BlockRange::new(*copy, 1), &mut random).expect("a copy is there");
    }
    assert!(matches!(try_open(&disk, &options, &mut random, &mut now, 10_000), Some(Err(OpenError::Unreadable))));
}

/// Under `Durability::Cache`, a power cut may lose acknowledged records at the end of a log. That must not look like
/// damage.
#[test]
fn a_power_cut_under_cache_durability_loses_only_the_newest_records() {
    for seed in 0..24 {
        // Large batches go to the page cache by another way. That may be lost even if the device has no cache.
        let (volatile, size) = (seed % 4 < 2, if seed % 2 == 0 { 2500 } else { 70_000 });
        let mut disk_options = SimOptions::new(64 * 256);
        disk_options.volatile_write_cache = volatile;
        let (disk, mut random) =
            (SimDisk::new(disk_options, Random::from_seed(70 + seed)), Random::from_seed(71 + seed));
        let mut options = options(1);
        options.store.durability = Durability::Cache;
        let mut node = node(&disk, &mut random, &options);
        let slots: Vec<LogSlot> = (1..=4).map(|number| create(&mut node, number)).collect();
        let expected = rounds(&mut node, &slots, &mut random, 30 + seed as usize % 6 * 7, size);
        let (disk, mut now) = node.kill();
        disk.power_loss(&mut random);
        let mut node = open(&disk, &options, &mut random, &mut now);
        assert!(node.report.damages.is_empty() && node.report.suspects.is_empty(), "{:?}", node.report);
        for (number, bytes) in expected.iter().enumerate() {
            let Some(slot) = node.store().find(partition(number as u128 + 1)) else { continue };
            let end = node.store().partition(slot).end();
            let found = node.read_all(0, slot, end, 100_000);
            assert!(bytes.starts_with(&found), "seed {seed}");
        }
    }
}

#[test]
fn a_file_grows_ahead_of_need_until_the_file_system_is_full() {
    for refused in [false, true] {
        let (disk, mut random, mut now) = (disk(128, 90), Random::from_seed(91), START);
        format(&disk, 1, 256 * MIB, &mut random, &mut now);
        let options = options(1);
        let mut node = open(&disk, &options, &mut random, &mut now);
        if refused {
            disk.set_faults(FaultPlan { growth_refused: PerMillion::ALWAYS, ..FaultPlan::none() });
        }
        let slot = create(&mut node, 1);
        let bytes = batch(&mut random, 1, 200_000, now.wall);
        let mut appended = 0;
        for _ in 0..700 {
            match node.append(slot, &bytes, 0) {
                Ok(_) => appended += 1,
                Err(error) => {
                    assert_eq!(error, AppendError::Full);
                    break;
                }
            }
        }
        node.settle();
        let end = node.store().partition(slot).end();
        assert_eq!(end, Offset(appended));
        assert_eq!(appended == 700, !refused, "{appended}");
        let (disk, mut now) = node.kill();
        disk.set_faults(FaultPlan::none());
        let mut node = open(&disk, &options, &mut random, &mut now);
        let slot = node.store().find(partition(1)).expect("recovered");
        assert_eq!(node.store().partition(slot).end(), end);
        node.now = advance(node.now, Duration::from_secs(11));
        for _ in 0..20 {
            node.append(slot, &bytes, 0).expect("the growth is tried again");
        }
    }
}

/// A follower appends a batch behind a gap of offsets, which takes a new extent. The power fails at every step of that.
#[test]
fn an_extent_whose_first_batch_was_lost_hides_no_records() {
    let mut empty = 0;
    for cut in 0..40 {
        let (disk, mut random, options) = from_the_device(50 + cut);
        let mut node = node(&disk, &mut random, &options);
        let slot = create(&mut node, 1);
        let mut expected = rounds(&mut node, &[slot], &mut random, 8, 9_000).remove(0);
        // The batch has several stretches. Its last offset follows from the next batch.
        expected.extend(rounds(&mut node, &[slot], &mut random, 1, 200_000).remove(0));
        let end = node.store().partition(slot).end();
        let gapped = stamped(&batch(&mut random, 1, 1_500_000, node.now.wall), Offset(end.0 + 5), 0);
        let now = node.now;
        let mut appended = node.store().append_batch(now, slot, &checked(&gapped), AppendMode::Follower);
        for _ in 0..cut {
            node.turn();
            if appended == Err(AppendError::Pressure) {
                let now = node.now;
                appended = node.store().append_batch(now, slot, &checked(&gapped), AppendMode::Follower);
            }
        }
        let (disk, mut now) = node.kill();
        disk.power_loss(&mut random);
        let mut node = open(&disk, &options, &mut random, &mut now);
        let slot = node.store().find(partition(1)).expect("recovered");
        let reached = node.store().partition(slot).end();
        if reached > end {
            expected.extend(&gapped);
        }
        let described = format!("{:?}", node.store().partition(slot).bytes());
        let is_empty = described.contains(&format!("base_offset: {:?}, len: 0,", Offset(end.0 + 5)));
        empty += usize::from(reached == end && is_empty);
        assert!(node.read_all(0, slot, reached, 10_000) == expected, "cut {cut}");
        // The next batches use the same extent, or need a larger one.
        for value in [100, 1_600_000, 100] {
            let base = node.store().partition(slot).end();
            let one = batch(&mut random, 1, value, node.now.wall);
            node.append(slot, &one, 0).expect("appended");
            expected.extend(stamped(&one, base, 0));
            node.settle();
            let upper = node.store().partition(slot).end();
            assert!(node.read_all(0, slot, upper, 10_000) == expected, "cut {cut}, {value}");
        }
    }
    assert!(empty > 0, "at least one power cut leaves an empty extent behind the end of the log");
}

/// A commit may name blocks of an extent that a later truncation removed. An opening that crashes must not have
/// overwritten them: otherwise the next opening rejects that commit, and all commits behind it (seed 1796600157).
#[test]
fn an_opening_does_not_overwrite_blocks_that_a_commit_names() {
    let mut options = options(1);
    options.store.durability = Durability::Cache;
    options.store.cache_flush_interval = Duration::from_secs(3600);
    // Inline batches would be copied out soon, and no commit names those blocks.
    options.store.copy_out_window = 4096;
    let mut crashed = 0;
    for turns in 1..60 {
        let disk = SimDisk::new(SimOptions::new(64 * 256), Random::from_seed(130 + turns));
        let (mut random, mut now) = (Random::from_seed(131), START);
        format(&disk, 2, 0, &mut random, &mut now);
        let mut node = open(&disk, &options, &mut random, &mut now);
        let slot = node.store().create(now, partition(1), 0, LogConfig::default()).expect("created");
        let mut sizes = vec![9000, 20_000, 25_000, 70_000].into_iter();
        let mut append = |node: &mut Node, size| {
            let bytes = batch(&mut random, 1, size, node.now.wall);
            node.append(slot, &bytes, 0).expect("appended");
            // No later commit declares this one durable.
            node.turns(10);
            assert_eq!(node.store().partition(slot).durable_end(), node.store().partition(slot).end());
        };
        sizes.by_ref().for_each(|size| append(&mut node, size));
        let now = node.now;
        node.store().truncate(now, slot, Offset(1)).expect("cut");
        append(&mut node, 500);
        append(&mut node, 600);
        let end = node.store().partition(slot).end();
        let before = node.read_all(0, slot, end, 1 << 20);
        let (disk, mut now) = node.kill();
        crashed += u32::from(try_open(&disk, &options, &mut random, &mut now, turns as usize).is_none());
        let mut node = open(&disk, &options, &mut random, &mut now);
        assert!(node.report.rejected.is_empty(), "after {turns} turns of an opening: {:?}", node.report.rejected);
        let slot = node.store().find(partition(1)).expect("recovered");
        assert_eq!(node.store().partition(slot).end(), end);
        assert_eq!(node.read_all(0, slot, end, 1 << 20), before, "after {turns} turns of an opening");
    }
    assert!(crashed > 10, "{crashed}");
}

#[test]
fn a_read_that_finds_the_device_gone_stops_the_namespace() {
    let (disk, mut random, options) = from_the_device(90);
    let mut node = node(&disk, &mut random, &options);
    let slot = create(&mut node, 1);
    rounds(&mut node, &[slot], &mut random, 20, 30_000);
    node.turns(200);
    let first = stretch(&mut node, slot, 0);
    disk.disappear();
    let (ticket, gone) = (node.store().read_leased(first), nvme_plan::DeviceError::Gone);
    assert_eq!(node.wait_read(0, ticket), Err(ReadError::Device(gone)));
    assert_eq!(node.store().stop_reason(), Some(StopReason::Device(gone)));
}

#[test]
fn extents_are_free_when_their_trim_has_ended_late_or_with_an_error() {
    for trim_error in [PerMillion(0), PerMillion::ALWAYS] {
        let (disk, mut random, mut options) = from_the_device(91);
        // Only the trim frees or empties blocks.
        options.store.clearing = None;
        let mut node = node(&disk, &mut random, &options);
        let slot = create(&mut node, 1);
        rounds(&mut node, &[slot], &mut random, 1, 40_000);
        let used = |node: &mut Node| node.store().used_bytes();
        let trim_late_by = 2 * options.store.write_deadline;
        disk.set_faults(FaultPlan { trim_error, late_trim: PerMillion::ALWAYS, trim_late_by, ..FaultPlan::none() });
        let before = used(&mut node);
        node.store().delete(slot).expect("deleted");
        node.turns(100);
        let blocks = disk.seen().used();
        node.now = advance(node.now, trim_late_by * 3 / 4);
        node.turns(100);
        assert_eq!(used(&mut node), before, "the trim is in flight");
        node.now = advance(node.now, trim_late_by);
        node.turns(100);
        assert!(used(&mut node) < before && disk.seen().used() < blocks);
        assert_eq!(node.store().stop_reason(), None);
    }
}

#[test]
fn an_unreadable_block_of_the_journal_stops_an_opening_only_in_the_place_of_a_commit() {
    let mut refused = Vec::new();
    for number in 0..14 {
        let (disk, mut random) = (disk(64, 40), Random::from_seed(41));
        let mut node = node(&disk, &mut random, &options(1));
        let slot = create(&mut node, 1);
        rounds(&mut node, &[slot], &mut random, 3, 300);
        node.store().checkpoint();
        node.settle();
        let end = node.store().partition(slot).end().plus(3);
        rounds(&mut node, &[slot], &mut random, 3, 6000);
        let block = Block(node.superblock.map.ring(LaneId(0)).0 + number);
        let (disk, mut now) = node.kill();
        disk.set_faults(FaultPlan { bad_blocks: vec![block], ..FaultPlan::none() });
        let opened = try_open(&disk, &options(1), &mut random, &mut now, 100_000).expect("it ends");
        let mut node = opened.unwrap_or_else(|error| {
            assert!(matches!(error, OpenError::CommitUnreadable { block: named, .. } if named == block), "{error}");
            refused.push(number);
            disk.set_faults(FaultPlan::none());
            open(&disk, &options(1), &mut random, &mut now)
        });
        let slot = node.store().find(partition(1)).expect("it is there");
        assert_eq!((node.store().partition(slot).end(), &node.report.suspects[..]), (end, &[][..]), "block {number}");
    }
    // The checkpoint has the first three commits. Three of two blocks follow it, and then the places of the next
    // one and of its marker.
    assert_eq!(refused, Vec::from_iter(3..11));
}
