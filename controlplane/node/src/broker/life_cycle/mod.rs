//! The life cycle of this node's broker, from the connection of a data plane to its heartbeats. The broker does nothing
//! itself: it returns actions, and later gets their results.

mod actions;
mod context;
mod release;

pub use actions::BrokerPhase;
pub(crate) use actions::{BrokerAction, BrokerStep};
pub(crate) use context::BrokerContext;

use crate::broker::heartbeats::Heartbeats;
use crate::broker::older_copies::{LastRun, may_be_rolled_back, older_drives};
use crate::broker::registration_decision::{Decision, decide};
use crate::broker::requests::{BrokerIdentity, is_of_other_node, is_registered_as};
use crate::broker::run_file::RunFile;
use crate::broker::run_record::{RecordedDrive, RunRecord};
use crate::broker::unserved_tail::UnservedTail;
use crate::coordination::transactional_clients::TransactionalClients;
use crate::network::controller_client::describe_quorum;
use base::{Monotonic, Offset, PartitionId, Random, SortedMap, SortedSet, Uuid};
use bytes::Bytes;
use image::{BrokerRegistration, MetadataImage};
use link::{DataplaneHello, Drive};
use mistakes::Mistake;
use settings::BrokerSettings;
use std::time::Duration;
use wire::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationResponse};
use wire::{ErrorCode, RequestKind, ResponseKind};

/// The pause after the controller has refused a request.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The pause between heartbeats while the broker leaves the cluster.
const LEAVING_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Nothing is decided for this connection yet.
    New,
    CatchingUp,
    CaughtUp,
    /// A heartbeat asks the controller to fence the old registration.
    Fencing,
    StoringRun,
    RunStored,
    Registering,
    /// The replicas get their directories, so that none is elected that lacks records.
    Placing,
    /// Heartbeats ask the controller to unfence the broker.
    Unfencing,
    /// Unfenced. The data plane gets its images when they say so too.
    Unfenced,
    Serving,
}

#[derive(Debug)]
pub(crate) struct LifeCycle {
    identity: BrokerIdentity,
    random: Random,
    run_file: RunFile,
    /// `None` once a data plane is served, and if another node can append to the metadata log.
    unserved: Option<UnservedTail>,
    state: State,
    /// The registration that was chosen for this connection. The run file has it before the broker registers.
    registration: Option<RunRecord>,
    /// The broker epoch of this connection's registration.
    epoch: Option<i64>,
    /// The data plane was told to raise the epochs of its drives for this registration.
    has_raised_drives: bool,
    retry_at: Option<Monotonic>,
    heartbeats: Heartbeats,
    /// Heartbeats ask the controller to release the broker.
    is_leaving: bool,
    has_left: bool,
    /// The broker is ill, and no partition needs it.
    wants_fence: bool,
    /// The next registration takes the broker out of all eligible leader replicas.
    is_unclean: bool,
}

impl LifeCycle {
    pub fn new(
        identity: BrokerIdentity,
        record: Option<RunRecord>,
        unserved: Option<UnservedTail>,
        random: Random,
    ) -> LifeCycle {
        LifeCycle {
            identity,
            random,
            run_file: RunFile::new(record),
            unserved,
            state: State::New,
            registration: None,
            epoch: None,
            has_raised_drives: false,
            retry_at: None,
            heartbeats: Heartbeats::default(),
            is_leaving: false,
            has_left: false,
            wants_fence: false,
            is_unclean: false,
        }
    }

