//! `secured` uses one node with real clients and tools, over TLS and with every kind of login. Kerberos gets a
//! cluster of its own.
#![forbid(unsafe_code)]

use clap::Parser;
use pollux_tests::secured::{run, run_with_kerberos};
use std::process::ExitCode;

/// Tests TLS, SASL and ACLs with Java, librdkafka, franz-go and Kafka's tools. POLLUX_BIN names the executable.
#[derive(Parser)]
struct Arguments {
    /// A setting of Pollux as KEY=VALUE, for example cores=2
    #[arg(long = "set")]
    own: Vec<String>,
    /// Test Kerberos instead, with three nodes, Java, kcat and MIT's KDC
    #[arg(long)]
    kerberos: bool,
    /// One of the three nodes is Apache Kafka
    #[arg(long, requires = "kerberos")]
    with_kafka: bool,
}

fn main() -> ExitCode {
    let Arguments { own, kerberos, with_kafka } = Arguments::parse();
    match if kerberos { run_with_kerberos(&own, with_kafka) } else { run(&own) } {
        Ok(()) => ExitCode::SUCCESS,
        Err(fault) => {
            println!("FAILED: {fault}");
            ExitCode::FAILURE
        }
    }
}
