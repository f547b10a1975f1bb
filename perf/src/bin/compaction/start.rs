//! The scenario `start`: a node whose `__consumer_offsets` received many commits starts nearly as fast as a fresh one.

use crate::committing_groups::CommittingGroups;
use crate::keyed_log::read_partition;
use crate::setup::{CLEANING_TIME_MAX, MIB, Setup, judge};
use perf::compare::spread;
use perf::nodes::subject::Pollux;
use perf::nodes::{BrokerProcess, ProcessesToKill, Result, process, wait};
use std::time::{Duration, Instant};

/// How many seconds longer than a fresh node the used one may take.
const DELAY_MAX: f64 = 1.0;
/// Kafka's default of `offsets.topic.num.partitions`.
const OFFSETS_PARTITIONS: i32 = 50;
/// The cleaner has nothing left to do if it begins no pass for this long after its backoff.
const QUIET_TIME: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
#[command(next_help_heading = "Options of start")]
pub struct StartOptions {
    /// Committed offsets. Each is a record of __consumer_offsets
    #[arg(long, default_value_t = 10_000_000)]
    commits: u64,
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    groups: u32,
    /// Partitions that each group commits in one request
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
}

impl StartOptions {
    /// Returns whether the requirement holds.
    pub fn run(&self, setup: &Setup) -> Result<bool> {
        let StartOptions { commits, groups, partitions } = *self;
        println!("start: {commits} commits of {groups} groups, {partitions} in each request");
        let topic =
            [("offsets.topic.segment.bytes", 1 << 20), ("offsets.topic.num.partitions", OFFSETS_PARTITIONS as u64)];
        let options = setup.broker_options(&topic);
        let (mut fresh, mut used) = (Pollux::start_new(&options)?, Pollux::start_new(&options)?);
        let (mut groups, began) = (CommittingGroups::new(used.address(), groups, partitions)?, Instant::now());
        groups.commit(commits.div_ceil(u64::from(self.groups) * partitions as u64))?;
        println!("  the commits took {:.0} s", began.elapsed().as_secs_f64());
        let passes = wait_until_cleaned(&used, setup.backoff())?;
        let (mut records, mut bytes) = (0, 0);
        for partition in 0..OFFSETS_PARTITIONS {
            let remains = read_partition(used.address(), "__consumer_offsets", partition)?;
            (records, bytes) = (records + remains.records, bytes + remains.bytes);
        }
        println!("  after {passes} passes, {records} records of {:.1} MiB remain", bytes as f64 / MIB);
        let mut holds = true;
        // The first kill finds the journal as the commits have left it.
        for (ending, end) in [("kill -9", kill as fn(&mut Pollux) -> Result<()>), ("a clean stop", Pollux::stop)] {
            let mut delays = Vec::new();
            for _ in 0..setup.pairs() {
                groups.commit(1)?;
                end(&mut used)?;
                end(&mut fresh)?;
                let reference = seconds(|| fresh.start())?;
                let subject = seconds(|| used.start().and_then(|()| groups.wait_for_offsets()))?;
                println!("  after {ending}: fresh node {reference:.3} s, used node {subject:.3} s");
                delays.push(subject - reference);
            }
            let delay = spread(&delays).ok_or("no start was measured")?;
            holds &= judge(&format!("the delay in seconds after {ending}"), delay.median, DELAY_MAX);
        }
        fresh.stop()?;
        used.stop()?;
        Ok(holds)
    }
}

fn seconds(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let began = Instant::now();
    work().map(|()| began.elapsed().as_secs_f64())
}

/// Kills all processes of the node, and waits until they have released their files.
fn kill(node: &mut Pollux) -> Result<()> {
    let pids = node.pids()?;
    node.kill(ProcessesToKill::Everything)?;
    let have_ended = || Ok((!pids.iter().any(|pid| process::is_alive(*pid))).then_some(()));
    wait::until("the end of the node", perf::nodes::NODE_PATIENCE, have_ended)
}

/// Waits until the cleaner has nothing left to do. Returns the number of its passes.
fn wait_until_cleaned(node: &Pollux, backoff: Duration) -> Result<f64> {
    let (mut passes, mut since) = (0.0, Instant::now());
    wait::until("the cleaner to become idle", CLEANING_TIME_MAX, || {
        let now = node.metric("pollux_cleaner_passes_total")?;
        if now != passes || node.metric("pollux_cleaner_running_passes")? > 0.0 {
            (passes, since) = (now, Instant::now());
        }
        Ok((since.elapsed() > backoff + QUIET_TIME).then_some(passes))
    })
}
