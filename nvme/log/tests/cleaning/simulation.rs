//! One seed of the cleaner's simulation. Random operations run beside the passes. Three times, the node crashes in a
//! chosen phase of a pass, and often again inside the recovery. At the end, all space must come back. `seeds.rs` runs
//! the seeds.

use super::harness::*;
use super::modelled_node::{BALLAST, ModelledNode};
use super::readers::{Fetch, LEASE_TIME, compare_lookups, consume};
use super::workload::Workload;
use crate::common::*;
use base::SortedMap;
use base::*;
use batch::{BatchBuilder, Codec};
use nvme_device::sim::{FaultPlan, Latency, PerMillion, SimDisk, SimOptions, Tear};
use pollux_nvme_log::*;
use std::time::Duration;

const CRASHES: usize = 3;
const LOGS: usize = 2;
/// Most passes that a crash waits for its phase.
const ATTEMPTS: usize = 3;
/// Most turns of a recovery before it crashes.
const RECOVERY_TURNS_MAX: u64 = 60;
/// The space that the two checkpoints of a shard take in this simulation, at most.
const CHECKPOINTS_MAX: u64 = 512 << 10;

/// Each phase, and the names under which its power cuts are counted.
pub const PHASES: [(PassPhase, &str); 5] = [
    (PassPhase::Mapping, "power cuts while mapping"),
    (PassPhase::Marking, "power cuts while marking"),
    (PassPhase::Rewriting, "power cuts while rewriting"),
    (PassPhase::Flushing, "power cuts while flushing"),
    (PassPhase::Swapping, "power cuts while swapping"),
];

struct Simulation {
    random: Random,
    disk: SimDisk,
    options: OpenOptions,
    faults: FaultPlan,
    /// A crash cuts the power. Otherwise it only ends the process.
    cuts_power: bool,
    /// Operations that interrupt a pass are rare, so that long passes reach their end.
    is_calm: bool,
    /// The logs have more segments than one step replaces, and a crash waits for a later step.
    has_many_segments: bool,
    /// Gaps in the offsets are multiples of this. With wide gaps, a tiny map has no room for a mark for each offset.
    gap_unit: i64,
    node: ModelledNode,
    workloads: SortedMap<PartitionId, Workload>,
    fetches: Vec<Fetch>,
}

pub fn run(seed: u64) -> Tally {
    let mut simulation = Simulation::new(seed);
    if seed % 32 == 7 {
        simulation.fill_namespace();
    }
    for _ in 0..CRASHES {
        for _ in 0..simulation.random.below(3) {
            simulation.pass(None);
        }
        simulation.crash_in_pass();
    }
    simulation.pass(None);
    simulation.pass(None);
    simulation.expect_all_space_back();
    std::mem::take(simulation.node.tally())
}

impl Simulation {
    fn new(seed: u64) -> Simulation {
        let mut random = Random::from_seed(seed);
        let disk_options = SimOptions {
            volatile_write_cache: random.chance(7, 8),
            latency: pick(&mut random, &[Latency::SSD, Latency::SSD, Latency::NONE]),
            tear: pick(&mut random, &[Tear::Sectors, Tear::Blocks]),
            transfer_max: pick(&mut random, &[32, 256]),
            trims: random.chance(3, 4),
            ..SimOptions::new(24 * MIB / BLOCK_SIZE as u64)
        };
        let (disk, mut now) = (SimDisk::new(disk_options, Random::from_seed(random.next_u64())), START);
        format(&disk, 2, 0, &mut random, &mut now);
        let mut options = options(1 + random.below(2) as u16);
        options.store = StoreOptions {
            durability: pick(&mut random, &[Durability::Flush, Durability::Flush, Durability::Cache]),
            durable_writes: random.chance(1, 2),
            tail_cache: pick(&mut random, &[0, 16 << 10, 1 << 20]),
            read_cache: pick(&mut random, &[256 << 10, 1 << 20]),
            index_cache: pick(&mut random, &[4 << 10, 1 << 20]),
            retention_interval: Duration::from_millis(30),
            high_watermark_interval: Duration::from_millis(20),
            lease_time: LEASE_TIME,
            clearing: Some(if seed % 4 == 1 { EAGER_CLEARING } else { ClearingOptions::default() }),
            ..options.store
        };
        let faults = FaultPlan { read_error: PerMillion(if seed % 8 == 3 { 100_000 } else { 0 }), ..FaultPlan::none() };
        let cuts_power = !seed.is_multiple_of(10);
        let are_promises_durable = !cuts_power || options.store.durability == Durability::Flush;
        let node = open(&disk, &options, &mut random, &mut now);
        let node = ModelledNode::new(node, are_promises_durable, Random::from_seed(random.next_u64()));
        disk.set_faults(faults.clone());
        let (is_calm, gap_unit) = (seed.is_multiple_of(2), if seed % 4 == 2 { 1000 } else { 1 });
        Simulation {
            random,
            disk,
            options,
            faults,
            cuts_power,
            is_calm,
            has_many_segments: seed % 16 == 4,
            gap_unit,
            node,
            workloads: SortedMap::new(),
            fetches: Vec::new(),
        }
    }

