//! Tests of the scrub: it finds each class of damaged block, repairs what it can, and costs only the damaged batches.

mod repair;

use crate::common::*;
use base::*;
use batch::{BatchBuilder, HeaderView};
use nvme_device::sim::{FaultPlan, PerMillion, SimDisk, SimOptions};
use nvme_format::blob::{ExtentState, PartitionBlob};
use nvme_format::checkpoint::decode_blob;
use nvme_format::crc;
use nvme_format::directory::Directory;
use nvme_format::index::IndexEntry;
use nvme_format::place::BlobPlace;
use nvme_format::root::{Root, RootReading};
use pollux_nvme_log::*;
use std::ops::Range;
use std::time::Duration;

const MIB: u64 = 1 << 20;
const BLOCK: u64 = BLOCK_SIZE as u64;
const INTERVAL: Duration = Duration::from_secs(2000);

/// A node with one core, and the batches of its partition 1. Each has one record, so its index is its offset.
struct Fixture {
    node: Node,
    options: OpenOptions,
    random: Random,
    batches: Vec<Vec<u8>>,
}

/// What the events of a core say.
#[derive(Debug, Default, PartialEq)]
struct Findings {
    repaired: Vec<BlockClass>,
    unrepaired: Vec<BlockClass>,
    damaged: Vec<i64>,
}

fn repaired(class: BlockClass) -> Findings {
    Findings { repaired: vec![class], ..Findings::default() }
}

impl Fixture {
    fn new(bytes_per_second: u64) -> Fixture {
        let disk = SimDisk::new(SimOptions::new(64 * MIB / BLOCK), Random::from_seed(1));
        let mut options = options(1);
        options.store.tail_cache = 0;
        options.store.read_cache = 0;
        options.store.scrub_interval = INTERVAL;
        options.store.scrub_bytes_per_second = bytes_per_second;
        let (mut random, mut now) = (Random::from_seed(2), START);
        format(&disk, 1, 0, &mut random, &mut now);
        let mut node = open(&disk, &options, &mut random, &mut now);
        node.store().create(now, partition(1), 0, LogConfig::default()).expect("created");
        Fixture { node, options, random, batches: Vec::new() }
    }

    /// The log has sealed extents and an active one, with small batches and some of several stretches.
    fn with_records() -> Fixture {
        let mut fixture = Fixture::new(32 * MIB);
        for number in 0..1200 {
            fixture.append(if number % 500 == 100 { 200_000 } else { 300 + number % 7 * 250 });
        }
        fixture.restart()
    }

    fn slot(&mut self) -> LogSlot {
        self.node.store().find(partition(1)).expect("it exists")
    }

    fn append(&mut self, value: usize) {
        let (slot, bytes) = (self.slot(), batch(&mut self.random, 1, value, self.node.now.wall));
        let appended = self.node.append(slot, &bytes, 3).expect("appended");
        self.batches.push(stamped(&bytes, appended.first, 3));
    }

    fn checkpoint(&mut self) {
        self.node.settle();
        self.node.store().checkpoint();
        self.run_until(|node| !node.store().is_checkpointing());
    }

    /// Afterwards no index is in a cache.
    fn restart(mut self) -> Fixture {
        self.checkpoint();
        self.checkpoint();
        let mut fixture = self.kill();
        fixture.checkpoint();
        fixture
    }

    fn kill(mut self) -> Fixture {
        let (disk, mut now) = self.node.kill();
        self.node = open(&disk, &self.options, &mut self.random, &mut now);
        self
    }

    /// Sleeps as an owner does when the store has nothing to do. Returns how often that took more than a second.
    fn run_until(&mut self, mut is_reached: impl FnMut(&mut Node) -> bool) -> usize {
        let (node, mut sleeps) = (&mut self.node, 0);
        for _ in 0..200_000 {
            node.turn();
            if is_reached(node) {
                return sleeps;
            }
            node.submit_requests();
            let is_idle = node.disk.next_event().is_none() && node.store().is_at_rest();
            if is_idle && !node.store().needs_another_turn() && !is_reached(node) {
                let time = node.store().next_deadline().expect("the scrub has one").since(node.now.monotonic);
                sleeps += usize::from(time > Duration::from_secs(1));
                // The wall clock has only whole milliseconds.
                node.now = advance(node.now, Duration::from_millis(time.as_nanos().div_ceil(1_000_000) as u64));
            }
        }
        panic!("the condition is not reached");
    }

