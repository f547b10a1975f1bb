//! The case `clearing`: what a producer notices while the node clears a deleted topic. `perf/STORE.md` has the method.

use crate::setup::{Setup, in_mib, verdict};
use harness::topics::{delete_topic, prepare_topic};
use harness::{BrokerProcess, Result};
use perf::compare::Comparison;
use perf::perf_report::PerfReport;
use std::num::{NonZeroU16, NonZeroU32};

const OLD: &str = "old";
const LIVE: &str = "live";
const PARTITIONS: i32 = 12;
const P99_RATIO_MAX: f64 = 1.5;
const FIGURES: [&str; 3] = ["p50 in ms", "p99 in ms", "read MiB"];

#[derive(clap::Args)]
pub struct ClearingOptions {
    /// The MiB of the topic that is deleted
    #[arg(long, default_value = "2048", default_value_if("quick", "true", "64"))]
    mib: NonZeroU32,
    /// Records of 1 KiB that the producer sends in a second
    #[arg(long, default_value = "2000")]
    rate: NonZeroU32,
    /// How long the producer sends. The clearing begins only 20 s after the deletion, so give more than that
    #[arg(long, default_value = "45", default_value_if("quick", "true", "25"))]
    seconds: NonZeroU16,
    #[arg(long, default_value = "3", default_value_if("quick", "true", "1"))]
    pairs: NonZeroU16,
    #[command(flatten)]
    setup: Setup,
}

impl ClearingOptions {
    /// Returns whether the requirement holds.
    pub fn run(&self) -> Result<bool> {
        println!("clearing: {} MiB, beside {} records a second", self.mib, self.rate);
        let (mut kept, mut deleted) = (Vec::new(), Vec::new());
        for pair in 0..self.pairs.get() {
            for deletes in [pair % 2 == 0, pair % 2 == 1] {
                if deletes { &mut deleted } else { &mut kept }.push(self.window(deletes)?);
            }
        }
        if kept.iter().zip(&deleted).any(|([.., without], [.., with])| *with < without + 1.0) {
            return Ok(verdict(false, "the node has not begun to clear: raise --seconds"));
        }
        let compare = |at: usize| {
            let column = |windows: &[[f64; 3]]| windows.iter().map(|window| window[at]).collect::<Vec<f64>>();
            Comparison::of_pairs(FIGURES[at], &column(&kept), &column(&deleted)).ok_or("no pair was measured")
        };
        let (p50, p99) = (compare(0)?, compare(1)?);
        println!("  {p50}\n  {p99}");
        let finding = format!("the deletion multiplies the p99 by {:.2}, required: at most {P99_RATIO_MAX}", p99.ratio);
        Ok(verdict(p99.ratio.median <= P99_RATIO_MAX, &finding))
    }

    /// Returns the `FIGURES` of a new node.
    fn window(&self, deletes: bool) -> Result<[f64; 3]> {
        let mib = u64::from(self.mib.get());
        let mut node = self.setup.pollux(2 * mib + 2048, &[])?;
        for topic in [OLD, LIVE] {
            prepare_topic(node.address(), topic, PARTITIONS, &[])?;
        }
        PerfReport::of_run(node.address(), OLD, &["produce", "--num-records", &(mib << 10).to_string()])?;
        rustix::fs::sync();
        let read = || -> Result<f64> {
            Ok(node.metric("pollux_device_read_bytes_total")? - node.metric("pollux_scrub_read_bytes_total")?)
        };
        let before = read()?;
        if deletes {
            delete_topic(node.address(), OLD)?;
        }
        let words =
            format!("produce --duration {} --throughput {} --command-property linger.ms=0", self.seconds, self.rate);
        let report = PerfReport::of_run(node.address(), LIVE, &Vec::from_iter(words.split(' ')))?;
        let figures = [report.percentile_millis(50)?, report.percentile_millis(99)?, in_mib((read()? - before) as u64)];
        println!("  {:8} {FIGURES:?}: {figures:.2?}", if deletes { "deleted" } else { "kept" });
        node.stop()?;
        Ok(figures)
    }
}