    /// Leaves only a little space for the logs and their passes.
    fn fill_namespace(&mut self) {
        self.create_logs();
        let (now, mut builder) = (self.node.now(), BatchBuilder::new());
        let slot = self.node.store(0).create(now, BALLAST, 0, LogConfig::default()).expect("the namespace is new");
        let batch = builder.append(now.wall, None, Some(&[0; 60_000]), &[]).build();
        let mode = AppendMode::Leader { epoch: LeaderEpoch(0) };
        self.node.turn_until("filling the namespace", |node| {
            let now = node.now();
            node.store(0).append_batch(now, slot, &checked(&batch), mode) == Err(AppendError::Full)
        });
        self.node
            .turn_until("the last append", |node| node.log(BALLAST).is_some_and(|log| log.durable_end() == log.end()));
    }

    fn create_logs(&mut self) {
        for _ in self.node.partitions().len()..LOGS {
            let random = &mut self.random;
            let delete_retention = Duration::from_millis(pick(random, &[0, 20, 200, 86_400_000]));
            let config = LogConfig {
                segment_bytes: if self.has_many_segments { 1 } else { pick(random, &[500, 3000, 20_000]) },
                deletes: random.chance(1, 4),
                retention_bytes: pick(random, &[None, Some(10_000)]),
                retention_age: pick(random, &[None, Some(Duration::from_millis(300))]),
                compaction: Some(CompactionConfig { delete_retention, ..EAGER }),
                ..LogConfig::default()
            };
            let codecs: &[Codec] = pick(random, &[&[Codec::None], &[Codec::None, Codec::Lz4, Codec::Snappy]]);
            let (id, large_one_in) = (partition(self.workloads.len() as u128), pick(random, &[8, 30, 200]));
            self.workloads.insert(id, Workload::new(random, codecs, large_one_in));
            self.node.create(id, config);
        }
    }

    /// Appends to a log, and cleans it beside other operations. Returns true, in the middle of the pass, if it has
    /// reached the phase `aim`.
    fn pass(&mut self, aim: Option<PassPhase>) -> bool {
        self.create_logs();
        let partitions = self.node.partitions();
        if partitions.is_empty() {
            return false;
        }
        let id = pick(&mut self.random, &partitions);
        self.make_dirty(id);
        let options = PassOptions {
            // The keys of the second are divided by prefix. The first may be too small even for that.
            map_bytes: pick(
                &mut self.random,
                &[128, 300, 1 << 20][..if aim == Some(PassPhase::Marking) { 2 } else { 3 }],
            ),
            bytes_per_second: pick(&mut self.random, &[None, None, None, Some(20 * MIB)]),
            ..UNLIMITED
        };
        self.wait_for_horizon(id);
        self.node.clean(id, options);
        let mut lingers = pick(&mut self.random, &[0, 0, 1, 2, 6]);
        for _ in 0..TURNS_MAX {
            let waits = self.has_many_segments && !matches!(aim, Some(PassPhase::Mapping | PassPhase::Marking));
            let aim = aim.filter(|_| !waits || self.node.is_in_later_step());
            match self.node.pass() {
                None => {
                    self.after_pass(id);
                    return false;
                }
                Some((_, phase)) if aim.is_some() && phase == aim && lingers == 0 => return true,
                Some((_, phase)) => lingers -= u32::from(aim.is_some() && phase == aim),
            }
            self.step(id);
        }
        violation(format!("the pass {:?} does not end", self.node.pass()))
    }

