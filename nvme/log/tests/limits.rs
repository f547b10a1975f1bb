//! Tests that the store holds what Kafka holds: state of any size, records in most of the namespace, and large batches.

use crate::common::*;
use base::*;
use batch::BatchBuilder;
use mistakes::Mistake;
use nvme_device::sim::{SimDisk, SimOptions};
use pollux_nvme_log::*;
use std::time::Duration;

const MIB: u64 = 1 << 20;
pub const COMPACT_ALL: CompactionConfig =
    CompactionConfig { min_dirty_ratio: 0.0, min_lag: Duration::ZERO, max_lag: None, delete_retention: Duration::ZERO };

pub struct Bench {
    pub node: Node,
    pub random: Random,
}

impl Bench {
    pub fn new(mib: u64) -> Bench {
        Bench::with(mib, &options(1))
    }

    pub fn with(mib: u64, options: &OpenOptions) -> Bench {
        let disk = SimDisk::new(SimOptions::new(mib * MIB / BLOCK_SIZE as u64), Random::from_seed(1));
        let (mut random, mut now) = (Random::from_seed(2), START);
        format(&disk, 2, 0, &mut random, &mut now);
        Bench { node: open(&disk, options, &mut random, &mut now), random }
    }

    pub fn produce(
        &mut self,
        slot: LogSlot,
        producer: i64,
        sequence: i32,
        is_transactional: bool,
    ) -> Result<Appended, AppendError> {
        let bytes = producer_batch(&mut self.random, 1, 10, START.wall, (producer, 0, sequence), is_transactional);
        self.node.append(slot, &bytes, 0)
    }

    pub fn checkpoint(&mut self) {
        self.node.store().checkpoint();
        self.until("a checkpoint", |node| (!node.store().is_checkpointing()).then_some(()));
    }

    pub fn until<R>(&mut self, what: &str, mut result: impl FnMut(&mut Node) -> Option<R>) -> R {
        let found = (0..200_000).find_map(|_| {
            self.node.turn();
            result(&mut self.node)
        });
        found.unwrap_or_else(|| panic!("{what} does not end"))
    }

    /// Returns whether the log was truncated.
    pub fn truncate(&mut self, slot: LogSlot, to: Offset) -> bool {
        let now = self.node.now;
        self.node.store().truncate(now, slot, to).expect("begun") == TruncateOutcome::Done
            || self.until("a truncation", |node| {
                node.cores[0].events.drain(..).find_map(|event| match event {
                    LogEvent::Truncated { result, .. } => Some(result.is_ok()),
                    _ => None,
                })
            })
    }

    /// Raises the high watermark to the end of the log.
    pub fn commit(&mut self, slot: LogSlot) {
        self.node.settle();
        let now = self.node.now;
        let end = self.node.store().partition(slot).end();
        self.node.store().record_high_watermark(now, slot, end);
    }

    /// Runs a pass of the cleaner.
    pub fn clean(&mut self, slot: LogSlot) {
        self.commit(slot);
        let now = self.node.now;
        let pass = PassOptions { map_bytes: 4 << 20, load_factor: 0.9, bytes_per_second: None, inflate_max: 1 << 20 };
        assert!(self.node.store().clean(now, slot, pass));
        let result = self.until("the pass", |node| {
            if let Some(mut job) = node.store().take_cleaner_job() {
                job.run();
                node.store().on_cleaner_job(job);
            }
            node.cores[0].events.drain(..).find_map(|event| match event {
                LogEvent::Cleaned { result, .. } => Some(result),
                _ => None,
            })
        });
        result.expect("cleaned");
    }

    /// Fills the namespace with partition 2, also the space that checkpoints give back.
    pub fn fill(&mut self) {
        let slot = self.node.create(2, LogConfig::default());
        let bytes = batch(&mut self.random, 1, 20_000, START.wall);
        for _ in 0..3 {
            self.checkpoint();
            self.checkpoint();
            while self.node.append(slot, &bytes, 0).is_ok() {}
        }
    }

    /// Truncates partition 1 in a full namespace, which has to write checkpoints and to open afterwards. The truncation
    /// succeeds at the latest when there is space again.
    fn truncate_when_full(mut self, slot: LogSlot, to: Offset) -> (Bench, LogSlot) {
        self.fill();
        self.truncate(slot, to);
        (0..3).for_each(|_| self.checkpoint());
        let (mut bench, slot) = self.crash();
        let filler = bench.node.store().find(partition(2)).expect("recovered");
        bench.node.store().delete(filler).expect("deleted");
        bench.node.turns(3000);
        assert!(bench.truncate(slot, to), "there is space");
        let (mut bench, slot) = bench.crash();
        assert_eq!(bench.node.store().partition(slot).end(), to);
        (bench, slot)
    }

