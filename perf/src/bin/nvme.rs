//! `nvme` measures Pollux with SPDK against SPDK's own target on loopback (perf/NVME.md).
//!
//! It needs the feature `spdk`, `nvmf_tgt` and `spdk_nvme_perf` on the PATH, and two CPUs.
#![forbid(unsafe_code)]

use arena::ArenaSize;
use base::{BLOCK_SIZE, Block, BlockRange, CoreId, Monotonic, Now, Random, WallMillis};
use clap::{Parser, ValueEnum};
use harness::memory_file::MemoryFile;
use harness::nvme_target::{NvmeTarget, TargetOptions};
use harness::produce::one_record_at;
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess, NODE_PATIENCE, ProcessesToKill, Result, TargetFault, process, wait};
use nvme_device::spdk::SpdkOptions;
use nvme_device::{DeviceOpenOptions, QueueOptions};
use nvme_plan::{Class, DeviceRequest, Namespace, Operation, Plan, Promise, Token};
use perf::client::{Connection, produce_request};
use perf::compare::spread;
use std::process::Command;
use std::time::{Duration, Instant};
use wire::messages::ProduceRequest;

/// The CPU of this program, of SPDK's perf program, and of the node.
const CPU: usize = 1;
const WINDOW: Duration = Duration::from_secs(2);
/// Size of a drive. It holds all records of two windows.
const DRIVE_BYTES: u64 = 1 << 30;
const TOPIC: &str = "nvme";
/// Sums that an estimate draws.
const DRAWS: usize = 1_000_000;

#[derive(Clone, Copy, ValueEnum)]
enum Scenario {
    /// Writes of 4 KiB through `Namespace`, against SPDK's perf program
    Writes,
    /// The return of a target that died, against a restart of the data plane
    Return,
    /// The latency of a produce request on a drive with power-loss protection
    Estimate,
}

#[derive(Parser)]
struct Arguments {
    #[arg(value_enum)]
    scenario: Scenario,
    /// Alternating measurements of each kind
    #[arg(long, default_value_t = 9)]
    pairs: usize,
}

/// Latencies in microseconds, in ascending order.
struct Latencies(Vec<f64>);

impl Latencies {
    fn new(mut micros: Vec<f64>) -> Latencies {
        micros.sort_by(f64::total_cmp);
        Latencies(micros)
    }

    fn percentile(&self, percent: usize) -> f64 {
        self.0[self.0.len() * percent / 100]
    }

    /// The distribution of the sum of two independent stages.
    fn plus(&self, other: &Latencies) -> Latencies {
        let mut random = Random::from_seed(1);
        let mut draw = |from: &Latencies| from.0[random.below(from.0.len() as u64) as usize];
        Latencies::new((0..DRAWS).map(|_| draw(self) + draw(other)).collect())
    }
}

