//! The sessions of one core over the simulated network. Hostile clients send anything. A client on the same core
//! behaves well and must always get correct answers.

mod metadata;
mod owner;
mod share_owner;

use crate::messages::api_messages;
use crate::mutate::{mutated, nudged};
use crate::topic_requests::{FUZZED_TOPIC, opening_share_fetch, requests_about_the_topic};
use ::session::route;
use ::session::{Gate, HelperJob, NodeFacts, Sessions, Turn};
use arena::Arena;
use base::limits::RECEIVE_CHUNK;
use base::*;
use bytes::BytesMut;
use handoff::{Command, Outcome, PendingRequestId, ShareOutcome};
use link::*;
use net::sim::{PeerState, SimFaults, SimNetwork, SimPeer, SimStreams};
use net::{StreamEvent, Streams};
use owner::{GOOD_FETCH_BYTES, Owner, good_outcome, is_good};
use settings::{BrokerSettings, NodeConfig};
use share_owner::ShareOwner;
use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use wire::messages::*;
use wire::{ApiKey, Decoder, KafkaString, ResponseKind};

const ARENA_BYTES: usize = 8 << 20;
const RECEIVE_SHARE: usize = 1 << 20;
/// After so many turns, everything that can make progress has done so.
const SETTLE_TURNS: usize = 24;
const STEP: Duration = Duration::from_millis(2);
/// A client may use these before it has logged in.
const LOGIN_APIS: [ApiKey; 3] = [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];

/// Counts what happened in a run. A run without answers or ended connections would test nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct SessionCounts {
    pub frames: usize,
    /// Responses to the frames that were sent, without those of `LOGIN_APIS`.
    pub answers: usize,
    /// Connections that the core ended.
    pub ended: usize,
    pub commands: usize,
    pub forwards: usize,
    /// Acknowledgements that have reached a share partition.
    pub acknowledgements: usize,
}

/// A core with its clients.
pub struct SessionFixture {
    now: Now,
    random: Random,
    arena: Arena,
    network: SimNetwork,
    net: SimStreams,
    sessions: Sessions,
    commands: Vec<Command>,
    up: Vec<ToControlPlane>,
    owner: Owner,
    share_owner: ShareOwner,
    good: SimPeer,
    correlation: i32,
    tally: SessionCounts,
    link_up: bool,
}

fn address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 9092))
}

impl SessionFixture {
    pub fn new(seed: u64, faults: SimFaults) -> SessionFixture {
        let settings = NodeConfig::laptop(&[]).expect("the built-in configuration is good").broker;
        SessionFixture::with_settings(seed, faults, settings, "PLAINTEXT")
    }

    /// The client that behaves well has a listener of its own, with this name.
    pub fn with_settings(seed: u64, faults: SimFaults, settings: BrokerSettings, listener: &str) -> SessionFixture {
        let arena = Arena::heap(CoreId(0), ARENA_BYTES);
        let now = Now { monotonic: Monotonic(1_000_000_000), wall: WallMillis(1) };
        let network = SimNetwork::new(Random::from_seed(seed ^ 5), faults);
        let mut net = SimStreams::new(network.clone(), arena.clone(), now);
        net.listen(ListenerId(0), address()).expect("nobody listens yet");
        let other = SocketAddr::from(([127, 0, 0, 1], 9094));
        net.listen(ListenerId(1), other).expect("nobody listens yet");
        let listeners = vec!["PLAINTEXT".into(), listener.into()];
        let sasl = sasl::NodeSasl::new(&settings, &listeners).expect("valid settings");
        let facts =
            NodeFacts { node: NodeId(1), cluster_id: "c".into(), listeners, drives: vec!["/data".into()], sasl };
        let mut sessions = Sessions::new(now, CoreId(0), 1, Arc::new(facts), settings, RECEIVE_SHARE);
        sessions.on_view(metadata::view());
        sessions.on_producer_ids(1000, 100_000_000);
        let good = network.connect(other, SocketAddr::from(([10, 0, 0, 1], 1))).expect("the core listens");
        let mut fixture = SessionFixture {
            now,
            random: Random::from_seed(seed),
            arena,
            network,
            net,
            sessions,
            commands: Vec::new(),
            up: Vec::new(),
            owner: Owner::default(),
            share_owner: ShareOwner::default(),
            good,
            correlation: 0,
            tally: SessionCounts::default(),
            link_up: true,
        };
        fixture.with(|sessions, turn| sessions.on_link_up(turn));
        fixture
    }

