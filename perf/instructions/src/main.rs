//! `instructions` counts what the thread of a data core does for one produce request, and compares it with a budget.
#![forbid(unsafe_code)]

mod attribution;
mod budget;
mod callgrind;
mod costs;
mod cpus;
mod data_core;
mod load;
mod lockstep;
mod profile;
mod saturation;
mod source_lines;
mod stages;
mod system_calls;
mod table;

use budget::Budget;
use clap::Parser;
use costs::Costs;
use cpus::Cpus;
use load::{DURABILITIES, LOADS, Load};
use perf::nodes::Result;
use perf::nodes::subject;
use perf::nodes::wiring::WiringArguments;
use saturation::BUSY_LOADS;
use source_lines::SourceLines;
use std::path::PathBuf;
use std::process::ExitCode;

/// Counts the instructions of a produce request by stage, and its memory allocations and system calls.
///
/// Runs a node with one data core under Valgrind and counts what this core's thread does in user space. POLLUX_BIN
/// names the executable, which needs line tables. The cases: one request at a time (alone) and 64 connections that send
/// at the same time, with records of 1 KiB; and batches of 64 KiB from 4 connections, for each MB. All with both
/// settings of `durability`. Fails when something takes 10 % more than the budget file allows.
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
    /// A setting of Pollux as KEY=VALUE
    #[arg(long = "set")]
    settings: Vec<String>,
    #[arg(long, default_value = "perf/instructions/budget.toml")]
    budget: PathBuf,
    /// Write the measured figures to the budget file
    #[arg(long, conflicts_with = "over")]
    update: bool,
    #[command(flatten)]
    wiring: WiringArguments,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    if arguments.wiring.is_set() {
        return count_on_port(&arguments).map(|()| ExitCode::SUCCESS);
    }
    let path = arguments.budget.display();
    let mut budget = match std::fs::read_to_string(&arguments.budget) {
        Ok(text) => Budget::parse(&text).map_err(|error| format!("{path}: {error}"))?,
        Err(_) if arguments.update => Budget::default(),
        Err(error) => return Err(format!("{path}: {error}").into()),
    };
    let cpus = Cpus::divide()?;
    let mut measured = measure(cpus, &arguments.settings, |case| case.contains(&arguments.only))?;
    if !arguments.update {
        measured = budget.confirm(measured, |cases| {
            println!("These cases exceed their budget, and run again: {}.", cases.join("; "));
            measure(cpus, &arguments.settings, |case| cases.contains(&case))
        })?;
    }
    print!("{}", table::table(&measured));
    if arguments.functions > 0 {
        measured.iter().for_each(|costs| print!("{}", table::functions(costs, arguments.functions)));
    }
    if arguments.update {
        budget.update(&measured);
        std::fs::write(&arguments.budget, budget.text()).map_err(|error| format!("{path}: {error}"))?;
        return Ok(ExitCode::SUCCESS);
    }
    let excesses: Vec<String> = measured.iter().flat_map(|costs| budget.excesses(costs)).collect();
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

fn count_on_port(arguments: &Arguments) -> Result<()> {
    arguments.wiring.apply()?;
    let program = subject::program()?;
    let executable = std::fs::read(&program)?;
    let mut lines = SourceLines::parse(&executable)?;
    let mut measured = Vec::new();
    for (load, windows) in BUSY_LOADS.iter().zip(saturation::run(Cpus::divide()?, &arguments.settings)?) {
        let mut costs = Vec::new();
        for (window, units) in windows {
            costs.push(Costs::of(load.name.to_owned(), &window, units, (&program.to_string_lossy(), &mut lines))?);
        }
        measured.extend(costs.into_iter().reduce(Costs::lowest));
    }
    println!("{}", table::table(&measured));
    for (load, costs) in BUSY_LOADS.iter().zip(&measured) {
        println!("{}", table::capacity(costs, load.unit_bytes()));
    }
    if arguments.functions > 0 {
        measured.iter().for_each(|costs| print!("{}", table::functions(costs, arguments.functions)));
    }
    Ok(())
}

fn measure(cpus: Cpus, settings: &[String], is_wanted: impl Fn(&str) -> bool) -> Result<Vec<Costs>> {
    let program = subject::program()?;
    let executable = std::fs::read(&program)?;
    let mut lines = SourceLines::parse(&executable)?;
    let name = |load: &Load, durability: &str| format!("{}, {durability}", load.name);
    let mut measured = Vec::new();
    for durability in DURABILITIES {
        let wanted = |load: &&'static Load| is_wanted(&name(load, durability));
        let loads: Vec<&'static Load> = LOADS.iter().filter(wanted).collect();
        if loads.is_empty() {
            continue;
        }
        let windows = load::run(cpus, durability, settings, &loads)?;
        for (load, windows) in loads.into_iter().zip(windows) {
            let mut costs = Vec::new();
            for window in windows {
                let program = (&*program.to_string_lossy(), &mut lines);
                costs.push(Costs::of(name(load, durability), &window, load.units(), program)?);
            }
            measured.extend(costs.into_iter().reduce(Costs::lowest));
        }
    }
    // Both settings of a load stand beside each other.
    measured.sort_by_key(|costs| LOADS.iter().position(|load| costs.case.starts_with(load.name)));
    Ok(measured)
}
