//! Damages random blocks of one node under load. The cluster has to repair them without an operator.

mod blocks;
mod topics;

use crate::cluster::SharedCluster;
use crate::cluster::faults::LoadedCluster;
use crate::cluster::tier::setup::{ensure, wall_millis};
use crate::node::{NODE_PATIENCE, free_ports};
use crate::tools::need;
use crate::{Result, metric, process, wait};
use base::Random;
use blocks::NamespaceFile;
use harness::cluster::{Cluster, RECOVERY};
use std::net::{Ipv4Addr, SocketAddr};
use topics::CheckedTopics;

const BUSY_SCRUB: &str = "scrub_interval_s=2";
/// The scrub then begins five minutes after the start.
const LATE_SCRUB: &str = "scrub_interval_s=86400";

#[derive(Clone, Copy, clap::Args)]
pub struct Decay {
    /// Blocks with records, indexes or checkpoints that each round damages
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(3..=1000))]
    blocks: u32,
    /// Run only this round
    #[arg(long, value_enum)]
    only: Option<Round>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Round {
    /// The node is stopped, and loses every block of its checkpoints
    Checkpoints,
    /// The node is stopped
    Stopped,
    /// The node is killed
    Killed,
    /// The node runs
    Running,
    /// The node runs without its scrub, so that a consumer meets the damage
    Read,
}

struct Campaign<'a> {
    cluster: &'a mut Cluster,
    topics: CheckedTopics,
    /// The node that decays, and where it has its metrics.
    victim: i32,
    metrics: SocketAddr,
    random: Random,
}

impl Decay {
    /// With small caches, consumers read from the device.
    pub fn settings() -> [String; 5] {
        [BUSY_SCRUB, "size=512MiB", "tail_cache=4MiB", "read_cache=4MiB", "log.cleaner.backoff.ms=500"]
            .map(str::to_owned)
    }

    pub fn run(self, shared: &mut SharedCluster, seed: u64) -> Result<()> {
        shared.check_at_the_end(topics::compare_replicas);
        let topics = CheckedTopics::fill(&mut shared.cluster, self.blocks, seed)?;
        let LoadedCluster { cluster, load } = shared.under_load()?;
        let victim = cluster.partitions(topics::HISTORY)?[0].leader_id;
        let metrics = SocketAddr::from((Ipv4Addr::LOCALHOST, free_ports(1)?[0]));
        cluster.member(victim).add_setting(&format!("metrics={metrics}"))?;
        let mut campaign = Campaign { cluster, topics, victim, metrics, random: Random::from_seed(seed) };
        campaign.stop_and_check()?;
        for round in self.only.as_ref().map_or(clap::ValueEnum::value_variants(), std::slice::from_ref) {
            campaign.damage(*round, self.blocks as usize)?;
            if *round == Round::Read {
                campaign.read_before_scrub()?;
            }
            campaign.wait_for_repair()?;
            load.wait_for_progress()?;
            campaign.stop_and_check()?;
        }
        cluster.recover()
    }
}

impl Campaign<'_> {
    /// The victim is stopped before, and runs afterwards.
    fn damage(&mut self, round: Round, count: usize) -> Result<()> {
        if round == Round::Read {
            self.cluster.member(self.victim).add_setting(LATE_SCRUB)?;
        }
        if matches!(round, Round::Killed | Round::Running | Round::Read) {
            self.cluster.recover()?;
        }
        let names = topics::names(self.cluster)?;
        let member = self.cluster.member(self.victim);
        if round == Round::Killed {
            member.kill()?;
        }
        let file = NamespaceFile::open(&member.namespace_file())?;
        // A start that finds no checkpoint drops all records, and would hide the other damage.
        let checkpoint_part = if round == Round::Running { 1 } else { 8 };
        let chosen = match round {
            Round::Checkpoints => file.checkpoint_blocks()?,
            _ => file.choose(count, checkpoint_part, &mut self.random)?,
        };
        file.damage(&chosen, &mut self.random)?;
        println!(
            "{round:?}: damaged {} blocks of node {}: {}",
            chosen.len(),
            self.victim,
            blocks::describe(&chosen, &names)
        );
        member.launch()?;
        member.wait_until_ready()
    }

    /// Afterwards, the victim restarts with its scrub, which has to find the rest.
    fn read_before_scrub(&mut self) -> Result<()> {
        let member = self.cluster.member(self.victim);
        self.topics.read_history(member.address)?;
        let patched = metric::sum(self.metrics, "pollux_repair_patched_bytes_total")?;
        let dropped = metric::sum(self.metrics, "pollux_repair_truncations_total")?;
        println!("  reads alone: {patched} bytes patched, {dropped} logs cut or emptied");
        ensure(patched + dropped > 0, "no read has met the damage")?;
        member.add_setting(BUSY_SCRUB)?;
        member.restart()
    }

    /// Reads and writes until a whole cycle of the scrub has found nothing, and all replicas are in sync.
    fn wait_for_repair(&mut self) -> Result<()> {
        let metrics = self.metrics;
        let value = |name: &str| metric::sum(metrics, &format!("pollux_{name}"));
        let address = self.cluster.member(self.victim).address;
        let damaged_at = wall_millis() as u64 / 1000;
        self.topics.read_history(address)?;
        wait::until("a cycle of the scrub without damage", 3 * RECOVERY, || {
            self.topics.advance(self.cluster)?;
            Ok((value("scrub_cycle_began_seconds")? > damaged_at && value("scrub_damaged_offsets")? == 0).then_some(()))
        })?;
        self.cluster.recover()?;
        self.topics.read_history(address)?;
        self.topics.read_table(self.cluster)?;
        let patched = value("repair_patched_bytes_total")?;
        let dropped = value("repair_truncations_total")?;
        let rewritten = value("scrub_repairs_total")?;
        println!(
            "  {patched} bytes patched, {dropped} logs cut or emptied, {rewritten} indexes or checkpoints rewritten"
        );
        ensure(patched + dropped + rewritten > 0, "the node has repaired nothing")
    }

    /// `pollux check` reads all data, and fails unless the namespace is clean.
    fn stop_and_check(&mut self) -> Result<()> {
        let member = self.cluster.member(self.victim);
        member.stop()?;
        member.ensure_no_crash()?;
        let mut command = member.pollux("check")?;
        command.arg(member.data());
        need(process::run(command, "check", b"", NODE_PATIENCE)?, "pollux check").map(drop)
    }
}
