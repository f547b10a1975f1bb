//! A fourth broker gets its share and loses it again: first by commands, and then by the controller.
//!
//! No figure comes from the planner. Sizes are those of DescribeLogDirs, and traffic is that of the nodes' counters.

use crate::cluster::command_line::{expect_no_throttle, invocation};
use crate::cluster::load::Load;
use crate::cluster::replicas::ensure_identical;
use crate::commands::invocation::{Invocation, expect_equal};
use crate::node::free_ports;
use crate::process::Process;
use crate::{Result, metric, wait};
use base::{Random, WallMillis};
use batch::{BatchBuilder, Batches};
use client::connection::{Connection, fetch_request, produce_request};
use harness::cluster::{Cluster, ClusterOptions, NodePlan, Product, Quorum, RECOVERY, Roles, VOTERS, eventually};
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

const NEW: i32 = VOTERS + 1;
const UNEVEN: &str = "uneven";
const RECORD_BYTES: u64 = 64 << 10;
/// More frequent scrapes would slow the node that is being measured.
const BETWEEN_SAMPLES: Duration = Duration::from_millis(250);
const MIB: f64 = (1 << 20) as f64;

#[derive(Clone, Copy, clap::Args)]
pub struct Balancing {
    /// The MiB in one copy of a topic whose partitions differ in size by a factor of up to 32
    #[arg(long, default_value_t = 160)]
    mebibytes: u64,
    /// The partitions of that topic
    #[arg(long, default_value_t = 60)]
    partitions: i32,
    /// MiB per second
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..))]
    throttle: u64,
    /// Run only `balance`, and accept a rate below the throttle, as a busy machine gives
    #[arg(long)]
    quick: bool,
}

struct Campaign {
    size: Balancing,
    cluster: Cluster,
    /// In the order of the nodes' ids.
    metrics: Vec<SocketAddr>,
    /// The checksums of the batches in each partition of `UNEVEN`.
    written: Vec<Vec<u32>>,
}

impl Balancing {
    pub fn run(self, options: &ClusterOptions, rate: u32, seed: u64) -> Result<()> {
        let mut campaign =
            Campaign { size: self, cluster: Cluster::empty(options)?, metrics: Vec::new(), written: Vec::new() };
        campaign.run(rate, seed).map_err(|fault| campaign.cluster.explain(&fault))
    }
}

impl Campaign {
    fn run(&mut self, rate: u32, seed: u64) -> Result<()> {
        (1..=VOTERS).try_for_each(|id| self.add(id, Roles::Both))?;
        self.cluster.recover()?;
        self.fill(&mut Random::from_seed(seed))?;
        let mut load = Load::start_with_transactions(&mut self.cluster, rate)?;
        self.add(NEW, Roles::Broker)?;
        self.cluster.recover()?;
        self.balance()?;
        self.read_back()?;
        load.wait_for_progress()?;
        if !self.size.quick {
            for step in [Campaign::drain, Campaign::lose_target, Campaign::fill_automatically, Campaign::replace_absent]
            {
                step(self)?;
                self.read_back()?;
                load.wait_for_progress()?;
            }
        }
        load.verify(&mut self.cluster)?;
        if !self.size.quick {
            println!(
                "the replicas of {UNEVEN} are equal in all {} bytes",
                ensure_identical(&mut self.cluster, &[UNEVEN])?
            );
        }
        Ok(())
    }

    fn add(&mut self, id: i32, roles: Roles) -> Result<()> {
        let metrics = SocketAddr::from((Ipv4Addr::LOCALHOST, free_ports(1)?[0]));
        self.metrics.push(metrics);
        let settings = vec![format!("metrics={metrics}")];
        self.cluster.add(&NodePlan { settings, ..NodePlan::new(id, Product::Pollux, roles, Quorum::Initial) })
    }

    fn pollux(&self, line: &str) -> Invocation {
        invocation(&self.cluster, line)
    }

