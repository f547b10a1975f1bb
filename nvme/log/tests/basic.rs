//! Tests of the whole store on the simulated device, without faults.

use crate::common;

use base::*;
use common::*;
use nvme_device::sim::{FaultPlan, PerMillion, SimDisk, SimOptions};
use nvme_plan::Class;
use pollux_nvme_log::*;
use std::time::Duration;

const MIB: u64 = 1 << 20;

fn disk(mib: u64, seed: u64) -> SimDisk {
    SimDisk::new(SimOptions::new(mib * MIB / BLOCK_SIZE as u64), Random::from_seed(seed))
}

#[test]
fn appended_batches_are_read_from_memory_and_after_a_restart() {
    let (disk, mut random, mut now) = (disk(64, 1), Random::from_seed(2), START);
    format(&disk, 2, 0, &mut random, &mut now);
    let mut node = open(&disk, &options(1), &mut random, &mut now);
    assert!(node.report.first && node.report.clean);
    let at = node.now;
    let slot = node.store().create(at, partition(1), 7, LogConfig::default()).expect("created");
    let mut expected = Vec::new();
    let mut end = Offset(0);
    for number in 0..200 {
        let bytes = batch(&mut random, 1 + number % 3, 100 + 37 * number, at.wall);
        let appended = node.append(slot, &bytes, 5).expect("appended");
        assert_eq!(appended.first, end);
        expected.extend(stamped(&bytes, end, 5));
        end = Offset(appended.last.0 + 1);
        node.turn();
    }
    node.settle();
    assert_eq!(node.read_all(0, slot, end, 100_000), expected);
    for round in 0..3 {
        let (disk, mut now) = node.kill();
        node = open(&disk, &options(1), &mut random, &mut now);
        assert!(!node.report.first && node.report.suspects.is_empty(), "{:?}", node.report);
        let slot = node.store().find(partition(1)).expect("recovered");
        assert_eq!(node.store().partition(slot).created_at(), 7);
        assert_eq!(node.store().partition(slot).end(), end);
        assert_eq!(node.read_all(0, slot, end, 1 + 50_000 * round), expected);
        assert_eq!(node.store().partition(slot).epochs().latest().map(|e| (e.epoch.0, e.offset.0)), Some((5, 0)));
    }
}

/// Large batches are written to the device at once, while the end of the extent before them may still wait for its
/// copy-out. Memory must keep that end.
#[test]
fn the_end_of_an_extent_stays_in_memory_until_it_is_copied_out_whatever_follows() {
    for seed in 0..12 {
        let (disk, mut random, mut now) = (disk(256, 50 + seed), Random::from_seed(60 + seed), START);
        format(&disk, 2, 0, &mut random, &mut now);
        let mut options = options(1);
        (options.store.tail_cache, options.store.copy_out_window) = (64 << 10, 256 << 10);
        let mut node = open(&disk, &options, &mut random, &mut now);
        let at = node.now;
        let slot = node.store().create(at, partition(1), 0, LogConfig::default()).expect("created");
        let (mut expected, mut end) = (Vec::new(), Offset(0));
        for _ in 0..400 {
            let size = [500, 3000, 9000, 20_000, 40_000][random.below(5) as usize];
            let bytes = batch(&mut random, 1, size, at.wall);
            let appended = node.append(slot, &bytes, 0).expect("appended");
            expected.extend(stamped(&bytes, end, 0));
            end = Offset(appended.last.0 + 1);
            node.turns(random.below(3) as usize);
        }
        node.settle();
        assert!(node.read_all(0, slot, end, 100_000) == expected, "seed {seed}: what was acknowledged is read");
    }
}

