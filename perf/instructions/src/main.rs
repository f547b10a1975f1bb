//! `instructions` counts what the data plane does for one request, batch or MB, and compares it with a budget.
#![forbid(unsafe_code)]

mod attribution;
mod budget;
mod busy_replicas;
mod callgrind;
mod cases;
mod costs;
mod cpus;
mod data_core;
mod load;
mod lockstep;
mod many_cores;
mod metrics;
mod profile;
mod ranking;
mod replicated;
mod saturation;
mod security;
mod source_lines;
mod stages;
mod system_calls;
mod table;

use budget::Budget;
use busy_replicas::BusyReplicas;
use cases::{CASES, Case};
use clap::Parser;
use costs::{Costs, Program};
use cpus::Cpus;
use harness::Result;
use harness::subject;
use harness::wiring::{LinkDriver, WiringArguments, WiringOptions};
use load::{CACHE, LOADS, Load, VARIANTS, WITH_ACLS};
use replicated::REPLICATED_LOADS;
use saturation::BUSY_LOADS;
use source_lines::SourceLines;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use system_calls::SystemCalls;

/// Counts the instructions of produce and fetch requests by stage, and their memory allocations and system calls.
///
/// Runs a node with one data core under Valgrind and counts what this core's thread does in user space. POLLUX_BIN
/// names the executable, which needs line tables. The cases: one request at a time (alone) and 64 connections that send
/// at the same time, with records of 1 KiB; and batches of 64 KiB from 4 connections, for each MB. All with both
/// settings of `durability`, and with TLS. Fails when something takes 10 % more than the budget file allows, or when
/// 10,000 ACLs make a request 5 % more expensive.
///
/// Further cases count all threads of the data plane, with `durability = "cache"`. A request with 50 batches of 1 KiB
/// for 50 partitions is counted per batch, on one core and on four. Batches of 128 KiB with gzip, lz4 and zstd are
/// counted per MB of uncompressed records. A fetch that waits at the end of a log is counted with the produce request
/// that wakes it. Fetches from the device are counted per MB.
///
/// The cases `replicas` count the leader and one follower of three nodes, with 64 connections and acks=all. Beside 5,000
/// idle partitions, each may take 1.2 times as much.
///
/// With --over, it counts a busy node on a port instead, which has no budget (perf/PORTS.md).
#[derive(Parser)]
struct Arguments {
    /// Run only the cases with this text in their name, for example `alone, cache`
    #[arg(long, default_value = "", conflicts_with = "over")]
    only: String,
    /// Print so many functions behind each figure, the most expensive first
    #[arg(long, default_value_t = 0)]
    functions: usize,
    /// Print so many functions of each case, by their own instructions and with all that they call
    #[arg(long, default_value_t = 0)]
    top: usize,
    /// A setting of Pollux as KEY=VALUE
    #[arg(long = "set")]
    settings: Vec<String>,
    #[arg(long, default_value = "perf/instructions/budget.toml")]
    budget: PathBuf,
    /// Write the measured figures to the budget file
    #[arg(long, conflicts_with = "over")]
    update: bool,
    /// Run each case without and with 10,000 ACLs, and compare the two instead of using the budget file
    #[arg(long, conflicts_with_all = ["over", "update"])]
    acls: bool,
    /// Compare a node of 48 cores with one of 4, instead of using the budget file
    #[arg(long, conflicts_with_all = ["over", "update", "acls", "only"])]
    many_cores: bool,
    /// Count a busy leader and a busy follower instead, which has no budget. With `--over tap`, they use ports
    #[arg(long, conflicts_with_all = ["update", "acls", "only", "many_cores"])]
    busy_replicas: bool,
    /// Count a leader and a follower that get one request at a time instead, which has no budget
    #[arg(long, conflicts_with_all = ["over", "update", "acls", "only", "many_cores", "busy_replicas"])]
    lone_replicas: bool,
    #[command(flatten)]
    wiring: WiringArguments,
}

