//! A simulated control plane at the other end of the link. Its metadata log survives every crash. It creates, changes
//! and deletes topics, sends assignments and views in parts, and answers forwarded requests. It dies and comes back
//! at random.

use crate::cluster::{CLUSTER, Cluster, DIRECTORY, NODE, Topic};
use crate::single_node::model::{KnownOffsets, Model, TopicRules};
use crate::trace::Trace;
use base::*;
use base::{SortedMap, SortedSet};
use bytes::{Bytes, BytesMut};
use link::*;
use net::sim::{PeerState, SimNetwork, SimPeer};
use std::collections::VecDeque;
use std::time::Duration;
use wire::{ApiKey, ResponseKind};

#[derive(Debug)]
pub struct SimulatedControlPlane {
    pub cluster: Cluster,
    peer: Option<SimPeer>,
    framer: Framer,
    hello: Option<Box<DataplaneHello>>,
    run: Option<Uuid>,
    incarnation: u128,
    next_topic: u128,
    next_producer_id: i64,
    answers: VecDeque<(Monotonic, ToDataplane)>,
    /// Large requests, with the number of bytes that are still missing.
    large: SortedMap<u64, (Box<ForwardedRequest>, usize)>,
    /// Partitions that the data plane has confirmed. Its next run must still have them.
    in_force: SortedSet<PartitionId>,
    assignments_sent: VecDeque<(i64, Vec<PartitionId>)>,
    held: SortedSet<PartitionId>,
    /// What clients had seen when the link was opened. The data plane must report at least this.
    floors: SortedMap<PartitionId, KnownOffsets>,
    pub retry_at: Monotonic,
    ping: u64,
    pings: VecDeque<(u64, Monotonic)>,
    /// The number of the last question whether all requests were read, until it is answered.
    reading: Option<u64>,
    /// Whether the next run must report that the last one was stopped cleanly.
    pub expect_clean: Option<bool>,
    /// The data plane has reported that its log directory failed.
    pub directory_failed: bool,
    /// This run of the data plane was told to stop.
    stop_asked: bool,
}

impl SimulatedControlPlane {
    pub fn new() -> SimulatedControlPlane {
        SimulatedControlPlane {
            cluster: Cluster { offset: 10, ..Cluster::default() },
            peer: None,
            framer: Framer::default(),
            hello: None,
            run: None,
            incarnation: 1,
            next_topic: 1 << 64,
            next_producer_id: 1000,
            answers: VecDeque::new(),
            large: SortedMap::new(),
            in_force: SortedSet::new(),
            assignments_sent: VecDeque::new(),
            held: SortedSet::new(),
            floors: SortedMap::new(),
            retry_at: Monotonic::ZERO,
            ping: 0,
            pings: VecDeque::new(),
            reading: None,
            expect_clean: None,
            directory_failed: false,
            stop_asked: false,
        }
    }

    pub fn is_up(&self) -> bool {
        self.hello.is_some()
    }

    /// Returns whether the data plane has confirmed that it has read all requests.
    pub fn has_heard_all(&self) -> bool {
        self.reading.is_none()
    }

    /// Returns whether all assignments were confirmed.
    pub fn is_settled(&self) -> bool {
        self.is_up() && self.assignments_sent.is_empty()
    }

    /// The process dies and comes back after `away`.
    pub fn die(&mut self, now: Monotonic, away: Duration) {
        self.peer = None;
        self.hello = None;
        self.framer = Framer::default();
        self.answers.clear();
        self.large.clear();
        self.assignments_sent.clear();
        self.pings.clear();
        self.reading = None;
        self.held.clear();
        self.retry_at = now + away;
    }

    /// With `durability = "cache"`, a power loss may take partitions that were confirmed.
    pub fn forget_in_force(&mut self) {
        self.in_force.clear();
    }

    pub fn step(&mut self, now: Now, random: &mut Random, network: &SimNetwork, model: &mut Model, trace: &mut Trace) {
        if self.peer.is_none() {
            if now.monotonic < self.retry_at {
                return;
            }
            self.peer = network.connect_local(std::path::Path::new(crate::node::LINK));
            self.retry_at = now.monotonic + Duration::from_millis(5);
            self.floors = model.live().into_iter().map(|id| (id, model.floor(id))).collect();
        }
        let Some(peer) = &mut self.peer else { return };
        let bytes = peer.read();
        let over = peer.state() != PeerState::Open;
        trace.bytes(&bytes);
        self.framer.push(&bytes);
        while let Some(up) =
            self.framer.poll_message::<ToControlPlane>().expect("the dataplane speaks the link's language")
        {
            self.on_up(now, random, model, up);
        }
        if over {
            return self.die(now.monotonic, Duration::from_millis(1 + random.below(20)));
        }
        while let Some((_, down)) = self.answers.front().filter(|(at, _)| *at <= now.monotonic).cloned() {
            self.answers.pop_front();
            self.say(&down);
        }
    }