    pub fn tally(&self) -> SessionCounts {
        self.tally
    }

    pub fn connect(&self) -> SimPeer {
        self.network.connect(address(), SocketAddr::from(([10, 0, 0, 9], 1))).expect("the core listens")
    }

    fn with(&mut self, act: impl FnOnce(&mut Sessions, &mut Turn<'_, SimStreams>)) {
        let mut turn = Turn { now: self.now, random: &mut self.random, net: &mut self.net, arena: &self.arena };
        act(&mut self.sessions, &mut turn);
        self.commands.extend(self.sessions.outputs().commands.drain(..).map(|(_, command)| command));
        self.tally.commands += self.share_owner.take_commands(&mut self.commands);
        self.up.append(&mut self.sessions.outputs().up);
        self.owner.take_appends(self.sessions.outputs());
        self.tally.ended += self.sessions.outputs().ended.drain(..).count();
        let answered = self.sessions.outputs().answered.drain(..);
        self.tally.answers += answered.filter(|request| !LOGIN_APIS.contains(&request.api)).count();
        self.sessions.outputs().errors.clear();
        self.sessions.outputs().consumed.clear();
    }

    /// Runs the jobs for helper threads.
    fn help(&mut self) {
        for HelperJob { request, mut work } in std::mem::take(&mut self.sessions.outputs().work) {
            work.run();
            self.with(|sessions, turn| sessions.on_work(turn, request, work));
        }
    }

    /// One turn of the core, after which time passes.
    fn turn(&mut self) {
        let mut events = Vec::new();
        self.net.poll(self.now, 64, &mut events);
        for event in events {
            self.on_event(event);
        }
        self.with(|sessions, turn| {
            sessions.on_events_taken(turn);
        });
        self.help();
        for (_, note) in std::mem::take(&mut self.sessions.outputs().share_notes) {
            self.with(|sessions, turn| sessions.on_share_note(turn, note));
        }
        self.with(|sessions, turn| sessions.on_time(turn));
        self.net.flush(self.now);
        self.with(|sessions, turn| {
            sessions.on_flushed(turn);
        });
        self.arena.poll_returns(64);
        self.now.monotonic = self.now.monotonic + STEP;
    }

    fn on_event(&mut self, event: StreamEvent) {
        match event {
            StreamEvent::Opened { stream, listener, peer } => {
                self.sessions.on_opened(self.now, stream, listener, peer, base::Principal::anonymous())
            }
            StreamEvent::Closed { stream, .. } => self.with(|s, _| s.on_closed(stream)),
            event => self.with(|sessions, turn| sessions.on_event(turn, event)),
        }
    }

    /// Answers all batches that the sessions have handed over without a command.
    fn answer_appends(&mut self) {
        while let Some(answer) = self.owner.next_append(&mut self.random) {
            self.with(|sessions, turn| sessions.on_appended(turn, answer));
        }
    }

    /// Answers some of the waiting commands, in any order.
    fn answer_some(&mut self) {
        self.answer_appends();
        while let Some(outcome) = self.share_owner.next_outcome(&self.arena, &mut self.random) {
            self.tally.acknowledgements +=
                usize::from(matches!(outcome, Outcome::Share(_, ShareOutcome::Acknowledged(..))));
            self.with(|sessions, turn| sessions.on_outcome(turn, outcome));
        }
        for _ in 0..self.commands.len() {
            if self.random.chance(1, 5) {
                continue;
            }
            let at = self.random.below(self.commands.len() as u64) as usize;
            let command = self.commands.remove(at);
            self.answer(command);
        }
        if self.random.chance(1, 3)
            && let Some(news) = self.owner.news(&mut self.random)
        {
            self.with(|sessions, turn| sessions.on_outcome(turn, news));
        }
        self.answer_forwards();
    }

    fn answer(&mut self, command: Command) {
        self.tally.commands += 1;
        let outcomes = self.owner.answer(command, &self.arena, &mut self.random);
        for outcome in outcomes {
            self.with(|sessions, turn| sessions.on_outcome(turn, outcome));
        }
    }

    fn answer_forwards(&mut self) {
        for up in std::mem::take(&mut self.up) {
            let forward = match up {
                ToControlPlane::Forward(forward) => forward,
                ToControlPlane::ForwardLarge { request, body_bytes } => {
                    self.with(|sessions, turn| sessions.on_body_wanted(turn, request.id));
                    let body = self.sessions.outputs().bodies.pop();
                    assert!(body.is_none_or(|(id, body)| id == request.id && body.len() == body_bytes as usize));
                    request
                }
                _ => continue,
            };
            self.tally.forwards += 1;
            let (parts, last) = owner::forwarded(&forward, &mut self.random);
            for part in parts {
                self.sessions.on_forward_part(forward.id, part);
            }
            self.with(|sessions, turn| sessions.on_forward_answer(turn, forward.id, last));
        }
    }

    /// Answers everything and runs enough turns.
    fn settle(&mut self) {
        for _ in 0..SETTLE_TURNS {
            self.turn();
            self.answer_some();
        }
    }

    /// Opens or closes the link to the control plane.
    pub fn toggle_link(&mut self) {
        self.link_up = !self.link_up;
        if self.link_up {
            self.with(|sessions, turn| sessions.on_link_up(turn));
        } else {
            self.with(|sessions, turn| sessions.on_link_down(turn));
        }
    }

    fn open_gate(&mut self) {
        self.with(|sessions, turn| {
            sessions.set_gate(turn, Gate::Open);
            sessions.set_slow_cores(base::CoreSet::default());
        });
    }

    pub fn toggle_gate(&mut self) {
        let choice = self.random.below(3);
        let gate = if choice == 1 { Gate::NoProduce } else { Gate::Open };
        let mut slow_cores = base::CoreSet::default();
        (0..4).filter(|_| choice == 2).for_each(|core| slow_cores.insert(CoreId(core)));
        self.with(|sessions, turn| {
            sessions.set_gate(turn, gate);
            sessions.set_slow_cores(slow_cores);
        });
    }

    /// Runs a hostile connection from start to end. It sends the frames in one or several pieces and reads the
    /// responses at once, slowly or never.
    pub fn hostile(&mut self, frames: &[Vec<u8>]) {
        let mut peer = self.connect();
        let manner = self.random.below(6);
        // The core must accept the connection before the first byte arrives. Otherwise most connections would end
        // unnoticed.
        self.turn();
        for frame in frames {
            if peer.state() != PeerState::Open {
                break;
            }
            self.tally.frames += 1;
            let cut = if frame.is_empty() { 0 } else { self.random.below(frame.len() as u64) as usize };
            peer.write(&frame[..cut]);
            if manner == 1 {
                self.turn();
            }
            peer.write(&frame[cut..]);
            if manner != 2 {
                self.turn();
                self.answer_some();
            }
            match manner {
                3 => drop(peer.read_some(10)),
                4 => {}
                _ => drop(peer.read()),
            }
        }
        if manner == 5 {
            peer.finish();
        }
        let turns = 2 + self.random.below(10);
        for _ in 0..turns {
            self.turn();
            self.answer_some();
            if manner != 4 {
                peer.read();
            }
        }
        match self.random.below(3) {
            0 => peer.reset(),
            1 => drop(peer.read()),
            _ => {}
        }
    }

    /// Sends requests from the client that behaves well, and checks the responses.
    pub fn well_behaved(&mut self) {
        self.open_gate();
        self.correlation += 1;
        let id = self.correlation;
        match self.random.below(3) {
            0 => self.ask_metadata(id),
            1 => self.ask_produce(id),
            _ => self.ask_fetch(id),
        }
    }

    fn ask_metadata(&mut self, id: i32) {
        let topic = metadata_request::MetadataRequestTopic { name: Some("t".into()), ..Default::default() };
        let asked = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
        self.send_good(12, id, &asked);
        let ResponseKind::Metadata(response) = self.good_answer(ApiKey::Metadata, 12, id, None) else {
            panic!("a metadata response")
        };
        assert_eq!(response.topics[0].topic_id, FUZZED_TOPIC.0);
        assert_eq!(response.topics[0].partitions[0].leader_id, 1);
        assert_eq!(response.brokers[0].host, "localhost");
    }

    fn ask_produce(&mut self, id: i32) {
        use produce_request::{PartitionProduceData, TopicProduceData};
        let records = Some(bytes::Bytes::from_static(b"well behaved"));
        let partition_data = vec![PartitionProduceData { index: 0, records, ..Default::default() }];
        let topic = TopicProduceData { name: KafkaString::from("t"), partition_data, ..Default::default() };
        let asked = ProduceRequest { acks: -1, timeout_ms: 1000, topic_data: vec![topic], ..Default::default() };
        self.send_good(9, id, &asked);
        let offset = i64::from(id) * 3;
        let ResponseKind::Produce(response) = self.good_answer(ApiKey::Produce, 9, id, Some(offset)) else {
            panic!("a produce response")
        };
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (0, offset));
    }

