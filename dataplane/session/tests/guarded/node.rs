//! The sessions of several cores, with stand-ins for their partitions. Core 0 leads the topics `t` and `u`.

use crate::common::{self, Bench};
use arena::BufferRef;
use base::*;
use handoff::*;
use link::{SecurityChange, ToControlPlane, ViewChange, ViewPart};
use net::sim::{SimFaults, SimPeer, SimStreams};
use net::{StreamEvent, Streams};
use pollux_session::{HelperJob, NodeFacts, Sessions, Turn};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use view::{View, ViewBuilder};
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{FetchRequest, FetchResponse, ProduceRequest};
use wire::{Decoder, Message, Request};

/// What every partition answers to a request other than Produce and Fetch.
pub const REACHED: i16 = wire::ErrorCode::FencedLeaderEpoch as i16;

pub fn id_of(topic: &str) -> Uuid {
    Uuid(topic.as_bytes()[0].into())
}

pub struct Node {
    pub cores: Vec<Bench>,
    pub partitions: Partitions,
    /// How long each turn claims to have taken.
    pub turn_time: Duration,
    views: ViewBuilder,
    random: Random,
    /// Of the client that connects next.
    principal: Principal,
}

#[derive(Default)]
pub struct Partitions {
    /// Batches that came on the direct path, and in commands.
    pub direct: usize,
    pub commanded: usize,
    pub noted_refusals: usize,
    /// What each partition has for a fetch.
    pub record_bytes: u32,
    pub high_watermark: i64,
    /// The helper thread does not get to its jobs.
    pub holds_jobs: bool,
}

pub struct Client {
    pub peer: SimPeer,
    received: VecDeque<u8>,
}

impl Client {
    pub fn send<R: Request>(&mut self, version: i16, request: &R) {
        self.peer.write(&common::frame(version, request));
    }

    pub fn response<R: Request>(&mut self, version: i16) -> Option<R::Response> {
        self.received.extend(self.peer.read());
        let (size, rest) = self.received.make_contiguous().split_first_chunk::<4>()?;
        let size = i32::from_be_bytes(*size) as usize;
        let mut decoder = Decoder::new(rest.get(..size)?);
        wire::read_response_header(&mut decoder, R::API, version).unwrap();
        let response = R::Response::decode(&mut decoder, version).unwrap();
        self.received.drain(..4 + size);
        Some(response)
    }
}

impl Node {
    pub fn new(cores: u16, set: &[&str]) -> Node {
        let mut node = Node::with_saved_view(cores, set);
        node.change(Vec::new());
        node
    }

    /// The control plane sends its first view with the first `change`.
    pub fn with_saved_view(cores: u16, set: &[&str]) -> Node {
        let view = common::view_of(["t", "u"].map(|name| (name.to_owned(), TopicId(id_of(name)))));
        let saved = Arc::new(view::decode_view(&view::encode_view(&view).unwrap()).unwrap());
        let set: Vec<String> = set.iter().map(|set| (*set).to_owned()).collect();
        let settings = settings::NodeConfig::laptop(&set).unwrap().broker;
        let facts = Arc::new(NodeFacts {
            node: NodeId(1),
            cluster_id: "c".into(),
            listeners: vec!["PLAINTEXT".into()],
            drives: vec!["/data".into()],
            sasl: Default::default(),
        });
        let core = |id| {
            let mut bench = Bench::new(SimFaults::none(), 8 << 20, 64 << 10, &[]);
            bench.network.forbid_moves();
            bench.sessions =
                Sessions::new(bench.now, CoreId(id), cores, Arc::clone(&facts), settings.clone(), 64 << 10);
            bench.sessions.on_view(Arc::clone(&saved));
            bench
        };
        Node {
            cores: (0..cores).map(core).collect(),
            partitions: Partitions::default(),
            turn_time: Duration::ZERO,
            views: ViewBuilder::new("c".into(), View::clone(&view)),
            random: Random::from_seed(1),
            principal: Principal::anonymous(),
        }
    }