    fn scrub(&mut self) -> Findings {
        self.run_until(has_ended);
        self.checkpoint();
        self.findings()
    }

    fn findings(&mut self) -> Findings {
        let mut findings = Findings::default();
        for event in self.node.cores[0].events.drain(..) {
            match event {
                LogEvent::Repaired { class } => findings.repaired.push(class),
                LogEvent::Unrepaired { class } => findings.unrepaired.push(class),
                LogEvent::Damaged { partition: id, offsets } => {
                    assert_eq!(id, partition(1));
                    findings.damaged.extend(offsets.start.0..offsets.end.0);
                }
                _ => {}
            }
        }
        findings
    }

    fn flip(&mut self, block: Block) {
        self.node.disk.flip_bit(BlockRange::new(block, 1), &mut self.random).expect("the block has contents");
    }

    fn extents(&mut self) -> Vec<ExtentState> {
        let slot = self.slot();
        self.node.store().partition(slot).extents().map(|extent| extent.state().clone()).collect()
    }

    fn index_block(&mut self) -> Block {
        let extent = self.extents().remove(0);
        extent.blocks.range_at(extent.index.expect("it is sealed").block, 1).start
    }

    /// The offsets of the batches that have bytes in this block of the extent.
    fn overlapping(&self, extent: &ExtentState, number: u32) -> Vec<i64> {
        let from = extent.position.0 + u64::from(number) * BLOCK;
        let mut end = 0;
        let mut overlaps = |bytes: &Vec<u8>| {
            end += bytes.len() as u64;
            end > from && end - (bytes.len() as u64) < from + BLOCK
        };
        (0..).zip(&self.batches).filter(|(_, bytes)| overlaps(bytes)).map(|(offset, _)| offset).collect()
    }

    fn fetch(&mut self, offset: i64) -> Result<Vec<u8>, ReadError> {
        let (slot, node) = (self.slot(), &mut self.node);
        let parts = loop {
            let now = node.now;
            match node.store().locate(now, slot, Offset(offset), Offset(i64::MAX), 1) {
                Located::Found(parts, _) => break parts,
                Located::NeedsRead(plan) => {
                    let ticket = node.store().read(plan);
                    node.wait_read(0, ticket)?;
                }
                other => panic!("{offset}: {other:?}"),
            }
        };
        let mut bytes = Vec::new();
        for part in parts {
            match part {
                Part::Memory(part) => bytes.extend_from_slice(&part),
                Part::Device(stretch) => {
                    let ticket = node.store().read_leased(stretch);
                    bytes.extend(node.wait_read(0, ticket)?);
                }
            }
        }
        Ok(bytes)
    }

    /// The offsets that cannot be fetched. All others must have their bytes.
    fn lost(&mut self) -> Vec<i64> {
        let offsets = 0..self.batches.len() as i64;
        let is_lost = |offset: &i64| {
            let fetched = self.fetch(*offset);
            fetched.map(|bytes| assert!(bytes == self.batches[*offset as usize], "batch {offset}")).is_err()
        };
        offsets.filter(is_lost).collect()
    }

    /// The block of the journal in which the batch with this offset ends.
    fn commit_with(&self, offset: usize) -> Block {
        let (map, medium) = (self.node.superblock.map, self.node.disk.seen());
        let value_end = self.batches[offset].last_chunk::<64>().expect("it is longer");
        let has_value =
            |block: &Block| medium.read_range(BlockRange::new(*block, 1)).windows(64).any(|it| it == value_end);
        (map.ring(LaneId(0)).0..).map(Block).find(has_value).expect("the journal has the batch")
    }

    fn bytes_at(&self, place: &BlobPlace) -> Vec<u8> {
        let medium = self.node.disk.seen();
        let blocks: Vec<u8> = place.blocks.ranges().flat_map(|range| medium.read_range(range)).collect();
        place.find_in(&blocks).expect("it is intact").to_vec()
    }

