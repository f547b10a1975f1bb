//! What the session of a follower asks the cores, and when it responds. The test answers the commands.

use crate::common::{self, Bench};
use base::*;
use handoff::*;
use link::{ViewBroker, ViewChange, ViewPart};
use net::sim::{SimFaults, SimPeer};
use pollux_session::{HelperJob, Turn};
use wire::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use wire::messages::{FetchRequest, FetchResponse};
use wire::{ApiKey, Decoder, Message};

const VERSION: i16 = 17;
/// More than a session takes in one step.
const PARTITIONS: usize = 1500;

struct World {
    bench: Bench,
    random: Random,
    peer: SimPeer,
    received: Vec<u8>,
    request: FetchRequest,
    session: Option<FollowerSessionId>,
    /// News that reaches the session just before the next answer.
    overtaking: Vec<(PartitionId, FollowerNews)>,
    /// Each partition has a batch that exceeds its limit.
    has_records: bool,
}

fn partition(number: usize) -> PartitionId {
    PartitionId { topic: TopicId(Uuid(1000 + number as u128)), index: PartitionIndex(0) }
}

impl World {
    /// Broker 2 has a session, which watches all partitions.
    fn new() -> World {
        let alone = common::view_of((0..PARTITIONS).map(|number| (format!("t{number}"), partition(number).topic)));
        let second = ViewBroker { id: NodeId(2), ..ViewBroker::clone(alone.broker(NodeId(1)).unwrap()) };
        let provenance = alone.provenance().unwrap().clone();
        let part = ViewPart { provenance, is_whole: false, last: true, changes: vec![ViewChange::Broker(second)] };
        let view = view::ViewBuilder::new("c".into(), view::View::clone(&alone)).apply(part).unwrap().unwrap();
        let bench = Bench::knowing(view, SimFaults::none(), 16 << 20, 8 << 20, &[]);
        let replica_state = ReplicaState { replica_id: 2, replica_epoch: 1, ..Default::default() };
        let request =
            FetchRequest { replica_state, max_wait_ms: 500, min_bytes: 1, session_epoch: 0, ..Default::default() };
        let peer = common::connect(&bench.network);
        let mut world = World {
            bench,
            random: Random::from_seed(1),
            peer,
            received: Vec::new(),
            request,
            session: None,
            overtaking: Vec::new(),
            has_records: false,
        };
        world.send(0..PARTITIONS);
        assert_eq!(world.run_for_ms(50).len(), PARTITIONS);
        let response = world.response().unwrap();
        assert_eq!(response.responses.len(), PARTITIONS);
        world.request.session_id = response.session_id;
        world
    }

    fn send(&mut self, changed: impl IntoIterator<Item = usize>) {
        self.send_with(changed, FetchPartition::default());
    }

    fn send_with(&mut self, changed: impl IntoIterator<Item = usize>, asked: FetchPartition) {
        let partitions = vec![asked];
        let topic =
            |n| FetchTopic { topic_id: partition(n).topic.0, partitions: partitions.clone(), ..Default::default() };
        self.request.topics = changed.into_iter().map(topic).collect();
        self.peer.write(&common::frame(VERSION, &self.request));
        self.request.session_epoch += 1;
    }

    /// Returns the partitions that the cores were asked about.
    fn run_for_ms(&mut self, millis: usize) -> Vec<PartitionId> {
        let mut asked = Vec::new();
        for _ in 0..10 * millis {
            self.bench.turn(&mut self.random);
            self.received.extend(self.peer.read());
            let Bench { now, arena, net, sessions, .. } = &mut self.bench;
            for HelperJob { request, mut work } in std::mem::take(&mut sessions.outputs().work) {
                work.run();
                sessions.on_work(&mut Turn { now: *now, random: &mut self.random, net, arena }, request, work);
            }
            for (_, command) in std::mem::take(&mut sessions.outputs().commands) {
                if let Command::Fetch(fetch) = command {
                    asked.extend(fetch.entries.iter().map(|entry| entry.partition));
                    self.answer(fetch);
                }
            }
        }
        asked
    }

    fn answer(&mut self, fetch: Fetch) {
        self.session = fetch.follower.unwrap().fetch.round.map(|round| round.session);
        let news = std::mem::take(&mut self.overtaking);
        self.tell(news);
        let records = || match self.has_records {
            true => {
                let ready = vec![arena::BufferRef::from_vec(vec![0; 100]).into_parcel()];
                let again =
                    Some(StoredRange { owner: CoreId(0), partition: partition(0), length: 100, location: [0; 6] });
                FetchedRecords { bytes: 100, first_batch: 100, ready, again, ..Default::default() }
            }
            false => FetchedRecords { is_watched: true, ..Default::default() },
        };
        let answer = |entry: &FetchEntry| FetchedPartition { index: entry.index, result: Ok(records()) };
        let mut entries: Vec<_> = fetch.entries.iter().map(answer).collect();
        // A core answers in the order in which its reads end.
        entries.sort_by_key(|answer| fetch.entries[answer.index.0 as usize].partition);
        self.deliver(Outcome::Fetched { request_id: fetch.request_id, spent: None, entries });
    }

    fn tell(&mut self, entries: Vec<(PartitionId, FollowerNews)>) {
        let change = |(partition, news)| WatchedChange { partition, news, records: None };
        self.deliver_changes(entries.into_iter().map(change).collect());
    }