    pub fn change(&mut self, changes: Vec<ViewChange>) {
        let provenance = self.views.published().provenance().unwrap().clone();
        let view = self.views.apply(ViewPart { provenance, is_whole: false, last: true, changes }).unwrap().unwrap();
        self.cores.iter_mut().for_each(|core| core.sessions.on_view(Arc::clone(&view)));
    }

    pub fn secure(&mut self, change: SecurityChange) {
        self.change(vec![ViewChange::Security(change)]);
    }

    /// Makes broker 2 a replica of the topic `t`.
    pub fn add_follower(&mut self) {
        let view = self.views.published();
        let broker = link::ViewBroker { id: NodeId(2), ..link::ViewBroker::clone(view.broker(NodeId(1)).unwrap()) };
        let mut partitions = view.topic("t").unwrap().partitions.iter().cloned().collect::<Vec<_>>();
        partitions[0].replicas.push(NodeId(2));
        self.change(vec![
            ViewChange::Broker(broker),
            ViewChange::Partitions { topic: TopicId(id_of("t")), partitions },
        ]);
    }

    pub fn connect(&mut self, core: usize, user: &str) -> Client {
        self.principal = Principal::user(user);
        let peer = common::connect(&self.cores[core].network);
        self.turn(core);
        Client { peer, received: VecDeque::new() }
    }

    /// `None` if no response comes while the time stands still.
    pub fn try_ask<R: Request>(&mut self, client: &mut Client, version: i16, request: &R) -> Option<R::Response> {
        client.send(version, request);
        self.settle();
        client.response::<R>(version)
    }

    #[track_caller]
    pub fn ask<R: Request>(&mut self, client: &mut Client, version: i16, request: &R) -> R::Response {
        self.try_ask(client, version, request).expect("a response")
    }

    pub fn settle(&mut self) {
        (0..20).for_each(|_| self.tick(0));
    }

    pub fn pass(&mut self, millis: u64) {
        self.tick(millis);
        self.settle();
    }

    /// Time passes, and each core has one turn.
    pub fn tick(&mut self, millis: u64) {
        self.cores.iter_mut().for_each(|core| core.now.monotonic = core.now.monotonic + Duration::from_millis(millis));
        (0..self.cores.len()).for_each(|core| self.turn(core));
    }

    /// What core 0 has for the control plane.
    pub fn take_up(&mut self) -> Vec<ToControlPlane> {
        std::mem::take(&mut self.cores[0].sessions.outputs().up)
    }

    pub fn on_core_0(&mut self, act: impl FnOnce(&mut Sessions, &mut Turn<'_, SimStreams>)) {
        let Bench { now, arena, net, sessions, .. } = &mut self.cores[0];
        act(sessions, &mut Turn { now: *now, random: &mut self.random, net, arena });
        self.settle();
    }

    fn turn(&mut self, core: usize) {
        let Bench { now, arena, net, sessions, .. } = &mut self.cores[core];
        let mut events = Vec::new();
        net.poll(*now, 64, &mut events);
        let turn = &mut Turn { now: *now, random: &mut self.random, net, arena };
        for event in events {
            match event {
                StreamEvent::Opened { stream, listener, peer } => {
                    sessions.on_opened(*now, stream, listener, peer, self.principal.clone())
                }
                event => common::on_event(sessions, turn, event),
            }
        }
        sessions.on_events_taken(turn);
        self.partitions.serve(sessions, turn);
        sessions.on_time(turn);
        turn.net.flush(*now);
        sessions.on_flushed(turn);
        sessions.on_turn_ended(*now, || self.turn_time);
        arena.poll_returns(1024);
        for report in std::mem::take(&mut sessions.outputs().quota_reports) {
            for (_, other) in self.cores.iter_mut().enumerate().filter(|(other, _)| *other != core) {
                other.sessions.on_quota_report(other.now, &report);
            }
        }
    }
}

impl Partitions {
    fn serve(&mut self, sessions: &mut Sessions, turn: &mut Turn<'_, SimStreams>) {
        let jobs = if self.holds_jobs { Vec::new() } else { std::mem::take(&mut sessions.outputs().work) };
        for HelperJob { request, mut work } in jobs {
            work.run();
            sessions.on_work(turn, request, work);
        }
        for append in std::mem::take(&mut sessions.outputs().appends) {
            self.direct += 1;
            sessions
                .on_appended(turn, DirectAnswer { request_id: append.request_id, produced: produced(append.index) });
        }
        for (_, command) in std::mem::take(&mut sessions.outputs().commands) {
            self.answer(command).into_iter().for_each(|outcome| sessions.on_outcome(turn, outcome));
        }
    }

