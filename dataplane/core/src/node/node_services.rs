//! The services that only core 0 has: it admits clients, schedules the log cleaner, and speaks to the control
//! plane for all cores.

use crate::clients::socket_drain::SocketDrainCollector;
use crate::context::CoreContext;
use crate::mesh::jobs::JobOwner;
use crate::mesh::message::{ClientsMessage, CoreMessage, NodeMessage, StorageMessage};
use crate::node::acceptor::Acceptor;
use crate::node::assignment_distributor::AssignmentDistributor;
use crate::node::cleaner_news::CleanerReports;
use crate::node::cleaner_schedule::CleanerSchedule;
use crate::node::connection_quotas::ConnectionLimits;
use crate::node::control_plane_link::ControlPlaneLink;
use crate::node::coordinator_requests::{CoordinatorRequests, send_outcome};
use crate::node::effective_settings::EffectiveSettings;
use crate::node::health_link::HealthLink;
use crate::node::leader_link::{LeaderLink, send_answers, tell_all};
use crate::node::link_messages::{forward, items, read_usage, send_orders, send_verified};
use crate::node::mover::{MOVE_SET, Mover};
use crate::node::producer_id_supply::ProducerIdSupply;
use crate::node::services_options::NodeServicesOptions;
use crate::node::share_link::{on_share_message, send_share_calls};
use crate::node::tier_calls::{send_tier_answer, send_tier_call};
use crate::storage::partition_report::PartitionReportCollector;
use arena::Arena;
use base::health::FailoverState;
use base::{CoreId, ListenerId, Monotonic, Now, Work};
use counters::Counter;
use handoff::{ClusterNews, Outcome};
use link::{DataplaneHello, ToControlPlane, ToDataplane};
use net::{Close, StreamEvent, StreamId, Streams};
use nvme_log::StopReason;
use offload::Offload;
use settings::{CleanerSettings, HostAndPort};
use std::sync::Arc;
use view::{MetadataError, View, ViewBuilder, ViewUpdate, ViewUpdateResult, ViewUpdater};

/// The listener for the control plane. Listeners for clients are numbered from 0.
pub const LINK_LISTENER: ListenerId = ListenerId(u16::MAX);

/// Messages of the control plane, and items in them, that core 0 handles in one turn.
const LINK_ITEMS_A_TURN: usize = 64;

pub struct NodeServices {
    hello: DataplaneHello,
    link: ControlPlaneLink,
    coordinator_requests: CoordinatorRequests,
    leaders: LeaderLink,
    health: HealthLink,
    view: ViewUpdater,
    settings: EffectiveSettings,
    acceptor: Acceptor,
    assignments: AssignmentDistributor,
    producer_ids: ProducerIdSupply,
    reports: PartitionReportCollector,
    drains: SocketDrainCollector,
    cleaner: CleanerSchedule,
    cleaner_reports: CleanerReports,
    mover: Mover,
    /// Something has happened since the last `poll` that may lead to orders to the cores.
    may_have_requests: bool,
    /// The earliest deadline of the cleaner, the mover and the view. Every turn asks for it, and few change it.
    next_poll: Option<Monotonic>,
    /// The number of cores that have not stopped. `None` until a stop is asked for.
    stopping: Option<usize>,
    /// The cores get the order to stop when the view is encoded, because a store that stops saves no view.
    stop_awaits_view: bool,
}

impl NodeServices {
    pub fn new(options: NodeServicesOptions) -> NodeServices {
        let hello = options.hello;
        let mut assignments = AssignmentDistributor::new(hello.cluster_id.clone(), hello.node_id, hello.drives.clone());
        for (core, partitions) in options.partitions {
            assignments.on_recovered(core, partitions);
        }
        NodeServices {
            link: ControlPlaneLink::default(),
            coordinator_requests: CoordinatorRequests::default(),
            leaders: LeaderLink::default(),
            health: HealthLink::new(hello.cores, hello.drives.len()),
            view: ViewUpdater::new(ViewBuilder::new(hello.cluster_id.clone(), options.view)),
            cleaner: CleanerSchedule::new(hello.cores, CleanerSettings::of(&options.settings)),
            settings: EffectiveSettings::new(hello.node_id, options.settings),
            acceptor: Acceptor::new(hello.cores, hello.listeners.len() as u16),
            assignments,
            producer_ids: ProducerIdSupply::new(hello.cores),
            reports: PartitionReportCollector::default(),
            drains: SocketDrainCollector::default(),
            cleaner_reports: CleanerReports::default(),
            mover: Mover::new(options.moves, hello.cores),
            may_have_requests: true,
            next_poll: None,
            stopping: None,
            stop_awaits_view: false,
            hello,
        }
    }