    /// The places of the newest directory and of the blob, and the blob.
    fn newest_checkpoint(&self) -> (BlobPlace, BlobPlace, PartitionBlob) {
        let (superblock, medium) = (&self.node.superblock, self.node.disk.seen());
        let roots = [0, 1].map(|slot| {
            let block = medium.read_range(BlockRange::new(superblock.map.root(ShardId(0), slot.into()), 1));
            let RootReading::Present(root) = Root::read(&block, superblock.namespace, ShardId(0), slot) else {
                panic!("root {slot} is damaged")
            };
            root
        });
        let place = roots.into_iter().max_by_key(|root| root.checkpoint).and_then(|root| root.directory).expect("one");
        let mut directory = Directory::decode(&self.bytes_at(&place), ShardId(0)).expect("a directory");
        let blob = directory.entries.remove(0).copies.remove(0);
        let decoded = decode_blob(&self.bytes_at(&blob)).expect("a blob");
        (place, blob, decoded)
    }

    /// Flips bits of the block until the bytes of the place are hit.
    fn damage(&mut self, place: &BlobPlace) {
        loop {
            self.flip(place.blocks.start());
            let medium = self.node.disk.seen();
            let blocks: Vec<u8> = place.blocks.ranges().flat_map(|range| medium.read_range(range)).collect();
            if place.find_in(&blocks).is_none() {
                return;
            }
        }
    }
}

fn has_ended(node: &mut Node) -> bool {
    node.cores[0].events.iter().any(|event| matches!(event, LogEvent::ScrubEnded { .. }))
}

fn bytes_read(node: &Node) -> u64 {
    node.cores[0].events.iter().map(|event| if let LogEvent::Scrubbed { bytes } = event { *bytes } else { 0 }).sum()
}

#[test]
fn damaged_superblocks_roots_directories_and_blobs_are_written_again() {
    let mut fixture = Fixture::with_records();
    assert_eq!(fixture.scrub(), Findings::default());
    let map = fixture.node.superblock.map;
    for block in map.superblock_copies() {
        let before = fixture.node.disk.durable().read_range(BlockRange::new(block, 1));
        fixture.flip(block);
        assert_eq!(fixture.scrub(), repaired(BlockClass::Superblock));
        assert!(fixture.node.disk.durable().read_range(BlockRange::new(block, 1)) == before);
    }
    for slot in [0, 1] {
        fixture.flip(map.root(ShardId(0), slot));
        assert_eq!(fixture.scrub(), repaired(BlockClass::Root));
    }
    let (directory, ..) = fixture.newest_checkpoint();
    fixture.damage(&directory);
    assert_eq!(fixture.scrub(), repaired(BlockClass::Directory));
    let (_, blob, _) = fixture.newest_checkpoint();
    fixture.damage(&blob);
    assert_eq!(fixture.scrub(), repaired(BlockClass::Blob));
    assert_eq!(fixture.scrub(), Findings::default());
    assert_eq!(fixture.kill().lost(), [0; 0]);
}

#[test]
fn a_damaged_copy_of_a_page_is_written_again_from_the_other() {
    let mut fixture = Fixture::new(32 * MIB);
    let slot = fixture.slot();
    for producer in 0..2000 {
        let bytes = producer_batch(&mut fixture.random, 1, 10, fixture.node.now.wall, (producer, 0, 0), false);
        fixture.node.append(slot, &bytes, 0).expect("appended");
    }
    fixture = fixture.restart();
    let page = fixture.newest_checkpoint().2.pages.remove(0).place;
    for copy in &page.copies {
        fixture.damage(copy);
        assert_eq!(fixture.scrub(), repaired(BlockClass::Page));
        assert_eq!(fixture.bytes_at(&page.copies[0]), fixture.bytes_at(&page.copies[1]));
    }
    page.copies.iter().for_each(|copy| fixture.damage(copy));
    assert_eq!(fixture.scrub(), Findings { unrepaired: vec![BlockClass::Page], ..Findings::default() });
}