    fn answer(&mut self, command: Command) -> Option<Outcome> {
        let error = PartitionError::FencedEpoch;
        macro_rules! refuse {
            ($outcome:ident, $command:ident, $error:expr) => {{
                let entries = $command.entries.iter().map(|entry| (entry.index, Err($error))).collect();
                Outcome::$outcome { request_id: $command.request_id, entries }
            }};
        }
        Some(match command {
            Command::Produce(Produce { request_id, entries, .. }) => {
                self.commanded += entries.len();
                let entries = entries.iter().map(|entry| produced(entry.index)).collect();
                Outcome::Produced { request_id, last: true, entries, spent: Vec::new() }
            }
            Command::NoteRefusals(NoteRefusals { request_id, batches }) => {
                self.noted_refusals += batches.len();
                Outcome::Produced { request_id, last: true, entries: Vec::new(), spent: Vec::new() }
            }
            Command::Fetch(Fetch { request_id, entries, .. }) => Outcome::Fetched {
                request_id,
                spent: None,
                entries: entries.iter().map(|entry| self.fetched(entry)).collect(),
            },
            Command::ListOffsets(command) => refuse!(OffsetsListed, command, ListOffsetsError::Partition(error)),
            Command::EpochEnds(command) => refuse!(EpochEnds, command, error),
            Command::DeleteRecords(command) => refuse!(RecordsDeleted, command, DeleteRecordsError::Partition(error)),
            Command::DescribeProducers(command) => refuse!(ProducersDescribed, command, error),
            Command::DescribeLogs(DescribeLogs { request_id, .. }) => Outcome::LogsDescribed {
                request_id,
                logs: Vec::new(),
                drive: handoff::DriveFacts { total: 1, usable: 1, ..Default::default() },
            },
            _ => return None,
        })
    }

    fn fetched(&self, entry: &FetchEntry) -> FetchedPartition {
        let bytes = self.record_bytes;
        let records = FetchedRecords {
            high_watermark: Offset(self.high_watermark),
            bytes,
            first_batch: bytes.min(100),
            ready: vec![BufferRef::from_vec(vec![0; bytes as usize]).into_parcel()],
            again: Some(StoredRange { owner: CoreId(0), partition: entry.partition, length: bytes, location: [0; 6] }),
            ..Default::default()
        };
        FetchedPartition { index: entry.index, result: Ok(records) }
    }
}

fn produced(index: EntryIndex) -> Produced {
    let result = Ok(AppendedBatch { base_offset: Offset(0), append_time: None, log_start: Offset(0) });
    Produced { index, result, log_start: Offset(0), times: Default::default() }
}

/// The version decides whether the names or the ids of the topics are sent.
pub fn produce(topics: &[&str], records: &[u8]) -> ProduceRequest {
    let topic = |name: &&str| {
        let partition_data =
            vec![PartitionProduceData { records: Some(records.to_vec().into()), ..Default::default() }];
        TopicProduceData { name: (*name).into(), topic_id: id_of(name), partition_data, ..Default::default() }
    };
    ProduceRequest { acks: -1, timeout_ms: 1000, topic_data: topics.iter().map(topic).collect(), ..Default::default() }
}

pub fn fetch(topics: &[&str]) -> FetchRequest {
    let topic = |name: &&str| {
        let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        FetchTopic { topic: (*name).into(), topic_id: id_of(name), partitions, ..Default::default() }
    };
    FetchRequest { topics: topics.iter().map(topic).collect(), ..Default::default() }
}

pub fn record_bytes(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.flat_map(|partition| &partition.records).map(|records| records.len()).sum()
}