    fn ask_fetch(&mut self, id: i32) {
        let partition = fetch_request::FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
        let topic = fetch_request::FetchTopic {
            topic: KafkaString::from("t"),
            partitions: vec![partition],
            ..Default::default()
        };
        let asked = FetchRequest { max_bytes: GOOD_FETCH_BYTES, topics: vec![topic], ..Default::default() };
        self.send_good(6, id, &asked);
        let mark = i64::from(id) * 5;
        let ResponseKind::Fetch(response) = self.good_answer(ApiKey::Fetch, 6, id, Some(mark)) else {
            panic!("a fetch response")
        };
        let partition = &response.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.high_watermark), (0, mark));
        assert_eq!(partition.records.as_deref(), Some(&mark.to_be_bytes()[..]));
    }

    fn send_good<R: wire::Request>(&mut self, version: i16, id: i32, body: &R) {
        let mut frame = BytesMut::new();
        wire::encode_request(&mut frame, version, id, Some("good"), body).expect("a good request");
        self.good.write(&frame);
    }

    /// Waits for the response. Only this client sends now, so the first new command belongs to it. The command is
    /// answered with `number`.
    fn good_answer(&mut self, api: ApiKey, version: i16, id: i32, number: Option<i64>) -> ResponseKind {
        let known: HashSet<PendingRequestId> = self.commands.iter().filter_map(request_id_of).collect();
        let mut received = Vec::new();
        let mut answered = number.is_none();
        self.answer_appends();
        for _ in 0..600 {
            self.turn();
            if !answered && let Some(answer) = self.owner.good_append(number.unwrap_or_default()) {
                self.with(|sessions, turn| sessions.on_appended(turn, answer));
                answered = true;
            }
            if !answered {
                let own =
                    |command: &Command| is_good(command) && request_id_of(command).is_some_and(|g| !known.contains(&g));
                if let Some(at) = self.commands.iter().position(own) {
                    let outcome = good_outcome(self.commands.remove(at), number.unwrap_or_default());
                    self.with(|sessions, turn| sessions.on_outcome(turn, outcome));
                    answered = true;
                }
            }
            self.answer_some_but(answered, &known);
            received.extend(self.good.read());
            if let Some(response) = whole_answer(&received, api, version, id) {
                return response;
            }
        }
        panic!("the client that behaves was not answered: {api} {:?}", self.good.state());
    }

    /// Also answers other commands, so that their memory is returned.
    fn answer_some_but(&mut self, all: bool, known: &HashSet<PendingRequestId>) {
        if all {
            return self.answer_some();
        }
        let others: Vec<usize> = (0..self.commands.len())
            .rev()
            .filter(|at| request_id_of(&self.commands[*at]).is_none_or(|request_id| known.contains(&request_id)))
            .collect();
        for at in others {
            let command = self.commands.remove(at);
            self.answer(command);
        }
        self.answer_forwards();
    }

    /// Ends all connections, answers everything, and checks that no memory is left in use.
    pub fn close(mut self) -> SessionCounts {
        if !self.link_up {
            self.toggle_link();
        }
        self.open_gate();
        self.settle();
        assert_eq!(self.good.state(), PeerState::Open, "the client that behaves was not disturbed");
        self.good.reset();
        let mut step = Duration::from_secs(5);
        for _ in 0..40 {
            self.settle();
            // Waiting requests and incomplete frames end by timeouts. A fetch may ask to wait for up to 25 days.
            self.now.monotonic = self.now.monotonic + step;
            step = (step * 2).min(Duration::from_secs(30 * 24 * 3600));
            if self.sessions.connections() == 0 && self.commands.is_empty() {
                break;
            }
        }
        assert_eq!(self.sessions.connections(), 0, "every connection is gone: {:?}", self.sessions);
        assert_eq!(self.net.stream_count(), 0, "every stream is gone");
        assert_eq!(self.owner.waiters() + self.share_owner.waiters(), 0, "no waiter stays with the owner");
        self.arena.poll_returns(usize::MAX);
        // The network keeps one buffer for received bytes.
        assert!(self.arena.used_bytes() <= RECEIVE_CHUNK, "memory comes back: {:?}", self.arena);
        drop(self.net);
        self.arena.poll_returns(usize::MAX);
        assert_eq!(self.arena.used_bytes() + self.arena.oversized_bytes(), 0, "all memory comes back");
        self.tally
    }
}

