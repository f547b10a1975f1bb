//! The control plane as a whole. It owns the components, gives each event to the one that handles it, and carries out
//! what the components ask for.

use crate::admin::AdminRequests;
use crate::admin::client_request::decode;
use crate::admin::config_changes::StoreCheck;
use crate::balancing::Balancing;
use crate::broker::life_cycle::LifeCycle;
use crate::broker::requests::{BrokerIdentity, is_of_other_node, missing_producer_id_blocks};
use crate::broker::run_record::RunRecord;
use crate::broker::unserved_tail::UnservedTail;
use crate::broker::{Broker, BrokerOutput, ProducerIdUser};
use crate::client_telemetry;
use crate::coordination::Coordination;
use crate::dataplane::link_end::DataplaneLink;
use crate::dead_letters::DeadLetters;
use crate::events::{ControlPlaneEvent, ControlPlaneOptions, ControlPlaneOutputs, DiskWork, ExitReason};
use crate::jobs::{ControlPlaneJob, ControlPlaneJobResult};
use crate::joining::{CaughtUp, JoinChecks};
use crate::metadata::effective_settings::EffectiveSettings;
use crate::metadata::start_error::ControlPlaneStartError;
use crate::metadata::startup::load_metadata;
use crate::network::Network;
use crate::network::sockets::Sockets;
use crate::security::sender::Sender;
use crate::shutdown::{Shutdown, ShutdownProgress, ShutdownStep};
use crate::status::ControlPlaneStatus;
use crate::surroundings::SharedParts;
use crate::tier::{Tiering, missing_tiering};
use base::{Monotonic, NodeId, Now, Random, SHARE_TOPIC, Uuid};
use coordinators::{Coordinators, GroupStatistics, LagReport};
use image::{Credentials, ImageOrigin, Publication, TopicsImage};
use link::{ControlPlaneHello, DataplaneHello, ForwardedRequest, PROTOCOL_VERSION, ToControlPlane, ToDataplane};
use quorum::{DirectoryReader, LoadReport};
use settings::BrokerSettings;
use std::sync::Arc;
use telemetry::{TelemetryReceiver, TelemetrySnapshot};