    /// Takes the next step that is possible. Call this only while a data plane is connected.
    pub fn advance(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        match self.state {
            State::New => self.catch_up(context.now),
            State::CaughtUp if context.stored.is_some() || context.is_served => self.choose_registration(context),
            State::RunStored => self.register(context),
            State::Unfenced if context.has_caught_up && self.image_shows(context, |own| !own.fenced) => {
                self.state = State::Serving;
                self.unserved = None;
                let registration = self.registration.as_ref().expect("the broker has registered");
                vec![BrokerAction::Serve { incarnation: registration.incarnation }]
            }
            // metadata.version was raised to a level that has directories.
            State::Serving if !self.is_leaving && context.lacks_directories() => {
                self.start_over();
                self.catch_up(context.now)
            }
            State::Serving if !self.has_raised_drives && context.is_served && self.has_drive_epochs(context) => {
                self.has_raised_drives = true;
                self.epoch.iter().map(|epoch| BrokerAction::RaiseDriveEpochs(epoch.unsigned_abs())).collect()
            }
            State::Unfencing | State::Unfenced | State::Serving => match self.record_stop(context) {
                Some(content) => vec![BrokerAction::StoreRun(content)],
                None => self.heartbeat_if_due(context),
            },
            _ => Vec::new(),
        }
    }

    /// Takes the controller's response, or `None` if none has come in time.
    pub fn on_result(
        &mut self,
        step: BrokerStep,
        response: Option<&ResponseKind>,
        context: &BrokerContext<'_>,
    ) -> Vec<BrokerAction> {
        let is_awaited = match step {
            BrokerStep::CatchUp => self.state == State::CatchingUp,
            BrokerStep::Fence => self.state == State::Fencing,
            BrokerStep::Register => self.state == State::Registering,
            BrokerStep::Heartbeat | BrokerStep::Leave => self.heartbeats.on_ended(),
        };
        match (step, response) {
            _ if !is_awaited => {}
            (BrokerStep::Heartbeat | BrokerStep::Leave, None) => {
                self.has_left |= step == BrokerStep::Leave;
                self.heartbeats.hasten();
            }
            (_, None) => self.start_over(),
            (BrokerStep::CatchUp, Some(ResponseKind::DescribeQuorum(quorum))) if context.poses_as_voter(quorum) => {
                let node = self.identity.node();
                return vec![BrokerAction::Refuse(format!(
                    "node {node} is a voter of this cluster, but controller.quorum.voters does not say so here; give this \
                     node its own node.id, or the same controller.quorum.voters as the others"
                ))];
            }
            (BrokerStep::CatchUp, Some(_)) => self.state = State::CaughtUp,
            (BrokerStep::Fence, Some(ResponseKind::BrokerHeartbeat(response))) => {
                return self.on_fenced(response, context);
            }
            (_, Some(ResponseKind::BrokerHeartbeat(response))) => return self.on_heartbeat(response, context),
            (_, Some(ResponseKind::BrokerRegistration(response))) => return self.on_registered(response, context),
            (step, Some(response)) => unreachable!("{:?} is no response to {step:?}", response.api()),
        }
        Vec::new()
    }

    /// A data plane has connected or disconnected.
    pub fn on_connection_changed(&mut self) {
        self.start_over();
    }

    /// The data plane has disconnected. If other brokers can take over, they need not wait for the session to end.
    pub fn on_link_lost(&mut self, image: &MetadataImage) -> Vec<BrokerAction> {
        let epoch = self.epoch.filter(|_| !self.has_left && image.cluster.brokers.len() > 1);
        self.on_connection_changed();
        epoch.map(|epoch| self.ask_for_fence(epoch, image)).unwrap_or_default()
    }

    /// Chooses a registration again, after the old one or a request for it was lost.
    fn start_over(&mut self) {
        // The file is being written, and its result will come.
        if self.state != State::StoringRun {
            self.state = State::New;
        }
        self.registration = None;
        self.epoch = None;
        self.has_raised_drives = false;
        self.heartbeats = Heartbeats::default();
    }

    pub fn register_unclean(&mut self) {
        if !self.is_leaving {
            self.is_unclean = true;
            self.start_over();
        }
    }

    /// Returns true if the broker now asks to be unfenced.
    pub fn end_placing_if(&mut self, is_done: impl FnOnce() -> bool) -> bool {
        let ends = self.state == State::Placing && is_done();
        if ends {
            self.state = State::Unfencing;
        }
        ends
    }

    /// The stray partitions that must not be deleted. Call this when the broker has registered.
    pub fn strays_in_doubt(&self) -> SortedSet<PartitionId> {
        self.registration.as_ref().and_then(|it| it.lineage.as_ref()).expect("the lineage was checked").kept().clone()
    }

