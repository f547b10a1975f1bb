//! A model of the latency of acks=all on three hosts with ports and fast drives (perf/MODEL.md). The nodes run their
//! real code in the simulator of clusters, and each turn of a core takes the time of its counted instructions.

mod producers;

use crate::conditions::operator::administer;
use crate::conditions::requests::{CREATION_VERSION, creation_body};
use crate::multi_node::rack::{RETRANSMISSIONS, RackScenario};
use crate::multi_node::{ClusterScenario, Machine, World};
use crate::polling::{CountedWork, INSTRUCTIONS_PER_US};
use crate::scenario::stream;
use base::{BLOCK_SIZE, NodeId};
use clap::{Args, value_parser};
use counters::{Counter, Histogram, HistogramSnapshot};
use nvme_device::sim::Latency;
use nvme_log::StoreOptions;
use producers::{Load, Producers};
use std::fmt;
use std::time::Duration;
use workloads::{Checked, VersionedRequest, Violation};

const ROUND_TRIP: Duration = Duration::from_micros(20);
const GIGABITS: u64 = 100;
/// Each write takes so long, and is then durable.
const COMMIT: Duration = Duration::from_micros(30);
const DRIVE_BYTES: u64 = 2 << 30;
const NODES: i32 = 3;
const TOPIC: &str = "model";
const LEADERS_A_CORE: i32 = 2;
const CONNECTIONS_A_PARTITION: usize = 4;
/// The open requests of each connection while the model finds the highest rate. It keeps fewer if the load is so short
/// that they would outlast its warm-up.
const DEPTH_MAX: usize = 32;
/// One part in so many of each load warms it up, and does not count.
const WARM_UP_PARTS: usize = 5;
const STAGES: [(Histogram, &str); 3] = [
    (Histogram::ProduceWait, "wait"),
    (Histogram::ProduceCommit, "commit"),
    (Histogram::ProduceFollowers, "followers"),
];

#[derive(Clone, Debug, Args)]
#[group(requires = "latency_model")]
pub struct ModelOptions {
    /// The data cores of each host
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u16).range(1..=8))]
    pub cores: u16,
    /// The speed of a core
    #[arg(long, default_value_t = INSTRUCTIONS_PER_US, value_parser = value_parser!(u64).range(1000..=20_000))]
    pub instructions_per_us: u64,
    /// The loads in percent of the highest rate, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "30,70", value_parser = value_parser!(u32).range(1..100))]
    pub loads: Vec<u32>,
    /// The requests of each load
    #[arg(long, default_value_t = 40_000, value_parser = value_parser!(u32).range(1000..=100_000))]
    pub requests: u32,
}

#[derive(Debug)]
pub struct LoadFigures {
    pub percent: u32,
    /// From the scheduled send to the answer, at the producer.
    pub p50: Duration,
    pub p99: Duration,
    /// The share of the cores' time in turns that had a reason.
    pub busy: f64,
    stages: [HistogramSnapshot; STAGES.len()],
    work: CountedWork,
    requests: usize,
}

#[derive(Debug)]
pub struct ModelFigures {
    /// Requests in a second, of the whole cluster.
    pub highest_rate: f64,
    pub loads: Vec<LoadFigures>,
    /// Segments that a broker has sent again to another.
    pub retransmissions: u64,
}

/// The seed decides the schedule, and on which core each connection arrives.
pub fn run_latency_model(options: &ModelOptions, seed: u64) -> Checked<ModelFigures> {
    let mut model = Model::start(options, seed)?;
    let highest_rate = model.find_highest_rate()?;
    let before = model.retransmissions();
    let loads =
        options.loads.iter().copied().map(|percent| model.measure(percent, highest_rate)).collect::<Checked<_>>()?;
    let nodes = model.world.machines.iter().filter_map(Machine::data_plane);
    if nodes.map(|node| node.total(Counter::IsrShrinks)).sum::<u64>() > 0 {
        return Err(Violation("an ISR has shrunk, so not every answer has waited for three replicas".to_owned()));
    }
    Ok(ModelFigures { highest_rate, loads, retransmissions: model.retransmissions() - before })
}

struct Model {
    options: ModelOptions,
    world: World,
    producers: Producers,
}

fn scenario(options: &ModelOptions, seed: u64) -> ClusterScenario {
    let mut scenario = ClusterScenario { seed, ..ClusterScenario::plain() }.with_cores(options.cores, options.cores);
    scenario.rack = Some(RackScenario::polling(GIGABITS, ROUND_TRIP, options.instructions_per_us));
    scenario.has_restless_partitions = false;
    scenario.disk.blocks = DRIVE_BYTES / BLOCK_SIZE as u64;
    scenario.disk.volatile_write_cache = false;
    scenario.disk.latency = Latency { read: Latency::SSD.read, write: COMMIT, ..Latency::NONE };
    let usual = StoreOptions::default();
    scenario.store.high_watermark_interval = usual.high_watermark_interval;
    scenario.store.retention_interval = usual.retention_interval;
    scenario
}