pub struct ControlPlane {
    node: NodeId,
    /// False on a node that is only a controller. It has no data plane.
    is_broker: bool,
    shared: SharedParts,
    network: Network,
    join_checks: JoinChecks,
    broker: Broker,
    admin: AdminRequests,
    balancing: Balancing,
    coordination: Coordination,
    dead_letters: DeadLetters,
    tiering: Tiering,
    shutdown: Shutdown,
    /// `None` unless `client_telemetry` is set.
    telemetry: Option<TelemetryReceiver>,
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
        let (metadata, report) = load_metadata(&options, directory, now, &mut random)?;
        let record = run_file.map(RunRecord::read);
        let (node, settings) = (options.node, &options.settings);
        let mut seed = || Random::from_seed(random.next_u64());
        let stored = record.as_ref().and_then(|record| record.unserved);
        let log_end = metadata.quorum().log_end().offset;
        let unserved = UnservedTail::at_load(stored, log_end, &report, now.wall);
        let unserved = metadata.is_sole_voter().then_some(unserved);
        let identity = BrokerIdentity::new(node, metadata.cluster_id(), settings);
        let mut life_cycle = LifeCycle::new(identity, record, unserved, seed());
        // The disk does its work in order, so this write precedes those of the quorum.
        let disk = life_cycle.record_load(log_end).map(DiskWork::StoreRun).into_iter().collect();
        let control_plane = ControlPlane {
            node,
            is_broker: settings.cluster().is_broker,
            broker: Broker::new(life_cycle, settings),
            join_checks: JoinChecks::new(run_file.is_none()),
            admin: AdminRequests::new(node),
            balancing: Balancing::default(),
            coordination: Coordination::new(node, settings.clone(), seed()),
            network: Network::new(&metadata, settings, seed()),
            tiering: Tiering::new(node, metadata.cluster_id(), settings, &mut seed, now),
            shared: SharedParts {
                sockets: Sockets::new(metadata.cluster_id()),
                metadata,
                link: DataplaneLink::default(),
                settings: EffectiveSettings::new(node, settings.clone()),
            },
            dead_letters: DeadLetters::new(node, settings),
            shutdown: Shutdown::default(),
            telemetry: settings
                .receives_telemetry()
                .then(|| TelemetryReceiver::new(settings.typed().telemetry_max_bytes, seed())),
            forwarded_requests: 0,
            malformed_requests: 0,
            disk,
            exit: None,
        };
        Ok((control_plane, report))
    }

    pub fn cluster_id(&self) -> &str {
        self.shared.metadata.cluster_id()
    }

    pub fn has_other_nodes(&self) -> bool {
        self.shared.metadata.has_other_nodes()
    }

    /// The settings for TLS and SASL, with those that are stored in the cluster.
    pub fn settings(&self) -> &BrokerSettings {
        self.shared.metadata.rules().stored_settings().unwrap_or(self.shared.settings.current())
    }

    /// With these, peers may log in to a controller listener.
    pub fn credentials(&self) -> Credentials {
        self.shared.metadata.rules().credentials().clone()
    }

    /// From now on, a change of a listener's TLS settings has to pass this check.
    pub fn check_stores_with(&mut self, check: StoreCheck) {
        self.admin.check_stores_with(check);
    }

    /// Why a data plane that has applied the metadata up to this offset would be refused. A node with other
    /// voters gets missing metadata from them.
    pub fn missing_metadata(&self, applied: Option<i64>) -> Option<String> {
        let metadata = &self.shared.metadata;
        self.broker.life_cycle().missing_metadata(applied.filter(|_| metadata.is_sole_voter()), metadata.image())
    }

    /// Handles one event, and returns what the caller has to do.
    pub fn handle(&mut self, event: ControlPlaneEvent, now: Now) -> ControlPlaneOutputs {
        if self.exit.is_some() {
            return ControlPlaneOutputs::default();
        }
        match event {
            ControlPlaneEvent::Message(message) => self.on_message(message, now),
            ControlPlaneEvent::LinkLost => self.on_link_lost(now),
            ControlPlaneEvent::Quorum(event) => self.shared.metadata.handle(event, now),
            ControlPlaneEvent::Network(event) => self.network.on_event(event, &mut self.shared.lend(now)),
            ControlPlaneEvent::Tier(event) => self.tiering.on_process(event, now),
            ControlPlaneEvent::RunStored(Ok(())) => self.broker.life_cycle_mut().on_run_stored(),
            ControlPlaneEvent::RunStored(Err(error)) => {
                self.fail(format!("the file dataplane-run cannot be written: {error}"));
            }
            ControlPlaneEvent::JobDone(ControlPlaneJobResult::Coordinator(result)) => {
                self.coordination.on_job_done(result)
            }
            ControlPlaneEvent::JobDone(ControlPlaneJobResult::DeadLetters(built)) => {
                self.dead_letters.on_built(built, &mut self.shared.lend(now));
            }
            ControlPlaneEvent::JobDone(ControlPlaneJobResult::Balancing(plan)) => self.balancing.on_planned(plan),
            ControlPlaneEvent::MeasureLag { series_max } => self.coordination.measure_lag(series_max),
            ControlPlaneEvent::Stop => self.begin_stop(now),
            ControlPlaneEvent::Time => {}
        }
        self.take_metadata_outputs();
        self.advance(now);
        ControlPlaneOutputs {
            messages: self.shared.link.take_messages(),
            disk: std::mem::take(&mut self.disk),
            network: self.shared.sockets.take_work(),
            tier: self.tiering.take_messages(),
            jobs: self.take_jobs(),
            errors: self.shared.link.take_errors(),
            controller_answers: self.network.take_answers(),
            disconnect: self.shared.link.take_refusal(),
            exit: self.exit.clone(),
        }
    }

    /// When to call `handle` with `ControlPlaneEvent::Time`, if no other event comes before.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let deadlines = [
            self.shared.metadata.next_deadline(),
            self.network.next_deadline(),
            self.broker.next_deadline(self.shared.link.is_connected()),
            self.telemetry.as_ref().and_then(TelemetryReceiver::next_deadline),
            self.admin.next_deadline(),
            self.balancing.next_deadline(),
            self.coordination.next_deadline(),
            self.dead_letters.next_deadline(),
            self.tiering.next_deadline(&self.shared.link),
            self.shutdown.next_deadline(),
        ];
        if self.exit.is_some() { None } else { deadlines.into_iter().flatten().min() }
    }

    /// Clients can be served: the data plane has applied everything that it was sent. A node that is only a controller
    /// is ready when it knows the quorum's leader, and has the metadata.
    pub fn is_ready(&self) -> bool {
        if !self.is_broker {
            let has_metadata = self.shared.metadata.image().features.metadata_version.is_some();
            return has_metadata && self.shared.metadata.quorum().leader().is_some() && !self.shutdown.has_begun();
        }
        let is_up_to_date =
            self.shared.link.is_initialized() && self.shared.link.applied().includes(self.shared.link.sent());
        self.broker.life_cycle().is_unfenced() && is_up_to_date && !self.shutdown.has_begun()
    }

    pub fn status(&self, now: Now) -> ControlPlaneStatus {
        ControlPlaneStatus {
            broker: self.broker.life_cycle().phase(),
            repairs: self.broker.repair_statistics(),
            dead_letters: self.dead_letters.statistics(),
            held_back_topics: self.balancing.held_back_topics(),
            pending_responses: self.admin.held() + self.broker.held(),
            forwarded_requests: self.forwarded_requests,
            malformed_requests: self.malformed_requests,
            ready: self.is_ready(),
            ..ControlPlaneStatus::read(&self.shared.metadata, &self.shared.link, now)
        }
    }

    /// `None` without tiered storage. It visits every replica, so call it only for the metrics.
    pub fn tier_status(&self, now: Now) -> Option<tier_manager::TierStatus> {
        self.tiering.status(now)
    }

    pub fn topics(&self) -> &TopicsImage {
        &self.shared.metadata.image().topics
    }

    /// `None` until a data plane is connected and may get messages.
    pub fn data_cores(&self) -> Option<u16> {
        self.shared.link.hello().filter(|_| self.shared.link.is_initialized()).map(|hello| hello.cores)
    }

    pub fn client_metrics(&self) -> TelemetrySnapshot {
        self.telemetry.as_ref().map(TelemetryReceiver::snapshot).unwrap_or_default()
    }

    /// Visits every group, so call it only for the metrics.
    pub fn group_statistics(&self) -> GroupStatistics {
        self.coordination.coordinators().group_statistics()
    }

    pub fn is_measuring_lag(&self) -> bool {
        self.coordination.coordinators().is_measuring_lag()
    }

    pub fn lag_report(&self, now: Monotonic) -> Option<Arc<LagReport>> {
        self.coordination.coordinators().lag_report(now)
    }

    /// Lets the components work until none has anything left to do. Each may make work for the others.
    fn advance(&mut self, now: Now) {
        self.coordination.advance_timers(now.monotonic, &mut self.shared.link);
        if self.broker.life_cycle().is_unfenced() && self.coordination.asks_for_producer_ids() {
            self.broker.allocate_producer_ids(ProducerIdUser::Coordinators, 1);
        }
        self.tiering.begin_event(&mut self.admin, &mut self.shared.lend(now));
        while self.exit.is_none() {
            let mut has_work = self.shared.metadata.advance_quorum(now);
            self.take_metadata_outputs();
            if let Some(publication) = self.shared.metadata.poll_publication() {
                self.publish(&publication);
                has_work = true;
            }
            self.check_cluster();
            if self.exit.is_some() {
                return;
            }
            // After a pause of the process, this broker's heartbeat must come before the controller ends its session.
            has_work |= self.advance_broker(now);
            has_work |= self.shared.metadata.advance_controller(now);
            has_work |= self.admin.advance(&mut self.shared.lend(now));
            has_work |= self.balancing.advance(self.shutdown.has_begun(), &mut self.shared.lend(now));
            has_work |= self.coordination.advance(&mut self.shared.lend(now));
            has_work |= self.dead_letters.advance(&mut self.shared.lend(now));
            has_work |= self.tiering.advance(&mut self.shared.lend(now));
            if self.coordination.asks_for_share_topic() {
                self.admin.create_topics(&[SHARE_TOPIC.to_owned()], None, &self.shared.lend(now));
            }
            has_work |= self.network.advance(&mut self.shared.lend(now));
            self.take_metadata_outputs();
            has_work |= self.shared.metadata.write_snapshot_if_due(now);
            has_work |= self.advance_shutdown(now);
            if !has_work {
                break;
            }
        }
        if let Some(receiver) = &mut self.telemetry {
            receiver.advance(now.monotonic);
        }
        // While requests wait in memory, further large ones stay with the data plane.
        if self.exit.is_none() && !self.coordination.has_waiting_requests() {
            self.shared.link.request_bodies();
        }
    }

    fn check_cluster(&mut self) {
        let broker = self.broker.life_cycle().has_caught_up();
        let controller = self.network.has_registered(&self.shared.metadata);
        if let Some(reason) = self.join_checks.refusal(&self.shared, CaughtUp { broker, controller }) {
            self.refuse(reason);
        }
    }

    fn take_jobs(&mut self) -> Vec<ControlPlaneJob> {
        let letters = self.dead_letters.take_jobs().into_iter().map(Box::new).map(ControlPlaneJob::DeadLetters);
        let plan = self.balancing.take_job().map(ControlPlaneJob::Balancing);
        self.coordination.take_jobs().into_iter().map(ControlPlaneJob::Coordinator).chain(letters).chain(plan).collect()
    }

    fn take_metadata_outputs(&mut self) {
        let outputs = self.shared.metadata.take_outputs();
        self.disk.extend(outputs.disk);
        if let Some(publication) = outputs.snapshot {
            self.publish(&publication);
            // A snapshot only lacks topics. Whether they were deleted depends on its lineage.
            self.shared.metadata.forget_removed_until(publication.image.provenance.offset);
        }
        if let Some(reason) = outputs.refusal {
            self.refuse(reason);
        }
        if let Some(error) = outputs.fault {
            self.fail(error);
        }
    }

    /// Gives a new image to everyone who needs it.
    fn publish(&mut self, publication: &Publication) {
        if let Some(receiver) = &mut self.telemetry {
            client_telemetry::update_subscriptions(receiver, publication);
        }
        if self.shared.settings.on_publication(publication) {
            self.balancing.on_settings_changed();
            self.coordination.on_settings_changed(self.shared.settings.current().clone());
        }
        self.coordination.on_publication(publication, self.shared.settings.current());
        self.broker.on_publication(publication);
        self.tiering.on_publication(publication, self.shared.settings.current());
        if !self.is_broker {
            self.shared.metadata.forget_removed_until(i64::MAX);
        }
        let Some(hello) = self.shared.link.hello().filter(|_| self.shared.link.is_initialized()) else { return };
        // The partitions that the image assigns to this id are now meant for the other node.
        if publication.image.cluster.broker(self.node).is_some_and(|known| is_of_other_node(known, hello)) {
            return self.refuse(format!(
                "another node has registered as broker {}; give each node its own node.id",
                self.node
            ));
        }
        // A snapshot may end below the high watermark. It is still newer than the caught-up image that was sent first.
        let origin = ImageOrigin { caught_up: true, ..self.shared.metadata.image_origin() };
        self.shared.link.send_changes(publication, self.node, &origin);
        self.shared.settings.report_invalid(&publication.image, publication.delta.configs.iter());
    }

    fn refuse(&mut self, reason: String) {
        self.exit.get_or_insert(ExitReason::Refused(reason));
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
        if !self.shared.link.on_heard(now.monotonic) && !matches!(message, ToControlPlane::Hello(_)) {
            return;
        }
        let Some(message) = self.dead_letters.take_own(message, &self.shared.lend(now)) else { return };
        let Some(message) = self.tiering.take_own(message, now) else { return };
        match message {
            ToControlPlane::Hello(hello) => self.on_hello(*hello, now),
            ToControlPlane::StoredPartitions { partitions, last } => self.shared.link.on_stored(partitions, last),
            ToControlPlane::Forward(request) => {
                if let Some(request) = self.shared.link.admit_request(*request) {
                    self.on_request(request, now);
                }
            }
            ToControlPlane::ForwardLarge { request, body_bytes } => {
                self.shared.link.large_requests().announce(request, body_bytes);
            }
            ToControlPlane::BodyPart { id, bytes } => match self.shared.link.large_requests().take_part(id, &bytes) {
                Ok(None) => {}
                Ok(Some(request)) => self.on_request(request, now),
                Err(error) => self.shared.link.refuse(error),
            },
            ToControlPlane::BodyCancelled { id } => self.shared.link.large_requests().cancel(id),
            ToControlPlane::ConnectionClosed(id) => {
                if let Some(receiver) = &mut self.telemetry {
                    receiver.on_connection_closed(id);
                }
            }
            ToControlPlane::ReplicaReports(reports) => self.broker.on_reports(&reports, now.monotonic),
            ToControlPlane::Pong(_) | ToControlPlane::Usage(_) | ToControlPlane::Tier(_) => {}
            ToControlPlane::AutoCreateTopics { topics, principal, token_authenticated, client_host, client_id } => {
                match Sender::parse(&principal, token_authenticated, &client_host, client_id) {
                    Ok(sender) => self.admin.create_topics(&topics, Some(sender), &self.shared.lend(now)),
                    Err(error) => tracing::error!(error, "topics are not created on use; this is a bug in Pollux"),
                }
            }
            ToControlPlane::AssignmentsApplied { metadata_offset } => {
                self.shared.link.on_assignments_applied(metadata_offset);
                self.shared.metadata.forget_removed_until(self.shared.link.applied().assignments);
                self.coordination.on_assignments_applied();
            }
            ToControlPlane::ViewApplied { metadata_offset } => self.shared.link.on_view_applied(metadata_offset),
            ToControlPlane::InternalAppended { id, result } => self.coordination.on_appended(id, result, now.monotonic),
            ToControlPlane::InternalReadPart { id, bytes } => self.coordination.on_read_part(id, &bytes),
            ToControlPlane::InternalRead { id, result } => self.coordination.on_read(id, result, &mut self.shared.link),
            // `serve` allocates what a data plane lacks when it connects.
            ToControlPlane::RequestProducerIds if !self.shared.link.is_initialized() => {}
            ToControlPlane::RequestProducerIds => self.broker.allocate_producer_ids(ProducerIdUser::Dataplane, 1),
            ToControlPlane::ProposeIsr(proposals) => self.broker.propose_isr(proposals),
            ToControlPlane::DirectoryFailed { directory, reason } => {
                tracing::error!(%directory, reason, "a directory of the data plane has failed");
                if self.shared.link.hello().is_some_and(|hello| hello.directories.contains(&directory)) {
                    self.broker.life_cycle_mut().on_directory_failed(directory);
                }
            }
            ToControlPlane::VerifyTransaction(verification) => self.coordination.verify(verification),
            ToControlPlane::MarkersWritten { id, error_codes } => self.coordination.on_markers_written(id, error_codes),
            ToControlPlane::Stopped => {
                tracing::info!("the data plane has stopped");
                self.disk.extend(self.broker.life_cycle_mut().record_flush().map(DiskWork::StoreRun));
                self.shutdown.on_dataplane_stopped();
            }
            ToControlPlane::Share(message) => self.coordination.on_share_message(message),
            ToControlPlane::SocketsDrained(number) => {
                self.coordination.on_sockets_drained(number, self.shared.link.large_requests().announced());
            }
        }
    }

    fn on_hello(&mut self, hello: DataplaneHello, now: Now) {
        if let Some(reason) = self.shared.link.hello_error(&hello, self.cluster_id(), self.node) {
            return self.shared.link.refuse(reason);
        }
        self.shared.link.connect(hello, now.monotonic);
        self.broker.life_cycle_mut().on_connection_changed();
    }

    fn on_link_lost(&mut self, now: Now) {
        // During a stop the data plane ends first. The supervisor reports if it has failed.
        if self.shared.link.disconnect() && !self.shutdown.has_begun() {
            tracing::warn!("lost the connection to the data plane");
        }
        if let Some(receiver) = &mut self.telemetry {
            receiver.on_link_lost();
        }
        self.admin.on_link_lost(&mut self.shared.sockets);
        self.broker.on_link_lost(&mut self.shared.lend(now));
        self.coordination.on_link_lost();
        self.dead_letters.on_link_lost(&mut self.shared.lend(now));
        self.tiering.on_link_lost(now);
    }

    /// Sends the data plane hello and its images, and handles the requests that have waited for that.
    fn serve(&mut self, incarnation: Uuid, now: Now) {
        let Some(hello) = self.shared.link.hello().filter(|_| !self.shared.link.is_initialized()) else { return };
        if let Some(reason) = missing_tiering(self.node, self.shared.metadata.image(), self.shared.settings.current()) {
            return self.refuse(reason);
        }
        let (known, producer_ids) = (hello.assignments_offset, hello.producer_ids_in_hand);
        self.shared.link.send(ToDataplane::Hello(ControlPlaneHello {
            protocol_version: PROTOCOL_VERSION,
            cluster_id: self.shared.metadata.cluster_id().to_owned(),
            node_id: self.node,
            incarnation,
        }));
        let (origin, image) = (self.shared.metadata.image_origin(), self.shared.metadata.image());
        // A new run does not know which removals the last run had recorded, so it gets all that are still in memory.
        let removed = self.shared.metadata.removed_since(known.unwrap_or(-1));
        self.shared.link.send_images(image, removed, self.broker.life_cycle().strays_in_doubt(), self.node, &origin);
        self.shared.settings.report_invalid(image, image.configs.keys());
        tracing::debug!(
            metadata_offset = image.provenance.offset,
            "sent the data plane its partitions and the cluster's metadata"
        );
        if self.shared.metadata.has_other_nodes() {
            self.shared.link.send(ToDataplane::SessionRenewed);
        }
        self.broker.allocate_producer_ids(ProducerIdUser::Dataplane, missing_producer_id_blocks(producer_ids));
        for request in self.shared.link.take_early_requests() {
            self.on_request(request, now);
        }
    }
}

