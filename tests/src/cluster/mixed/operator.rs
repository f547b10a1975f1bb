//! The steps of an operator that both campaigns take.

use crate::cluster::nodes::{Cluster, eventually};
use crate::commands::invocation::{Invocation, expect_equal, expect_text};
use crate::node::NODE_PATIENCE;
use crate::node::secured_run::tool_arguments;
use crate::tools::need;
use crate::{Result, process};
use std::time::Duration;

const REFUSED: i32 = 78;
/// A drain to new JVMs takes minutes on a busy machine.
const COMMAND_PATIENCE: Duration = Duration::from_secs(600);

/// Runs a command of `pollux`, which has to succeed.
pub(super) fn pollux(cluster: &Cluster, line: &str) -> Result<()> {
    output_of(cluster, line).map(drop)
}

/// Carries out the plan of `balance` or `drain`. No broker may keep a throttle afterwards, and neither may the topic.
pub(super) fn move_replicas(cluster: &Cluster, command: &str, topic: &str) -> Result<()> {
    expect_text(&output_of(cluster, &format!("cluster {command} --execute"))?, "The plan changes")?;
    let of_brokers = cluster.brokers().map(|broker| format!("cluster settings --node {}", broker.id));
    for line in of_brokers.chain([format!("topic describe {topic}")]) {
        eventually(|| match output_of(cluster, &line)? {
            shown if shown.contains(".throttled.") => Err(format!("{line} shows a throttle:\n{shown}").into()),
            _ => Ok(()),
        })?;
    }
    Ok(())
}

fn output_of(cluster: &Cluster, line: &str) -> Result<String> {
    let invocation = Invocation::at(cluster.addresses()[0], line).env("POLLUX_BOOTSTRAP_SERVER", &cluster.bootstrap());
    let mut command = invocation.command()?;
    command.args(tool_arguments());
    need(process::run(command, line, b"", COMMAND_PATIENCE)?, line).map(|finished| finished.out)
}

/// Starts a node twice. It has to refuse the cluster with all these words, also when it has files of its first try.
pub(super) fn expect_refusal(cluster: &mut Cluster, id: i32, reasons: &[&str]) -> Result<()> {
    let member = cluster.member(id);
    for _ in 0..2 {
        let mut command = member.pollux("start")?;
        command.arg("--config").arg(member.settings_path());
        let finished = process::run(command, "a node that has to refuse its cluster", b"", NODE_PATIENCE)?;
        reasons.iter().try_for_each(|reason| expect_text(&finished.err, reason))?;
        expect_equal(finished.code, Some(REFUSED))?;
    }
    println!("node {id} refuses to join: {}", reasons.join("; "));
    Ok(())
}
