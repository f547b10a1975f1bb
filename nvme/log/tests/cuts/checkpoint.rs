//! One partition has pages of producers, segments, aborted transactions and history, and goes on while checkpoints write
//! them. Others have small blobs. Each seed cuts the power three times, and compares everything with a model.

use super::{Counts, some_device};
use crate::common::*;
use crate::model::{Op, State};
use base::*;
use nvme_device::sim::SimDisk;
use pollux_nvme_log::*;
use std::rc::Rc;

const CUTS: u64 = 3;
/// Partition 0 has the long lists.
const LOGS: u64 = 8;
/// A directory of so many further partitions has parts, and takes more than a turn.
const IDLE_LOGS: u128 = 1100;
const PRODUCERS: u64 = 5000;
const TRANSACTIONAL_PRODUCERS: u64 = 4;
const APPENDS_A_TURN: u64 = 32;
/// The power is cut after so many turns if the store does not come to the chosen phase.
const TURNS_MAX: u64 = 300;

/// `None` stands for the turn in which a checkpoint has ended and frees what the older one took.
const PHASES: [Option<CheckpointPhase>; 11] = [
    Some(CheckpointPhase::ListPages),
    Some(CheckpointPhase::ProducerPages),
    Some(CheckpointPhase::Blobs),
    Some(CheckpointPhase::Extents),
    Some(CheckpointPhase::View),
    Some(CheckpointPhase::Directory),
    Some(CheckpointPhase::Body),
    Some(CheckpointPhase::BodyFlush),
    Some(CheckpointPhase::RootWrite),
    Some(CheckpointPhase::RootFlush),
    None,
];

fn name_of(phase: Option<CheckpointPhase>) -> String {
    phase.map_or("cuts after a checkpoint".to_owned(), |phase| format!("cuts in {phase:?}"))
}

pub fn kinds() -> Vec<String> {
    let others = ["truncations that a cut has undone", "truncations that a cut has kept", "reads of aborted pages"];
    PHASES.into_iter().map(name_of).chain(others.map(str::to_owned)).collect()
}

#[derive(Default)]
struct Log {
    /// With all that was appended. Each batch has one record.
    model: State,
    /// The store has acknowledged the records below this offset.
    durable: i64,
}

struct Simulation<'a> {
    node: Node,
    random: Random,
    options: OpenOptions,
    counts: &'a mut Counts,
    logs: Vec<Log>,
    idle_logs: u128,
    sequence: i32,
    /// A truncation of partition 0 that may not be durable yet.
    truncation: Option<i64>,
    /// The event of a later record will tell that it is.
    is_truncation_followed: bool,
    /// The views that the store was given. Those up to `saved_view` are durable.
    views: Vec<Vec<u8>>,
    saved_view: Option<i64>,
}

/// Each batch of partition 0 begins a segment.
fn config_of(number: u128) -> LogConfig {
    LogConfig { segment_bytes: if number == 0 { 1 } else { 1 << 20 }, ..LogConfig::default() }
}