/// Pairs of figures by name.
#[derive(Default)]
struct Table(Vec<(&'static str, Vec<(f64, f64)>)>);

impl Table {
    fn add(&mut self, name: &'static str, one: f64, other: f64) {
        match self.0.iter_mut().find(|(known, _)| *known == name) {
            Some((_, pairs)) => pairs.push((one, other)),
            None => self.0.push((name, vec![(one, other)])),
        }
    }

    fn print(&self) {
        for (name, pairs) in &self.0 {
            let of = |figure: fn(&(f64, f64)) -> f64| {
                spread(&pairs.iter().map(figure).collect::<Vec<_>>()).expect("a row has a pair")
            };
            let (one, other, ratio) = (of(|pair| pair.0), of(|pair| pair.1), of(|pair| pair.0 / pair.1));
            println!("{name}: {one:.0} against {other:.0}, ratio {ratio:.2}");
        }
    }
}

/// Starts a target that polls. Its file is filled first, so that no write waits for a new page.
fn target() -> Result<NvmeTarget> {
    NvmeTarget::start_new(TargetOptions { bytes: DRIVE_BYTES, polls: true, is_filled: true, ..Default::default() })
}

/// Writes consecutive blocks for a `WINDOW`, with `depth` writes in flight.
fn own_writes(target: &mut NvmeTarget, depth: usize, promise: Promise) -> Result<Latencies> {
    let device = nvme_device::open(&DeviceOpenOptions::Spdk(SpdkOptions::new(target.transport_id().parse()?, 1)))?;
    let (mut queue, began) = (device.attach(&QueueOptions::default())?, Instant::now());
    let mut clock = || Now { monotonic: Monotonic::ZERO + began.elapsed(), wall: WallMillis(0) };
    let arena = nvme_device::arena_for(&mut queue, &mut clock, CoreId(0), ArenaSize { bytes: 1, oversized_max: 0 })?;
    let bytes = arena.copy(&[1; BLOCK_SIZE]).ok_or("the arena is full")?;
    let (mut plan, mut completions, mut micros) = (Plan::new(), Vec::new(), Vec::new());
    let (mut blocks, end) = ((0..queue.geometry().blocks).cycle(), clock().monotonic + WINDOW);
    loop {
        let now = clock();
        for completion in completions.drain(..) {
            let nvme_plan::Completion { token: Token(submitted), result, .. } = completion;
            micros.push(result.map(|()| (now.monotonic.0 - submitted) as f64 / 1e3)?);
        }
        if now.monotonic < end {
            for block in blocks.by_ref().take(depth - queue.in_flight() - plan.len()) {
                let operation =
                    Operation::Write { range: BlockRange::new(Block(block), 1), bytes: bytes.clone(), promise };
                let (token, deadline) = (Token(now.monotonic.0), Some(now.monotonic + NODE_PATIENCE));
                plan.push_back(DeviceRequest { token, class: Class::Commit, deadline, operation });
            }
            queue.submit_plan(now, &mut plan);
        } else if queue.in_flight() == 0 {
            return Ok(Latencies::new(micros));
        }
        queue.poll(now, depth, &mut completions);
    }
}

/// The same by SPDK's perf program. Returns p50 and p99 in microseconds, and the writes per second.
fn spdks_writes(target: &mut NvmeTarget, depth: usize) -> Result<[f64; 3]> {
    // This ends the reservation that Pollux has left.
    target.begin(TargetFault::Removal)?;
    target.end(TargetFault::Removal)?;
    let options =
        format!("--no-huge -s 256 -c {:#x} -w write -o 4096 -q {depth} -t {} -L -r", 1 << CPU, WINDOW.as_secs());
    let mut command = Command::new("spdk_nvme_perf");
    command.args(options.split(' ')).arg(target.transport_id());
    let ran = process::run(command, "spdk_nvme_perf", b"", NODE_PATIENCE)?;
    let figure = |name: &str| {
        let line = ran.out.lines().filter_map(|line| line.split_once(':')).find(|(label, _)| label.trim() == name);
        let number = line.and_then(|(_, rest)| rest.split_whitespace().next()?.trim_end_matches("us").parse().ok());
        number.filter(|_| ran.success).ok_or_else(|| format!("spdk_nvme_perf gave no {name}: {}{}", ran.out, ran.err))
    };
    Ok([figure("50.00000%")?, figure("99.00000%")?, figure("Total")?])
}

fn writes(pairs: usize, table: &mut Table) -> Result<()> {
    let target = &mut target()?;
    for _ in 0..pairs {
        let plain = own_writes(target, 1, Promise::Accepted)?;
        let [p50, p99, _] = spdks_writes(target, 1)?;
        table.add("depth 1, p50 in us", plain.percentile(50), p50);
        table.add("depth 1, p99 in us", plain.percentile(99), p99);
        table.add("depth 1 with a flush, p50 in us", own_writes(target, 1, Promise::Flushed)?.percentile(50), p50);
        let rate = own_writes(target, 32, Promise::Accepted)?.0.len() as f64 / WINDOW.as_secs_f64();
        table.add("depth 32, writes per second", rate, spdks_writes(target, 32)?[2]);
    }
    Ok(())
}

/// Starts a node with one topic, on a target of its own or else on the device that the options name.
fn node(options: BrokerOptions, on_target: bool) -> Result<Pollux> {
    let mut node = Pollux::prepare(&options)?;
    if on_target {
        node.format_on(target()?)?;
    }
    node.start()?;
    harness::topics::prepare_topic(node.address(), TOPIC, 1, &[])?;
    Ok(node)
}

/// A request with one record of 1 KiB.
fn request() -> ProduceRequest {
    produce_request(TOPIC, 0, one_record_at(WallMillis(1), &[1; 1024]).into(), -1, NODE_PATIENCE)
}

fn produce(connection: &mut Connection, request: &ProduceRequest) -> Result<()> {
    match connection.call(11, request)?.responses[0].partition_responses[0].error_code {
        0 => Ok(()),
        code => Err(format!("Produce answers {code}").into()),
    }
}

/// Returns the milliseconds from now until the node has acknowledged a record.
fn until_served(node: &Pollux) -> Result<f64> {
    let began = Instant::now();
    let attempt = || produce(&mut Connection::open(node.address(), NODE_PATIENCE)?, &request());
    wait::until("an acknowledgement", NODE_PATIENCE, || Ok(attempt().ok()))?;
    Ok(began.elapsed().as_secs_f64() * 1e3)
}

fn returns(pairs: usize, table: &mut Table) -> Result<()> {
    let absences =
        [("ms after an absence of 2 s", Duration::from_secs(2)), ("ms after an immediate return", Duration::ZERO)];
    for (name, absence) in absences.repeat(pairs) {
        // The supervisor of a new node restarts its data plane after the shortest pause.
        let mut node = node(BrokerOptions::default(), true)?;
        until_served(&node)?;
        node.kill(ProcessesToKill::Dataplane)?;
        let restart = until_served(&node)?;
        node.kill(ProcessesToKill::Target(TargetFault::Death, Some(absence)))?;
        table.add(name, until_served(&node)?, restart);
        node.stop()?;
    }
    Ok(())
}

/// Measures twice, and returns the second result. The first window fills the caches, which causes page faults. A node
/// on hugepages has none.
fn warm_latencies(node: &Pollux) -> Result<Latencies> {
    produce_latencies(node)?;
    produce_latencies(node)
}

/// Sends one request at a time for a `WINDOW`.
fn produce_latencies(node: &Pollux) -> Result<Latencies> {
    let (mut connection, request) = (Connection::open(node.address(), NODE_PATIENCE)?, request());
    let (end, mut micros) = (Instant::now() + WINDOW, Vec::new());
    while Instant::now() < end {
        let began = Instant::now();
        produce(&mut connection, &request)?;
        micros.push(began.elapsed().as_secs_f64() * 1e6);
    }
    Ok(Latencies::new(micros))
}

/// A request has two stages. The first is all but the device: client, kernel TCP and node, measured with a node whose
/// commits are copies into memory. The second is one write without a flush, since the drive's cache is safe. The target
/// stands in for the drive: both put the block into memory. The same sum with a flush predicts a real node on the
/// target, and so tests the method.
fn estimate(pairs: usize, table: &mut Table) -> Result<()> {
    for _ in 0..pairs {
        let file = MemoryFile::new(DRIVE_BYTES)?;
        file.fill()?;
        let own = vec![
            "durability=cache".to_owned(),
            format!("device={}", file.path().display()),
            format!("size={DRIVE_BYTES}"),
        ];
        let mut in_memory = node(BrokerOptions { own, ..BrokerOptions::default() }, false)?;
        let rest = warm_latencies(&in_memory)?;
        in_memory.stop()?;
        let mut target = target()?;
        let write = own_writes(&mut target, 1, Promise::Accepted)?;
        let flushed = own_writes(&mut target, 1, Promise::Flushed)?;
        drop(target);
        let mut real = node(BrokerOptions::default(), true)?;
        let (measured, sum, predicted) = (warm_latencies(&real)?, rest.plus(&write), rest.plus(&flushed));
        real.stop()?;
        table.add("all but the device, p99 against p50 in us", rest.percentile(99), rest.percentile(50));
        table.add("one write, p99 against p50 in us", write.percentile(99), write.percentile(50));
        table.add("estimate, p99 against p50 in us", sum.percentile(99), sum.percentile(50));
        table.add("with a flush, measured against estimated p50", measured.percentile(50), predicted.percentile(50));
        table.add("with a flush, measured against estimated p99", measured.percentile(99), predicted.percentile(99));
    }
    Ok(())
}

fn main() -> Result<()> {
    let (Arguments { scenario, pairs }, mut table) = (Arguments::parse(), Table::default());
    harness::usage::pin_to(CPU)?;
    match scenario {
        Scenario::Writes => writes(pairs, &mut table)?,
        Scenario::Return => returns(pairs, &mut table)?,
        Scenario::Estimate => estimate(pairs, &mut table)?,
    }
    table.print();
    Ok(())
}
