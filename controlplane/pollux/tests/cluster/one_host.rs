//! `pollux start --nodes 3`.

use super::{assert_refused, assert_succeeds, command, create_topic, metadata, values, write};
use crate::common::{PATIENCE, Running, STOP_TIME_MAX, is_alive, until};
use crate::promises::executable::Executable;
use perf::client::Connection;
use std::process::Command;
use std::time::Instant;

const START: &str = "start --nodes 3 --listen 127.0.0.1:0";

/// Starts the cluster, and connects to the addresses that its output has after `mark`.
fn start(command: Command, mark: &str) -> (Running, Vec<Connection>) {
    let process = Running::spawn(command, 0, 0);
    let addresses = process
        .wait_for("the cluster to be ready", || Some(process.log().split_once(mark)?.1.split_once('"')?.0.to_owned()));
    let connect = |address: &str| Connection::open(address.parse().unwrap(), PATIENCE).unwrap();
    (process, addresses.split(',').map(connect).collect())
}

#[test]
fn three_nodes_keep_their_records_over_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let run = || start(command(START, &data), "cluster is ready bootstrap=\"");
    let (mut cluster, mut nodes) = run();
    assert_eq!(create_topic(&mut nodes[0]).isr_nodes.len(), 3);
    write(&mut nodes, b"a");
    let broker = nodes[0].stream().peer_addr().unwrap().to_string();
    let raised = Executable::current().run(&["cluster", "upgrade-quorum", "-b", &broker]);
    assert!(raised.out.contains("Raised kraft.version"), "{}", raised.log);
    let began = Instant::now();
    cluster.stop();
    assert!(began.elapsed() < STOP_TIME_MAX);

    std::fs::remove_file(data.join("node-2/namespace")).unwrap();
    assert_refused("replace-device", &data, "holds several nodes");
    assert_succeeds("replace-device", &data.join("node-2"));
    let (mut cluster, mut nodes) = run();
    assert_eq!(values(write(&mut nodes, b"b")), [b"a", b"b"]);
    cluster.stop();

    assert_refused("start --listen 127.0.0.1:0", &data, "start it with --nodes 3");
    assert_refused("start --listen 127.0.0.1:0 --nodes 2", &data, "start it with --nodes 3");
    std::fs::remove_dir_all(data.join("node-2")).unwrap();
    assert_refused(START, &data, "a start never formats a voter");
}

#[test]
fn a_temporary_cluster_leaves_nothing_behind_when_it_is_killed() {
    let folder = tempfile::tempdir().unwrap();
    let temporary = folder.path().join("tmp");
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(["start", "--nodes", "3", "--ephemeral"]).env("TMPDIR", &temporary).current_dir(folder.path());
    let (cluster, mut nodes) = start(command, "{\"bootstrap\":\"");
    assert_eq!(create_topic(&mut nodes[2]).isr_nodes.len(), 3);
    assert_eq!(metadata(&mut nodes[2]).brokers.len(), 3);
    assert_eq!(values(write(&mut nodes, b"a")), [b"a"]);
    let processes = cluster.process.pids().unwrap();
    cluster.process.begin_kill().unwrap();
    until("the end of all nodes", || (!processes.iter().copied().any(is_alive)).then_some(()));
    assert_eq!(std::fs::read_dir(temporary).unwrap().count(), 0);
    assert!(!folder.path().join("pollux-data").exists());
}

#[test]
fn settings_that_nodes_cannot_share_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let advertised = format!("{START} --set advertised.listeners=PLAINTEXT://127.0.0.1:1");
    assert_refused(&advertised, folder.path(), "does not work with advertised.listeners");
    let authorizer = "--set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    for (more, advice) in [
        ("", "add User:ANONYMOUS to super.users"),
        ("--set super.users=User:admin", "add User:ANONYMOUS to super.users"),
        ("--set listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT", "add the user"),
    ] {
        assert_refused(&format!("{START} {authorizer} {more}"), folder.path(), advice);
    }
    assert_refused("start --nodes 3 --listen 127.0.0.1:65535", folder.path(), "too high");
}