    fn make_dirty(&mut self, id: PartitionId) {
        let least = if self.has_many_segments { 70 } else { 4 };
        for _ in 0..least + self.random.below(16) {
            self.append(id);
            if self.random.chance(1, 4) {
                self.step(id);
            }
        }
        let producers = self.node.log(id).into_iter().flat_map(|log| log.producers().iter());
        let open: Vec<_> = producers.filter(|state| state.transaction.is_some()).map(|state| state.id).collect();
        for producer in open.into_iter().take(pick(&mut self.random, &[0, 2, 2, 2])) {
            let workload = self.workloads.get_mut(&id).expect("each log has one");
            self.node.append(id, &workload.marker(&mut self.random, producer, self.node.now().wall), 0);
        }
        self.node.turn_until("an append", |node| node.log(id).is_none_or(|log| log.durable_end() == log.end()));
        self.raise_high_watermark(id);
        self.begin_fetch(id);
    }

    /// Sometimes lets time pass until 1 ms before, at, or 1 ms after a delete horizon that is near.
    fn wait_for_horizon(&mut self, id: PartitionId) {
        let (Some((model, _)), now) = (self.node.model(id), self.node.now()) else { return };
        let mut waits = model.visible().iter().filter_map(|batch| Some(batch.delete_horizon()?.0 - now.wall.0));
        if let Some(wait) = waits.find(|wait| (1..=200).contains(wait)).filter(|_| self.random.chance(1, 2)) {
            self.node.node().now = advance(now, Duration::from_millis(wait as u64 - 1 + self.random.below(3)));
        }
    }

    fn after_pass(&mut self, id: PartitionId) {
        // The extents that the pass has freed may be trimmed or used again before a reader comes back.
        for _ in 0..pick(&mut self.random, &[0, 0, 20]) {
            self.step(id);
        }
        for fetch in std::mem::take(&mut self.fetches) {
            fetch.finish(&mut self.node);
        }
        consume(&mut self.node, id, 1 + self.random.below(100_000) as usize);
        compare_lookups(&mut self.node, id, &mut self.random);
    }

    /// Makes a random operation, mostly on the log `focus`.
    fn step(&mut self, focus: PartitionId) {
        let others = self.node.partitions();
        let id = if others.is_empty() || self.random.chance(3, 4) { focus } else { pick(&mut self.random, &others) };
        let (Some((core, _)), Some(log)) = (self.node.find(id), self.node.log(id)) else {
            return self.node.half_turn();
        };
        let (start, durable_end, end) = (log.log_start(), log.durable_end(), log.end());
        let some_offset = Offset(start.0 + self.random.below((end.0 - start.0) as u64 + 1) as i64);
        match self.random.below(1000) {
            0..100 => self.append(id),
            100..130 => self.raise_high_watermark(id),
            130..160 => self.begin_fetch(id),
            160..180 => self.node.store(core).checkpoint(),
            180..210 => {
                let node = self.node.node();
                node.now = advance(node.now, Duration::from_millis(self.random.below(40)));
            }
            210..215 => compare_lookups(&mut self.node, id, &mut self.random),
            215..220 => self.node.store(core).limit_cleaning(pick(&mut self.random, &[None, Some(5 * MIB)])),
            220..230 if self.is_calm && self.random.chance(7, 8) => self.node.half_turn(),
            220..223 if start < some_offset && some_offset <= durable_end => self.node.set_log_start(id, some_offset),
            223..228 if some_offset < end => self.node.truncate(id, some_offset),
            228 => self.node.delete(id),
            229 => self.node.pause_compaction(id),
            _ => self.node.half_turn(),
        }
    }

    fn append(&mut self, id: PartitionId) {
        let batch =
            self.workloads.get_mut(&id).expect("each log has one").batch(&mut self.random, self.node.now().wall);
        let gap = if self.random.chance(1, 20) { 1 + self.random.below(5) as i64 } else { 0 };
        if !self.node.append(id, &batch, gap * self.gap_unit) {
            self.node.turn();
        }
    }

    fn raise_high_watermark(&mut self, id: PartitionId) {
        let (Some((core, slot)), now) = (self.node.find(id), self.node.now()) else { return };
        let durable_end = self.node.store(core).partition(slot).durable_end();
        self.node.store(core).record_high_watermark(now, slot, durable_end);
    }

