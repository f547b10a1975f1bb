//! Real processes that hang or die. The simulator asserts the times.

use super::replication::{Voter, format_voters};
use super::{create_topic, partition, values, write};
use crate::common::{PATIENCE, Running, signal, until, until_within};
use crate::promises::executable::Executable;
use rustix::process::Signal;
use wire::messages::ListGroupsRequest;

/// No session ends during a test, so only an early step can move a leadership.
fn voters(folder: &std::path::Path, fast_failover: [bool; 3]) -> Vec<Voter> {
    let mut voters = format_voters(folder);
    for (voter, is_on) in voters.iter_mut().zip(fast_failover) {
        let settings = format!("timeout.ms=600000 fast_failover={is_on} ");
        voter.settings = voter.settings.replace("timeout.ms=2000 ", &settings);
    }
    voters
}

fn wait_for_probe(node: &Running, path: &str, text: &str) {
    node.wait_for(text, || node.http(path).filter(|answer| answer.contains(text)));
}

/// Returns the pid.
fn hang(node: &Running, part: &str) -> u32 {
    node.process.allow_hang(part);
    let pid = node.part(part).expect("it runs");
    signal(pid, Signal::STOP);
    pid
}

#[test]
fn a_hung_leader_hands_over_is_named_and_comes_back() {
    let folder = tempfile::tempdir().unwrap();
    let voters = voters(folder.path(), [true; 3]);
    let nodes: Vec<Running> = voters.iter().map(Voter::start).collect();
    nodes.iter().for_each(|node| wait_for_probe(node, "/caught-up", "200 OK"));
    let mut clients: Vec<_> = nodes.iter().map(Running::client).collect();
    let id = create_topic(&mut clients[0]).leader_id as usize;
    let leader = &nodes[id - 1];
    write(&mut clients, b"a");
    clients.remove(id - 1);

    // The supervisor must not cure the node before the test has seen it ill.
    signal(leader.process.id(), Signal::STOP);
    let hung = hang(leader, "dataplane");
    assert_eq!(values(write(&mut clients, b"b")), [b"a", b"b"]);
    let listener = voters[id % 3].settings.split("BROKERS://").nth(1).unwrap().split(',').next().unwrap();
    let health = || Executable::current().run(&["cluster", "health", "-b", listener]);
    until("the diagnosis", || health().out.contains(&format!("node {id} is ill (hung_core)")).then_some(()));
    signal(leader.process.id(), Signal::CONT);

    until_within(3 * PATIENCE, "a new data plane", || leader.part("dataplane").filter(|pid| *pid != hung));
    until("the return of the node", || (health().code == 0).then_some(()));
}

/// Controllers without early steps answer a pulse like those of Apache Kafka.
#[test]
fn a_hung_broker_fences_itself_if_the_controller_ignores_pulses() {
    let folder = tempfile::tempdir().unwrap();
    let voters = voters(folder.path(), [false, false, true]);
    let others = [voters[0].start(), voters[1].start()].map(Running::ready);
    let mut node = voters[2].start().ready();
    let mut client = others[0].client();
    create_topic(&mut client);
    hang(&node, "dataplane");
    wait_for_probe(&node, "/ready", "the node is stalled");
    until("the fence", || (!partition(&mut client).isr_nodes.contains(&3)).then_some(()));
    assert!(node.metric("self_fences_total") > 0);
    node.kill();
}

#[test]
fn hung_processes_are_restarted_and_a_held_request_can_be_retried() {
    let folder = tempfile::tempdir().unwrap();
    let store = format!("tier.store={}", folder.path().join("store").display());
    let settings =
        ["remote.log.storage.system.enable=true", "rlmm.config.remote.log.metadata.topic.num.partitions=1", &store];
    let mut node = Running::start(&folder.path().join("data"), &settings).ready();
    until("the tier process", || (node.metric("tier_process_up") == 1).then_some(()));
    node.produce("kept", 100.0, 1.5);
    let mut client = node.client();
    let hung_tier = hang(&node, "tier-process");
    let hung = hang(&node, "controlplane");
    let mut list = || client.call(4, &ListGroupsRequest::default()).expect("answered").error_code;
    assert!(wire::ErrorCode::from_code(list()).unwrap().is_retriable());
    until("an answer", || (list() == 0).then_some(()));
    assert_ne!(node.part("controlplane"), Some(hung));
    until("a new tier process", || node.part("tier-process").filter(|pid| *pid != hung_tier));
    node.stop();
}