#[test]
fn an_idle_store_empties_its_caches_once_and_reads_from_the_device() {
    let (disk, mut random, mut now) = (disk(128, 31), Random::from_seed(32), START);
    format(&disk, 2, 0, &mut random, &mut now);
    let mut options = options(1);
    options.store.high_watermark_interval = Duration::from_secs(3600);
    let mut node = open(&disk, &options, &mut random, &mut now);
    let (at, mut expected, mut ends) = (node.now, vec![Vec::new(); 3], [Offset(0); 3]);
    let slots =
        [1, 2, 3].map(|number| node.store().create(at, partition(number), 0, LogConfig::default()).expect("created"));
    for number in 0..900 {
        let which = number % slots.len();
        let bytes = batch(&mut random, 1, 3000 + number, at.wall);
        let appended = node.append(slots[which], &bytes, 0).expect("appended");
        expected[which].extend(stamped(&bytes, ends[which], 0));
        ends[which] = Offset(appended.last.0 + 1);
        node.turn();
    }
    node.settle();
    let busy = node.cores[0].store.memory_held();
    assert!(busy > 2 << 20, "{busy}");
    // All other work is done by then.
    let due = node.now.monotonic + base::limits::IDLE_MEMORY_TIME;
    node.now = advance(node.now, base::limits::IDLE_MEMORY_TIME);
    // A consumer that waits for new records does not use the caches.
    let now = node.now;
    assert!(matches!(node.store().locate(now, slots[0], ends[0], ends[0], 1), Located::Nothing));
    for _ in 0..2_000 {
        node.turn();
    }
    // The open stretch of a partition stays in memory, since it has no checksum yet.
    let idle = node.cores[0].store.memory_held();
    assert!(idle <= slots.len() * (64 << 10), "{idle} of {busy}");
    let next = node.cores[0].store.next_deadline();
    assert!(
        next.is_none_or(|next| next > due + Duration::from_secs(20)),
        "no further turn is due for the caches: {next:?}"
    );
    for (which, slot) in slots.into_iter().enumerate() {
        assert_eq!(node.read_all(0, slot, ends[which], 100_000), expected[which]);
    }
}

#[test]
fn large_batches_are_written_directly_to_their_extent() {
    let (disk, mut random, mut now) = (disk(128, 3), Random::from_seed(4), START);
    format(&disk, 2, 0, &mut random, &mut now);
    let mut node = open(&disk, &options(1), &mut random, &mut now);
    let at = node.now;
    let slot = node.store().create(at, partition(1), 0, LogConfig::default()).expect("created");
    let mut expected = Vec::new();
    let mut end = Offset(0);
    for number in 0..120usize {
        let size = [300, 20_000, 150_000, 5000, 700_000, 17_000][number % 6];
        let bytes = batch(&mut random, 1, size + number, at.wall);
        let appended = node.append(slot, &bytes, 0).expect("appended");
        expected.extend(stamped(&bytes, end, 0));
        end = Offset(appended.last.0 + 1);
        if number % 4 == 0 {
            node.turn();
        }
    }
    node.settle();
    assert_eq!(node.read_all(0, slot, end, 300_000), expected);
    let (disk, mut now) = node.kill();
    let mut node = open(&disk, &options(1), &mut random, &mut now);
    let slot = node.store().find(partition(1)).expect("recovered");
    assert_eq!(node.read_all(0, slot, end, 300_000), expected);
    let next = batch(&mut random, 1, 10, at.wall);
    assert_eq!(node.append(slot, &next, 0).map(|appended| appended.first), Ok(end));
}