/// Requests of clients.
impl ControlPlane {
    fn on_request(&mut self, forwarded: ForwardedRequest, now: Now) {
        self.forwarded_requests += 1;
        let request = match decode(&forwarded) {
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
        let caller = request.caller;
        if Coordinators::serves(caller.api) {
            self.coordination.request(&forwarded, request, self.shared.metadata.rules().authorizer());
        } else if AdminRequests::serves(caller.api) {
            self.admin.request(forwarded, request, &mut self.shared.lend(now));
        } else if let Some(receiver) = self.telemetry.as_mut().filter(|_| client_telemetry::APIS.contains(&caller.api))
        {
            client_telemetry::respond(receiver, &forwarded, &request, &mut self.shared.lend(now));
        } else {
            tracing::error!(api = %caller.api, "the data plane forwarded a request that the control plane does not serve; this is a bug in Pollux; closing the client's connection");
            self.reject(caller.id);
        }
    }

    fn reject(&mut self, id: u64) {
        self.malformed_requests += 1;
        self.shared.link.close_client(id);
    }
}

/// This node's broker, and the stop.
impl ControlPlane {
    fn advance_broker(&mut self, now: Now) -> bool {
        let has_work = self.broker.advance(&mut self.shared.lend(now));
        for output in self.broker.take_outputs() {
            match output {
                BrokerOutput::StoreRun(content) => self.disk.push(DiskWork::StoreRun(content)),
                BrokerOutput::Serve { incarnation } => self.serve(incarnation, now),
                BrokerOutput::ProducerIds { first, count } => self.coordination.on_producer_ids(first, count),
                BrokerOutput::Fail(error) => self.fail(error),
                BrokerOutput::Refuse(reason) => self.refuse(reason),
            }
        }
        has_work
    }

