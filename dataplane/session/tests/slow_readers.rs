//! Clients that do not read: how much memory their responses and their requests take.

use crate::common;

use arena::{Arena, BufferRef};
use base::*;
use bytes::BytesMut;
use common::Bench;
use handoff::{
    Command, EntryIndex, FetchError, FetchedPartition, FetchedRecords, Outcome, PartitionError, StoredRange, WindowRead,
};
use net::Streams;
use net::sim::{PeerState, SimFaults, SimNetwork, SimPeer, SimStreams};
use pollux_session::limits::{FULL_SOCKET_BYTES, UNREAD_BYTES_MAX};
use pollux_session::{EndReason, Sessions, Turn};
use std::time::Duration;
use wire::messages::*;
use wire::{ApiKey, Decoder, KafkaString, ResponseKind, encode_request};

const SHARE: usize = 1 << 20;
const LENGTH: u32 = 3 << 20;

/// One core. The test plays its partition, whose records are a pattern. Every fetch gets `LENGTH` bytes.
struct World {
    now: Now,
    random: Random,
    arena: Arena,
    network: SimNetwork,
    net: SimStreams,
    sessions: Sessions,
    ended: Vec<EndReason>,
    windows: usize,
    /// Bytes of records in each response.
    length: u32,
    /// Retention has deleted all records.
    is_taken: bool,
}

fn pattern(from: u64, length: u32) -> Vec<u8> {
    (from..from + u64::from(length)).map(|at| (at * 7 + (at >> 9)) as u8).collect()
}

impl World {
    fn new() -> World {
        let faults = SimFaults { partial: Some(2), ..SimFaults::none() };
        let Bench { now, arena, network, net, sessions } = Bench::new(faults, 16 << 20, SHARE, &[]);
        let random = Random::from_seed(1);
        World {
            now,
            random,
            arena,
            network,
            net,
            sessions,
            ended: Vec::new(),
            windows: 0,
            length: LENGTH,
            is_taken: false,
        }
    }

    fn connect(&self) -> SimPeer {
        common::connect(&self.network)
    }

