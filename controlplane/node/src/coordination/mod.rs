//! Connects the coordinators to the rest of the node. It tells them which partitions of their topics this node leads,
//! passes their appends, reads and markers to the data plane or to other brokers, and passes requests and responses.

mod coordinator_topic;
mod creation_failures;
mod image_lookup;
mod other_brokers;
mod request_barrier;
mod share_traffic;
mod streams_topics;
mod topic_hashes;
pub(crate) mod transactional_clients;

use crate::admin::client_request::ClientRequest;
use crate::dataplane::link_end::{Caller, DataplaneLink};
use crate::security::sender::Sender;
use crate::surroundings::Surroundings;
use access::Authorizer;
use base::{ConnectionId, Monotonic, NodeId, Offset, PartitionId, Random, RepeatedEvents, SortedMap};
use coordinator_topic::CoordinatorTopic;
use coordinators::{
    AppendId, AppendResult, Client, CoordinatorEvent, CoordinatorJob, CoordinatorKind, CoordinatorRequest,
    Coordinators, JobResult, LogSlice, Output, ReadId, ReadResult, RequestToken, ShareEvent,
};
use image::{FEATURE_TRANSACTION, Publication};
use image_lookup::ImageLookup;
use link::{
    ForwardedRequest, InternalAppendMessage, InternalAppendRefusal, InternalReadMessage, InternalReadRefusal,
    InternalSliceMessage, ShareToControlPlane, ToDataplane, VerificationMessage,
};
use other_brokers::OtherBrokers;
use request_barrier::{RequestBarrier, TimerStep};
use settings::BrokerSettings;
use share_traffic::ShareTraffic;
use std::collections::VecDeque;
use streams_topics::StreamsTopics;
use topic_hashes::TopicHashes;
use transactional_clients::TransactionalClients;
use wire::{ApiKey, ErrorCode, RequestKind};

/// Partitions that are read at the same time. Each slice takes memory in both processes.
const READS_MAX: usize = 4;

/// A client that waits for a response.
struct WaitingClient {
    caller: Caller,
    connection: ConnectionId,
    /// Only of a heartbeat of a streams group, which may create topics.
    sender: Option<Box<Sender>>,
}

/// Work under way for the connected data plane and its clients. It is dropped when the data plane disconnects.
#[derive(Default)]
struct InFlight {
    /// Requests wait here while it is unknown which partitions this node leads. After a restart of the control plane,
    /// clients would otherwise get the error that this node is not their coordinator.
    requests: VecDeque<CoordinatorEvent>,
    callers: SortedMap<u64, WaitingClient>,
    /// The data plane's ids of its questions about transactions, by their tokens.
    verifications: SortedMap<u64, u64>,
    /// Timers that were due by this time fire after the waiting requests.
    fire_until: Option<Monotonic>,
    /// Reads that the data plane has not answered, and those that have to wait.
    reads: usize,
    waiting_reads: VecDeque<InternalReadMessage>,
    /// The parts of slices that have arrived, by the id of the read.
    slices: SortedMap<u64, Vec<u8>>,
    producers: TransactionalClients,
}

pub(crate) struct Coordination {
    node: NodeId,
    coordinators: Coordinators,
    other_brokers: OtherBrokers,
    share_traffic: ShareTraffic,
    streams_topics: StreamsTopics,
    hashes: TopicHashes,
    /// For the caller of the control plane to run.
    jobs: Vec<CoordinatorJob>,
    /// For the coordinators, in order.
    events: VecDeque<CoordinatorEvent>,
    topics: [CoordinatorTopic; 3],
    /// A block of producer ids is being allocated for the coordinators.
    awaits_producer_ids: bool,
    barrier: RequestBarrier,
    last_token: u64,
    in_flight: InFlight,
    /// Refused appends by error code. A full namespace refuses every commit of every group.
    refusals: RepeatedEvents<i16>,
}

impl Coordination {
    pub fn new(node: NodeId, settings: BrokerSettings, random: Random) -> Coordination {
        let members_bytes_max = coordinators::MEMBERS_BYTES_MAX;
        let other_brokers = OtherBrokers::new(node, &settings);
        let share_traffic = ShareTraffic::new(node, &settings);
        let options = coordinators::CoordinatorOptions { settings, random, members_bytes_max };
        Coordination {
            node,
            coordinators: Coordinators::new(options),
            other_brokers,
            share_traffic,
            streams_topics: StreamsTopics::new(node),
            hashes: TopicHashes::default(),
            jobs: Vec::new(),
            events: VecDeque::new(),
            topics: [CoordinatorKind::Group, CoordinatorKind::Transaction, CoordinatorKind::Share]
                .map(|kind| CoordinatorTopic::new(kind, node)),
            awaits_producer_ids: false,
            barrier: RequestBarrier::default(),
            last_token: 0,
            in_flight: InFlight::default(),
            refusals: RepeatedEvents::default(),
        }
    }

