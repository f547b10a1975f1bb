//! A simulated node: the coordinators with a log for each partition of their topics, other topics, and virtual time.
//! Requests and responses are encoded and decoded, so a field that a version lacks fails the test.

use access::{AclOperation, AclResource, Acls, Authorizer, Caller};
use base::{
    LeaderEpoch, Monotonic, NodeId, Now, Offset, PartitionId, PartitionIndex, Principal, Random, SortedMap, TopicId,
    Uuid, WallMillis,
};
use batch::{BatchView, Batches, Records};
use bytes::{Bytes, BytesMut};
use link::{MarkersMessage, TransactionMarker};
use pollux_coordinators::{
    AppendId, AppendResult, BrokerQuestion, Client, CoordinatorEvent, CoordinatorJob, CoordinatorKind,
    CoordinatorOptions, CoordinatorRequest, Coordinators, LogSlice, MEMBERS_BYTES_MAX, Output, ReadId, ReadResult,
    RequestToken, ShareOutput, TopicEvent,
};
use settings::BrokerSettings;
use std::collections::VecDeque;
use std::time::Duration;
use topics::FakeTopics;
use wire::messages::create_topics_request::CreatableTopic;
use wire::{Decoder, ErrorCode, Message, RequestKind, ResponseKind};

pub const OFFSETS_TOPIC: TopicId = TopicId(Uuid(77));
pub const TRANSACTIONS_TOPIC: TopicId = TopicId(Uuid(79));
pub const STATE_TOPIC: TopicId = TopicId(Uuid(80));
pub const ORDERS: TopicId = TopicId(Uuid(1001));
pub const EPOCH: LeaderEpoch = LeaderEpoch(3);

pub fn settings(more: &[(&str, &str)]) -> BrokerSettings {
    let minimal = [("node.id", "1"), ("process.roles", "broker,controller"), ("controller.listener.names", "C")];
    let texts = minimal.iter().chain(more).map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    BrokerSettings::from_file(&texts).expect("good settings")
}

