//! `pollux cluster` and `pollux topic` while nodes fail.

use super::command_line::invocation_at;
use crate::Result;
use crate::commands::invocation::{expect_equal, expect_text};
use crate::commands::topics::{column, named};
use harness::cluster::{Cluster, Product, eventually};
use serde_json::{Value, json};

pub fn run(cluster: &mut Cluster) -> Result<()> {
    let addresses = cluster.addresses();
    let bootstrap = cluster.bootstrap();
    let pollux = |line: &str| invocation_at(addresses[0], line).env("POLLUX_BOOTSTRAP_SERVER", &bootstrap);
    pollux("cluster health --wait --timeout 100s").text()?;
    pollux("topic create single -p 3 -r 1").text()?;
    pollux("topic create triple -p 6 -r 3").text()?;
    for address in &addresses {
        let topic = invocation_at(*address, "topic describe triple").json()?;
        expect_equal(column(&topic["partitions"], "end_offset"), json!([0, 0, 0, 0, 0, 0]))?;
    }

    cluster.member(1).kill()?;
    eventually(|| {
        let finished = pollux("cluster health --json").run()?;
        let health: Value = serde_json::from_str(&finished.out)?;
        expect_equal(finished.code, Some(1))?;
        expect_equal(column(&health["nodes"], "state"), json!(["down", "up", "up"]))?;
        expect_equal(&health["offline_partitions"], 1)
    })?;
    expect_equal(&named(&pollux("topic list").json()?, "triple")["under_replicated_partitions"], 6)?;
    expect_text(&pollux("topic describe single").text()?, "STATE offline")?;
    eventually(|| pollux("topic trim single --before end --timeout 1s").fails(1, "LEADER_NOT_AVAILABLE"))?;

    cluster.member(2).kill()?;
    // Kafka goes on answering. A node of Pollux sends its clients away.
    eventually(|| {
        let finished = pollux("cluster health --timeout 2s").run()?;
        expect_equal(finished.code, Some(1))?;
        match cluster.product() {
            Product::Kafka => expect_text(&finished.out, "no active controller answers"),
            Product::Pollux => expect_text(&finished.err, "check that it reaches a majority of the controllers"),
        }
    })?;
    cluster.member(1).launch()?;
    cluster.member(2).launch()?;
    expect_text(&pollux("cluster health --wait --timeout 100s").text()?, "NODES-UP 3 of 3")?;
    // A later campaign could not repair a topic with one replica.
    pollux("topic delete single --yes").text()?;
    println!("the commands report failed nodes, and their return");
    Ok(())
}
