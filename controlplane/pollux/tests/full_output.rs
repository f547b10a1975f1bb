//! Commands whose standard output is a file on a full disk.

use crate::common::{Running, until};
use std::path::Path;
use std::process::Command;

fn run(folder: &Path, line: &str) -> Running {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("exec \"$0\" {line} >/dev/full"), env!("CARGO_BIN_EXE_pollux")]).current_dir(folder);
    Running::spawn(command, 0, 0)
}

#[test]
fn a_command_reports_a_full_output() {
    for line in ["version", "random-uuid", "table apis", "format --data data"] {
        let folder = tempfile::tempdir().unwrap();
        let mut process = run(folder.path(), line);
        assert_eq!(process.wait_for_failure(), 1, "{line}");
        assert!(process.log().contains("writing to the standard output"), "{line}");
    }
}

#[test]
fn a_node_logs_the_address_that_it_cannot_print() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = run(folder.path(), "start --ephemeral");
    until("the warning", || node.log().find("line={\"bootstrap\""));
    node.stop();
}
