//! A rolling upgrade, as `controlplane/pollux/docs/upgrades.md` describes it, under all workloads and with faults.

use super::faults::MixedRun;
use super::mixture::Mixture;
use super::old_release;
use crate::Result;
use crate::cluster::Prepared;
use crate::commands::invocation::{expect_equal, expect_text};
use crate::tools::need;
use harness::cluster::{Cluster, ClusterOptions, Product, Release, VOTERS};
use harness::{NODE_PATIENCE, java, process, subject, wait};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A busy machine may cause further elections.
const ELECTIONS_MAX: u32 = 5;

#[derive(Clone, clap::Args)]
pub struct Upgrade {
    /// The old release. It is built from git once, and kept in target/releases
    #[arg(long, value_name = "COMMIT", default_value = "ea6814eb")]
    from: String,
    /// Use this as the old release, and build nothing
    #[arg(long, value_name = "EXECUTABLE", conflicts_with = "from")]
    old: Option<PathBuf>,
    /// Faults after the upgrade of each node. Eight have one of every kind
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(..=1000))]
    faults: u32,
}

/// The nodes that run one release.
struct Side {
    /// What `pollux version` prints.
    version: String,
    nodes: Vec<i32>,
}

impl Side {
    fn of(executable: &Path, nodes: Vec<i32>) -> Result<Side> {
        let mut command = Command::new(executable);
        command.arg("version");
        let name = executable.display().to_string();
        let version = need(process::run(command, &name, b"", NODE_PATIENCE)?, &name)?.out.trim().to_owned();
        Ok(Side { version, nodes })
    }

    /// Asks the executables of the running processes.
    fn ensure_running(&self, run: &mut MixedRun<'_>) -> Result<()> {
        for id in &self.nodes {
            expect_equal(run.cluster().member(*id).running()?.version()?, self.version.as_str())?;
            println!("node {id} runs {}", self.version);
        }
        Ok(())
    }

    /// Makes one of these nodes the active controller.
    fn take_the_lead(&self, run: &mut MixedRun<'_>) -> Result<()> {
        for _ in 0..ELECTIONS_MAX {
            let active = run.cluster().active_controller()?;
            if self.nodes.contains(&active) {
                println!("node {active} leads the quorum");
                return Ok(());
            }
            elect(run.cluster(), self.nodes[0], active)?;
            run.recover()?;
        }
        Err(format!("none of the nodes {:?} wins an election", self.nodes).into())
    }
}

/// Of two voters with equal logs, the same one may win each time. So the third voter misses a record first.
fn elect(cluster: &mut Cluster, wanted: i32, active: i32) -> Result<()> {
    let rival = (1..=VOTERS).find(|id| ![wanted, active].contains(id)).ok_or("the quorum has no third voter")?;
    println!("killing node {rival} and then node {active}, so that node {wanted} wins the election");
    cluster.member(rival).kill()?;
    let end = cluster.quorum()?.current_voters.iter().map(|voter| voter.log_end_offset).max();
    wait::until("a new record of metadata", NODE_PATIENCE, || {
        Ok((Some(cluster.quorum()?.high_watermark) > end).then_some(()))
    })?;
    cluster.member(active).kill()?;
    cluster.member(rival).launch()?;
    cluster.active_controller().map(drop)
}

impl Upgrade {
    pub fn prepare(self, options: &mut ClusterOptions, seed: u64) -> Result<Prepared> {
        if options.product != Product::Pollux {
            return Err("upgrade replaces releases of Pollux: use migration to replace Apache Kafka".into());
        }
        let mut new = Side::of(&subject::program()?, Vec::new())?;
        let executable = self.old.map_or_else(|| old_release::executable(&java::workspace(), &self.from), Ok)?;
        let mut old = Side::of(&executable, (1..=VOTERS).collect())?;
        if old.version == new.version {
            return Err(format!("both executables are {}: name another with --from or --old", old.version).into());
        }
        old.nodes.rotate_left((seed % VOTERS as u64) as usize);
        options.program = Some(executable);
        let mixture = Mixture::draw(options, &[], self.faults * VOTERS as u32, seed)?;
        Ok(Box::new(move |shared| {
            let mut run = MixedRun::start(shared, mixture)?;
            old.ensure_running(&mut run)?;
            while let Some(id) = old.nodes.pop() {
                run.wait_for_tiering()?;
                // A release also has to open the data that an earlier one has left after a crash.
                replace(&mut run, id, new.nodes.len() == 1)?;
                new.nodes.push(id);
                let sides = Vec::from_iter([&old, &new].into_iter().filter(|side| !side.nodes.is_empty()));
                disturb(&mut run, sides, self.faults as usize)?;
            }
            run.finish()
        }))
    }
}

fn replace(run: &mut MixedRun<'_>, id: i32, kills: bool) -> Result<()> {
    println!("upgrading node {id} after a {}", if kills { "kill" } else { "clean stop" });
    let member = run.cluster().member(id);
    if kills { member.kill() } else { member.stop() }?;
    member.set_release(&Release::ThisPollux)?;
    let mut check = member.pollux("check")?;
    check.arg(member.data());
    let verdict = if kills { "status: recoverable" } else { "status: clean" };
    expect_text(&process::run(check, "pollux check", b"", NODE_PATIENCE)?.out, verdict)?;
    run.serve_without_a_node()?;
    run.recover()
}

/// Each release leads the quorum before its share of the faults. The victims are of both releases in turn.
fn disturb(run: &mut MixedRun<'_>, mut sides: Vec<&Side>, faults: usize) -> Result<()> {
    let active = run.cluster().active_controller()?;
    sides.sort_by_key(|side| !side.nodes.contains(&active));
    for (turn, leading) in sides.iter().enumerate() {
        leading.take_the_lead(run)?;
        for number in turn * faults / sides.len()..(turn + 1) * faults / sides.len() {
            run.cause_fault(&sides[number % sides.len()].nodes)?;
        }
    }
    sides.iter().try_for_each(|side| side.ensure_running(run))
}