    fn say(&mut self, message: &ToDataplane) {
        let mut bytes = Vec::new();
        frame::encode(message, &mut bytes);
        if let Some(peer) = &mut self.peer {
            peer.write(&bytes);
        }
    }

    fn on_up(&mut self, now: Now, random: &mut Random, model: &mut Model, up: ToControlPlane) {
        match up {
            ToControlPlane::Hello(hello) => self.on_hello(random, model, hello),
            ToControlPlane::StoredPartitions { partitions, last } => self.on_held(random, model, partitions, last),
            ToControlPlane::Forward(forward) => {
                model.stats.forwarded += 1;
                self.say_later(now, random, ToDataplane::Answer { id: forward.id, response: answer(&forward) });
            }
            ToControlPlane::ForwardLarge { request, body_bytes } => {
                self.say_later(now, random, ToDataplane::SendBody { id: request.id });
                self.large.insert(request.id, (request, body_bytes as usize));
            }
            ToControlPlane::BodyPart { id, bytes } => {
                // A part of an unknown request belongs to an earlier connection.
                let Some((request, missing)) = self.large.get_mut(&id) else { return };
                *missing = missing.checked_sub(bytes.len()).expect("a body has the length that was announced");
                if *missing == 0 {
                    model.stats.forwarded += 1;
                    let answer = ToDataplane::Answer { id, response: answer(request) };
                    self.large.remove(&id);
                    self.say_later(now, random, answer);
                }
            }
            ToControlPlane::BodyCancelled { id } => drop(self.large.remove(&id)),
            ToControlPlane::AssignmentsApplied { metadata_offset } => {
                let told = self.assignments_sent.iter().position(|(offset, _)| *offset == metadata_offset);
                let told = told.unwrap_or_else(|| panic!("assignments up to {metadata_offset} were never told"));
                for (_, partitions) in self.assignments_sent.drain(..=told) {
                    self.in_force.extend(partitions);
                }
                self.in_force.retain(|id| self.cluster.topics.contains_key(&id.topic));
            }
            ToControlPlane::ViewApplied { metadata_offset } => assert!(metadata_offset <= self.cluster.offset),
            ToControlPlane::RequestProducerIds => self.give_producer_ids(random),
            ToControlPlane::DirectoryFailed { directory, .. } => {
                assert_eq!(directory, DIRECTORY);
                self.directory_failed = true;
            }
            // This message may arrive when the process has ended.
            ToControlPlane::Stopped => assert!(self.stop_asked, "nobody asked the node to stop"),
            ToControlPlane::Pong(number) => {
                let (wanted, _) = self.pings.pop_front().expect("a ping came before");
                assert_eq!(number, wanted, "pings are answered in their order");
            }
            ToControlPlane::Share(_) | ToControlPlane::Vitals(_) | ToControlPlane::DriveEpochRaised { .. } => {}
            ToControlPlane::SocketsDrained(number) => {
                // The data plane may answer an older question before it has read the newer one.
                assert!(self.reading.is_some_and(|asked| number <= asked), "nobody asked for {number}");
                self.reading.take_if(|asked| *asked == number);
            }
            ToControlPlane::ConnectionClosed(_) => {}
            other => panic!("the dataplane says {other:?}"),
        }
    }

    fn say_later(&mut self, now: Now, random: &mut Random, message: ToDataplane) {
        let at = now.monotonic + Duration::from_micros(random.below(30_000));
        let at = self.answers.back().map_or(at, |(last, _)| at.max(*last));
        self.answers.push_back((at, message));
    }

    fn on_hello(&mut self, random: &mut Random, model: &mut Model, hello: Box<DataplaneHello>) {
        assert_eq!((hello.cluster_id.as_str(), hello.node_id), (CLUSTER, NODE));
        assert!(!hello.damaged || model.losses > 0, "damage is reported and nothing was damaged");
        assert!(hello.assignments_offset.is_none_or(|offset| offset <= self.cluster.offset));
        assert!(hello.view_offset.is_none_or(|offset| offset <= self.cluster.offset));
        if self.run != Some(hello.run_id) {
            self.run = Some(hello.run_id);
            self.stop_asked = false;
            if let Some(clean) = self.expect_clean.take() {
                assert_eq!(hello.clean_stop, clean, "the hello says how the last run ended");
            }
            // A new run gets new leader epochs.
            self.cluster.offset += 1;
            for topic in self.cluster.topics.values_mut() {
                topic.epochs.iter_mut().for_each(|epoch| *epoch += 1);
            }
        }
        self.hello = Some(hello);
        self.say(&ToDataplane::Hello(ControlPlaneHello {
            protocol_version: PROTOCOL_VERSION,
            cluster_id: CLUSTER.into(),
            node_id: NODE,
            incarnation: Uuid(self.incarnation),
        }));
        let topics: Vec<TopicId> = self.cluster.topics.keys().copied().collect();
        self.tell(random, true, &topics, vec![]);
        self.give_producer_ids(random);
    }