    /// Takes a client's request.
    pub fn request(&mut self, forwarded: &ForwardedRequest, request: ClientRequest, authorizer: &Authorizer) {
        let ClientRequest { caller, sender, body } = request;
        let may_create = caller.api == ApiKey::StreamsGroupHeartbeat;
        let waiting = WaitingClient {
            caller,
            connection: forwarded.connection,
            sender: may_create.then(|| Box::new(sender.clone())),
        };
        let rights = authorizer.rights(caller.api, sender.caller);
        self.last_token += 1;
        self.in_flight.callers.insert(self.last_token, waiting);
        let client = Client {
            client_id: forwarded.client_id.as_deref().unwrap_or_default().into(),
            // The data plane writes hosts as Kafka does, with a slash.
            host: forwarded.client_host.strip_prefix('/').unwrap_or(&forwarded.client_host).into(),
        };
        let token = RequestToken(self.last_token);
        let request = CoordinatorRequest { token, version: caller.version, client, rights, body };
        self.in_flight.requests.push_back(CoordinatorEvent::Request(Box::new(request)));
    }

    /// Takes the question of partitions whether they belong to a transaction.
    pub fn verify(&mut self, verification: Box<VerificationMessage>) {
        self.last_token += 1;
        self.in_flight.verifications.insert(self.last_token, verification.id);
        let token = RequestToken(self.last_token);
        self.in_flight.requests.push_back(CoordinatorEvent::Verify { token, verification });
    }

    /// The caller has taken out the calls for dead letters.
    pub fn on_share_message(&mut self, message: ShareToControlPlane) {
        let mut push = |event| self.events.push_back(CoordinatorEvent::Share(event));
        match message {
            ShareToControlPlane::Calls(calls) => calls.into_iter().map(ShareEvent::Call).for_each(push),
            ShareToControlPlane::EndsListed { id, ends } => {
                ends.into_iter().for_each(|(_, end)| push(ShareEvent::EndListed { id, end }));
            }
        }
    }

    /// Whether to create `__share_group_state` now.
    pub fn asks_for_share_topic(&mut self) -> bool {
        self.share_traffic.asks_for_topic()
    }

    pub fn on_markers_written(&mut self, id: u64, error_codes: Vec<(PartitionId, i16)>) {
        self.events.push_back(CoordinatorEvent::MarkersWritten { id, error_codes });
    }

    pub fn take_jobs(&mut self) -> Vec<CoordinatorJob> {
        std::mem::take(&mut self.jobs)
    }

    pub fn on_job_done(&mut self, result: JobResult) {
        self.events.push_back(CoordinatorEvent::JobDone(result));
    }

    pub fn producers(&self) -> &TransactionalClients {
        &self.in_flight.producers
    }

    pub fn on_connection_closed(&mut self, connection: ConnectionId) {
        self.in_flight.producers.forget(connection);
    }

    /// For the metrics.
    pub fn coordinators(&self) -> &Coordinators {
        &self.coordinators
    }

    pub fn measure_lag(&mut self, series_max: usize) {
        self.events.push_back(CoordinatorEvent::MeasureLag { series_max });
    }

    /// Whether to allocate a block of producer ids now. True once until `on_producer_ids` is called.
    pub fn asks_for_producer_ids(&mut self) -> bool {
        let asks = !self.awaits_producer_ids && self.coordinators.needs_producer_ids();
        self.awaits_producer_ids |= asks;
        asks
    }

    pub fn on_producer_ids(&mut self, first: i64, count: u32) {
        self.awaits_producer_ids = false;
        self.events.push_back(CoordinatorEvent::ProducerIds { first, count });
    }

    /// Clients' requests wait until it is known which partitions this node leads.
    pub fn has_waiting_requests(&self) -> bool {
        !self.in_flight.requests.is_empty()
    }

