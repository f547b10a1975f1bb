//! What clients see while a node restarts.

use crate::common;

use common::*;
use perf::client::Connection;
use wire::messages::{FindCoordinatorRequest, MetadataRequest};

/// After a clean stop, the stored metadata has no active broker. With such a response, librdkafka would wait for
/// minutes.
#[test]
fn the_first_metadata_response_after_a_restart_has_the_broker() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let (port, metrics) = ports();
    let mut node = Running::start_on(&data, port, metrics, &[]).ready();
    node.produce("kept", 100.0, 0.3);
    let groups = FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..Default::default() };
    let found = |client: &mut Connection| client.call(4, &groups).expect("an answer").coordinators.remove(0);
    until("the coordinator", || (found(&mut node.client()).error_code == 0).then_some(()));
    node.stop();

    let mut node = Running::start_on(&data, port, metrics, &[]);
    let mut client = until("the listener", || Connection::open(node.address(), PATIENCE).ok());
    let answer = client.call(8, &MetadataRequest { topics: None, ..Default::default() }).expect("an answer");
    assert_eq!((answer.brokers.len(), answer.controller_id), (1, answer.brokers[0].node_id));
    assert!(answer.topics.iter().any(|topic| topic.name.as_deref() == Some("kept")));
    let found = found(&mut client);
    assert_eq!((found.error_code, found.node_id), (0, answer.controller_id));
    node.stop();
}

/// A package manager replaces the file while the node runs.
#[test]
fn a_process_restarts_after_its_executable_was_replaced() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let installed = folder.path().join("pollux");
    std::fs::hard_link(env!("CARGO_BIN_EXE_pollux"), &installed).unwrap();
    let (port, metrics) = ports();
    let mut command = std::process::Command::new(&installed);
    command.args(["start", "--ephemeral", "--set", &format!("metrics=\"127.0.0.1:{metrics}\"")]);
    command.arg(format!("--listen=127.0.0.1:{port}"));
    let node = Running::spawn(command, port, metrics).ready();
    node.wait_for_address();
    std::fs::remove_file(&installed).unwrap();
    std::fs::write(&installed, "another release").unwrap();
    let killed = node.kill_part("controlplane");
    until("a new control plane", || node.part("controlplane").filter(|pid| *pid != killed));
    node.wait_ready();
}
