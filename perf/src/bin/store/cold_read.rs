//! The case `cold-read`: how much of the device's speed a consumer gets whose backlog is in no cache.
//! `perf/WORKLOADS.md#a-backlog-on-the-device` has the method.

use crate::setup::{READ_RATIO_MIN, Setup, drop_from_page_cache, in_mib, verdict};
use harness::subject::Pollux;
use harness::topics::{LogDirSpace, prepare_topic};
use harness::usage::{PausedProcesses, device_bytes_read};
use harness::{BrokerProcess, Result};
use perf::compare::{Comparison, spread};
use perf::cpu_time::CpuSample;
use perf::direct_reader::DirectReader;
use perf::perf_report::PerfReport;
use std::num::{NonZeroU16, NonZeroU64, NonZeroUsize};

const TOPIC: &str = "cold";
const SPEED_RATIO_MIN: f64 = 0.8;
/// The namespace has so many MiB beside one and a half times the backlog.
const SPARE_MIB: u64 = 2048;

#[derive(clap::Args)]
pub struct ColdReadOptions {
    /// The MiB of the backlog, in records of 1 KiB
    #[arg(long, default_value = "2048", default_value_if("quick", "true", "512"))]
    mib: NonZeroU64,
    #[arg(long, default_value = "12")]
    partitions: NonZeroU16,
    /// The batch.size of the producer that writes the backlog
    #[arg(long, default_value = "131072")]
    batch_bytes: NonZeroUsize,
    /// The connections of the consumer. Each reads its share of the partitions
    #[arg(long, default_value = "1")]
    connections: NonZeroU16,
    /// The node's tail_cache, and its read_cache
    #[arg(long, default_value = "32")]
    cache_mib: NonZeroU64,
    /// Reads that the plain reader has in flight
    #[arg(long, default_value = "16")]
    depth: NonZeroUsize,
    /// The size of each read of the plain reader
    #[arg(long, default_value_t = 256)]
    read_kib: usize,
    #[arg(long, default_value = "5", default_value_if("quick", "true", "1"))]
    pairs: NonZeroU16,
    #[command(flatten)]
    setup: Setup,
}

/// One pass of the consumer or of the plain reader.
struct Pass {
    mib_per_second: f64,
    cpu_seconds: f64,
    /// Bytes from the device for each byte that was read.
    read_ratio: f64,
}

impl Pass {
    /// Measures what these processes read. `read` gets so many bytes, and returns its seconds.
    fn measure(name: &str, pids: &[u32], bytes: u64, read: impl FnOnce() -> Result<f64>) -> Result<Pass> {
        let before = device_bytes_read(pids)?;
        let cpu = CpuSample::take(pids)?;
        let mib_per_second = in_mib(bytes) / read()?;
        let cpu_seconds = cpu.spent_since()?.as_secs_f64();
        let read_ratio = (device_bytes_read(pids)? - before) as f64 / bytes as f64;
        println!("  {name:12} {mib_per_second:6.0} MiB/s, {read_ratio:.3} device bytes per byte");
        Ok(Pass { mib_per_second, cpu_seconds, read_ratio })
    }
}

impl ColdReadOptions {
    /// Returns whether the requirement holds.
    pub fn run(&self) -> Result<bool> {
        let ColdReadOptions { mib, partitions, depth, read_kib, .. } = *self;
        println!("cold-read: {mib} MiB in {partitions} partitions, against {depth} direct reads of {read_kib} KiB");
        let mut node = self.node_with_backlog()?;
        let backlog_bytes = LogDirSpace::describe(node.address())?.held_bytes();
        let reader = DirectReader::open(&node.data().join("namespace"), read_kib << 10)?;
        println!(
            "  the batches have {:.0} MiB, and the file {:.0} MiB of data",
            in_mib(backlog_bytes),
            in_mib(reader.bytes())
        );
        let mut plain = Vec::new();
        let mut consumed = Vec::new();
        for pair in 0..self.pairs.get() {
            for is_plain in [pair % 2 == 0, pair % 2 == 1] {
                rustix::fs::sync();
                drop_from_page_cache(node.data())?;
                if is_plain {
                    plain.push(self.read_plainly(&node, &reader)?);
                } else {
                    consumed.push(self.consume(&node, backlog_bytes)?);
                }
            }
        }
        node.stop()?;
        if plain.iter().chain(&consumed).any(|pass| pass.read_ratio < READ_RATIO_MIN) {
            return Ok(verdict(false, "a cache has served the reads: raise --mib, or put TMPDIR on a disk"));
        }
        let speeds = |passes: &[Pass]| passes.iter().map(|pass| pass.mib_per_second).collect::<Vec<_>>();
        let speed = Comparison::of_pairs("MiB/s", &speeds(&plain), &speeds(&consumed)).ok_or("no pair was measured")?;
        println!("  MiB/s of the plain reader {:.0}, of the consumer {:.0}", speed.reference, speed.subject);
        let of_one_cpu: Vec<f64> = consumed.iter().map(|pass| in_mib(backlog_bytes) / pass.cpu_seconds).collect();
        let of_one_cpu = spread(&of_one_cpu).ok_or("no pair was measured")?;
        println!("  MiB for each second of the node's CPU time {of_one_cpu:.0}");
        let finding = format!(
            "the consumer reaches {:.2} of the plain reader, required: at least {SPEED_RATIO_MIN}",
            speed.ratio
        );
        Ok(verdict(speed.ratio.median >= SPEED_RATIO_MIN, &finding))
    }

    fn node_with_backlog(&self) -> Result<Pollux> {
        let size = |name: &str, mib: u64| format!("{name}=\"{mib}MiB\"");
        let own = vec![
            size("data.size", self.mib.get() * 3 / 2 + SPARE_MIB),
            size("tail_cache", self.cache_mib.get()),
            size("read_cache", self.cache_mib.get()),
        ];
        // The node is stopped while the plain reader runs.
        let node = self.setup.pollux_with(own, &[("broker.session.timeout.ms", "3600000")])?;
        prepare_topic(node.address(), TOPIC, self.partitions.get().into(), &[])?;
        let records = (self.mib.get() << 10).to_string();
        let batch_size = format!("batch.size={}", self.batch_bytes);
        let words = ["produce", "--num-records", &records, "--command-property", &batch_size];
        PerfReport::of_run(node.address(), TOPIC, &words)?;
        Ok(node)
    }

    fn consume(&self, node: &Pollux, backlog_bytes: u64) -> Result<Pass> {
        let words = ["consume", "--connections", &self.connections.to_string()];
        let read = || PerfReport::of_run(node.address(), TOPIC, &words)?.seconds();
        Pass::measure("consumer", &node.pids()?, backlog_bytes, read)
    }

    fn read_plainly(&self, node: &Pollux, reader: &DirectReader) -> Result<Pass> {
        let _node = PausedProcesses::begin(node.pids()?)?;
        let read = || Ok(reader.read_all(self.depth)?.as_secs_f64());
        Pass::measure("plain reader", &[std::process::id()], reader.bytes(), read)
    }
}
