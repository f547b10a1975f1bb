//! `.ci/skips`, which fails a run of CI for a skip that `.ci/allowed-skips.txt` does not list.

use std::path::Path;
use std::process::Command;

/// Returns whether the log passes, and what the script prints. Without a `list`, that of CI counts.
fn check(list: Option<&str>, log: &str) -> (bool, String) {
    let ci = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.ci");
    let folder = tempfile::tempdir().unwrap();
    let of_ci = std::fs::read_to_string(ci.join("allowed-skips.txt")).unwrap();
    std::fs::write(folder.path().join("list"), list.unwrap_or(&of_ci)).unwrap();
    std::fs::write(folder.path().join("tests"), log).unwrap();
    let run = Command::new("bash").arg(ci.join("skips")).args(["list", "tests"]).current_dir(&folder).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&run.stderr), "");
    (run.status.success(), String::from_utf8(run.stdout).unwrap())
}

#[test]
fn a_listed_skip_passes_and_is_printed_with_its_test_and_its_reason() {
    let log = "test cost::appends_and_recovery ... ignored, a measurement\n\
               ---- opening::a_block_device stdout ----\n\
               skipped: no loop device can be attached here\n\
               test result: ok. 5 passed; 0 failed; 1 ignored; 0 measured\n";
    let (passes, said) = check(None, log);
    assert!(passes, "{said}");
    assert!(said.contains("allowed: cost::appends_and_recovery: ignored"), "{said}");
    assert!(said.contains("opening::a_block_device: no loop device can be attached here\n    A machine may"), "{said}");
    assert_eq!(check(None, "9 passed, 0 failed, 0 skipped\n"), (true, "nothing was skipped\n".to_owned()));
}

#[test]
fn any_other_skip_fails() {
    for log in [
        "skipped: KAFKA_LIBS names no folder of Apache Kafka's jars",
        "skipped: KAFKA_SHELL_LIBS names no folder of kafka-shell's jars",
        "test other ... SKIPPED: compare_schemas needs KAFKA_LIBS",
        "skipped: kcat/group: kcat is not installed",
        "test new::one ... ignored",
        "other output test new::one ... ignored, slow",
        "test new::one ... other output\nignored\ntest result: ok. 0 passed; 0 failed; 1 ignored; 0 measured",
    ] {
        let (passes, said) = check(None, log);
        assert!(!passes && said.contains("NOT ALLOWED"), "{log}: {said}");
    }
}

#[test]
fn a_line_of_the_list_needs_a_reason() {
    assert!(check(Some("tests: a * | why"), "skipped: a tool").0);
    let (passes, said) = check(Some("tests: a *"), "skipped: a tool");
    assert!(!passes && said.contains("needs a pattern and a reason"), "{said}");
}
