//! Measures how the time and the work of a failover grow with the partitions.
//!
//! Polling all partitions would cost more than the failover. So the clock stops when the last partitions of each topic
//! are served. A single look at all partitions then has to confirm that.

use super::callgrind;
use super::nodes::{Equipment, Nodes, Scrape};
use super::routes::{metadata, pause_since};
use crate::Result;
use base::SortedMap;
use client::connection::Connection;
use harness::cluster::{ClusterOptions, VOTERS};
use harness::{produce, succeeded, topics, usage};
use std::time::{Duration, Instant};
use wire::messages::DescribeTopicPartitionsRequest;
use wire::messages::describe_topic_partitions_request::{Cursor, TopicRequest};

/// Well below the 10,000 metadata records that one request may make.
const TOPIC_PARTITIONS_MAX: i32 = 5000;
/// So many consecutive partitions have all orders of three replicas.
const SAMPLE: i32 = 6;
const EVENT_BUCKETS: &str = "pollux_controlplane_event_cpu_seconds_bucket";
const EVENT_SECONDS_MAX: f64 = 0.01;
/// Settings for a journal of 1 GiB. A journal takes at most 1/16 of `size`, so it is smaller than this `lane_ring`.
/// Other tests use a small journal. With that, a large failover would write several checkpoints, and each lists all partitions.
const ROOMY_JOURNAL: [&str; 2] = ["size=16GiB", "lane_ring=2GiB"];
/// A process under Valgrind can be silent for seconds. Long timeouts alone would switch the early steps off.
const UNDER_VALGRIND: [&str; 6] = [
    "fast_failover=true",
    "broker.session.timeout.ms=120000",
    "replica.lag.time.max.ms=300000",
    "controller.quorum.fetch.timeout.ms=30000",
    "controller.quorum.request.timeout.ms=30000",
    "controller.quorum.election.timeout.ms=5000",
];

#[derive(Clone, clap::Args)]
pub struct FailoverScale {
    /// The sizes, with commas between them. Each gets a new cluster
    #[arg(long, value_delimiter = ',', default_value = "3000,30000,200000", value_parser = clap::value_parser!(i32).range(3..))]
    partitions: Vec<i32>,
    /// Kill the active controller instead of another node
    #[arg(long)]
    controller: bool,
    /// Count instructions under Valgrind, instead of CPU time
    #[arg(long)]
    instructions: bool,
    /// The most seconds for the creation of one topic, and for the failover
    #[arg(long, default_value_t = 300)]
    cap: u64,
    /// The seconds for which the cluster runs undisturbed first. Early steps need nodes that have probed each other
    #[arg(long, default_value_t = 2)]
    settle: u64,
}

struct Topic {
    name: String,
    partitions: i32,
}

/// A connection to each running node, by its id.
type Running = SortedMap<i32, Connection>;

impl FailoverScale {
    pub fn measure(&self, mut options: ClusterOptions) -> Result<()> {
        options.settings.splice(..0, ROOMY_JOURNAL.map(str::to_owned));
        if self.instructions {
            options.settings.splice(..0, UNDER_VALGRIND.map(str::to_owned));
        }
        let mut holds = true;
        for &partitions in &self.partitions {
            println!("{partitions} partitions");
            let mut nodes = Nodes::format(&options, Equipment::Plain)?;
            holds &= self.measure_size(&mut nodes, partitions).map_err(|fault| nodes.cluster().explain(&fault))?;
            nodes.cluster().kill_all()?;
        }
        if holds { Ok(()) } else { Err("an event of the control plane took more than 10 ms".into()) }
    }

    /// Returns whether all events were short enough.
    fn measure_size(&self, nodes: &mut Nodes, partitions: i32) -> Result<bool> {
        let folder = nodes.cluster().scratch.path().to_owned();
        if self.instructions {
            nodes.cluster().members.iter_mut().for_each(|member| member.prefix = callgrind::prefix(&folder));
        }
        let topics = self.start(nodes, partitions)?;
        std::thread::sleep(Duration::from_secs(self.settle));
        let victim = nodes.victim(self.controller)?;
        let mut running = self.connect(nodes)?;
        running.remove(&victim);
        let mut processes = SortedMap::new();
        for &id in running.keys() {
            for role in ["controlplane", "dataplane"] {
                processes.insert(format!("node {id} {role}"), nodes.cluster().member(id).running()?.child(role)?);
            }
        }
        let before = nodes.scrape(running.keys().copied())?;
        before.widest_limit().inspect(|limit| println!("  limit before the fault: {limit:.2} s"));
        if self.instructions {
            processes.values().try_for_each(|pid| callgrind::begin(*pid, &folder))?;
            ensure_sample(&mut running, &topics[0], VOTERS as usize)
                .map_err(|fault| format!("before the kill: {fault}"))?;
        }
        let cpu = || processes.values().map(|pid| usage::cpu_in_ticks(*pid)).collect::<std::io::Result<Vec<_>>>();
        let cpu_before = cpu()?;

        let began = Instant::now();
        nodes.cluster().member(victim).kill()?;
        self.wait_until_served(&mut running, &topics, began)?;
        println!("  served without node {victim} after {:.2} s", began.elapsed().as_secs_f64());
        let mut total = 0.0;
        let unit = if self.instructions { "million instructions" } else { "ms of CPU time" };
        for ((name, pid), (after, before)) in processes.iter().zip(cpu()?.into_iter().zip(cpu_before)) {
            let work = match self.instructions {
                true => callgrind::end(*pid, &folder)? as f64 / 1e6,
                false => (after - before).as_secs_f64() * 1e3,
            };
            println!("  {name:20}{work:8.0} {unit}");
            total += work;
        }
        println!(
            "  {:20}{total:8.0} {unit}, {:.1} for 1,000 partitions",
            "in all",
            total * 1e3 / f64::from(partitions)
        );
        let holds = self.instructions || report_events(&before, &nodes.scrape(running.keys().copied())?);
        ensure_all(&mut running).map_err(|fault| format!("the clock has stopped too early: {fault}"))?;
        println!("  node {} is the active controller", nodes.cluster().active_controller()?);
        Ok(holds)
    }

