//! Tests of the order and the deadlines of reads, and of the index cache.

use crate::common;

use base::*;
use common::*;
use nvme_device::sim::{FaultPlan, PerMillion, SimDisk, SimOptions};
use nvme_plan::{Class, DeviceRequest, Operation, Plan};
use pollux_nvme_log::*;
use std::time::Duration;

/// Opens a node whose partitions have `batches` of 8 KB each, none of them in memory.
fn filled(partitions: u128, batches: usize, options: &OpenOptions) -> (Node, Vec<LogSlot>) {
    filled_through(Driver::Direct, partitions, batches, options)
}

fn filled_through(driver: Driver, partitions: u128, batches: usize, options: &OpenOptions) -> (Node, Vec<LogSlot>) {
    let disk = SimDisk::new(SimOptions::new((128 << 20) / BLOCK_SIZE as u64), Random::from_seed(60));
    let (mut random, mut now) = (Random::from_seed(61), START);
    format(&disk, 2, 0, &mut random, &mut now);
    let mut node = open(&disk, options, &mut random, &mut now);
    // Each segment has an extent of its own.
    let config = LogConfig { segment_bytes: 300_000, ..LogConfig::default() };
    for number in 0..partitions {
        let at = node.now;
        let slot = node.store().create(at, partition(number), 0, config.clone()).expect("created");
        for _ in 0..batches {
            let bytes = batch(&mut random, 1, 8000, at.wall);
            node.append(slot, &bytes, 0).expect("appended");
            node.settle();
        }
    }
    let (disk, mut now) = node.kill();
    let opened = try_open_through(driver, &disk, options, &mut random, &mut now, 1_000_000);
    let mut node = opened.expect("the opening ends").expect("it opens");
    let find = |number| node.cores[0].store.find(partition(number)).expect("recovered");
    let slots = (0..partitions).map(find).collect();
    node.turns(200);
    (node, slots)
}

/// Returns whether the index of the first extent is in memory. This counts as a use of the index.
fn has_index(node: &mut Node, slot: LogSlot) -> bool {
    let now = node.now;
    let upper = node.store().partition(slot).end();
    !matches!(node.store().locate(now, slot, Offset(0), upper, 1), Located::NeedsRead(ReadPlan::Index(_)))
}

/// The index cache has room for the indexes of two first extents, each with 19 entries of 32 bytes. A third
/// does not fit, not even the rest of one after a truncation.
fn room_for_two_indexes() -> OpenOptions {
    let mut options = options(1);
    options.store.tail_cache = 64 << 10;
    options.store.index_cache = 1240;
    options
}

fn read_first(node: &mut Node, slot: LogSlot) {
    let upper = node.store().partition(slot).end();
    node.fetch(0, slot, Offset(0), upper, 1).expect("it is there");
}

#[test]
fn the_least_recently_used_index_goes_first() {
    let (mut node, slots) = filled(3, 60, &room_for_two_indexes());
    read_first(&mut node, slots[0]);
    read_first(&mut node, slots[1]);
    assert!(
        has_index(&mut node, slots[1]) && has_index(&mut node, slots[0]),
        "both fit, and the first one was used last"
    );
    read_first(&mut node, slots[2]);
    assert!(has_index(&mut node, slots[0]), "the index that was used since stays");
    assert!(!has_index(&mut node, slots[1]), "the other one was evicted");
}

#[test]
fn an_index_that_a_truncation_changes_leaves_the_cache() {
    let (mut node, slots) = filled(3, 60, &room_for_two_indexes());
    slots[..2].iter().for_each(|slot| read_first(&mut node, *slot));
    let now = node.now;
    // The cut is behind the first stretch of the first extent.
    assert_eq!(node.store().truncate(now, slots[1], Offset(3)), Ok(TruncateOutcome::Reading));
    node.settle();
    node.turns(200);
    read_first(&mut node, slots[2]);
    assert!(slots.iter().all(|slot| has_index(&mut node, *slot)), "the least recently used index still fits");
}

