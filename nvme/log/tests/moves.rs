//! A log moves to another core and back, and the power fails after each turn
//! (dataplane/DRIVES.md#the-log-during-a-move).

use crate::common::*;
use base::*;
use nvme_device::sim::{SimDisk, SimOptions};
use pollux_nvme_log::*;

struct Run {
    node: Node,
    random: Random,
    turns_left: usize,
    /// The log as it was appended, and how much of it is acknowledged.
    log: Vec<u8>,
    acknowledged: usize,
    batches: i32,
}

impl Run {
    /// Returns `None` when the power fails.
    fn until(&mut self, mut is_reached: impl FnMut(&mut Node) -> bool) -> Option<()> {
        while !is_reached(&mut self.node) {
            self.node.submit_requests();
            self.turns_left = self.turns_left.checked_sub(1)?;
            self.node.complete_requests();
        }
        Some(())
    }

    fn append(&mut self, core: usize, slot: LogSlot, bytes: usize) -> Option<()> {
        let batch = producer_batch(&mut self.random, 1, bytes, START.wall, (7, 0, self.batches), false);
        let mode = AppendMode::Leader { epoch: LeaderEpoch(0) };
        self.until(|node| node.cores[core].store.append_batch(node.now, slot, &checked(&batch), mode).is_ok())?;
        self.log.extend(stamped(&batch, Offset(self.batches.into()), 0));
        self.batches += 1;
        let end = Offset(self.batches.into());
        self.until(|node| node.cores[core].store.partition(slot).durable_end() == end)?;
        self.acknowledged = self.log.len();
        Some(())
    }

    /// The first two steps of a move. Both shards have the log afterwards.
    fn hand_over(&mut self, from: usize, slot: LogSlot, to: usize) -> Option<LogSlot> {
        LogMoves::of(&mut self.node.cores[from].store).hold_off_checkpoints(true);
        self.until(|node| LogMoves::of(&mut node.cores[from].store).prepare(slot))?;
        let log = LogMoves::of(&mut self.node.cores[from].store).leave(slot);
        let (slot, arrived) = LogMoves::of(&mut self.node.cores[to].store).arrive(log);
        self.until(|node| LogMoves::of(&mut node.cores[to].store).is_complete(arrived))?;
        Some(slot)
    }

    fn move_log(&mut self, from: usize, slot: LogSlot, to: usize) -> Option<LogSlot> {
        let slot = self.hand_over(from, slot, to)?;
        let forgotten = LogMoves::of(&mut self.node.cores[from].store).forget_left();
        self.append(to, slot, 500)?;
        self.append(to, slot, 40_000)?;
        self.until(|node| LogMoves::of(&mut node.cores[from].store).is_complete(forgotten))?;
        LogMoves::of(&mut self.node.cores[to].store).release_arrived();
        Some(slot)
    }

    /// Appends two small batches. Returns the block of the first one's commit.
    fn append_twice(&mut self, core: usize, slot: LogSlot) -> Block {
        let before = self.node.disk.seen();
        self.append(core, slot, 500).unwrap();
        let after = self.node.disk.seen();
        let mut ring = (self.node.superblock.map.ring(LaneId(core as u16)).0..).map(|at| BlockRange::new(Block(at), 1));
        let commit = ring.find(|block| before.read_range(*block) != after.read_range(*block)).unwrap();
        self.append(core, slot, 500).unwrap();
        commit.start
    }

    fn there_and_back(&mut self, slot: LogSlot) -> Option<()> {
        [9000, 30_000, 100].into_iter().try_for_each(|bytes| self.append(0, slot, bytes))?;
        let slot = self.move_log(0, slot, 1)?;
        self.move_log(1, slot, 0).map(drop)
    }
}

