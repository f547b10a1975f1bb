//! `builds --new-nodes`: how soon a new node is ready, how small it is when idle, and how it answers in its first
//! seconds. `perf/WORKLOADS.md#new-nodes` has the method.

use crate::setup::{Arguments, BROKER_CORE, CLIENT_CORE, PARTITIONS, SIDES, TOPIC, produce, turns};
use harness::subject::Pollux;
use harness::{BaseSettings, BrokerOptions, BrokerProcess, NodeProcess, Result, scratch_folder, topics, usage};
use perf::compare::{Comparison, spread};
use perf::direct_reader::aligned;
use rustix::fs::{Advice, FallocateFlags, Mode, OFlags};
use settings::NodeConfig;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

/// After this time, a node has returned the memory that it needed for its start.
const SETTLING: Duration = Duration::from_secs(12);
const QUICK_SETTLING: Duration = Duration::from_secs(1);

/// `plain_zeroes` writes this many bytes with each system call.
const ZEROES_STEP: usize = 4 << 20;

/// The values of one figure by side, in the order of the rounds.
type Values = [Vec<f64>; SIDES];

/// Prints a table in Markdown. Returns whether the new executable meets all requirements.
pub fn compare(arguments: &Arguments) -> Result<bool> {
    println!("| figure | old | new | ratio | old against itself | required |\n|---|--:|--:|---|---|---|");
    // A first start fills the journal with zeroes, which an older executable may not do. So it has no requirement.
    print_row("first start until ready, in ms", &in_turns(arguments, first_start)?, Required::Nothing)?;
    let zeroing = spread(&(0..arguments.rounds).map(|_| plain_zeroes()).collect::<Result<Vec<_>>>()?);
    let zeroing = zeroing.ok_or("no round was measured")?;
    println!("| a plain writer fills a ring with zeroes, in ms | | {zeroing:.0} | | | |");
    let mut holds =
        print_row("`--ephemeral` until ready, in ms", &in_turns(arguments, ephemeral_start)?, Required::NoWorse)?;
    holds &= print_row(
        "resident memory of an idle node, in MiB",
        &idle_memory(arguments)?,
        Required::MibAtMost(perf::IDLE_MIB_MAX),
    )?;
    // A node would inherit this CPU, so the figures in which it may use all CPUs come first.
    usage::pin_to(CLIENT_CORE)?;
    holds &=
        print_row("p99 of a new node's first seconds, in ms", &in_turns(arguments, first_p99)?, Required::NoWorse)?;
    Ok(holds)
}

#[derive(Clone, Copy)]
enum Required {
    Nothing,
    /// The ratio of new to old stays within the noise.
    NoWorse,
    /// A limit for the new figure itself.
    MibAtMost(u64),
}

/// Returns false if the figure misses its requirement.
fn print_row(name: &'static str, [old, old_again, new]: &Values, required: Required) -> Result<bool> {
    let against_old = |values| Comparison::of_pairs(name, old, values).ok_or("no round was measured");
    let Comparison { reference, subject, ratio, .. } = against_old(new)?;
    let noise = against_old(old_again)?.ratio;
    let allowed = noise.max.max(1.0);
    let (holds, limit) = match required {
        Required::Nothing => (true, String::new()),
        Required::NoWorse => (ratio.median <= allowed, format!("a ratio of at most {allowed:.2}")),
        Required::MibAtMost(mib) => (subject.median <= mib as f64, format!("at most {mib} MiB")),
    };
    let remark = if holds { "" } else { ", **missed**" };
    println!(
        "| {name} | {:.2} | {:.2} | {ratio:.2} | {noise:.2} | {limit}{remark} |",
        reference.median, subject.median
    );
    Ok(holds)
}

fn programs(arguments: &Arguments) -> [&Path; SIDES] {
    [&arguments.old, &arguments.old, &arguments.new]
}

fn in_turns(arguments: &Arguments, measure: fn(&Arguments, &Path) -> Result<f64>) -> Result<Values> {
    let mut values = Values::default();
    for side in turns(arguments.rounds) {
        settle_disk()?;
        values[side].push(measure(arguments, programs(arguments)[side])?);
    }
    Ok(values)
}

