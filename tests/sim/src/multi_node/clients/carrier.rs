//! Carries the requests of one client to their brokers. It looks up routes, gives up requests that take too long, and
//! lets the client wait before it retries.

use super::connections::Connections;
use super::routes::{Routes, Subject};
use super::splitting::{Part, group_of, join, split, substitute, transaction_of};
use crate::multi_node::checks::CommittedMetadata;
use crate::multi_node::fabric::{End, Fabric, Host, Packet};
use crate::scenario::pick;
use base::{Monotonic, NodeId, PartitionIndex, Random};
use std::time::Duration;
use wire::{ErrorCode, RequestKind, ResponseKind};
use workloads::{
    Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest, Violation, all_succeed, error_codes,
    some_time,
};

/// The longest pause before a retry doubles from the first to the second of these.
const BACKOFF_MIN: Duration = Duration::from_millis(40);
const BACKOFF_MAX: Duration = Duration::from_millis(1000);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// How often a client acts that waits for another one.
const IDLE_INTERVAL: Duration = Duration::from_millis(50);

pub struct Surroundings<'a> {
    pub time: Monotonic,
    /// Requests that are sent after this time must be answered.
    pub calm_since: Option<Monotonic>,
    pub fabric: &'a mut Fabric,
    pub history: &'a mut History,
    /// Only to know who is deposed. Routes come from the brokers.
    pub metadata: &'a CommittedMetadata,
}

#[derive(Debug)]
struct SentPart {
    part: Part,
    meets_deposed_coordinator: bool,
    meets_deposed_leader: bool,
}

#[derive(Debug)]
enum Phase {
    Pausing,
    LookingUp {
        subjects: Vec<Subject>,
        requests: Vec<VersionedRequest>,
    },
    /// Has the parts of each request.
    Asking {
        sent_at: Monotonic,
        requests: Vec<Vec<SentPart>>,
    },
    Done,
}

#[derive(Debug)]
pub struct Carrier {
    host: Host,
    client: Box<dyn ModelClient>,
    /// The bootstrap servers.
    brokers: Vec<NodeId>,
    random: Random,
    routes: Routes,
    connections: Connections,
    phase: Phase,
    phase_ends_at: Monotonic,
    backoff: Duration,
}

impl Carrier {
    pub fn new(host: Host, client: Box<dyn ModelClient>, brokers: Vec<NodeId>, random: Random) -> Carrier {
        Carrier {
            host,
            client,
            brokers,
            random,
            routes: Routes::default(),
            connections: Connections::new(host),
            phase: Phase::Pausing,
            phase_ends_at: Monotonic::ZERO,
            backoff: BACKOFF_MIN,
        }
    }

    pub fn is_done(&self) -> bool {
        matches!(self.phase, Phase::Done)
    }

    pub fn wakes_at(&self) -> Option<Monotonic> {
        (!self.is_done()).then_some(self.phase_ends_at)
    }

    pub fn receive(&mut self, end: End, packet: &Packet) {
        self.connections.receive(end, packet);
        if !matches!(self.phase, Phase::Pausing) && !self.connections.is_waiting() {
            self.phase_ends_at = Monotonic::ZERO;
        }
    }

    /// Ends the present phase, and begins the next.
    pub fn turn(&mut self, around: &mut Surroundings<'_>) -> Checked<()> {
        let _span =
            tracing::info_span!("client", host = ?self.host, time = ?around.time.since(Monotonic::ZERO)).entered();
        match std::mem::replace(&mut self.phase, Phase::Pausing) {
            Phase::Pausing => match self.client.next_action(around.history) {
                ClientAction::Send(requests) => self.send(requests, around),
                ClientAction::Wait(time) => self.phase_ends_at = around.time + time,
                ClientAction::Idle => self.phase_ends_at = around.time + IDLE_INTERVAL,
                ClientAction::Done => {
                    self.phase = Phase::Done;
                    around.fabric.abort_all_of(self.host);
                }
            },
            Phase::LookingUp { subjects, requests } => {
                for (subject, response) in subjects.into_iter().zip(self.connections.take_responses(around.fabric)) {
                    self.routes.learn(subject, response);
                }
                self.send(requests, around);
            }
            Phase::Asking { sent_at, requests } => {
                if self.connections.is_waiting() && around.calm_since.is_some_and(|calm| calm <= sent_at) {
                    return Err(Violation(format!("a healthy cluster does not answer: {:?}", self.connections)));
                }
                self.finish(&requests, around)?;
            }
            Phase::Done => unreachable!("a client that has ended does not wake"),
        }
        Ok(())
    }

