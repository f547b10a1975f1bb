//! The coordinators of groups, transactions and share state: how they load a partition, and how they handle requests.

mod heartbeats;
mod share;
mod topics;

use crate::batches::mended;
use crate::golden;
use crate::memory::bounded;
use crate::messages::{api_and_version, api_messages};
use base::{LeaderEpoch, Monotonic, Now, Offset, PartitionIndex, Random, SortedMap, TopicId, Uuid, WallMillis};
use batch::{BatchBuilder, BatchView, Batches};
use bytes::{Bytes, BytesMut};
use coordinators::{
    AppendResult, Client, CoordinatorEvent, CoordinatorJob, CoordinatorKind, CoordinatorOptions, CoordinatorRequest,
    Coordinators, LogSlice, Output, ReadId, ReadResult, RequestToken, ShareEvent, ShareOutput, TopicEvent,
};
use heartbeats::Members;
use std::collections::VecDeque;
use std::time::Duration;
use topics::SomeTopics;
use wire::messages::{DescribeGroupsRequest, ListGroupsRequest, ListTransactionsRequest, OffsetFetchRequest};
use wire::{ApiKey, Decoder, ErrorCode, KafkaString, RequestKind, ResponseKind};

const FACTOR: u64 = 1024;
const BASE: u64 = 16 << 20;
const TOPICS: [(CoordinatorKind, TopicId); 3] = [
    (CoordinatorKind::Group, TopicId(Uuid(77))),
    (CoordinatorKind::Transaction, TopicId(Uuid(78))),
    (CoordinatorKind::Share, TopicId(Uuid(79))),
];
/// The first producer id that the coordinators give out.
const PRODUCER_ID: i64 = 7;
const EPOCH: LeaderEpoch = LeaderEpoch(3);
/// Each conversation with heartbeats is a seed so many times, with other faults and another order of its jobs.
const CONVERSATION_VARIANTS: usize = 16;

/// The coordinators with one partition each, and a data plane below them that now and then fails.
struct CoordinatorFixture {
    coordinators: Coordinators,
    topics: SomeTopics,
    /// The jobs that have not run yet.
    jobs: Vec<CoordinatorJob>,
    members: Members,
    now: Now,
    random: Random,
    /// A share group needs several appends before its first assignment, so some inputs run without failures.
    fails_appends: bool,
    /// The end of the log of each topic.
    ends: SortedMap<TopicId, i64>,
    asked: SortedMap<RequestToken, i16>,
    answered: usize,
    tokens: u64,
    /// The records that a read returns.
    content: Bytes,
}

impl CoordinatorFixture {
    fn new(content: Bytes, end: i64, seed: usize) -> CoordinatorFixture {
        let options = CoordinatorOptions {
            settings: crate::options::broker().clone(),
            random: Random::from_seed(5),
            members_bytes_max: 1 << 20,
        };
        CoordinatorFixture {
            coordinators: Coordinators::new(options),
            topics: SomeTopics::new(TOPICS[0].1),
            jobs: Vec::new(),
            members: Members::default(),
            now: Now { monotonic: Monotonic(1_000_000_000), wall: WallMillis(1_700_000_000_000) },
            random: Random::from_seed(seed as u64),
            fails_appends: !seed.is_multiple_of(3),
            ends: TOPICS.into_iter().map(|(_, topic)| (topic, end)).collect(),
            asked: SortedMap::new(),
            answered: 0,
            tokens: 0,
            content,
        }
    }

    fn lead(&mut self) {
        self.event(CoordinatorEvent::TransactionVersion(2));
        self.event(CoordinatorEvent::ProducerIds { first: PRODUCER_ID, count: 1_000 });
        for (kind, topic) in TOPICS {
            self.event(CoordinatorEvent::Topic(kind, TopicEvent::Exists { topic, partitions: 1 }));
            self.event(CoordinatorEvent::Topic(
                kind,
                TopicEvent::Leading { partition: PartitionIndex(0), epoch: EPOCH },
            ));
        }
    }