#[test]
fn a_power_cut_during_a_move_loses_nothing() {
    for turns in 0.. {
        let (mut random, mut now) = (Random::from_seed(turns as u64), START);
        let disk = SimDisk::new(SimOptions::new(16 << 10), Random::from_seed(1));
        format(&disk, 2, 0, &mut random, &mut now);
        let mut node = open(&disk, &options(2), &mut random, &mut now);
        let slot = node.create(0, LogConfig::default());
        node.turns(50);
        let mut run = Run { node, random, turns_left: turns, log: Vec::new(), acknowledged: 0, batches: 0 };
        let has_ended = run.there_and_back(slot).is_some();
        let Run { node, mut random, log, acknowledged, .. } = run;
        let (disk, mut now) = node.kill();
        disk.power_loss(&mut random);
        let mut node =
            open(&disk, &OpenOptions { boot: Uuid(2), ..options(1 + turns as u16 % 3) }, &mut random, &mut now);
        assert_eq!((node.report.partitions, &node.report.suspects[..]), (1, &[][..]), "after {turns} turns");
        let (core, slot) = node.find(partition(0)).unwrap();
        let end = node.cores[core].store.partition(slot).end();
        let read = node.read_all(core, slot, end, 1 << 20);
        assert!(read.len() >= acknowledged && log.starts_with(&read), "after {turns} turns");
        if has_ended {
            return assert!(turns > 40 && acknowledged == log.len());
        }
    }
}

#[test]
fn the_new_copy_of_a_moving_log_counts_although_its_journal_is_damaged() {
    for (from, to, are_both_damaged) in [(0, 1, false), (0, 1, true), (1, 0, false), (1, 0, true)] {
        let (mut random, mut now) = (Random::from_seed(1), START);
        let disk = SimDisk::new(SimOptions::new(16 << 10), Random::from_seed(1));
        format(&disk, 2, 0, &mut random, &mut now);
        let mut node = open(&disk, &options(2), &mut random, &mut now);
        node.turns(50);
        let slot = node.cores[from].store.create(node.now, partition(0), 0, LogConfig::default()).unwrap();
        node.turns(50);
        let mut run = Run { node, random, turns_left: usize::MAX, log: Vec::new(), acknowledged: 0, batches: 0 };
        let old_commit = run.append_twice(from, slot);
        let slot = run.hand_over(from, slot, to).unwrap();
        let new_commit = run.append_twice(to, slot);
        let (disk, mut now) = run.node.kill();
        let mut medium = disk.seen();
        let damaged = [new_commit].into_iter().chain(are_both_damaged.then_some(old_commit));
        damaged.for_each(|block| medium.write(block, &[7; BLOCK_SIZE]));
        let disk = SimDisk::from_medium(SimOptions::new(16 << 10), medium, Random::from_seed(2));
        let node = open(&disk, &options(2), &mut run.random, &mut now);
        assert_eq!(node.report.damages.len(), 1 + usize::from(are_both_damaged));
        assert_eq!(node.report.suspects, [(partition(0), Offset(2))], "from core {from}");
        assert_eq!(node.find(partition(0)).unwrap().0, to);
    }
}

#[test]
fn a_response_under_way_reads_records_that_the_new_core_has_deleted() {
    let (mut random, mut now) = (Random::from_seed(1), START);
    let disk = SimDisk::new(SimOptions::new(16 << 10), Random::from_seed(1));
    format(&disk, 2, 0, &mut random, &mut now);
    let mut options = options(2);
    options.store.tail_cache = 64 << 10;
    let mut node = open(&disk, &options, &mut random, &mut now);
    let slot = node.create(0, LogConfig::default());
    let mut run = Run { node, random, turns_left: usize::MAX, log: Vec::new(), acknowledged: 0, batches: 0 };
    (0..30).try_for_each(|_| run.append(0, slot, 20_000)).unwrap();
    let leased = stretch(&mut run.node, slot, 0);
    let slot = run.move_log(0, slot, 1).unwrap();
    let (now, store) = (run.node.now, &mut run.node.cores[1].store);
    store.truncate(now, slot, Offset::ZERO).unwrap();
    run.node.turns(500);
    let store = &mut run.node.cores[1].store;
    assert_eq!(store.partition(slot).end(), Offset::ZERO);
    let ticket = store.read_leased(store.stretch_in(slot, leased).unwrap());
    assert!(run.log.starts_with(&run.node.wait_read(1, ticket).unwrap()));
}