fn request_id_of(command: &Command) -> Option<PendingRequestId> {
    match command {
        Command::Produce(command) => Some(command.request_id),
        Command::Fetch(command) => Some(command.request_id),
        Command::ReadWindow(command) => Some(command.request_id),
        Command::ListOffsets(command) => Some(command.request_id),
        Command::EpochEnds(command) => Some(command.request_id),
        Command::DeleteRecords(command) => Some(command.request_id),
        Command::DescribeProducers(command) => Some(command.request_id),
        Command::NoteRefusals(command) => Some(command.request_id),
        Command::DescribeLogs(command) => Some(command.request_id),
        Command::Share(_) | Command::ShareAcquire(_) => unreachable!("`ShareOwner` takes these"),
        Command::Cancel(_) | Command::Internal(_) | Command::FollowerAlive { .. } => None,
    }
}

/// Returns the response when it has arrived completely. It must be the only one.
fn whole_answer(received: &[u8], api: ApiKey, version: i16, id: i32) -> Option<ResponseKind> {
    let (size, frame) = received.split_first_chunk::<4>()?;
    let size = i32::from_be_bytes(*size) as usize;
    assert!(frame.len() <= size && size < 1 << 24, "one answer to one request");
    let mut d = Decoder::new(Some(frame).filter(|frame| frame.len() == size)?);
    assert_eq!(wire::read_response_header(&mut d, api, version), Ok(id));
    let response = ResponseKind::decode(api, version, &mut d).expect("a good answer");
    d.finish().expect("nothing follows");
    Some(response)
}

