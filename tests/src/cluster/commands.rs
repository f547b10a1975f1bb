//! `pollux cluster` and `pollux topic` while nodes fail.

use super::command_line::invocation_at;
use crate::Result;
use crate::commands::invocation::{Invocation, expect_equal, expect_text};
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
    move_pair(&pollux)?;

    cluster.member(1).kill()?;
    eventually(|| {
        let finished = pollux("cluster health --json").run()?;
        let health: Value = serde_json::from_str(&finished.out)?;
        expect_equal(finished.code, Some(1))?;
        expect_equal(column(&health["nodes"], "state"), json!(["down", "up", "up"]))?;
        expect_equal(&health["offline_partitions"], 1)
    })?;
    pollux("topic alter triple --set min.insync.replicas=3").text()?;
    eventually(|| {
        let report = pollux("cluster health").run()?.out;
        expect_text(report.lines().find(|line| line.contains("refuse acks=all")).unwrap_or_default(), "6 of triple")
    })?;
    pollux("topic alter triple --reset min.insync.replicas").text()?;
    expect_equal(&named(&pollux("topic list").json()?, "triple")["under_replicated_partitions"], 6)?;
    expect_text(&pollux("topic describe single").text()?, "STATE offline")?;
    eventually(|| pollux("topic trim single --before end --timeout 1s").fails(1, "LEADER_NOT_AVAILABLE"))?;
    pollux("cluster elect triple").fails(1, "2 elections failed")?;
    pollux("cluster elect single --unclean --accept-loss").fails(1, "none of its replicas runs")?;
    pollux("transaction hanging single").fails(1, "the list lacks 1 partition")?;
    pollux("topic move pair --to 1,2").fails(1, "node 1 is down")?;
    pollux("produce pair --partition 0").input("lost\n").text()?;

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
    elect_uncleanly(&pollux)?;
    cluster.member(2).launch()?;
    expect_text(&pollux("cluster health --wait --timeout 100s").text()?, "NODES-UP 3 of 3")?;
    pollux("cluster elect --all").text()?;
    let partitions = &pollux("topic describe triple").json()?["partitions"];
    let firsts: Value = (0..6).map(|index| partitions[index]["replicas"][0].clone()).collect();
    expect_equal(column(partitions, "leader"), firsts)?;
    // A later campaign could not repair a topic with one replica.
    pollux("topic delete single pair --yes").text()?;
    println!("the commands report failed nodes, and their return");
    Ok(())
}

/// Leaves the topic `pair` with a record in partition 0, whose replicas are on the nodes 2 and 1.
fn move_pair(pollux: &dyn Fn(&str) -> Invocation) -> Result<()> {
    let placed =
        |field: &str| -> Result<Value> { Ok(column(&pollux("topic describe pair").json()?["partitions"], field)) };
    pollux("topic create pair -p 2 -r 1 --set min.insync.replicas=1").text()?;
    pollux("produce pair --partition 0").input("kept\n").text()?;
    let before = placed("replicas")?;
    expect_text(&pollux("topic move pair --to 3").text()?, "Nothing was changed.")?;
    expect_equal(placed("replicas")?, before)?;
    pollux("topic move pair --to 3 --execute").text()?;
    eventually(|| expect_equal(placed("replicas")?, json!([[3], [3]])))?;
    let moved = pollux("topic move pair --assign 0=2,1 --assign 1=3,2 --execute").json()?;
    expect_equal(&moved["result"]["moved"], 2)?;
    eventually(|| expect_equal([placed("replicas")?, placed("leader")?], [json!([[2, 1], [3, 2]]), json!([2, 3])]))?;
    pollux("topic move pair --to 3 --replicas 1").fails(1, "add --reduce")?;
    expect_equal(column(&pollux("topic move pair --to 2,3").json()?["moves"], "partition"), json!([0]))?;
    eventually(|| expect_text(&pollux("topic batches pair -p 0 --node 1").text()?, "0-0 1"))
}

/// Node 2 is down, and node 1 lacks the last record of `pair`.
fn elect_uncleanly(pollux: &dyn Fn(&str) -> Invocation) -> Result<()> {
    eventually(|| {
        let offline = pollux("cluster elect pair --unclean --dry-run").json()?;
        expect_equal(column(&offline["partitions"], "partition"), json!([0]))?;
        expect_equal(column(&pollux("cluster nodes").json()?, "state"), json!(["up", "down", "up"]))
    })?;
    let elected = pollux("cluster elect pair --unclean --accept-loss").json()?;
    expect_equal(column(&elected["partitions"], "new_leader"), json!([1]))?;
    expect_equal(pollux("consume pair -p 0 --until end").text()?, "kept\n")
}