    fn begin_stop(&mut self, now: Now) {
        let settings = self.shared.settings.current();
        // The supervisor chooses its deadline in the same way.
        if self.shutdown.begin(now.monotonic, settings.cluster().has_peers || self.has_other_nodes()) {
            tracing::info!("stopping");
            let is_controlled = settings.typed().controlled_shutdown_enable || !self.shared.metadata.has_other_nodes();
            self.broker.life_cycle_mut().leave(is_controlled);
            self.shared.metadata.begin_stop();
        }
    }

    fn advance_shutdown(&mut self, now: Now) -> bool {
        let progress = ShutdownProgress {
            broker_has_left: self.broker.life_cycle().has_left(),
            dataplane_is_served: self.shared.link.is_initialized(),
            dataplane_is_connected: self.shared.link.is_connected(),
            metadata_is_closed: self.shared.metadata.is_closed(now),
        };
        let Some(step) = self.shutdown.advance(now.monotonic, progress) else { return false };
        match step {
            ShutdownStep::StopDataplane if self.shared.link.is_initialized() => {
                self.shared.link.send(ToDataplane::Stop)
            }
            ShutdownStep::StopDataplane => {}
            ShutdownStep::CloseMetadata => {
                self.shared.metadata.close(now);
                self.take_metadata_outputs();
            }
            ShutdownStep::Exit(ExitReason::Fault(error)) => self.fail(error),
            ShutdownStep::Exit(reason) => self.exit = Some(reason),
        }
        true
    }
}