const NETWORK_STAGES: [&str; 3] = ["port", "packet headers, checksums", "TCP"];
/// What these stages take for a MB if each segment goes through TCP alone, and checksums use no vectors.
const PLAIN_NETWORK_INSTRUCTIONS: f64 = 2_389_000.0;
const NETWORK_RATIO_MAX: f64 = 0.5;

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let executable = subject::program()?;
    let bytes = std::fs::read(&executable)?;
    let program = &mut Program {
        path: executable.to_string_lossy().into_owned(),
        lines: SourceLines::parse(&bytes)?,
        system_calls: SystemCalls::default(),
        is_ranked: arguments.top > 0,
    };
    if arguments.busy_replicas {
        return count_busy_replicas(&arguments, program);
    }
    if arguments.lone_replicas {
        return count_lone_replicas(&arguments, program);
    }
    if arguments.wiring.is_set() {
        return count_on_port(&arguments, program);
    }
    if arguments.acls {
        return compare_acls(&arguments, program);
    }
    if arguments.many_cores {
        return compare_sizes(&arguments, program);
    }
    let path = arguments.budget.display();
    let mut budget = match std::fs::read_to_string(&arguments.budget) {
        Ok(text) => Budget::parse(&text).map_err(|error| format!("{path}: {error}"))?,
        Err(_) if arguments.update => Budget::default(),
        Err(error) => return Err(format!("{path}: {error}").into()),
    };
    let cpus = Cpus::divide()?;
    let mut measured = measure(cpus, &arguments.settings, program, |case| case.contains(&arguments.only))?;
    if measured.is_empty() {
        return Err(format!("no case has `{}` in its name: {path} lists the cases", arguments.only).into());
    }
    if !arguments.update {
        measured = budget.confirm(measured, |cases| {
            println!("second try: measurement: these cases exceed their budget: {}", cases.join("; "));
            measure(cpus, &arguments.settings, program, |case| cases.contains(&case))
        })?;
    }
    let tables = measured.chunk_by(|a, b| case_of_all_threads(a).is_some() == case_of_all_threads(b).is_some());
    print!("{}", tables.map(table::table).collect::<Vec<_>>().join("\n"));
    print_functions(&arguments, &measured);
    if arguments.update {
        budget.update(&measured);
        std::fs::write(&arguments.budget, budget.text()).map_err(|error| format!("{path}: {error}"))?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut excesses: Vec<String> = measured.iter().flat_map(|costs| budget.excesses(costs)).collect();
    let total = |case: &str| measured.iter().find(|it| it.case == case).map(Costs::total);
    excesses.extend(replicated::missed_targets(total));
    excesses.extend(replicated::idle_excesses(total));
    excesses.extend(LOADS.iter().filter_map(|load| {
        security::acl_excess(load.name, total(&load.case(&WITH_ACLS))?, total(&load.case(&CACHE))?)
    }));
    excesses.iter().for_each(|sentence| println!("{sentence}"));
    if !excesses.is_empty() {
        println!(
            "`instructions --functions 20` shows the functions behind each figure, and `--only \"CASE\"` runs one case. If \
             the cost is wanted, `instructions --update` writes the new figures to {path}."
        );
        return Ok(ExitCode::FAILURE);
    }
    if measured.iter().any(|costs| budget.is_generous(costs)) {
        println!("Some budgets in {path} are more than 10 % too high: `instructions --update` lowers them.");
    }
    Ok(ExitCode::SUCCESS)
}

fn compare_acls(arguments: &Arguments, program: &mut Program<'_>) -> Result<ExitCode> {
    let cpus = Cpus::divide()?;
    let is_wanted =
        |case: &str| case.contains(&arguments.only) && !case.ends_with(WITH_ACLS.name) && !case.contains("TLS");
    let with_authorizer = [&arguments.settings[..], &security::AUTHORIZER.map(str::to_owned)].concat();
    let without = measure(cpus, &arguments.settings, program, is_wanted)?;
    let with = measure(cpus, &with_authorizer, program, is_wanted)?;
    print_functions(arguments, &with);
    let mut code = if with.is_empty() { ExitCode::FAILURE } else { ExitCode::SUCCESS };
    for (with, without) in with.iter().zip(&without) {
        println!("{:28}{:12.0}{:12.0}{:8.3}", with.case, without.total(), with.total(), with.total() / without.total());
        if let Some(sentence) = security::acl_excess(&with.case, with.total(), without.total()) {
            println!("{sentence}");
            code = ExitCode::FAILURE;
        }
    }
    Ok(code)
}

