//! The control plane as a whole. It owns the components, gives each event to the one that handles it, and carries out
//! what the components ask for.

use crate::broker::{Broker, BrokerAction, BrokerContext};
use crate::broker_requests::{BrokerIdentity, log_isr_error, missing_producer_id_blocks, producer_id_block};
use crate::client_request::{decode, is_for_controller};
use crate::config_changes::ScreenedResources;
use crate::coordination::Coordination;
use crate::dataplane_link::{Caller, DataplaneLink};
use crate::effective_settings::EffectiveSettings;
use crate::events::{ControlPlaneEvent, ControlPlaneOptions, ControlPlaneOutputs, DiskWork, ExitReason};
use crate::find_coordinator::{coordinator_kind, find_coordinator};
use crate::metadata_pipeline::MetadataPipeline;
use crate::metadata_startup::{ControlPlaneStartError, load_metadata};
use crate::pending_responses::{PendingResponses, Requester};
use crate::refusal_log::RefusalLog;
use crate::run_record::RunRecord;
use crate::shutdown::{Shutdown, ShutdownProgress, ShutdownStep};
use crate::status::ControlPlaneStatus;
use crate::stray_partitions::StrayPartitions;
use crate::topic_creation::TopicCreation;
use crate::unserved_tail::UnservedTail;
use base::{Monotonic, Now, Random, Uuid};
use controller::ReadContext;
use coordinators::Coordinators;
use image::Publication;
use link::{ControlPlaneHello, DataplaneHello, ForwardedRequest, PROTOCOL_VERSION, ToControlPlane, ToDataplane};
use quorum::protocol::describe_quorum_response;
use quorum::{DirectoryReader, LoadReport};
use std::time::Duration;
use wire::messages::FindCoordinatorRequest;
use wire::messages::alter_partition_request::PartitionData;
use wire::{RequestKind, ResponseKind};

pub struct ControlPlane {
    options: ControlPlaneOptions,
    cluster_id: String,
    metadata: MetadataPipeline,
    settings: EffectiveSettings,
    link: DataplaneLink,
    broker: Broker,
    responses: PendingResponses,
    coordination: Coordination,
    topic_creation: TopicCreation,
    refusals: RefusalLog,
    strays: StrayPartitions,
    shutdown: Shutdown,
    forwarded_requests: u64,
    malformed_requests: u64,
    disk: Vec<DiskWork>,
    exit: Option<ExitReason>,
}