    fn connect(&self, nodes: &mut Nodes) -> Result<Running> {
        let patience = Duration::from_secs(self.cap);
        nodes.cluster().brokers().map(|member| Ok((member.id, Connection::open(member.address, patience)?))).collect()
    }

    fn start(&self, nodes: &mut Nodes, partitions: i32) -> Result<Vec<Topic>> {
        nodes.cluster().recover()?;
        let mut running = self.connect(nodes)?;
        let mut created = Vec::new();
        for first in (0..partitions).step_by(TOPIC_PARTITIONS_MAX as usize) {
            let topic =
                Topic { name: format!("scale-{first}"), partitions: TOPIC_PARTITIONS_MAX.min(partitions - first) };
            let request = topics::replicated(topics::creation(&topic.name, topic.partitions, &[]), 3);
            topics::create(&mut nodes.cluster().connect()?, &request)?;
            self.wait_until_served(&mut running, std::slice::from_ref(&topic), Instant::now())?;
            created.push(topic);
        }
        nodes.cluster().recover()?;
        Ok(created)
    }

    /// Waits until just the running nodes are in sync in the sample of each topic, and acknowledge a record there.
    fn wait_until_served(&self, running: &mut Running, topics: &[Topic], began: Instant) -> Result<()> {
        let replicas = running.len();
        for topic in topics {
            while let Err(fault) = ensure_sample(running, topic, replicas) {
                if began.elapsed().as_secs() >= self.cap {
                    return Err(format!("over {} s: {fault}", self.cap).into());
                }
                std::thread::sleep(pause_since(began));
            }
        }
        Ok(())
    }
}

/// Fails unless each node sees so many replicas in sync in the last partitions, and takes a record where it leads.
fn ensure_sample(running: &mut Running, topic: &Topic, in_sync: usize) -> Result<()> {
    let name = topic.name.as_str();
    let partition_index = (topic.partitions - SAMPLE).max(0);
    let describe = DescribeTopicPartitionsRequest {
        topics: vec![TopicRequest { name: name.into(), ..Default::default() }],
        cursor: Some(Cursor { topic_name: name.into(), partition_index, ..Default::default() }),
        ..Default::default()
    };
    for (id, node) in running {
        let described = node.call(0, &describe)?.topics;
        succeeded("DescribeTopicPartitions", described.first().map(|topic| topic.error_code))?;
        let sample = &described[0].partitions;
        if let Some(partition) = sample.iter().find(|it| it.isr_nodes.len() != in_sync || it.leader_id < 0) {
            return Err(format!("node {id} says of {name}: {partition:?}").into());
        }
        let led = sample.iter().filter(|partition| partition.leader_id == *id);
        let batches = Vec::from_iter(led.map(|it| (it.partition_index, produce::one_record(b"probe").into())));
        if !batches.is_empty() {
            produce::check_produced(&node.call(12, &produce::request(name, batches, harness::NODE_PATIENCE))?)?;
        }
    }
    Ok(())
}

/// Fails unless just the running nodes lead and are in sync, in all partitions and as each of them sees it.
fn ensure_all(running: &mut Running) -> Result<()> {
    let ids = Vec::from_iter(running.keys().copied());
    for (id, node) in running {
        for mut partition in metadata(node)?.topics.into_iter().flat_map(|topic| topic.partitions) {
            partition.isr_nodes.sort_unstable();
            if partition.isr_nodes != ids || !ids.contains(&partition.leader_id) {
                return Err(format!("node {id} says: {partition:?}").into());
            }
        }
    }
    Ok(())
}

/// Prints the long events between two scrapes. Returns whether there were none.
fn report_events(before: &Scrape, after: &Scrape) -> bool {
    let bound_of = |labels: &str| labels.split('"').nth(1)?.parse::<f64>().ok();
    let count = |scrape: &Scrape, bound: f64| -> f64 {
        scrape
            .samples(EVENT_BUCKETS)
            .filter(|(labels, _)| bound_of(labels) == Some(bound))
            .map(|(_, count)| count)
            .sum()
    };
    let up_to = |bound| count(after, bound) - count(before, bound);
    let all = up_to(f64::INFINITY);
    let long = all - up_to(EVENT_SECONDS_MAX);
    let bounds = after.samples(EVENT_BUCKETS).filter_map(|(labels, _)| bound_of(labels));
    let highest = bounds.filter(|bound| up_to(*bound) == all).fold(f64::INFINITY, f64::min);
    println!(
        "  {long} of {all} events took more than 10 ms of CPU time; the highest bucket ends at {} ms",
        highest * 1e3
    );
    long == 0.0
}
