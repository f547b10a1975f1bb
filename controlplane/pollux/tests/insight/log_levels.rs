//! Log levels and the warning of a dead store, on a node with all four processes.

use super::{json, pollux, warnings};
use crate::common::{Running, ports, until};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

fn start(folder: &Path) -> Running {
    let (port, metrics) = ports();
    let line = format!(
        "start --data data --log-format json --listen 127.0.0.1:{port} --set metrics=127.0.0.1:{metrics} --set size=128MiB \
         --set lane_ring=8MiB --set remote.log.storage.system.enable=true --set tier.store=./store \
         --set rlmm.config.remote.log.metadata.topic.num.partitions=1 --set remote.log.manager.task.interval.ms=100"
    );
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(line.split(' ')).env("POLLUX_LOG", "warn").current_dir(folder);
    Running::spawn(command, port, metrics).ready()
}

/// Whether the process has written a line that `warn` hides.
fn has_details(node: &Running, process: &str) -> bool {
    let log = node.log();
    let mut lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.any(|line| line["process"] == process && (line["level"] == "INFO" || line["level"] == "DEBUG"))
}

fn root(level: &str) -> Value {
    json!([{ "node": 1, "logger": "root", "level": level }])
}

fn notices_a_dead_store(node: &Running, folder: &Path) {
    until("a working store", || (warnings(node) == "[]").then_some(()));
    std::fs::rename(folder.join("store"), folder.join("unmounted")).unwrap();
    let found = warnings(node);
    assert!(found.contains("the object store of tiered storage fails for node 1"), "{found}");
    std::fs::rename(folder.join("unmounted"), folder.join("store")).unwrap();
    until("its return", || (warnings(node) == "[]").then_some(()));

    json(node, "topic create t --set remote.storage.enable=true --set segment.ms=1");
    until("a remote segment", || {
        json(node, "produce t");
        json(node, "topic describe t")["remote_size_bytes"].as_u64().filter(|bytes| *bytes > 0)
    });
    std::fs::rename(folder.join("store"), folder.join("unmounted")).unwrap();
    let report = until("a problem", || Some(pollux(node, "cluster health")).filter(|report| !report.success));
    assert!(report.out.contains("consumers cannot read remote segments"), "{report:?}");
    std::fs::rename(folder.join("unmounted"), folder.join("store")).unwrap();
    json(node, "cluster health --wait");
}

#[test]
fn levels_reach_all_processes_and_last_as_long_as_the_node() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = start(folder.path());
    notices_a_dead_store(&node, folder.path());
    let processes = ["supervisor", "controlplane", "dataplane", "tier-process"];
    assert!(!processes.iter().any(|process| has_details(&node, process)));
    assert_eq!(json(&node, "cluster log-level"), root("WARN"));
    assert_eq!(json(&node, "cluster log-level debug"), root("DEBUG"));
    json(&node, "cluster log-level ERROR --logger pollux_tls");
    let changed = json(&node, "cluster log-level");
    assert_eq!(changed[1], json!({ "node": 1, "logger": "pollux_tls", "level": "ERROR" }));
    let unknown = pollux(&node, "cluster log-level info --logger kafka.server");
    assert!(unknown.code == Some(1) && unknown.err.contains("has no logger kafka.server"), "{unknown:?}");

    // The supervisor and the data plane run on. The two others start with the levels of the node.
    node.kill_part("tier-process");
    node.kill_part("controlplane");
    until("details of all", || processes.iter().all(|process| has_details(&node, process)).then_some(()));
    node.wait_ready();
    assert_eq!(json(&node, "cluster log-level"), changed);
    json(&node, "cluster log-level --reset --logger pollux_tls");
    assert_eq!(json(&node, "cluster log-level"), root("DEBUG"));

    node.kill();
    let mut node = start(folder.path());
    assert_eq!(json(&node, "cluster log-level"), root("WARN"));
    node.stop();
}
