//! The exit codes in situations that a test can bring about, and the constants for the others.

use super::{Facts, repository};
use crate::common::Running;
use crate::promises::executable::Executable;
use crate::promises::stored::{Ending, StoredDirectory};
use nvme_tools::CheckStatus;
use std::fs;
use std::path::Path;

/// The numbers of all constants `EXIT_...` of the executable.
pub fn declared(facts: &mut Facts) {
    let files = fs::read_dir(repository().join("controlplane/pollux/src")).expect("the sources").flatten();
    for text in files.filter_map(|file| fs::read_to_string(file.path()).ok()) {
        for (name, rest) in text.split("const EXIT_").skip(1).filter_map(|rest| rest.split_once(": u8 = ")) {
            let code = rest.split(';').next().expect("a number");
            facts.insert(format!("exit {code}: {}", name.to_lowercase().replace('_', " ")));
        }
    }
    for status in [CheckStatus::Clean, CheckStatus::Recoverable, CheckStatus::Suspect, CheckStatus::Damaged] {
        facts.insert(format!("exit {}: check with the status {status}", status.exit_code()));
    }
}

pub fn of_tools(pollux: &Executable, facts: &mut Facts) {
    let [stopped, killed, damaged] =
        [Ending::Stopped, Ending::Killed, Ending::Stopped].map(|ending| StoredDirectory { format: 1, ending }.unpack());
    fs::write(damaged.path().join("namespace"), vec![1; 32 << 20]).expect("written");
    let scratch = tempfile::tempdir().expect("a folder");
    let word_of = |word: &str| match word {
        "STOPPED" => stopped.path().to_owned(),
        "KILLED" => killed.path().to_owned(),
        "DAMAGED" => damaged.path().to_owned(),
        "MISSING" => scratch.path().join("missing"),
        "NEW" | "FORMATTED" => scratch.path().join("new"),
        word => word.into(),
    };
    for command in [
        "version",
        "--help",
        "nonsense",
        "start --nonsense",
        "start --data MISSING --set nonsense=1",
        "start --data MISSING --set durability=nonsense",
        "start --config MISSING",
        "format --data NEW --set size=64MiB",
        "format --data FORMATTED --set size=64MiB",
        "check STOPPED",
        "check KILLED",
        "check DAMAGED",
        "check MISSING",
        "repair STOPPED",
        "repair DAMAGED",
        "dump STOPPED superblock",
        "dump STOPPED nonsense",
        "dump STOPPED AAAAAAAAAAAAAAAAAAAD6A-0",
        "export STOPPED AAAAAAAAAAAAAAAAAAAD6A-0 /dev/null",
        "import STOPPED AAAAAAAAAAAAAAAAAAAD6A-0 MISSING",
        "doctor STOPPED",
        "doctor MISSING",
        "connections STOPPED",
        "capture STOPPED -w -",
    ] {
        let code = pollux.run(&command.split(' ').map(word_of).collect::<Vec<_>>()).code;
        facts.insert(format!("exit {code}: pollux {command}"));
    }
    let code = pollux.spawn(&["start"], damaged.path(), 1).wait_for_failure();
    facts.insert(format!("exit {code}: pollux start --data DAMAGED"));
}

/// Stops the node.
pub fn of_node(pollux: &Executable, node: &mut Running, data: &Path, facts: &mut Facts) {
    let code = pollux.spawn(&["start"], data, 1).wait_for_failure();
    facts.insert(format!("exit {code}: pollux start --data RUNNING"));
    let address = node.address().to_string();
    let code = pollux.run(&["perf", "produce", "--bootstrap-server", &address, "--topic", "missing"]).code;
    facts.insert(format!("exit {code}: pollux perf produce --topic MISSING"));
    facts.insert(format!("exit {}: pollux start, after SIGTERM", node.stop().code().expect("a code")));
}