fn replica(partition: i32, rank: i32) -> NodeId {
    NodeId(1 + (partition + rank) % NODES)
}

impl Model {
    fn start(options: &ModelOptions, seed: u64) -> Checked<Model> {
        let mut world = World::new(&scenario(options, seed), stream(seed, "world"));
        world.run_until("the start of all nodes", World::is_healthy)?;
        let partitions = NODES * i32::from(options.cores) * LEADERS_A_CORE;
        let mut request = creation_body(TOPIC, partitions, Some(NodeId(1)));
        for assignment in &mut request.topics[0].assignments {
            assignment.broker_ids = (0..NODES).map(|rank| replica(assignment.partition_index, rank).0).collect();
        }
        administer(&mut world, "the topic", vec![VersionedRequest::new(CREATION_VERSION, request)])?;
        let targets = (0..partitions).flat_map(|index| [(index, replica(index, 0)); CONNECTIONS_A_PARTITION]);
        let mut producers = Producers::connect(&mut world, TOPIC, targets, stream(seed, "schedule"));
        // This opens the connections, and gives each log its first extent.
        producers.run(&mut world, Load::Saturating(1), producers.connections())?;
        Ok(Model { options: options.clone(), world, producers })
    }

    /// The rate of answers while the producers never pause. The beginning and the end of the load do not count.
    fn find_highest_rate(&mut self) -> Checked<f64> {
        let requests = self.options.requests as usize;
        let depth = (requests / WARM_UP_PARTS / self.producers.connections()).clamp(1, DEPTH_MAX);
        let answers = self.producers.run(&mut self.world, Load::Saturating(depth), requests)?;
        let steady = &answers[requests / WARM_UP_PARTS..requests - requests / WARM_UP_PARTS];
        Ok(steady.len() as f64 / steady[steady.len() - 1].answered_at.since(steady[0].answered_at).as_secs_f64())
    }

    fn measure(&mut self, percent: u32, highest_rate: f64) -> Checked<LoadFigures> {
        let requests = self.options.requests as usize;
        let began = self.world.time();
        let stages = self.stages();
        let work = self.work();
        let load = Load::Scheduled(highest_rate * f64::from(percent) / 100.0);
        let mut answers = self.producers.run(&mut self.world, load, requests)?;
        answers.sort_by_key(|answer| answer.due_at);
        let counted = &answers[requests / WARM_UP_PARTS..];
        let mut latencies = Vec::from_iter(counted.iter().map(|answer| answer.answered_at.since(answer.due_at)));
        latencies.sort();
        let work = self.work().since(work);
        let time_of_cores = self.world.time().since(began) * NODES as u32 * u32::from(self.options.cores);
        let stages_after = self.stages();
        Ok(LoadFigures {
            percent,
            p50: latencies[latencies.len() / 2],
            p99: latencies[latencies.len() * 99 / 100],
            busy: work.time(self.options.instructions_per_us).div_duration_f64(time_of_cores),
            stages: std::array::from_fn(|stage| stages_after[stage].since(&stages[stage])),
            work,
            requests,
        })
    }

    fn stages(&self) -> [HistogramSnapshot; STAGES.len()] {
        STAGES.map(|(stage, _)| {
            let mut sum = HistogramSnapshot::empty();
            let nodes = self.world.machines.iter().filter_map(Machine::data_plane);
            nodes.for_each(|node| sum.merge(&node.distribution(|core| core.histogram(stage))));
            sum
        })
    }

    fn work(&self) -> CountedWork {
        let nodes = self.world.machines.iter().filter_map(Machine::data_plane);
        nodes.fold(CountedWork::default(), |sum, node| sum.plus(node.counted_work()))
    }

    fn retransmissions(&self) -> u64 {
        self.world.rack.iter().map(|rack| rack.situations().get(RETRANSMISSIONS)).sum()
    }
}

impl fmt::Display for ModelFigures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "This is a model, and no measurement. Its highest rate is {:.0} requests/s.", self.highest_rate)?;
        for LoadFigures { percent, p50, p99, busy, stages, work, requests } in &self.loads {
            let [p50, p99] = [p50, p99].map(Duration::as_micros);
            writeln!(f, "at {percent} %: p50 {p50} us, p99 {p99} us; the cores are {:.0} % busy", busy * 100.0)?;
            for (stage, (_, name)) in stages.iter().zip(STAGES) {
                let [p50, p99] = [0.5, 0.99].map(|share| stage.quantile(share).unwrap_or_default().as_micros());
                writeln!(f, "  {name}: p50 {p50} us, p99 {p99} us")?;
            }
            let amounts = work.amounts().map(|(name, amount)| format!("{:.2} {name}", amount / *requests as f64));
            writeln!(f, "  for each request: {}", Vec::from_iter(amounts).join(", "))?;
        }
        write!(f, "segments sent again between brokers under these loads: {}", self.retransmissions)
    }
}