/// Valid frames of an API from Kafka's classes, in every supported version.
pub fn golden_frames(api: ApiKey) -> Vec<Vec<u8>> {
    let mut frames = Vec::new();
    for (of, message) in api_messages("Request") {
        if of != api || !(route::supports(api, message.version) || api == ApiKey::ApiVersions) {
            continue;
        }
        let mut content = BytesMut::new();
        wire::put_request_header(&mut content, api, message.version, 3, Some("c")).expect("a short client id");
        content.extend_from_slice(&message.bytes);
        frames.push(sized(&content));
    }
    assert!(!frames.is_empty(), "{api} has valid frames");
    frames
}

/// Valid frames about the topic of this node, in every version.
pub fn frames_about_the_topic(api: ApiKey) -> Vec<Vec<u8>> {
    let mut frames = Vec::new();
    for version in api.stable_versions().iter() {
        for request in requests_about_the_topic(api) {
            let mut content = BytesMut::new();
            wire::put_request_header(&mut content, api, version, 3, Some("c")).expect("a short client id");
            // Some versions cannot express the request.
            if request.encode(&mut content, version).is_ok() {
                frames.push(sized(&content));
            }
        }
    }
    frames
}

/// Puts a request that opens a share session before a frame that needs one.
pub fn with_session(api: ApiKey, frame: &[u8]) -> Vec<u8> {
    let mut opening = BytesMut::new();
    if matches!(api, ApiKey::ShareFetch | ApiKey::ShareAcknowledge) {
        wire::encode_request(&mut opening, 2, 3, Some("c"), &opening_share_fetch()).expect("a good request");
    }
    [&opening, frame].concat()
}

