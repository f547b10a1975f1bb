//! `pollux perf`: measures how fast a cluster takes records and hands them out, with the options and the output of
//! Kafka's own tools. Its acceptance run finds the highest rate that keeps a given p99.
//!
//! The executable `pollux` calls it. Its connections come from the crate `client`. It works with any broker that
//! speaks Kafka's protocol, also with TLS and SASL. One thread moves all records of a topic. It allocates no
//! memory for a record, and blocks only if a login finds its access token expired. So the client is not what is
//! measured. A second thread asks for metadata. Latencies count from the time at which a record was due, so a broker
//! that stalls is charged for every record that had to wait (no coordinated omission). Tests are beside the code, and in
//! `controlplane/pollux/tests`, which runs the executable against a node.
#![forbid(unsafe_code)]

mod acceptance;
mod brokers;
mod clock;
mod error;
mod fetcher;
mod fetchers;
mod measurements;
#[cfg(test)]
mod model_broker;
mod payload;
mod producer;
mod producers;
mod results;

pub use error::PerfError;

use clap::Subcommand;
use error::refused;
use measurements::{consume, end_to_end, produce};
use signal_hook::consts::{SIGINT, SIGTERM};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The simple client of `perf` and the tests.
pub mod client {
    pub use ::client::connection::{
        CallError, ClientSecurity, Connection, api_versions_request, fetch_request, produce_request,
        secure_all_connections,
    };
}

/// One measurement. The options are those of Kafka's tools, and some more.
#[derive(Subcommand, Debug, Clone)]
pub enum PerfCommand {
    /// Send records, like kafka-producer-perf-test.
    Produce(produce::ProduceArgs),
    /// Read records, like kafka-consumer-perf-test.
    Consume(consume::ConsumeArgs),
    /// Measure the time from sending a record to reading it, like Kafka's EndToEndLatency.
    EndToEnd(end_to_end::EndToEndArgs),
    /// Find the highest rate at which a cluster keeps a p99, verify every record, and write a page with plots.
    ///
    /// The run creates topics of its own with three replicas, and deletes them at its end. It raises the load in steps,
    /// with acks=all and consumers. The exit code is 0 if the run is complete, all records are right, and a rate has
    /// kept the goal.
    #[command(after_help = "Example: pollux perf acceptance --bootstrap-server one:9092 --p99 1 --label Pollux")]
    Acceptance(acceptance::AcceptanceArgs),
    /// Write one page that shows two acceptance runs side by side.
    #[command(after_help = "Example: pollux perf compare pollux.json kafka.json --html both.html")]
    Compare(acceptance::CompareArgs),
}

/// Runs a measurement and prints its results to `out`. Returns false if records were lost, or an acceptance run has
/// failed. The first SIGINT ends the measurement early, and its results are still printed. The second one ends the
/// process. So does a wrong command line of `acceptance` or `compare`, with exit code 2.
pub fn run_perf(command: &PerfCommand, out: &mut dyn Write) -> Result<bool, PerfError> {
    let stop = Arc::new(AtomicBool::new(false));
    stop_at(SIGINT, &stop)?;
    match command {
        PerfCommand::Acceptance(args) => {
            // The run has to delete its topics also when `timeout` or a service manager ends it.
            stop_at(SIGTERM, &stop)?;
            acceptance::run(args, &stop, out).map_err(exit_if_usage)
        }
        PerfCommand::Compare(args) => acceptance::compare(args, out).map(|()| true).map_err(exit_if_usage),
        PerfCommand::Produce(args) => produce::run(args, &stop, out),
        PerfCommand::Consume(args) => consume::run(args, &stop, out),
        PerfCommand::EndToEnd(args) => end_to_end::run(args, &stop, out),
    }
}

/// Options that do not fit together end the process in the same way as those that the parser refuses.
fn exit_if_usage(error: PerfError) -> PerfError {
    match error {
        PerfError::Usage(text) => clap::Error::raw(clap::error::ErrorKind::ValueValidation, text + "\n").exit(),
        other => other,
    }
}

/// The signal sets `stop`. If that is set already, it ends the process.
fn stop_at(signal: i32, stop: &Arc<AtomicBool>) -> Result<(), PerfError> {
    signal_hook::flag::register_conditional_default(signal, stop.clone()).map_err(refused("a signal handler"))?;
    signal_hook::flag::register(signal, stop.clone()).map_err(refused("a signal handler"))?;
    Ok(())
}