/// The log may grow during the search, and batches may leave the memory (simulator seed 1796700162).
#[test]
fn the_largest_timestamp_below_any_offset_is_found() {
    let mut options = options(1);
    options.store.tail_cache = 4 << 10;
    options.store.read_cache = 64 << 10;
    let (mut node, _) = filled(0, 0, &options);
    let mut random = Random::from_seed(77);
    let now = node.now;
    let slot = node.store().create(now, partition(7), 0, LogConfig::default()).expect("created");
    // For each batch: the offset behind it, the largest timestamp so far, and the base offset of the first batch that
    // has it.
    let mut wanted: Vec<(Offset, WallMillis, Offset)> = Vec::new();
    for number in 0..300 {
        let at = WallMillis(1_700_000_000_000 + number * 10 - random.below(200) as i64);
        let size = if number % 40 == 17 { 40_000 } else { 1000 + random.below(3000) as usize };
        let records = 1 + random.below(3) as usize;
        let bytes = batch(&mut random, records, size, at);
        let appended = node.append(slot, &bytes, 0).expect("appended");
        let (time, base) = (batch::BatchView::parse(&bytes).expect("a batch").0.header().max_timestamp, appended.first);
        let before = wanted.last().map(|(_, time, base)| (*time, *base)).filter(|(before, _)| *before >= time);
        let (time, base) = before.unwrap_or((time, base));
        wanted.push((node.store().partition(slot).end(), time, base));
    }
    node.settle();
    node.turns(500);
    for (upper, time, base) in wanted {
        let found = loop {
            match node.store().largest_timestamp(slot, upper) {
                Ok(found) => break found,
                Err(plan) => {
                    let ticket = node.store().read(plan);
                    node.wait_read(0, ticket).expect("it can be read");
                }
            }
        };
        assert_eq!(found, Some((time, base)), "below {upper}");
    }
}

#[test]
fn tail_reads_go_before_others() {
    let mut options = options(1);
    options.store.tail_cache = 64 << 10;
    let (mut node, slots) = filled(1, 300, &options);
    let (old, older, new) =
        (stretch(&mut node, slots[0], 8), stretch(&mut node, slots[0], 1), stretch(&mut node, slots[0], 250));
    for asked in [old, older, new] {
        node.store().read_leased(asked);
    }
    assert_eq!(classes(&begun(&mut node)), [Class::TailRead, Class::Backlog, Class::Backlog]);
}

/// Returns the reads that the next turn begins. The device does not get them.
fn begun(node: &mut Node) -> Vec<DeviceRequest> {
    let (now, mut plan, mut events) = (node.now, Plan::new(), Vec::new());
    node.store().poll(now, &mut plan, &mut events);
    node.store().poll_background(now, &mut plan, &mut events);
    node.cores[0].events.extend(events);
    plan.into_iter().filter(|request| matches!(request.operation, Operation::Read { .. })).collect()
}

fn classes(requests: &[DeviceRequest]) -> Vec<Class> {
    requests.iter().map(|request| request.class).collect()
}

#[test]
fn many_tail_reads_do_not_stop_other_reads() {
    let mut options = options(1);
    // Otherwise the budget of the drive puts the reads of a backlog last in the plan.
    options.store.durability = Durability::Cache;
    options.store.tail_cache = 64 << 10;
    let (mut node, slots) = filled(1, 300, &options);
    let backlog = [20, 40].map(|from| stretch(&mut node, slots[0], from));
    let tail: Vec<Stretch> =
        (180..290).step_by(4).skip(1).take(20).map(|from| stretch(&mut node, slots[0], from)).collect();
    for asked in backlog.into_iter().chain(tail) {
        node.store().read_leased(asked);
    }
    let classes = classes(&begun(&mut node));
    // The reads of indexes count among the eight.
    let first = classes.iter().position(|class| *class == Class::Backlog);
    assert!(first.is_some_and(|first| (1..=8).contains(&first)), "{classes:?}");
    let behind = classes.iter().skip(9).filter(|class| **class == Class::Backlog).count();
    assert!(classes.len() == 16 && behind <= 1, "{classes:?}");
}

