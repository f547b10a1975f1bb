//! What a new node logs.

use crate::common::{Running, until};

#[test]
fn a_first_start_tells_the_essentials_in_eight_lines() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let node = Running::start(&data, &["cores=2"]).ready();
    let log = until("the line of readiness", || Some(node.log()).filter(|log| log.contains("ready bootstrap=")));
    let lines: Vec<&str> = log.lines().filter(|line| line.contains(" INFO ")).collect();
    assert!(lines.len() <= 8, "{log}");
    for essential in [
        env!("CARGO_PKG_VERSION"),
        &format!("directory={data:?}"),
        "268435456 bytes",
        "survives a power cut",
        "cores=2",
        &format!("PLAINTEXT://127.0.0.1:{}", node.port),
        &format!("127.0.0.1:{}", node.metrics),
    ] {
        assert!(lines.iter().any(|line| line.contains(essential)), "{essential} is missing: {log}");
    }
}
