//! The control plane as a whole. It owns the components, gives each event to the one that handles it, and carries out
//! what the components ask for.

use crate::admin::AdminRequests;
use crate::admin::config_changes::StoreCheck;
use crate::balancing::Balancing;
use crate::broker::loading::load_life_cycle;
use crate::broker::requests::{BrokerIdentity, missing_producer_id_blocks};
use crate::broker::{Broker, BrokerOutput, ProducerIdUser};
use crate::client_telemetry::ClientTelemetry;
use crate::coordination::Coordination;
use crate::dataplane::metadata_feed::{send_first_images, send_publication};
use crate::dataplane::request_intake::RequestIntake;
use crate::dead_letters::DeadLetters;
use crate::events::{ControlPlaneEvent, ControlPlaneOptions, ControlPlaneOutputs, DiskWork, ExitReason};
use crate::health::Health;
use crate::health::readiness::{Backlog, CatchUp, Unready};
use crate::inquiries::answering::send_answer;
use crate::inquiries::loggers::Loggers;
use crate::jobs::{ControlPlaneJob, ControlPlaneJobResult};
use crate::joining::{CaughtUp, JoinChecks};
use crate::metadata::start_error::ControlPlaneStartError;
use crate::metadata::startup::load_metadata;
use crate::network::Network;
use crate::observation::ControlPlaneView;
use crate::security::sender::Sender;
use crate::shutdown::{Shutdown, ShutdownProgress, ShutdownStep};
use crate::status::{ControlPlaneStatus, is_fenced, obstacle};
use crate::surroundings::SharedParts;
use crate::tier::{Tiering, missing_tiering};
use base::{Monotonic, NodeId, Now, Random, SHARE_TOPIC, Uuid};
use coordinators::Coordinators;
use image::{Credentials, MetadataImage, Publication};
use link::{DataplaneHello, ForwardedRequest, ToControlPlane, ToDataplane};
use quorum::{DirectoryReader, LoadReport};
use settings::BrokerSettings;
use wire::ApiKey;

pub struct ControlPlane {
    node: NodeId,
    /// False on a node that is only a controller. It has no data plane.
    is_broker: bool,
    shared: SharedParts,
    network: Network,
    join_checks: JoinChecks,
    broker: Broker,
    health: Health,
    backlog: Backlog,
    catch_up: CatchUp,
    intake: RequestIntake,
    admin: AdminRequests,
    balancing: Balancing,
    coordination: Coordination,
    dead_letters: DeadLetters,
    tiering: Tiering,
    shutdown: Shutdown,
    telemetry: ClientTelemetry,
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
        let (node, settings) = (options.node, &options.settings);
        let mut seed = || Random::from_seed(random.next_u64());
        let identity = BrokerIdentity::new(node, metadata.cluster_id(), settings);
        let mut life_cycle = load_life_cycle(identity, run_file, &metadata, &report, now, seed());
        let log_end = metadata.quorum().log_end().offset;
        // The disk does its work in order, so this write precedes those of the quorum.
        let disk = life_cycle.record_load(log_end).map(DiskWork::StoreRun).into_iter().collect();
        let control_plane = ControlPlane {
            node,
            is_broker: settings.cluster().is_broker,
            broker: Broker::new(life_cycle, settings),
            health: Health::new(node, settings),
            backlog: Backlog::default(),
            catch_up: CatchUp::default(),
            intake: RequestIntake::default(),
            join_checks: JoinChecks::new(run_file.is_none()),
            admin: AdminRequests::new(node),
            balancing: Balancing::default(),
            coordination: Coordination::new(node, settings.clone(), seed()),
            network: Network::new(&metadata, settings, seed()),
            tiering: Tiering::new(node, metadata.cluster_id(), settings, &mut seed, now),
            shared: SharedParts::new(node, metadata, settings),
            dead_letters: DeadLetters::new(node, settings),
            shutdown: Shutdown::default(),
            telemetry: ClientTelemetry::new(settings, seed),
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
        self.shared.metadata.begin_event();
        if matches!(event, ControlPlaneEvent::Quorum(_) | ControlPlaneEvent::RunStored(_)) {
            self.health.symptoms().on_disk_done(now.monotonic);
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
            ControlPlaneEvent::JobDone(ControlPlaneJobResult::Snapshot(file)) => {
                self.shared.metadata.on_snapshot_encoded(file)
            }
            ControlPlaneEvent::MeasureLag { series_max } => self.coordination.measure_lag(series_max),
            ControlPlaneEvent::InquiryAnswered { id, answer } => {
                send_answer(id, answer, &mut self.network, &mut self.shared.lend(now))
            }
            ControlPlaneEvent::Stop => self.begin_stop(now),
            ControlPlaneEvent::Time => {}
        }
        self.take_metadata_outputs();
        self.advance(now);
        self.backlog.observe(self.obstacle(), &self.shared.link, now.monotonic);
        self.health.symptoms().on_disk_work(&self.disk, now.monotonic);
        ControlPlaneOutputs {
            messages: self.shared.link.take_messages(),
            disk: std::mem::take(&mut self.disk),
            network: self.shared.sockets.take_work(),
            tier: self.tiering.take_messages(),
            jobs: self.take_jobs(now),
            errors: self.shared.link.take_errors(),
            controller_answers: self.network.take_answers(),
            inquiries: self.shared.inquiries.take_new(),
            log_levels: self.shared.loggers.take_changed(),
            disconnect: self.shared.link.take_refusal(),
            exit: self.exit.clone(),
        }
    }