#[test]
fn a_read_ends_at_its_deadline_even_if_the_device_never_gets_it() {
    let mut options = options(1);
    options.store.tail_cache = 64 << 10;
    let (mut node, slots) = filled(1, 300, &options);
    let all: Vec<Stretch> = (0..40).map(|number| stretch(&mut node, slots[0], number * 6)).collect();
    let tickets: Vec<ReadTicket> = all.into_iter().map(|asked| node.store().read_leased(asked)).collect();
    let until = node.now.monotonic + options.store.read_deadline;
    let requests = begun(&mut node);
    assert!(requests.len() < tickets.len() && requests.iter().all(|request| request.deadline == Some(until)));
    let ended = |node: &Node| {
        let errors = node.cores[0].events.iter().filter_map(|event| match event {
            LogEvent::ReadDone { ticket, result: Err(error) } => Some((*ticket, *error)),
            _ => None,
        });
        errors.collect::<Vec<_>>()
    };
    node.now = advance(node.now, options.store.read_deadline - Duration::from_millis(1));
    assert_eq!((begun(&mut node).len(), ended(&node)), (0, vec![]));
    node.now = advance(node.now, Duration::from_millis(1));
    assert_eq!(begun(&mut node).len(), 0);
    let ended = ended(&node);
    assert_eq!(ended.len(), tickets.len() - requests.len(), "the reads in the device have deadlines of their own");
    assert!(ended.iter().all(|(ticket, error)| {
        tickets.contains(ticket) && *error == ReadError::Device(nvme_plan::DeviceError::TimedOut)
    }));
}

/// While a commit is in flight, the namespace has two reads in flight. Of two cores, each has one. With SPDK, a commit
/// does not limit the reads, so all three begin.
#[test]
fn few_reads_are_in_flight_beside_a_commit() {
    use Driver::{Direct, Spdk};
    for (driver, cores, expected) in
        [(Direct, 1, 2), (Direct, 2, 1), (Direct, 4, 1), (Spdk { is_fabrics: false }, 4, 3)]
    {
        let mut options = options(cores);
        options.store.tail_cache = 64 << 10;
        let (mut node, slots) = filled_through(driver, 1, 300, &options);
        let asked: Vec<Stretch> = [1, 60, 120].map(|from| stretch(&mut node, slots[0], from)).into();
        let (now, bytes) = (node.now, batch(&mut Random::from_seed(1), 1, 100, START.wall));
        let mode = AppendMode::Leader { epoch: LeaderEpoch(0) };
        node.store().append_batch(now, slots[0], &checked(&bytes), mode).expect("appended");
        let (mut plan, mut events) = (Plan::new(), Vec::new());
        node.store().poll(now, &mut plan, &mut events);
        node.store().poll_background(now, &mut plan, &mut events);
        assert!(plan.iter().any(|request| request.class == Class::Commit), "a commit is in flight");
        for stretch in asked {
            node.store().read_leased(stretch);
        }
        assert_eq!(begun(&mut node).len(), expected, "{driver:?}, {cores} cores");
    }
}

#[test]
fn one_bad_block_in_a_place_of_the_superblock_does_not_keep_the_namespace_from_opening() {
    let (node, _) = filled(1, 3, &options(1));
    let places = nvme_format::region::superblock_candidates(node.superblock.blocks);
    let ((disk, mut now), mut random) = (node.kill(), Random::from_seed(1));
    for block in places.into_iter().flatten().collect::<base::SortedSet<_>>() {
        disk.set_faults(FaultPlan { bad_blocks: vec![block], ..FaultPlan::none() });
        let Node { report, superblock, .. } = open(&disk, &options(1), &mut random, &mut now);
        let copy = superblock.map.superblock_copies().iter().position(|place| *place == block);
        assert_eq!((report.partitions, report.rewritten_superblocks), (1, Vec::from_iter(copy)), "{block:?}");
    }
    // A device that reads nothing has not lost its superblock. Another start may succeed.
    disk.set_faults(FaultPlan { read_error: PerMillion::ALWAYS, ..FaultPlan::none() });
    assert!(matches!(try_open(&disk, &options(1), &mut random, &mut now, 1000), Some(Err(OpenError::Device(_)))));
}