/// An authorizer that allows everything but these.
pub fn denying(denied: &[(AclOperation, AclResource<'_>)]) -> Authorizer {
    const LITERAL: i8 = 3;
    const ALL: i8 = 2;
    const DENY: i8 = 2;
    const ALLOW: i8 = 3;
    let mut acls = Acls::default();
    for ((operation, resource), id) in denied.iter().zip(0..) {
        let acl = |operation, permission_type| link::ViewAcl {
            resource_type: resource.resource_type() as i8,
            resource_name: resource.name().to_owned(),
            pattern_type: LITERAL,
            principal: "User:*".to_owned(),
            host: "*".to_owned(),
            operation,
            permission_type,
        };
        acls.insert(Uuid(2 * id), &acl(ALL, ALLOW));
        acls.insert(Uuid(2 * id + 1), &acl(*operation as i8, DENY));
    }
    Authorizer::standard([], true).with_acls(&acls)
}

/// An append without a result.
pub struct Waiting {
    pub id: AppendId,
    pub partition: PartitionId,
    pub batches: Bytes,
}

pub struct World {
    pub coordinators: Coordinators,
    pub now: Now,
    pub topics: FakeTopics,
    /// The log of each partition of the offsets topic.
    pub logs: SortedMap<PartitionIndex, Log>,
    /// The only partition of `__transaction_state`.
    pub transaction_log: Log,
    /// The only partition of `__share_group_state`.
    pub share_log: Log,
    pub share_outputs: Vec<ShareOutput>,
    /// Markers without a result. They succeed at once unless `holding` or `holding_markers` is true.
    pub markers: VecDeque<MarkersMessage>,
    pub holding_markers: bool,
    pub written_markers: Vec<(PartitionId, TransactionMarker)>,
    pub verified: SortedMap<RequestToken, Vec<ErrorCode>>,
    /// What other brokers were asked, oldest first.
    pub questions: VecDeque<(NodeId, BrokerQuestion)>,
    pub authorizer: Authorizer,
    /// Appends without a result, oldest first. They succeed at once unless `holding` is true.
    pub appends: VecDeque<Waiting>,
    pub reads: VecDeque<(ReadId, PartitionId, Offset)>,
    pub holding: bool,
    /// Jobs that have not run, oldest first. They run at once unless `holding` or `holding_jobs` is true.
    pub jobs: VecDeque<CoordinatorJob>,
    pub holding_jobs: bool,
    /// The internal topics that the last streams heartbeat has missed.
    pub topics_to_create: Vec<CreatableTopic>,
    answers: SortedMap<RequestToken, ResponseKind>,
    asked: SortedMap<RequestToken, i16>,
    tokens: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Log {
    pub bytes: Vec<u8>,
    pub end: i64,
    /// The number of appends.
    pub count: usize,
}

impl Log {
    pub fn append(&mut self, batches: &[u8]) -> Offset {
        let base = Offset(self.end);
        let mut rest = batches;
        while !rest.is_empty() {
            let (view, after) = BatchView::parse(rest).expect("a coordinator appends whole batches");
            view.check_crc().expect("the checksum is correct");
            view.check_counts().expect("the counts are correct");
            let mut bytes = view.bytes().to_vec();
            batch::stamp_offset(&mut bytes, Offset(self.end), EPOCH);
            self.end += i64::from(view.last_offset_delta()) + 1;
            self.bytes.extend_from_slice(&bytes);
            rest = after;
        }
        self.count += 1;
        base
    }

    /// The keys and values of all records.
    pub fn records(&self) -> Vec<(Bytes, Option<Bytes>)> {
        let mut all = Vec::new();
        for view in Batches::new(&self.bytes) {
            let view = view.expect("a good batch");
            let body = batch::inflate(view.codec().expect("a codec"), view.body(), 64 << 20)
                .expect("the batch can be inflated");
            for record in Records::new(&body, view.records_count()) {
                let record = record.expect("a good record");
                let own = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
                all.push((own(record.key.expect("a key")), record.value.map(own)));
            }
        }
        all
    }
}

impl World {
    /// A node with one partition, which is loaded and empty.
    pub fn new(more: &[(&str, &str)]) -> World {
        let mut world = World::unloaded(more, 1);
        world.lead(0);
        world
    }

    pub fn unloaded(more: &[(&str, &str)], partitions: u32) -> World {
        World::limited(more, partitions, MEMBERS_BYTES_MAX)
    }

    /// A node with a memory limit for the members of groups.
    pub fn limited(more: &[(&str, &str)], partitions: u32, members_bytes_max: usize) -> World {
        let options = CoordinatorOptions { settings: settings(more), random: Random::from_seed(5), members_bytes_max };
        let mut world = World {
            coordinators: Coordinators::new(options),
            now: Now { monotonic: Monotonic(1_000_000_000), wall: WallMillis(1_700_000_000_000) },
            topics: FakeTopics::default(),
            logs: SortedMap::new(),
            transaction_log: Log::default(),
            share_log: Log::default(),
            share_outputs: Vec::new(),
            markers: VecDeque::new(),
            holding_markers: false,
            written_markers: Vec::new(),
            verified: SortedMap::new(),
            questions: VecDeque::new(),
            authorizer: Authorizer::default(),
            appends: VecDeque::new(),
            reads: VecDeque::new(),
            holding: false,
            jobs: VecDeque::new(),
            holding_jobs: false,
            topics_to_create: Vec::new(),
            answers: SortedMap::new(),
            asked: SortedMap::new(),
            tokens: 0,
        };
        world.topics.named.insert("orders".into(), (ORDERS, 3));
        world.topics.named.insert("bills".into(), (TopicId(Uuid(1002)), 1));
        world.event(CoordinatorEvent::Topic(
            CoordinatorKind::Group,
            TopicEvent::Exists { topic: OFFSETS_TOPIC, partitions },
        ));
        world
    }

    pub fn lead(&mut self, partition: i32) {
        self.event(CoordinatorEvent::Topic(
            CoordinatorKind::Group,
            TopicEvent::Leading { partition: PartitionIndex(partition), epoch: EPOCH },
        ));
    }

    /// Another node that has loaded a copy of the logs.
    pub fn replayed(&self) -> World {
        let mut world = World::unloaded(&[], 1);
        world.now = self.now;
        world.topics = self.topics.clone();
        world.logs = self.logs.clone();
        world.lead(0);
        world
    }

    pub fn event(&mut self, event: CoordinatorEvent) {
        self.raw_event(event);
        self.settle();
    }

    pub fn raw_event(&mut self, event: CoordinatorEvent) {
        let mut outputs = Vec::new();
        self.coordinators.handle(self.now, event, &self.topics, &mut outputs);
        self.take(outputs);
    }

    pub fn end_turn(&mut self) {
        let mut outputs = Vec::new();
        self.coordinators.end_turn(self.now, &mut outputs);
        self.take(outputs);
    }

    fn take(&mut self, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::Respond { token, response } => {
                    let version = self.asked.remove(&token).expect("a request has one response");
                    let mut bytes = BytesMut::new();
                    response.encode(&mut bytes, version).unwrap_or_else(|error| panic!("{response:?}: {error}"));
                    self.answers.insert(token, response);
                }
                Output::CreateTopicsAndRespond { token, response, topics } => {
                    self.topics_to_create = topics;
                    self.take(vec![Output::Respond { token, response: (*response).into() }]);
                }
                Output::Share(output) => self.share_outputs.push(output),
                Output::Job(job) => self.jobs.push_back(job),
                Output::Append { id, partition, expected_epoch, batches } => {
                    assert!(
                        [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, STATE_TOPIC].contains(&partition.topic)
                            && expected_epoch == EPOCH
                    );
                    let same = self.appends.iter().any(|waiting| waiting.partition == partition);
                    assert!(!same, "one append a partition at a time");
                    self.appends.push_back(Waiting { id, partition, batches });
                }
                Output::Verified { token, error_codes } => {
                    self.verified.insert(token, error_codes.into_iter().map(error).collect());
                }
                Output::AskBroker { to, question } => self.questions.push_back((to, question)),
                Output::WriteMarkers(markers) => self.markers.push_back(*markers),
                Output::Read { id, partition, expected_epoch, offset, .. } => {
                    assert!(
                        [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, STATE_TOPIC].contains(&partition.topic)
                            && expected_epoch == EPOCH
                    );
                    self.reads.push_back((id, partition, offset));
                }
            }
        }
    }

    /// Does the work of the data plane until nothing is left.
    pub fn settle(&mut self) {
        loop {
            self.end_turn();
            if self.holding {
                return;
            } else if let Some((id, partition, offset)) = self.reads.pop_front() {
                self.read(id, partition, offset);
            } else if !self.appends.is_empty() {
                self.finish_append();
            } else if !self.markers.is_empty() && !self.holding_markers {
                self.end_markers(|_| ErrorCode::None);
            } else if !self.jobs.is_empty() && !self.holding_jobs {
                self.finish_job();
            } else if self.coordinators.next_deadline() == Some(Monotonic::ZERO) {
                self.raw_event(CoordinatorEvent::Time { until: Monotonic::ZERO });
            } else {
                return;
            }
        }
    }

    fn log(&mut self, partition: PartitionId) -> &mut Log {
        if partition.topic == OFFSETS_TOPIC {
            self.logs.entry(partition.index).or_default()
        } else if partition.topic == STATE_TOPIC {
            &mut self.share_log
        } else {
            &mut self.transaction_log
        }
    }

    /// Ends the oldest markers with a result for each partition.
    pub fn end_markers(&mut self, result: impl Fn(PartitionId) -> ErrorCode) {
        let MarkersMessage { id, marker, partitions } = self.markers.pop_front().expect("markers wait");
        let written = partitions.iter().filter(|partition| result(**partition) == ErrorCode::None);
        self.written_markers.extend(written.map(|partition| (*partition, marker)));
        let error_codes = partitions.into_iter().map(|partition| (partition, result(partition).code())).collect();
        self.raw_event(CoordinatorEvent::MarkersWritten { id, error_codes });
    }

    /// Returns one batch at most, so that loading takes several reads.
    pub fn read(&mut self, id: ReadId, partition: PartitionId, offset: Offset) {
        let log = self.log(partition);
        let whole = Batches::new(&log.bytes).map(|view| view.expect("a good batch"));
        let wanted = whole.into_iter().find(|view| view.last_offset() >= offset);
        let slice = match wanted {
            Some(view) => LogSlice {
                batches: Bytes::copy_from_slice(view.bytes()),
                high_watermark: Offset(log.end),
                next: view.next_offset(),
            },
            None => LogSlice { batches: Bytes::new(), high_watermark: Offset(log.end), next: Offset(log.end) },
        };
        self.raw_event(CoordinatorEvent::Read { id, result: ReadResult::Slice(slice) });
    }

    pub fn finish_job(&mut self) {
        let job = self.jobs.pop_front().expect("a job waits");
        self.raw_event(CoordinatorEvent::JobDone(job.run()));
    }

    /// Lets the oldest append succeed.
    pub fn finish_append(&mut self) {
        let waiting = self.appends.pop_front().expect("an append waits");
        let base = self.log(waiting.partition).append(&waiting.batches);
        self.raw_event(CoordinatorEvent::Appended { id: waiting.id, result: AppendResult::Done { base } });
    }

    /// Ends the oldest append with this result.
    pub fn end_append(&mut self, result: AppendResult) {
        let waiting = self.appends.pop_front().expect("an append waits");
        self.raw_event(CoordinatorEvent::Appended { id: waiting.id, result });
    }

    /// Lets time pass, and runs each timer when it is due.
    pub fn pass(&mut self, time: Duration) {
        let end = self.now.monotonic + time;
        loop {
            let next = self.coordinators.next_deadline().filter(|at| *at <= end);
            let to = next.map_or(end, |at| at.max(self.now.monotonic));
            let step = to.since(self.now.monotonic);
            self.now.monotonic = to;
            self.now.wall.0 += step.as_millis() as i64;
            self.event(CoordinatorEvent::Time { until: self.now.monotonic });
            if next.is_none() {
                return;
            }
        }
    }

    pub fn ask<R: Message>(&mut self, version: i16, request: R) -> RequestToken
    where
        RequestKind: From<R>,
    {
        self.ask_as("client", version, request)
    }

    pub fn ask_as<R: Message>(&mut self, client: &str, version: i16, request: R) -> RequestToken
    where
        RequestKind: From<R>,
    {
        let token = self.send(client, version, request);
        self.settle();
        token
    }

    /// Sends a request without ending the turn.
    pub fn send<R: Message>(&mut self, client: &str, version: i16, request: R) -> RequestToken
    where
        RequestKind: From<R>,
    {
        let bytes = request.to_bytes(version).expect("the request is valid in this version");
        let decoded = R::decode(&mut Decoder::shared(&bytes), version).expect("the encoded request can be decoded");
        self.tokens += 1;
        let token = RequestToken(self.tokens);
        self.asked.insert(token, version);
        let client = Client { client_id: client.into(), host: "10.0.0.9".into() };
        let body = RequestKind::from(decoded);
        let caller = Caller { principal: Principal::anonymous(), address: [10, 0, 0, 9].into() };
        self.raw_event(CoordinatorEvent::Request(Box::new(CoordinatorRequest {
            rights: self.authorizer.rights(body.api(), caller),
            token,
            version,
            client,
            body,
        })));
        token
    }

    pub fn answer(&mut self, token: RequestToken) -> Option<ResponseKind> {
        self.answers.remove(&token)
    }

    pub fn unanswered(&self) -> usize {
        self.asked.len()
    }

    pub fn is_answered(&self, token: RequestToken) -> bool {
        self.answers.contains_key(&token)
    }

    /// Sends a request and returns its response.
    pub fn call<R: wire::Request>(&mut self, version: i16, request: R) -> R::Response
    where
        RequestKind: From<R>,
        R::Response: TakenFrom,
    {
        let token = self.ask(version, request);
        self.taken(token)
    }

    pub fn taken<A: TakenFrom>(&mut self, token: RequestToken) -> A {
        let answer = self.answer(token).unwrap_or_else(|| panic!("{token:?} is not answered"));
        A::taken_from(answer)
    }
}

pub trait TakenFrom: Sized {
    fn taken_from(kind: ResponseKind) -> Self;
}

macro_rules! taken_from {
    ($($kind:ident $message:ident),*) => {
        $(impl TakenFrom for wire::messages::$message {
            fn taken_from(kind: ResponseKind) -> Self {
                match kind {
                    ResponseKind::$kind(response) => response,
                    other => panic!("{other:?}"),
                }
            }
        })*
    };
}

taken_from! {
    OffsetCommit OffsetCommitResponse, OffsetFetch OffsetFetchResponse, OffsetDelete OffsetDeleteResponse,
    JoinGroup JoinGroupResponse, SyncGroup SyncGroupResponse, Heartbeat HeartbeatResponse,
    LeaveGroup LeaveGroupResponse, DescribeGroups DescribeGroupsResponse, ListGroups ListGroupsResponse,
    DeleteGroups DeleteGroupsResponse, InitProducerId InitProducerIdResponse, EndTxn EndTxnResponse,
    AddPartitionsToTxn AddPartitionsToTxnResponse, AddOffsetsToTxn AddOffsetsToTxnResponse,
    TxnOffsetCommit TxnOffsetCommitResponse, WriteTxnMarkers WriteTxnMarkersResponse,
    DescribeTransactions DescribeTransactionsResponse, ListTransactions ListTransactionsResponse,
    ConsumerGroupHeartbeat ConsumerGroupHeartbeatResponse, ConsumerGroupDescribe ConsumerGroupDescribeResponse,
    StreamsGroupHeartbeat StreamsGroupHeartbeatResponse, StreamsGroupDescribe StreamsGroupDescribeResponse,
    ShareGroupHeartbeat ShareGroupHeartbeatResponse,
    ShareGroupDescribe ShareGroupDescribeResponse,
    DescribeShareGroupOffsets DescribeShareGroupOffsetsResponse,
    AlterShareGroupOffsets AlterShareGroupOffsetsResponse,
    DeleteShareGroupOffsets DeleteShareGroupOffsetsResponse,
    WriteShareGroupState WriteShareGroupStateResponse
}

pub fn error(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).expect("a known error")
}

pub mod groups;
pub mod topics;
pub mod transactions;