    fn try_crash(mut self, cores: u16) -> Result<Bench, OpenError> {
        self.node.settle();
        let (disk, mut now) = self.node.kill();
        disk.power_loss(&mut self.random);
        let node =
            try_open(&disk, &options(cores), &mut self.random, &mut now, 1_000_000).expect("the opening ends")?;
        Ok(Bench { node, random: self.random })
    }

    /// Cuts the power and opens the namespace again. Returns the slot of partition 1.
    pub fn crash(self) -> (Bench, LogSlot) {
        let mut bench = self.try_crash(1).expect("it opens");
        let slot = bench.node.store().find(partition(1)).expect("recovered");
        (bench, slot)
    }
}

/// Returns the number of producers whose second batch a crash has lost.
fn producers_forgotten(producers: i64) -> usize {
    let mut bench = Bench::new(256);
    let slot = bench.node.create(1, LogConfig::default());
    for sequence in 0..2 {
        (0..producers)
            .for_each(|id| _ = bench.produce(slot, id * 7919 % producers, sequence, false).expect("appended"));
        bench.checkpoint();
    }
    let (mut bench, slot) = bench.crash();
    let table = bench.node.store().partition(slot).producers();
    (0..producers).filter(|id| table.get(ProducerId(*id)).is_none_or(|state| state.batches.len() != 2)).count()
}

#[test]
fn no_producer_is_forgotten() {
    assert_eq!(producers_forgotten(30_000), 0);
}

#[test]
fn a_changed_page_that_is_not_written_is_found() {
    Mistake::ChangedPageNotWritten.make_on_this_thread();
    assert!(producers_forgotten(3_000) > 0);
}

#[test]
fn a_truncation_restores_any_number_of_producers_from_the_history() {
    const PRODUCERS: i64 = 6_000;
    let mut bench = Bench::new(64);
    let slot = bench.node.create(1, LogConfig { segment_bytes: 100_000, ..LogConfig::default() });
    for sequence in 0..3 {
        (0..PRODUCERS).for_each(|id| _ = bench.produce(slot, id, sequence, false).expect("appended"));
    }
    bench.checkpoint();
    let (mut bench, slot) = bench.crash();
    assert!(bench.truncate(slot, Offset(PRODUCERS + 100)));
    let (mut bench, slot) = bench.crash();
    let table = bench.node.store().partition(slot).producers();
    let batches: Vec<usize> = table.iter().map(|state| state.batches.len()).collect();
    assert_eq!(batches, (0..PRODUCERS).map(|id| if id < 100 { 2 } else { 1 }).collect::<Vec<_>>());
}

#[test]
fn each_of_the_two_checkpoints_has_the_producers_of_a_large_truncation() {
    const PRODUCERS: i64 = 1_000;
    let mut bench = Bench::new(64);
    let slot = bench.node.create(1, LogConfig::default());
    for sequence in 0..2 {
        (0..PRODUCERS).for_each(|id| _ = bench.produce(slot, id, sequence, false).expect("appended"));
    }
    assert!(bench.truncate(slot, Offset(PRODUCERS)));
    bench.produce(slot, PRODUCERS, 0, false).expect("appended");
    bench.node.settle();
    for lost in 0..2 {
        let mut medium = bench.node.disk.durable();
        medium.write(bench.node.superblock.map.root(ShardId(0), lost), &[0; BLOCK_SIZE]);
        let disk = SimDisk::from_medium(SimOptions::new(medium.blocks()), medium, Random::from_seed(1));
        let mut node = open(&disk, &options(1), &mut bench.random, &mut bench.node.now);
        let slot = node.store().find(partition(1)).expect("recovered");
        let log = node.store().partition(slot);
        assert!(log.producers().iter().map(|state| state.last_offset.0).eq(0..=PRODUCERS), "without root {lost}");
    }
}

#[test]
fn aborted_transactions_are_read_from_their_pages() {
    const ABORTS: i64 = 40_000;
    let mut bench = Bench::new(64);
    let slot = bench.node.create(1, LogConfig::default());
    // The first transaction ends after all others.
    bench.produce(slot, 1, 0, true).expect("appended");
    for number in 0..=ABORTS {
        if number < ABORTS {
            bench.produce(slot, 2, number as i32, true).expect("appended");
        }
        bench
            .node
            .append(slot, &marker(if number < ABORTS { 2 } else { 1 }, 0, false, START.wall), 0)
            .expect("appended");
    }
    bench.checkpoint();
    let (mut bench, slot) = bench.crash();
    let end = bench.node.store().partition(slot).end();
    assert!(bench.node.store().aborted_known_until(slot, Offset(0)..end).is_err(), "the pages are not in memory");
    let mut firsts =
        |offsets| bench.node.aborted(0, slot, offsets).iter().map(|range| range.first.0).collect::<Vec<_>>();
    assert_eq!(firsts(Offset(0)..end), (0..ABORTS).map(|number| 1 + 2 * number).chain([0]).collect::<Vec<_>>());
    assert_eq!(firsts(Offset(30_001)..Offset(30_005)), [30_001, 30_003, 0]);
}

