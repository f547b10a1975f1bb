//! Checks that the programs of this crate start. Without this test, `cargo test` would not compile them.

use std::process::Command;

#[test]
fn every_program_says_how_it_is_used() {
    for program in [
        env!("CARGO_BIN_EXE_builds"),
        env!("CARGO_BIN_EXE_commits"),
        env!("CARGO_BIN_EXE_compaction"),
        env!("CARGO_BIN_EXE_compare"),
        env!("CARGO_BIN_EXE_counting"),
        env!("CARGO_BIN_EXE_groups"),
        env!("CARGO_BIN_EXE_nvme"),
        env!("CARGO_BIN_EXE_ports"),
        env!("CARGO_BIN_EXE_store"),
        env!("CARGO_BIN_EXE_transactions"),
    ] {
        let output = Command::new(program).arg("--help").output().expect("the program was built");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains("Usage: "), "{program}: {text}");
    }
}