/// Returns whether the stretch at this offset can be had without the device.
fn is_cached(node: &mut Node, slot: LogSlot, offset: i64) -> bool {
    let stretch = stretch(node, slot, offset);
    node.store().take_cached(stretch).is_some()
}

#[test]
fn a_response_is_read_ahead_and_what_follows_only_for_a_sequential_reader() {
    let (mut node, slots) = filled(1, 200, &options(1));
    let slot = slots[0];
    let len = node.store().partition(slot).size() as usize / 10;
    let respond = |node: &mut Node, number: usize| {
        let (now, from) = (node.now, LogPosition((number * len) as u64));
        node.store().read_ahead(now, slot, ResponseBytes { from, len, ready: 0 });
        node.turns(500);
    };
    assert!(!is_cached(&mut node, slot, 10));
    respond(&mut node, 0);
    assert_eq!([10, 25].map(|offset| is_cached(&mut node, slot, offset)), [true, false]);
    respond(&mut node, 2);
    assert_eq!([50, 65].map(|offset| is_cached(&mut node, slot, offset)), [true, false], "this reader has jumped");
    respond(&mut node, 3);
    assert_eq!([70, 90, 150].map(|offset| is_cached(&mut node, slot, offset)), [true; 3]);
}

#[test]
fn a_reader_that_comes_back_after_seconds_is_not_sequential() {
    let (mut node, slots) = filled(1, 200, &options(1));
    let len = node.store().partition(slots[0]).size() as usize / 10;
    for from in [0, len as u64] {
        node.now = advance(node.now, Duration::from_secs(3));
        let now = node.now;
        node.store().read_ahead(now, slots[0], ResponseBytes { from: LogPosition(from), len, ready: 0 });
        node.turns(500);
    }
    assert_eq!([30, 50].map(|offset| is_cached(&mut node, slots[0], offset)), [true, false]);
}

#[test]
fn an_idle_store_keeps_a_block_cache_only_while_it_has_grown() {
    let mut options = options(1);
    options.store.keeps_written_blocks = true;
    let (mut node, _) = filled(0, 0, &options);
    node.store().set_block_cache_growth(1 << 20);
    let slot = node.create(7, LogConfig::default());
    let bytes = batch(&mut Random::from_seed(1), 1, 100_000, node.now.wall);
    node.append(slot, &bytes, 0).expect("appended");
    node.settle();
    node.now = advance(node.now, 2 * limits::IDLE_MEMORY_TIME);
    node.turns(100);
    assert!(node.store().block_cache_use().written > 90_000);
    node.store().set_block_cache_growth(0);
    node.turns(100);
    assert_eq!(node.store().block_cache_use().bytes, 0);
}

#[test]
fn a_reader_reads_by_itself_after_a_late_read_ahead() {
    let options = options(1);
    let (mut node, slots) = filled(1, 20, &options);
    let wanted = stretch(&mut node, slots[0], 0);
    let (now, len) = (node.now, node.store().partition(slots[0]).size() as usize / 2);
    node.store().read_ahead(now, slots[0], ResponseBytes { from: LogPosition(0), len, ready: 0 });
    let ahead = begun(&mut node);
    node.store().read_leased(wanted);
    assert!(!ahead.is_empty() && begun(&mut node).is_empty(), "the reader waits for the read ahead");
    let (now, late) = (advance(node.now, options.store.read_deadline), nvme_plan::DeviceError::TimedOut);
    let mut events = Vec::new();
    for request in ahead {
        let completion = nvme_plan::Completion { token: request.token, operation: None, result: Err(late) };
        node.store().on_completion(now, completion, &mut events);
    }
    node.now = now;
    assert!(events.is_empty(), "{events:?}");
    assert_eq!(begun(&mut node).len(), 1, "only this read can tell whether the stretch is damaged");
}