    /// Lets timers fire that are due, or first asks the data plane for the requests that clients have sent. Call this
    /// once for each event of the node, so that its turn ends.
    pub fn advance_timers(&mut self, now: Monotonic, link: &mut DataplaneLink) {
        let (due, is_connected, large_requests) = (self.next_timer(), link.is_initialized(), link.large_requests());
        match self.barrier.advance(now, due, is_connected, |count| large_requests.have_ended(count)) {
            TimerStep::Wait => {}
            TimerStep::Drain(number) => link.send(ToDataplane::DrainSockets(number)),
            TimerStep::Fire(until) => self.in_flight.fire_until = Some(until),
        }
        // The barrier sees only the earliest deadline, so the steps of a measurement would hide all timers from it.
        self.in_flight.fire_until = self.in_flight.fire_until.or(self.coordinators.next_lag_step());
    }

    /// Lets the coordinators handle everything that has come. Returns true if there was anything.
    pub fn advance(&mut self, node: &mut Surroundings<'_>) -> bool {
        let now = node.now;
        let image = node.metadata.image();
        let link = &mut *node.link;
        let mut is_up_to_date = true;
        for topic in &mut self.topics {
            is_up_to_date &= topic.follow_leadership(image, link.assignments_in_force(), &mut self.events);
        }
        self.events.extend(self.other_brokers.advance(image, node.sockets, now.monotonic));
        let answered = self.share_traffic.advance(image, node.sockets, now.monotonic);
        self.events.extend(answered.into_iter().map(CoordinatorEvent::Share));
        if is_up_to_date {
            let requests = std::mem::take(&mut self.in_flight.requests);
            requests.iter().for_each(|request| self.release_credit(request, link));
            self.events.extend(requests);
            self.events.extend(self.in_flight.fire_until.take().map(|until| CoordinatorEvent::Time { until }));
        }
        let mut outputs = Vec::new();
        let has_events = !self.events.is_empty();
        let lookup = ImageLookup::new(image, &self.hashes, self.node);
        while let Some(event) = self.events.pop_front() {
            self.coordinators.handle(now, event, &lookup, &mut outputs);
        }
        self.coordinators.end_turn(now, &mut outputs);
        let has_outputs = !outputs.is_empty();
        for output in outputs {
            self.on_output(output, node);
        }
        self.share_traffic.send_answers(node.link);
        let has_created = self.streams_topics.advance(node);
        has_events || has_outputs || has_created
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([
            self.barrier.timeout_at().or(self.next_timer()),
            self.coordinators.next_lag_step().filter(|_| self.in_flight.fire_until.is_none()),
            self.other_brokers.next_deadline(),
            self.share_traffic.next_deadline(),
            self.streams_topics.next_deadline(),
        ])
    }

    pub fn on_settings_changed(&mut self, settings: BrokerSettings) {
        self.events.push_back(CoordinatorEvent::SettingsChanged(settings));
    }

    pub fn on_publication(&mut self, publication: &Publication, settings: &BrokerSettings) {
        self.topics.iter_mut().for_each(|topic| topic.on_publication(publication, settings, &mut self.events));
        self.hashes.on_publication(publication);
        let level = publication.image.features.level(FEATURE_TRANSACTION);
        self.events.push_back(CoordinatorEvent::TransactionVersion(level));
        for removed in &publication.delta.removed_topics {
            let (topic, name) = (removed.topic.id, removed.topic.name.clone());
            self.events.push_back(CoordinatorEvent::TopicDeleted { topic, name });
        }
    }

    pub fn on_assignments_applied(&mut self) {
        self.topics.iter_mut().for_each(CoordinatorTopic::on_assignments_applied);
    }

    /// The data plane has forwarded the requests that had arrived.
    pub fn on_sockets_drained(&mut self, number: u64, large_requests: u64) {
        self.barrier.on_drained(number, large_requests);
    }

    /// The data plane has disconnected. Nobody knows which appends are in the log, so all partitions are loaded again
    /// when this node leads them again. The clients that waited have been disconnected.
    pub fn on_link_lost(&mut self) {
        self.barrier.cancel();
        self.topics.iter_mut().for_each(|topic| topic.resign_all(&mut self.events));
        self.events.push_back(CoordinatorEvent::LinkLost);
        self.in_flight = InFlight::default();
    }

    pub fn on_appended(&mut self, id: u64, result: Result<Offset, InternalAppendRefusal>, now: Monotonic) {
        let result = match result {
            Ok(base) => AppendResult::Done { base },
            Err(InternalAppendRefusal::Refused { error_code, message }) => {
                if self.refusals.begins(now, error_code) {
                    tracing::warn!(error_code, message, "the data plane refused to append records of a coordinator");
                }
                AppendResult::Refused(ErrorCode::from_code(error_code).unwrap_or(ErrorCode::UnknownServerError))
            }
            Err(InternalAppendRefusal::OtherEpoch { .. }) => AppendResult::OtherEpoch,
            Err(InternalAppendRefusal::Unknown) => AppendResult::Unknown,
        };
        self.events.push_back(CoordinatorEvent::Appended { id: AppendId(id), result });
    }