impl Simulation<'_> {
    fn new(seed: u64, has_idle_logs: bool, counts: &mut Counts) -> Simulation<'_> {
        let mut random = Random::from_seed(seed);
        let disk = SimDisk::new(some_device(192 << 20, &mut random), Random::from_seed(random.next_u64()));
        let mut now = START;
        format(&disk, 2, 0, &mut random, &mut now);
        let mut options = options(1 + random.below(2) as u16);
        options.store.durable_writes = random.chance(1, 2);
        options.store.tail_cache = [64 << 10, 8 << 20][random.below(2) as usize];
        if seed.is_multiple_of(2) {
            options.store.clearing = Some(EAGER_CLEARING);
        }
        let mut node = open(&disk, &options, &mut random, &mut now);
        let idle_logs = if has_idle_logs || random.chance(1, 8) { IDLE_LOGS } else { 0 };
        for number in 0..u128::from(LOGS) + idle_logs {
            while node.store().create(now, partition(number), 0, config_of(number)) == Err(ChangeError::Pressure) {
                node.turn();
            }
        }
        let logs = (0..LOGS).map(|_| Log::default()).collect();
        let views = Vec::new();
        Simulation {
            node,
            random,
            options,
            counts,
            logs,
            idle_logs,
            sequence: 0,
            truncation: None,
            is_truncation_followed: false,
            views,
            saved_view: None,
        }
    }

    fn find(&self, number: u128) -> (usize, LogSlot) {
        self.node.find(partition(number)).expect("it was created")
    }

    fn append(&mut self, number: usize, bytes: &[u8]) -> bool {
        let (core, slot) = self.find(number as u128);
        let mode = AppendMode::Leader { epoch: LeaderEpoch(0) };
        match self.node.cores[core].store.append_batch(self.node.now, slot, &checked(bytes), mode) {
            Ok(appended) => self.logs[number].model.apply(&Op::Append(Rc::new(stamped(bytes, appended.first, 0)))),
            Err(AppendError::Pressure) => return false,
            Err(error) => panic!("an append has failed: {error}"),
        }
        true
    }

    fn producer_batch(&mut self, producer: u64) -> Vec<u8> {
        self.sequence += 1;
        let stamp = (producer as i64, 0, self.sequence);
        producer_batch(&mut self.random, 1, 10, START.wall, stamp, producer < TRANSACTIONAL_PRODUCERS)
    }

    /// Gives partition 0 a page of each list, or nearly.
    fn prepare(&mut self) {
        for number in 0..PRODUCERS + 2 * (1800 + self.random.below(600)) {
            let bytes = match number {
                ..PRODUCERS => self.producer_batch(number),
                _ if number % 2 == 0 => self.producer_batch(0),
                _ => marker(0, 0, false, START.wall),
            };
            while !self.append(0, &bytes) {
                self.node.turn();
            }
        }
        self.node.settle();
        self.take_events();
    }

    fn append_some(&mut self) {
        for _ in 0..APPENDS_A_TURN * u64::from(self.truncation.is_none()) {
            let transactional = self.random.below(TRANSACTIONAL_PRODUCERS);
            let bytes = match self.random.below(4) {
                0 => marker(transactional as i64, 0, self.random.chance(1, 8), START.wall),
                1 => self.producer_batch(transactional),
                _ => {
                    let producer = self.random.below(PRODUCERS + 500);
                    self.producer_batch(producer)
                }
            };
            self.append(0, &bytes);
        }
        let size = [100, 3000, 20_000][self.random.below(3) as usize];
        let bytes = batch(&mut self.random, 1, size, START.wall);
        let number = 1 + self.random.below(LOGS - 1) as usize;
        self.append(number, &bytes);
    }

    fn save_view(&mut self, len_max: u64) {
        let mut bytes = vec![0; 1 + (len_max / 2 + self.random.below(len_max / 2)) as usize];
        self.random.fill(&mut bytes);
        self.node.cores[0].store.save_view(bytes.clone(), self.views.len() as i64).expect("core 0 takes it");
        self.views.push(bytes);
    }

    /// Most of these truncations change too many producers for a journal record.
    fn truncate(&mut self) {
        let (core, slot) = self.find(0);
        let to = self.logs[0].model.end - 1 - self.random.below(2000) as i64;
        if self.node.cores[core].store.truncate(self.node.now, slot, Offset(to)).is_ok() {
            self.truncation = Some(to);
            self.is_truncation_followed = false;
        }
    }

    fn take_events(&mut self) {
        let Simulation { node, logs, saved_view, truncation, .. } = self;
        for Core { store, events, .. } in &mut node.cores {
            for event in events.drain(..) {
                match event {
                    LogEvent::Durable { slot, up_to } => {
                        let number = (0..LOGS).position(|it| partition(it.into()) == store.partition(slot).id());
                        logs[number.expect("it has records")].durable = up_to.0;
                    }
                    LogEvent::ViewSaved { metadata_offset } => *saved_view = Some(metadata_offset),
                    LogEvent::Truncated { result, .. } => _ = result.expect("truncated"),
                    LogEvent::LogStartMoved { .. } => {
                        if let Some(to) = truncation.take() {
                            logs[0].model.apply(&Op::Truncate(to));
                            logs[0].durable = logs[0].durable.min(to);
                        }
                    }
                    _ => {}
                }
            }
        }
        let (core, slot) = self.find(0);
        let store = &mut self.node.cores[core].store;
        if self.truncation.is_some() && !self.is_truncation_followed && store.is_at_rest() {
            self.is_truncation_followed = store.set_log_start(slot, Offset::ZERO).is_ok();
        }
    }

    /// Works until the core of partition 0 is in this phase, with the requests of that turn on their way or complete.
    fn run_until(&mut self, wanted: Option<CheckpointPhase>) {
        let (core, _) = self.find(0);
        let is_about_view = wanted == Some(CheckpointPhase::View);
        let truncates_at = self.random.chance(1, 2).then(|| self.random.below(20));
        let from = truncates_at.unwrap_or(0) + self.random.below(40);
        for turn in 0.. {
            self.append_some();
            if truncates_at == Some(turn) {
                self.truncate();
            }
            if !self.node.cores[core].store.is_checkpointing() && self.truncation.is_none() && self.random.chance(1, 4)
            {
                self.node.cores.iter_mut().for_each(|core| core.store.checkpoint());
                self.save_view(if is_about_view { 1 << 20 } else { 10_000 });
            }
            let before = self.node.cores[core].store.checkpoint_phase();
            self.node.submit_requests();
            self.take_events();
            let phase = self.node.cores[core].store.checkpoint_phase();
            let is_in_phase = phase.is_some() || before.is_some();
            if is_in_phase && (turn >= TURNS_MAX || (turn >= from && phase == wanted && self.random.chance(2, 3))) {
                if self.random.chance(1, 2) {
                    self.node.complete_requests();
                    self.take_events();
                }
                return self.counts.add(name_of(phase));
            }
            self.node.complete_requests();
        }
    }

    fn cut_power(&mut self) -> Result<(), String> {
        self.node.cores.clear();
        let (disk, mut now) = (self.node.disk.clone(), self.node.now);
        disk.power_loss(&mut self.random);
        self.options.cores = 1 + self.random.below(3) as u16;
        // The opening writes a checkpoint too.
        if self.random.chance(1, 3) {
            let turns = self.random.below(100) as usize;
            if try_open(&disk, &self.options, &mut self.random, &mut now, turns).is_none() {
                self.counts.add("cuts in an opening");
            }
            disk.power_loss(&mut self.random);
        }
        self.node = open(&disk, &self.options, &mut self.random, &mut now);
        let report = &self.node.report;
        if !report.damages.is_empty() || !report.suspects.is_empty() || !report.older_checkpoints.is_empty() {
            return Err(format!("damage without a fault: {report:?}"));
        }
        if report.partitions as u128 != u128::from(LOGS) + self.idle_logs {
            return Err(format!("{} partitions are left", report.partitions));
        }
        let found = self.node.view.as_ref().map(|view| view.metadata_offset);
        let is_whole = self.node.view.as_ref().is_none_or(|it| it.bytes == self.views[it.metadata_offset as usize]);
        if found < self.saved_view || !is_whole {
            return Err(format!("the view is {found:?}, and {:?} was saved", self.saved_view));
        }
        (0..LOGS as usize).try_for_each(|number| self.compare(number).map_err(|loss| format!("log {number}: {loss}")))
    }

    fn compare(&mut self, number: usize) -> Result<(), String> {
        let (core, slot) = self.find(number as u128);
        self.node.cores[core].store.configure(slot, config_of(number as u128)).expect("it exists");
        let end = self.node.cores[core].store.partition(slot).end();
        let Log { model, durable } = &mut self.logs[number];
        let truncation = self.truncation.take();
        if truncation.is_some() {
            let result = if truncation == Some(end.0) { "kept" } else { "undone" };
            self.counts.add(format!("truncations that a cut has {result}"));
        }
        if truncation != Some(end.0) && !(*durable..=model.end).contains(&end.0) {
            return Err(format!("it ends at {end}, and not between {durable} and {}", model.end));
        }
        model.apply(&Op::Truncate(end.0));
        *durable = end.0;
        let (producers, aborted) = model.producers();
        let log = self.node.cores[core].store.partition(slot);
        if !log.producers().iter().eq(producers.values()) {
            let first = log.producers().iter().zip(producers.values()).find(|(found, wanted)| found != wanted);
            return Err(format!("the producers differ at {end}, after a truncation to {truncation:?}: {first:?}"));
        }
        if log.producers().first_open() != producers.values().filter_map(|state| state.transaction).min() {
            return Err("the open transactions of the producers differ".to_owned());
        }
        // A truncation at the base of a segment removes that segment.
        if number == 0 && !log.segments().map(|(segment, _)| segment.base.0).eq(0..end.0) {
            return Err("the segments differ".to_owned());
        }
        if self.node.cores[core].store.aborted_known_until(slot, Offset::ZERO..end).is_err() {
            self.counts.add("reads of aborted pages");
        }
        if self.node.aborted(core, slot, Offset::ZERO..end) != aborted {
            return Err("the aborted transactions differ".to_owned());
        }
        if self.node.read_all(core, slot, end, 1 << 20) != model.bytes() {
            return Err("the records differ".to_owned());
        }
        Ok(())
    }
}

pub fn run(seed: u64, counts: &mut Counts) -> Result<(), String> {
    let phase_of = |cut: u64| PHASES[(seed + 4 * cut) as usize % PHASES.len()];
    let has_idle_logs = matches!(phase_of(0), Some(CheckpointPhase::Blobs | CheckpointPhase::Directory));
    let mut simulation = Simulation::new(seed, has_idle_logs, counts);
    simulation.prepare();
    (0..CUTS).try_for_each(|cut| {
        simulation.run_until(phase_of(cut));
        simulation.cut_power()
    })
}
