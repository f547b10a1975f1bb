//! Runs the programs of this crate. Without these tests, `cargo test` would not compile them.

use std::process::Command;

#[test]
fn every_program_says_how_it_is_used() {
    for program in [
        env!("CARGO_BIN_EXE_acceptance"),
        env!("CARGO_BIN_EXE_builds"),
        env!("CARGO_BIN_EXE_commits"),
        env!("CARGO_BIN_EXE_compaction"),
        env!("CARGO_BIN_EXE_compare"),
        env!("CARGO_BIN_EXE_counting"),
        env!("CARGO_BIN_EXE_groups"),
        env!("CARGO_BIN_EXE_nvme"),
        env!("CARGO_BIN_EXE_ports"),
        env!("CARGO_BIN_EXE_store"),
        env!("CARGO_BIN_EXE_tiering"),
        env!("CARGO_BIN_EXE_transactions"),
    ] {
        let output = Command::new(program).arg("--help").output().expect("the program was built");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains("Usage: "), "{program}: {text}");
    }
}

/// It needs the executable `pollux`: POLLUX_BIN names it, or `cargo test --workspace` builds it.
#[test]
fn all_scenarios_of_groups_pass_their_checks_at_a_small_size() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_groups"));
    let output = command.args(["--quick", "--pollux-only"]).output().expect("the program was built");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    for expected in [
        // The eleventh member on 50 partitions takes one from each of four others.
        "one more: moved partitions: 4.000",
        " 5 with ConsumerGroupTargetAssignmentMemberKey",
        "one more: records of only an epoch: 6.000",
        "events above 10ms in \"start and load\"",
        "results of commit, cache",
        "results of commit, flush",
        "results of share, group of 1, backlog with 500 records in a fetch",
        "results of share, group of 5, 1000 records/s",
        "results of share, group of 5, idle",
    ] {
        assert!(text.contains(expected), "{expected} is missing:\n{text}");
    }
}
