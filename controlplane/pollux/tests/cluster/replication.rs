//! Three nodes that are formatted as the manual says, through the loss of one of them.

use super::{CLUSTER_ID, TOPIC, assert_succeeds, create_topic, flags, partition, values, write};
use crate::common::records::one_record;
use crate::common::{PATIENCE, Running, until};
use harness::free_ports;
use perf::client::Connection;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::{AlterPartitionReassignmentsRequest, DescribeLogDirsRequest};

/// Clients use PLAINTEXT. Its advertised port is closed, so replication works only over the listener for brokers.
const SHARED: &str = "inter.broker.listener.name=BROKERS default.replication.factor=3 min.insync.replicas=2 cores=1 \
    listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT \
    broker.heartbeat.interval.ms=200 broker.session.timeout.ms=2000 controller.quorum.election.timeout.ms=300";

pub(super) struct Voter {
    pub data: PathBuf,
    port: u16,
    controller: SocketAddr,
    /// Spaces separate them.
    pub settings: String,
}

impl Voter {
    fn settings(&self) -> Vec<&str> {
        self.settings.split_whitespace().collect()
    }

    pub fn start(&self) -> Running {
        let mut running = Running::start_with_flags(&self.data, &["--cluster-id", CLUSTER_ID], &self.settings());
        running.port = self.port;
        running
    }
}

fn random_uuid() -> String {
    let printed = Command::new(env!("CARGO_BIN_EXE_pollux")).arg("random-uuid").output().unwrap().stdout;
    String::from_utf8(printed).unwrap().trim().to_owned()
}

pub(super) fn format_voters(folder: &std::path::Path) -> Vec<Voter> {
    let controllers: Vec<String> = free_ports(3).unwrap().iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let initial: Vec<_> = (1..).zip(&controllers).map(|(id, at)| format!("{id}@{at}:{}", random_uuid())).collect();
    let format = format!("format --cluster-id {CLUSTER_ID} --initial-controllers {}", initial.join(","));
    let format_one = |(id, controller): (i32, &String)| {
        let [port, brokers, closed] = free_ports(3).unwrap().try_into().unwrap();
        let settings = format!(
            "{SHARED} id={id} controller.quorum.bootstrap.servers={} \
             listeners=PLAINTEXT://127.0.0.1:{port},BROKERS://127.0.0.1:{brokers},CONTROLLER://{controller} \
             advertised.listeners=PLAINTEXT://127.0.0.1:{closed},BROKERS://127.0.0.1:{brokers}",
            controllers.join(",")
        );
        let voter =
            Voter { data: folder.join(format!("node-{id}")), port, controller: controller.parse().unwrap(), settings };
        assert_succeeds(&format!("{format} {}", flags(&voter.settings())), &voter.data);
        voter
    };
    (1..).zip(&controllers).map(format_one).collect()
}

/// Gives the partition these replicas, and waits until they are in sync.
pub(super) fn reassign(node: &mut Connection, replicas: &[i32]) {
    let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: TOPIC.into(), partitions, ..Default::default() }];
    let response = node.call(0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() }).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
    until("the end of a reassignment", || {
        let now = partition(node);
        (now.replica_nodes == replicas && now.isr_nodes.len() == replicas.len()).then_some(())
    });
}

pub(super) fn stored_topics(node: &mut Connection) -> usize {
    node.call(4, &DescribeLogDirsRequest { topics: None, ..Default::default() }).unwrap().results[0].topics.len()
}

/// The partition has left these nodes, and they were not scraped before. They have served one consumer and followers.
fn check_metrics_of_former_replicas(nodes: &[Running], fetched: usize) {
    let sum = |name| nodes.iter().map(|node| node.metric(name)).sum::<u64>();
    let produced = sum("produce_bytes_total");
    let names = ["topic_produce_bytes_total", "topic_consume_bytes_total", "topic_size_bytes"];
    until("the metrics of the topic", || (names.map(sum) == [produced, fetched as u64, 0]).then_some(()));
    assert!(produced > 0 && sum("fetch_bytes_total") > fetched as u64);
}

/// The topic exists, so the answer has an error whether or not this controller is active.
fn check_metrics_of_controller(voter: &Voter, node: &Running) {
    let mut client = Connection::open(voter.controller, PATIENCE).unwrap();
    let code = client.call(7, &harness::topics::creation(TOPIC, 1, &[])).unwrap().topics[0].error_code;
    let error = wire::ErrorCode::name_of(code);
    let page = node.metrics();
    assert!(page.contains(&format!("controller_api_errors_total{{api=\"CreateTopics\",error=\"{error}\"}} 1\n")));
    assert!(page.contains("controller_request_seconds_count{api=\"CreateTopics\"} 1\n"));
}

#[test]
fn records_outlive_their_leader_and_its_disk() {
    let folder = tempfile::tempdir().unwrap();
    let voters = format_voters(folder.path());
    let mut nodes: Vec<Running> = voters.iter().map(Voter::start).collect();
    nodes.iter().for_each(Running::wait_ready);
    let mut clients: Vec<_> = nodes.iter().map(Running::client).collect();
    let leader = create_topic(&mut clients[0]).leader_id as usize - 1;
    write(&mut clients, b"a");

    clients.remove(leader);
    nodes.remove(leader).kill();
    let successor = write(&mut clients, b"b");
    assert_eq!(values(successor), [b"a", b"b"]);
    let end = successor.call(7, &harness::topics::end_offsets(TOPIC, 1)).unwrap().topics[0].partitions[0].offset;
    let survivors = partition(successor).isr_nodes;
    assert_eq!(survivors.len(), 2);

    // The runbook's steps for a lost disk. Without a format, the node gets no vote.
    reassign(successor, &survivors);
    std::fs::remove_dir_all(&voters[leader].data).unwrap();
    let wiped = voters[leader].start().ready();
    reassign(successor, &[1, 2, 3]);
    assert_eq!(stored_topics(successor), 1);
    reassign(successor, &[leader as i32 + 1]);
    until("the removal of a replica that has moved", || (stored_topics(successor) == 0).then_some(()));
    assert_eq!(values(write(&mut [wiped.client()], b"c")), [b"a", b"b", b"c"]);
    check_metrics_of_former_replicas(&nodes, end as usize * one_record(b"a").len());
    check_metrics_of_controller(&voters[usize::from(leader == 0)], &nodes[0]);
    let quorum = super::describe_quorum(&mut wiped.client());
    assert_eq!(quorum.observers.iter().map(|one| one.replica_id).collect::<Vec<_>>(), [leader as i32 + 1]);
    nodes.into_iter().chain([wiped]).for_each(|mut node| node.kill());
}