#[test]
fn a_clean_stop_is_recognised_and_the_number_of_cores_may_change() {
    let (disk, mut random, mut now) = (disk(128, 5), Random::from_seed(6), START);
    format(&disk, 4, 0, &mut random, &mut now);
    let mut expected: Vec<Vec<u8>> = vec![Vec::new(); 24];
    let mut node = open(&disk, &options(1), &mut random, &mut now);
    for cores in [3u16, 4, 2, 1] {
        for number in 0..24 {
            let found = node.cores.iter().position(|core| core.store.find(partition(number)).is_some());
            let core = found.unwrap_or(number as usize % node.cores.len());
            let at = node.now;
            let store = &mut node.cores[core].store;
            let slot = match store.find(partition(number)) {
                Some(slot) => slot,
                None => store.create(at, partition(number), 0, LogConfig::default()).expect("created"),
            };
            for _ in 0..5 {
                let bytes = batch(&mut random, 2, 3000, at.wall);
                let base = node.cores[core].store.partition(slot).end();
                loop {
                    let mode = AppendMode::Leader { epoch: LeaderEpoch(1) };
                    let at = node.now;
                    match node.cores[core].store.append_batch(at, slot, &checked(&bytes), mode) {
                        Ok(_) => break,
                        Err(AppendError::Pressure) => node.turn(),
                        Err(error) => panic!("{error}"),
                    }
                }
                expected[number as usize].extend(stamped(&bytes, base, 1));
            }
        }
        node.settle();
        for core in &mut node.cores {
            core.store.stop();
        }
        for _ in 0..20_000 {
            if node.cores.iter().all(|c| c.events.iter().any(|e| matches!(e, LogEvent::Stopped))) {
                break;
            }
            node.turn();
        }
        // The process runs until all cores have stopped. Meanwhile, no commit may follow the one that marks the stop.
        let at = node.now;
        for core in &mut node.cores {
            let slots: Vec<_> = core.store.slots().map(|(slot, _)| slot).collect();
            for slot in slots {
                let end = core.store.partition(slot).end();
                core.store.record_high_watermark(at, slot, end);
                assert_eq!(core.store.start_epoch(slot, LeaderEpoch(99), end), Err(ChangeError::Stopped));
            }
        }
        node.now = advance(at, Duration::from_secs(20));
        node.turns(200);
        let (disk, mut now) = node.kill();
        node = open(&disk, &options(cores), &mut random, &mut now);
        assert!(node.report.clean, "{:?}", node.report);
        assert_eq!(node.report.partitions, 24);
        for core in 0..node.cores.len() {
            let slots: Vec<_> = node.cores[core].store.slots().collect();
            for (slot, id) in slots {
                let number = id.topic.0.0 - 1000;
                let end = node.cores[core].store.partition(slot).end();
                assert_eq!(node.read_all(core, slot, end, 20_000), expected[number as usize]);
            }
        }
    }
}

#[test]
fn retention_and_a_new_log_start_free_space() {
    let (disk, mut random, mut now) = (disk(64, 7), Random::from_seed(8), START);
    format(&disk, 2, 0, &mut random, &mut now);
    let mut options = options(1);
    options.store.retention_interval = Duration::ZERO;
    let mut node = open(&disk, &options, &mut random, &mut now);
    let at = node.now;
    let config =
        LogConfig { segment_bytes: 256 << 10, deletes: true, retention_bytes: Some(1 << 20), ..LogConfig::default() };
    let slot = node.store().create(at, partition(1), 0, config).expect("created");
    let mut moved = 0;
    // Three times the size of the namespace.
    for number in 0..3000 {
        let bytes = batch(&mut random, 1, 60_000, at.wall);
        if let Err(error) = node.append(slot, &bytes, 0) {
            panic!("append {number}: {error}; {:?}", node.slab_pool.space());
        }
        let (now, durable) = (node.now, node.cores[0].store.partition(slot).durable_end());
        node.store().record_high_watermark(now, slot, durable);
        if number % 20 == 0 {
            node.settle();
        }
        moved += node.cores[0].events.drain(..).filter(|e| matches!(e, LogEvent::LogStartMoved { .. })).count();
    }
    node.settle();
    node.turns(200);
    assert!(moved > 100);
    assert!(node.store().partition(slot).size() < 3 << 20);
    let start = node.store().partition(slot).log_start();
    assert!(start.0 > 2900);
    let end = node.store().partition(slot).end();
    node.read_all(0, slot, end, 1 << 20);
    let (disk, mut now) = node.kill();
    let mut node = open(&disk, &options, &mut random, &mut now);
    let slot = node.store().find(partition(1)).expect("recovered");
    assert_eq!(node.store().partition(slot).log_start(), start);
}

