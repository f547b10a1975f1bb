//! Requests about many partitions. Helper threads read them and make their responses, and cores are asked in batches.
//! The order of responses and of a partition's batches stays. The test answers the commands and does the work of the
//! helpers.

use crate::common;

use base::*;
use bytes::{Bytes, BytesMut};
use common::Bench;
use handoff::*;
use net::sim::{SimFaults, SimPeer, SimStreams};
use pollux_session::limits::{
    BATCHES_AT_ONCE, DESCRIBED_PRODUCERS_MAX, ENTRIES_A_COMMAND, FETCHED_ON_THE_LOOP_MAX, ITEMS_ON_THE_LOOP_MAX,
    ORDINARY_BATCHES_MAX, PRODUCE_COMMANDS_MAX, REQUESTS_A_TURN,
};
use pollux_session::{HelperJob, Sessions, Turn};
use std::time::Duration;
use wire::messages::*;
use wire::{ApiKey, Decoder, KafkaString, Message, Request, encode_request};

/// More than a loop handles itself, and not a multiple of `ENTRIES_A_COMMAND`.
const TOPICS: usize = 2 * ITEMS_ON_THE_LOOP_MAX + 33;

struct World {
    bench: Bench,
    random: Random,
    peer: SimPeer,
    commands: Vec<Command>,
    work: Vec<HelperJob>,
    /// The partitions of Produce commands, in order.
    appended: Vec<(PartitionId, Vec<u8>)>,
    next: i32,
}

fn name(number: usize) -> KafkaString {
    KafkaString::from(format!("topic-{number:05}"))
}

fn id(number: usize) -> TopicId {
    TopicId(Uuid(1000 + number as u128))
}

/// Answers as a core does. Topic 0 has 1,000 producers. Topic 1 always has further ones. Topic 2 fails after its first slice.
fn producers_of(entry: &DescribeProducersEntry) -> Result<DescribedProducers, PartitionError> {
    let (from, topic) = (entry.from.0.max(0), entry.partition.topic);
    if topic == id(2) && from > 0 {
        return Err(PartitionError::Unknown);
    }
    let end = if topic == id(0) { (from + 300).min(1000) } else { from + PRODUCERS_AN_OUTCOME as i64 };
    let facts = |id| ProducerFacts {
        id: ProducerId(id),
        epoch: ProducerEpoch(0),
        last_sequence: None,
        last_timestamp: 5,
        coordinator_epoch: None,
        transaction_start: None,
    };
    Ok(DescribedProducers {
        producers: (from..end).map(facts).collect(),
        next: (end != 1000).then_some(ProducerId(end)),
    })
}

impl World {
    fn new() -> World {
        let mut bench = Bench::new(SimFaults::none(), 16 << 20, 8 << 20, &[]);
        bench.sessions.on_view(common::view_of((0..TOPICS).map(|n| (name(n).to_string(), id(n)))));
        let peer = common::connect(&bench.network);
        let (commands, work, appended) = (Vec::new(), Vec::new(), Vec::new());
        World { bench, random: Random::from_seed(1), peer, commands, work, appended, next: 0 }
    }

