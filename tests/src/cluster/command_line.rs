//! Runs commands of `pollux` against a cluster. Each broker is a bootstrap server.

use crate::commands::invocation::Invocation;
use crate::node::secured_run::tool_arguments;
use crate::tools::need;
use crate::{Result, process};
use harness::cluster::{Cluster, Member};
use std::net::SocketAddr;
use std::time::Duration;

/// Moving all replicas to Kafka brokers that have just started takes minutes on a busy machine.
const COMMAND_PATIENCE: Duration = Duration::from_secs(600);

/// The command logs in if the cluster is secured.
pub(crate) fn invocation_at(bootstrap: SocketAddr, line: &str) -> Invocation {
    let invocation = Invocation::at(bootstrap, line);
    match tool_arguments().last() {
        Some(file) => invocation.env("POLLUX_COMMAND_CONFIG", file),
        None => invocation,
    }
}

pub(super) fn invocation(cluster: &Cluster, line: &str) -> Invocation {
    invocation_at(cluster.addresses()[0], line).env("POLLUX_BOOTSTRAP_SERVER", &cluster.bootstrap())
}

/// The command has to succeed.
pub(super) fn output_of(cluster: &Cluster, line: &str) -> Result<String> {
    let command = invocation(cluster, line).command()?;
    need(process::run(command, line, b"", COMMAND_PATIENCE)?, line).map(|finished| finished.out)
}

/// Fails if the topic or one of the brokers has a replication throttle. `run` returns the output of a command.
pub(super) fn expect_no_throttle<'a>(
    brokers: impl Iterator<Item = &'a Member>,
    topic: &str,
    run: impl Fn(&str) -> Result<String>,
) -> Result<()> {
    let of_brokers = brokers.map(|broker| format!("cluster settings --node {}", broker.id));
    for line in of_brokers.chain([format!("topic describe {topic}")]) {
        let shown = run(&line)?;
        if shown.contains(".throttled.") || shown.contains("replica.alter.log.dirs.io") {
            return Err(format!("{line} shows a throttle:\n{shown}").into());
        }
    }
    Ok(())
}
