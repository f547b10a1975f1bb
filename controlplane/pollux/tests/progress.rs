//! The tools for a stopped node show their progress on a terminal, and nowhere else.

use crate::common::PATIENCE;
use crate::promises::stored::{Ending, StoredDirectory};
use harness::process;
use nvme_format::superblock::MEDIA_FORMAT;
use std::process::Command;

#[test]
fn check_export_and_import_show_progress_only_on_a_terminal() {
    let data = StoredDirectory { format: MEDIA_FORMAT, ending: Ending::Stopped }.unpack();
    let file = |name: &str| std::fs::read_to_string(data.path().join(name)).expect("written");
    let screen = |line: &str, delay: &str| {
        let mut command = Command::new("script");
        command.args(["--quiet", "--return", "--command", &format!("\"$POLLUX\" {line} >out"), "/dev/null"]);
        command.envs([("SHELL", "/bin/sh"), ("TERM", "xterm"), ("POLLUX_PROGRESS_DELAY", delay)]);
        command.env("POLLUX", env!("CARGO_BIN_EXE_pollux")).env("POLLUX_LOG", "error").current_dir(data.path());
        let finished = process::run(command, line, b"", PATIENCE).expect("it ends");
        assert!(finished.success, "{finished:?}");
        serde_json::from_str::<serde_json::Value>(&file("out")).expect("the output is only the report");
        finished.out
    };
    for (line, activity) in [
        ("check . --json", "Checking ["),
        ("export . plain-0 segment", "Exporting plain-0 ["),
        ("import . late-1 segment", "Importing late-1 ["),
    ] {
        let shown = screen(line, "0");
        assert!(shown.contains(activity) && shown.contains("] 100%"), "{shown:?}");
        assert!(shown.ends_with("\x1b[2K"), "the line is erased: {shown:?}");
    }
    assert_eq!(screen("check . --json", "1h"), "", "short work shows nothing");
    assert_eq!(screen("check . --json 2>log", "0") + &file("log"), "");
}
