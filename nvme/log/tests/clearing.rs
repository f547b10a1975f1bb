//! Deleted records leave the medium, and nothing else does (nvme/SPACE.md#clearing).

use crate::cleaning::harness::{EAGER, UNLIMITED, finish_pass};
use crate::common::*;
use base::SortedSet;
use base::*;
use batch::BatchBuilder;
use nvme_device::sim::{SimDisk, SimOptions};
use nvme_format::zeroes::is_zeroes;
use pollux_nvme_log::*;
use std::time::Duration;

/// The time that the manual states for a quiet node.
const STATED: Duration = Duration::from_secs(120);
/// Values consist of one of these bytes, which says how they are deleted.
const KEPT: u8 = 0xa0;
const WITH_TOPIC: u8 = 0xa1;
const EXPIRED: u8 = 0xa2;
const TRIMMED: u8 = 0xa3;
const TRUNCATED: u8 = 0xa4;
const COMPACTED: u8 = 0xa5;
const MOVED: u8 = 0xa6;
const RESTARTED: u8 = 0xa7;
/// Values for the journal, for a direct write, and for the tail in a checkpoint.
const SIZES: [usize; 4] = [100, 9000, 40_000, 300];

struct Bench {
    node: Node,
    options: OpenOptions,
    driver: Driver,
    random: Random,
}

fn hours(count: i64) -> WallMillis {
    WallMillis(START.wall.0 + count * 3_600_000)
}

impl Bench {
    fn new(driver: Driver, trims: bool, options: OpenOptions, seed: u64) -> Bench {
        let registered_memory = driver != Driver::Direct;
        let disk =
            SimDisk::new(SimOptions { trims, registered_memory, ..SimOptions::new(4096) }, Random::from_seed(seed));
        let (mut random, mut now) = (Random::from_seed(seed), START);
        format(&disk, 2, 0, &mut random, &mut now);
        let node = try_open_through(driver, &disk, &options, &mut random, &mut now, 100_000).unwrap().unwrap();
        Bench { node, options, driver, random }
    }

    fn cut_power(self, options: OpenOptions) -> Bench {
        let Bench { node, driver, mut random, .. } = self;
        let (disk, mut now) = node.kill();
        disk.power_loss(&mut random);
        let node = try_open_through(driver, &disk, &options, &mut random, &mut now, 100_000).unwrap().unwrap();
        assert_eq!((&node.report.damages[..], &node.report.suspects[..]), (&[][..], &[][..]));
        Bench { node, options, driver, random }
    }

    /// The kinds of values of which a power cut would leave bytes.
    fn readable(&self) -> SortedSet<u8> {
        Bench::kinds_in(&self.node.disk.durable())
    }

    fn kinds_in(medium: &nvme_device::Medium) -> SortedSet<u8> {
        let blocks = (0..medium.blocks()).map(|block| medium.read_range(BlockRange::new(Block(block), 1)));
        let mut found = SortedSet::new();
        for block in blocks.filter(|block| !is_zeroes(block)) {
            let values = block.as_chunks::<16>().0.iter().filter(|chunk| **chunk == [chunk[0]; 16]);
            found.extend(values.map(|chunk| chunk[0]).filter(|byte| (KEPT..=RESTARTED).contains(byte)));
        }
        found
    }

    fn write(&mut self, slot: LogSlot, kind: u8, sizes: &[usize], at: WallMillis) {
        for size in sizes {
            let batch = BatchBuilder::new().append(at, Some(b"key"), Some(&vec![kind; *size]), &[]).build();
            self.node.append(slot, &batch, 0).expect("appended");
        }
        self.node.settle();
        let (now, end) = (self.node.now, self.node.store().partition(slot).end());
        self.node.store().record_high_watermark(now, slot, end);
    }

    /// Creates the log with the number `kind`, and writes values of that kind. Both checkpoints have them.
    fn create(&mut self, kind: u8, config: LogConfig) -> LogSlot {
        let slot = self.node.create(kind.into(), LogConfig { segment_age: Some(Duration::from_secs(3600)), ..config });
        self.write(slot, kind, &SIZES, hours(-10));
        for _ in 0..2 {
            self.node.store().checkpoint();
            self.node.turns(40);
        }
        slot
    }

