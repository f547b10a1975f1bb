//! A run succeeds only if its point has what was asked for, and one partition does not stop the others.

use super::changes::copy_folder;
use super::site::{Site, kinds};
use super::whole_cluster::AUTHORIZER;
use crate::common::{PATIENCE, until};
use harness::cluster::{Cluster, ClusterOptions, NodePlan, Product, Quorum, Roles};
use serde_json::Value;
use std::process::Command;

#[test]
fn a_run_fails_if_it_lacks_a_topic_that_was_asked_for() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[AUTHORIZER[0], "allow.everyone.if.no.acl.found=true"]);
    site.refuses("backup run store", 1, "shows no topic");
    site.produce("orders", 0..10);
    site.refuses("backup run store --topic ordres", 1, "--topic ordres matches no topic");
    site.refuses("backup run store --exclude *", 1, "--exclude leaves no topic");
    site.refuses("backup verify store", 1, "has no restore point");

    site.refuses("backup run store --topic orders --topic typo", 1, "error: --topic typo matches no topic");
    site.refuses("backup verify store", 1, "is incomplete");
    site.refuses("backup run store --exclude typo", 0, "warning: --exclude typo matches no topic");
    site.text("backup verify store");

    site.produce("secret", 0..10);
    site.produce("orders", 10..20);
    site.text("acl create User:ANONYMOUS --operation describe --topic secret");
    site.refuses("backup run store", 1, "of the topic secret lacks the records from offset 0 on");
    site.text("backup restore store --topic orders=copy");
    assert_eq!(site.content("copy"), site.content("orders"));

    site.produce("hidden", 0..10);
    site.text("acl create User:alice --operation read --topic hidden");
    site.refuses("backup run store --exclude secret", 1, "may not describe the topic hidden");
    site.text("backup run store --exclude secret --exclude hid*");

    site.text("acl create User:ANONYMOUS --deny --operation all --topic *");
    site.refuses("backup run store", 1, "shows no topic");
}

#[test]
fn a_run_after_the_deletion_of_all_topics_keeps_the_last_point() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[]);
    site.refuses("backup run store", 1, "shows no topic");
    site.produce("orders", 0..10);
    let content = site.content("orders");
    site.text("backup run store");
    site.text("topic delete orders");
    site.refuses("backup run store --topic orders", 1, "--topic orders matches no topic");
    site.refuses("backup run store --keep 1ms", 0, "warning: all topics of the cluster are deleted");
    site.text("backup restore store");
    assert_eq!(site.content("orders"), content);
}

/// The node goes back to a copy of its data twice, so its leader epochs repeat themselves.
#[test]
fn a_log_that_began_again_in_the_same_epoch_is_copied_again() {
    let folder = tempfile::tempdir().unwrap();
    let empty = tempfile::tempdir().unwrap();
    let mut site = Site::start(folder.path(), &["size=\"128MiB\""]);
    site.text("topic create emptied longer same");
    site.running.stop();
    copy_folder(site.data(), empty.path());
    site.start_again();
    ["emptied", "longer", "same"].into_iter().for_each(|topic| site.produce(topic, 0..10));
    site.text("topic trim emptied --before 10 --yes");
    site.text("backup run store");

    site.running.stop();
    copy_folder(empty.path(), site.data());
    site.start_again();
    site.produce("emptied", 100..120);
    site.produce("longer", 100..120);
    site.produce("same", 100..110);
    assert_eq!(kinds(&site.json("backup run store")), ["truncated"; 3]);
    for topic in ["emptied", "longer", "same"] {
        site.text(&format!("backup restore store --topic {topic}={topic}-copy"));
        assert_eq!(site.content(&format!("{topic}-copy")), site.content(topic));
    }
    assert!(kinds(&site.json("backup run store")).is_empty());
}

#[test]
fn a_partition_without_a_leader_keeps_its_copy_while_the_others_go_on() {
    const POLLUX: &str = env!("CARGO_BIN_EXE_pollux");
    let settings = ["size=128MiB", "lane_ring=8MiB", "min.insync.replicas=1"].map(str::to_owned).to_vec();
    let mut cluster = Cluster::empty(&ClusterOptions { settings, ..ClusterOptions::of(Product::Pollux) }).unwrap();
    for (id, roles, quorum) in [(1, Roles::Both, Quorum::Standalone), (2, Roles::Broker, Quorum::Joining)] {
        let plan = NodePlan { program: Some(POLLUX.into()), ..NodePlan::new(id, Product::Pollux, roles, quorum) };
        cluster.add(&plan).unwrap();
        cluster.member(id).launch().unwrap();
        cluster.member(id).wait_until_ready().unwrap();
    }
    let folder = tempfile::tempdir().unwrap();
    let address = cluster.member(1).address.to_string();
    let run = |line: &str, code: i32| {
        let mut command = Command::new(POLLUX);
        command.args(line.split(' ')).current_dir(folder.path()).env("POLLUX_BOOTSTRAP_SERVER", &address);
        let ran = harness::process::run(command, line, b"a record\n", PATIENCE).unwrap();
        assert_eq!(ran.code, Some(code), "{line}: {ran:?}");
        ran.out
    };
    let json = |line: &str, code| serde_json::from_str::<Value>(&run(&format!("{line} --json"), code)).unwrap();
    let ends = |point: &Value| -> Vec<Value> {
        let listed = json(&format!("backup list store --point {}", point["point"]), 0);
        listed["topics"][0]["partitions"].as_array().unwrap().iter().map(|it| it["end"].clone()).collect()
    };
    let leaders = |cluster: &Cluster| -> Vec<i32> {
        let mut partitions = cluster.partitions("orders").unwrap_or_default();
        partitions.sort_by_key(|it| it.partition_index);
        partitions.iter().map(|it| it.leader_id).collect()
    };
    run("topic create orders --partitions 2 --replication-factor 1", 0);
    let produce = |partition: usize| drop(run(&format!("produce orders --partition {partition}"), 0));
    (0..2).for_each(produce);
    run("backup run store", 0);
    let offline = leaders(&cluster).iter().position(|leader| *leader == 2).unwrap();
    produce(offline);
    cluster.member(2).stop().unwrap();
    until("the loss of the leader", || (leaders(&cluster).get(offline) == Some(&-1)).then_some(()));
    produce(1 - offline);

    // Even a full run must not give up the only copy.
    let point = json("backup run store --full --keep 0 --timeout 4s", 1);
    assert_eq!(kinds(&point), ["missing"]);
    assert!(ends(&point)[offline] == 1 && ends(&point)[1 - offline] == 2, "{:?}", ends(&point));
    let verdict = json("backup verify store", 1);
    assert!(
        verdict["batches"] == 3 && verdict["damage"][0].is_null() && verdict["missing"][0].is_string(),
        "{verdict}"
    );

    cluster.member(2).launch().unwrap();
    cluster.member(2).wait_until_ready().unwrap();
    let point = json("backup run store", 0);
    assert!(kinds(&point).is_empty() && ends(&point) == [2, 2], "{point}");
    run("backup verify store", 0);
}
