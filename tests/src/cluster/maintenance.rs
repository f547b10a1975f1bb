//! A rolling restart with the commands of `controlplane/pollux/docs/cluster.md`. No client may see an error.

use super::command_line::{invocation, output_of};
use super::faults::LoadedCluster;
use super::load::TOPIC;
use crate::Result;
use crate::commands::invocation::{expect_equal, expect_text};
use harness::cluster::{Cluster, Product, VOTERS, eventually};
use serde_json::{Value, json};

pub fn run(loaded: LoadedCluster<'_>) -> Result<()> {
    let LoadedCluster { cluster, load } = loaded;
    load.wait_for_progress()?;
    load.take_failed_transactions()?;
    load.take_longest_wait()?;
    for id in 1..=VOTERS {
        let started = json_of(cluster, &format!("cluster maintenance start {id}"))?;
        expect_equal(&started["kept"], &json!([]))?;
        expect_equal(&started["reordered"], cluster.product() == Product::Kafka)?;
        output_of(cluster, &format!("cluster may-stop {id} --wait 90s"))?;
        cluster.member(id).stop()?;
        if id == 1 {
            refuse_second_stop(cluster)?;
        }
        load.wait_for_progress()?;
        cluster.member(id).launch()?;
        cluster.member(id).wait_until_ready()?;
        if id == 1 {
            stay_without_leaderships(cluster)?;
        }
        let ended = json_of(cluster, &format!("cluster maintenance end {id} --timeout 90s"))?;
        eventually(|| expect_equal(leads_load(cluster, id)?, true))?;
        expect_equal(&ended["reordered"], &started["reordered"])?;
        load.wait_for_progress()?;
        println!("node {id} has given up {} leaderships, and got {} back", started["moved"], ended["moved"]);
    }
    expect_equal(json_of(cluster, "cluster maintenance list")?, json!([]))?;
    restore_order_under_any_controller(cluster)?;
    expect_text(&invocation(cluster, "cluster may-stop 1 2 --accept-unavoidable").run()?.out, "must NOT stop now")?;
    println!("the slowest write took {:.1?}", load.take_longest_wait()?);
    expect_equal(load.take_failed_transactions()?, 0)
}

fn json_of(cluster: &Cluster, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(&output_of(cluster, &format!("{line} --json"))?)?)
}

fn leads_load(cluster: &Cluster, id: i32) -> Result<bool> {
    Ok(cluster.partitions(TOPIC)?.iter().any(|partition| partition.leader_id == id))
}

/// Node 1 has just stopped.
fn refuse_second_stop(cluster: &Cluster) -> Result<()> {
    let finished = invocation(cluster, "cluster may-stop 2 --accept-unavoidable").run()?;
    expect_equal(finished.code, Some(1))?;
    expect_text(&finished.out, "too few replicas would take writes with acks=all")?;
    expect_text(
        &finished.out,
        "the controllers would lose their majority; wait until these nodes run and are in sync: 1",
    )
}

/// Node 1 has started again. Even a preferred election gives it nothing.
fn stay_without_leaderships(cluster: &Cluster) -> Result<()> {
    output_of(cluster, "cluster may-stop 2 --wait 90s")?;
    let election = invocation(cluster, "cluster elect --all").run()?;
    expect_equal(election.code, Some(0))?;
    // With Kafka, maintenance puts the node last among the replicas, so the election has no partition to leave out.
    expect_equal(election.err.contains("first replica is in maintenance"), cluster.product() != Product::Kafka)?;
    expect_equal(json_of(cluster, "cluster maintenance list")?, json!([{"id": 1, "state": "up", "leader_count": 0}]))
}

/// As if a controller of Kafka had been active at the start.
fn restore_order_under_any_controller(cluster: &Cluster) -> Result<()> {
    output_of(cluster, "cluster settings set maintenance.node.1.reordered=true --force")?;
    expect_equal(&json_of(cluster, "cluster maintenance end 1")?["reordered"], true)?;
    expect_equal(&json_of(cluster, "cluster maintenance end 1")?["reordered"], false)
}