    /// Deletes values in each way. Most logs also have values that stay.
    fn delete_each_kind(&mut self) {
        self.create(KEPT, LogConfig::default());
        let dropped = self.create(WITH_TOPIC, LogConfig::default());
        let restarted = self.create(RESTARTED, LogConfig::default());
        let trimmed = self.create(TRIMMED, LogConfig::default());
        let expired = self.create(EXPIRED, LogConfig::default());
        let compacted = self.create(COMPACTED, LogConfig { compaction: Some(EAGER), ..LogConfig::default() });
        [trimmed, expired].into_iter().for_each(|slot| self.write(slot, KEPT, &[100], hours(0)));
        [-5, 0].into_iter().for_each(|at| self.write(compacted, KEPT, &[100], hours(at)));
        let truncated = self.node.create(TRUNCATED.into(), LogConfig::default());
        // The block in which the cut lies stays as it is.
        self.write(truncated, KEPT, &[100, BLOCK_SIZE], hours(0));
        self.write(truncated, TRUNCATED, &SIZES, hours(0));
        let moved = self.create(MOVED, LogConfig::default());
        assert_eq!(self.readable(), SortedSet::from_iter(KEPT..=RESTARTED));

        let (now, store) = (self.node.now, self.node.store());
        store.delete(dropped).unwrap();
        store.restart_at(restarted, Offset(50)).unwrap();
        store.set_log_start(trimmed, Offset(SIZES.len() as i64)).unwrap();
        let retention_age = Some(Duration::from_secs(3600));
        store.configure(expired, LogConfig { deletes: true, retention_age, ..LogConfig::default() }).unwrap();
        store.truncate(now, truncated, Offset(1)).unwrap();
        assert!(store.clean(now, compacted, UNLIMITED));
        finish_pass(&mut self.node).expect("the pass succeeds");
        self.move_and_delete(moved);
        self.node.pass_time(self.options.store.retention_interval + Duration::from_millis(30));
    }

    fn move_and_delete(&mut self, slot: LogSlot) {
        let node = &mut self.node;
        LogMoves::of(node.store()).hold_off_checkpoints(true);
        while !LogMoves::of(node.store()).prepare(slot) {
            node.turn();
        }
        let log = LogMoves::of(node.store()).leave(slot);
        let (slot, arrived) = LogMoves::of(&mut node.cores[1].store).arrive(log);
        while !LogMoves::of(&mut node.cores[1].store).is_complete(arrived) {
            node.turn();
        }
        let forgotten = LogMoves::of(node.store()).forget_left();
        while !LogMoves::of(node.store()).is_complete(forgotten) {
            node.turn();
        }
        LogMoves::of(&mut node.cores[1].store).release_arrived();
        node.cores[1].store.delete(slot).unwrap();
    }

    /// The batches of all logs that still exist.
    fn logs(&mut self) -> Vec<Vec<u8>> {
        let read = |kind: u8| {
            let (core, slot) = self.node.find(partition(kind.into()))?;
            let end = self.node.cores[core].store.partition(slot).end();
            Some(self.node.read_all(core, slot, end, 1 << 20))
        };
        (KEPT..=RESTARTED).filter_map(read).collect()
    }
}

fn two_cores() -> OpenOptions {
    let mut options = options(2);
    options.store.retention_interval = Duration::from_secs(1);
    options.store.tail_cache = 1 << 20;
    options
}

#[test]
fn each_kind_of_deleted_record_is_cleared_in_time_and_the_node_is_idle_afterwards() {
    for (driver, trims, durability) in [
        (Driver::Direct, false, Durability::Flush),
        (Driver::Direct, false, Durability::Cache),
        (Driver::Direct, true, Durability::Flush),
        (Driver::Spdk { is_fabrics: false }, false, Durability::Flush),
    ] {
        let mut options = two_cores();
        options.store.durability = durability;
        let mut bench = Bench::new(driver, trims, options.clone(), 1);
        bench.delete_each_kind();
        let logs = bench.logs();
        bench.node.pass_time(STATED);
        // The simulated drive may undo a trim with a power cut, also after a flush. The next run clears those blocks.
        let copy = if trims { bench.node.disk.seen() } else { bench.node.disk.durable() };
        assert_eq!(Bench::kinds_in(&copy), SortedSet::from([KEPT]), "{driver:?}, {durability:?}");
        let moved_bytes = bench.node.moved_bytes;
        bench.node.pass_time(STATED);
        assert_eq!(bench.node.moved_bytes, moved_bytes);
        let mut bench = bench.cut_power(options);
        bench.node.pass_time(STATED);
        assert_eq!(bench.readable(), SortedSet::from([KEPT]), "{driver:?}, {durability:?}");
        assert!(bench.logs() == logs);
    }
}