impl ControlPlane {
    /// Loads a formatted directory. `run_file` is the content of `RUN_FILE`, if that file exists.
    pub fn load(
        options: ControlPlaneOptions,
        directory: &dyn DirectoryReader,
        run_file: Option<&[u8]>,
        now: Now,
        mut random: Random,
    ) -> Result<(ControlPlane, LoadReport), ControlPlaneStartError> {
        let (metadata, cluster_id, report) = load_metadata(&options, directory, now, &mut random)?;
        let record = run_file.map(RunRecord::read);
        let (node, settings) = (options.node, &options.settings);
        let mut seed = || Random::from_seed(random.next_u64());
        let stored = record.as_ref().and_then(|record| record.unserved);
        let unserved = UnservedTail::at_load(stored, metadata.quorum().log_end().offset, &report, now.wall);
        let mut broker = Broker::new(BrokerIdentity::new(node, &cluster_id, settings), record, unserved, seed());
        // The disk does its work in order, so this write precedes those of the quorum.
        let disk = broker.record_unserved_tail().map(DiskWork::StoreRun).into_iter().collect();
        let control_plane = ControlPlane {
            metadata,
            settings: EffectiveSettings::new(node, settings.clone()),
            link: DataplaneLink::default(),
            broker,
            responses: PendingResponses::default(),
            coordination: Coordination::new(node, settings.clone(), seed()),
            topic_creation: TopicCreation::default(),
            refusals: RefusalLog::default(),
            strays: StrayPartitions::default(),
            shutdown: Shutdown::default(),
            forwarded_requests: 0,
            malformed_requests: 0,
            disk,
            exit: None,
            cluster_id,
            options,
        };
        Ok((control_plane, report))
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Why a data plane that has applied the metadata up to this offset would be refused.
    pub fn missing_metadata(&self, applied: Option<i64>) -> Option<String> {
        self.broker.missing_metadata(applied, self.metadata.image())
    }

    /// Handles one event, and returns what the caller has to do.
    pub fn handle(&mut self, event: ControlPlaneEvent, now: Now) -> ControlPlaneOutputs {
        if self.exit.is_some() {
            return ControlPlaneOutputs::default();
        }
        match event {
            ControlPlaneEvent::Message(message) => self.on_message(message, now),
            ControlPlaneEvent::LinkLost => self.on_link_lost(),
            ControlPlaneEvent::Quorum(event) => {
                self.metadata.handle(event, now);
                self.take_metadata_outputs();
            }
            ControlPlaneEvent::RunStored(Ok(())) => self.broker.on_run_stored(),
            ControlPlaneEvent::RunStored(Err(error)) => {
                self.fail(format!("the file dataplane-run cannot be written: {error}"));
            }
            ControlPlaneEvent::Stop => self.begin_stop(now),
            ControlPlaneEvent::Time | ControlPlaneEvent::Network(_) => {}
        }
        self.advance(now);
        ControlPlaneOutputs {
            messages: self.link.take_messages(),
            disk: std::mem::take(&mut self.disk),
            network: Vec::new(),
            disconnect: self.link.take_refusal(),
            exit: self.exit.clone(),
        }
    }

    /// When to call `handle` with `ControlPlaneEvent::Time`, if no other event comes before.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        // Without data plane or controller the broker can do nothing.
        let can_advance = self.link.is_connected() && self.metadata.is_controller();
        let deadlines = [
            self.metadata.next_deadline(),
            self.broker.next_deadline().filter(|_| can_advance),
            self.coordination.next_deadline(),
            self.shutdown.next_deadline(),
        ];
        if self.exit.is_some() { None } else { deadlines.into_iter().flatten().min() }
    }

    /// Clients can be served: the data plane has applied everything that it was sent.
    pub fn is_ready(&self) -> bool {
        let is_up_to_date = self.link.is_initialized() && self.link.applied().includes(self.link.sent());
        self.broker.is_unfenced() && is_up_to_date && !self.shutdown.has_begun()
    }

    pub fn status(&self, now: Now) -> ControlPlaneStatus {
        ControlPlaneStatus {
            broker: self.broker.phase(),
            stray_partitions: self.strays.count(),
            pending_responses: self.responses.len(),
            forwarded_requests: self.forwarded_requests,
            malformed_requests: self.malformed_requests,
            ready: self.is_ready(),
            ..ControlPlaneStatus::read(&self.metadata, &self.link, now)
        }
    }

    /// Lets the components work until none has anything left to do. Each may make work for the others.
    fn advance(&mut self, now: Now) {
        self.coordination.advance_timers(now.monotonic, &mut self.link);
        if self.broker.is_unfenced() && self.metadata.is_controller() && self.coordination.asks_for_producer_ids() {
            self.allocate_producer_ids(1, Requester::TransactionalProducerIds, now);
        }
        while self.exit.is_none() {
            let mut has_work = self.metadata.advance_quorum(now);
            self.take_metadata_outputs();
            // After a pause of the process, this broker's heartbeat must come before the controller ends its session.
            has_work |= self.metadata.is_controller() && self.with_broker(now, Broker::advance);
            has_work |= self.metadata.advance_controller(now);
            if let Some(publication) = self.metadata.poll_publication() {
                self.publish(&publication);
                has_work = true;
            }
            has_work |= self.advance_responses(now);
            has_work |= self.coordination.advance(now, self.metadata.image(), &mut self.link);
            has_work |= self.advance_shutdown(now);
            if !has_work {
                break;
            }
        }
        if self.exit.is_none() {
            self.metadata.write_snapshot_if_due(now);
            self.take_metadata_outputs();
            // While requests wait in memory, further large ones stay with the data plane.
            if !self.coordination.has_waiting_requests() {
                self.link.request_bodies();
            }
        }
    }

    fn take_metadata_outputs(&mut self) {
        let outputs = self.metadata.take_outputs();
        self.disk.extend(outputs.disk);
        if let Some(publication) = outputs.snapshot {
            self.publish(&publication);
        }
        if outputs.uncommitted_lost {
            self.fail_uncommitted();
        }
        if let Some(error) = outputs.fault {
            self.fail(error);
        }
    }