/// A window that reached to the end of the log would keep all transactions that its reader ever meets.
#[test]
fn a_window_of_aborted_transactions_does_not_grow_with_the_log() {
    let abort = |bench: &mut Bench, slot, numbers: std::ops::Range<i32>| {
        for number in numbers {
            bench.produce(slot, 2, number, true).expect("appended");
            bench.node.append(slot, &marker(2, 0, false, START.wall), 0).expect("appended");
        }
        bench.checkpoint();
    };
    let mut bench = Bench::new(64);
    let slot = bench.node.create(1, LogConfig::default());
    abort(&mut bench, slot, 0..3000);
    let (mut bench, slot) = bench.crash();
    assert!(bench.node.store().aborted_known_until(slot, Offset(0)..Offset(10)).is_err(), "a page has to be read");
    assert_eq!(bench.node.aborted(0, slot, Offset(0)..Offset(10)).len(), 5);
    abort(&mut bench, slot, 3000..30_000);
    assert_eq!(bench.node.aborted(0, slot, Offset(30_000)..Offset(30_010)).len(), 5);
    let passed = Offset(15_000)..Offset(15_010);
    assert!(bench.node.store().aborted_known_until(slot, passed).is_err(), "nobody has asked for this page");
}

#[test]
fn a_checkpoint_writes_only_the_newest_of_many_segments() {
    const SEGMENTS: usize = 100_000;
    let mut bench = Bench::new(256);
    let slot = bench.node.create(1, LogConfig { segment_bytes: 1, ..LogConfig::default() });
    let bytes = batch(&mut bench.random, 1, 10, START.wall);
    (0..SEGMENTS).for_each(|_| _ = bench.node.append(slot, &bytes, 0).expect("appended"));
    bench.checkpoint();
    bench.node.append(slot, &bytes, 0).expect("appended");
    bench.node.background_bytes = 0;
    bench.checkpoint();
    assert!(bench.node.background_bytes < 256 * 1024, "{} bytes", bench.node.background_bytes);
    let (mut bench, slot) = bench.crash();
    assert!(bench.node.store().partition(slot).segments().map(|(it, _)| it.base.0).eq(0..=SEGMENTS as i64));
}

#[test]
fn many_partitions_fill_most_of_the_namespace_and_it_opens_with_more_cores() {
    for size in [1_000, 7_000, 15_000, 50_000] {
        let mut bench = Bench::new(64);
        let slots: Vec<LogSlot> = (0..250).map(|number| bench.node.create(number, LogConfig::default())).collect();
        let bytes = batch(&mut bench.random, 1, size, START.wall);
        let held =
            slots.iter().cycle().take_while(|slot| bench.node.append(**slot, &bytes, 0).is_ok()).count() * bytes.len();
        assert!(held as u64 * 10 >= 64 * MIB * 7, "{held} bytes in batches of {size}");
        let bench = bench.try_crash(16).expect("it opens").try_crash(3).expect("it opens");
        let size_of = |core: &Core| core.store.slots().map(|(slot, _)| core.store.partition(slot).size()).sum::<u64>();
        assert_eq!(bench.node.cores.iter().map(size_of).sum::<u64>(), held as u64);
    }
}

/// New producers take more space in a checkpoint than in their log.
#[test]
fn a_namespace_that_producers_have_filled_opens() {
    let mut bench = Bench::new(16);
    let slots: Vec<LogSlot> = (0..60).map(|number| bench.node.create(number, LogConfig::default())).collect();
    let large = batch(&mut bench.random, 1, 100_000, START.wall);
    (0..100).for_each(|_| _ = bench.node.append(slots[0], &large, 0));
    for (number, slot) in (0..).zip(slots.iter().cycle()) {
        if bench.produce(*slot, number, 0, false).is_err() {
            break;
        }
    }
    assert_eq!(bench.try_crash(2).map(drop), Ok(()));
}

/// The next checkpoint needs room for the last bytes of each partition. Large batches take all blocks that they can get.
fn open_after_many_partitions_have_begun_a_stretch() -> Result<(), OpenError> {
    let mut bench = Bench::new(256);
    let slots: Vec<LogSlot> = (0..2500).map(|number| bench.node.create(number, LogConfig::default())).collect();
    let [small, large] = [3000, 1_000_000].map(|size| batch(&mut bench.random, 1, size, START.wall));
    (0..150).for_each(|_| _ = bench.node.append(slots[0], &large, 0).expect("appended"));
    bench.checkpoint();
    slots.iter().for_each(|slot| _ = bench.node.append(*slot, &small, 0).expect("appended"));
    // A crash frees the blocks of an unfinished checkpoint, which could hide a missing reserve.
    bench.checkpoint();
    while bench.node.append(slots[0], &large, 0).is_ok() {}
    bench.try_crash(2).map(drop)
}

