//! A whole data plane as the leader. The tests play its control plane, and a follower that speaks Kafka's protocol.

use crate::common::*;
use base::{BrokerEpoch, NodeId, PartitionEpoch, Uuid};
use bytes::{Bytes, BytesMut};
use link::*;
use rustix::process::{Resource, Rlimit};
use std::io::Write;
use tempfile::TempDir;
use wire::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic, ReplicaState};
use wire::messages::fetch_response::PartitionData;
use wire::messages::{FetchRequest, MetadataRequest, ProduceRequest, ProduceResponse};
use wire::{ApiKey, Decoder, ErrorCode, Message, encode_request};

/// A request that waits this long makes its test fail.
const FOR_EVER_MS: i32 = 600_000;
const BOTH: [NodeId; 2] = [NodeId(1), NodeId(2)];

struct Leader {
    dataplane: Dataplane,
    plane: ControlPlane,
    client: Client,
    directory: TempDir,
}

impl Leader {
    /// Broker 2 has a replica of each partition.
    fn start(partitions: i32, isr: &[NodeId], set: &[&str]) -> Leader {
        let directory = TempDir::new().unwrap();
        // Without early steps, acks=1 does not wait for the follower.
        let dataplane = start(directory.path(), true, &[set, &["fast_failover=false"]].concat());
        let mut plane = ControlPlane::connect(directory.path());
        plane.state(10, 0, partitions);
        let changes = vec![ViewChange::Broker(ViewBroker {
            id: NodeId(2),
            epoch: BrokerEpoch(22),
            incarnation: Uuid(6),
            rack: Some("near".into()),
            fenced: false,
            in_controlled_shutdown: false,
            listeners: vec![("PLAINTEXT".into(), "follower.invalid".into(), 9092, 0)],
        })];
        plane.say(ToDataplane::View(Box::new(ViewPart {
            provenance: provenance(11),
            is_whole: false,
            last: true,
            changes,
        })));
        plane.wait(|up| matches!(up, ToControlPlane::ViewApplied { .. }));
        let replicated = |index| PartitionAssignment {
            partition_epoch: PartitionEpoch(1),
            replicas: BOTH.to_vec(),
            isr: isr.to_vec(),
            config: vec![("retention.ms".into(), "-1".into()), ("min.insync.replicas".into(), "2".into())],
            ..assignment(TOPIC, index, 0)
        };
        let assignments = (0..partitions).map(replicated).collect();
        let part =
            AssignmentsPart { provenance: provenance(11), is_whole: false, last: true, assignments, removals: vec![] };
        plane.say(ToDataplane::Assignments(Box::new(part)));
        plane.wait(|up| matches!(up, ToControlPlane::AssignmentsApplied { .. }));
        Leader { client: Client::connect(&dataplane), dataplane, plane, directory }
    }

    /// Produces with acks=1, and returns the error code.
    fn write(&mut self, partition: i32) -> i16 {
        let request = ProduceRequest { acks: 1, ..produce_request(&["t"], partition, records(&["a"])) };
        self.client.ask(9, &request).responses[0].partition_responses[0].error_code
    }

    fn stop(self) {
        self.plane.stop(self.dataplane);
    }
}

struct Follower {
    client: Client,
    /// The next request, without its partitions.
    request: FetchRequest,
}

impl Follower {
    fn connect(leader: &Leader) -> Follower {
        let request = FetchRequest {
            replica_state: ReplicaState { replica_id: 2, replica_epoch: 22, ..Default::default() },
            max_wait_ms: FOR_EVER_MS,
            min_bytes: 1,
            max_bytes: 10 << 20,
            session_epoch: 0,
            ..Default::default()
        };
        Follower { client: Client::connect(&leader.dataplane), request }
    }

