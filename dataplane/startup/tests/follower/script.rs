//! A real data plane as broker 1, whose leader, broker 2, is played by the test.

use crate::common::*;
use base::SortedMap;
use base::*;
use batch::BatchBuilder;
use bytes::{Bytes, BytesMut};
use counters::Counter;
use link::*;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use wire::messages::fetch_request::FetchPartition;
use wire::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use wire::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use wire::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use wire::messages::*;
use wire::{Decoder, ErrorCode, Request, RequestHeaderView, Response};

pub const SESSION: i32 = 77;
/// The leader epoch under which a test begins.
pub const EPOCH: i32 = 5;

pub struct Script {
    pub dataplane: Dataplane,
    pub plane: ControlPlane,
    counters: counters::Words,
    metadata_offset: i64,
    /// The settings of the topic in later assignments.
    pub config: Vec<(String, String)>,
    listener: TcpListener,
    pub socket: Option<TcpStream>,
    /// Of the last request.
    pub version: i16,
    correlation_id: i32,
    /// The fetch session, as a leader keeps it.
    pub session: SortedMap<i32, FetchPartition>,
    pub directory: TempDir,
}

fn new_leader(plane: &ControlPlane, host: &str) -> (TcpListener, ViewBroker) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    rustix::net::sockopt::set_socket_timeout(&listener, rustix::net::sockopt::Timeout::Recv, Some(DEADLINE)).unwrap();
    let BoundListener { name, security_protocol, .. } = plane.hello.as_ref().unwrap().listeners[0].clone();
    let leader = ViewBroker {
        id: NodeId(2),
        epoch: BrokerEpoch(2),
        incarnation: Uuid(6),
        rack: None,
        fenced: false,
        in_controlled_shutdown: false,
        listeners: vec![(name, host.into(), listener.local_addr().unwrap().port(), security_protocol)],
    };
    (listener, leader)
}

impl Script {
    /// Broker 1 follows so many partitions of topic `t`, and its first Fetch is not read yet.
    pub fn start(partitions: i32, set: &[&str]) -> Script {
        let mut script = Script::open(TempDir::new().unwrap(), true, 10, set);
        script.assign(0..partitions, 2, EPOCH);
        script
    }

    /// Broker 1 has no assignment yet.
    pub fn open(directory: TempDir, ephemeral: bool, metadata_offset: i64, set: &[&str]) -> Script {
        let dataplane = start(directory.path(), ephemeral, &[&["cores=[0]"], set].concat());
        let mut plane = ControlPlane::connect(directory.path());
        plane.state(metadata_offset, 0, 0);
        let (listener, leader) = new_leader(&plane, "localhost");
        let mut script = Script {
            dataplane,
            plane,
            counters: Arc::new(arena::SharedPages::open(&directory.path().join("counters")).unwrap()),
            metadata_offset,
            config: Vec::new(),
            listener,
            socket: None,
            version: 0,
            correlation_id: 0,
            session: SortedMap::new(),
            directory,
        };
        script.change_view(vec![ViewChange::Broker(leader), metadata_version(33)]);
        script
    }

    /// The leader advertises a new listener. An open connection stays.
    pub fn move_leader(&mut self, host: &str) {
        let (listener, leader) = new_leader(&self.plane, host);
        self.listener = listener;
        self.change_view(vec![ViewChange::Broker(leader)]);
    }

    pub fn change_view(&mut self, changes: Vec<ViewChange>) {
        self.metadata_offset += 1;
        let provenance = provenance(self.metadata_offset);
        self.plane.say(ToDataplane::View(Box::new(ViewPart { provenance, is_whole: false, last: true, changes })));
        self.plane.wait(|message| matches!(message, ToControlPlane::ViewApplied { .. }));
    }

    /// Only the leader is in sync.
    pub fn assign(&mut self, partitions: std::ops::Range<i32>, leader: i32, epoch: i32) {
        self.assign_with_isr(partitions, leader, epoch, &[leader]);
    }

