//! Runs a whole node on a real file and records every write and flush, while clients produce, consume and delete.
//! Then builds states that a power cut could have left, opens each with the same code, and reads it with a consumer.
//! Everything that a client had seen before the cut must be there.

use crate::cluster::Cluster;
use crate::cluster::{DIRECTORY, NODE};
use crate::node::{Disk, format};
use crate::scenario::START;
use crate::single_node::clients::admin::Admin;
use crate::single_node::clients::consumer::{Consumer, ConsumerOptions};
use crate::single_node::clients::producer::{Producer, ProducerOptions};
use crate::single_node::control_plane::SimulatedControlPlane;
use crate::single_node::fault_kinds::FaultCounts;
use crate::single_node::model::{Model, ModelEvent};
use crate::single_node::scenario::Scenario;
use crate::single_node::simulator::{Clients, IDLE_STEP, Simulator};
use crate::single_node::stats::Stats;
use base::{Monotonic, Random};
use batch::Codec;
use nvme_device::recording::EventKind;
use nvme_device::{
    CrashImages, Device, DeviceOpenOptions, DeviceQueue, Engine, FileOptions, ImageOptions, Latency, Medium,
    QueueOptions, RecordedRun, Recorder, Recording, SimDisk, Tear,
};
use std::path::Path;
use std::time::{Duration, Instant};

const BYTES: u64 = 256 << 20;
const CORES: u16 = 2;
/// Clients act at this interval, so that the recording of one minute fits into memory.
const CLIENTS_EVERY: Duration = Duration::from_micros(200);
const ACTS_AT_ONCE: usize = 16;
/// For each producer: largest record, records in a batch, steps between two batches, and codec.
const LOAD: [(usize, u32, u64, Codec); 4] = [
    (200, 4, 30, Codec::None),
    (2000, 6, 100, Codec::Lz4),
    (30_000, 2, 300, Codec::None),
    (300_000, 1, 4000, Codec::None),
];
/// The time of the device after the power cut.
const AFTER: Duration = Duration::from_secs(3600);

/// A file whose writes and flushes are recorded.
pub struct RecordedDisk {
    device: Device,
    recorder: Recorder,
}

impl Disk for RecordedDisk {
    type Queue = Recording<DeviceQueue>;

    fn queue(&self) -> Recording<DeviceQueue> {
        let queue = self.device.attach(&QueueOptions::default()).expect("a queue on the file");
        Recording::new(queue, self.recorder.clone())
    }

    fn next_event(&self) -> Option<Monotonic> {
        None
    }
}

/// The result of a recorded run.
pub struct RecordedSimulation {
    run: RecordedRun,
    /// What clients saw, in order. Marks in the recording refer to positions in this list.
    told: Vec<ModelEvent>,
    pub stats: Stats,
    pub fault_counts: FaultCounts,
    /// Topics that were created and deleted.
    pub topics: (u32, u32),
    pub elections: u32,
}

/// The result of checking the states.
#[derive(Clone, Debug, Default)]
pub struct RecordedCheck {
    pub images: usize,
    pub commits: u64,
    pub audited_batches: u64,
    /// Lanes whose last commits were rejected, because the power cut took extent writes that they name.
    pub rejected: usize,
    /// States in which clients had seen records before the cut.
    pub with_records: usize,
}

/// Runs a node on a new file for this time, and deletes the file afterwards.
pub fn record(path: &Path, seed: u64, time: Duration) -> RecordedSimulation {
    let mut file = FileOptions::new(path);
    file.create = Some(BYTES);
    let device = nvme_device::open(&DeviceOpenOptions::File { file, engine: Engine::Automatic }).expect("a namespace");
    let recorder = Recorder::new(device.geometry().blocks);
    let disk = RecordedDisk { device, recorder: recorder.clone() };
    let (mut random, mut now) = (Random::from_seed(seed), START);
    format(&disk, NODE, DIRECTORY, 4, 0, &mut random, &mut now);
    let clients = Clients { producers: producers(), consumers: consumers(&mut random), ..Clients::default() };
    let mut simulator = Simulator::on(disk, Scenario::recorded(BYTES), clients, random, now);
    simulator.clients.admins = (0..2).map(|n| Admin::new(format!("admin {n}"), 60, true)).collect();
    simulator.model.journal = Some(Vec::new());
    let mut load = Load { simulator, recorder, marked: 0, metadata: -1, topics: (0, 0), elections: 0 };
    load.run(time);
    let Load { mut simulator, recorder, topics, elections, .. } = load;
    simulator.node.kill();
    std::fs::remove_file(path).expect("the namespace was there");
    let told = simulator.model.journal.take().expect("it was kept");
    let run = recorder.recorded();
    RecordedSimulation {
        run,
        told,
        stats: simulator.model.stats,
        fault_counts: simulator.fault_counts,
        topics,
        elections,
    }
}

fn producers() -> Vec<Producer> {
    let producer = |(number, (value_max, records_max, laziness, codec)): (usize, &(usize, u32, u64, Codec))| {
        let options = ProducerOptions {
            idempotent: number != 1,
            acks: if number == 1 { 1 } else { -1 },
            version: 9 + number as i16,
            codec: *codec,
            value_max: *value_max,
            records_max: *records_max,
            lines: 3,
            laziness: *laziness,
            first_sequence: if number == 0 { i32::MAX - 100 } else { 0 },
        };
        Producer::new(format!("producer {number}"), options)
    };
    LOAD.iter().enumerate().map(producer).collect()
}

fn consumers(random: &mut Random) -> Vec<Consumer> {
    (0..3).map(|number| Consumer::new(format!("consumer {number}"), ConsumerOptions::some(random))).collect()
}