#[test]
fn a_namespace_that_ran_always_opens() {
    assert_eq!(open_after_many_partitions_have_begun_a_stretch(), Ok(()));
}

#[test]
fn a_missing_reserve_for_checkpoints_is_found() {
    Mistake::NoReserveForCheckpoints.make_on_this_thread();
    assert_eq!(open_after_many_partitions_have_begun_a_stretch(), Err(OpenError::NoRoom));
}

#[test]
fn a_truncation_that_changes_all_pages_of_producers_leaves_room_for_checkpoints() {
    const PRODUCERS: i64 = 20_000;
    let mut bench = Bench::new(32);
    let slot = bench.node.create(1, LogConfig::default());
    (0..PRODUCERS).for_each(|id| _ = bench.produce(slot, id, 0, false).expect("appended"));
    bench.checkpoint();
    (0..PRODUCERS).step_by(500).for_each(|id| _ = bench.produce(slot, id, 1, false).expect("appended"));
    let (mut bench, slot) = bench.truncate_when_full(slot, Offset(PRODUCERS));
    let table = bench.node.store().partition(slot).producers();
    assert!(table.iter().map(|state| state.last_offset.0).eq(0..PRODUCERS));
}

#[test]
fn a_truncation_into_many_cleaned_segments_leaves_room_for_checkpoints() {
    const SEGMENTS: i64 = 40_000;
    let mut bench = Bench::new(24);
    let slot =
        bench.node.create(1, LogConfig { segment_bytes: 1, compaction: Some(COMPACT_ALL), ..LogConfig::default() });
    for key in 0..SEGMENTS {
        let mut builder = BatchBuilder::new();
        builder.append(START.wall, Some(&key.to_le_bytes()), Some(b"v"), &[]);
        bench.node.append(slot, &builder.build(), 0).expect("appended");
    }
    bench.clean(slot);
    let (mut bench, slot) = bench.truncate_when_full(slot, Offset(SEGMENTS - 10));
    assert!(bench.node.store().partition(slot).segments().map(|(it, _)| it.base.0).eq(0..SEGMENTS - 10));
}

#[test]
fn a_large_batch_fits_into_scattered_free_blocks() {
    let mut bench = Bench::new(64);
    let slots: Vec<LogSlot> = (0..200).map(|number| bench.node.create(100 + number, LogConfig::default())).collect();
    let slot = bench.node.create(1, LogConfig::default());
    let small = batch(&mut bench.random, 1, 20_000, START.wall);
    slots.iter().cycle().take_while(|slot| bench.node.append(**slot, &small, 0).is_ok()).for_each(drop);
    bench.node.settle();
    slots.iter().step_by(2).for_each(|slot| bench.node.store().delete(*slot).expect("deleted"));
    bench.node.turns(3000);
    let large = batch(&mut bench.random, 1, 20 << 20, START.wall);
    bench.node.append(slot, &large, 0).expect("appended");
    let (mut bench, slot) = bench.crash();
    assert!(bench.node.store().partition(slot).extents().any(|extent| extent.state().blocks.ranges().len() > 100));
    assert!(bench.node.read_all(0, slot, Offset(1), 1) == stamped(&large, Offset(0), 0));
}

/// The newest bytes of each partition cannot be read from the device yet. Here they are more than the arena holds.
#[test]
fn the_last_stretches_of_many_partitions_do_not_use_up_the_arena() {
    append_to_each(5000, 5, 3000);
    append_to_each(1000, 2, 50_000);
}

fn append_to_each(partitions: u128, batches: i64, value_len: usize) {
    let mut options = options(1);
    (options.store.tail_cache, options.store.copy_out_window) = (4 << 20, 8 << 20);
    let mut bench = Bench::with(512, &options);
    let slots: Vec<LogSlot> = (0..partitions).map(|number| bench.node.create(number, LogConfig::default())).collect();
    let bytes = batch(&mut bench.random, 1, value_len, START.wall);
    for slot in slots.iter().cycle().take(batches as usize * slots.len()) {
        bench.node.append(*slot, &bytes, 0).expect("appended");
    }
    bench.node.settle();
    let all: Vec<u8> = (0..batches).flat_map(|offset| stamped(&bytes, Offset(offset), 0)).collect();
    assert!(slots.iter().all(|slot| bench.node.read_all(0, *slot, Offset(batches), 1 << 20) == all));
}