    /// Handles an event, and the events that follow from it.
    fn event(&mut self, event: CoordinatorEvent) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let mut outputs = Vec::new();
            self.coordinators.handle(self.now, event, &self.topics, &mut outputs);
            self.coordinators.end_turn(self.now, &mut outputs);
            for output in outputs {
                self.take(output, &mut events);
            }
        }
    }

    fn take(&mut self, output: Output, events: &mut VecDeque<CoordinatorEvent>) {
        match output {
            Output::Respond { token, response } => {
                let version = self.asked.remove(&token).expect("a request is answered once");
                let mut bytes = BytesMut::new();
                response.encode(&mut bytes, version).unwrap_or_else(|error| panic!("{response:?}: {error}"));
                self.answered += 1;
                self.members.on_response(&response);
                if response_is_good(&response) {
                    crate::depth::reached();
                }
            }
            Output::CreateTopicsAndRespond { token, response, topics } => {
                topics.into_iter().for_each(|topic| self.topics.create(topic));
                self.take(Output::Respond { token, response: (*response).into() }, events);
            }
            Output::Job(job) => self.jobs.push(job),
            Output::Append { id, partition, batches, .. } => {
                let count = |view: Result<BatchView<'_>, _>| {
                    let view = view.expect("a coordinator appends whole batches");
                    view.check_crc().expect("the checksum is right");
                    i64::from(view.last_offset_delta()) + 1
                };
                let records: i64 = Batches::new(&batches).map(count).sum();
                let result = match self.random.below(8) {
                    0 if self.fails_appends => AppendResult::Refused(ErrorCode::NotEnoughReplicas),
                    1 if self.fails_appends => AppendResult::Unknown,
                    _ => {
                        let end = self.ends.get_mut(&partition.topic).expect("a topic of the coordinators");
                        AppendResult::Done { base: Offset(std::mem::replace(end, *end + records)) }
                    }
                };
                events.push_back(CoordinatorEvent::Appended { id, result });
            }
            Output::Read { id, partition, offset, .. } => events.push_back(self.read(id, partition.topic, offset)),
            Output::WriteMarkers(markers) => {
                let errors =
                    [ErrorCode::None, ErrorCode::None, ErrorCode::InvalidProducerEpoch, ErrorCode::KafkaStorageError];
                let result = |partition| (partition, errors[self.random.below(errors.len() as u64) as usize].code());
                let error_codes = markers.partitions.into_iter().map(result).collect();
                events.push_back(CoordinatorEvent::MarkersWritten { id: markers.id, error_codes });
            }
            Output::Share(ShareOutput::ListEnd { id, .. }) => {
                let end =
                    if self.random.chance(1, 4) { Err(ErrorCode::NotLeaderOrFollower.code()) } else { Ok(Offset(40)) };
                events.push_back(CoordinatorEvent::Share(ShareEvent::EndListed { id, end }));
            }
            Output::Share(ShareOutput::Prune { .. } | ShareOutput::CreateTopic) => {}
            Output::AskBroker { .. } | Output::Share(ShareOutput::Ask { .. }) => {
                unreachable!("this node leads all partitions")
            }
            Output::Verified { .. } | Output::Share(ShareOutput::Answer(_)) => unreachable!("no partition has asked"),
        }
    }

    /// Answers a read of any internal topic with the same batches. So each coordinator also gets records that are meant
    /// for another coordinator, and must skip or refuse them.
    fn read(&mut self, id: ReadId, topic: TopicId, offset: Offset) -> CoordinatorEvent {
        let batches = if offset <= Offset(0) { self.content.clone() } else { Bytes::new() };
        let end = Offset(self.ends[&topic]);
        CoordinatorEvent::Read { id, result: ReadResult::Slice(LogSlice { batches, high_watermark: end, next: end }) }
    }

    fn ask(&mut self, mut body: RequestKind, version: i16) {
        self.members.fill_in_epoch(&mut body);
        self.tokens += 1;
        let token = RequestToken(self.tokens);
        self.asked.insert(token, version);
        let client = Client { client_id: "client".into(), host: "127.0.0.1".into() };
        let caller = access::Caller { principal: base::Principal::anonymous(), address: [127, 0, 0, 1].into() };
        let rights = access::Authorizer::default().rights(body.api(), caller);
        self.event(CoordinatorEvent::Request(Box::new(CoordinatorRequest { token, version, client, rights, body })));
        self.run_some_jobs();
    }

    /// Runs jobs in any order. Now and then some stay behind, so that their results meet a group that has changed.
    fn run_some_jobs(&mut self) {
        while !self.jobs.is_empty() && self.random.chance(3, 4) {
            let job = self.jobs.swap_remove(self.random.below(self.jobs.len() as u64) as usize);
            self.event(CoordinatorEvent::JobDone(job.run()));
            self.event(CoordinatorEvent::Time { until: self.now.monotonic });
        }
    }

    fn pass(&mut self, time: Duration) {
        self.now.monotonic = self.now.monotonic + time;
        self.now.wall.0 += time.as_millis() as i64;
        self.event(CoordinatorEvent::Time { until: self.now.monotonic });
        self.run_some_jobs();
    }

    /// Lists and describes the groups, lists the transactions, and lets enough time pass for every timer.
    fn look_around(&mut self) {
        self.ask(RequestKind::ListGroups(ListGroupsRequest::default()), 4);
        self.ask(RequestKind::ListTransactions(ListTransactionsRequest::default()), 2);
        let fetch = OffsetFetchRequest { group_id: "g".into(), topics: None, ..Default::default() };
        self.ask(RequestKind::OffsetFetch(fetch), 7);
        for group in ["g", "group", "console"] {
            let groups = vec![KafkaString::from(group)];
            self.ask(RequestKind::DescribeGroups(DescribeGroupsRequest { groups, ..Default::default() }), 5);
        }
        for (request, version) in heartbeats::describes("g").into_iter().chain(share::describes()) {
            self.ask(request, version);
        }
        for seconds in [1, 60, 700, 8 * 24 * 3600] {
            self.pass(Duration::from_secs(seconds));
        }
    }
}

