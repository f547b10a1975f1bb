//! What running nodes tell an operator about themselves: log levels, software, clients and warnings.

mod clients;
mod log_levels;
mod two_roles;

use crate::common::{PATIENCE, Running};
use harness::process::{FinishedProcess, run};
use serde_json::Value;
use std::process::Command;

/// Runs a command against the node.
fn pollux(node: &Running, line: &str) -> FinishedProcess {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(line.split(' ')).env_clear().env("POLLUX_BOOTSTRAP_SERVER", node.address().to_string());
    run(command, line, b"a record\n", PATIENCE).unwrap()
}

#[track_caller]
fn json(node: &Running, line: &str) -> Value {
    let finished = pollux(node, &format!("{line} --json"));
    assert!(finished.success, "{line}: {finished:?}");
    serde_json::from_str(&finished.out).unwrap()
}

/// The cluster must be healthy.
#[track_caller]
fn warnings(node: &Running) -> String {
    json(node, "cluster health --wait")["warnings"].to_string()
}
