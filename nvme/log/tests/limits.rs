//! Tests that the store holds what Kafka holds: state of any size, records in most of the namespace, and large batches.

use crate::common::*;
use base::*;
use mistakes::Mistake;
use nvme_device::sim::{SimDisk, SimOptions};
use pollux_nvme_log::*;

const MIB: u64 = 1 << 20;

struct Bench {
    node: Node,
    random: Random,
}

impl Bench {
    fn new(mib: u64) -> Bench {
        let disk = SimDisk::new(SimOptions::new(mib * MIB / BLOCK_SIZE as u64), Random::from_seed(1));
        let (mut random, mut now) = (Random::from_seed(2), START);
        format(&disk, 2, 0, &mut random, &mut now);
        Bench { node: open(&disk, &options(1), &mut random, &mut now), random }
    }

    fn create(&mut self, number: u128, config: LogConfig) -> LogSlot {
        loop {
            let now = self.node.now;
            match self.node.store().create(now, partition(number), 0, config.clone()) {
                Err(ChangeError::Pressure) => self.node.turn(),
                other => return other.expect("created"),
            }
        }
    }

    fn produce(
        &mut self,
        slot: LogSlot,
        producer: i64,
        sequence: i32,
        is_transactional: bool,
    ) -> Result<Appended, AppendError> {
        let bytes = producer_batch(&mut self.random, 1, 10, START.wall, (producer, 0, sequence), is_transactional);
        self.node.append(slot, &bytes, 0)
    }

    fn checkpoint(&mut self) {
        self.node.store().checkpoint();
        while self.node.store().is_checkpointing() {
            self.node.turn();
        }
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
    fn crash(self) -> (Bench, LogSlot) {
        let mut bench = self.try_crash(1).expect("it opens");
        let slot = bench.node.store().find(partition(1)).expect("recovered");
        (bench, slot)
    }

    fn aborted(&mut self, slot: LogSlot, mut offsets: std::ops::Range<Offset>) -> Vec<AbortedRange> {
        let mut found: Vec<AbortedRange> = Vec::new();
        while !offsets.is_empty() {
            match self.node.store().aborted_known_until(slot, offsets.clone()) {
                Ok(end) => {
                    let is_first = found.is_empty();
                    let ranges = self.node.store().aborted(slot, offsets.start..end);
                    found.extend(ranges.into_iter().filter(|range| is_first || range.first >= offsets.start));
                    offsets.start = end;
                }
                Err(plan) => {
                    let ticket = self.node.store().read(plan);
                    self.node.wait_read(0, ticket).expect("the pages can be read");
                }
            }
        }
        found.sort_by_key(|range| range.first);
        found
    }
}

/// Returns the number of producers whose second batch a crash has lost.
fn producers_forgotten(producers: i64) -> usize {
    let mut bench = Bench::new(256);
    let slot = bench.create(1, LogConfig::default());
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
    let slot = bench.create(1, LogConfig { segment_bytes: 100_000, ..LogConfig::default() });
    for sequence in 0..3 {
        (0..PRODUCERS).for_each(|id| _ = bench.produce(slot, id, sequence, false).expect("appended"));
    }
    bench.checkpoint();
    let (mut bench, slot) = bench.crash();
    let (now, to) = (bench.node.now, Offset(PRODUCERS + 100));
    bench.node.store().truncate(now, slot, to).expect("begun");
    while bench.node.store().partition(slot).end() != to {
        bench.node.turn();
    }
    let table = bench.node.store().partition(slot).producers();
    let batches: Vec<usize> = table.iter().map(|state| state.batches.len()).collect();
    assert_eq!(batches, (0..PRODUCERS).map(|id| if id < 100 { 2 } else { 1 }).collect::<Vec<_>>());
}

#[test]
fn aborted_transactions_are_read_from_their_pages() {
    const ABORTS: i64 = 40_000;
    let mut bench = Bench::new(64);
    let slot = bench.create(1, LogConfig::default());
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
    let mut firsts = |offsets| bench.aborted(slot, offsets).iter().map(|range| range.first.0).collect::<Vec<_>>();
    assert_eq!(
        firsts(Offset(0)..end),
        [0].into_iter().chain((0..ABORTS).map(|number| 1 + 2 * number)).collect::<Vec<_>>()
    );
    assert_eq!(firsts(Offset(30_001)..Offset(30_005)), [0, 30_001, 30_003]);
}

#[test]
fn a_checkpoint_writes_only_the_newest_of_many_segments() {
    const SEGMENTS: usize = 100_000;
    let mut bench = Bench::new(256);
    let slot = bench.create(1, LogConfig { segment_bytes: 1, ..LogConfig::default() });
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
        let slots: Vec<LogSlot> = (0..250).map(|number| bench.create(number, LogConfig::default())).collect();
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
fn open_after_producers_have_filled_the_namespace() -> Result<(), OpenError> {
    let mut bench = Bench::new(16);
    let slots: Vec<LogSlot> = (0..60).map(|number| bench.create(number, LogConfig::default())).collect();
    let large = batch(&mut bench.random, 1, 100_000, START.wall);
    (0..100).for_each(|_| _ = bench.node.append(slots[0], &large, 0));
    for (number, slot) in (0..).zip(slots.iter().cycle()) {
        if bench.produce(*slot, number, 0, false).is_err() {
            break;
        }
    }
    bench.try_crash(2).map(drop)
}

#[test]
fn a_namespace_that_ran_always_opens() {
    assert_eq!(open_after_producers_have_filled_the_namespace(), Ok(()));
}

#[test]
fn a_missing_reserve_for_checkpoints_is_found() {
    Mistake::NoReserveForCheckpoints.make_on_this_thread();
    assert_eq!(open_after_producers_have_filled_the_namespace(), Err(OpenError::NoRoom));
}

#[test]
fn a_large_batch_fits_into_scattered_free_blocks() {
    let mut bench = Bench::new(64);
    let slots: Vec<LogSlot> = (0..200).map(|number| bench.create(100 + number, LogConfig::default())).collect();
    let slot = bench.create(1, LogConfig::default());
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