    /// Gives a new image to everyone who needs it.
    fn publish(&mut self, publication: &Publication) {
        if self.settings.on_publication(publication) {
            self.coordination.on_settings_changed(self.settings.current().clone());
        }
        self.coordination.on_publication(publication, self.settings.current());
        if self.link.is_initialized() {
            let origin = self.metadata.image_origin(&self.cluster_id, self.options.node);
            self.link.send_changes(publication, self.options.node, &origin);
            self.settings.report_invalid(&publication.image, publication.delta.configs.iter());
        }
    }

    fn fail(&mut self, error: String) {
        if self.exit.is_none() {
            tracing::error!(
                error,
                "the control plane ends because of this error; unless the node is stopping, `pollux start` starts it again"
            );
            self.exit = Some(ExitReason::Fault(error));
        }
    }
}

/// The connection to the data plane.
impl ControlPlane {
    fn on_message(&mut self, message: ToControlPlane, now: Now) {
        if !self.link.on_heard(now.monotonic) && !matches!(message, ToControlPlane::Hello(_)) {
            return;
        }
        match message {
            ToControlPlane::Hello(hello) => self.on_hello(*hello, now),
            ToControlPlane::StoredPartitions { partitions, last } => {
                self.strays.add_stored(partitions, last);
                self.check_strays();
            }
            ToControlPlane::Forward(request) => {
                if let Some(request) = self.link.admit_request(*request) {
                    self.on_request(request, now);
                }
            }
            ToControlPlane::ForwardLarge { request, body_bytes } => {
                self.link.large_requests().announce(request, body_bytes);
            }
            ToControlPlane::BodyPart { id, bytes } => match self.link.large_requests().take_part(id, &bytes) {
                Ok(None) => {}
                Ok(Some(request)) => self.on_request(request, now),
                Err(error) => self.link.refuse(error),
            },
            ToControlPlane::BodyCancelled { id } => self.link.large_requests().cancel(id),
            ToControlPlane::ConnectionClosed(_) | ToControlPlane::Pong(_) => {}
            ToControlPlane::AutoCreateTopics { topics, .. } => self.create_topics(&topics, now),
            ToControlPlane::AssignmentsApplied { metadata_offset } => {
                self.link.on_assignments_applied(metadata_offset);
                self.metadata.forget_removed_until(self.link.applied().assignments);
                self.coordination.on_assignments_applied();
            }
            ToControlPlane::ViewApplied { metadata_offset } => self.link.on_view_applied(metadata_offset),
            ToControlPlane::InternalAppended { id, result } => self.coordination.on_appended(id, result, now.monotonic),
            ToControlPlane::InternalReadPart { id, bytes } => self.coordination.on_read_part(id, &bytes),
            ToControlPlane::InternalRead { id, result } => self.coordination.on_read(id, result, &mut self.link),
            ToControlPlane::RequestProducerIds => self.allocate_producer_ids(1, Requester::ProducerIds, now),
            ToControlPlane::ProposeIsr(proposals) => {
                for link::IsrProposal { partition, leader_epoch: epoch, partition_epoch, members } in proposals {
                    let isr: Vec<_> = members.iter().map(|member| member.node).collect();
                    let Some(broker_epoch) = self.broker.epoch() else { return };
                    let proposal = PartitionData {
                        partition_index: partition.index.0,
                        leader_epoch: epoch.0,
                        partition_epoch: partition_epoch.0,
                        ..Default::default()
                    };
                    let cluster = &self.metadata.image().cluster;
                    let identity = self.broker.identity();
                    let request = identity.alter_partition(broker_epoch, partition, proposal, &isr, cluster);
                    self.ask_as_broker(&request.into(), Requester::Isr(partition), now);
                }
            }
            ToControlPlane::DirectoryFailed { directory, reason } => {
                tracing::error!(%directory, reason, "a directory of the data plane has failed");
                if self.link.hello().is_some_and(|hello| hello.directories.contains(&directory)) {
                    self.broker.on_directory_failed(directory);
                }
            }
            ToControlPlane::VerifyTransaction(verification) => self.coordination.verify(verification),
            ToControlPlane::MarkersWritten { id, error_codes } => self.coordination.on_markers_written(id, error_codes),
            ToControlPlane::Stopped => {
                tracing::info!("the data plane has stopped");
                self.shutdown.on_dataplane_stopped();
            }
            ToControlPlane::SocketsDrained(number) => {
                self.coordination.on_sockets_drained(number, self.link.large_requests().announced());
            }
        }
    }

