//! Pauses processes of a node. Requests that clients send during the pause must count.

use crate::common;

use common::*;
use perf::client::Connection;
use rustix::process::Signal;
use std::time::{Duration, Instant};
use wire::ErrorCode;
use wire::messages::join_group_request::JoinGroupRequestProtocol;
use wire::messages::{FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, SyncGroupRequest};

const GROUP: &str = "g";
const SESSION: Duration = Duration::from_millis(1500);
/// The pause is longer than the member's session.
const PAUSE: Duration = Duration::from_millis(4500);

fn find_coordinator(client: &mut Connection) {
    let request = FindCoordinatorRequest { coordinator_keys: vec![GROUP.into()], ..Default::default() };
    until("a coordinator", || {
        let found = client.call(4, &request).expect("answered");
        (found.coordinators[0].error_code == 0).then_some(())
    });
}

/// Joins a group as its only member, and returns the member's heartbeat.
fn join(client: &mut Connection) -> HeartbeatRequest {
    let protocol = JoinGroupRequestProtocol { name: "range".into(), ..Default::default() };
    let mut request = JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: SESSION.as_millis() as i32,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..Default::default()
    };
    let joined = until("a place in the group", || {
        let answer = client.call(5, &request).expect("answered");
        request.member_id = answer.member_id.clone();
        (answer.error_code == 0).then_some(answer)
    });
    let (generation_id, member_id) = (joined.generation_id, joined.member_id);
    let sync =
        SyncGroupRequest { group_id: GROUP.into(), generation_id, member_id: member_id.clone(), ..Default::default() };
    assert_eq!(client.call(3, &sync).expect("answered").error_code, 0);
    HeartbeatRequest { group_id: GROUP.into(), generation_id, member_id, ..Default::default() }
}

/// Sends a heartbeat while these processes are paused for longer than the session. Returns the error code of the
/// response.
fn heartbeat_over_a_pause(node: &Running, client: &mut Connection, parts: &[&str]) -> i16 {
    let heartbeat = join(client);
    let processes: Vec<u32> = parts.iter().map(|part| node.part(part).expect("it runs")).collect();
    processes.iter().for_each(|process| signal(*process, Signal::STOP));
    let sent = client.send(3, &heartbeat).expect("the socket takes it");
    let began = Instant::now();
    until("the session's time to pass", || (began.elapsed() > PAUSE).then_some(()));
    processes.iter().for_each(|process| signal(*process, Signal::CONT));
    client.receive::<HeartbeatRequest>(3, sent).expect("answered").error_code
}

#[test]
fn a_heartbeat_that_came_during_a_pause_keeps_the_member() {
    let folder = tempfile::tempdir().unwrap();
    let set = ["group.min.session.timeout.ms=1000", "group.initial.rebalance.delay.ms=0"];
    let mut node = Running::start(&folder.path().join("data"), &set).ready();
    let mut client = node.client();
    find_coordinator(&mut client);
    for parts in [&["controlplane"][..], &["controlplane", "dataplane"]] {
        let code = heartbeat_over_a_pause(&node, &mut client, parts);
        assert_eq!(code, 0, "{:?} after a pause of {parts:?}", ErrorCode::from_code(code));
    }
    // The node writes its log in the background, so the test waits for the warning. The node gives the second warning
    // if the pause began while it was handling an event.
    let warnings = ["the control plane stood still", "handling an event took long"];
    until("a warning about the pause", || warnings.iter().find(|warning| node.log().contains(*warning)));
    node.stop();
}
