//! The steps of an operator that both campaigns take.

use crate::cluster::command_line::{expect_no_throttle, output_of};
use crate::commands::invocation::{expect_equal, expect_text};
use crate::node::NODE_PATIENCE;
use crate::{Result, process};
use harness::cluster::{Cluster, eventually};

/// The settings of a cluster that has one broker at times.
pub(super) const UNREPLICATED: [&str; 4] = [
    "min.insync.replicas=1",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.replication.factor=1",
    "share.coordinator.state.topic.replication.factor=1",
];

const REFUSED: i32 = 78;

/// Runs a command of `pollux`, which has to succeed.
pub(super) fn pollux(cluster: &Cluster, line: &str) -> Result<()> {
    output_of(cluster, line).map(drop)
}

/// Carries out the plan of `balance` or `drain`. No broker may keep a throttle afterwards, and neither may the topic.
pub(super) fn move_replicas(cluster: &Cluster, command: &str, topic: &str) -> Result<()> {
    expect_text(&output_of(cluster, &format!("cluster {command} --execute"))?, "The plan changes")?;
    eventually(|| expect_no_throttle(cluster.brokers(), topic, |line| output_of(cluster, line)))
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
