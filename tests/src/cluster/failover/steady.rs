//! Watches a healthy cluster, in which each fence, election or change of a partition is a false alarm.

use super::commit_flood::CommitFlood;
use super::nodes::{Equipment, Nodes, Scrape};
use crate::Result;
use client::connection::Connection;
use harness::cluster::{ClusterOptions, VOTERS};
use harness::{NODE_PATIENCE, produce, usage};
use perf::compare::judge;
use std::time::{Duration, Instant};
use wire::messages::MetadataRequest;

const TOPIC: &str = "steady";
const RECORD_INTERVAL: Duration = Duration::from_millis(50);
/// A widened limit lasts longer than this.
const SCRAPE_INTERVAL: Duration = Duration::from_secs(20);
const IDLE_PERCENT_MAX: f64 = 1.0;
/// The work of the start and of the new topic ends within this time.
const SETTLING: Duration = Duration::from_secs(5);
const COUNTERS: [&str; 7] = [
    "pollux_isr_shrinks_total",
    "pollux_isr_expansions_total",
    "pollux_early_isr_shrinks_total",
    "pollux_handovers_total",
    "pollux_self_fences_total",
    "pollux_early_elections_total",
    "pollux_controller_resignations_total",
];

#[derive(Clone, Copy, clap::Args)]
pub struct SteadyCluster {
    /// It may have a fraction
    #[arg(long, default_value_t = 60.0)]
    minutes: f64,
    /// Send nothing, and fail if a node takes more than 1 % of a CPU
    #[arg(long)]
    idle: bool,
    /// So many groups commit offsets at the active controller as fast as they can, while its quorum is timed
    #[arg(long, value_name = "GROUPS", conflicts_with = "idle")]
    commit_flood: Option<usize>,
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(i32).range(3..))]
    partitions: i32,
}

/// What the load has seen.
#[derive(Default)]
struct Sightings {
    fences: usize,
    refused_records: usize,
    limits: Vec<f64>,
}

/// The state of the cluster at one moment.
struct Census {
    metrics: Scrape,
    quorum_epoch: i32,
    leader_epochs: i32,
    replicas_out_of_sync: usize,
}

impl Census {
    fn take(nodes: &mut Nodes) -> Result<Census> {
        let partitions = nodes.cluster().partitions(TOPIC)?;
        Ok(Census {
            metrics: nodes.scrape(1..=VOTERS)?,
            quorum_epoch: nodes.cluster().quorum()?.leader_epoch,
            leader_epochs: partitions.iter().map(|partition| partition.leader_epoch).sum(),
            replicas_out_of_sync: partitions.iter().map(|it| it.replica_nodes.len() - it.isr_nodes.len()).sum(),
        })
    }
}

impl SteadyCluster {
    pub fn run(self, options: &ClusterOptions) -> Result<()> {
        let time = Duration::try_from_secs_f64(self.minutes * 60.0)?;
        let mut nodes = Nodes::format(options, Equipment::Plain)?;
        let holds = self.watch(&mut nodes, time).map_err(|fault| nodes.cluster().explain(&fault))?;
        nodes.cluster().kill_all()?;
        if holds { Ok(()) } else { Err("a requirement was missed".into()) }
    }

    fn watch(self, nodes: &mut Nodes, time: Duration) -> Result<bool> {
        nodes.cluster().recover()?;
        nodes.cluster().create_topic(TOPIC, self.partitions, &[])?;
        let flood = self.commit_flood.map(|groups| CommitFlood::prepare(nodes.cluster(), TOPIC, groups)).transpose()?;
        let before = Census::take(nodes)?;
        std::thread::sleep(SETTLING);
        let cpu_before = cpu_by_node(nodes)?;
        let began = Instant::now();
        let seen = if self.idle {
            std::thread::sleep(time);
            Sightings::default()
        } else {
            load_beside(flood, nodes, time)?
        };
        let mut holds = true;
        for (id, (after, before)) in (1..).zip(cpu_by_node(nodes)?.into_iter().zip(cpu_before)) {
            let percent = 100.0 * after.saturating_sub(before).div_duration_f64(began.elapsed());
            if self.idle {
                holds &= judge(&format!("the CPU time of node {id} in %"), percent, IDLE_PERCENT_MAX);
            } else {
                println!("node {id} took {percent:.2} % of a CPU");
            }
        }
        Ok(self.report(&before, &Census::take(nodes)?, seen) && holds)
    }