    fn with(&mut self, act: impl FnOnce(&mut Sessions, &mut Turn<'_, SimStreams>)) {
        let Bench { now, arena, net, sessions, .. } = &mut self.bench;
        act(sessions, &mut Turn { now: *now, random: &mut self.random, net, arena });
        self.collect();
    }

    fn collect(&mut self) {
        let sessions = &mut self.bench.sessions;
        self.commands.extend(sessions.outputs().commands.drain(..).map(|(_, command)| command));
        self.work.append(&mut sessions.outputs().work);
    }

    fn turn(&mut self) {
        self.bench.turn(&mut self.random);
        self.collect();
    }

    fn settle(&mut self) {
        (0..300).for_each(|_| self.turn());
    }

    fn send<R: Request>(&mut self, version: i16, body: &R) {
        self.next += 1;
        let mut out = BytesMut::new();
        encode_request(&mut out, version, self.next, Some("test"), body).unwrap();
        self.peer.write(&out);
        self.settle();
    }

    /// Does the work of the helper threads. Returns how many jobs there were.
    fn run_helpers(&mut self) -> usize {
        let jobs = std::mem::take(&mut self.work);
        let count = jobs.len();
        for HelperJob { request, mut work } in jobs {
            work.run();
            self.with(|sessions, turn| sessions.on_work(turn, request, work));
        }
        self.settle();
        count
    }

    /// Answers commands one after another until there are none. Returns how many there were, and how many were
    /// outstanding at once at most.
    fn answer_commands(&mut self) -> (usize, usize) {
        let (mut count, mut most) = (0, 0);
        while !self.commands.is_empty() {
            most = most.max(self.commands.len());
            count += 1;
            let outcome = self.answer();
            if let Some(outcome) = outcome {
                self.with(|sessions, turn| sessions.on_outcome(turn, outcome));
            }
        }
        self.settle();
        (count, most)
    }

    fn answer(&mut self) -> Option<Outcome> {
        let few = |count: usize| assert!(count <= ENTRIES_A_COMMAND, "{count} partitions in one command");
        Some(match self.commands.remove(0) {
            Command::Produce(Produce { request_id, entries, .. }) => {
                assert!(entries.len() <= BATCHES_AT_ONCE, "{} batches in one command", entries.len());
                let appended = AppendedBatch { base_offset: Offset(7), append_time: None, log_start: Offset(0) };
                let produced =
                    |index| Produced { index, result: Ok(appended), log_start: Offset(0), times: Default::default() };
                let mut done = Vec::new();
                for entry in entries {
                    self.appended.push((entry.partition, entry.records.expect("it has records").to_vec()));
                    done.push(produced(entry.index));
                }
                Outcome::Produced { request_id, last: true, entries: done, spent: Vec::new() }
            }
            Command::Fetch(fetch) => {
                few(fetch.entries.len());
                let fetched = |entry: FetchEntry| FetchedPartition {
                    index: entry.index,
                    result: Ok(FetchedRecords { high_watermark: entry.offset, ..Default::default() }),
                };
                Outcome::Fetched {
                    request_id: fetch.request_id,
                    spent: None,
                    entries: fetch.entries.into_iter().map(fetched).collect(),
                }
            }
            Command::ListOffsets(ListOffsets { request_id, entries, .. }) => {
                few(entries.len());
                // A different offset for each partition.
                let listed = |entry: ListOffsetsEntry| {
                    let offset = Some(Offset(entry.partition.topic.0.0 as i64));
                    (entry.index, Ok(ListedOffset { offset, timestamp: None, epoch: None }))
                };
                Outcome::OffsetsListed { request_id, entries: entries.into_iter().map(listed).collect() }
            }
            Command::DescribeLogs(DescribeLogs { request_id, partitions, .. }) => {
                few(partitions.len());
                let logs = |partition| LogFacts {
                    partition,
                    size: 5,
                    evictable: 0,
                    lag: 0,
                    end: base::Offset::ZERO,
                    future: false,
                };
                let logs = partitions.into_iter().map(logs).collect();
                Outcome::LogsDescribed {
                    request_id,
                    logs,
                    drive: handoff::DriveFacts { total: 10, usable: 5, ..Default::default() },
                }
            }
            Command::DescribeProducers(DescribeProducers { request_id, entries }) => {
                few(entries.len());
                let entries = entries.iter().map(|entry| (entry.index, producers_of(entry))).collect();
                Outcome::ProducersDescribed { request_id, entries }
            }
            Command::Cancel(_) => return None,
            other => panic!("{other:?}"),
        })
    }

    /// The next response, which has this correlation id.
    fn read<R: Request>(&mut self, version: i16, number: i32) -> R::Response
    where
        R::Response: Message,
    {
        self.settle();
        let bytes = self.peer.read();
        let size = i32::from_be_bytes(bytes[..4].try_into().unwrap()) as usize;
        assert_eq!(bytes.len(), 4 + size, "exactly one response has arrived");
        let mut d = Decoder::new(&bytes[4..]);
        assert_eq!(wire::read_response_header(&mut d, R::API, version), Ok(number));
        R::Response::decode(&mut d, version).unwrap()
    }
}

fn list_offsets(topics: usize) -> ListOffsetsRequest {
    use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    let partitions = vec![ListOffsetsPartition { timestamp: -1, current_leader_epoch: -1, ..Default::default() }];
    let topic = |n| ListOffsetsTopic { name: name(n), partitions: partitions.clone(), ..Default::default() };
    ListOffsetsRequest { replica_id: -1, topics: (0..topics).map(topic).collect(), ..Default::default() }
}

fn produce(topics: std::ops::Range<usize>, text: &'static str) -> ProduceRequest {
    use produce_request::{PartitionProduceData, TopicProduceData};
    let records = Some(Bytes::from_static(text.as_bytes()));
    let partition_data = vec![PartitionProduceData { index: 0, records, ..Default::default() }];
    let topic = |n| TopicProduceData { name: name(n), partition_data: partition_data.clone(), ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 1000, topic_data: topics.map(topic).collect(), ..Default::default() }
}

fn fetch(topics: usize, (session_id, session_epoch): (i32, i32)) -> FetchRequest {
    use fetch_request::{FetchPartition, FetchTopic};
    let partition = FetchPartition {
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        partition_max_bytes: 1000,
        ..Default::default()
    };
    let topic = |n| FetchTopic { topic: name(n), partitions: vec![partition.clone()], ..Default::default() };
    let (max_wait_ms, min_bytes, max_bytes) = (1000, 1, 1 << 20);
    let topics = (0..topics).map(topic).collect();
    FetchRequest { max_wait_ms, min_bytes, max_bytes, session_id, session_epoch, topics, ..Default::default() }
}

#[test]
fn helper_threads_handle_long_requests_and_cores_are_asked_in_batches() {
    let mut world = World::new();
    world.send(7, &list_offsets(TOPICS));
    assert_eq!((world.work.len(), world.commands.len()), (1, 0), "a helper reads the request");
    assert_eq!(world.run_helpers(), 1);
    assert_eq!(world.answer_commands(), (TOPICS.div_ceil(ENTRIES_A_COMMAND), 1), "one batch after another");
    assert_eq!(world.run_helpers(), 1, "a helper makes the response");
    let answer = world.read::<ListOffsetsRequest>(7, 1);
    let offsets: Vec<i64> = answer.topics.iter().map(|topic| topic.partitions[0].offset).collect();
    assert_eq!(
        offsets,
        (0..TOPICS).map(|n| id(n).0.0 as i64).collect::<Vec<i64>>(),
        "the response has the order of the request"
    );
    assert!(answer.topics.iter().enumerate().all(|(n, topic)| topic.name == name(n)));

    // A shorter request needs no helper, but its partitions are still asked in batches.
    let short = ITEMS_ON_THE_LOOP_MAX / 2;
    world.send(7, &list_offsets(short));
    assert_eq!(world.answer_commands(), (short.div_ceil(ENTRIES_A_COMMAND), 1));
    assert_eq!(world.read::<ListOffsetsRequest>(7, 2).topics.len(), short);

    world.send(4, &DescribeLogDirsRequest { topics: None, ..Default::default() });
    assert_eq!(world.run_helpers(), 1);
    assert_eq!(world.answer_commands(), (TOPICS.div_ceil(ENTRIES_A_COMMAND), 1));
    assert_eq!(world.run_helpers(), 1);
    let dirs = world.read::<DescribeLogDirsRequest>(4, 3);
    assert_eq!(dirs.results[0].topics.len(), TOPICS);

    world.send(12, &MetadataRequest { topics: None, ..Default::default() });
    assert_eq!(world.run_helpers(), 1);
    assert_eq!(world.read::<MetadataRequest>(12, 4).topics.len(), TOPICS);
}

/// A negative timeout sends a request down the general path.
fn unusual(request: ProduceRequest) -> ProduceRequest {
    ProduceRequest { timeout_ms: -1, ..request }
}

#[test]
fn an_ordinary_produce_needs_no_helper_and_few_commands() {
    const { assert!(TOPICS <= ORDINARY_BATCHES_MAX) };
    for (topics, cores, commands) in [(50, 4, 4), (TOPICS, 1, TOPICS.div_ceil(BATCHES_AT_ONCE))] {
        let mut world = World::new();
        world.bench.sessions.on_view(common::view_on_cores((0..topics).map(|n| (name(n).to_string(), id(n))), cores));
        // A helper drops the earlier view.
        world.settle();
        world.run_helpers();
        world.send(9, &produce(0..topics, "first"));
        assert_eq!((world.run_helpers(), world.commands.len()), (0, commands));
        world.answer_commands();
        let answer = world.read::<ProduceRequest>(9, 1);
        assert_eq!(answer.responses.len(), topics);
        assert!(answer.responses.iter().all(|topic| topic.partition_responses[0].base_offset == 7));
    }
}

#[test]
fn no_request_overtakes_a_long_produce_of_its_connection() {
    let mut world = World::new();
    world.send(9, &produce(4..5, "before"));
    world.answer_commands();
    world.read::<ProduceRequest>(9, 1);
    // The network keeps a buffer for the next bytes.
    let idle = world.bench.arena.used_bytes();
    world.send(9, &produce(3..4, "first"));
    world.send(9, &unusual(produce(0..TOPICS, "second")));
    world.send(9, &produce(3..4, "third"));
    assert_eq!(world.commands.len(), 1, "the third Produce waits, although it is short");
    assert_eq!(world.run_helpers(), 1);
    assert!(world.commands.len() <= 1 + PRODUCE_COMMANDS_MAX, "{} commands at once", world.commands.len());
    let (commands, most) = world.answer_commands();
    assert_eq!(commands, 1 + TOPICS.div_ceil(ENTRIES_A_COMMAND));
    assert!(most <= 1 + PRODUCE_COMMANDS_MAX);
    assert_eq!(world.read::<ProduceRequest>(9, 2).responses.len(), 1);
    assert_eq!(world.run_helpers(), 1);
    let answer = world.read::<ProduceRequest>(9, 3);
    assert!(answer.responses.iter().all(|topic| topic.partition_responses[0].base_offset == 7));
    assert_eq!(answer.responses.len(), TOPICS);
    world.answer_commands();
    world.read::<ProduceRequest>(9, 4);
    let of_one: Vec<&[u8]> =
        world.appended.iter().filter(|(at, _)| at.topic == id(3)).map(|(_, records)| &records[..]).collect();
    assert_eq!(of_one, [&b"first"[..], b"second", b"third"]);
    assert_eq!(world.bench.arena.used_bytes(), idle, "no frame stays in the receive memory");
}

#[test]
fn no_request_overtakes_a_produce_that_needs_many_commands() {
    const SHORT: usize = 70;
    let mut world = World::new();
    world.bench.sessions.on_view(common::view_on_cores((0..SHORT).map(|n| (name(n).to_string(), id(n))), 8));
    // A helper drops the earlier view.
    world.settle();
    world.run_helpers();
    world.send(9, &unusual(produce(0..SHORT, "first")));
    world.send(9, &produce(SHORT - 1..SHORT, "second"));
    assert_eq!(world.run_helpers(), 0, "the loop reads both requests itself");
    assert!(world.answer_commands().0 > PRODUCE_COMMANDS_MAX + 1);
    let of_last = world.appended.iter().filter(|(at, _)| at.topic == id(SHORT - 1));
    assert_eq!(of_last.map(|(_, records)| &records[..]).collect::<Vec<_>>(), [&b"first"[..], b"second"]);
}

#[test]
fn a_long_fetch_session_is_handled_by_helpers_and_in_batches() {
    const FETCHED: usize = FETCHED_ON_THE_LOOP_MAX + 33;
    let mut world = World::new();
    world.bench.sessions.on_view(common::view_of((0..FETCHED).map(|n| (name(n).to_string(), id(n)))));
    // A helper drops the earlier view.
    world.settle();
    world.run_helpers();
    world.send(12, &fetch(FETCHED, (0, 0)));
    assert_eq!(
        (world.run_helpers(), world.run_helpers()),
        (1, 1),
        "one job reads the request, another finds the cores"
    );
    let runs = FETCHED.div_ceil(ENTRIES_A_COMMAND);
    assert_eq!(world.answer_commands(), (runs, 1), "the first look");
    assert_eq!(world.run_helpers(), 1, "a helper drops the answers of the first phase");
    // The time is up: all partitions are read again.
    world.bench.now.monotonic = world.bench.now.monotonic + Duration::from_secs(2);
    world.settle();
    assert_eq!(world.answer_commands().0, 1 + runs, "one Cancel, and all partitions again");
    assert_eq!(world.run_helpers(), 1);
    let answer = world.read::<FetchRequest>(12, 1);
    assert_eq!(answer.responses.len(), FETCHED);
    assert!(answer.session_id != 0);

    // The next request of the session names no partition, and reads as many.
    world.send(12, &fetch(0, (answer.session_id, 1)));
    assert_eq!(world.bench.sessions.fetch_session_counts().sessions, 1, "a lent session keeps its slot");
    assert_eq!(world.run_helpers(), 1);
    assert_eq!(world.answer_commands(), (runs, 1));
    assert_eq!(world.run_helpers(), 1, "a helper drops the answers of the first phase");
    world.bench.now.monotonic = world.bench.now.monotonic + Duration::from_secs(2);
    world.settle();
    world.answer_commands();
    assert_eq!(world.run_helpers(), 1);
    assert_eq!(world.read::<FetchRequest>(12, 2).responses.len(), 0, "no partition has changed");

    // The session stays when its connection ends. The result of the helper is dropped.
    world.send(12, &fetch(0, (answer.session_id, 2)));
    world.peer.reset();
    world.settle();
    world.run_helpers();
    world.answer_commands();
    assert_eq!(world.bench.sessions.fetch_session_counts().sessions, 1);
    let mut again = common::connect(&world.bench.network);
    std::mem::swap(&mut world.peer, &mut again);
    world.send(12, &fetch(0, (answer.session_id, -1)));
    while world.run_helpers() + world.answer_commands().0 > 0 {}
    assert_eq!(world.bench.sessions.fetch_session_counts().sessions, 0);
}

/// Covers every API that has arrays and that the data plane answers.
#[test]
fn every_api_gets_a_response_to_a_request_that_is_too_long_for_the_loop() {
    let many: Vec<KafkaString> = (0..=ITEMS_ON_THE_LOOP_MAX).map(name).collect();
    let mut world = World::new();
    let find = FindCoordinatorRequest { coordinator_keys: many.clone(), ..Default::default() };
    world.with(|sessions, turn| sessions.on_link_up(turn));
    world.send(4, &find);
    assert_eq!(world.run_helpers(), 1);
    // Without __consumer_offsets in the view, the control plane has to answer.
    let forwarded = std::mem::take(&mut world.bench.sessions.outputs().up);
    let [link::ToControlPlane::Forward(forward)] = forwarded.as_slice() else { panic!("{forwarded:?}") };
    assert_eq!(ApiKey::from_code(forward.api_key), Some(ApiKey::FindCoordinator));
    let asked = FindCoordinatorRequest::decode(&mut Decoder::new(&forward.body), 4).unwrap();
    assert_eq!(asked.coordinator_keys, many);
}

#[test]
fn a_helper_drops_an_old_view_of_many_topics() {
    let mut world = World::new();
    for (topics, jobs) in [(3, 1), (3, 0), (TOPICS, 0), (TOPICS, 1)] {
        world.bench.sessions.on_view(common::view_of((0..topics).map(|n| (name(n).to_string(), id(n)))));
        world.collect();
        assert_eq!(world.run_helpers(), jobs, "before {topics} topics");
    }
}

#[test]
fn a_turn_begins_a_limited_number_of_requests_and_the_next_turn_goes_on() {
    // With more requests to one other core, the connections would move there.
    const REQUESTS: usize = 15;
    let mut world = World::new();
    let mut peers: Vec<SimPeer> = (0..14).map(|_| common::connect(&world.bench.network)).collect();
    world.settle();
    for peer in &mut peers {
        for number in 0..REQUESTS {
            let mut out = BytesMut::new();
            encode_request(&mut out, 9, number as i32, Some("test"), &produce(0..1, "text")).unwrap();
            peer.write(&out);
        }
    }
    let (mut taken, mut turns) = (0, 0);
    while taken < peers.len() * REQUESTS {
        world.turn();
        let begun = std::mem::take(&mut world.commands);
        assert!(begun.len() <= REQUESTS_A_TURN, "{} in one turn", begun.len());
        if begun.len() == REQUESTS_A_TURN {
            let goes_on = world.bench.sessions.next_deadline(world.bench.now);
            assert!(goes_on.is_some_and(|at| at <= world.bench.now.monotonic), "the next turn is due at once");
        }
        taken += begun.len();
        turns += 1;
        assert!(turns < 1000, "{taken} requests began");
    }
}

#[test]
fn producers_come_in_slices_and_a_helper_makes_their_response() {
    let mut world = World::new();
    let topic = |number| describe_producers_request::TopicRequest {
        name: name(number),
        partition_indexes: vec![0],
        ..Default::default()
    };
    world.send(0, &DescribeProducersRequest { topics: (0..3).map(topic).collect(), ..Default::default() });
    assert_eq!(world.answer_commands(), (DESCRIBED_PRODUCERS_MAX / PRODUCERS_AN_OUTCOME - 1, 1));
    assert_eq!(world.run_helpers(), 1);
    let response = world.read::<DescribeProducersRequest>(0, 1);
    let [whole, endless, lost] = [0, 1, 2].map(|number| &response.topics[number].partitions[0]);
    assert_eq!(whole.error_code, 0);
    assert!(whole.active_producers.iter().map(|state| state.producer_id).eq(0..1000));
    assert_eq!(endless.error_code, wire::ErrorCode::InvalidRequest.code());
    assert!(endless.error_message.as_ref().is_some_and(|text| text.contains("fewer partitions")));
    assert_ne!(lost.error_code, 0);
    assert!(endless.active_producers.is_empty() && lost.active_producers.is_empty());
}