    fn on_hello(&mut self, hello: DataplaneHello, now: Now) {
        if let Some(reason) = self.link.hello_error(&hello, &self.cluster_id, self.options.node) {
            return self.link.refuse(reason);
        }
        self.link.connect(hello, now.monotonic);
        self.strays = StrayPartitions::default();
        self.broker.on_connection_changed();
    }

    fn on_link_lost(&mut self) {
        // During a stop the data plane ends first. The supervisor reports if it has failed.
        if self.link.disconnect() && !self.shutdown.has_begun() {
            tracing::warn!("lost the connection to the data plane");
        }
        self.strays = StrayPartitions::default();
        self.responses.drop_clients();
        self.broker.on_connection_changed();
        self.coordination.on_link_lost();
    }

    /// Sends the data plane hello and its images, and handles the requests that have waited for that.
    fn serve(&mut self, incarnation: Uuid, now: Now) {
        let Some(hello) = self.link.hello().filter(|_| !self.link.is_initialized()) else { return };
        let (known, producer_ids) = (hello.assignments_offset, hello.producer_ids_in_hand);
        self.link.send(ToDataplane::Hello(ControlPlaneHello {
            protocol_version: PROTOCOL_VERSION,
            cluster_id: self.cluster_id.clone(),
            node_id: self.options.node,
            incarnation,
        }));
        let (origin, image) = (self.metadata.image_origin(&self.cluster_id, self.options.node), self.metadata.image());
        // A new run does not know which removals the last run had recorded, so it gets all that are still in memory.
        let removed = self.metadata.removed_since(known.unwrap_or(-1));
        self.link.send_images(image, removed, self.options.node, &origin);
        self.settings.report_invalid(image, image.configs.keys());
        tracing::debug!(
            metadata_offset = image.provenance.offset,
            "sent the data plane its partitions and the cluster's metadata"
        );
        self.check_strays();
        self.allocate_producer_ids(missing_producer_id_blocks(producer_ids), Requester::ProducerIds, now);
        for request in self.link.take_early_requests() {
            self.on_request(request, now);
        }
    }

    fn check_strays(&mut self) {
        if self.link.is_initialized() {
            self.strays.check(&self.metadata.image().topics, self.options.node);
        }
    }
}

/// Requests of clients and of this node's broker.
impl ControlPlane {
    fn on_request(&mut self, forwarded: ForwardedRequest, now: Now) {
        self.forwarded_requests += 1;
        let (caller, request) = match decode(&forwarded) {
            Ok(decoded) => decoded,
            Err(error) => {
                tracing::warn!(
                    error,
                    client = forwarded.client_host,
                    "a request cannot be decoded; closing the client's connection"
                );
                return self.reject(forwarded.id);
            }
        };
        if let Some(response) = controller::timeout_response(caller.version, &request) {
            self.refusals.on_response(&forwarded, &request, &response, now.monotonic);
            return self.link.respond(caller, &response);
        }
        let reading = ReadContext {
            image: self.metadata.image(),
            settings: self.settings.current(),
            node: self.options.node,
            listener: &forwarded.listener_name,
        };
        match request {
            RequestKind::DescribeConfigs(request) => {
                let response = reading.describe_configs(&request);
                self.link.respond(caller, &response.into());
            }
            RequestKind::ListConfigResources(request) => {
                let response = reading.list_config_resources(caller.version, &request);
                self.link.respond(caller, &response.into());
            }
            RequestKind::IncrementalAlterConfigs(mut request) => {
                let screened = ScreenedResources::screen_incremental(&mut request, &reading);
                self.ask_for_client(caller, &forwarded, &request.into(), Some(screened), now);
            }
            RequestKind::AlterConfigs(mut request) => {
                let screened = ScreenedResources::screen_replacing(&mut request, &reading);
                self.ask_for_client(caller, &forwarded, &request.into(), Some(screened), now);
            }
            RequestKind::FindCoordinator(request) => self.find_coordinator(caller, &request, &forwarded, now),
            RequestKind::DescribeQuorum(request) => {
                let described = self.metadata.quorum().describe(now);
                let response = describe_quorum_response(&request, described.as_ref(), caller.version);
                self.link.respond(caller, &response.into());
            }
            request if Coordinators::serves(caller.api) => self.coordination.request(caller, &forwarded, request),
            request if is_for_controller(caller.api) => self.ask_for_client(caller, &forwarded, &request, None, now),
            _ => {
                tracing::error!(api = %caller.api, "the data plane forwarded a request that the control plane does not serve; this is a bug in Pollux; closing the client's connection");
                self.reject(caller.id);
            }
        }
    }

