//! Runs random operations on the simulated device, crashes the node at any step, and compares every recovered state
//! with a model. Each seed makes at least 2,000 operations on 20 partitions, and crashes five times, once inside a
//! recovery. `seeds.rs` runs the seeds.

mod tiered;

use crate::common;
use crate::model;

use base::*;
use base::{SortedMap, SortedSet};
use common::*;
use model::{History, Op};
use nvme_device::sim::{FaultPlan, InjectedFault, Latency, PerMillion, SimDisk, SimOptions, Tear};
use pollux_nvme_log::*;
use std::rc::Rc;
use std::time::Duration;

const MIB: u64 = 1 << 20;
const PARTITIONS: u128 = 20;
pub const OPERATIONS_MIN: u64 = 2000;
const CRASHES: u64 = 5;
/// The number of a crash, counted from 0. The recovery after that crash always crashes, too.
const CRASH_IN_RECOVERY: u64 = 2;
/// Most turns of a recovery before it crashes.
const RECOVERY_TURNS_MAX: u64 = 120;

/// Number of events by kind.
pub type Counts = SortedMap<&'static str, u64>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Crash {
    Kill,
    PowerLoss,
}

struct Simulation {
    seed: u64,
    driver: Driver,
    random: Random,
    node: Option<Node>,
    options: OpenOptions,
    histories: SortedMap<PartitionId, History>,
    producers: SortedMap<(PartitionId, i64), i32>,
    view: Option<SavedView>,
    views: Vec<SavedView>,
    crash: Crash,
    epoch: i32,
    /// Partitions whose truncation is not complete.
    truncating: SortedSet<PartitionId>,
    counts: Counts,
    /// Partitions with at least one operation.
    touched: SortedSet<PartitionId>,
}

