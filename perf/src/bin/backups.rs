//! `backups` compares `pollux backup` with a consumer and a synced copy, and its restore with a producer. It also
//! measures their memory, and the time of a run that finds little that is new. Each time is that of a whole process.
#![forbid(unsafe_code)]

use clap::Parser;
use harness::subject::{Pollux, program};
use harness::{BrokerOptions, BrokerProcess, Result, process, scratch_folder};
use perf::compare::{judge, spread};
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(1800);
const RATIO_MIN: f64 = 0.7;
const MEMORY_MIB_MAX: f64 = 512.0;

#[derive(Parser)]
struct Arguments {
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// The size of the topic
    #[arg(long, default_value_t = 2048)]
    mib: u64,
    #[arg(long, default_value_t = 12)]
    partitions: u32,
    #[arg(long, default_value_t = 1024)]
    record_bytes: u64,
    /// The batch.size of the producer
    #[arg(long, default_value_t = 16_384)]
    batch_bytes: u64,
}

#[derive(Clone, Copy)]
struct Cost {
    seconds: f64,
    peak_mib: f64,
}

struct Round {
    produce: Cost,
    consume: Cost,
    copy: Cost,
    backup: Cost,
    /// A backup after one more hundredth of the records.
    increment: Cost,
    restore: Cost,
}

/// Runs a line of the shell, in which `$P` is Pollux and `$B` the broker. GNU time tells the memory.
fn measure(line: &str, folder: &Path, node: &Pollux) -> Result<Cost> {
    let mut command = Command::new("/usr/bin/time");
    command.args(["--format=%M", "--output=peak", "sh", "-ec", line]).current_dir(folder);
    command.env("P", program()?).env("B", format!("--bootstrap-server={}", node.address()));
    let began = Instant::now();
    process::need(process::run(command, line, b"", PATIENCE)?, line)?;
    let seconds = began.elapsed().as_secs_f64();
    let peak_kib: f64 = std::fs::read_to_string(folder.join("peak"))?.trim().parse()?;
    Ok(Cost { seconds, peak_mib: peak_kib / 1024.0 })
}

/// Both nodes are new, so the producer and the restore write to equal devices.
fn round(arguments: &Arguments) -> Result<Round> {
    let Arguments { mib, partitions, record_bytes, batch_bytes, .. } = *arguments;
    let size = format!("size=\"{}MiB\"", 2 * mib + 1024 + u64::from(partitions) / 2);
    let options = BrokerOptions { own: vec![size], ..BrokerOptions::default() };
    let scratch = scratch_folder("backups")?;
    let folder = scratch.path();
    let mut source = Pollux::start_new(&options)?;
    let on_source = |line: &str| measure(line, folder, &source);
    let producing = |records: u64| {
        let load = format!("--num-records {records} --record-size {record_bytes} --acks all");
        format!("$P perf produce $B --topic load {load} --command-property batch.size={batch_bytes}")
    };
    let records = (mib << 20) / record_bytes;
    on_source(&format!("$P topic create load $B --partitions {}", partitions.min(9000)))?;
    if partitions > 9000 {
        on_source(&format!("$P topic alter load $B --partitions {partitions}"))?;
    }
    let produce = on_source(&producing(records))?;
    let consume = on_source("$P perf consume $B --topic load")?;
    let backup = on_source("$P backup run store $B")?;
    // The copy reads from the page cache, so only its writes count.
    on_source("cat store/packs/*/* >/dev/null")?;
    let copy = on_source("cp -r --reflink=never store copy; sync -f copy")?;
    on_source(&format!("rm -r copy; sync -f store; {}", producing(records / 100)))?;
    let increment = on_source("$P backup run store $B")?;
    source.stop()?;
    drop(source);
    let mut target = Pollux::start_new(&options)?;
    let restore = measure("$P backup restore store $B", folder, &target)?;
    target.stop()?;
    Ok(Round { produce, consume, copy, backup, increment, restore })
}

fn run(arguments: &Arguments) -> Result<bool> {
    let mut rounds = Vec::new();
    for _ in 0..arguments.rounds {
        let it = round(arguments)?;
        let [produce, consume, copy, backup, restore] =
            [it.produce, it.consume, it.copy, it.backup, it.restore].map(|cost| arguments.mib as f64 / cost.seconds);
        println!(
            "  MiB/s: produce {produce:.0}, consume {consume:.0}, copy {copy:.0}, backup {backup:.0}, restore {restore:.0}"
        );
        rounds.push(it);
    }
    let of =
        |figure: fn(&Round) -> f64| spread(&rounds.iter().map(figure).collect::<Vec<_>>()).ok_or("there is no round");
    let backup = of(|it| it.consume.seconds.max(it.copy.seconds) / it.backup.seconds)?;
    let restore = of(|it| it.produce.seconds / it.restore.seconds)?;
    println!("rate of the backup / the slower of consumer and copy: {backup:.2}");
    println!("rate of the restore / the producer: {restore:.2}");
    println!(
        "time of a run with 1 % new records / the first run: {:.2}",
        of(|it| it.increment.seconds / it.backup.seconds)?
    );
    let is_fast = backup.median.min(restore.median) >= RATIO_MIN;
    println!("{}: both rates, required: at least {RATIO_MIN}", if is_fast { "held" } else { "MISSED" });
    let backup_mib = of(|it| it.backup.peak_mib.max(it.increment.peak_mib))?.max;
    let restore_mib = of(|it| it.restore.peak_mib)?.max;
    Ok(is_fast
        & judge("the backup's MiB", backup_mib, MEMORY_MIB_MAX)
        & judge("the restore's MiB", restore_mib, MEMORY_MIB_MAX))
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(fault) => {
            println!("the comparison broke off: {fault}");
            ExitCode::FAILURE
        }
    }
}