    /// Fetches with these new offsets of partitions.
    fn fetch(&mut self, changed: impl IntoIterator<Item = (i32, i64)>) -> Vec<PartitionData> {
        let asked = |(partition, fetch_offset)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let partitions = changed.into_iter().map(asked).collect();
        self.request.topics = vec![FetchTopic { topic_id: TOPIC.0, partitions, ..Default::default() }];
        let response = self.client.ask(17, &self.request);
        assert_eq!(response.error_code, 0);
        self.request.session_id = response.session_id;
        self.request.session_epoch += 1;
        self.request.forgotten_topics_data.clear();
        response.responses.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    /// Copies partition 0 until its high watermark is `end`.
    fn copy_until(&mut self, end: usize) {
        let mut offset = 0;
        loop {
            let answer = self.fetch([(0, offset)]).remove(0);
            if answer.high_watermark == end as i64 {
                return;
            }
            offset += batch::Batches::new(&answer.records.unwrap()).count() as i64;
        }
    }
}

fn indexes(answers: &[PartitionData]) -> Vec<i32> {
    answers.iter().map(|answer| answer.partition_index).collect()
}

/// So many requests with acks=all, each with one record of `size` bytes for partition 0.
fn pipelined(count: usize, size: usize) -> Vec<u8> {
    let request =
        ProduceRequest { timeout_ms: FOR_EVER_MS, ..produce_request(&["t"], 0, records(&[&"x".repeat(size)])) };
    let mut bytes = BytesMut::new();
    encode_request(&mut bytes, 9, 1, None, &request).unwrap();
    bytes.repeat(count)
}

fn assert_acknowledged(client: &mut Client, count: usize) {
    for _ in 0..count {
        let bytes = Bytes::from(client.frame());
        let mut decoder = Decoder::shared(&bytes);
        wire::read_response_header(&mut decoder, ApiKey::Produce, 9).unwrap();
        assert_eq!(ProduceResponse::decode(&mut decoder, 9).unwrap().responses[0].partition_responses[0].error_code, 0);
    }
}

/// The durable end of partition 0, which Kafka's debugging consumer may see.
fn log_end(client: &mut Client) -> usize {
    use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
    let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions, ..Default::default() }];
    client.ask(7, &ListOffsetsRequest { replica_id: -2, topics, ..Default::default() }).topics[0].partitions[0].offset
        as usize
}

/// Opens connections, each with 64 requests that wait for the follower.
fn waiting_producers(leader: &mut Leader, connections: usize) -> Vec<Client> {
    let bytes = pipelined(64, 20);
    let connect = |count| {
        let mut client = Client::connect(&leader.dataplane);
        client.socket.write_all(&bytes).unwrap();
        // The listener's queue has room for only so many new connections.
        if count % 40 == 0 || count == connections {
            wait_until("all requests wait", || log_end(&mut leader.client) == count * 64);
        }
        client
    };
    (1..=connections).map(connect).collect()
}

#[test]
fn a_follower_gets_records_and_then_the_high_watermark_of_the_partitions_that_change() {
    let mut leader = Leader::start(300, &BOTH, &["cores=2"]);
    let mut follower = Follower::connect(&leader);
    assert_eq!(follower.fetch((0..300).map(|index| (index, 0))).len(), 300);
    // Neighbours are on different cores. The large batch is written to its extent, and not to the journal.
    for (partition, value) in [(7, "small".to_owned()), (8, "large".repeat(100_000))] {
        std::thread::scope(|scope| {
            scope.spawn(|| assert_eq!(leader.client.produce(partition, records(&[&value])).error_code, 0));
            let answers = follower.fetch([]);
            assert_eq!(indexes(&answers), [partition]);
            assert_eq!(values(&answers[0]), [(0, value.clone())]);
            assert_eq!(follower.fetch([(partition, 1)])[0].high_watermark, 1);
        });
    }
    leader.stop();
}

