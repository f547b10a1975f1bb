//! `secured` uses one node with real clients and tools, over TLS and with every kind of login.
#![forbid(unsafe_code)]

use clap::Parser;
use std::process::ExitCode;

/// Tests TLS, SASL and ACLs with Java, librdkafka, franz-go and Kafka's tools. POLLUX_BIN names the executable.
#[derive(Parser)]
struct Arguments {
    /// A setting of Pollux as KEY=VALUE, for example cores=2
    #[arg(long = "set")]
    own: Vec<String>,
}

fn main() -> ExitCode {
    match pollux_tests::secured::run(&Arguments::parse().own) {
        Ok(()) => ExitCode::SUCCESS,
        Err(fault) => {
            println!("FAILED: {fault}");
            ExitCode::FAILURE
        }
    }
}