#[test]
fn a_damaged_index_costs_nothing() {
    let mut fixture = Fixture::with_records();
    let slot = fixture.slot();
    let block = fixture.index_block();
    fixture.node.disk.set_faults(FaultPlan { bad_blocks: vec![block], ..FaultPlan::none() });
    assert_eq!(fixture.scrub(), repaired(BlockClass::Index));
    assert_ne!(fixture.index_block(), block);
    assert_eq!(fixture.lost(), [0; 0]);
    let time = |bytes: &Vec<u8>| checked(bytes).header().max_timestamp;
    let largest = fixture.batches[..400].iter().map(time).max().expect("there are some");
    let found = fixture.node.store().locate_time(slot, largest).expect("the index is in the cache").expect("found");
    let first = fixture.batches.iter().position(|bytes| time(bytes) == largest).expect("there is one") as i64;
    assert!((first - 30..=first).contains(&found.0), "{found} for {first}");
    fixture = fixture.kill();
    assert_eq!((fixture.scrub(), fixture.lost()), (Findings::default(), vec![]));
}

#[test]
fn a_reader_that_meets_damage_has_it_repaired_at_once() {
    let mut fixture = Fixture::with_records();
    let block = fixture.index_block();
    fixture.flip(block);
    let began = fixture.node.now.monotonic;
    assert_eq!(fixture.fetch(5), Err(ReadError::Corrupt));
    fixture.run_until(|node| node.cores[0].events.iter().any(|event| matches!(event, LogEvent::Repaired { .. })));
    assert_eq!((fixture.findings(), fixture.lost()), (repaired(BlockClass::Index), vec![]));

    let extent = fixture.extents().remove(0);
    let overlapping = fixture.overlapping(&extent, 9);
    fixture.flip(extent.blocks.range_at(9, 1).start);
    assert!(!fixture.lost().is_empty());
    fixture.node.turns(100);
    // The reader has met the damage in the old stretch and in the new one.
    let mut damaged = fixture.findings().damaged;
    damaged.dedup();
    assert!(damaged.len() == 1 && overlapping.contains(&damaged[0]), "{damaged:?} and {overlapping:?}");
    assert_eq!(fixture.lost(), damaged);
    assert!(fixture.node.now.monotonic.since(began) < Duration::from_secs(10), "no cycle has begun");
}

#[test]
fn a_bad_block_costs_only_the_batches_that_overlap_it() {
    let mut fixture = Fixture::with_records();
    let extents = fixture.extents();
    let (sealed, active) = (&extents[0], &extents[extents.len() - 1]);
    assert!(sealed.sealed && !active.sealed);
    let places = [(sealed, 0), (sealed, 7), (sealed, 12), (sealed, 50), (sealed, 101), (active, 3)];
    let bad_blocks = places.iter().map(|(extent, number)| extent.blocks.range_at(*number, 1).start).collect();
    let damaged: Vec<i64> = places.iter().flat_map(|(extent, number)| fixture.overlapping(extent, *number)).collect();
    assert!(damaged.contains(&100), "a large batch is among them");
    fixture.node.disk.set_faults(FaultPlan { bad_blocks, ..FaultPlan::none() });
    assert_eq!(fixture.scrub(), Findings { damaged: damaged.clone(), ..Findings::default() });
    fixture.append(500);
    fixture.node.settle();
    fixture = fixture.kill();
    assert_eq!(fixture.lost(), damaged);
    fixture.node.disk.set_faults(FaultPlan::none());
    assert_eq!(fixture.lost(), [0; 0], "the device reads the blocks again");
}

#[test]
fn a_new_index_does_not_make_a_damaged_batch_readable() {
    let mut fixture = Fixture::with_records();
    let (extent, index) = (fixture.extents().remove(0), fixture.index_block());
    assert_eq!(fixture.overlapping(&extent, 50), [100]);
    fixture.flip(extent.blocks.range_at(50, 1).start);
    fixture.flip(index);
    assert_eq!(fixture.scrub(), Findings { damaged: vec![100], ..repaired(BlockClass::Index) });
    assert_eq!(fixture.lost(), [100]);
}