    /// The first client listener as clients reach it: `host:port`.
    pub fn first_address(&self) -> Option<String> {
        let listener = self.hello.listeners.first()?;
        Some(HostAndPort { host: listener.advertised_host.clone(), port: listener.advertised_port }.to_string())
    }

    pub(crate) fn view(&self) -> &Arc<View> {
        self.view.published()
    }

    /// Whether an event of the network is for these services: it is about the link.
    pub(crate) fn takes(&self, event: &StreamEvent) -> bool {
        match event {
            StreamEvent::Received { stream, .. }
            | StreamEvent::Closed { stream, .. }
            | StreamEvent::PeerFinished { stream } => self.link.owns(*stream),
            StreamEvent::Opened { listener, .. } => *listener == LINK_LISTENER,
            _ => false,
        }
    }

    /// Handles an event that `takes` has accepted.
    pub(crate) fn on_event(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, event: StreamEvent) {
        match event {
            StreamEvent::Opened { stream, .. } => self.on_link_opened(core, stream),
            StreamEvent::Received { bytes, .. } => {
                core.counters.add(Counter::LinkReceived, bytes.len() as u64);
                core.counters.set(Counter::LinkContact, u64::try_from(core.now.wall.0).unwrap_or(0));
                self.link.on_received(&bytes);
            }
            StreamEvent::PeerFinished { stream } => core.net.close(stream, Close::Now),
            StreamEvent::Closed { .. } => self.on_link_closed(core),
            _ => unreachable!("`takes` refuses other events"),
        }
    }

    pub(crate) fn acceptor(&mut self) -> &mut Acceptor {
        &mut self.acceptor
    }

    fn on_link_opened(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, stream: StreamId) {
        if self.link.is_up() {
            self.drop_link_state(core);
        }
        self.link.on_opened(&mut core.net, stream);
        self.link.stage(&ToControlPlane::Hello(Box::new(DataplaneHello {
            assignments_offset: self.assignments.applied(),
            view_offset: self.view().metadata_offset().max(self.hello.view_offset),
            producer_ids_in_hand: self.producer_ids.count(),
            drives: self.assignments.drives().all().to_vec(),
            ..self.hello.clone()
        })));
        self.reports.begin(self.hello.cores);
        core.counters.set(Counter::LinkUp, 1);
        self.send_assignments(core);
        // The first connection is a part of every start. A later one ends an outage.
        if self.assignments.applied().is_some() {
            tracing::info!("the control plane has connected again");
        } else {
            tracing::debug!("the control plane has connected");
        }
    }

    fn on_link_closed(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        self.link.on_closed();
        self.drop_link_state(core);
        // If this process ends too, the next one may have to answer from the saved view.
        self.view.save_now();
        self.update_view(core);
        core.counters.set(Counter::LinkUp, 0);
        if self.view().is_confirmed() {
            tracing::warn!(
                "lost the connection to the control plane; produce and fetch continue with the last metadata"
            );
        } else {
            tracing::warn!(
                "lost the connection to the control plane before it sent its metadata; this node leads no partition"
            );
        }
    }

    /// Forgets what the control plane had begun to say. It sends everything again on its next connection.
    fn drop_link_state(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        core.mesh.send_all(|| CoreMessage::Clients(ClientsMessage::LinkDown));
        core.mesh.send_all(|| CoreMessage::Storage(StorageMessage::LinkDown));
        self.coordinator_requests.on_link_down();
        self.view.push(ViewUpdate::Disconnected);
        self.assignments.on_link_down();
        self.producer_ids.on_link_down();
        self.reports.on_link_down();
        self.mover.on_link_down();
        self.health.on_link_down(core);
    }

    /// Handles messages of the control plane, some in every turn. Returns the work done.
    pub(crate) fn poll_link(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) -> usize {
        let mut done = 0;
        while done < LINK_ITEMS_A_TURN {
            match self.link.poll_message() {
                Ok(Some(message)) => {
                    done += 1 + items(&message);
                    if let Err(error) = self.on_control_plane(core, message) {
                        tracing::error!(%error, "the data plane refused a message from the control plane and closes the connection; the control plane connects again and sends all metadata");
                        self.link.close(&mut core.net);
                        break;
                    }
                }
                Ok(None) => break,
                Err(error) => {
                    tracing::error!(%error, "closing the link to the control plane, which opens it again");
                    self.link.close(&mut core.net);
                    break;
                }
            }
        }
        done
    }

