//! Measures loads as production has them: three replicas, acks=all, keyed records of 1 KiB, and consumers at the end of the
//! logs. The clients are librdkafka's.
//!
//! `shapes.py` gets the address, the topic, the numbers of a `Shape` and the seconds. It prints a line when its consumers
//! wait, and begins when it gets a line. At the end it prints the p50 and the p99 from send to delivery, in ms.

use super::side_by_side::SideBySide;
use crate::Result;
use crate::applications::python_program;
use crate::node::BrokerProcess;
use harness::cluster::{Cluster, Product};
use harness::usage::usage;
use perf::compare::judge;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

struct Shape {
    /// The topic has this name too.
    name: &'static str,
    partitions: u64,
    records_a_second: u64,
    linger_ms: u64,
    /// Each reads all records.
    consumers: u64,
}

const BUSY: Shape = Shape { name: "busy", partitions: 48, records_a_second: 4000, linger_ms: 5, consumers: 2 };
const QUIET: Shape = Shape { name: "quiet", partitions: 48, records_a_second: 200, linger_ms: 0, consumers: 1 };
const WIDE: Shape = Shape { name: "wide", partitions: 900, ..QUIET };
const REPLICATED_BYTES: f64 = 3.0 * 1024.0;
const FIGURES: [&str; 4] = ["CPU us/record", "p50 in ms", "p99 in ms", "disk bytes/byte"];
/// The limit for Pollux's CPU time under the load `wide`, divided by its CPU time under `quiet`.
const WIDE_RATIO_MAX: f64 = 1.5;
const WARM_UP_SECONDS: u64 = 5;

#[derive(Clone, Copy, clap::Args)]
pub struct Shapes {
    /// Use durability=flush instead of durability=cache. Kafka keeps its default
    #[arg(long)]
    pub flush: bool,
    /// Windows of each cluster for each load
    #[arg(long, default_value_t = 3)]
    pairs: usize,
    /// The length of a window
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(2..))]
    seconds: u64,
    /// Seconds of load in which Kafka's JVMs compile their code
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u64).range(2..))]
    warm_up: u64,
}

impl Shapes {
    pub fn measure(self, clusters: &mut SideBySide) -> Result<()> {
        let mut cpu_times = Vec::new();
        let mut holds = true;
        for shape in [BUSY, QUIET, WIDE] {
            for cluster in clusters.both() {
                cluster.create_topic(shape.name, shape.partitions as i32, &[])?;
                let is_cold = cluster.product() == Product::Kafka && shape.name == BUSY.name;
                window(cluster, &shape, if is_cold { self.warm_up } else { WARM_UP_SECONDS })?;
            }
            let rows = clusters.compare(shape.name, FIGURES, self.pairs, |it| window(it, &shape, self.seconds))?;
            holds &= judge("the ratio of the CPU time", rows[0].ratio.median, 1.0);
            cpu_times.push(rows[0].subject.median);
        }
        holds &= judge("the CPU time of Pollux in wide against quiet", cpu_times[2] / cpu_times[1], WIDE_RATIO_MAX);
        if holds { Ok(()) } else { Err("a requirement was missed".into()) }
    }
}

/// Returns the `FIGURES`.
fn window(cluster: &Cluster, shape: &Shape, seconds: u64) -> Result<[f64; 4]> {
    let numbers = [shape.partitions, shape.records_a_second, shape.linger_ms, shape.consumers, seconds];
    let mut command = python_program("shapes.py")?;
    command.arg(cluster.address().to_string()).arg(shape.name).args(numbers.map(|number| number.to_string()));
    let mut clients = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(clients.stdout.take().expect("it is a pipe")).lines();
    let mut next_line = || -> Result<String> { Ok(lines.next().ok_or("the clients have failed")??) };
    next_line()?;
    let pids = cluster.pids()?;
    let written = disk_bytes()?;
    let before = usage(&pids)?;
    writeln!(clients.stdin.take().expect("it is a pipe"))?;
    let delays = next_line()?;
    let cpu = usage(&pids)?.since(before).cpu;
    let written = disk_bytes()? - written;
    clients.wait()?;
    let (p50, p99) = delays.split_once(' ').ok_or("the clients have printed no latencies")?;
    let records = (shape.records_a_second * seconds) as f64;
    Ok([cpu.as_micros() as f64 / records, p50.parse()?, p99.parse()?, written as f64 / records / REPLICATED_BYTES])
}

/// The bytes that the machine has written to its disks, with all that waited in the page cache.
fn disk_bytes() -> Result<u64> {
    const WRITTEN_SECTORS_AT: usize = 6;
    rustix::fs::sync();
    let mut sectors = 0;
    for disk in std::fs::read_dir("/sys/block")? {
        let disk = disk?.path();
        // A loop device or a volume would count the same bytes again.
        if disk.join("device").exists() {
            let counts = std::fs::read_to_string(disk.join("stat"))?;
            sectors +=
                counts.split_whitespace().nth(WRITTEN_SECTORS_AT).ok_or("a disk has no counts")?.parse::<u64>()?;
        }
    }
    Ok(sectors * 512)
}