/// A node that has been idle long enough to write two checkpoints of its last change. No cycle of the scrub has caused them.
fn quiet_node() -> Fixture {
    let mut fixture = Fixture::new(32 * MIB);
    let began = fixture.node.now.monotonic;
    assert_eq!(fixture.scrub(), Findings::default());
    (0..3).for_each(|_| fixture.append(300));
    fixture.run_until(|node| node.now.monotonic.since(began) > INTERVAL / 4 + INTERVAL / 16);
    fixture.run_until(|node| !node.store().is_checkpointing());
    fixture.node.settle();
    assert!(!has_ended(&mut fixture.node));
    fixture
}

#[test]
fn any_block_of_the_journal_of_a_quiet_node_may_decay() {
    let Node { superblock, disk, .. } = quiet_node().node;
    let map = superblock.map;
    let medium = disk.seen();
    let ring = (map.ring(LaneId(0)).0..).map(|block| BlockRange::new(Block(block), 1));
    let used = ring.take_while(|block| medium.read_range(*block).iter().any(|byte| *byte != 0)).count() as u64;
    assert!(used >= 4, "{used} blocks");
    for (number, is_stopped) in (0..used).flat_map(|number| [(number, false), (number, true)]) {
        let mut fixture = quiet_node();
        if is_stopped {
            fixture.node.store().stop();
            fixture.run_until(|node| node.cores[0].events.iter().any(|event| matches!(event, LogEvent::Stopped)));
        }
        // A changed bit in the padding behind the records does no harm.
        (0..300).for_each(|_| fixture.flip(Block(map.ring(LaneId(0)).0 + number + u64::from(is_stopped))));
        fixture = fixture.kill();
        assert_eq!(fixture.node.report.suspects, [], "block {number}, stopped: {is_stopped}");
        assert_eq!(fixture.lost(), [0; 0]);
    }
}

#[test]
fn both_checkpoints_of_a_quiet_node_have_its_changes() {
    for slot in [0, 1] {
        let mut fixture = quiet_node();
        let (map, commit) = (fixture.node.superblock.map, fixture.commit_with(0));
        fixture.node.disk.set_faults(FaultPlan { bad_blocks: vec![commit], ..FaultPlan::none() });
        fixture.flip(map.root(ShardId(0), slot));
        assert_eq!(fixture.kill().lost(), [0; 0]);
    }
}

#[test]
fn reads_that_fail_now_and_then_are_no_damage() {
    let mut fixture = Fixture::with_records();
    fixture.node.disk.set_faults(FaultPlan { read_error: PerMillion(100_000), ..FaultPlan::none() });
    while fixture.node.disk.injected().len() < 20 {
        assert_eq!(fixture.scrub(), Findings::default());
    }
}

/// A log of 14 MB, which takes several bursts.
fn large_log(bytes_per_second: u64) -> Fixture {
    let mut fixture = Fixture::new(bytes_per_second);
    (0..280).for_each(|_| fixture.append(50_000));
    fixture.checkpoint();
    fixture
}

#[test]
fn the_scrub_goes_on_after_a_kill_and_ends_in_time_with_few_wakes() {
    let mut fixture = large_log(32 * MIB);
    let began = fixture.node.now.monotonic;
    let sleeps = fixture.run_until(|node| bytes_read(node) >= 8 * MIB && !node.store().is_checkpointing());
    let before = bytes_read(&fixture.node);
    assert!(!has_ended(&mut fixture.node) && sleeps <= 8, "{sleeps} sleeps");
    assert!(fixture.node.now.monotonic.since(began) > INTERVAL / 10, "pauses spread the cycle");
    fixture = fixture.kill();
    fixture.run_until(has_ended);
    let all = before + bytes_read(&fixture.node);
    assert!((14_000_000..16_000_000).contains(&all), "{before} of {all} bytes before the kill");
    assert!(fixture.node.now.monotonic.since(began) < INTERVAL * 6 / 10);
}