/// Lets the disk free the space of the previous measurement now. On a virtual disk, that can delay the next flush of new
/// data by tens of milliseconds.
fn settle_disk() -> Result<()> {
    let mut file = tempfile::tempfile()?;
    rustix::fs::sync();
    file.write_all(b"new data")?;
    Ok(file.sync_all()?)
}

/// Fills a new file with zeroes, and returns the milliseconds. The file is as large as the built-in `lane_ring`.
fn plain_zeroes() -> Result<f64> {
    let bytes = NodeConfig::laptop(&[])?.data.lane_ring;
    let scratch = scratch_folder("zeroes")?;
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::DIRECT | OFlags::CLOEXEC;
    let mut file = File::from(rustix::fs::open(scratch.path().join("ring"), flags, Mode::WUSR)?);
    rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes)?;
    let mut memory = Vec::new();
    let zeroes = aligned(&mut memory, ZEROES_STEP);
    settle_disk()?;
    let began = Instant::now();
    (0..bytes).step_by(ZEROES_STEP).try_for_each(|_| file.write_all(zeroes))?;
    file.sync_data()?;
    Ok(millis_since(began))
}

fn node_options(arguments: &Arguments, program: &Path) -> BrokerOptions {
    BrokerOptions {
        program: Some(program.to_owned()),
        own: arguments.settings.clone(),
        base_settings: BaseSettings::BuiltIn,
        ..BrokerOptions::default()
    }
}

fn millis_since(began: Instant) -> f64 {
    began.elapsed().as_secs_f64() * 1e3
}

fn first_start(arguments: &Arguments, program: &Path) -> Result<f64> {
    let mut node = Pollux::prepare(&node_options(arguments, program))?;
    let began = Instant::now();
    node.start()?;
    let millis = millis_since(began);
    node.stop()?;
    Ok(millis)
}

fn ephemeral_start(arguments: &Arguments, program: &Path) -> Result<f64> {
    let scratch = scratch_folder("ephemeral")?;
    let program = program.canonicalize()?;
    let began = Instant::now();
    let (mut node, _) = NodeProcess::start_ephemeral(&program, 1, &arguments.settings, &scratch.path().join("log"))?;
    let millis = millis_since(began);
    node.stop()?;
    Ok(millis)
}

/// The three nodes of a round settle at the same time.
fn idle_memory(arguments: &Arguments) -> Result<Values> {
    // The page cache may hold a freshly copied executable in larger folios, which raises its resident memory. Dropping
    // both executables from that cache makes them comparable.
    for program in programs(arguments) {
        rustix::fs::fadvise(File::open(program)?, 0, None, Advice::DontNeed)?;
    }
    let mut values = Values::default();
    for _ in 0..arguments.rounds {
        let mut nodes = Vec::new();
        for program in programs(arguments) {
            let mut options = node_options(arguments, program);
            // A node leaves out the CPUs that another has claimed, so the three would get different numbers of cores.
            options.own.insert(0, "cores=1".to_owned());
            let node = Pollux::start_new(&options)?;
            topics::prepare_topic(node.address(), TOPIC, PARTITIONS, &[])?;
            nodes.push(node);
        }
        std::thread::sleep(if arguments.quick { QUICK_SETTLING } else { SETTLING });
        for (node, values) in nodes.iter_mut().zip(&mut values) {
            values.push(usage::usage(&node.pids()?)?.resident_bytes as f64 / f64::from(1 << 20));
            node.stop()?;
        }
    }
    Ok(values)
}

fn first_p99(arguments: &Arguments, program: &Path) -> Result<f64> {
    let options = BrokerOptions { prefix: usage::taskset(BROKER_CORE), ..node_options(arguments, program) };
    let mut node = Pollux::start_new(&options)?;
    topics::prepare_topic(node.address(), TOPIC, PARTITIONS, &[])?;
    let [_, _, p99, _] = produce(node.address(), arguments.rate, 0, arguments.duration)?.percentiles;
    node.stop()?;
    Ok(p99)
}