#[test]
fn a_full_namespace_refuses_appends_and_serves_reads_until_space_is_free() {
    let (disk, mut random, mut now) = (disk(32, 9), Random::from_seed(10), START);
    format(&disk, 1, 0, &mut random, &mut now);
    let mut node = open(&disk, &options(1), &mut random, &mut now);
    let at = node.now;
    let first = node.store().create(at, partition(1), 0, LogConfig::default()).expect("created");
    let second = node.store().create(at, partition(2), 0, LogConfig::default()).expect("created");
    let mut appended = 0;
    loop {
        let bytes = batch(&mut random, 1, 50_000, at.wall);
        match node.append(first, &bytes, 0) {
            Ok(_) => appended += 1,
            Err(error) => {
                assert_eq!(error, AppendError::Full);
                break;
            }
        }
    }
    assert!(appended > 100, "{appended}");
    node.settle();
    for _ in 0..2 {
        let (disk, mut now) = node.kill();
        node = open(&disk, &options(1), &mut random, &mut now);
    }
    let first = node.store().find(partition(1)).unwrap_or(first);
    let second = node.store().find(partition(2)).unwrap_or(second);
    let end = node.store().partition(first).end();
    assert_eq!(end.0, appended);
    node.read_all(0, first, end, 1 << 20);
    node.store().delete(first).expect("deleted");
    let bytes = batch(&mut random, 1, 50_000, at.wall);
    let mut taken = 0;
    for _ in 0..20_000 {
        match node.append(second, &bytes, 0) {
            Ok(_) => taken += 1,
            Err(AppendError::Full) => node.now = advance(node.now, Duration::from_millis(50)),
            Err(error) => panic!("{error}"),
        }
        node.turn();
        if taken > appended / 2 {
            return;
        }
    }
    panic!("only {taken} appends were taken after the space was free");
}

#[test]
fn the_saved_view_survives() {
    let (disk, mut random, mut now) = (disk(64, 11), Random::from_seed(12), START);
    format(&disk, 1, 0, &mut random, &mut now);
    let mut node = open(&disk, &options(1), &mut random, &mut now);
    assert_eq!(node.view, None);
    for (offset, len) in [(5, 100), (6, 500_000), (9, 3)] {
        let bytes = vec![offset as u8; len];
        node.store().save_view(bytes.clone(), offset).expect("taken");
        for _ in 0..10_000 {
            let saved =
                |e: &LogEvent| matches!(e, LogEvent::ViewSaved { metadata_offset } if *metadata_offset == offset);
            if node.cores[0].events.iter().any(saved) {
                break;
            }
            node.turn();
        }
        for _ in 0..2 {
            let (disk, mut now) = node.kill();
            node = open(&disk, &options(1), &mut random, &mut now);
            assert_eq!(node.view, Some(SavedView { metadata_offset: offset, bytes: bytes.clone() }));
        }
    }
}

#[test]
fn a_large_view_is_saved_in_slices() {
    const VIEW_BYTES: usize = 4 << 20;
    let (disk, mut random, mut now) = (disk(64, 11), Random::from_seed(12), START);
    format(&disk, 1, 0, &mut random, &mut now);
    let mut node = open(&disk, &options(1), &mut random, &mut now);
    node.store().save_view(vec![7; VIEW_BYTES], 5).expect("taken");
    let is_saved = (0..10_000).any(|_| {
        let before = node.background_bytes;
        node.turn();
        assert!(node.background_bytes - before <= 512 << 10, "a turn wrote {} bytes", node.background_bytes - before);
        node.cores[0].events.iter().any(|event| matches!(event, LogEvent::ViewSaved { .. }))
    });
    assert!(is_saved && node.background_bytes >= 2 * VIEW_BYTES as u64);
}