#[test]
fn a_start_clears_what_a_run_without_clearing_has_left() {
    let mut options = two_cores();
    options.store.clearing = None;
    let mut bench = Bench::new(Driver::Direct, false, options, 2);
    bench.delete_each_kind();
    bench.node.pass_time(STATED);
    assert_eq!(bench.readable(), SortedSet::from_iter(KEPT..=RESTARTED));
    // These logs take freed blocks, and never write them.
    for number in 0..20 {
        let slot = bench.node.create(number, LogConfig::default());
        bench.write(slot, KEPT, &[100], hours(0));
    }
    let logs = bench.logs();
    let mut bench = bench.cut_power(OpenOptions { cores: 1, ..two_cores() });
    bench.node.pass_time(STATED);
    assert_eq!(bench.readable(), SortedSet::from([KEPT]));
    assert!(bench.cut_power(two_cores()).logs() == logs);
}

#[test]
fn the_older_checkpoint_still_recovers_everything_after_the_clearing() {
    let mut bench = Bench::new(Driver::Direct, false, two_cores(), 3);
    bench.delete_each_kind();
    let (_, kept) = bench.node.find(partition(KEPT.into())).unwrap();
    let until = bench.node.now.monotonic + STATED / 3;
    // Appends lie between the two checkpoints, and after them.
    while bench.node.now.monotonic < until {
        bench.node.turn_and_sleep(until);
        if bench.node.store().checkpoint_phase().is_some() {
            bench.write(kept, KEPT, &[100], hours(-10));
        }
    }
    let logs = bench.logs();
    for slot in 0..2 {
        let disk = SimDisk::from_medium(SimOptions::new(4096), bench.node.disk.durable(), Random::from_seed(1));
        disk.flip_bit(BlockRange::new(bench.node.superblock.map.root(ShardId(0), slot), 1), &mut bench.random);
        let (mut random, mut now) = (Random::from_seed(4), bench.node.now);
        let node = open(&disk, &two_cores(), &mut random, &mut now);
        assert_eq!((&node.report.damages[..], &node.report.suspects[..]), (&[][..], &[][..]));
        assert!(Bench { node, options: two_cores(), driver: Driver::Direct, random }.logs() == logs);
    }
}

/// The image of each cut has any part of the unflushed writes, and torn blocks.
#[test]
fn a_power_cut_during_the_clearing_loses_nothing_and_the_next_run_ends_it() {
    let mut bench = Bench::new(Driver::Direct, false, two_cores(), 5);
    bench.delete_each_kind();
    let logs = bench.logs();
    let is_clearing = |write: &(nvme_plan::Class, BlockRange)| write.0 == nvme_plan::Class::Background;
    let mut cuts = 0;
    let until = bench.node.now.monotonic + STATED;
    while bench.node.now.monotonic < until {
        bench.node.writes.clear();
        bench.node.turn_and_sleep(until);
        if !bench.node.writes.iter().any(is_clearing) {
            continue;
        }
        let (durable, seen) = (bench.node.disk.durable(), bench.node.disk.seen());
        let mut image = durable.clone();
        for block in seen.changed_since(&durable) {
            match bench.random.below(3) {
                0 => image.write(block, &seen.read_range(BlockRange::new(block, 1))),
                1 => image.write(block, &[0x55; BLOCK_SIZE]),
                _ => {}
            }
        }
        let disk = SimDisk::from_medium(SimOptions::new(4096), image, Random::from_seed(cuts));
        let (mut random, mut now) = (Random::from_seed(cuts), bench.node.now);
        let node = open(&disk, &two_cores(), &mut random, &mut now);
        let mut next = Bench { node, options: two_cores(), driver: Driver::Direct, random };
        assert!(next.logs() == logs && next.node.report.suspects.is_empty(), "cut {cuts}");
        if cuts.is_multiple_of(8) {
            next.node.pass_time(STATED);
            assert_eq!(next.readable(), SortedSet::from([KEPT]), "cut {cuts}");
        }
        cuts += 1;
    }
    assert!(cuts > 8, "only {cuts} cuts");
}

#[test]
fn beside_appends_the_clearing_is_slow_and_still_ends() {
    let mut bench = Bench::new(Driver::Direct, false, options(1), 6);
    let kept = bench.create(KEPT, LogConfig::default());
    let dropped = bench.create(WITH_TOPIC, LogConfig::default());
    bench.write(dropped, WITH_TOPIC, &[500_000; 12], hours(-10));
    bench.node.store().delete(dropped).unwrap();
    for _ in 0..90 {
        let before = bench.node.read_bytes;
        for _ in 0..4 {
            bench.write(kept, KEPT, &[100], hours(-10));
            bench.node.pass_time(Duration::from_millis(250));
        }
        // The ring, the core and the slab pool may each take 1 MiB in a second, and a piece more.
        assert!(bench.node.read_bytes - before <= 4 << 20);
    }
    assert_eq!(bench.readable(), SortedSet::from([KEPT]));
}