    fn on_control_plane(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        message: ToDataplane,
    ) -> Result<(), MetadataError> {
        match message {
            ToDataplane::Hello(hello) if hello.cluster_id != self.hello.cluster_id => {
                let ours = self.hello.cluster_id.clone();
                return Err(MetadataError::OtherCluster { ours, theirs: hello.cluster_id });
            }
            ToDataplane::Hello(_) => {
                self.link.on_hello();
                self.leaders.on_link_up(core);
                self.health.set_state(core, FailoverState::default());
                core.mesh.send_all(|| CoreMessage::Clients(ClientsMessage::LinkUp));
            }
            ToDataplane::Assignments(part) => {
                let removed = Vec::from_iter(part.removals.iter().map(|removal| removal.partition));
                self.assignments.on_part(*part, self.view.published())?;
                removed.into_iter().for_each(|partition| self.mover.on_removed(partition));
                self.send_assignments(core);
            }
            ToDataplane::View(part) => {
                self.view.push(ViewUpdate::Part(part));
                self.update_view(core);
            }
            ToDataplane::AnswerPart { id, bytes } => forward(core, id, ClientsMessage::ForwardPart { id, bytes }),
            ToDataplane::Answer { id, response } => forward(core, id, ClientsMessage::ForwardAnswer { id, response }),
            ToDataplane::IsrAnswers(answers) => send_answers(core, &self.assignments, answers),
            ToDataplane::SessionRenewed => tell_all(core, &ClusterNews::SessionRenewed),
            ToDataplane::SendBody { id } => forward(core, id, ClientsMessage::SendBody { id }),
            ToDataplane::RequestTime { id, took } => forward(core, id, ClientsMessage::ForwardTime { id, took }),
            ToDataplane::ReleaseCredit { id } => forward(core, id, ClientsMessage::ReleaseCredit { id }),
            ToDataplane::InternalAppendPart { id, bytes } => self.link.begin_append(id, &bytes),
            ToDataplane::InternalAppend(append) => {
                self.coordinator_requests.send_append(core, self.view.published(), &mut self.link, append)
            }
            ToDataplane::InternalRead(read) => {
                self.coordinator_requests.send_read(core, self.view.published(), &mut self.link, read)
            }
            ToDataplane::ProducerIds { first, count } => {
                self.producer_ids.on_block(first, count);
                self.send_producer_ids(core, false);
            }
            ToDataplane::TransactionVerified { id, error_codes } => send_verified(core, id, error_codes),
            ToDataplane::WriteMarkers(markers) => {
                let (commands, refusal) =
                    self.coordinator_requests.marker_commands(core.now.monotonic, self.view.published(), *markers);
                commands.into_iter().for_each(|(to, command)| core.mesh.send(to, CoreMessage::Command(command)));
                refusal.iter().for_each(|refusal| self.link.stage(refusal));
            }
            ToDataplane::Share(message) => {
                on_share_message(core, self.view.published(), &mut self.coordinator_requests, message)
            }
            ToDataplane::Tier(call) => send_tier_call(core, &self.assignments, &mut self.coordinator_requests, call),
            ToDataplane::ReadUsage { core: to, from } => read_usage(core, to, from),
            ToDataplane::RepairOrders(orders) => send_orders(core, &self.assignments, self.mover.unsettled(), orders),
            ToDataplane::MoveOrders(orders) => {
                orders.into_iter().for_each(|order| self.mover.on_order(core, &mut self.assignments, order));
                self.may_have_requests = true;
            }
            ToDataplane::CountErrors { api_key, error_codes } => core.counters.record_errors(api_key, error_codes),
            ToDataplane::Stop => self.stop(core),
            ToDataplane::Ping(number) => self.health.on_ping(core, &mut self.link, self.assignments.drives(), number),
            ToDataplane::Failover(state) => self.health.set_state(core, state),
            ToDataplane::RaiseDriveEpochs(epoch) => self.assignments.drives().raise_epochs(core, epoch),
            ToDataplane::DrainSockets(number) => {
                let drain = self.drains.begin(number, core.mesh.cores());
                core.mesh.send_all(|| CoreMessage::Clients(ClientsMessage::DrainSockets { drain }));
            }
        }
        Ok(())
    }