    fn give_producer_ids(&mut self, random: &mut Random) {
        let count = 1 + random.below(1000) as u32;
        self.say(&ToDataplane::ProducerIds { first: self.next_producer_id, count });
        self.next_producer_id += i64::from(count);
    }

    /// Checks that the data plane still has every partition that it had confirmed.
    fn on_held(&mut self, random: &mut Random, model: &mut Model, partitions: Vec<StoredPartition>, last: bool) {
        for held in partitions {
            let id = held.partition;
            assert!(self.held.insert(id), "{id} is held twice");
            let floor = self.floors.get(&id).copied().unwrap_or_default();
            let known = model.is_deleted(id) || (held.end.0 >= floor.watermark && held.log_start.0 >= floor.log_start);
            assert!(known, "{held:?} is not what was told: {floor:?}");
        }
        if !last {
            return;
        }
        for id in &self.in_force {
            let live = self.cluster.topics.contains_key(&id.topic);
            // A partition without records may be lost. The next image creates it again.
            let empty = self.floors.get(id).is_none_or(|floor| floor.watermark == 0);
            assert!(!live || empty || self.held.contains(id), "{id} was in force and is not held");
        }
        let gone = |id: &PartitionId| self.cluster.deleted.get(&id.topic).map(|(_, at)| (*id, *at));
        let removals: Vec<PartitionRemoval> = self
            .held
            .iter()
            .filter_map(gone)
            .map(|(partition, removed_at)| PartitionRemoval { partition, removed_at })
            .collect();
        self.held.clear();
        if !removals.is_empty() {
            self.cluster.offset += 1;
            self.tell(random, false, &[], removals);
        }
    }

    /// Sends all topics, or those that have changed, in parts of random size.
    fn tell(&mut self, random: &mut Random, image: bool, topics: &[TopicId], removals: Vec<PartitionRemoval>) {
        let Some(hello) = self.hello.clone() else { return };
        let provenance = self.cluster.provenance();
        let assignments: Vec<PartitionAssignment> =
            topics.iter().flat_map(|id| self.cluster.assignments(*id)).collect();
        let told = assignments.iter().map(|assignment| assignment.partition).collect();
        self.assignments_sent.push_back((self.cluster.offset, told));
        let piece = 1 + random.below(8) as usize;
        let mut pieces: Vec<Vec<PartitionAssignment>> =
            assignments.chunks(piece).map(<[PartitionAssignment]>::to_vec).collect();
        let mut rest = pieces.pop().unwrap_or_default();
        for assignments in pieces {
            let provenance = provenance.clone();
            let part = AssignmentsPart { provenance, is_whole: image, last: false, assignments, removals: vec![] };
            self.say(&ToDataplane::Assignments(Box::new(part)));
        }
        let gone: SortedSet<TopicId> = removals.iter().map(|removal| removal.partition.topic).collect();
        let assignments = std::mem::take(&mut rest);
        let part =
            AssignmentsPart { provenance: provenance.clone(), is_whole: image, last: true, assignments, removals };
        let listener = &hello.listeners[0];
        let mut changes: Vec<ViewChange> = Vec::new();
        if image {
            let host = (listener.name.clone(), listener.advertised_host.clone(), listener.advertised_port, 0);
            changes.push(ViewChange::Broker(ViewBroker {
                id: NODE,
                epoch: BrokerEpoch(1),
                incarnation: Uuid(self.incarnation),
                rack: None,
                fenced: false,
                in_controlled_shutdown: false,
                listeners: vec![host],
            }));
        }
        changes.extend(topics.iter().map(|id| ViewChange::Topic(self.cluster.view(*id))));
        changes.extend(gone.into_iter().map(ViewChange::TopicRemoved));
        let assignments = ToDataplane::Assignments(Box::new(part));
        let view = ToDataplane::View(Box::new(ViewPart { provenance, is_whole: image, last: true, changes }));
        // Assignments and view are independent, so their order is random.
        let order = if random.chance(1, 2) { [assignments, view] } else { [view, assignments] };
        order.iter().for_each(|message| self.say(message));
    }