#[test]
fn the_scrub_keeps_to_its_budget() {
    const BUDGET: u64 = 8 * 1024;
    let mut fixture = large_log(BUDGET);
    let (began, before) = (fixture.node.now.monotonic, fixture.node.background_bytes);
    fixture.run_until(|node| {
        let allowed = BUDGET * node.now.monotonic.since(began).as_secs();
        assert!(node.background_bytes - before <= allowed + 256 * 1024);
        has_ended(node)
    });
    let took = fixture.node.now.monotonic.since(began).as_secs();
    assert!((14_000_000 / BUDGET..16_500_000 / BUDGET).contains(&took), "{took} s");
}

/// Splits a stretch of these batches, with one record each from offset 10 on. Returns the damaged offsets.
fn split(batches: &[Vec<u8>], damage: impl FnOnce(&mut [u8])) -> Range<i64> {
    const SEED: u32 = 77;
    let written: Vec<u8> = (10..).zip(batches).flat_map(|(offset, it)| stamped(it, Offset(offset), 3)).collect();
    let (length, crc) = (written.len() as u32, crc::append_bytes(SEED, &written));
    let entry = IndexEntry { offset: 10, position: 0, length, crc, largest_timestamp: 5, offset_of_largest: 10 };
    let mut bytes = written.clone();
    damage(&mut bytes);
    let (extent_base, next) = (Offset::ZERO, Offset(10 + batches.len() as i64));
    let epochs = &[nvme_format::blob::EpochStart { epoch: base::LeaderEpoch(3), offset: extent_base }];
    let stretch =
        DamagedStretch { bytes: &bytes, entry, previous: None, extent_base, seed: SEED, next, has_gaps: false, epochs };
    let SplitStretch { entries, damaged } = split_stretch(&stretch);
    assert_eq!(entries.iter().map(|entry| entry.length).sum::<u32>(), length);
    for entry in entries {
        let passes =
            |all: &[u8]| crc::append_bytes(SEED, &all[entry.position as usize..entry.end() as usize]) == entry.crc;
        assert!(passes(&written) && passes(&bytes) == (i64::from(entry.offset) != damaged.start.0));
    }
    damaged.start.0..damaged.end.0
}

#[test]
fn any_flipped_bit_costs_exactly_its_batch() {
    let mut random = Random::from_seed(3);
    let batches: Vec<Vec<u8>> = (0..4).map(|_| batch(&mut random, 1, 20, WallMillis(5))).collect();
    for bit in 0..4 * batches[0].len() * 8 {
        let offset = 10 + (bit / 8 / batches[0].len()) as i64;
        assert_eq!(split(&batches, |bytes| bytes[bit / 8] ^= 1 << (bit % 8)), offset..offset + 1, "bit {bit}");
    }
}

#[test]
fn a_wrong_leader_epoch_beside_other_damage_is_damage_too() {
    const EPOCH_BYTE: usize = 15;
    let plain = batch(&mut Random::from_seed(3), 1, 20, WallMillis(5));
    for (with_wrong_epoch, expected) in [(1, 11..13), (3, 12..14)] {
        let damaged = split(&vec![plain.clone(); 5], |bytes| {
            bytes[with_wrong_epoch * plain.len() + EPOCH_BYTE] ^= 1;
            bytes[3 * plain.len() - 1] ^= 1;
        });
        assert_eq!(damaged, expected);
    }
}

#[test]
fn the_image_of_a_batch_in_a_record_is_no_batch() {
    let mut random = Random::from_seed(4);
    let plain = batch(&mut random, 1, 20, WallMillis(5));
    for offset in 10..14 {
        let image = stamped(&plain, Offset(offset), 3);
        let last_bytes = [HeaderView { key: b"key", value: Some(&image) }];
        let outer = BatchBuilder::new().append(WallMillis(5), None, Some(&image), &last_bytes).build();
        let batches = [plain.clone(), outer, plain.clone(), plain.clone()];
        for bit in 0..batch::BATCH_HEADER_SIZE * 8 {
            assert_eq!(split(&batches, |bytes| bytes[plain.len() + bit / 8] ^= 1 << (bit % 8)), 11..12);
        }
        let damaged = split(&batches, |bytes| bytes[plain.len()..][..batch::BATCH_HEADER_SIZE].fill(0));
        assert_eq!(damaged, 11..12, "an image at {offset}, after a lost header");
    }
}