    pub fn assign_with_isr(&mut self, partitions: std::ops::Range<i32>, leader: i32, epoch: i32, isr: &[i32]) {
        self.metadata_offset += 1;
        let assigned = |index| PartitionAssignment {
            leader: Some(NodeId(leader)),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: isr.iter().copied().map(NodeId).collect(),
            config: self.config.clone(),
            ..assignment(TOPIC, index, epoch)
        };
        self.plane.say(ToDataplane::Assignments(Box::new(AssignmentsPart {
            provenance: provenance(self.metadata_offset),
            is_whole: false,
            last: true,
            assignments: partitions.map(assigned).collect(),
            removals: vec![],
        })));
        self.plane.wait(|message| matches!(message, ToControlPlane::AssignmentsApplied { .. }));
    }

    /// Broker 1 is an in-sync follower of partition 0. Returns a client of it.
    pub fn join_isr(&mut self) -> Client {
        self.assign_with_isr(0..1, 2, EPOCH, &[1, 2]);
        let ViewChange::Topic(mut topic) = view_topic(TOPIC, 1, EPOCH) else { unreachable!() };
        topic.partitions[0].leader = Some(NodeId(2));
        topic.partitions[0].replicas.push(NodeId(2));
        self.change_view(vec![ViewChange::Topic(topic)]);
        Client::connect(&self.dataplane)
    }

    /// Broker 1 leads partition 0. Returns a client of it.
    pub fn lead(&mut self, epoch: i32) -> Client {
        self.assign(0..1, 1, epoch);
        self.change_view(vec![view_topic(TOPIC, 1, epoch)]);
        let mut client = Client::connect(&self.dataplane);
        client.wait_until_served(0);
        client
    }

    /// The next request, also if it comes on a new connection.
    pub fn request<R: Request>(&mut self) -> R {
        let mut size = [0; 4];
        loop {
            let socket = self.socket.get_or_insert_with(|| self.listener.accept().expect("the follower connects").0);
            socket.set_read_timeout(Some(DEADLINE)).unwrap();
            let Err(error) = socket.read_exact(&mut size) else { break };
            assert_ne!(error.kind(), ErrorKind::WouldBlock, "no request comes");
            self.socket = None;
        }
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        self.socket.as_mut().unwrap().read_exact(&mut frame).unwrap();
        let mut decoder = Decoder::new(&frame);
        let header = RequestHeaderView::decode(&mut decoder).unwrap();
        assert_eq!(header.api, R::API);
        self.version = header.version;
        self.correlation_id = header.correlation_id;
        R::decode(&mut decoder, header.version).unwrap()
    }

    pub fn respond(&mut self, response: &impl Response) {
        let mut bytes = BytesMut::new();
        wire::encode_response(&mut bytes, self.version, self.correlation_id, response).unwrap();
        // The follower may have given up the connection.
        let _ = self.socket.as_mut().unwrap().write_all(&bytes);
    }

    pub fn next_fetch(&mut self) -> FetchRequest {
        let fetch: FetchRequest = self.request();
        if fetch.session_epoch == 0 {
            self.session.clear();
        }
        self.session
            .extend(fetch.topics.iter().flat_map(|topic| &topic.partitions).map(|it| (it.partition, it.clone())));
        for index in fetch.forgotten_topics_data.iter().flat_map(|topic| &topic.partitions) {
            assert!(self.session.remove(index).is_some());
        }
        fetch
    }

    pub fn answer(&mut self, partitions: Vec<PartitionData>) {
        let responses = vec![FetchableTopicResponse { topic_id: TOPIC.0, partitions, ..Default::default() }];
        self.respond(&FetchResponse { session_id: SESSION, responses, ..Default::default() });
    }

    /// Gives empty answers until the condition holds. Returns the Fetch that then waits for its answer.
    pub fn fetch_when(&mut self, mut condition: impl FnMut(&Script, &FetchRequest) -> bool) -> FetchRequest {
        let began = Instant::now();
        loop {
            let fetch = self.next_fetch();
            if condition(self, &fetch) {
                return fetch;
            }
            assert!(began.elapsed() < DEADLINE, "the condition does not come true: {:?}", self.session);
            std::thread::sleep(Duration::from_millis(1));
            self.answer(vec![]);
        }
    }

    /// Waits until the session has the partition, and returns its position.
    pub fn position(&mut self, index: i32) -> FetchPartition {
        self.fetch_when(|script, _| script.session.contains_key(&index));
        self.session[&index].clone()
    }

