//! Restoring appends to a tiered topic on three nodes with two data cores each, through the loss of the leader.

use super::TOPIC;
use super::replication::{Voter, format_voters, reassign};
use crate::common::records::{one_record, read};
use crate::common::{PATIENCE, Running, until};
use base::{LeaderEpoch, Offset, WallMillis};
use harness::produce::one_record_at;
use harness::topics::{change_setting, creation, offsets_request, replicated};
use perf::client::{Connection, produce_request};
use std::time::UNIX_EPOCH;
use wire::ErrorCode;
use wire::messages::DescribeConfigsRequest;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::produce_response::PartitionProduceResponse;

const TIERED: &str = "cores=2 remote.log.storage.system.enable=true remote.log.manager.task.interval.ms=100 \
    rlmm.config.remote.log.metadata.topic.num.partitions=1 remote.log.manager.task.retry.backoff.ms=20 \
    remote.log.manager.task.retry.backoff.max.ms=100 log.retention.check.interval.ms=100 log.initial.task.delay.ms=0";
const SETTINGS: [(&str, &str); 4] = [
    ("restore.source", "point-1"),
    ("remote.storage.enable", "true"),
    ("local.retention.ms", "1"),
    ("retention.ms", "3600000"),
];
const FAR: i64 = 5_000_000_000;
const EARLIEST_LOCAL: i64 = -4;

/// 500 records with a gap after each.
fn records(from: i64) -> Vec<(i64, Vec<u8>)> {
    (0..500).map(|number| from + 2 * number).map(|offset| (offset, offset.to_string().into_bytes())).collect()
}

fn append(node: &mut Connection, restore_at: i64, batches: Vec<u8>) -> PartitionProduceResponse {
    let mut request = produce_request(TOPIC, 0, batches.into(), -1, PATIENCE / 2);
    request.topic_data[0].partition_data[0].restore_at = restore_at;
    node.call(12, &request).expect("answered").responses.remove(0).partition_responses.remove(0)
}

/// Restores `records(from)` with old timestamps, and returns the index of the node that leads.
fn restore(nodes: &mut [Connection], log_end: i64, from: i64) -> usize {
    let batch = |(offset, value): (i64, Vec<u8>)| {
        let mut batch = one_record_at(WallMillis(1000), &value);
        batch::stamp_offset(&mut batch, Offset(offset), LeaderEpoch(900));
        batch
    };
    let batches: Vec<u8> = records(from).into_iter().flat_map(batch).collect();
    let takes = |node: &mut Connection| append(node, log_end, batches.clone()).error_code == 0;
    let leader = until("a leader", || nodes.iter_mut().position(takes));
    let again = append(&mut nodes[leader], log_end, batches);
    assert_eq!(again.error_code, ErrorCode::OffsetOutOfRange.code());
    assert!(again.error_message.is_some_and(|message| message.contains(&(from + 999).to_string())));
    leader
}

fn wait_until_remote(leader: &mut Connection, end: i64) {
    until("the deletion of the local copies", || {
        let answer = leader.call(8, &offsets_request(TOPIC, 1, EARLIEST_LOCAL)).expect("answered");
        (answer.topics[0].partitions[0].offset == end).then_some(())
    });
}

fn restore_settings(node: &mut Connection, keys: Option<&str>) -> usize {
    let configuration_keys = keys.map(|key| vec![key.into()]);
    let topic = DescribeConfigsResource {
        resource_type: 2,
        resource_name: TOPIC.into(),
        configuration_keys,
        ..Default::default()
    };
    let response = node.call(4, &DescribeConfigsRequest { resources: vec![topic], ..Default::default() }).unwrap();
    assert_eq!(response.results[0].error_code, 0);
    response.results[0].configs.iter().filter(|config| config.name.starts_with("restore.")).count()
}

#[test]
fn a_restore_keeps_its_offsets_through_a_change_of_leader_and_in_the_tier() {
    let folder = tempfile::tempdir().unwrap();
    let mut voters = format_voters(folder.path());
    let store = folder.path().join("store");
    std::fs::create_dir(&store).unwrap();
    for voter in &mut voters {
        voter.settings = format!("{} {TIERED} tier.store={}", voter.settings.replace("cores=1", ""), store.display());
    }
    let mut nodes: Vec<Running> = voters.iter().map(Voter::start).collect();
    nodes.iter().for_each(Running::wait_ready);
    let mut clients: Vec<_> = nodes.iter().map(Running::client).collect();
    let created = clients[0].call(7, &replicated(creation(TOPIC, 1, &SETTINGS), -1)).unwrap().topics.remove(0);
    assert!(created.configs.unwrap().iter().all(|config| !config.name.starts_with("restore.")));

    let first = restore(&mut clients, 0, FAR);
    assert_eq!([None, Some("restore.source")].map(|keys| restore_settings(&mut clients[first], keys)), [0, 1]);
    let refused = append(&mut clients[first], -1, one_record(b"early"));
    assert_eq!(refused.error_code, ErrorCode::NotEnoughReplicas.code());
    assert!(refused.error_message.is_some_and(|message| message.contains("being restored")));
    wait_until_remote(&mut clients[first], FAR + 999);

    clients.remove(first);
    nodes.remove(first).kill();
    let second = restore(&mut clients, FAR + 999, 3 * FAR);
    let returned = voters[first].start().ready();
    wait_until_remote(&mut clients[second], 3 * FAR + 999);
    let now = UNIX_EPOCH.elapsed().unwrap().as_millis().to_string();
    change_setting(nodes[second].address(), TOPIC, "restore.finished.ms", &now).unwrap();

    reassign(&mut clients[second], &[first as i32 + 1]);
    let mut last = returned.client();
    let appended =
        until("an ordinary append", || Some(append(&mut last, -1, one_record(b"new"))).filter(|it| it.error_code == 0));
    assert_eq!(appended.base_offset, 3 * FAR + 999);
    assert_eq!(append(&mut last, 3 * FAR + 1000, one_record(b"late")).error_code, ErrorCode::InvalidRequest.code());
    let expected = [records(FAR), records(3 * FAR), vec![(3 * FAR + 999, b"new".to_vec())]].concat();
    assert!(read(&mut last, TOPIC, 0, FAR).unwrap() == expected);
    nodes.into_iter().chain([returned]).for_each(|mut node| node.kill());
}