    pub fn set_wants_fence(&mut self, wants_fence: bool) {
        if std::mem::replace(&mut self.wants_fence, wants_fence) != wants_fence {
            self.heartbeats.hasten();
        }
    }

    pub fn on_directory_failed(&mut self) {
        self.heartbeats.hasten();
    }

    /// Asks the controller to move this broker's leaderships, so that it can stop. Without a controlled
    /// shutdown, they move when the session ends.
    pub fn leave(&mut self, is_controlled: bool) {
        self.has_left |= !is_controlled;
        self.is_leaving = true;
        self.heartbeats.hasten();
    }

    /// Call this before each `advance`.
    pub fn postpone_release(&mut self, producers: &TransactionalClients, controller: &controller::Controller) {
        if self.is_leaving {
            release::postpone(self.identity.node(), &mut self.heartbeats, producers, controller);
        }
    }

    /// The broker may stop: the controller has released it, or it was not active.
    pub fn has_left(&self) -> bool {
        self.has_left || !self.is_unfenced()
    }

    pub fn is_unfenced(&self) -> bool {
        matches!(self.state, State::Unfenced | State::Serving)
    }

    /// The image has reached what was committed when the data plane connected.
    pub fn has_caught_up(&self) -> bool {
        self.state == State::CaughtUp || self.registration.is_some()
    }

    pub fn identity(&self) -> &BrokerIdentity {
        &self.identity
    }

    pub fn epoch(&self) -> Option<i64> {
        self.epoch
    }