    fn reject(&mut self, id: u64) {
        self.malformed_requests += 1;
        self.link.close_client(id);
    }

    /// Passes a client's request to the controller. `screened` has the resources of a change of settings.
    fn ask_for_client(
        &mut self,
        caller: Caller,
        from: &ForwardedRequest,
        request: &RequestKind,
        screened: Option<ScreenedResources>,
        now: Now,
    ) {
        if let Some(response) = screened.as_ref().and_then(|screened| screened.response_if_all_refused(caller.api)) {
            self.refusals.on_response(from, request, &response, now.monotonic);
            return self.link.respond(caller, &response);
        }
        let (offset, mut response) = self.metadata.request(caller.version, request, now);
        if let Some(screened) = screened {
            response = screened.complete(response);
        }
        self.refusals.on_response(from, request, &response, now.monotonic);
        self.responses.await_commit(offset, Requester::Client(caller), response);
    }

    fn find_coordinator(
        &mut self,
        caller: Caller,
        request: &FindCoordinatorRequest,
        from: &ForwardedRequest,
        now: Now,
    ) {
        if let Some(kind) = coordinator_kind(request, caller.version) {
            self.create_topics(&[kind.topic().to_owned()], now);
        }
        let response = find_coordinator(request, caller.version, self.metadata.image(), from);
        self.link.respond(caller, &response.into());
    }

    /// Creates those of the topics that do not exist.
    fn create_topics(&mut self, names: &[String], now: Now) {
        if !self.metadata.is_controller() {
            return;
        }
        let (topics, settings) = (&self.metadata.image().topics, self.settings.current());
        if let Some(request) = self.topic_creation.create(names, topics, settings) {
            let names = request.topics.iter().map(|topic| topic.name.to_string()).collect();
            self.ask_as_broker(&request.into(), Requester::TopicCreation(names), now);
        }
    }

    fn allocate_producer_ids(&mut self, blocks: u32, requester: Requester, now: Now) {
        let Some(epoch) = self.broker.epoch() else { return };
        let request = self.broker.identity().producer_ids(epoch).into();
        for _ in 0..blocks {
            self.ask_as_broker(&request, requester.clone(), now);
        }
    }

    fn ask_as_broker(&mut self, request: &RequestKind, requester: Requester, now: Now) {
        let (offset, response) = self.metadata.request(request.api().stable_versions().max, request, now);
        self.responses.await_commit(offset, requester, response);
    }

    /// Passes on the responses that have waited long enough. Returns true if there were any.
    fn advance_responses(&mut self, now: Now) -> bool {
        let mut has_any = false;
        let published = self.metadata.image().provenance.offset;
        while let Some((requester, response)) = self.responses.next_committed(published) {
            self.on_committed(requester, response, now);
            has_any = true;
        }
        while let Some((caller, response)) = self.responses.next_applied(self.link.applied()) {
            self.link.respond(caller, &response);
            has_any = true;
        }
        has_any
    }