    /// Handles a message that a core has sent to core 0's services.
    pub(crate) fn on_message(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, message: NodeMessage) {
        self.may_have_requests = true;
        match message {
            NodeMessage::ClientArrived { client, is_movable } => self.acceptor.on_arrived(core, client, is_movable),
            NodeMessage::ClientLeft(arrival) => self.acceptor.on_left(arrival),
            NodeMessage::AcceptFailed(error) => self.acceptor.on_accept_failed(core.now.monotonic, &error),
            NodeMessage::ConnectionEnded { core, listener, peer } => self.acceptor.on_ended(core, listener, peer),
            NodeMessage::ConnectionMoved { from, to } => self.acceptor.on_moved(from, to),
            NodeMessage::ProducerIdsWanted { core: to } => {
                self.producer_ids.on_wanted(to);
                self.send_producer_ids(core, true);
            }
            NodeMessage::ToControlPlane(message) => self.link.stage(&message),
            NodeMessage::ProposeIsr { link, proposals } => {
                let message = self.leaders.message(link, proposals).filter(|_| self.link.takes_questions());
                message.iter().for_each(|message| self.link.stage(message));
            }
            NodeMessage::VerifyTransaction(question) if self.link.takes_questions() => {
                self.link.stage(&ToControlPlane::VerifyTransaction(question));
            }
            NodeMessage::VerifyTransaction(question) => send_verified(core, question.id, Vec::new()),
            NodeMessage::ShareCalls(calls) => send_share_calls(core, &mut self.link, calls),
            NodeMessage::TierAnswer(answer) => send_tier_answer(&mut self.link, &mut self.coordinator_requests, answer),
            NodeMessage::Body { id, bytes } => self.link.send_body(id, core.arena.open(bytes)),
            NodeMessage::AssignmentsApplied { core: from, number } => {
                if let Some((set, placements)) = self.assignments.on_applied(from, number) {
                    self.view.push(ViewUpdate::Place(set, placements));
                    self.update_view(core);
                }
            }
            NodeMessage::StoredPartitions { core, number, partitions, last } => {
                if let Some(last) = self.reports.on_part(core, number, last) {
                    self.link.stage(&ToControlPlane::StoredPartitions { partitions, last });
                }
            }
            NodeMessage::ReplicaReports { number, .. } if !self.reports.is_current(number) => {}
            NodeMessage::ReplicaReports { directory, reports, .. } => {
                self.link.stage(&ToControlPlane::ReplicaReports { directory, reports });
            }
            NodeMessage::SocketsDrained { drain } => {
                if let Some(number) = self.drains.on_done(drain) {
                    self.link.stage(&ToControlPlane::SocketsDrained(number));
                }
            }
            NodeMessage::Examined { core, vitals } => {
                self.health.on_examined(&mut self.link, self.assignments.drives_mut(), core, *vitals)
            }
            NodeMessage::DriveShort { core, is_short } => self.assignments.drives_mut().set_short(core, is_short),
            NodeMessage::DriveEpochRaised { core, epoch } => {
                self.link.stage(&self.assignments.drives_mut().on_epoch_raised(core, epoch))
            }
            NodeMessage::DriveFailed { core: from, reason } => self.on_drive_failed(core, from, reason),
            NodeMessage::Copy(news) => self.mover.on_copy_news(core, &mut self.assignments, news),
            NodeMessage::Cleaner { core: from, news } => {
                self.cleaner_reports.on_news(core, &mut self.cleaner, self.view.published(), (from, news))
            }
            NodeMessage::Move(news) => {
                let may_begin = self.may_move();
                let update = self.mover.on_news(core, &mut self.assignments, may_begin, news);
                update.into_iter().for_each(|update| self.view.push(update));
                // The report of partitions must not overtake the end of a move.
                self.send_move_reports();
                self.go_on_with_view(core);
            }
            NodeMessage::Rerouted { partition, to, from, command } => {
                let commands = self.coordinator_requests.reroute(*command, partition, [from, to]);
                commands.into_iter().for_each(|(to, command)| core.mesh.send(to, CoreMessage::Command(command)));
            }
            NodeMessage::Stopped => {
                self.stopping = self.stopping.map(|cores| cores.saturating_sub(1));
                self.report_stop(core.now);
            }
        }
    }