    fn with(&mut self, act: impl FnOnce(&mut Sessions, &mut Turn<'_, SimStreams>)) {
        let mut turn = Turn { now: self.now, random: &mut self.random, net: &mut self.net, arena: &self.arena };
        act(&mut self.sessions, &mut turn);
        self.ended.extend(self.sessions.outputs().ended.drain(..).map(|(_, reason)| reason));
    }

    fn settle(&mut self) {
        (0..60).for_each(|_| self.turn());
    }

    fn turn(&mut self) {
        let mut events = Vec::new();
        self.net.poll(self.now, 64, &mut events);
        for event in events {
            self.with(|sessions, turn| common::on_event(sessions, turn, event));
        }
        self.with(|sessions, turn| {
            sessions.on_events_taken(turn);
        });
        while let Some((_, command)) = self.sessions.outputs().commands.pop() {
            if let Some(outcome) = self.answer(command) {
                self.with(|sessions, turn| sessions.on_outcome(turn, outcome));
            }
        }
        self.with(|sessions, turn| sessions.on_time(turn));
        self.net.flush(self.now);
        self.with(|sessions, turn| {
            sessions.on_flushed(turn);
        });
        self.arena.poll_returns(usize::MAX);
        self.now.monotonic = self.now.monotonic + Duration::from_micros(100);
    }

    fn bytes(&self, from: u64, length: u32) -> BufferRef {
        self.arena.copy(&pattern(from, length)).expect("there is room in the arena")
    }

    fn answer(&mut self, command: Command) -> Option<Outcome> {
        match command {
            Command::Fetch(fetch) => {
                let (length, partition) = (self.length, fetch.entries[0].partition);
                let (first, ready) = (length.min(120_000), length.min(200_000));
                let whole = StoredRange { owner: CoreId(0), partition, length, location: [0; 6] };
                let pieces = [(0, first), (first, ready - first)].into_iter().filter(|(_, length)| *length > 0);
                let records = FetchedRecords {
                    ready: pieces.map(|(from, length)| self.bytes(from.into(), length).into_parcel()).collect(),
                    again: Some(whole.first(ready)),
                    rest: Some(whole.after(ready)).filter(|rest| rest.length > 0).into_iter().collect(),
                    bytes: length,
                    first_batch: 100,
                    ..Default::default()
                };
                let result = if self.is_taken { Err(FetchError::OutOfRange) } else { Ok(records) };
                let entries = vec![FetchedPartition { index: EntryIndex(0), result }];
                Some(Outcome::Fetched { request_id: fetch.request_id, spent: None, entries })
            }
            Command::ReadWindow(window) if self.is_taken => {
                let result = Err(FetchError::Partition(PartitionError::Storage));
                Some(Outcome::Window { request_id: window.request_id, result })
            }
            Command::ReadWindow(window) => {
                self.windows += 1;
                let (mut left, mut pieces, mut rest) = (window.bytes_max, Vec::new(), Vec::new());
                for stretch in window.ranges {
                    let take = stretch.length.min(left);
                    left -= take;
                    if take > 0 {
                        let bytes = self.bytes(stretch.location[5], take);
                        pieces.push((bytes.into_parcel(), stretch.first(take)));
                    }
                    rest.extend(Some(stretch.after(take)).filter(|rest| rest.length > 0));
                }
                Some(Outcome::Window { request_id: window.request_id, result: Ok(WindowRead { pieces, rest }) })
            }
            _ => None,
        }
    }
}

fn fetch(correlation: i32) -> Vec<u8> {
    fetch_of_version(11, correlation)
}

fn fetch_of_version(version: i16, correlation: i32) -> Vec<u8> {
    let partition = fetch_request::FetchPartition { partition_max_bytes: i32::MAX, ..Default::default() };
    let topic =
        fetch_request::FetchTopic { topic: KafkaString::from("t"), partitions: vec![partition], ..Default::default() };
    let request = FetchRequest { max_bytes: i32::MAX, topics: vec![topic], ..Default::default() };
    let mut out = BytesMut::new();
    encode_request(&mut out, version, correlation, Some("c"), &request).unwrap();
    out.to_vec()
}

fn is_one_frame(bytes: &[u8]) -> bool {
    bytes.len() > 4 && bytes.len() == 4 + i32::from_be_bytes(bytes[..4].try_into().unwrap()) as usize
}

fn read_whole(world: &mut World, peer: &mut SimPeer, crumbs: usize) -> Vec<u8> {
    let mut all: Vec<u8> = Vec::new();
    for _ in 0..2_000_000 {
        all.extend(peer.read_some(crumbs));
        if is_one_frame(&all) {
            return all;
        }
        world.turn();
    }
    panic!("{} bytes came", all.len());
}

#[test]
fn a_consumer_that_does_not_read_keeps_no_records_in_memory_and_can_go_on_later() {
    let mut world = World::new();
    let mut peers: Vec<SimPeer> = (0..20).map(|_| world.connect()).collect();
    for peer in &mut peers {
        peer.write(&fetch(1));
    }
    world.settle();
    let windows = world.windows;
    world.settle();
    assert_eq!(world.windows, windows, "no records are read for clients that do not read");
    assert!(world.arena.used_bytes() <= limits::RECEIVE_CHUNK, "only the buffers of the network stay in use");
    // Later each client reads at its own speed, and gets the same bytes.
    let mut whole: Option<Vec<u8>> = None;
    for (number, peer) in peers.iter_mut().enumerate().take(4) {
        let mut all = read_whole(&mut world, peer, [700, 5000, 64 << 10, usize::MAX][number]);
        assert!(is_whole_response(&all, 11, LENGTH));
        all.drain(..8);
        assert!(whole.get_or_insert(all.clone()) == &all);
        // The next request of the connection is answered.
        peer.write(&fetch(2));
        read_whole(&mut world, peer, usize::MAX);
    }
    assert!(FULL_SOCKET_BYTES <= 4096 && world.ended.is_empty(), "{:?}", world.ended);
}

/// Whether the bytes are exactly one Fetch response, with the first `length` bytes of the pattern as its records.
fn is_whole_response(bytes: &[u8], version: i16, length: u32) -> bool {
    if !is_one_frame(bytes) {
        return false;
    }
    let mut decoder = Decoder::new(&bytes[4..]);
    assert_eq!(wire::read_response_header(&mut decoder, ApiKey::Fetch, version), Ok(1));
    let response = ResponseKind::decode(ApiKey::Fetch, version, &mut decoder).unwrap();
    let ResponseKind::Fetch(response) = response else { panic!("a fetch response") };
    response.responses[0].partitions[0].records.as_ref().unwrap()[..] == pattern(0, length)[..]
}

/// Reads slowly for 2,000 turns. By then, the node must have closed the connection.
fn read_to_end(world: &mut World, peer: &mut SimPeer) -> Vec<u8> {
    let mut all = Vec::new();
    for _ in 0..2000 {
        world.turn();
        all.extend(peer.read_some(5000));
    }
    assert_ne!(peer.state(), PeerState::Open);
    all
}

#[test]
fn a_malformed_request_does_not_cut_the_response_before_it() {
    for length in [66_000, 100_000, 190_000] {
        let mut world = World { length, ..World::new() };
        let mut peer = world.connect();
        peer.write(&[fetch(1), vec![0xff; 4]].concat());
        assert!(is_whole_response(&read_to_end(&mut world, &mut peer), 11, length), "{length}");
        assert!(matches!(world.ended[..], [EndReason::InvalidRequestSize { .. }]));
    }
}

#[test]
fn a_client_that_has_finished_sending_may_pause_before_its_last_bytes() {
    // The socket takes all but the last bytes.
    let mut world = World { length: (64 << 10) + 1000, ..World::new() };
    let mut peer = world.connect();
    peer.write(&fetch(1));
    peer.finish();
    world.settle();
    let first = peer.read_some(100);
    world.settle();
    world.now.monotonic = world.now.monotonic + Duration::from_secs(120);
    world.settle();
    assert!(is_whole_response(&[first, read_to_end(&mut world, &mut peer)].concat(), 11, world.length));
}

/// In version 11, the records are the last bytes of the response. In version 12, other bytes follow them.
#[test]
fn a_slow_client_that_has_finished_sending_gets_its_whole_response() {
    let mut incomplete = Vec::new();
    for version in [11, 12] {
        for length in [1000, 66_000, 100_000, 190_000, 700_000] {
            for (crumbs, finishes_in_turn) in [(5000, 0), (5000, 9), (usize::MAX, 0), (usize::MAX, 2)] {
                let mut world = World { length, ..World::new() };
                let mut peer = world.connect();
                peer.write(&fetch_of_version(version, 1));
                let mut all = Vec::new();
                for turn in 0..2000 {
                    if turn == finishes_in_turn {
                        peer.finish();
                    }
                    world.turn();
                    all.extend(peer.read_some(crumbs));
                }
                assert_eq!(peer.state(), PeerState::Finished);
                if !is_whole_response(&all, version, length) {
                    incomplete.push((version, length, crumbs, finishes_in_turn));
                }
            }
        }
    }
    assert_eq!(incomplete, []);
}

/// A fetch begins only when the client has taken the response before. Otherwise its records would be dropped from
/// memory, and if retention deleted them, the connection would have to end.
#[test]
fn a_fetch_behind_an_unread_response_reads_the_log_when_its_turn_comes() {
    let mut world = World::new();
    let mut peer = world.connect();
    // The socket takes nearly all of the first response. The rest is small enough for the network to keep.
    world.length = (64 << 10) + 1000;
    peer.write(&[fetch(1), fetch(2)].concat());
    world.settle();
    let mut all: Vec<u8> = peer.read_some(600);
    world.settle();
    world.is_taken = true;
    let mut errors = Vec::new();
    for _ in 0..20_000 {
        all.extend(peer.read_some(5000));
        world.turn();
        let whole = all.first_chunk().map(|size| 4 + i32::from_be_bytes(*size) as usize);
        if let Some(whole) = whole.filter(|whole| *whole <= all.len()) {
            let frame: Vec<u8> = all.drain(..whole).collect();
            let mut d = Decoder::new(&frame[4..]);
            assert_eq!(wire::read_response_header(&mut d, ApiKey::Fetch, 11), Ok(errors.len() as i32 + 1));
            let response = ResponseKind::decode(ApiKey::Fetch, 11, &mut d).unwrap();
            let ResponseKind::Fetch(response) = response else { panic!("a fetch response") };
            errors.push(response.responses[0].partitions[0].error_code);
        }
    }
    let out_of_range = wire::ErrorCode::OffsetOutOfRange.code();
    assert!(errors == [0, out_of_range] && world.ended.is_empty(), "{errors:?}, {:?}", world.ended);
}

#[test]
fn requests_of_clients_that_read_nothing_take_limited_memory() {
    let mut world = World::new();
    let mut request = BytesMut::new();
    encode_request(&mut request, 3, 1, Some("c"), &ApiVersionsRequest::default()).unwrap();
    let many = request.repeat(60_000 / request.len());
    let mut peers: Vec<SimPeer> = (0..40).map(|_| world.connect()).collect();
    for _ in 0..30 {
        for peer in peers.iter_mut().filter(|peer| peer.state() == PeerState::Open) {
            peer.write(&many);
        }
        world.settle();
    }
    assert!(world.arena.used_bytes() < 2 * SHARE, "{} bytes of the receive memory are held", world.arena.used_bytes());
    // If their requests exceed the limit, the connection that has waited longest ends.
    assert!(world.ended.iter().all(|reason| *reason == EndReason::WaitingRequestsOverBudget), "{:?}", world.ended);
    let open = peers.iter().filter(|peer| peer.state() == PeerState::Open).count();
    assert!(open > 5, "{open} are open");
    // A client that begins to read gets the responses to all its requests.
    let peer = peers.iter_mut().rfind(|peer| peer.state() == PeerState::Open).expect("some are");
    let mut bytes = 0;
    for _ in 0..20_000 {
        bytes += peer.read_some(9000).len();
        world.turn();
    }
    assert!(bytes > 50 * UNREAD_BYTES_MAX, "{bytes} bytes came");
}

#[test]
fn a_client_that_sends_too_slowly_is_disconnected_while_receive_memory_is_short() {
    let mut world = World::new();
    let mut trickling: Vec<SimPeer> = (0..40).map(|_| world.connect()).collect();
    for peer in &mut trickling {
        peer.write(&[&(900i32 << 10).to_be_bytes()[..], &[0; 600 << 10]].concat());
    }
    for _ in 0..40 {
        world.settle();
    }
    let mut honest = world.connect();
    honest.write(&fetch(9));
    for _ in 0..60 {
        world.now.monotonic = world.now.monotonic + Duration::from_millis(100);
        world.settle();
    }
    assert!(world.ended.contains(&EndReason::SlowRequestWhileMemoryIsShort), "{:?}", world.ended);
    assert!(!read_whole(&mut world, &mut honest, usize::MAX).is_empty());
}