    /// The records of a response are committed and published.
    fn on_committed(&mut self, requester: Requester, response: ResponseKind, now: Now) {
        match (requester, response) {
            (Requester::Client(caller), response) => self.responses.await_apply(self.link.sent(), caller, response),
            (Requester::Broker(step), response) => {
                self.with_broker(now, |broker, context| broker.on_response(step, &response, context));
            }
            (Requester::ProducerIds, ResponseKind::AllocateProducerIds(response)) => {
                if let Some((first, count)) = producer_id_block(&response).filter(|_| self.link.is_initialized()) {
                    self.link.send(ToDataplane::ProducerIds { first, count });
                }
            }
            (Requester::TransactionalProducerIds, ResponseKind::AllocateProducerIds(response)) => {
                self.coordination.on_producer_ids(producer_id_block(&response));
            }
            (Requester::TopicCreation(names), ResponseKind::CreateTopics(response)) => {
                self.topic_creation.on_response(&names, &response);
                self.refusals.on_creation_on_use(&response, now.monotonic);
            }
            (Requester::Isr(partition), ResponseKind::AlterPartition(response)) => log_isr_error(partition, &response),
            (requester, response) => unreachable!("{:?} is no response for {requester:?}", response.api()),
        }
    }

    /// The records of these requests are lost, so the requests have failed.
    fn fail_uncommitted(&mut self) {
        for requester in self.responses.take_uncommitted() {
            match requester {
                Requester::Client(caller) => self.link.close_client(caller.id),
                Requester::Broker(_) => self.broker.start_over(),
                Requester::TopicCreation(names) => self.topic_creation.on_lost(&names),
                Requester::TransactionalProducerIds => self.coordination.on_producer_ids(None),
                Requester::ProducerIds | Requester::Isr(_) => {}
            }
        }
    }
}

/// This node's broker, and the stop.
impl ControlPlane {
    /// Calls the broker if a data plane is connected, and carries out its actions. Returns true if there were any.
    fn with_broker(
        &mut self,
        now: Now,
        call: impl FnOnce(&mut Broker, &BrokerContext<'_>) -> Vec<BrokerAction>,
    ) -> bool {
        let Some(hello) = self.link.hello() else { return false };
        let settings = self.settings.current();
        let session = u64::try_from(settings.typed().broker_session_timeout_ms).unwrap_or(0);
        let context = BrokerContext {
            now: now.monotonic,
            hello,
            image: self.metadata.image(),
            settings,
            is_settled: self.metadata.is_settled(),
            has_caught_up: self.metadata.has_caught_up(),
            dataplane_is_silent: self.link.is_silent(now.monotonic, Duration::from_millis(session)),
        };
        let actions = call(&mut self.broker, &context);
        let has_any = !actions.is_empty();
        for action in actions {
            self.on_broker_action(action, now);
        }
        has_any
    }

    fn on_broker_action(&mut self, action: BrokerAction, now: Now) {
        match action {
            BrokerAction::Request(step, request) => self.ask_as_broker(&request, Requester::Broker(step), now),
            BrokerAction::StoreRun(content) => self.disk.push(DiskWork::StoreRun(content)),
            BrokerAction::PingDataplane => self.link.ping(),
            BrokerAction::Serve { incarnation } => self.serve(incarnation, now),
            BrokerAction::RefuseDataplane(reason) => self.link.refuse(reason),
            BrokerAction::Fail(error) => self.fail(error),
        }
    }

    fn begin_stop(&mut self, now: Now) {
        if self.shutdown.begin(now.monotonic) {
            tracing::info!("stopping");
            self.broker.leave();
            self.metadata.begin_stop();
        }
    }

    fn advance_shutdown(&mut self, now: Now) -> bool {
        let progress = ShutdownProgress {
            broker_has_left: self.broker.has_left(),
            dataplane_is_served: self.link.is_initialized(),
            dataplane_is_connected: self.link.is_connected(),
            metadata_is_closed: self.metadata.is_closed(now),
        };
        let Some(step) = self.shutdown.advance(now.monotonic, progress) else { return false };
        match step {
            ShutdownStep::StopDataplane if self.link.is_initialized() => self.link.send(ToDataplane::Stop),
            ShutdownStep::StopDataplane => {}
            ShutdownStep::CloseMetadata => {
                self.metadata.close(now);
                self.take_metadata_outputs();
            }
            ShutdownStep::Exit(ExitReason::Stopped) => self.exit = Some(ExitReason::Stopped),
            ShutdownStep::Exit(ExitReason::Fault(error)) => self.fail(error),
        }
        true
    }
}