struct Load {
    simulator: Simulator<RecordedDisk>,
    recorder: Recorder,
    marked: usize,
    /// The metadata offset that was recorded last.
    metadata: i64,
    topics: (u32, u32),
    elections: u32,
}

impl Load {
    fn run(&mut self, time: Duration) {
        let began = Instant::now();
        self.simulator.clock = Some(began);
        let mut next_act = Duration::ZERO;
        while began.elapsed() < time {
            if self.simulator.node.is_down() && self.simulator.now.monotonic >= self.simulator.restart_at {
                let Simulator { node, random, .. } = &mut self.simulator;
                node.start(random, CORES);
            }
            let work = self.simulator.step_servers();
            // If the machine was busy, the clients catch up, but only so many steps at once.
            for _ in 0..ACTS_AT_ONCE {
                if began.elapsed() < next_act {
                    break;
                }
                next_act += CLIENTS_EVERY;
                self.change();
                self.simulator.turn_clients();
            }
            self.mark();
            self.simulator.pass_time(work > 1, IDLE_STEP);
            if work <= 1 {
                std::thread::yield_now();
            }
        }
        assert!(
            self.simulator.node.is_running() || self.simulator.stopping || self.simulator.fault_counts.clean_stops > 0
        );
    }

    /// Creates, deletes and elects topics, and restarts the node.
    fn change(&mut self) {
        let Simulator { random, model, control_plane, .. } = &mut self.simulator;
        if !control_plane.is_up() {
            return;
        }
        let topics = control_plane.cluster.topics();
        let pick = random.next_u64();
        if topics < 2 || (topics < 4 && random.chance(1, 1000)) {
            self.topics.0 += 1;
            let config = match self.topics.0 % 3 {
                0 => vec![("message.timestamp.type", "LogAppendTime".to_owned())],
                _ => vec![("segment.bytes", (1 << 20).to_string()), ("retention.bytes", (1 << 20).to_string())],
            };
            control_plane.create(random, model, &config);
        } else if topics > 2 && random.chance(1, 4000) {
            self.topics.1 += 1;
            control_plane.delete(random, model, pick);
        } else if random.chance(1, 3000) {
            self.elections += 1;
            control_plane.elect(random, pick);
        } else if random.chance(1, 500) {
            control_plane.lead_all(random);
        } else if random.chance(1, 10_000) {
            self.simulator.stop_cleanly();
        }
    }

    /// Notes in the recording what clients know now. Later writes may depend on it.
    fn mark(&mut self) {
        let cluster = &self.simulator.control_plane.cluster;
        if cluster.offset() != self.metadata {
            self.metadata = cluster.offset();
            let cluster = Box::new(cluster.clone());
            self.simulator.model.note(|| ModelEvent::Metadata(cluster));
        }
        let told = self.simulator.model.journal.as_ref().map_or(0, Vec::len);
        if told > self.marked {
            self.marked = told;
            self.recorder.mark(self.simulator.now, told as u64);
        }
    }
}

impl RecordedSimulation {
    pub fn events(&self) -> usize {
        self.run.events.len()
    }

    /// Checks `count` states: opens each and reads all records that clients had seen before the cut.
    pub fn check(&self, count: usize, seed: u64) -> RecordedCheck {
        let mut checked = RecordedCheck::default();
        for tear in [Tear::Blocks, Tear::Sectors] {
            let options = ImageOptions { volatile_write_cache: true, tear };
            let drawn = Random::from_seed(seed ^ (tear == Tear::Sectors) as u64);
            let (mut model, mut cluster) = (Model::default(), None);
            let (mut applied, mut at) = (0, 0);
            for image in CrashImages::new(&self.run, Medium::new(self.run.blocks), options, count.div_ceil(2), drawn) {
                let mut marks = self.run.events[at..image.cut].iter().filter_map(|event| match event.kind {
                    EventKind::Mark(told) => Some(told as usize),
                    _ => None,
                });
                let told = marks.next_back().unwrap_or(applied);
                at = image.cut;
                for one in &self.told[applied..told] {
                    match one {
                        ModelEvent::Metadata(now) => cluster = Some(now.clone()),
                        other => model.apply(other),
                    }
                }
                applied = told;
                // Nothing can be checked before clients have seen something.
                let Some(cluster) = &cluster else { continue };
                let number = seed ^ (checked.images as u64) << 8;
                check_image(image.medium, model.clone(), cluster, tear, number, &mut checked);
            }
        }
        checked
    }
}

fn check_image(
    medium: Medium,
    mut model: Model,
    cluster: &Cluster,
    tear: Tear,
    seed: u64,
    checked: &mut RecordedCheck,
) {
    let mut scenario = Scenario::recorded(BYTES);
    (scenario.disk.latency, scenario.disk.tear) = (Latency::NONE, tear);
    let mut random = Random::from_seed(seed);
    let disk = SimDisk::from_medium(scenario.disk.clone(), medium, Random::from_seed(random.next_u64()));
    let mut now = START;
    now.monotonic = now.monotonic + AFTER;
    now.wall.0 += AFTER.as_millis() as i64;
    // As in Kafka, clients may see a log start that retention has moved before it is durable.
    model.forget_starts();
    let with_records = model.logs.values().any(|log| !log.deleted && !log.placed.is_empty());
    checked.with_records += usize::from(with_records);
    let mut simulator = Simulator::on(disk, scenario, Clients::default(), random, now);
    simulator.model = model;
    simulator.control_plane = SimulatedControlPlane::new();
    simulator.control_plane.cluster = cluster.clone();
    simulator.heal();
    let audited = simulator.model.stats.audited_batches;
    simulator.audit();
    checked.images += 1;
    checked.audited_batches += simulator.model.stats.audited_batches - audited;
    let report = simulator.report.expect("it was opened");
    checked.commits += report.commits;
    checked.rejected += report.rejected.len();
}
