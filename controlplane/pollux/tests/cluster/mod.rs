//! Clusters of real processes. `tests/src/cluster` at the root of the repository has the long campaigns.

mod absence;
mod balancing;
mod founding;
mod growing;
mod ill_node;
mod lost_device;
mod lost_majority;
#[cfg(feature = "dpdk")]
mod no_route;
mod one_host;
mod replication;
mod restoring;
mod secured;

use crate::common::records::one_record;
use crate::common::{PATIENCE, until};
use harness::process::{FinishedProcess, run};
use harness::topics::{creation, replicated};
use perf::client::{Connection, produce_request};
use std::path::Path;
use std::process::Command;
use wire::messages::metadata_response::MetadataResponsePartition;
use wire::messages::{
    DescribeQuorumRequest, MetadataRequest, MetadataResponse, describe_quorum_request, describe_quorum_response,
};

const CLUSTER_ID: &str = "cG9sbHV4LXRlc3QtMDAwMA";
const TOPIC: &str = "replicated";

/// The executable with arguments that spaces separate, for a small node.
fn command(line: &str, data: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(line.split_whitespace()).arg(format!("--set=directory={}", data.display()));
    command.args((!line.contains("--set=size=")).then_some("--set=size=256MiB"));
    command.args(["--set=lane_ring=8MiB", "--set=metrics=off"]);
    command
}

fn pollux(line: &str, data: &Path) -> FinishedProcess {
    run(command(line, data), line, b"", PATIENCE).expect("it ends")
}

#[track_caller]
fn assert_succeeds(line: &str, data: &Path) {
    let finished = pollux(line, data);
    assert!(finished.success, "{line}: {}{}", finished.out, finished.err);
}

#[track_caller]
fn assert_refused(line: &str, data: &Path, reason: &str) {
    let finished = pollux(line, data);
    assert!(finished.code == Some(78) && finished.err.contains(reason), "{line}: {}", finished.err);
}

fn flags(settings: &[&str]) -> String {
    settings.iter().map(|setting| format!(" --set={setting}")).collect()
}

fn metadata(node: &mut Connection) -> MetadataResponse {
    node.call(12, &MetadataRequest { topics: None, ..Default::default() }).expect("answered")
}

/// Creates the topic with one partition and the default number of replicas.
fn create_topic(node: &mut Connection) -> MetadataResponsePartition {
    let request = replicated(creation(TOPIC, 1, &[]), -1);
    assert_eq!(node.call(7, &request).expect("answered").topics[0].error_code, 0);
    partition(node)
}

fn partition(node: &mut Connection) -> MetadataResponsePartition {
    let topic = metadata(node).topics.into_iter().find(|topic| topic.name.as_deref() == Some(TOPIC));
    topic.expect("the topic exists").partitions.remove(0)
}

/// Writes a record with acks=all to whichever node leads, and returns the connection to it.
fn write<'a>(nodes: &'a mut [Connection], value: &[u8]) -> &'a mut Connection {
    let request = produce_request(TOPIC, 0, one_record(value).into(), -1, PATIENCE / 2);
    let takes = |node: &mut Connection| {
        node.call(12, &request).expect("answered").responses[0].partition_responses[0].error_code == 0
    };
    let leader = until("a leader", || nodes.iter_mut().position(takes));
    &mut nodes[leader]
}

/// The values in the partition. `write` may repeat a record whose leader has changed, so repetitions are left out.
fn values(leader: &mut Connection) -> Vec<Vec<u8>> {
    let records = crate::common::records::read(leader, TOPIC, 0, 0).expect("the leader serves");
    let mut values: Vec<Vec<u8>> = records.into_iter().map(|(_, value)| value).collect();
    values.dedup();
    values
}

fn describe_quorum(node: &mut Connection) -> describe_quorum_response::PartitionData {
    let topic = describe_quorum_request::TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
    node.call(2, &request).expect("answered").topics.remove(0).partitions.remove(0)
}
