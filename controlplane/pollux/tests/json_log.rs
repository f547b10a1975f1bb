//! The log as JSON. The step `monitoring` of CI also reads that of `start --nodes`.

use crate::common::{PATIENCE, Running, until};
use base::SortedSet;
use serde_json::Value;
use std::process::Command;

fn objects(log: &str) -> Vec<Value> {
    log.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))).collect()
}

fn with_variable(words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(words).env("POLLUX_LOG_FORMAT", "json");
    command
}

#[test]
fn all_processes_write_objects_and_plain_text_becomes_one() {
    let folder = tempfile::tempdir().unwrap();
    let flags = ["--log-format=json", "--console", "--console-listen=127.0.0.1:0"];
    let mut node = Running::start_with_flags(&folder.path().join("data"), &flags, &[]).ready();
    let console = until("the console", || node.part("console"));
    std::fs::write(format!("/proc/{console}/fd/2"), "from the console\n").unwrap();
    // This stands in for a library in C.
    std::fs::write(format!("/proc/{}/fd/2", node.part("dataplane").unwrap()), "EAL: plain\n").unwrap();
    node.stop();
    let lines = objects(&node.log());
    // The console may stop before it has written a line of its own.
    let own = lines.iter().filter(|line| line["target"] != "stderr" && line["process"] != "console");
    let processes: SortedSet<_> = own.map(|line| line["process"].as_str().unwrap()).collect();
    assert_eq!(processes, ["controlplane", "dataplane", "supervisor"].into());
    for message in ["EAL: plain", "from the console", "the control plane has stopped"] {
        assert!(lines.iter().any(|line| line["message"] == message), "{message}");
    }
}

#[test]
fn a_refused_start_is_one_object() {
    let command = with_variable(&["start", "--ephemeral", "--set=durabilty=cache", "--set=cores=x"]);
    let refused = harness::process::run(command, "start", b"", PATIENCE).unwrap();
    let [line] = objects(&refused.err).try_into().unwrap();
    assert_eq!((refused.code, line["level"].as_str()), (Some(78), Some("ERROR")));
    assert!(line["message"].as_str().unwrap().contains("durabilty"), "{line}");
}

#[test]
fn the_option_overrides_the_variable_in_all_processes() {
    let command = with_variable(&["start", "--ephemeral", "--log-format=text"]);
    let mut node = Running::spawn(command, 0, 0);
    node.wait_for_address();
    node.stop();
    assert!(node.log().contains(" INFO the control plane has stopped") && !node.log().contains("\"level\""));
}