    fn on_drive_failed(
        &mut self,
        core: &mut CoreContext<impl Streams, impl Offload>,
        from: CoreId,
        reason: StopReason,
    ) {
        if !self.assignments.drives_mut().on_failed(from) {
            return;
        }
        let drives = self.assignments.drives();
        let drive = drives.of_core(from);
        self.link.stage(&ToControlPlane::DirectoryFailed { directory: drive.id, reason: reason.to_string() });
        if drives.layout().has_several() {
            tracing::error!(drive = drive.name, %reason, "a drive has failed; its replicas are offline");
            if drives.first_working_core().is_none() {
                core.mesh.send_all(|| CoreMessage::Storage(StorageMessage::NoDriveLeft { reason }));
            }
            self.mover.on_drive_failed(core, &mut self.assignments);
        }
    }

    fn may_move(&self) -> bool {
        self.stopping.is_none() && !self.reports.is_collecting() && self.assignments.is_idle()
    }

    fn send_move_reports(&mut self) {
        for report in self.mover.take_reports() {
            self.link.stage(&ToControlPlane::MoveEnded(Box::new(report)));
        }
    }

    fn send_producer_ids(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, are_in_use: bool) {
        while let Some((to, (first, count))) = self.producer_ids.next_share() {
            core.mesh.send(to, CoreMessage::Clients(ClientsMessage::ProducerIds { first, count }));
        }
        if (are_in_use || self.producer_ids.has_waiting()) && self.producer_ids.asks_for_block() {
            self.link.stage(&ToControlPlane::RequestProducerIds);
        }
    }

    /// Sends each core its share of the next assignments, if the cores have applied the ones before. Like the request for
    /// a report of their partitions, these wait while a partition moves.
    fn send_assignments(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        if let Some(number) = self.mover.in_transit().is_none().then(|| self.reports.take_unsent()).flatten() {
            core.mesh.send_all(|| CoreMessage::Storage(StorageMessage::ReportPartitions { number }));
        }
        if self.mover.unsettled().is_some_and(|id| self.assignments.next_removes(id))
            || self.mover.in_transit().is_some_and(|(id, from)| !self.assignments.hold_back(id, from))
        {
            return;
        }
        // The view goes first, so that a former leader can name the new one when it refuses its waiting requests (KIP-951).
        if self.assignments.next_offset().is_some_and(|offset| self.view.is_behind(offset)) {
            return;
        }
        for (to, share) in self.assignments.next_set(self.view.published()).into_iter().flatten().enumerate() {
            core.mesh.send(CoreId(to as u16), CoreMessage::Storage(StorageMessage::Assign(share)));
        }
    }

    /// Lets a helper make the next snapshot of the view if there is something new, and encode it if a save is due.
    fn update_view(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        if let Some(work) = self.view.next_work(core.now.monotonic) {
            core.jobs.submit(core.now.monotonic, JobOwner::View, work);
        }
        self.plan_next_poll();
    }

    /// A helper has made the next snapshots of the view.
    pub(crate) fn on_view_job(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, work: Box<dyn Work>) {
        for done in self.view.on_work(work) {
            match done {
                ViewUpdateResult::Published(view) => {
                    let metadata_offset = view.metadata_offset().expect("a published view has a metadata offset");
                    self.publish_view(core, &view);
                    self.link.stage(&ToControlPlane::ViewApplied { metadata_offset });
                }
                // The order to stop has gone out already.
                ViewUpdateResult::Encoded { .. } if self.stopping.is_some() && !self.stop_awaits_view => {}
                ViewUpdateResult::Encoded { bytes, metadata_offset } => {
                    let to = self.assignments.drives().first_working_core().unwrap_or(core.id);
                    core.mesh.send(to, CoreMessage::Storage(StorageMessage::SaveView { bytes, metadata_offset }));
                }
                ViewUpdateResult::Placed(MOVE_SET, view) => {
                    core.mesh.send_all(|| CoreMessage::Clients(ClientsMessage::MovedView(Arc::clone(&view))));
                    self.mover.on_placed();
                    self.may_have_requests = true;
                }
                ViewUpdateResult::Placed(set, view) => {
                    core.mesh.send_all(|| CoreMessage::Clients(ClientsMessage::View(Arc::clone(&view))));
                    if self.assignments.is_of_this_link(set) {
                        let metadata_offset = set.metadata_offset;
                        self.link.stage(&ToControlPlane::AssignmentsApplied { metadata_offset });
                    }
                }
                ViewUpdateResult::Refused(error) => {
                    tracing::error!(%error, "the data plane refused metadata from the control plane and closes the connection; the control plane connects again and sends all metadata");
                    self.link.close(&mut core.net);
                }
            }
        }
        self.go_on_with_view(core);
    }

