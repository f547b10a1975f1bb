//! `store` measures from outside how much a namespace holds, and what many partitions, old records and large records
//! cost. `perf/STORE.md` describes the cases.
#![forbid(unsafe_code)]

mod backlog;
mod clearing;
mod cold_read;
mod compacted;
mod fill;
mod large;
mod partitions;
mod setup;

use clap::Parser;
use harness::Result;
use std::process::ExitCode;

/// Measures the store, and says whether each requirement holds.
///
/// POLLUX_BIN names the executable. The nodes store their data in TMPDIR, which must be on a disk.
#[derive(Parser)]
enum Case {
    /// Rewrite a compacted topic whose live keys fill most of the namespace
    Compacted(compacted::CompactedOptions),
    /// Fill a namespace through many partitions
    Fill(fill::FillOptions),
    /// Memory, start and device writes with many partitions, beside Apache Kafka
    Partitions(partitions::PartitionsOptions),
    /// Consumers that are far behind while a producer sends, beside Apache Kafka
    Backlog(backlog::BacklogOptions),
    /// A consumer of a backlog that no cache holds, beside a plain direct reader of the same file
    ColdRead(cold_read::ColdReadOptions),
    /// The latency of a producer while the node clears a deleted topic
    Clearing(clearing::ClearingOptions),
    /// Store, compact and read a very large record, beside Apache Kafka
    Large(large::LargeOptions),
}

fn main() -> Result<ExitCode> {
    let holds = match Case::parse() {
        Case::Compacted(options) => options.run()?,
        Case::Fill(options) => options.run()?,
        Case::Partitions(options) => options.run()?,
        Case::Backlog(options) => options.run()?,
        Case::ColdRead(options) => options.run()?,
        Case::Clearing(options) => options.run()?,
        Case::Large(options) => options.run()?,
    };
    println!("{}", if holds { "all requirements hold" } else { "MISSED: see above" });
    Ok(if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