    /// Creates a topic.
    pub fn create(&mut self, random: &mut Random, model: &mut Model, config: &[(&str, String)]) {
        self.cluster.offset += 1 + random.below(3) as i64;
        self.next_topic += 1;
        let id = TopicId(Uuid(self.next_topic));
        let name = format!("t{}", self.next_topic - (1 << 64));
        let partitions = 1 + random.below(6) as usize;
        let config: Vec<(String, String)> =
            config.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        let value = |name: &str| config.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        let rules = TopicRules {
            retention_bytes: value("retention.bytes").and_then(|bytes| bytes.parse().ok()),
            append_time: value("message.timestamp.type") == Some("LogAppendTime"),
            compacted: value("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
        };
        for index in 0..partitions {
            model.add_partition(PartitionId { topic: id, index: PartitionIndex(index as i32) }, rules);
        }
        let created_at = self.cluster.offset;
        let topic = Topic { name, created_at, config, epochs: vec![0; partitions], led: true };
        self.cluster.topics.insert(id, topic);
        self.tell(random, false, &[id], vec![]);
    }

    pub fn delete(&mut self, random: &mut Random, model: &mut Model, pick: u64) {
        let Some(id) = self.pick(pick) else { return };
        self.cluster.offset += 1;
        let removed_at = self.cluster.offset;
        let topic = self.cluster.topics.remove(&id).expect("it was picked");
        let partition = |index| PartitionId { topic: id, index: PartitionIndex(index as i32) };
        let partitions: Vec<PartitionId> = (0..topic.epochs.len()).map(partition).collect();
        partitions.iter().for_each(|partition| model.delete_partition(*partition));
        self.cluster.deleted.insert(id, (topic, removed_at));
        let removals = partitions.into_iter().map(|partition| PartitionRemoval { partition, removed_at }).collect();
        self.tell(random, false, &[], removals);
    }

    fn pick(&self, pick: u64) -> Option<TopicId> {
        let count = self.cluster.topics.len() as u64;
        (count > 0).then(|| *self.cluster.topics.keys().nth((pick % count) as usize).expect("it is below"))
    }

    /// Gives the partitions of a topic new leader epochs, or no leader for a while.
    pub fn elect(&mut self, random: &mut Random, pick: u64) {
        let Some(id) = self.pick(pick) else { return };
        self.cluster.offset += 1;
        let topic = self.cluster.topics.get_mut(&id).expect("it was picked");
        topic.epochs.iter_mut().for_each(|epoch| *epoch += 1);
        topic.led = !topic.led || random.chance(1, 2);
        self.tell(random, false, &[id], vec![]);
    }

    /// Makes this node the leader of every partition.
    pub fn lead_all(&mut self, random: &mut Random) {
        let unled: Vec<TopicId> =
            self.cluster.topics.iter().filter(|(_, topic)| !topic.led).map(|(id, _)| *id).collect();
        for id in unled {
            self.cluster.offset += 1;
            let topic = self.cluster.topics.get_mut(&id).expect("just found");
            topic.led = true;
            topic.epochs.iter_mut().for_each(|epoch| *epoch += 1);
            self.tell(random, false, &[id], vec![]);
        }
    }

    pub fn ping(&mut self, now: Now) {
        if self.is_up() {
            self.ping += 1;
            self.pings.push_back((self.ping, now.monotonic));
            self.say(&ToDataplane::Ping(self.ping));
            self.reading = Some(self.ping);
            self.say(&ToDataplane::DrainSockets(self.ping));
        }
    }

    pub fn stop(&mut self) {
        self.stop_asked = true;
        self.say(&ToDataplane::Stop);
    }

    /// Sends the whole metadata again.
    pub fn say_again(&mut self, random: &mut Random) {
        let topics: Vec<TopicId> = self.cluster.topics.keys().copied().collect();
        self.tell(random, true, &topics, vec![]);
    }
}

/// A minimal response with its header.
fn answer(forward: &ForwardedRequest) -> Option<Bytes> {
    let api = ApiKey::from_code(forward.api_key).expect("only known requests are forwarded");
    let mut answer = match api {
        ApiKey::ListGroups => ResponseKind::from(wire::messages::ListGroupsResponse::default()),
        ApiKey::DescribeConfigs => ResponseKind::from(wire::messages::DescribeConfigsResponse::default()),
        ApiKey::CreateTopics => ResponseKind::from(wire::messages::CreateTopicsResponse::default()),
        // Only malformed requests reach this line. Their connection is closed.
        _ => return None,
    };
    if let ResponseKind::DescribeConfigs(answer) = &mut answer {
        answer.throttle_time_ms = forward.correlation_id;
    }
    let mut out = BytesMut::new();
    wire::put_response_header(&mut out, api, forward.api_version, forward.correlation_id)
        .and_then(|()| answer.encode(&mut out, forward.api_version))
        .expect("an answer can be written");
    Some(out.freeze())
}