#[test]
fn no_commit_meets_a_block_that_was_never_written() {
    for (load, is_slow) in [(false, false), (true, false), (false, true), (true, true)] {
        let (disk, mut random, mut now) = (disk(64, 21), Random::from_seed(22), START);
        format(&disk, 2, 0, &mut random, &mut now);
        let mut options = options(1);
        options.store.zero_ahead = true;
        if is_slow {
            let (stall, stall_for) = (PerMillion::ALWAYS, Duration::from_secs(2));
            disk.set_faults(FaultPlan { stall, stall_for, ..FaultPlan::none() });
        }
        let mut node = open(&disk, &options, &mut random, &mut now);
        disk.set_faults(FaultPlan::none());
        let (ring, blocks) = (node.superblock.map.ring(LaneId(0)), node.superblock.map.ring_blocks);
        let is_written = |disk: &SimDisk| {
            let last = BlockRange::new(Block(ring.0 + blocks - 1), 1);
            disk.seen().read_range(last).iter().any(|byte| *byte != 0)
        };
        // On a slow device, the opening ends after the first quarter.
        assert_eq!(is_written(&disk), !is_slow);
        let mut written = if is_slow { blocks / 4 } else { blocks };
        let at = node.now;
        let slot = node.store().create(at, partition(1), 7, LogConfig::default()).expect("created");
        let (mut expected, mut end, mut position) = (Vec::new(), Offset(0), 0);
        for number in 0..100_000usize {
            if load && number.is_multiple_of(3) {
                let bytes = batch(&mut random, 1, 3000 + number % 5000, at.wall);
                end = Offset(node.append(slot, &bytes, 5).expect("appended").last.0 + 1);
                expected.extend(stamped(&bytes, Offset(end.0 - 1), 5));
            }
            node.turn();
            for (class, range) in
                node.writes.drain(..).filter(|(_, range)| (ring.0..ring.0 + blocks).contains(&range.start.0))
            {
                let end = range.end().0 - ring.0;
                match class {
                    Class::Commit => position = end,
                    _ => {
                        assert_eq!(range.start.0 - ring.0, written, "zeroes follow each other");
                        assert!(!load || end < position + blocks / 4 + 257, "under load, they come late");
                        written = end;
                    }
                }
                assert!(position <= written, "load {load}, slow {is_slow}");
            }
            if is_written(&disk) && (!load || position > blocks / 2) {
                break;
            }
        }
        node.settle();
        assert!(is_written(&disk), "load {load}, slow {is_slow}: the last block is written");
        assert_eq!(node.read_all(0, slot, end, 1 << 20), expected, "zeroes have overwritten no commit");
        let (disk, mut now) = node.kill();
        let mut node = open(&disk, &options, &mut random, &mut now);
        assert_eq!(node.superblock.lanes_written, 1, "a later opening finds the ring written");
        let slot = node.store().find(partition(1)).expect("recovered");
        assert_eq!(node.read_all(0, slot, end, 1 << 20), expected);
        node.turns(1000);
        assert_eq!(node.zeroed, 0);
    }
}

/// A log start is reported only when it is durable, also to a second request for the same one. (Simulator seed
/// 1796800203: the second DeleteRecords was answered before the first was written.)
#[test]
fn a_log_start_is_not_reported_before_it_is_durable() {
    let disk = SimDisk::new(SimOptions::new(64 * 256), Random::from_seed(140));
    let (mut random, mut now) = (Random::from_seed(141), START);
    format(&disk, 2, 0, &mut random, &mut now);
    let mut node = open(&disk, &options(1), &mut random, &mut now);
    let slot = node.store().create(now, partition(1), 0, LogConfig::default()).expect("created");
    for _ in 0..10 {
        let bytes = batch(&mut random, 1, 100, node.now.wall);
        node.append(slot, &bytes, 0).expect("appended");
    }
    node.settle();
    node.turns(100);
    let told = |node: &Node| {
        let moved = |event: &LogEvent| matches!(event, LogEvent::LogStartMoved { to, .. } if *to == Offset(5));
        node.cores[0].events.iter().filter(|event| moved(event)).count()
    };
    node.store().set_log_start(slot, Offset(5)).expect("moved");
    node.store().set_log_start(slot, Offset(3)).expect("it is there already");
    let (now, mut plan, mut events) = (node.now, nvme_plan::Plan::new(), Vec::new());
    node.store().poll(now, &mut plan, &mut events);
    node.cores[0].events.extend(events);
    node.cores[0].plan.extend(plan);
    assert_eq!(told(&node), 0, "nothing is written yet");
    node.turns(100);
    assert_eq!(told(&node), 2);
    node.store().set_log_start(slot, Offset(4)).expect("it is there already");
    let (now, mut plan, mut events) = (node.now, nvme_plan::Plan::new(), Vec::new());
    node.store().poll(now, &mut plan, &mut events);
    node.cores[0].events.extend(events);
    assert_eq!(told(&node), 3, "a durable log start is reported at once");
    let (disk, mut now) = node.kill();
    disk.power_loss(&mut random);
    let mut node = open(&disk, &options(1), &mut random, &mut now);
    let slot = node.store().find(partition(1)).expect("recovered");
    assert_eq!(node.store().partition(slot).log_start(), Offset(5));
}