    fn begin_fetch(&mut self, id: PartitionId) {
        let Some(log) = self.node.log(id) else { return };
        let from = Offset(log.log_start().0 + self.random.below((log.end().0 - log.log_start().0) as u64 + 1) as i64);
        let max = pick(&mut self.random, &[1, 3000, 1 << 20]);
        let Some(mut fetch) = Fetch::locate(&mut self.node, id, from, max) else { return };
        if self.random.chance(1, 2) {
            fetch.let_go(&mut self.node);
        }
        self.fetches.push(fetch);
    }

    fn crash_in_pass(&mut self) {
        // The swap counts twice, because most can go wrong there.
        let (aim, kind) = PHASES[(self.random.below(PHASES.len() as u64 + 1) as usize).min(PHASES.len() - 1)];
        let is_hit = (0..ATTEMPTS).any(|_| self.pass(Some(aim)));
        if self.random.chance(1, 12) {
            self.node.stop();
        } else if self.cuts_power {
            self.node.tally().count(if is_hit { kind } else { "power cuts between passes" });
            let is_later = self.node.is_in_later_step();
            self.node.tally().count_if(is_later, "power cuts in a later step");
            let is_cached = self.options.store.durability == Durability::Cache;
            self.node.tally().count_if(is_cached, "power cuts with the durability cache");
        } else {
            self.node.tally().count_if(is_hit, "kills during a pass");
        }
        let now = self.node.now();
        self.fetches.clear();
        self.node.kill();
        self.disk.set_faults(FaultPlan::none());
        let node = self.reopen(now);
        self.node.recover(node);
        self.expect_no_leak();
        for id in self.node.partitions() {
            compare_lookups(&mut self.node, id, &mut self.random);
        }
        self.disk.set_faults(self.faults.clone());
    }

    fn reopen(&mut self, mut now: Now) -> Node {
        loop {
            if self.cuts_power {
                self.disk.power_loss(&mut self.random);
            }
            self.options.cores = 1 + self.random.below(2) as u16;
            let turns =
                if self.random.chance(1, 4) { self.random.below(RECOVERY_TURNS_MAX) as usize } else { TURNS_MAX };
            match try_open(&self.disk, &self.options, &mut self.random, &mut now, turns) {
                Some(Ok(node)) => return node,
                Some(Err(error)) => violation(format!("the namespace does not open: {error}")),
                None if turns == TURNS_MAX => violation("the opening does not end".to_owned()),
                None => self.node.tally().count("crashes inside a recovery"),
            }
        }
    }

    /// After a recovery, only the logs and the checkpoints take space, and a log has no extent that it does not need.
    fn expect_no_leak(&mut self) {
        for Core { store, .. } in &self.node.node().cores {
            let logs = || store.slots().map(|(slot, _)| store.partition(slot));
            let extents = logs().flat_map(Partition::extents).map(|extent| extent.state().blocks.bytes());
            let (used, in_logs) = (store.used_bytes(), extents.sum::<u64>());
            if used - in_logs > (LOGS as u64 + 1) * CHECKPOINTS_MAX {
                violation(format!("{} bytes are in use, but the logs have {in_logs}", used));
            }
            for log in logs() {
                // The first extent of each part may begin with batches that have left the log.
                let mut lens: Vec<u64> = log.extents().map(|extent| extent.state().len).collect();
                lens.sort_unstable();
                if lens.iter().rev().skip(2).sum::<u64>() > log.size() {
                    violation(format!("{} has {} bytes in extents of {lens:?}", log.id(), log.size()));
                }
            }
        }
    }

    /// Deletes all logs. Then no byte may stay in use, whatever became of the passes since the last recovery.
    fn expect_all_space_back(&mut self) {
        self.node.turn_until("the release of all space", |node| {
            node.partitions().into_iter().for_each(|id| node.delete(id));
            if let Some((core, slot)) = node.find(BALLAST) {
                // Without room in the journal, the next turn tries again.
                let _ = node.store(core).delete(slot);
            }
            let Node { cores, disk, now, .. } = node.node();
            if disk.next_event().is_none() {
                *now = advance(*now, LEASE_TIME / 4);
            }
            // Two checkpoints free the state of the deleted logs.
            cores.iter_mut().filter(|core| core.store.used_bytes() > 0).for_each(|core| core.store.checkpoint());
            cores.iter().all(|core| core.store.used_bytes() == 0)
        });
    }
}
