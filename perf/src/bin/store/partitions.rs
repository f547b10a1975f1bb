//! The case `partitions`: what many partitions cost in memory, in the time of a start, and in writes to the device.

use crate::setup::{Setup, in_mib, time_until_served, verdict};
use harness::usage::{device_bytes_written, proportional_bytes, usage};
use harness::{BrokerProcess, Result};
use perf::compare::{Comparison, judge, spread};
use perf::loads::numbered_topics::NumberedTopics;
use perf::restarts::kill;
use rustix::fs::{major, minor};
use std::num::{NonZeroU16, NonZeroUsize};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

const START_RATIO_MAX: f64 = 0.1;
/// The size of the batch that each partition gets between two kills.
const SMALL_BATCH_BYTES: usize = 1000;
/// The position of the written sectors in the file `stat` of a block device, and their size.
const SECTORS_WRITTEN_FIELD: usize = 6;
const SECTOR_BYTES: u64 = 512;

#[derive(clap::Args)]
pub struct PartitionsOptions {
    /// Numbers of partitions, with commas between. Each gets new nodes. Memory and start are judged at the last one
    #[arg(long, value_delimiter = ',', default_value = "1,100,10000", default_value_if("quick", "true", "200"))]
    partitions: Vec<NonZeroUsize>,
    /// The records that each node gets
    #[arg(long, default_value_t = 1024, default_value_if("quick", "true", "32"))]
    records_mib: usize,
    #[arg(long, default_value = "16384")]
    batch_bytes: NonZeroUsize,
    /// The size of Pollux's namespace
    #[arg(long, default_value_t = 8192, default_value_if("quick", "true", "512"))]
    mib: u64,
    /// Seconds without requests, before the program reads the memory and the written bytes
    #[arg(long, default_value_t = 3, default_value_if("quick", "true", "1"))]
    idle: u64,
    /// How often each broker starts after kill -9
    #[arg(long, default_value = "3", default_value_if("quick", "true", "1"))]
    pairs: NonZeroU16,
    /// Leave Apache Kafka out, and so judge nothing
    #[arg(long)]
    pollux_only: bool,
    #[command(flatten)]
    setup: Setup,
}

/// A node that was filled, measured and killed.
struct FilledNode {
    node: Box<dyn BrokerProcess>,
    topics: NumberedTopics,
    idle_proportional_bytes: u64,
    start_seconds: Vec<f64>,
}

impl PartitionsOptions {
    /// Returns whether the requirements hold.
    pub fn run(&self) -> Result<bool> {
        println!("partitions: {} MiB of records in batches of {} bytes", self.records_mib, self.batch_bytes);
        println!("                      idle memory in MiB   bytes written per byte of records");
        println!("  broker  partitions       PSS       RSS     by its processes   to the disk");
        let mut nodes = Vec::new();
        for partitions in &self.partitions {
            nodes.clear();
            if !self.pollux_only {
                nodes.push(self.fill(Box::new(self.setup.kafka(&[], &[])?), partitions.get())?);
            }
            nodes.push(self.fill(Box::new(self.setup.pollux(self.mib, &[])?), partitions.get())?);
        }
        for _ in 0..self.pairs.get() {
            nodes.iter_mut().try_for_each(FilledNode::start_and_kill)?;
        }
        let [kafka, pollux] = &nodes[..] else {
            let seconds =
                nodes.last().and_then(|pollux| spread(&pollux.start_seconds)).ok_or("no start was measured")?;
            println!("  seconds until ready: {seconds:.3}");
            return Ok(true);
        };
        let starts = Comparison::of_pairs("ready in s", &kafka.start_seconds, &pollux.start_seconds);
        let starts = starts.ok_or("no start was measured")?;
        println!("  {starts}");
        let memory = pollux.idle_proportional_bytes as f64 / kafka.idle_proportional_bytes as f64;
        Ok(verdict(memory < 1.0, &format!("the ratio of the idle memory is {memory:.3}, required: below 1"))
            & judge("the ratio of the time until ready", starts.ratio.median, START_RATIO_MAX))
    }

    fn fill(&self, mut node: Box<dyn BrokerProcess>, partitions: usize) -> Result<FilledNode> {
        let mut topics = NumberedTopics::create(node.address(), partitions)?;
        let pids = node.pids()?;
        rustix::fs::sync();
        let by_processes_before = device_bytes_written(&pids)?;
        let to_disk_before = disk_bytes_written();
        let batch_bytes = self.batch_bytes.get();
        topics.send_rounds((self.records_mib << 20).div_ceil(partitions * batch_bytes), batch_bytes)?;
        std::thread::sleep(Duration::from_secs(self.idle));
        rustix::fs::sync();
        let per_byte = |bytes: u64| bytes as f64 / topics.acknowledged_bytes() as f64;
        let by_processes = per_byte(device_bytes_written(&pids)? - by_processes_before);
        let to_disk = disk_bytes_written().zip(to_disk_before).map_or(f64::NAN, |(now, before)| per_byte(now - before));
        let idle_proportional_bytes = proportional_bytes(&pids)?;
        let proportional = in_mib(idle_proportional_bytes);
        let resident = in_mib(usage(&pids)?.resident_bytes);
        let name = node.name();
        println!("  {name:7} {partitions:10} {proportional:9.1} {resident:9.1} {by_processes:20.3} {to_disk:13.3}");
        kill(node.as_mut())?;
        Ok(FilledNode { node, topics, idle_proportional_bytes, start_seconds: Vec::new() })
    }
}

impl FilledNode {
    /// Measures a start. Then writes to every partition, so that the next start has something to recover, too.
    fn start_and_kill(&mut self) -> Result<()> {
        // The writes of the other broker must not disturb this one.
        rustix::fs::sync();
        let seconds = time_until_served(self.node.as_mut(), &self.topics)?.as_secs_f64();
        println!("  {} is ready {seconds:.3} s after its start", self.node.name());
        self.start_seconds.push(seconds);
        self.topics.send_rounds(1, SMALL_BATCH_BYTES)?;
        kill(self.node.as_mut())
    }
}

/// What all processes and the file system have written to the disk of TMPDIR. `None` if that is no block device.
fn disk_bytes_written() -> Option<u64> {
    let device = std::env::temp_dir().metadata().ok()?.dev();
    let counters = std::fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device))).ok()?;
    Some(counters.split_whitespace().nth(SECTORS_WRITTEN_FIELD)?.parse::<u64>().ok()? * SECTOR_BYTES)
}