/// Returns whether the response has a success. A coordinator that has refused its partition answers with errors only.
fn response_is_good(response: &ResponseKind) -> bool {
    match response {
        ResponseKind::ListGroups(response) => response.error_code == 0,
        ResponseKind::OffsetCommit(_) | ResponseKind::JoinGroup(_) | ResponseKind::OffsetDelete(_) => true,
        _ => false,
    }
}

/// Loads the input as a partition of each internal topic, with correct CRCs. Then asks the coordinators about their
/// content and lets time pass.
pub fn offsets_partition(data: &[u8]) {
    let content = Bytes::from(mended(data));
    bounded(data, FACTOR, BASE, || {
        let mut fixture = CoordinatorFixture::new(content, 1 << 20, data.len());
        fixture.lead();
        fixture.look_around();
        let fresh = fixture.tokens;
        assert!(fixture.answered as u64 <= fresh);
    });
}

/// Sends requests, each with its length in front, to coordinators whose partitions are empty.
pub fn group_request(data: &[u8]) {
    assignments(data);
}

/// Runs `group_request`. Returns the API of each response that has assigned partitions or tasks.
pub fn assignments(data: &[u8]) -> Vec<ApiKey> {
    bounded(data, FACTOR, BASE, || {
        let mut fixture = CoordinatorFixture::new(Bytes::new(), 0, data.len());
        fixture.lead();
        let mut rest = data;
        for _ in 0..20 {
            let Some((request, after)) = crate::messages::keyed(rest) else { break };
            rest = after;
            let Some((api, version, body)) = api_and_version(request) else { continue };
            if !Coordinators::serves(api) || !api.stable_versions().contains(version) {
                continue;
            }
            let Ok(body) = RequestKind::decode(api, version, &mut Decoder::new(body)) else { continue };
            fixture.ask(body, version);
            if request.len() % 3 == 0 {
                fixture.pass(Duration::from_secs(request.len() as u64 % 50));
            }
        }
        fixture.look_around();
        for _ in 0..4 {
            fixture.pass(Duration::from_secs(3600));
        }
        assert!(fixture.asked.is_empty(), "every request is answered in the end: {:?}", fixture.asked);
        fixture.members.into_assignments()
    })
}

pub fn offsets_partition_seeds() -> Vec<Vec<u8>> {
    const SEED_MAX: usize = 16 << 10;
    let log = golden::file("groups/consumer_offsets.log");
    let mut seeds = vec![log[..log.len().min(SEED_MAX)].to_vec()];
    let mut rest = &log[..];
    while let Ok((view, after)) = BatchView::parse(rest) {
        if view.size() <= SEED_MAX {
            seeds.push(view.bytes().to_vec());
        }
        rest = after;
    }
    let records = crate::messages::coordinator_record_seeds();
    for some in records.chunks(3) {
        let mut builder = BatchBuilder::new();
        for record in some {
            let (key, value) = crate::messages::keyed(record).expect("a key and a value");
            builder.append(WallMillis(1), Some(key), Some(value), &[]);
        }
        seeds.push(builder.build());
    }
    seeds.extend((0..8).map(share::state_log));
    seeds
}