    pub fn phase(&self) -> BrokerPhase {
        match self.state {
            State::New | State::CatchingUp | State::CaughtUp => BrokerPhase::Waiting,
            State::Fencing | State::StoringRun | State::RunStored | State::Registering => BrokerPhase::Registering,
            State::Placing | State::Unfencing | State::Unfenced => BrokerPhase::Unfencing,
            State::Serving => BrokerPhase::Serving,
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        match self.state {
            State::New if !self.is_leaving => self.retry_at,
            State::Unfencing | State::Unfenced | State::Serving if !self.has_left => self.heartbeats.next_deadline(),
            _ => None,
        }
    }

    /// Why a data plane that has applied the metadata up to this offset is refused: it would take partitions for strays.
    pub fn missing_metadata(&self, applied: Option<i64>, image: &MetadataImage) -> Option<String> {
        let end = self.unserved.map_or(image.provenance.offset, |tail| tail.start.0 - 1);
        let applied = applied.filter(|applied| *applied > end)?;
        Some(format!(
            "the data plane has applied metadata up to offset {applied}, but the metadata log ends at {end}: the log is \
             damaged, or an old copy of the directory controlplane was put back; stop the node, and restore the \
             newest copy. Without one, `pollux export` saves the records"
        ))
    }

    /// The image of a node that does not lead the quorum may lag, so a response alone proves nothing about it.
    fn image_shows(&self, context: &BrokerContext<'_>, is_true: impl Fn(&BrokerRegistration) -> bool) -> bool {
        let own = context.image.cluster.broker(self.identity.node());
        let is_current = |own: &&BrokerRegistration| self.epoch.is_none_or(|epoch| epoch == own.epoch.0);
        own.filter(is_current).is_some_and(is_true) || Mistake::RestartTrustsLocalImage.is_made()
    }

    fn catch_up(&mut self, now: Monotonic) -> Vec<BrokerAction> {
        if self.retry_at.is_some_and(|at| at > now) || self.is_leaving {
            return Vec::new();
        }
        self.retry_at = None;
        self.state = State::CatchingUp;
        ask(BrokerStep::CatchUp, describe_quorum())
    }

    /// Chooses how to register this run of the data plane.
    fn choose_registration(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        let applied = context.hello.assignments_offset.max(context.hello.view_offset);
        if let Some(reason) = self.missing_metadata(applied, context.image) {
            return self
                .amend_and_wait(|record| record.lineage = None)
                .map(BrokerAction::StoreRun)
                .into_iter()
                .chain([BrokerAction::RefuseDataplane(reason)])
                .collect();
        }
        let (run, boot_id) = (context.hello.run_id, context.hello.boot_id.clone());
        let known = context.image.cluster.broker(self.identity.node());
        let last = self.run_file.record();
        let inherited = self.run_file.inherited_record();
        let decision = match self.is_unclean || may_be_rolled_back(inherited, context.hello, context.image) {
            true => Decision::Register { chosen: None, previous_epoch: None },
            false => decide(known, last, context.hello),
        };
        if known.is_some() {
            tracing::info!(?decision, %run, "chose how to register this run of the data plane");
        }
        let (incarnation, previous_epoch) = match (decision, last) {
            (Decision::Register { chosen, previous_epoch }, _) => {
                (chosen.unwrap_or_else(|| Uuid::random(&mut self.random)), previous_epoch)
            }
            (_, Some(last)) => (last.incarnation, last.previous_epoch),
            (_, None) => unreachable!("only the registration of a recorded run is kept or fenced"),
        };
        let may_be_joined = !context.settings.cluster().controller_listeners.is_empty();
        let is_unflushed = context.hello.durability_cache && (context.has_other_nodes || may_be_joined);
        let lineage = context.lineage(last, applied);
        let chosen = RunRecord {
            run,
            boot_id,
            incarnation,
            previous_epoch,
            unserved: None,
            is_unflushed,
            is_first_start: self.is_first_start(),
            lineage,
            former: last.map(|last| last.former_of(incarnation)).unwrap_or_default(),
            // The request of an earlier control plane to shut down may still arrive.
            is_stopping: last.is_some_and(|last| last.is_stopping && last.incarnation == incarnation),
            drives: LastRun { registered: known, record: last }.recorded_drives(context.hello),
        };
        for drive in older_drives(&chosen, context.hello) {
            tracing::warn!(
                drive = drive.name,
                "this drive is an older copy of the one that the node used last; its replicas fill again from the others"
            );
        }
        self.registration = Some(chosen);
        // Another node may run under the same id. Its session has to end by itself. After catching up, the image has all
        // that an earlier run saw, so a broker that it shows as fenced needs no second fence.
        match known.filter(|known| !context.has_other_nodes || !is_of_other_node(known, context.hello)) {
            Some(known) if decision != Decision::Keep && !known.fenced => {
                self.state = State::Fencing;
                self.ask_for_fence(known.epoch.0, context.image)
            }
            _ => self.store_run(context),
        }
    }

    fn ask_for_fence(&self, epoch: i64, image: &MetadataImage) -> Vec<BrokerAction> {
        let heartbeat = self.identity.heartbeat(epoch, image.provenance.offset);
        ask(BrokerStep::Fence, BrokerHeartbeatRequest { want_fence: true, ..heartbeat })
    }

    fn on_fenced(&mut self, response: &BrokerHeartbeatResponse, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        if response.error_code != 0 || !response.is_fenced || !self.image_shows(context, |own| own.fenced) {
            return self.retry(BrokerStep::Fence, response.error_code, context.now);
        }
        self.store_run(context)
    }

    /// Writes the run file if it has to change. This comes after the old registration is fenced, so that the old run
    /// leads no partition any more.
    fn store_run(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        let chosen = self.registration.clone().expect("a registration was chosen");
        let Some(content) = self.run_file.replace(chosen) else { return self.register(context) };
        self.state = State::StoringRun;
        self.is_unclean = false;
        vec![BrokerAction::StoreRun(content)]
    }

    /// Registers the broker, unless the metadata already has the same registration.
    fn register(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        let chosen = self.registration.as_ref().expect("a registration was chosen");
        let known = context.image.cluster.broker(self.identity.node());
        let request = self.identity.registration(context.hello, known, chosen);
        match known {
            Some(known) if is_registered_as(known, &request) => {
                self.epoch = Some(known.epoch.0);
                self.state = State::Placing;
                Vec::new()
            }
            _ => {
                self.state = State::Registering;
                ask(BrokerStep::Register, request)
            }
        }
    }

    fn on_registered(
        &mut self,
        response: &BrokerRegistrationResponse,
        context: &BrokerContext<'_>,
    ) -> Vec<BrokerAction> {
        if response.error_code == ErrorCode::UnsupportedVersion.code() {
            let levels: SortedMap<_, _> = context.image.features.all_levels().collect();
            let error = format!("this version does not support the cluster's feature levels: {levels:?}");
            return vec![BrokerAction::Fail(error)];
        }
        if response.error_code != 0 {
            return self.retry(BrokerStep::Register, response.error_code, context.now);
        }
        tracing::debug!(epoch = response.broker_epoch, "registered the broker");
        self.epoch = Some(response.broker_epoch);
        self.state = State::Placing;
        Vec::new()
    }

    fn retry(&mut self, step: BrokerStep, code: i16, now: Monotonic) -> Vec<BrokerAction> {
        if code == ErrorCode::DuplicateBrokerRegistration.code() {
            tracing::warn!("another broker has a session under this node.id; if that lasts, give each node its own id");
        } else {
            tracing::warn!(code, ?step, "the controller refused a request of this node's broker; trying again in 1 s");
        }
        self.start_over();
        self.retry_at = Some(now + RETRY_PAUSE);
        Vec::new()
    }

    fn heartbeat_if_due(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        if self.has_left || !self.heartbeats.is_due(self.identity.node(), context.image, context.now) {
            return Vec::new();
        }
        if context.dataplane_is_silent && !context.has_other_nodes {
            tracing::warn!("the data plane has not answered for a session timeout; its broker sends no heartbeats");
            self.heartbeats.on_sent(context.image.provenance.offset, context.now, heartbeat_interval(context.settings));
            self.heartbeats.on_ended();
            return Vec::new();
        }
        if context.dataplane_is_silent && self.image_shows(context, |own| !own.fenced) {
            tracing::warn!("the data plane has not answered for a session timeout; its broker asks to be fenced");
        }
        self.heartbeat(context)
    }

    fn heartbeat(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        let Some(epoch) = self.epoch else { return Vec::new() };
        let offset = context.image.provenance.offset;
        let asks_to_leave = self.is_leaving && self.run_file.is_durable();
        let request = BrokerHeartbeatRequest {
            cordoned_log_dirs: self.identity.cordon(context.hello, context.image, context.settings),
            want_shut_down: asks_to_leave,
            want_fence: context.dataplane_is_silent || self.wants_fence || context.needs_fence_for_drives(),
            offline_log_dirs: context.failed_directories(),
            ..self.identity.heartbeat(epoch, offset)
        };
        let interval = if self.is_leaving { LEAVING_HEARTBEAT_INTERVAL } else { heartbeat_interval(context.settings) };
        self.heartbeats.on_sent(offset, context.now, interval);
        ask(if asks_to_leave { BrokerStep::Leave } else { BrokerStep::Heartbeat }, request)
    }

    fn on_heartbeat(&mut self, response: &BrokerHeartbeatResponse, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        if response.error_code != 0 {
            self.on_heartbeat_refused(response.error_code, context.now);
            return Vec::new();
        }
        // An earlier control plane had the same broker epoch, so its request to shut down may arrive late.
        let own = context.image.cluster.broker(self.identity.node()).filter(|own| Some(own.epoch.0) == self.epoch);
        if !self.is_leaving && (response.should_shut_down || own.is_some_and(|own| own.in_controlled_shutdown)) {
            tracing::warn!("the controller shuts this broker down for an earlier run; the broker registers again");
            self.start_over();
            self.retry_at = Some(context.now + RETRY_PAUSE);
            return Vec::new();
        }
        self.has_left |= response.should_shut_down;
        match self.state {
            State::Unfencing if !response.is_fenced => self.state = State::Unfenced,
            State::Serving if !response.is_fenced && context.has_other_nodes => {
                return vec![BrokerAction::RenewSession];
            }
            _ => {}
        }
        Vec::new()
    }

    fn on_heartbeat_refused(&mut self, code: i16, now: Monotonic) {
        tracing::warn!(
            error_code = code,
            "the controller refused a heartbeat of this node's broker; the broker tries again"
        );
        if self.is_leaving {
            self.has_left = true;
        } else if code == ErrorCode::StaleBrokerEpoch.code() {
            // An operator has unregistered the broker. It registers again.
            self.start_over();
            self.retry_at = Some(now + RETRY_PAUSE);
        }
    }
}

/// The notes in the run file. A method that returns bytes returns its new content. Call `on_run_stored` when that is durable.
impl LifeCycle {
    /// For a start. The content must be durable before the log grows.
    pub fn record_load(&mut self, log_end: Offset) -> Option<Bytes> {
        let unserved = self.unserved;
        self.amend_and_wait(|record| {
            record.unserved = unserved;
            record.lineage.iter_mut().for_each(|lineage| lineage.on_load(log_end.0));
        })
    }