    /// When to call `handle` with `ControlPlaneEvent::Time`, if no other event comes before.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let deadlines = [
            self.shared.metadata.next_deadline(),
            self.network.next_deadline(),
            self.health.next_deadline(),
            self.checks_catch_up().then_some(Monotonic::ZERO),
            self.broker.next_deadline(self.shared.link.is_connected()),
            self.telemetry.next_deadline(),
            self.admin.next_deadline(),
            self.balancing.next_deadline(),
            self.coordination.next_deadline(),
            self.dead_letters.next_deadline(),
            self.tiering.next_deadline(&self.shared.link),
            self.shutdown.next_deadline(),
        ];
        if self.exit.is_some() { None } else { deadlines.into_iter().flatten().min() }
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
            has_work |= self.health.advance(&mut self.shared.lend(now));
            self.broker.life_cycle_mut().set_wants_fence(self.health.wants_fence());
            // After a pause of the process, this broker's heartbeat must come before the controller ends its session.
            has_work |= self.advance_broker(now);
            has_work |= self.shared.metadata.advance_controller(now);
            has_work |= self.admin.advance(&mut self.shared.lend(now));
            has_work |= self.balancing.advance(self.shutdown.has_begun(), &mut self.shared.lend(now));
            let verdict = self.health.verdict_on_offsets(now.monotonic);
            while let Some(request) = self.intake.release(verdict, &mut self.shared.link) {
                self.on_request(request, now);
            }
            has_work |= self.coordination.advance(&mut self.shared.lend(now));
            has_work |= self.dead_letters.advance(&mut self.shared.lend(now));
            has_work |= self.tiering.advance(&mut self.shared.lend(now));
            if self.coordination.asks_for_share_topic() {
                self.admin.create_topics(&[SHARE_TOPIC.to_owned()], None, &self.shared.lend(now));
            }
            has_work |= self.network.advance(&mut self.shared.lend(now));
            self.take_metadata_outputs();
            has_work |= self.advance_shutdown(now);
            if !has_work {
                break;
            }
        }
        self.telemetry.advance(now.monotonic);
        if self.checks_catch_up() {
            let image = self.shared.metadata.image();
            self.catch_up.advance(self.node, &image.topics, image.provenance.offset);
        }
        // While requests wait in memory, further large ones stay with the data plane.
        if self.exit.is_none() && !self.coordination.has_waiting_requests() {
            self.shared.link.request_bodies();
        }
    }

    fn checks_catch_up(&self) -> bool {
        self.catch_up.has_work(self.shared.metadata.image().provenance.offset) && self.is_ready_and_current()
    }

    fn check_cluster(&mut self) {
        let broker = self.broker.life_cycle().has_caught_up();
        let controller = self.network.has_registered(&self.shared.metadata);
        if let Some(reason) = self.join_checks.refusal(&self.shared, CaughtUp { broker, controller }) {
            self.refuse(reason);
        }
    }

    fn take_jobs(&mut self, now: Now) -> Vec<ControlPlaneJob> {
        let snapshot = self.shared.metadata.begin_snapshot_if_due(now).map(Box::new).map(ControlPlaneJob::Snapshot);
        let letters = self.dead_letters.take_jobs().into_iter().map(Box::new).map(ControlPlaneJob::DeadLetters);
        let plan = self.balancing.take_job().map(ControlPlaneJob::Balancing);
        let coordinators = self.coordination.take_jobs().into_iter().map(ControlPlaneJob::Coordinator);
        coordinators.chain(letters).chain(plan).chain(snapshot).collect()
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
        self.telemetry.on_publication(publication);
        if self.shared.settings.on_publication(publication) {
            self.shared.link.drives_mut().set_cordons(self.shared.settings.current());
            self.balancing.on_settings_changed();
            self.coordination.on_settings_changed(self.shared.settings.current().clone());
        }
        if self.shared.metadata.has_caught_up() {
            self.shared.settings.report_overridden();
        }
        self.coordination.on_publication(publication, self.shared.settings.current());
        self.broker.on_publication(publication, self.shared.link.drives());
        self.health.former_leaders(publication).for_each(|broker| self.shared.sockets.on_handover(broker));
        self.tiering.on_publication(publication, self.shared.settings.current());
        if !self.is_broker {
            self.shared.metadata.forget_removed_until(i64::MAX);
        }
        if let Err(reason) = send_publication(&mut self.shared, self.node, publication) {
            self.refuse(reason);
        }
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
        self.health.symptoms().on_message();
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
                self.telemetry.on_connection_closed(id);
                self.coordination.on_connection_closed(id);
            }
            ToControlPlane::ReplicaReports { directory, reports } => self.broker.on_reports(directory, reports),
            ToControlPlane::MoveEnded(report) => self.shared.link.on_move_ended(*report, self.shared.metadata.image()),
            ToControlPlane::Pong(_) => self.health.symptoms().on_pong(now.monotonic),
            ToControlPlane::Vitals(vitals) => self.health.on_vitals(*vitals, &mut self.shared.lend(now)),
            ToControlPlane::Usage(_) | ToControlPlane::Tier(_) => {}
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
                if self.shared.link.on_drive_failed(directory, &reason, now.monotonic) {
                    self.broker.life_cycle_mut().on_directory_failed();
                }
            }
            ToControlPlane::DriveEpochRaised { directory, epoch } => {
                let drive = self.shared.link.on_drive_epoch_raised(directory, epoch);
                self.disk.extend(self.broker.life_cycle_mut().record_drive(drive).map(DiskWork::StoreRun));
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
        self.shared.link.drives_mut().set_cordons(self.shared.settings.current());
        self.broker.life_cycle_mut().on_connection_changed();
    }

    fn on_link_lost(&mut self, now: Now) {
        // During a stop the data plane ends first. The supervisor reports if it has failed.
        if self.shared.link.disconnect() && !self.shutdown.has_begun() {
            tracing::warn!("lost the connection to the data plane");
        }
        self.telemetry.on_link_lost();
        self.admin.on_link_lost(&mut self.shared.sockets);
        self.broker.on_link_lost(&mut self.shared.lend(now));
        self.coordination.on_link_lost();
        self.intake.on_link_lost();
        self.shared.inquiries.on_link_lost();
        self.health.symptoms().on_link_lost();
        self.dead_letters.on_link_lost(&mut self.shared.lend(now));
        self.tiering.on_link_lost(now);
    }

    /// Sends the data plane hello and its images, and handles the requests that have waited for that.
    fn serve(&mut self, incarnation: Uuid, now: Now) {
        let Some(hello) = self.shared.link.hello().filter(|_| !self.shared.link.is_initialized()) else { return };
        if let Some(reason) = missing_tiering(self.node, self.shared.metadata.image(), self.shared.settings.current()) {
            return self.refuse(reason);
        }
        let producer_ids = hello.producer_ids_in_hand;
        send_first_images(&mut self.shared, self.node, incarnation, self.broker.life_cycle());
        self.broker.allocate_producer_ids(ProducerIdUser::Dataplane, missing_producer_id_blocks(producer_ids));
        for request in self.shared.link.take_early_requests() {
            self.on_request(request, now);
        }
    }
}