#[test]
fn partitions_take_turns_in_a_full_response_and_an_error_repeats_until_its_partition_is_dropped() {
    let mut leader = Leader::start(3, &BOTH, &["cores=1"]);
    (0..3).for_each(|partition| assert_eq!(leader.write(partition), 0));
    let mut follower = Follower::connect(&leader);
    follower.request.max_bytes = 1;
    assert_eq!(follower.fetch([(0, 0), (1, 0), (2, 0)]).len(), 3);
    for turn in [1, 2, 0] {
        assert_eq!(indexes(&follower.fetch([])), [turn]);
    }
    let forget = |partitions| vec![ForgottenTopic { topic_id: TOPIC.0, partitions, ..Default::default() }];
    follower.request.forgotten_topics_data = forget(vec![0, 1, 2]);
    assert_eq!(indexes(&follower.fetch([(9, 0)])), [9]);
    assert_eq!(follower.fetch([])[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
    let skipped = FetchRequest { session_epoch: 99, ..follower.request.clone() };
    assert_eq!(follower.client.ask(17, &skipped).error_code, ErrorCode::InvalidFetchSessionEpoch.code());
    assert_eq!(leader.client.ask(17, &follower.request).error_code, ErrorCode::FetchSessionIdNotFound.code());
    follower.request.forgotten_topics_data = forget(vec![9]);
    assert!(follower.fetch([]).is_empty());
    assert_eq!(follower.request.session_id, 0, "a session without partitions has ended");
    leader.stop();
}

#[test]
fn a_proposal_reaches_each_new_control_plane_and_its_answer_reaches_the_partition() {
    let mut leader = Leader::start(1, &BOTH[..1], &["cores=2"]);
    let mut follower = Follower::connect(&leader);
    follower.fetch([(0, 0)]);
    assert_eq!(leader.write(0), 0);
    let is_proposal = |up: &ToControlPlane| matches!(up, ToControlPlane::ProposeIsr(_));
    let ToControlPlane::ProposeIsr(first) = leader.plane.wait(is_proposal) else { unreachable!() };
    assert_eq!(first[0].members[1], IsrMember { node: NodeId(2), broker_epoch: Some(BrokerEpoch(22)) });
    leader.plane = ControlPlane::connect(leader.directory.path());
    leader.plane.greet();
    assert!(matches!(leader.plane.wait(is_proposal), ToControlPlane::ProposeIsr(again) if again == first));
    let IsrProposal { partition, leader_epoch, partition_epoch, .. } = first[0];
    let outcome = IsrOutcome::Committed { partition_epoch: PartitionEpoch(2), isr: BOTH.to_vec() };
    leader.plane.say(ToDataplane::IsrAnswers(vec![IsrAnswer { partition, leader_epoch, partition_epoch, outcome }]));
    follower.copy_until(1);
    leader.stop();
}

#[test]
fn a_leader_that_is_cut_off_serves_no_metadata_until_its_follower_is_back() {
    let mut leader =
        Leader::start(1, &BOTH, &["cores=2", "broker.session.timeout.ms=50", "broker.heartbeat.interval.ms=10"]);
    let has_metadata =
        |leader: &Leader| Client::connect(&leader.dataplane).try_ask(12, &MetadataRequest::default()).is_ok();
    leader.plane.say(ToDataplane::SessionRenewed);
    wait_until("it refuses producers", || leader.write(0) == ErrorCode::NotLeaderOrFollower.code());
    wait_until("it refuses Metadata", || !has_metadata(&leader));
    Follower::connect(&leader).fetch([(0, 0)]);
    wait_until("it takes records", || leader.write(0) == 0);
    wait_until("it serves Metadata", || has_metadata(&leader));
    leader.stop();
}

/// Each connection has as many waiting requests as it may have, and then sends a large one. Together, the large ones
/// exceed the receive memory. The follower connects only then.
#[test]
fn waiting_producers_leave_the_receive_memory_to_the_follower() {
    const CONNECTIONS: usize = 100;
    let mut leader = Leader::start(1, &BOTH, &["cores=1", "receive_budget=\"4MiB\""]);
    let mut clients = waiting_producers(&mut leader, CONNECTIONS);
    let large = pipelined(1, 50_000);
    for client in &mut clients {
        client.socket.write_all(&large).unwrap();
        assert_eq!(log_end(&mut leader.client), CONNECTIONS * 64);
    }
    Follower::connect(&leader).copy_until(CONNECTIONS * 65);
    clients.iter_mut().for_each(|client| assert_acknowledged(client, 65));
    leader.stop();
}

#[test]
fn a_hundred_thousand_waiting_requests_are_all_answered() {
    const CONNECTIONS: usize = 100_000_usize.div_ceil(64);
    let files = rustix::process::getrlimit(Resource::Nofile);
    rustix::process::setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).unwrap();
    // The requests have three times the bytes of the receive memory.
    let mut leader = Leader::start(1, &BOTH, &["cores=1", "receive_budget=\"4MiB\""]);
    let mut clients = waiting_producers(&mut leader, CONNECTIONS);
    Follower::connect(&leader).copy_until(CONNECTIONS * 64);
    clients.iter_mut().for_each(|client| assert_acknowledged(client, 64));
    leader.stop();
}

#[test]
fn a_consumer_is_sent_to_an_in_sync_follower_in_its_rack() {
    let selector = ["replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"];
    for (set, preferred) in [(&selector[..], 2), (&[], -1)] {
        let mut leader = Leader::start(1, &BOTH, set);
        assert_eq!(leader.write(0), 0);
        Follower::connect(&leader).copy_until(1);
        assert_eq!(leader.write(0), 0);
        let from = |rack: &str, offset, wait_ms| FetchRequest {
            rack_id: rack.into(),
            ..fetch_request(0, offset, wait_ms, 1000)
        };
        for unserved in [from("", 0, 0), from("far", 0, 0), from("near", 2, 0)] {
            assert_eq!(leader.client.ask(11, &unserved).responses[0].partitions[0].preferred_read_replica, -1);
        }
        let mut request = from("near", 0, FOR_EVER_MS);
        for session_epoch in 0..2 {
            request.session_epoch = session_epoch;
            let response = leader.client.ask(11, &request);
            let answer = &response.responses[0].partitions[0];
            assert_eq!((answer.preferred_read_replica, answer.high_watermark), (preferred, 1));
            assert_eq!(values(answer).is_empty(), preferred == 2);
            request.session_id = response.session_id;
        }
        leader.stop();
    }
}