    /// A first start lasts until `end_first_start_if`, also across restarts.
    pub fn is_first_start(&self) -> bool {
        self.run_file.record().is_none_or(|record| record.is_first_start)
    }

    /// For the moment when the metadata keeps each replica without a log from leading. The broker goes on placing when
    /// the content is durable.
    pub fn end_first_start_if(&mut self, has_placed_all: impl FnOnce() -> bool) -> Option<Bytes> {
        let is_due = self.state == State::Placing && self.is_first_start() && has_placed_all();
        self.registration.as_mut().filter(|_| is_due)?.is_first_start = false;
        let chosen = self.registration.clone()?;
        self.amend_and_wait(|record| *record = chosen)
    }

    /// The data plane has made all records durable.
    pub fn record_flush(&mut self) -> Option<Bytes> {
        (self.state == State::Serving).then(|| self.run_file.amend(|record| record.is_unflushed = false))?
    }

    /// The drive has a new durable epoch.
    pub fn record_drive(&mut self, drive: Option<&Drive>) -> Option<Bytes> {
        let Drive { id, epoch, identity, .. } = drive?;
        self.run_file.amend(|record| _ = record.drives.insert(*id, RecordedDrive::new(*epoch, identity)))
    }

    /// The ids of the drives that are older copies. Empty until a registration is chosen.
    pub fn older_drives(&self, hello: &DataplaneHello) -> Vec<Uuid> {
        self.registration.iter().flat_map(|chosen| older_drives(chosen, hello)).map(|drive| drive.id).collect()
    }