    fn send(&mut self, requests: Vec<VersionedRequest>, around: &mut Surroundings<'_>) {
        let any = pick(&mut self.random, &self.brokers);
        let parts: Vec<Vec<Part>> =
            requests.iter().map(|one| split(one, &mut self.routes, &self.brokers, any)).collect();
        let subjects = self.routes.take_wanted();
        if !subjects.is_empty() {
            subjects.iter().for_each(|one| self.connections.send(Some(any), &one.lookup(), around.time, around.fabric));
            self.phase = Phase::LookingUp { subjects, requests };
            self.phase_ends_at = around.time + LOOKUP_TIMEOUT;
            return;
        }
        let mut send = |part: Part| {
            self.connections.send(part.broker, &part.request, around.time, around.fabric);
            SentPart {
                meets_deposed_coordinator: meets_deposed_coordinator(&part, around.metadata),
                meets_deposed_leader: meets_deposed_leader(&part, around.metadata),
                part,
            }
        };
        let requests = parts.into_iter().map(|parts| parts.into_iter().map(&mut send).collect()).collect();
        self.phase = Phase::Asking { sent_at: around.time, requests };
        self.phase_ends_at = if self.connections.is_waiting() { around.time + REQUEST_TIMEOUT } else { around.time };
    }

    fn finish(&mut self, requests: &[Vec<SentPart>], around: &mut Surroundings<'_>) -> Checked<()> {
        let mut arrived = self.connections.take_responses(around.fabric).into_iter();
        let mut response_to = |sent: &SentPart| {
            let mut response = arrived.next().flatten();
            if response.take_if(|response| sent.meets_deposed_coordinator && shows_state(response)).is_some() {
                around.history.count("responses dropped because a deposed coordinator may have given them");
            }
            if response.take_if(|response| sent.meets_deposed_leader && reports_gap(response)).is_some() {
                around.history.count("gaps in a sequence that a deposed leader has reported");
            }
            response.or_else(|| substitute(&sent.part.request.body))
        };
        let whole = |parts: &Vec<SentPart>| {
            parts.iter().map(&mut response_to).collect::<Option<Vec<_>>>()?.into_iter().reduce(join)
        };
        let responses: Vec<ResponseKind> = requests.iter().map_while(whole).collect();
        self.phase_ends_at = around.time;
        match self.client.on_responses(&responses, around.history)? {
            ClientProgress::Made => self.backoff = BACKOFF_MIN,
            ClientProgress::Retry => {
                self.routes.distrust();
                self.phase_ends_at = around.time + some_time(&mut self.random, self.backoff);
                self.backoff = BACKOFF_MAX.min(self.backoff * 2);
            }
        }
        Ok(())
    }
}

/// A coordinator that has not learned of its successor can commit nothing. But as in Kafka, it answers from its old
/// state: with old offsets and members, or by refusing a producer epoch that it does not know.
fn meets_deposed_coordinator(part: &Part, metadata: &CommittedMetadata) -> bool {
    let deposed = |subject: Option<Subject>| {
        let partition = subject.and_then(|subject| subject.coordinator_partition());
        let id = partition.and_then(|(topic, index)| metadata.find(topic, index));
        id.map(|id| metadata.deposed_leaders(id)).unwrap_or_default()
    };
    let is_asked = |nodes: Vec<NodeId>| part.broker.is_some_and(|broker| nodes.contains(&broker));
    match &part.request.body {
        // The broker verifies these with the coordinator that it knows.
        body @ (RequestKind::Produce(_) | RequestKind::TxnOffsetCommit(_)) => !deposed(transaction_of(body)).is_empty(),
        body => is_asked(deposed(group_of(body).or_else(|| transaction_of(body)))),
    }
}

/// A leader that has not learned of its successor lacks the batches that the successor has taken.
fn meets_deposed_leader(part: &Part, metadata: &CommittedMetadata) -> bool {
    let RequestKind::Produce(request) = &part.request.body else { return false };
    let ids = request.topic_data.iter().flat_map(|topic| {
        topic.partition_data.iter().filter_map(|one| metadata.find(&topic.name, PartitionIndex(one.index)))
    });
    ids.flat_map(|id| metadata.deposed_leaders(id)).any(|node| Some(node) == part.broker)
}

fn reports_gap(response: &ResponseKind) -> bool {
    error_codes(response).contains(&ErrorCode::OutOfOrderSequenceNumber.code())
}

/// Returns whether a response has offsets, a membership or a final refusal. An acknowledged write counts, whoever has
/// acknowledged it.
fn shows_state(response: &ResponseKind) -> bool {
    match response {
        ResponseKind::OffsetCommit(response) => {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            all_succeed("", partitions.map(|partition| partition.error_code)).is_err()
        }
        ResponseKind::OffsetFetch(_)
        | ResponseKind::JoinGroup(_)
        | ResponseKind::SyncGroup(_)
        | ResponseKind::Heartbeat(_)
        | ResponseKind::LeaveGroup(_)
        | ResponseKind::ConsumerGroupHeartbeat(_)
        | ResponseKind::StreamsGroupHeartbeat(_)
        | ResponseKind::ShareGroupHeartbeat(_)
        | ResponseKind::DescribeShareGroupOffsets(_)
        | ResponseKind::DescribeGroups(_)
        | ResponseKind::ConsumerGroupDescribe(_)
        | ResponseKind::StreamsGroupDescribe(_) => true,
        _ => all_succeed("", error_codes(response)).is_err(),
    }
}