#[test]
fn a_guess_is_dropped_when_its_reader_has_come_first() {
    let (mut node, slots) = filled(1, 200, &options(1));
    let len = node.store().partition(slots[0]).size() as usize / 10;
    for response in 0..3 {
        let (now, from) = (node.now, LogPosition((response * len) as u64));
        node.store().read_ahead(now, slots[0], ResponseBytes { from, len, ready: len });
    }
    node.turns(500);
    assert_eq!([50, 70].map(|offset| is_cached(&mut node, slots[0], offset)), [false, true]);
}

#[test]
fn a_guess_stays_when_another_reader_is_further_ahead() {
    let (mut node, slots) = filled(1, 200, &options(1));
    let len = node.store().partition(slots[0]).size() as usize / 20;
    for response in [0, 1, 3] {
        let (now, from) = (node.now, LogPosition((response * len) as u64));
        node.store().read_ahead(now, slots[0], ResponseBytes { from, len, ready: len });
    }
    node.turns(500);
    assert!(is_cached(&mut node, slots[0], 25));
}

/// Some responses end inside a stretch, which the reader then gets from the device. The blocks before it must not keep
/// their room.
#[test]
fn reading_ahead_goes_on_for_responses_that_are_larger_than_its_room() {
    const BATCHES: usize = 20;
    let mut options = options(1);
    options.store.read_cache = 2 << 20;
    let (mut node, slots) = filled(6, 10 * BATCHES, &options);
    let len = node.store().partition(slots[0]).size() as usize / 10;
    for first in (0..8).map(|response| response * BATCHES) {
        let (now, from) = (node.now, LogPosition((first / BATCHES * len) as u64));
        slots.iter().for_each(|slot| node.store().read_ahead(now, *slot, ResponseBytes { from, len, ready: 0 }));
        for slot in &slots {
            node.turns(50);
            for offset in first..first + BATCHES {
                let upper = node.store().partition(*slot).end();
                node.fetch(0, *slot, Offset(offset as i64), upper, 1).expect("it is there");
            }
        }
        node.turns(50);
    }
    assert!(is_cached(&mut node, slots[0], 8 * BATCHES as i64 + 5), "the next response begins in memory");
}

/// Returns the lengths of the first reads ahead on a core without commits. So many responses have `len` bytes each, with
/// gaps of the same length.
fn first_reads_ahead(read_cache: usize, responses: usize, len: usize) -> Vec<u64> {
    let mut options = options(1);
    options.store.read_cache = read_cache;
    let (mut node, _) = filled(0, 0, &options);
    let slot = node.create(7, LogConfig::default());
    let bytes = batch(&mut Random::from_seed(1), 1, 900_000, node.now.wall);
    for _ in 0..10 {
        node.append(slot, &bytes, 0).expect("appended");
        node.settle();
    }
    for _ in 0..3 {
        node.now = advance(node.now, Duration::from_secs(1));
        node.turns(100);
    }
    for response in 0..responses {
        let (now, from) = (node.now, LogPosition((2 * response * len) as u64));
        node.store().read_ahead(now, slot, ResponseBytes { from, len, ready: 0 });
    }
    let length = |request: &DeviceRequest| match &request.operation {
        Operation::Read { range, .. } => Some(range.bytes()),
        _ => None,
    };
    begun(&mut node).iter().filter_map(length).collect()
}

#[test]
fn a_larger_cache_gets_longer_reads_ahead_but_no_more_bytes_in_flight() {
    for (read_cache, longest) in [(10 << 20, 256 << 10), (20 << 20, 480 << 10), (64 << 20, 480 << 10)] {
        let lengths = first_reads_ahead(read_cache, 1, 8 << 20);
        assert_eq!(lengths.iter().max(), Some(&longest), "{read_cache}: {lengths:?}");
        assert!((3 << 20..=3840 << 10).contains(&lengths.iter().sum::<u64>()), "{read_cache}: {lengths:?}");
    }
}

#[test]
fn short_reads_ahead_fill_the_whole_queue() {
    assert_eq!(first_reads_ahead(64 << 20, 30, 64 << 10).len(), 15);
}