    pub fn on_run_stored(&mut self) {
        self.run_file.on_stored();
        if self.is_leaving {
            self.heartbeats.hasten();
        }
        if self.state == State::StoringRun && self.run_file.is_durable() {
            self.state = if self.registration.is_some() { State::RunStored } else { State::New };
        }
    }

    /// A node that has always been alone has no replica to prefer to an older copy.
    fn has_drive_epochs(&self, context: &BrokerContext<'_>) -> bool {
        context.has_other_nodes || self.run_file.record().is_some_and(|record| !record.drives.is_empty())
    }

    /// A copy of the file from before the stop lacks this note, though the controller knows of the stop.
    fn record_stop(&mut self, context: &BrokerContext<'_>) -> Option<Bytes> {
        (self.is_leaving && self.has_drive_epochs(context))
            .then(|| self.run_file.amend(|record| record.is_stopping = true))?
    }

    /// The broker takes no further step before the content is durable.
    fn amend_and_wait(&mut self, change: impl FnOnce(&mut RunRecord)) -> Option<Bytes> {
        self.run_file.amend(change).inspect(|_| self.state = State::StoringRun)
    }
}

fn ask(step: BrokerStep, request: impl Into<RequestKind>) -> Vec<BrokerAction> {
    vec![BrokerAction::Request(step, Box::new(request.into()))]
}

fn heartbeat_interval(settings: &BrokerSettings) -> Duration {
    let millis = u64::try_from(settings.typed().broker_heartbeat_interval_ms).unwrap_or(0);
    Duration::from_millis(millis.max(1))
}

#[cfg(test)]
mod tests;