/// Requests of clients.
impl ControlPlane {
    fn on_request(&mut self, forwarded: ForwardedRequest, now: Now) {
        let verdict = self.health.verdict_on_offsets(now.monotonic);
        let Some((forwarded, request)) = self.intake.admit(forwarded, verdict, &mut self.shared.link) else { return };
        let caller = request.caller;
        if Coordinators::serves(caller.api) {
            self.coordination.request(&forwarded, request, self.shared.metadata.rules().authorizer());
        } else if caller.api == ApiKey::AlterReplicaLogDirs {
            self.broker.alter_log_dirs(&forwarded, request, &mut self.shared.lend(now));
        } else if AdminRequests::serves(caller.api) {
            self.admin.request(forwarded, request, &mut self.shared.lend(now));
        } else if self.telemetry.serves(caller.api) {
            self.telemetry.request(&forwarded, &request, &mut self.shared.lend(now));
        } else {
            tracing::error!(api = %caller.api, "the data plane forwarded a request that the control plane does not serve; this is a bug in Pollux; closing the client's connection");
            self.intake.reject(caller.id, &mut self.shared.link);
        }
    }
}

/// This node's broker, and the stop.
impl ControlPlane {
    fn advance_broker(&mut self, now: Now) -> bool {
        self.broker.life_cycle_mut().postpone_release(self.coordination.producers(), self.shared.metadata.controller());
        let has_work = self.broker.advance(&mut self.shared.lend(now));
        for output in self.broker.take_outputs() {
            match output {
                BrokerOutput::StoreRun(content) => self.disk.push(DiskWork::StoreRun(content)),
                BrokerOutput::Serve { incarnation } => self.serve(incarnation, now),
                BrokerOutput::ProducerIds { first, count } => self.coordination.on_producer_ids(first, count),
                BrokerOutput::SessionRenewed => self.health.on_session_renewed(),
                BrokerOutput::Relay(orders) => self.balancing.on_relay_orders(orders),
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

/// For probes, metrics and the supervisor.
impl ControlPlane {
    /// The node serves clients, and its data plane has applied all metadata.
    /// Probes use `unready` instead, which lets a ready node stay ready while it applies new metadata.
    pub fn is_ready_and_current(&self) -> bool {
        self.obstacle().is_none()
    }

    /// Why clients cannot be served, if so.
    pub fn unready(&self, now: Now) -> Option<Unready> {
        match self.obstacle()? {
            Unready::Starting if self.shared.metadata.quorum().live_leader(now).is_none() => Some(Unready::NoLeader),
            Unready::Applying if self.backlog.is_excused(now.monotonic) => None,
            obstacle => Some(obstacle),
        }
    }

    fn obstacle(&self) -> Option<Unready> {
        let obstacle = || obstacle(&self.shared, self.is_broker.then_some(&self.broker), &self.health);
        self.shutdown.has_begun().then_some(Unready::Stopping).or_else(obstacle)
    }

    /// Each replica of this node has been in sync since the start, unless its partition moves or has no leader.
    pub fn has_caught_up(&self) -> bool {
        self.catch_up.is_done()
    }

    pub fn is_dataplane_connected(&self) -> bool {
        self.shared.link.is_connected()
    }

    /// The data plane needs a restart. If it is not connected, the caller has to rule out that it recovers its log.
    pub fn is_dataplane_hung(&self) -> bool {
        let is_replaced = is_fenced(&self.shared.metadata) && self.has_other_nodes();
        self.is_broker && self.health.is_dataplane_hung(&self.shared.link, is_replaced)
    }

    pub fn status(&self, now: Now) -> ControlPlaneStatus {
        ControlPlaneStatus {
            broker: self.broker.life_cycle().phase(),
            repairs: self.broker.repair_statistics(),
            leader_defects: self.broker.leader_defects(self.node, &self.image().topics),
            dead_letters: self.dead_letters.statistics(),
            held_back_topics: self.balancing.held_back_topics(),
            pending_responses: self.admin.held() + self.broker.held(),
            forwarded_requests: self.intake.forwarded(),
            malformed_requests: self.intake.malformed(),
            ready: self.unready(now).is_none(),
            has_caught_up: self.has_caught_up(),
            health: self.health.status(&self.shared),
            ..ControlPlaneStatus::read(&self.shared.metadata, &self.shared.link, now)
        }
    }

    /// `None` without tiered storage. It visits every replica, so call it only for the metrics.
    pub fn tier_status(&self, now: Now) -> Option<tier_manager::TierStatus> {
        self.tiering.status(now)
    }

    pub fn observe(&self) -> ControlPlaneView<'_> {
        ControlPlaneView::new(&self.shared.link, self.coordination.coordinators(), &self.tiering, &self.telemetry)
    }

    pub fn image(&self) -> &MetadataImage {
        self.shared.metadata.image()
    }

    /// The levels with which the node logs now. Call this before the first event.
    pub fn start_with_log_levels(&mut self, levels: inquiry::LogLevels) {
        self.shared.loggers = Loggers::new(self.node, levels);
    }
}
