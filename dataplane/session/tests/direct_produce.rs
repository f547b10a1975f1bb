//! Produce requests whose partitions are all led by the core of the connection.

use crate::common::{self, Bench, TOPIC, frame, sessions_on, view_of};
use base::*;
use bytes::Bytes;
use handoff::{AppendedBatch, Command, DirectAnswer, EntryIndex, Outcome, Produced};
use net::Streams;
use net::sim::{SimFaults, SimPeer};
use pollux_session::Turn;
use std::time::Duration;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{ProduceRequest, ProduceResponse};
use wire::{ApiKey, Decoder, KafkaString, Message, read_response_header};

struct World {
    bench: Bench,
    random: Random,
    peer: SimPeer,
}

impl World {
    /// The core of the sessions leads topic `t`.
    fn new() -> World {
        let mut bench = Bench::new(SimFaults::none(), 8 << 20, 1 << 20, &[]);
        let view = view_of([("t".to_owned(), TOPIC)]);
        bench.sessions = sessions_on(CoreId(0), bench.now, view, 1 << 20, &[]);
        let peer = common::connect(&bench.network);
        World { bench, random: Random::from_seed(1), peer }
    }

    fn turns(&mut self) {
        (0..20).for_each(|_| self.bench.turn(&mut self.random));
    }