    fn fill(&mut self, random: &mut Random) -> Result<()> {
        self.cluster.create_topic(UNEVEN, self.size.partitions, &[("retention.ms", "-1")])?;
        let weights: Vec<u64> =
            (0..self.size.partitions).map(|_| (100 + random.below(100)) << random.below(5)).collect();
        let total: u64 = weights.iter().sum();
        let mut value = vec![0; RECORD_BYTES as usize];
        for (partition, weight) in self.cluster.partitions(UNEVEN)?.into_iter().zip(weights) {
            let mut leader = Connection::open(self.cluster.member(partition.leader_id).address, RECOVERY)?;
            let mut written = Vec::new();
            for _ in 0..((self.size.mebibytes << 20) * weight / total).div_ceil(RECORD_BYTES) {
                random.fill(&mut value[..16]);
                let mut batch = BatchBuilder::new();
                batch.append(WallMillis(0), None, Some(&value), &[]);
                let batch = batch.build();
                written.extend(checksums(&batch));
                let request = produce_request(UNEVEN, partition.partition_index, batch.into(), 1, RECOVERY);
                expect_equal(leader.call(12, &request)?.responses[0].partition_responses[0].error_code, 0)?;
            }
            self.written.push(written);
        }
        Ok(())
    }

    /// Reads `UNEVEN` from each of its replicas.
    fn read_back(&mut self) -> Result<()> {
        for (partition, written) in self.cluster.partitions(UNEVEN)?.into_iter().zip(&self.written) {
            for node in partition.replica_nodes {
                let mut replica = Connection::open(self.cluster.member(node).address, RECOVERY)?;
                let mut read = Vec::new();
                while read.len() < written.len() {
                    let request =
                        fetch_request(UNEVEN, partition.partition_index, read.len() as i64, 8 << 20, Duration::ZERO);
                    read.extend(eventually(|| {
                        let answer = replica.call(12, &request)?.responses[0].partitions.remove(0);
                        let found = checksums(&answer.records.unwrap_or_default());
                        if found.is_empty() {
                            Err(format!("node {node} has nothing for {request:?}").into())
                        } else {
                            Ok(found)
                        }
                    })?);
                }
                expect_equal(&read, written)?;
            }
        }
        Ok(())
    }

    fn patience(&self) -> Duration {
        RECOVERY + Duration::from_secs(2 * self.size.mebibytes / self.size.throttle)
    }

    fn begin(&self, line: &str) -> Result<Process> {
        let command =
            self.pollux(&format!("cluster {line} --execute --throttle {}MiB", self.size.throttle)).command()?;
        Process::start(command, line, &self.cluster.scratch.path().join("commands.log"), false)
    }

    fn await_end(&self, mut command: Process, code: i32, text: &str) -> Result<()> {
        let status = wait::until("the end of a command", self.patience(), || command.ended())?;
        let tail = command.tail();
        if status.code() == Some(code) && tail.contains(text) {
            Ok(())
        } else {
            Err(format!("{status}:\n{tail}").into())
        }
    }

    /// A field of `pollux cluster nodes`.
    fn of_nodes(&self, field: &str) -> Result<Vec<f64>> {
        let nodes: Vec<Value> = serde_json::from_value(self.pollux("cluster nodes").json()?)?;
        nodes.iter().map(|node| node[field].as_f64().ok_or_else(|| format!("no {field} in {node}").into())).collect()
    }

    /// What followers have copied, beyond the two copies that each produced byte needs anyway.
    fn extra_copies(&self) -> Result<f64> {
        let sum = |name| self.metrics.iter().map(|node| Ok(metric::sum(*node, name)? as f64)).sum::<Result<f64>>();
        Ok(sum("pollux_follower_bytes_total")? - 2.0 * sum("pollux_produce_bytes_total")?)
    }

    fn necessary_bytes(&self) -> Result<f64> {
        Ok(self.of_nodes("size_bytes")?.iter().sum::<f64>() / f64::from(NEW))
    }

    /// Measures while the new broker receives this part of its bytes.
    fn check_rate(&self, part: RangeInclusive<f64>, necessary: f64) -> Result<()> {
        let reach = |part: f64| {
            wait::until("throttled bytes", self.patience(), || {
                std::thread::sleep(BETWEEN_SAMPLES);
                let before = Instant::now();
                let bytes = metric::sum(self.metrics[VOTERS as usize], "pollux_follower_throttled_bytes_total")? as f64;
                Ok((bytes >= part * necessary).then(|| (bytes, before..Instant::now())))
            })
        };
        let (first, began) = reach(*part.start())?;
        let (last, ended) = reach(*part.end())?;
        let rate = (last - first) / MIB / (ended.end - began.start).as_secs_f64();
        within("rate / throttle", rate / self.size.throttle as f64, if self.size.quick { 0.0..=1.1 } else { 0.9..=1.1 })
    }