    /// News with 100 bytes of records, each of which is the number of the partition.
    fn tell_records(&mut self, number: usize, from: i64, epoch: i32) {
        let partition = partition(number);
        let records = Some(NewRecords {
            from: Offset(from),
            epoch: LeaderEpoch(epoch),
            offsets: LeaderOffsets { high_watermark: Offset(from), ..Default::default() },
            pieces: [60, 40].map(|length| arena::BufferRef::from_vec(vec![number as u8; length]).into_parcel()).into(),
            stored: StoredRange { owner: CoreId(0), partition, length: 100, location: [0; 6] },
            first_batch: 60,
        });
        self.deliver_changes(vec![WatchedChange { partition, news: FollowerNews::AskAgain, records }]);
    }

    fn deliver_changes(&mut self, entries: Vec<WatchedChange>) {
        self.deliver(Outcome::FollowerNews { session: self.session.unwrap(), entries });
    }

    fn deliver(&mut self, outcome: Outcome) {
        let Bench { now, arena, net, sessions, .. } = &mut self.bench;
        sessions.on_outcome(&mut Turn { now: *now, random: &mut self.random, net, arena }, outcome);
    }

    fn response(&mut self) -> Option<FetchResponse> {
        let bytes = std::mem::take(&mut self.received);
        let mut decoder = Decoder::new(bytes.get(4..)?);
        wire::read_response_header(&mut decoder, ApiKey::Fetch, VERSION).unwrap();
        Some(FetchResponse::decode(&mut decoder, VERSION).unwrap())
    }
}

#[test]
fn a_request_asks_only_about_partitions_that_it_names_or_that_have_changed() {
    let mut world = World::new();
    world.send([7]);
    assert_eq!(world.run_for_ms(100), [partition(7)]);
    world.tell(vec![(partition(9), FollowerNews::AskAgain)]);
    assert_eq!(world.run_for_ms(390), [partition(9)]);
    assert!(world.response().is_none());
    assert_eq!(world.run_for_ms(20), []);
    assert!(world.response().unwrap().responses.is_empty());
}

#[test]
fn news_that_overtakes_an_answer_is_not_lost_and_a_high_watermark_waits_briefly_for_records() {
    let mut world = World::new();
    let offsets = LeaderOffsets { high_watermark: Offset(5), ..Default::default() };
    world.overtaking = vec![(partition(1), FollowerNews::AskAgain), (partition(2), FollowerNews::Offsets(offsets))];
    world.send([1, 2]);
    assert_eq!(world.run_for_ms(8), [1, 2, 1].map(partition));
    assert!(world.response().is_none());
    assert_eq!(world.run_for_ms(8), []);
    let told = world.response().unwrap().responses;
    assert_eq!(told.len(), 1);
    assert_eq!(told[0].partitions[0].high_watermark, 5);
}

#[test]
fn a_new_broker_epoch_reaches_all_partitions() {
    let mut world = World::new();
    world.request.replica_state.replica_epoch = 2;
    world.send([]);
    assert_eq!(world.run_for_ms(20).len(), PARTITIONS);
}

#[test]
fn a_partition_whose_answer_comes_last_has_its_turn() {
    let mut world = World::new();
    world.has_records = true;
    for expected in [1, 2, 1] {
        world.send([1, 2]);
        world.run_for_ms(5);
        let served: Vec<_> = world.response().unwrap().responses.iter().map(|topic| topic.topic_id).collect();
        assert_eq!(served, [partition(expected).topic.0]);
    }
}

/// Asks for offset 5 under leader epoch 3.
fn at_five(partition_max_bytes: i32) -> FetchPartition {
    FetchPartition { fetch_offset: 5, current_leader_epoch: 3, partition_max_bytes, ..Default::default() }
}

#[test]
fn the_records_in_the_news_of_one_turn_share_a_response_and_need_no_question() {
    let mut world = World::new();
    world.send_with([1, 2], at_five(100));
    world.run_for_ms(1);
    world.tell_records(1, 5, 3);
    world.tell_records(2, 5, 3);
    assert_eq!(world.run_for_ms(1), []);
    let topics = world.response().unwrap().responses;
    let served = topics.iter().map(|it| (it.topic_id, it.partitions[0].records.as_deref().unwrap().to_vec()));
    assert_eq!(Vec::from_iter(served), [1, 2].map(|number| (partition(number).topic.0, vec![number as u8; 100])));
    assert_eq!(topics[0].partitions[0].high_watermark, 5);
    world.send([]);
    assert_eq!(world.run_for_ms(1), [1, 2].map(partition), "the follower may not have taken the records");
}

#[test]
fn a_session_asks_again_if_the_records_of_news_do_not_fit_its_request() {
    for (from, epoch, partition_max, response_max) in
        [(4, 3, 100, 100), (5, 2, 100, 100), (5, 3, 99, 100), (5, 3, 100, 99)]
    {
        let mut world = World::new();
        world.request.max_bytes = response_max;
        world.send_with([1], at_five(partition_max));
        world.run_for_ms(1);
        world.tell_records(1, from, epoch);
        assert_eq!(world.run_for_ms(1), [partition(1)]);
        assert!(world.response().is_none());
    }
}

#[test]
fn news_between_two_requests_makes_the_next_one_ask() {
    let mut world = World::new();
    world.send_with([1], at_five(100));
    world.run_for_ms(510);
    assert!(world.response().is_some());
    world.tell_records(1, 5, 3);
    world.send([]);
    assert_eq!(world.run_for_ms(1), [partition(1)]);
}