fn compare_sizes(arguments: &Arguments, program: &mut Program<'_>) -> Result<ExitCode> {
    let cpus = Cpus::divide()?;
    let [small, large] = &many_cores::SIZES;
    let (of_large, round) = many_cores::count_records(cpus, large, Duration::ZERO, &arguments.settings, program)?;
    let (mut measured, _) = many_cores::count_records(cpus, small, round, &arguments.settings, program)?;
    measured.extend(of_large);
    println!("a round takes {round:.2?}");
    println!("{}", table::table(&measured));
    print_functions(arguments, &measured);
    // A record has one leader and two followers.
    let [few, many] = [0, 2].map(|at| measured[at].total() + 2.0 * measured[at + 1].total());
    println!("a record on three nodes: {few:.0} instructions with 4 cores, {many:.0} with 48");
    let mut holds = perf::compare::judge("a record with 48 cores against 4", many / few, many_cores::RECORD_RATIO_MAX);
    let few = many_cores::count_empty_turn(small)?;
    let many = many_cores::count_empty_turn(large)?;
    println!("an empty turn: {few:.0} instructions with 4 cores and 2 peers, {many:.0} with 48 and 29");
    holds &= perf::compare::judge("the ratio of the empty turns", many / few, many_cores::EMPTY_TURN_RATIO_MAX);
    Ok(if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn count_on_port(arguments: &Arguments, program: &mut Program<'_>) -> Result<ExitCode> {
    arguments.wiring.apply()?;
    let mut measured = Vec::new();
    for (load, windows) in BUSY_LOADS.iter().zip(saturation::run(Cpus::divide()?, &arguments.settings)?) {
        measured.push(Costs::of_windows(load.name, &windows, program)?);
    }
    println!("{}", table::table(&measured));
    for (load, costs) in BUSY_LOADS.iter().zip(&measured) {
        println!("{}", table::capacity(costs, load.unit_bytes()));
    }
    print_functions(arguments, &measured);
    let without_offloads = measured.last().ok_or("no load has run")?;
    let network = without_offloads.lines.iter().filter(|cost| NETWORK_STAGES.contains(&cost.name));
    let ratio = network.map(|cost| cost.amount).sum::<f64>() / PLAIN_NETWORK_INSTRUCTIONS;
    let holds = perf::compare::judge("the network's cost without offloads against plain TCP", ratio, NETWORK_RATIO_MAX);
    Ok(if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn count_busy_replicas(arguments: &Arguments, program: &mut Program<'_>) -> Result<ExitCode> {
    arguments.wiring.apply()?;
    if WiringOptions::of_program().is_some_and(|wiring| wiring.driver != LinkDriver::Tap) {
        return Err("--busy-replicas needs `--over tap`, or no --over for kernel sockets".into());
    }
    let BusyReplicas { cases, empty_turns } = busy_replicas::run(Cpus::divide()?, &arguments.settings)?;
    let measured = cases.iter().map(|it| Costs::of_windows(&it.case, &it.windows, program));
    let mut measured = measured.collect::<Result<Vec<_>>>()?;
    if !empty_turns.is_empty() {
        measured.push(Costs::of_windows("turn, empty", &empty_turns, program)?);
    }
    println!("{}", table::table(&measured));
    for ([case, _], [leader, follower]) in cases.as_chunks().0.iter().zip(measured.as_chunks().0) {
        println!("{}", table::cluster_capacity(case.load.name, leader, follower, case.load.unit_bytes()));
    }
    print_functions(arguments, &measured);
    Ok(ExitCode::SUCCESS)
}

fn count_lone_replicas(arguments: &Arguments, program: &mut Program<'_>) -> Result<ExitCode> {
    let cases = replicated::run(Cpus::divide()?, &arguments.settings, &[&replicated::LONE_LOAD])?;
    let measured = cases.iter().map(|(case, windows)| Costs::of_windows(case, windows, program));
    let measured = measured.collect::<Result<Vec<_>>>()?;
    println!("{}", table::table(&measured));
    print_functions(arguments, &measured);
    Ok(ExitCode::SUCCESS)
}

fn print_functions(arguments: &Arguments, measured: &[Costs]) {
    for costs in measured {
        if arguments.functions > 0 {
            print!("{}", table::functions(costs, arguments.functions));
        }
        let usual = if costs.case.starts_with("MB") { "MB" } else { "request" };
        let unit = case_of_all_threads(costs).map_or(usual, |case| case.unit);
        print!("{}", table::top(costs, unit, arguments.top));
    }
}

fn case_of_all_threads(costs: &Costs) -> Option<&'static Case> {
    CASES.iter().find(|case| case.name == costs.case)
}

fn measure(
    cpus: Cpus,
    settings: &[String],
    program: &mut Program<'_>,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<Costs>> {
    let mut measured = Vec::new();
    for variant in &VARIANTS {
        let wanted = |load: &&'static Load| load.runs_on(variant) && is_wanted(&load.case(variant));
        let loads: Vec<&'static Load> = LOADS.iter().filter(wanted).collect();
        if loads.is_empty() {
            continue;
        }
        let windows = load::run(cpus, variant, settings, &loads)?;
        for (load, windows) in loads.into_iter().zip(windows) {
            let windows: Vec<_> = windows.into_iter().map(|window| (window, load.units())).collect();
            measured.push(Costs::of_windows(&load.case(variant), &windows, program)?);
        }
    }
    // The variants of a load stand beside each other.
    measured.sort_by_key(|costs| LOADS.iter().position(|load| costs.case.starts_with(load.name)));
    let wanted: Vec<&Case> = CASES.iter().filter(|case| is_wanted(case.name)).collect();
    cases::run(cpus, settings, &wanted, |case, windows| {
        measured.push(Costs::of_windows(case.name, windows, program)?);
        Ok(())
    })?;
    let wanted: Vec<_> = REPLICATED_LOADS.iter().filter(|load| load.cases.into_iter().any(&is_wanted)).collect();
    if !wanted.is_empty() {
        for (case, windows) in replicated::run(cpus, settings, &wanted)?.into_iter().filter(|(case, _)| is_wanted(case))
        {
            measured.push(Costs::of_windows(case, &windows, program)?);
        }
    }
    Ok(measured)
}
