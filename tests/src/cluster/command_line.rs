//! Runs commands of `pollux` against all brokers of a cluster.

use super::nodes::Cluster;
use crate::commands::invocation::Invocation;
use crate::node::secured_run::tool_arguments;
use crate::tools::need;
use crate::{Result, process};
use std::time::Duration;

/// A drain to new JVMs takes minutes on a busy machine.
const COMMAND_PATIENCE: Duration = Duration::from_secs(600);

pub(super) fn invocation(cluster: &Cluster, line: &str) -> Invocation {
    Invocation::at(cluster.addresses()[0], line).env("POLLUX_BOOTSTRAP_SERVER", &cluster.bootstrap())
}

/// The command has to succeed. It logs in if the cluster is secured.
pub(super) fn output_of(cluster: &Cluster, line: &str) -> Result<String> {
    let mut command = invocation(cluster, line).command()?;
    command.args(tool_arguments());
    need(process::run(command, line, b"", COMMAND_PATIENCE)?, line).map(|finished| finished.out)
}

/// Fails if the topic or a running broker has a setting that throttles replication.
pub(super) fn expect_no_throttle(cluster: &Cluster, topic: &str) -> Result<()> {
    let running = cluster.brokers().filter(|broker| broker.process.is_some());
    let of_brokers = running.map(|broker| format!("cluster settings --node {}", broker.id));
    for line in of_brokers.chain([format!("topic describe {topic}")]) {
        let shown = output_of(cluster, &line)?;
        if shown.contains(".throttled.") {
            return Err(format!("{line} shows a throttle:\n{shown}").into());
        }
    }
    Ok(())
}