    fn act(&mut self, act: impl FnOnce(&mut pollux_session::Sessions, &mut Turn<'_, net::sim::SimStreams>)) {
        let Bench { now, arena, net, sessions, .. } = &mut self.bench;
        act(sessions, &mut Turn { now: *now, random: &mut self.random, net, arena });
    }

    /// Appends the next batch of the direct path, and returns its records.
    fn append(&mut self, base_offset: i64) -> Vec<u8> {
        let append = self.bench.sessions.outputs().appends.remove(0);
        let result = Ok(AppendedBatch { base_offset: Offset(base_offset), append_time: None, log_start: Offset(3) });
        let produced = Produced { index: append.index, result, log_start: Offset(3), times: Default::default() };
        let answer = DirectAnswer { request_id: append.request_id, produced };
        self.act(|sessions, turn| sessions.on_appended(turn, answer));
        append.frame[append.records].to_vec()
    }

    /// The responses that have arrived: their correlation ids and base offsets.
    fn responses(&mut self) -> Vec<(i32, Vec<i64>)> {
        self.turns();
        let (bytes, mut responses) = (self.peer.read(), Vec::new());
        let mut d = Decoder::new(&bytes);
        while d.remaining() > 0 {
            d.i32().unwrap();
            let id = read_response_header(&mut d, ApiKey::Produce, VERSION).unwrap();
            let response = ProduceResponse::decode(&mut d, VERSION).unwrap();
            let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            responses.push((id, partitions.map(|partition| partition.base_offset).collect()));
        }
        responses
    }
}

const VERSION: i16 = 11;

/// A request for topics with one partition each.
fn produce(topics: &[&str], records: &'static str, timeout_ms: i32) -> Vec<u8> {
    let topic = |name: &&str| {
        let records = Some(Bytes::from_static(records.as_bytes()));
        let partition_data = vec![PartitionProduceData { index: 0, records, ..Default::default() }];
        TopicProduceData { name: KafkaString::from(*name), partition_data, ..Default::default() }
    };
    let topic_data = topics.iter().map(topic).collect();
    frame(VERSION, &ProduceRequest { acks: -1, timeout_ms, topic_data, ..Default::default() })
}

#[test]
fn batches_go_to_the_partitions_of_the_core_and_responses_keep_their_order() {
    let mut world = World::new();
    let mut stream = produce(&["t"], "one", 1000);
    stream.extend(produce(&["t", "t"], "two", 1000));
    world.peer.write(&stream);
    world.turns();
    assert!(world.bench.sessions.outputs().commands.is_empty());
    assert_eq!(world.append(5), b"one");
    assert_eq!(world.responses(), [(1, vec![5])]);
    assert_eq!(world.append(6), b"two");
    assert_eq!(world.responses(), [], "one of two batches is acknowledged");
    world.append(7);
    assert_eq!(world.responses(), [(1, vec![6, 7])]);
}

#[test]
fn no_batch_overtakes_one_of_its_connection_on_the_general_path() {
    let mut world = World::new();
    // The view has no topic `u`, so the second request takes the general path, and so does the third one.
    let mut stream = produce(&["t"], "one", 1000);
    stream.extend(produce(&["u", "t"], "two", 1000));
    stream.extend(produce(&["t"], "three", 1000));
    world.peer.write(&stream);
    world.turns();
    assert_eq!(world.append(0), b"one");
    let commands = std::mem::take(&mut world.bench.sessions.outputs().commands);
    assert_eq!((commands.len(), world.bench.sessions.outputs().appends.len()), (2, 0));
    for (number, (_, command)) in commands.into_iter().enumerate() {
        let Command::Produce(produce) = command else { panic!("a produce") };
        let entries = produce.entries.iter().map(|entry| {
            let base_offset = Offset(1 + number as i64);
            let result = Ok(AppendedBatch { base_offset, append_time: None, log_start: Offset(0) });
            Produced { index: entry.index, result, log_start: Offset(0), times: Default::default() }
        });
        let outcome = Outcome::Produced {
            request_id: produce.request_id,
            last: true,
            entries: entries.collect(),
            spent: Vec::new(),
        };
        world.act(|sessions, turn| sessions.on_outcome(turn, outcome));
    }
    assert_eq!(world.responses(), [(1, vec![0]), (1, vec![-1, 1]), (1, vec![2])]);
    world.peer.write(&produce(&["t"], "four", 1000));
    world.turns();
    assert_eq!(world.append(3), b"four", "the direct path is free again");
}

#[test]
fn partitions_learn_when_a_request_waits_for_replicas_no_longer() {
    let mut world = World::new();
    world.peer.write(&produce(&["t"], "slow", 60_000));
    world.peer.write(&produce(&["t"], "fast", 20));
    world.turns();
    assert!(world.bench.sessions.outputs().overdue.is_empty());
    world.bench.now.monotonic = world.bench.now.monotonic + Duration::from_millis(30);
    world.turns();
    let overdue = std::mem::take(&mut world.bench.sessions.outputs().overdue);
    let late = world.bench.sessions.outputs().appends[1].request_id;
    assert_eq!(overdue, [(late, PartitionId { topic: TOPIC, index: PartitionIndex(0) })]);
    world.turns();
    assert!(world.bench.sessions.outputs().overdue.is_empty(), "they are told once");
}

#[test]
fn the_requests_of_a_closed_connection_wait_for_replicas_no_longer() {
    let mut world = World::new();
    world.peer.write(&produce(&["t"], "orphan", 60_000));
    world.turns();
    world.peer.reset();
    world.turns();
    let outputs = world.bench.sessions.outputs();
    assert_eq!(outputs.overdue, [(outputs.appends[0].request_id, outputs.appends[0].partition)]);
}

#[test]
fn a_connection_moves_to_the_core_that_leads_its_partitions() {
    // Core 0 leads the topic, and the client is connected to core 1.
    let mut world = World::new();
    let view = view_of([("t".to_owned(), TOPIC)]);
    world.bench.sessions = sessions_on(CoreId(1), world.bench.now, view.clone(), 1 << 20, &[]);
    let mut moves = Vec::new();
    for round in 0.. {
        if !moves.is_empty() {
            assert_eq!(round, 8, "it moves after 16 requests, two in each round");
            break;
        }
        world.peer.write(&produce(&["t"], "one", 1000));
        world.turns();
        let outputs = world.bench.sessions.outputs();
        assert!(outputs.appends.is_empty());
        let (_, command) = outputs.commands.pop().expect("a command to core 0");
        let Command::Produce(asked) = command else { panic!("a produce") };
        // The client does not wait for the answer.
        world.peer.write(&produce(&["t"], "pipelined", 1000));
        world.turns();
        let mut waiting = vec![asked.request_id];
        waiting.extend(world.bench.sessions.outputs().commands.drain(..).map(|(_, command)| match command {
            Command::Produce(asked) => asked.request_id,
            other => panic!("{other:?}"),
        }));
        for request_id in waiting {
            let result = Ok(AppendedBatch { base_offset: Offset(7), append_time: None, log_start: Offset(0) });
            let produced = Produced { index: EntryIndex(0), result, log_start: Offset(0), times: Default::default() };
            let outcome = Outcome::Produced { request_id, last: true, entries: vec![produced], spent: Vec::new() };
            world.act(|sessions, turn| sessions.on_outcome(turn, outcome));
        }
        world.turns();
        moves = std::mem::take(&mut world.bench.sessions.outputs().moves);
    }
    let [(CoreId(0), stream)] = moves[..] else { panic!("{moves:?}") };
    assert_eq!(world.responses().len(), 16);

    let next = produce(&["t"], "after the move", 1000);
    assert!(world.bench.sessions.may_move(stream));
    let detached = world.bench.net.detach(stream).expect("the stream can move");
    let moving = world.bench.sessions.start_move(stream);
    assert_eq!(world.bench.sessions.connections(), 0);
    world.bench.sessions = sessions_on(CoreId(0), world.bench.now, view, 1 << 20, &[]);
    let stream = world.bench.net.attach(detached).expect("it can be attached");
    world.act(|sessions, turn| sessions.on_moved(turn, stream, moving));
    world.peer.write(&next);
    world.turns();
    assert_eq!(world.append(99), b"after the move");
    let responses = world.responses();
    assert_eq!(responses.last(), Some(&(1, vec![99])), "{responses:?}");
}