    /// Returns whether all counts are 0.
    fn report(self, before: &Census, after: &Census, seen: Sightings) -> bool {
        let mut counts = vec![
            ("fences", (!self.idle).then_some(seen.fences as f64)),
            ("refused records", (!self.idle).then_some(seen.refused_records as f64)),
            ("leader changes", Some(f64::from(after.leader_epochs - before.leader_epochs))),
            ("quorum elections", Some(f64::from(after.quorum_epoch - before.quorum_epoch))),
            ("replicas out of sync at the end", Some(after.replicas_out_of_sync as f64)),
        ];
        let growth = |name| Some(after.metrics.sum(name)? - before.metrics.sum(name)?);
        counts.extend(COUNTERS.map(|name| (name, growth(name))));
        let widest = seen.limits.into_iter().chain(after.metrics.widest_limit()).reduce(f64::max);
        for (name, value) in counts.iter().chain(&[("widest limit in s", widest)]) {
            println!("{name:40}{}", value.map_or("not measured".to_owned(), |value| value.to_string()));
        }
        counts.iter().all(|(_, count)| count.is_none_or(|count| count == 0.0))
    }
}

fn cpu_by_node(nodes: &mut Nodes) -> Result<Vec<Duration>> {
    nodes.cluster().brokers().map(|member| Ok(usage::usage(&member.pids()?)?.cpu)).collect()
}

fn load_beside(flood: Option<CommitFlood>, nodes: &mut Nodes, time: Duration) -> Result<Sightings> {
    std::thread::scope(|scope| {
        let flood = flood.map(|flood| scope.spawn(move || flood.run(time)));
        let seen = load(nodes, time);
        flood.map_or(Ok(()), |flood| flood.join().expect("the flood does not panic")).and(seen)
    })
}

/// Writes to the partitions in turn. After each record, it looks whether a broker has left the metadata.
fn load(nodes: &mut Nodes, time: Duration) -> Result<Sightings> {
    let addresses = nodes.cluster().addresses();
    let connect =
        || -> Result<Vec<_>> { addresses.iter().map(|it| Ok(Connection::open(*it, NODE_PATIENCE)?)).collect() };
    let mut connections = connect()?;
    let mut partitions = nodes.cluster().partitions(TOPIC)?;
    let only_brokers = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
    let mut brokers = addresses.len();
    let mut seen = Sightings::default();
    let mut longest = Duration::ZERO;
    let began = Instant::now();
    let mut next_scrape = began;
    for index in (0..partitions.len()).cycle().take_while(|_| began.elapsed() < time) {
        let request = produce::request(TOPIC, [(index as i32, produce::one_record(&[0; 100]).into())], NODE_PATIENCE);
        let sent = Instant::now();
        let response = connections[partitions[index].leader_id.max(1) as usize - 1].call(12, &request);
        longest = longest.max(sent.elapsed());
        if !response.is_ok_and(|response| produce::check_produced(&response).is_ok()) {
            seen.refused_records += 1;
            connections = connect()?;
            partitions = nodes.cluster().partitions(TOPIC)?;
        }
        let listed = connections[0].call(12, &only_brokers).map_or(brokers, |response| response.brokers.len());
        if listed < brokers {
            println!("a fence after {:.0?}", began.elapsed());
            seen.fences += brokers - listed;
        }
        brokers = listed;
        if sent >= next_scrape {
            seen.limits.extend(nodes.scrape(1..=VOTERS)?.widest_limit());
            nodes.cluster().ensure_no_crash()?;
            next_scrape = sent + SCRAPE_INTERVAL;
        }
        std::thread::sleep(RECORD_INTERVAL.saturating_sub(sent.elapsed()));
    }
    println!("the slowest record took {longest:.0?}");
    Ok(seen)
}