    /// Answers for one partition, and returns its next position.
    pub fn round(&mut self, answer: PartitionData) -> FetchPartition {
        let index = answer.partition_index;
        self.answer(vec![answer]);
        self.position(index)
    }

    /// Expects ListOffsets with this timestamp, and gives all its partitions the same answer.
    pub fn list_offset(&mut self, timestamp: i64, offset: i64) {
        self.list_offset_with_epoch(timestamp, offset, -1);
    }

    pub fn list_offset_with_epoch(&mut self, timestamp: i64, offset: i64, leader_epoch: i32) {
        let request: ListOffsetsRequest = self.request();
        assert_eq!(request.replica_id, 1);
        assert_eq!(request.topics[0].partitions[0].timestamp, timestamp);
        let answer = |partition_index| ListOffsetsPartitionResponse {
            partition_index,
            offset,
            leader_epoch,
            ..Default::default()
        };
        let partitions = request.topics[0].partitions.iter().map(|asked| answer(asked.partition_index)).collect();
        let topics = vec![ListOffsetsTopicResponse { name: "t".into(), partitions, ..Default::default() }];
        self.respond(&ListOffsetsResponse { topics, ..Default::default() });
    }

    /// Expects OffsetForLeaderEpoch for partition 0 with the epoch `asked`, and answers it.
    pub fn end_epoch(&mut self, asked: i32, leader_epoch: i32, end_offset: i64) {
        let request: OffsetForLeaderEpochRequest = self.request();
        assert_eq!(request.topics[0].partitions[0].leader_epoch, asked);
        let partitions = vec![EpochEndOffset { leader_epoch, end_offset, ..Default::default() }];
        let topics = vec![OffsetForLeaderTopicResult { topic: "t".into(), partitions, ..Default::default() }];
        self.respond(&OffsetForLeaderEpochResponse { topics, ..Default::default() });
    }

    /// Calls a replica as the control plane does, under `EPOCH`.
    pub fn call(&mut self, index: i32, step: TierStep) -> Option<Box<LogSurvey>> {
        let partition = PartitionId { topic: TOPIC, index: PartitionIndex(index) };
        self.plane.say(ToDataplane::Tier(TierCall { id: 500, partition, leader_epoch: LeaderEpoch(EPOCH), step }));
        loop {
            if let ToControlPlane::Tier(TierToControlPlane::Surveyed { id: 500, survey }) = self.plane.next() {
                return survey;
            }
        }
    }

    pub fn counter(&self, counter: Counter) -> u64 {
        counters::readings(&self.counters)[0].get(counter)
    }

    pub fn stop(self) {
        self.plane.stop(self.dataplane);
    }
}

pub fn metadata_version(level: i16) -> ViewChange {
    ViewChange::Features { epoch: 1, levels: vec![("metadata.version".into(), level)] }
}

/// The batch as it is in a leader's log.
pub fn stored(mut batch: Vec<u8>, base: i64, epoch: i32) -> Vec<u8> {
    batch::stamp_offset(&mut batch, Offset(base), LeaderEpoch(epoch));
    batch
}

/// A stored batch with a record for each of these offsets.
pub fn batch_at(offsets: std::ops::Range<i64>, epoch: i32) -> Vec<u8> {
    stored(records(&vec!["value"; offsets.clone().count()]).to_vec(), offsets.start, epoch)
}

/// A stored batch with one record of this size.
pub fn large_batch(offset: i64, size: usize) -> Vec<u8> {
    stored(BatchBuilder::new().append(WallMillis(1), Some(b"key"), Some(&vec![7; size]), &[]).build(), offset, EPOCH)
}

pub fn with_batches(partition_index: i32, batches: &[Vec<u8>]) -> PartitionData {
    PartitionData { partition_index, records: Some(Bytes::from(batches.concat())), ..Default::default() }
}

pub fn with_error(partition_index: i32, error: ErrorCode) -> PartitionData {
    PartitionData { partition_index, error_code: error.code(), high_watermark: -1, ..Default::default() }
}

/// For partition 0.
pub fn diverging(epoch: i32, end_offset: i64) -> PartitionData {
    let mut answer = PartitionData::default();
    answer.diverging_epoch.epoch = epoch;
    answer.diverging_epoch.end_offset = end_offset;
    answer
}