    fn check_evenness(&self) -> Result<()> {
        for field in ["size_bytes", "leader_count"] {
            let mut values = self.of_nodes(field)?;
            values.sort_by(f64::total_cmp);
            within(
                &format!("largest / smallest {field} of {values:?}"),
                values[values.len() - 1] / values[0],
                1.0..=1.1,
            )?;
        }
        Ok(())
    }

    /// Waits until nothing moves, and no throttle is left.
    fn await_rest(&self) -> Result<()> {
        wait::until_success("the end of all moves", self.patience(), || {
            expect_equal(self.pollux("cluster moves").json()?, json!([]))?;
            let running = self.cluster.brokers().filter(|broker| broker.process.is_some());
            expect_no_throttle(running, UNEVEN, |line| self.pollux(line).text())
        })
    }

    fn await_moves(&self) -> Result<()> {
        eventually(|| expect_equal(self.pollux("cluster moves").json()?[0].is_object(), true))
    }

    fn replace_controller(&mut self) -> Result<()> {
        let active = self.cluster.active_controller()?;
        self.cluster.member(active).kill()?;
        eventually(|| expect_equal(self.cluster.active_controller()? == active, false))?;
        self.cluster.member(active).launch()?;
        self.cluster.member(active).wait_until_ready()
    }

    fn balance(&mut self) -> Result<()> {
        let necessary = self.necessary_bytes()?;
        let copied_before = self.extra_copies()?;
        println!("balance: the new broker needs {:.1} MiB", necessary / MIB);
        let command = self.begin("balance")?;
        self.check_rate(0.02..=0.9, necessary).map_err(|fault| format!("{}\n{fault}", command.tail()))?;
        self.await_end(command, 0, "Changed")?;
        within("moved / necessary bytes", (self.extra_copies()? - copied_before) / necessary, 0.9..=1.2)?;
        self.await_rest()?;
        self.check_evenness()
    }

    fn drain(&mut self) -> Result<()> {
        let command = self.begin(&format!("drain {NEW}"))?;
        self.await_moves()?;
        self.replace_controller()?;
        self.await_end(command, 0, "gets a cordon")?;
        self.await_rest()?;
        eventually(|| expect_equal(self.of_nodes("replica_count")?.last(), Some(&0.0)))?;
        println!("drain: the broker is empty, although the active controller was killed");
        self.cluster.recover()
    }

    fn lose_target(&mut self) -> Result<()> {
        let command = self.begin("balance --to 1,2,3,4 --timeout 10s")?;
        self.await_moves()?;
        self.cluster.member(NEW).kill()?;
        self.await_end(command, 1, &format!("node {NEW} is down"))?;
        self.await_rest()?;
        self.cluster.recover()?;
        println!("balance: the moves to a killed broker are cancelled");
        self.pollux("cluster moves --wait").text().map(drop)
    }

    fn fill_automatically(&mut self) -> Result<()> {
        println!("balance.auto: the active controller is killed half way");
        let necessary = self.necessary_bytes()?;
        self.pollux(&format!(
            "cluster settings set balance.auto=true balance.throttle.bytes={}MiB",
            self.size.throttle
        ))
        .text()?;
        self.check_rate(0.02..=0.5, necessary)?;
        self.replace_controller()?;
        wait::until_success("the controller's balancing", self.patience(), || {
            expect_equal(&self.pollux("cluster settings show balance.brokers").json()?[0]["value"], "1,2,3,4")
        })?;
        self.await_rest()?;
        self.check_evenness()
    }

    fn replace_absent(&mut self) -> Result<()> {
        let each = self.of_nodes("replica_count")?.iter().sum::<f64>() / f64::from(VOTERS);
        self.pollux("cluster settings set balance.absence.ms=10s").text()?;
        self.cluster.remove(NEW)?;
        wait::until_success("new replicas", self.patience(), || {
            expect_equal(self.of_nodes("replica_count")?, [each, each, each, 0.0])
        })?;
        println!("balance.auto: the others have replaced the replicas of a lost broker");
        self.await_rest()
    }
}

/// Of the intact batches at the beginning.
fn checksums(batches: &[u8]) -> Vec<u32> {
    let intact = Batches::new(batches).map_while(|batch| batch.ok().filter(|batch| batch.check().is_ok()));
    intact.map(|batch| batch.header().crc).collect()
}

fn within(what: &str, ratio: f64, allowed: RangeInclusive<f64>) -> Result<()> {
    println!("{what}: {ratio:.3}");
    if allowed.contains(&ratio) { Ok(()) } else { Err(format!("{what} is not in {allowed:?}").into()) }
}
