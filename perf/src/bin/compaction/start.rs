//! The scenario `start`: a node whose `__consumer_offsets` received many commits starts nearly as fast as a fresh one.

use crate::keyed_log::read_partition;
use crate::setup::{MIB, Setup};
use harness::subject::Pollux;
use harness::{BrokerProcess, Result};
use perf::loads::committing_groups::CommittingGroups;
use perf::restarts::{compare_starts, wait_until_cleaned};
use std::time::Instant;

/// Kafka's default of `offsets.topic.num.partitions`.
const OFFSETS_PARTITIONS: i32 = 50;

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
        let holds = compare_starts(&mut fresh, &mut used, &mut groups, setup.pairs())?;
        fresh.stop()?;
        used.stop()?;
        Ok(holds)
    }
}