impl Simulation {
    fn new(seed: u64, driver: Driver) -> Simulation {
        let mut random = Random::from_seed(seed);
        let most = 48 + random.below(64);
        let grows = seed % 3 == 1 && driver == Driver::Direct;
        let mib = if grows { most / 2 + 16 } else { most };
        let mut disk_options = SimOptions::new(mib * MIB / BLOCK_SIZE as u64);
        disk_options.volatile_write_cache = random.chance(3, 4);
        disk_options.latency = if random.chance(1, 2) { Latency::SSD } else { Latency::NONE };
        disk_options.tear = if random.chance(1, 2) { Tear::Sectors } else { Tear::Blocks };
        disk_options.transfer_max = [32, 256, 1024][random.below(3) as usize];
        (disk_options.trims, disk_options.registered_memory) = (!seed.is_multiple_of(5), !grows);
        let crash = if random.chance(3, 4) { Crash::PowerLoss } else { Crash::Kill };
        let disk = SimDisk::new(disk_options, Random::from_seed(random.next_u64()));
        let mut now = START;
        format(&disk, 4, if grows { most * MIB } else { 0 }, &mut random, &mut now);
        disk.set_faults(FaultPlan {
            growth_refused: PerMillion(if grows { 700_000 } else { 0 }),
            trim_error: PerMillion(200_000),
            late_trim: PerMillion(100_000),
            trim_late_by: [Duration::from_millis(40), Duration::from_secs(100)][(seed / 2 % 2) as usize],
            ..FaultPlan::none()
        });
        let mut options = options(1 + random.below(3) as u16);
        options.store.durable_writes = random.chance(1, 2);
        options.store.copy_out_window = [256 << 10, 4 << 20][random.below(2) as usize];
        options.store.tail_cache = [64 << 10, 8 << 20][random.below(2) as usize];
        options.store.read_cache = [256 << 10, 8 << 20][random.below(2) as usize];
        options.store.index_cache = [4 << 10, 1 << 20][random.below(2) as usize];
        options.store.zero_ahead = seed % 2 == 1;
        options.store.high_watermark_interval = Duration::from_millis(20);
        options.store.retention_interval = Duration::from_millis(1);
        options.store.lease_time = Duration::from_millis(50);
        if seed % 4 < 2 {
            options.store.clearing = Some(EAGER_CLEARING);
        }
        if crash == Crash::Kill && random.chance(1, 2) {
            options.store.durability = Durability::Cache;
        }
        let node = try_open_through(driver, &disk, &options, &mut random, &mut now, 1_000_000);
        let (histories, producers) = (SortedMap::new(), SortedMap::new());
        let (view, views, truncating) = (None, Vec::new(), SortedSet::new());
        let node = Some(node.expect("the opening ends").expect("the namespace opens"));
        let (epoch, counts, touched) = (0, Counts::new(), SortedSet::new());
        Simulation {
            seed,
            driver,
            random,
            node,
            options,
            histories,
            producers,
            view,
            views,
            crash,
            epoch,
            truncating,
            counts,
            touched,
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Counts an operation on a partition.
    fn did(&mut self, id: PartitionId, what: &'static str) {
        self.touched.insert(id);
        self.count(what);
        self.count("operations");
    }

    fn node(&mut self) -> &mut Node {
        self.node.as_mut().expect("it runs")
    }

    fn find(&mut self, id: PartitionId) -> Option<(usize, LogSlot)> {
        self.node().find(id)
    }

    fn some_partition(&mut self) -> Option<(PartitionId, usize, LogSlot)> {
        let id = partition(self.random.below(PARTITIONS as u64).into());
        self.find(id).map(|(core, slot)| (id, core, slot))
    }

    fn turn(&mut self) {
        self.node().turn();
        self.take_events();
    }

    fn take_events(&mut self) {
        let Simulation { node, histories, view, views, seed, truncating, .. } = self;
        let node = node.as_mut().expect("it runs");
        for core in &mut node.cores {
            let mut kept = Vec::new();
            for event in core.events.drain(..) {
                match event {
                    LogEvent::Durable { slot, up_to } => {
                        let id = core.store.partition(slot).id();
                        histories.get_mut(&id).expect("known").on_durable(up_to.0);
                    }
                    LogEvent::LogStartMoved { slot, to } if core.store.is_open(slot) => {
                        let id = core.store.partition(slot).id();
                        histories.get_mut(&id).expect("known").on_log_start(to.0);
                    }
                    LogEvent::Truncated { slot, result } => {
                        let to = result.unwrap_or_else(|error| panic!("seed {seed}: truncation: {error}"));
                        let id = core.store.partition(slot).id();
                        // A restart with a large state ends with this event too.
                        if truncating.remove(&id) {
                            histories.get_mut(&id).expect("known").push(Op::Truncate(to.0));
                        }
                    }
                    LogEvent::Deleted { partition } => {
                        let history = histories.get(&partition);
                        if history.is_some_and(|h| h.now().deleted) {
                            histories.remove(&partition);
                        }
                    }
                    LogEvent::ViewSaved { metadata_offset } => {
                        let saved = views.iter().rposition(|view| view.metadata_offset == metadata_offset);
                        if let Some(index) = saved {
                            *view = Some(views[index].clone());
                            views.drain(..=index);
                        }
                    }
                    LogEvent::NamespaceStopped { reason } => panic!("seed {seed}: stopped: {reason}"),
                    event @ LogEvent::ReadDone { .. } => kept.push(event),
                    _ => {}
                }
            }
            core.events = kept;
        }
    }

    fn create(&mut self) {
        let id = partition(self.random.below(PARTITIONS as u64).into());
        let known = self.histories.contains_key(&id);
        if known || self.find(id).is_some() {
            return;
        }
        let cores = self.node().cores.len() as u64;
        let core = self.random.below(cores) as usize;
        let config =
            LogConfig { segment_bytes: [64 << 10, 1 << 20][self.random.below(2) as usize], ..LogConfig::default() };
        let node = self.node();
        let now = node.now;
        if node.cores[core].store.create(now, id, 0, config).is_ok() {
            self.histories.insert(id, History::default());
            self.producers.retain(|(partition, _), _| *partition != id);
            self.did(id, "creations");
        }
    }

    fn some_batch(&mut self, id: PartitionId) -> Vec<u8> {
        let at = self.node().now.wall;
        let value = match self.random.below(40) {
            0 => 60_000 + self.random.below(200_000) as usize,
            1..=4 => 10_000 + self.random.below(15_000) as usize,
            5..=12 => 1000 + self.random.below(4000) as usize,
            _ => self.random.below(400) as usize,
        };
        let records = if value > 10_000 { 1 } else { 1 + self.random.below(4) as usize };
        let at = WallMillis(at.0 - self.random.below(5000) as i64);
        if self.random.chance(1, 2) {
            return batch(&mut self.random, records, value, at);
        }
        let producer = 1 + self.random.below(6) as i64;
        let transactional = producer >= 4;
        if transactional && self.random.chance(1, 4) {
            let committed = self.random.chance(1, 2);
            self.count("transaction markers");
            return marker(producer, 0, committed, at);
        }
        let sequence = self.producers.entry((id, producer)).or_insert(0);
        let first = *sequence;
        *sequence += records as i32;
        let epoch = (first / 200) as i16 * i16::from(!transactional);
        producer_batch(&mut self.random, records, value, at, (producer, epoch, first), transactional)
    }

    fn append(&mut self) {
        let Some((id, core, slot)) = self.some_partition() else { return };
        let bytes = self.some_batch(id);
        let epoch = self.epoch;
        let follows = self.random.chance(1, 10);
        let node = self.node.as_mut().expect("it runs");
        let now = node.now;
        let store = &mut node.cores[core].store;
        if slot.index().is_multiple_of(2) {
            store.mark_replicated(slot, false);
        }
        let base = Offset(store.partition(slot).end().0 + if follows { self.random.below(3) as i64 } else { 0 });
        let stamped = stamped(&bytes, base, epoch);
        let (bytes, mode) = match follows {
            true => (&stamped, AppendMode::Follower),
            false => (&bytes, AppendMode::Leader { epoch: LeaderEpoch(epoch) }),
        };
        match store.append_batch(now, slot, &checked(bytes), mode) {
            Ok(appended) => {
                assert_eq!(appended.first, base);
                self.histories.get_mut(&id).expect("known").push(Op::Append(Rc::new(stamped)));
                self.did(id, if follows { "appends of a follower" } else { "appends" });
            }
            Err(AppendError::Pressure | AppendError::Full) => {
                self.count("appends refused for want of room or time");
                self.turn();
            }
            Err(error) => panic!("seed {}: append: {error}", self.seed),
        }
    }

    fn change(&mut self) {
        let Some((id, core, slot)) = self.some_partition() else { return };
        let what = self.random.below(10);
        let pick = self.random.next_u64();
        let node = self.node.as_mut().expect("it runs");
        let now = node.now;
        let store = &mut node.cores[core].store;
        let history = self.histories.get_mut(&id).expect("known");
        let (start, durable, end) =
            (store.partition(slot).log_start(), store.partition(slot).durable_end(), store.partition(slot).end());
        let has_empty_epoch = store.partition(slot).epochs().latest().is_some_and(|latest| latest.offset == end);
        let done = match what {
            0..=2 if has_empty_epoch => store.truncate(now, slot, end).is_ok().then(|| {
                history.push(Op::Truncate(end.0));
                "empty epochs removed"
            }),
            0..=2 if end > store.partition(slot).local_start() => {
                let span = (end.0 - store.partition(slot).local_start().0) as u64;
                let back = if pick.is_multiple_of(4) { pick % span + 1 } else { (pick % 8 + 1).min(span) };
                let to = Offset(end.0 - back as i64);
                match store.truncate(now, slot, to) {
                    Ok(TruncateOutcome::Done) => {
                        history.push(Op::Truncate(to.0));
                        Some("truncations")
                    }
                    Ok(TruncateOutcome::Reading) => {
                        self.truncating.insert(id);
                        Some("truncations that read")
                    }
                    Err(_) => {
                        self.turn();
                        None
                    }
                }
            }
            3 | 4 if durable > start => {
                let to = Offset(start.0 + (pick % (durable.0 - start.0) as u64) as i64 + 1);
                store.set_log_start(slot, to).is_ok().then(|| {
                    history.push(Op::LogStart(to.0));
                    "log starts"
                })
            }
            5 | 6 => {
                self.epoch += 1;
                store.start_epoch(slot, LeaderEpoch(self.epoch), end).is_ok().then(|| {
                    history.push(Op::Epoch(self.epoch, end.0));
                    "epochs"
                })
            }
            7 if pick.is_multiple_of(4) => store.delete(slot).is_ok().then(|| {
                self.truncating.remove(&id);
                history.push(Op::Delete);
                "deletions"
            }),
            8 if pick.is_multiple_of(4) => {
                let at = (end.0 - 25 + (pick >> 8) as i64 % 50).max(0);
                store.restart_at(slot, Offset(at)).is_ok().then(|| {
                    history.push(Op::Restart(at));
                    "restarts at an offset"
                })
            }
            _ => {
                store.record_high_watermark(now, slot, durable);
                Some("high watermarks")
            }
        };
        if let Some(what) = done {
            self.did(id, what);
        }
        self.take_events();
    }

    fn check_reads(&mut self) {
        let Some((id, core, slot)) = self.some_partition() else { return };
        if self.truncating.contains(&id) {
            return;
        }
        let state = self.histories[&id].now();
        let upper = self.node().cores[core].store.partition(slot).durable_end();
        let start = Offset(state.local_start);
        if upper <= start {
            return;
        }
        let from = Offset(start.0 + self.random.below((upper.0 - start.0) as u64) as i64);
        let max = 1 + self.random.below(200_000) as usize;
        let read = self.node().fetch(core, slot, from, upper, max);
        // The events of these turns come before the next operation, even if the read failed (seed 1796300707).
        self.take_events();
        let Some(bytes) = read else { return };
        let all = state.bytes();
        let view = batch::BatchView::parse(&bytes).expect("a batch").0.header();
        let found = all.windows(bytes.len()).any(|window| window == bytes);
        assert!(
            found,
            "seed {}: {from} to {upper} of a read of {id} returned bytes that were never written",
            self.seed
        );
        let gap = state.batch_starts().iter().all(|base| *base > from.0 || *base <= view.base_offset.0);
        assert!(view.last_offset() >= from && gap, "seed {}: {from} gives {view:?}", self.seed);
        self.did(id, "reads compared");
    }

    fn save_view(&mut self) {
        let offset = self.views.last().or(self.view.as_ref()).map_or(0, |view| view.metadata_offset) + 1;
        let view = SavedView { metadata_offset: offset, bytes: vec![offset as u8; self.random.below(20_000) as usize] };
        for core in &mut self.node().cores {
            if core.store.save_view(view.bytes.clone(), offset).is_ok() {
                self.views.push(view);
                self.count("views saved");
                self.count("operations");
                return;
            }
        }
    }

    fn step(&mut self) {
        match self.random.below(100) {
            0..=2 => self.create(),
            3..=54 => self.append(),
            55..=60 => self.change(),
            61..=63 => self.check_reads(),
            64 => {
                let cores = self.node().cores.len() as u64;
                let core = self.random.below(cores) as usize;
                self.node().cores[core].store.checkpoint();
                self.count("checkpoints");
                self.count("operations");
            }
            65 => self.save_view(),
            66 => {
                let wait = Duration::from_millis(self.random.below(30));
                let node = self.node();
                node.now = advance(node.now, wait);
            }
            67..=69 => self.use_tiering(),
            _ => self.turn(),
        }
    }

    /// Kills the process, sometimes with a power cut, and sometimes again inside the recovery. Then compares the
    /// recovered state.
    fn crash(&mut self, in_recovery: bool) {
        let node = self.node.take().expect("it runs");
        let (disk, mut now) = node.kill();
        self.count("crashes");
        self.lose_power(&disk);
        let mut turns = self.random.below(RECOVERY_TURNS_MAX);
        let mut certain = in_recovery;
        while certain || self.random.chance(1, 2) {
            self.options.cores = 1 + self.random.below(4) as u16;
            match try_open_through(self.driver, &disk, &self.options, &mut self.random, &mut now, 1 + turns as usize) {
                Some(Err(error)) => panic!("seed {}: {error}", self.seed),
                // The recovery was complete before the crash.
                Some(Ok(_)) => turns /= 2,
                None => {
                    self.count("crashes inside a recovery");
                    certain = false;
                    turns = self.random.below(RECOVERY_TURNS_MAX);
                }
            }
            self.lose_power(&disk);
        }
        let before = self.options.cores;
        self.options.cores = 1 + self.random.below(4) as u16;
        if self.options.cores != before {
            self.count("openings under another number of cores");
        }
        let node = match try_open_through(self.driver, &disk, &self.options, &mut self.random, &mut now, 1_000_000) {
            Some(Ok(node)) => node,
            Some(Err(error)) => panic!("seed {}: {error}", self.seed),
            None => panic!("seed {}: the opening does not end", self.seed),
        };
        let report = &node.report;
        let honest = report.damages.is_empty() && report.suspects.is_empty() && report.older_checkpoints.is_empty();
        assert!(honest, "seed {}: damage without a fault: {report:?}", self.seed);
        let view = node.view.clone();
        self.node = Some(node);
        let saved = view == self.view || self.views.iter().any(|newer| Some(newer) == view.as_ref());
        assert!(saved, "seed {}: the view is {:?}", self.seed, view.map(|view| view.metadata_offset));
        self.view = view;
        self.views.clear();
        self.truncating.clear();
        self.compare();
    }

    fn lose_power(&mut self, disk: &SimDisk) {
        if self.crash == Crash::PowerLoss && self.random.chance(3, 4) {
            disk.power_loss(&mut self.random);
            self.count("power losses");
        }
    }

    fn compare(&mut self) {
        let ids: Vec<PartitionId> = self.histories.keys().copied().collect();
        for id in ids {
            let history = self.histories[&id].clone();
            let possible = history.possible();
            let Some((core, slot)) = self.find(id) else {
                let may_lack = !history.certain || possible.iter().any(|(_, state)| state.deleted);
                assert!(may_lack, "seed {}: {id} is missing", self.seed);
                self.histories.remove(&id);
                continue;
            };
            let store = &self.node.as_ref().expect("it runs").cores[core].store;
            let mut why = Vec::new();
            let like: Vec<_> = possible
                .iter()
                .filter(|(_, state)| !state.deleted)
                .filter(|(_, state)| {
                    why.push(state.differs(store, slot));
                    why.last().is_some_and(Option::is_none)
                })
                .collect();
            let Some((_, state)) = like.first() else {
                let told = history.told.join("\n ");
                panic!("seed {}: {id} is none of {} possible states: {why:?}\n {told}", self.seed, possible.len());
            };
            let end = Offset(state.end);
            let max = 1 + self.random.below(300_000) as usize;
            let bytes = self.node().read_all(core, slot, end, max);
            // A truncated batch and its successor may differ in their bytes only.
            let found = like.iter().find(|(_, state)| state.bytes() == bytes);
            let Some((count, _)) = found else {
                let list = |bytes: &[u8]| -> Vec<(i64, i64, usize)> {
                    let header =
                        |view: batch::BatchView<'_>| (view.base_offset().0, view.header().last_offset().0, view.size());
                    batch::Batches::new(bytes).map_while(Result::ok).map(header).collect()
                };
                let (found, wanted) = (list(&bytes), list(&state.bytes()));
                let seed = self.seed;
                let described = format!("{:?}", self.node().cores[core].store.partition(slot).bytes());
                panic!("seed {seed}: {id} has {found:?}, not {wanted:?}: {described}\n {}", history.told.join("\n "));
            };
            self.count("partitions compared");
            let history = self.histories.get_mut(&id).expect("known");
            let lost = *count < history.pending.len();
            history.acknowledge(*count);
            history.pending.clear();
            history.told.push("crash".to_owned());
            if lost {
                self.count("partitions whose last operations were lost");
            }
        }
        for core in 0..self.node().cores.len() {
            let found: Vec<_> = self.node().cores[core].store.slots().collect();
            for (_, id) in found {
                assert!(self.histories.contains_key(&id), "seed {}: {id} was never created", self.seed);
            }
        }
        self.take_events();
    }
}

pub fn run(seed: u64, driver: Driver, operations: u64) -> Counts {
    let mut simulation = Simulation::new(seed, driver);
    let blocks = simulation.node().disk.seen().blocks();
    for round in 0..CRASHES {
        let share = operations / CRASHES;
        let until = share * round + share / 2 + simulation.random.below(share);
        let until = if round + 1 == CRASHES { operations } else { until };
        let last = round + 1 == CRASHES;
        let goes_on = |simulation: &Simulation| {
            let operations = simulation.counts.get("operations").copied().unwrap_or_default();
            operations < until || last && simulation.touched.len() < PARTITIONS as usize
        };
        while goes_on(&simulation) {
            simulation.step();
        }
        if round % 2 == 1 {
            for _ in 0..simulation.random.below(40) {
                simulation.turn();
            }
        }
        simulation.crash(round == CRASH_IN_RECOVERY);
    }
    let grown = simulation.node().disk.seen().blocks() - blocks;
    simulation.counts.insert("blocks grown", grown);
    for fault in simulation.node().disk.injected() {
        match fault {
            InjectedFault::TrimError => simulation.count("trims that failed"),
            InjectedFault::LateTrim => simulation.count("trims that were late"),
            _ => {}
        }
    }
    let counts = simulation.counts;
    let count = |what| counts.get(what).copied().unwrap_or_default();
    let whole = count("operations") >= OPERATIONS_MIN.min(operations)
        && count("crashes") == CRASHES
        && count("crashes inside a recovery") > 0;
    assert!(whole, "seed {seed}: {counts:?}");
    assert_eq!(simulation.touched.len(), PARTITIONS as usize, "seed {seed}");
    counts
}