    fn go_on_with_view(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        self.send_assignments(core);
        self.update_view(core);
        self.stop_cores_if_saved(core);
    }

    /// Sends every core the view, and the settings if the view has changed them.
    pub(crate) fn publish_view(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, view: &Arc<View>) {
        if let Some(settings) = self.settings.if_changed(view) {
            let names = self.hello.listeners.iter().map(|listener| listener.name.as_str());
            self.acceptor.set_limits(ConnectionLimits::from_settings(&settings, names));
            core.mesh.send_all(|| CoreMessage::Settings(Box::new(settings.clone())));
            self.cleaner.set_settings(CleanerSettings::of(&settings));
        }
        self.acceptor.on_view(view);
        // A stored view may lack a setting of the cluster that keeps records.
        if view.is_confirmed() {
            self.cleaner.start(core.now.monotonic);
            self.leaders.on_view(core, view);
        }
        self.may_have_requests = true;
        core.mesh.send_all(|| CoreMessage::Clients(ClientsMessage::View(Arc::clone(view))));
    }

    /// Handles the outcome of a command that a coordinator has asked for.
    pub(crate) fn on_outcome(&mut self, arena: &Arena, id: u64, outcome: Outcome) {
        let Some(id) = self.coordinator_requests.finish(id) else { return };
        send_outcome(&mut self.link, arena, id, outcome);
    }

    /// Sends the orders of the mover and of the cleaner.
    pub(crate) fn poll(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        let is_due = self.next_poll.is_some_and(|at| at <= core.now.monotonic);
        if !std::mem::take(&mut self.may_have_requests) && !is_due {
            return;
        }
        if self.assignments.applied().is_some() {
            self.mover.poll(core, self.may_move());
        }
        self.send_move_reports();
        self.cleaner.set_urgent(self.assignments.drives().any_is_short());
        self.cleaner.on_time(core.now.monotonic);
        // A core that stops gets no orders, so the cleaner waits for its answer until the process ends.
        for (to, order) in self.cleaner.take_orders().filter(|_| self.stopping.is_none()) {
            core.mesh.send(to, CoreMessage::Storage(StorageMessage::Cleaner(order)));
        }
        self.update_view(core);
    }

    fn plan_next_poll(&mut self) {
        let deadlines = [self.cleaner.next_deadline(), self.view.next_deadline(), self.mover.next_deadline()];
        self.next_poll = Monotonic::earliest(deadlines);
    }

    pub(crate) fn flush_link(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        let (sent, dropped) = (self.link.flush(&mut core.net, &core.arena), self.link.take_dropped());
        if sent > 0 || dropped > 0 {
            core.counters.add(Counter::LinkSent, sent as u64);
            core.counters.add(Counter::LinkDropped, dropped);
        }
    }

    /// Whether the next turn has work though nothing arrives.
    pub(crate) fn has_work(&self) -> bool {
        self.link.is_copying() || self.may_have_requests
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        Monotonic::earliest([self.next_poll, self.acceptor.next_deadline(), self.link.next_deadline()])
    }
}

/// The clean stop of all cores.
impl NodeServices {
    /// Stops all cores. Each core is told once, however often somebody asks.
    pub(crate) fn stop(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        if self.stopping.is_none() {
            self.stopping = Some(core.mesh.cores());
            self.stop_awaits_view = true;
            self.view.save_now();
            self.update_view(core);
            self.stop_cores_if_saved(core);
        } else {
            self.report_stop(core.now);
        }
    }

    fn stop_cores_if_saved(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        if !self.view.is_saving_now() && !self.mover.is_busy() && std::mem::take(&mut self.stop_awaits_view) {
            core.mesh.send_all(|| CoreMessage::Storage(StorageMessage::Stop));
        }
    }

    fn has_stopped(&self) -> bool {
        self.stopping == Some(0)
    }

    fn report_stop(&mut self, now: Now) {
        if self.has_stopped() {
            self.link.stage_stopped(now.monotonic);
        }
    }

    /// Whether the process may end: all cores have stopped, and the control plane has read that or had its time for it.
    pub(crate) fn is_done(&self, now: Monotonic) -> bool {
        self.has_stopped() && self.link.has_ended(now)
    }
}