fn sized(content: &[u8]) -> Vec<u8> {
    [&(content.len() as i32).to_be_bytes(), content].concat()
}

/// Sends mutated frames of one API, a few on each connection, beside the client that behaves well.
pub fn campaign(api: ApiKey, count: usize, seed: u64) -> SessionCounts {
    let mut dice = Random::from_seed(seed ^ (api.code() as u64) << 32);
    let faults = if dice.chance(1, 2) { SimFaults::none() } else { SimFaults { reset: None, ..SimFaults::some() } };
    let mut fixture = SessionFixture::new(seed, faults);
    let seeds = [golden_frames(api), frames_about_the_topic(api)];
    while fixture.tally.frames < count {
        let here = 1 + dice.below(6) as usize;
        let frames: Vec<Vec<u8>> = (0..here).map(|_| with_session(api, &one_frame(&seeds, &mut dice))).collect();
        fixture.hostile(&frames);
        match dice.below(40) {
            0 => fixture.toggle_link(),
            1 => fixture.toggle_gate(),
            _ => {}
        }
        if dice.chance(1, 6) {
            fixture.well_behaved();
        }
    }
    fixture.well_behaved();
    fixture.close()
}

/// Most mutations keep the frame size correct, so that the damage is found further inside. A fifth of the frames is
/// not changed.
pub fn one_frame(seeds: &[Vec<Vec<u8>>; 2], dice: &mut Random) -> Vec<u8> {
    let pick = |dice: &mut Random| {
        let from = if seeds[1].is_empty() { &seeds[0] } else { &seeds[dice.below(2) as usize] };
        &from[dice.below(from.len() as u64) as usize]
    };
    let (frame, other) = (pick(dice), pick(dice));
    // Keeps API key, version and correlation id. With a wrong key or version, most connections would end at once.
    let kept = 12.min(frame.len());
    match dice.below(10) {
        0 | 1 => frame.clone(),
        2 | 3 => mutated(frame, other, dice),
        4..=6 => [&frame[..kept], &nudged(&frame[kept..], dice)].concat(),
        _ => sized(&[&frame[4..kept], &mutated(&frame[kept..], other, dice)].concat()),
    }
}