    pub fn on_read_part(&mut self, id: u64, part: &[u8]) {
        self.in_flight.slices.entry(id).or_default().extend_from_slice(part);
    }

    pub fn on_read(
        &mut self,
        id: u64,
        result: Result<InternalSliceMessage, InternalReadRefusal>,
        link: &mut DataplaneLink,
    ) {
        self.in_flight.reads = self.in_flight.reads.saturating_sub(1);
        self.send_reads(link);
        let mut bytes = self.in_flight.slices.remove(&id).unwrap_or_default();
        let result = match result {
            Ok(InternalSliceMessage { batches, high_watermark, next, .. }) => {
                bytes.extend_from_slice(&batches);
                ReadResult::Slice(LogSlice { batches: bytes.into(), high_watermark, next })
            }
            Err(InternalReadRefusal::OtherEpoch { .. }) => ReadResult::OtherEpoch,
            Err(InternalReadRefusal::OutOfRange { log_start }) => ReadResult::OutOfRange { log_start },
            Err(InternalReadRefusal::Failed { message }) => ReadResult::Failed(message),
        };
        self.events.push_back(CoordinatorEvent::Read { id: ReadId(id), result });
    }

    /// The coordinators' next timer. `None` if timers are about to fire, but wait for requests.
    fn next_timer(&self) -> Option<Monotonic> {
        if self.in_flight.fire_until.is_some() { None } else { self.coordinators.next_timer() }
    }

    /// JoinGroup and SyncGroup are answered when all members have sent theirs. A waiting request must not take the
    /// credit that the others need.
    fn release_credit(&self, event: &CoordinatorEvent, link: &mut DataplaneLink) {
        let CoordinatorEvent::Request(request) = event else { return };
        let waits = matches!(request.body, RequestKind::JoinGroup(_) | RequestKind::SyncGroup(_));
        if let Some(client) = self.in_flight.callers.get(&request.token.0).filter(|_| waits) {
            link.send(ToDataplane::ReleaseCredit { id: client.caller.id });
        }
    }

    fn on_output(&mut self, output: Output, node: &mut Surroundings<'_>) {
        let link = &mut *node.link;
        match output {
            Output::Respond { token, response } => {
                // The caller is unknown if its data plane has disconnected.
                if let Some(client) = self.in_flight.callers.remove(&token.0) {
                    self.in_flight.producers.on_response(client.connection, &response, node.now.monotonic);
                    link.respond(client.caller, &response);
                }
            }
            Output::CreateTopicsAndRespond { token, mut response, topics } => {
                if let Some(client) = self.in_flight.callers.remove(&token.0) {
                    let sender = client.sender.expect("only heartbeats of streams groups create topics");
                    self.streams_topics.create(topics, *sender, &mut response, node);
                    node.link.respond(client.caller, &(*response).into());
                }
            }
            Output::Share(output) => self.share_traffic.on_output(output, node),
            Output::Job(job) => self.jobs.push(job),
            Output::Verified { token, error_codes } => {
                if let Some(id) = self.in_flight.verifications.remove(&token.0) {
                    link.send(ToDataplane::TransactionVerified { id, error_codes });
                }
            }
            Output::AskBroker { to, question } => self.other_brokers.ask(to, question),
            // After `on_link_lost` the coordinators expect no results.
            Output::Append { .. } | Output::Read { .. } | Output::WriteMarkers(_) if !link.is_connected() => {}
            Output::WriteMarkers(markers) => link.send(ToDataplane::WriteMarkers(markers)),
            Output::Append { id, partition, expected_epoch, batches } => {
                link.append(InternalAppendMessage { id: id.0, partition, expected_epoch, batches });
            }
            Output::Read { id, partition, expected_epoch, offset, bytes_max } => {
                let read = InternalReadMessage { id: id.0, partition, expected_epoch, offset, bytes_max };
                self.in_flight.waiting_reads.push_back(read);
                self.send_reads(link);
            }
        }
    }

    fn send_reads(&mut self, link: &mut DataplaneLink) {
        let InFlight { reads, waiting_reads, .. } = &mut self.in_flight;
        while *reads < READS_MAX
            && let Some(read) = waiting_reads.pop_front()
        {
            *reads += 1;
            link.send(ToDataplane::InternalRead(read));
        }
    }
}