pub fn group_request_seeds() -> Vec<Vec<u8>> {
    let served = |(api, _): &(ApiKey, golden::GoldenMessage)| Coordinators::serves(*api);
    let one = |(api, message): (ApiKey, golden::GoldenMessage)| {
        let request = [&api.code().to_be_bytes()[..], &message.version.to_be_bytes(), &message.bytes].concat();
        [&(request.len() as u16).to_be_bytes(), &request[..]].concat()
    };
    let requests: Vec<Vec<u8>> = api_messages("Request").into_iter().filter(served).map(one).collect();
    let mut seeds: Vec<Vec<u8>> = requests.chunks(4).map(<[Vec<u8>]>::concat).collect();
    seeds.extend(requests);
    seeds.extend([conversation(), transactions()]);
    // The length of an input decides its faults.
    for member in (1..=CONVERSATION_VARIANTS).map(|length| "m".repeat(length)) {
        seeds.extend([heartbeats::consumers(&member), heartbeats::streams(&member)].map(seed_of));
        seeds.extend([share::members(&member), share::state(member.len() as i64)].map(seed_of));
    }
    seeds
}

/// The requests of a consumer that joins, syncs, commits, sends a heartbeat and leaves.
fn conversation() -> Vec<u8> {
    use wire::messages::*;
    let group = || KafkaString::from("g");
    let member = || KafkaString::from("m");
    let protocol = join_group_request::JoinGroupRequestProtocol {
        name: "range".into(),
        metadata: Bytes::from_static(b"meta"),
        ..Default::default()
    };
    let join = JoinGroupRequest {
        group_id: group(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        group_instance_id: Some(KafkaString::from("static")),
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..Default::default()
    };
    let partition = offset_commit_request::OffsetCommitRequestPartition { committed_offset: 5, ..Default::default() };
    let topic = offset_commit_request::OffsetCommitRequestTopic {
        name: "orders".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let commit = OffsetCommitRequest { group_id: group(), topics: vec![topic], ..Default::default() };
    let sync = SyncGroupRequest { group_id: group(), generation_id: 1, member_id: member(), ..Default::default() };
    let beat = HeartbeatRequest { group_id: group(), generation_id: 1, member_id: member(), ..Default::default() };
    let leave = LeaveGroupRequest {
        group_id: group(),
        members: vec![leave_group_request::MemberIdentity {
            group_instance_id: Some(KafkaString::from("static")),
            ..Default::default()
        }],
        ..Default::default()
    };
    let requests: [(RequestKind, i16); 7] = [
        (commit.clone().into(), 8),
        (join.clone().into(), 9),
        (sync.into(), 5),
        (beat.into(), 4),
        (join.into(), 9),
        (commit.into(), 8),
        (leave.into(), 5),
    ];
    seed_of(requests)
}

/// The requests of a producer that commits under the old protocol, aborts under the new one, and is fenced.
fn transactions() -> Vec<u8> {
    use wire::messages::*;
    let (id, group) = (|| KafkaString::from("t"), || KafkaString::from("g"));
    let init =
        InitProducerIdRequest { transactional_id: Some(id()), transaction_timeout_ms: 900_000, ..Default::default() };
    let topic = add_partitions_to_txn_request::AddPartitionsToTxnTopic {
        name: "orders".into(),
        partitions: vec![0, 2],
        ..Default::default()
    };
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id(),
        v3_and_below_producer_id: PRODUCER_ID,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    let topic = txn_offset_commit_request::TxnOffsetCommitRequestTopic {
        name: "orders".into(),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    let offsets = TxnOffsetCommitRequest {
        transactional_id: id(),
        group_id: group(),
        producer_id: PRODUCER_ID,
        topics: vec![topic],
        ..Default::default()
    };
    let end =
        |committed| EndTxnRequest { transactional_id: id(), producer_id: PRODUCER_ID, committed, ..Default::default() };
    seed_of([
        (init.clone().into(), 5),
        (add.clone().into(), 3),
        (offsets.clone().into(), 5),
        (end(true).into(), 4),
        (add.into(), 3),
        (offsets.into(), 5),
        (end(false).into(), 5),
        (init.into(), 5),
    ])
}

/// Each request with its version, in the form that `group_request` reads.
fn seed_of(requests: impl IntoIterator<Item = (RequestKind, i16)>) -> Vec<u8> {
    let mut seed = Vec::new();
    for (request, version) in requests {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).expect("a good request");
        seed.extend_from_slice(&(body.len() as u16 + 4).to_be_bytes());
        seed.extend_from_slice(&request.api().code().to_be_bytes());
        seed.extend_from_slice(&version.to_be_bytes());
        seed.extend_from_slice(&body);
    }
    seed
}
