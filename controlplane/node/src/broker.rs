//! The life cycle of this node's broker, from the connection of a data plane to its heartbeats. The broker does nothing
//! itself: it returns actions, and later gets their results.

use crate::broker_requests::{BrokerIdentity, is_registered_as};
use crate::registration_decision::{Decision, decide};
use crate::run_record::RunRecord;
use crate::unserved_tail::UnservedTail;
use base::{Monotonic, Random, Uuid};
use bytes::Bytes;
use image::MetadataImage;
use link::DataplaneHello;
use settings::BrokerSettings;
use std::time::Duration;
use wire::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationResponse};
use wire::{ErrorCode, RequestKind, ResponseKind};

/// The pause after the controller has refused a request.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The pause between heartbeats while the broker leaves the cluster.
const LEAVING_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(20);

/// What the caller has to do for the broker.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum BrokerAction {
    /// Ask the controller, and pass its response to `on_response` with this step.
    Request(BrokerStep, Box<RequestKind>),
    /// Replace the file of the data plane's run, and call `on_run_stored` when it is durable.
    StoreRun(Bytes),
    PingDataplane,
    /// Send the data plane hello and its images, and from then on every change.
    Serve {
        incarnation: Uuid,
    },
    RefuseDataplane(String),
    /// The control plane cannot continue.
    Fail(String),
}

/// A request to the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BrokerStep {
    Fence,
    Register,
    Heartbeat,
}

/// How far the broker is, for metrics and readiness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerPhase {
    /// It waits for the data plane or for the controller.
    Waiting,
    Registering,
    Unfencing,
    Serving,
}

/// The state of other components that the broker's decisions depend on.
pub(crate) struct BrokerContext<'a> {
    pub now: Monotonic,
    pub hello: &'a DataplaneHello,
    pub image: &'a MetadataImage,
    pub settings: &'a BrokerSettings,
    /// All records of the controller are committed and published.
    pub is_settled: bool,
    /// The image includes everything that is committed.
    pub has_caught_up: bool,
    /// The data plane has not answered for a whole session timeout.
    pub dataplane_is_silent: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Nothing is decided for this connection yet.
    New,
    /// A heartbeat asks the controller to fence the old registration.
    Fencing,
    StoringRun,
    RunStored,
    Registering,
    /// Heartbeats ask the controller to unfence the broker.
    Unfencing,
    /// Unfenced. The data plane gets its images when the metadata has caught up.
    Unfenced,
    Serving,
}

#[derive(Debug)]
pub(crate) struct Broker {
    identity: BrokerIdentity,
    random: Random,
    /// The content of the run file, including a write that is not finished yet.
    record: Option<RunRecord>,
    /// `None` once a data plane is served.
    unserved: Option<UnservedTail>,
    state: State,
    /// The registration that was chosen for this connection. The run file has it before the broker registers.
    registration: Option<RunRecord>,
    /// The broker epoch of this connection's registration.
    epoch: Option<i64>,
    retry_at: Option<Monotonic>,
    next_heartbeat: Option<Monotonic>,
    awaits_heartbeat: bool,
    failed_directories: Vec<Uuid>,
    /// Heartbeats ask the controller to release the broker.
    is_leaving: bool,
    has_left: bool,
}

impl Broker {
    pub fn new(identity: BrokerIdentity, record: Option<RunRecord>, unserved: UnservedTail, random: Random) -> Broker {
        Broker {
            identity,
            random,
            record,
            unserved: Some(unserved),
            state: State::New,
            registration: None,
            epoch: None,
            retry_at: None,
            next_heartbeat: None,
            awaits_heartbeat: false,
            failed_directories: Vec::new(),
            is_leaving: false,
            has_left: false,
        }
    }

    /// The new content of the run file at a start. It must be durable before the log grows. Call `on_run_stored` then.
    pub fn record_unserved_tail(&mut self) -> Option<Bytes> {
        let record = self.record.as_mut().filter(|record| record.unserved != self.unserved)?;
        record.unserved = self.unserved;
        self.state = State::StoringRun;
        Some(record.encode())
    }

    /// Takes the next step that is possible. Call this only while a data plane is connected and this node is the
    /// controller.
    pub fn advance(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        match self.state {
            State::New => self.begin(context),
            State::RunStored => self.register(context),
            State::Unfenced if context.has_caught_up => {
                self.state = State::Serving;
                self.unserved = None;
                let registration = self.registration.as_ref().expect("the broker has registered");
                vec![BrokerAction::Serve { incarnation: registration.incarnation }]
            }
            State::Serving => self.heartbeat_if_due(context),
            _ => Vec::new(),
        }
    }

    /// Takes the controller's response, after its records are committed.
    pub fn on_response(
        &mut self,
        step: BrokerStep,
        response: &ResponseKind,
        context: &BrokerContext<'_>,
    ) -> Vec<BrokerAction> {
        match (step, response) {
            (BrokerStep::Fence, ResponseKind::BrokerHeartbeat(response)) => self.on_fenced(response, context),
            (BrokerStep::Register, ResponseKind::BrokerRegistration(response)) => self.on_registered(response, context),
            (BrokerStep::Heartbeat, ResponseKind::BrokerHeartbeat(response)) => self.on_heartbeat(response, context),
            (step, response) => unreachable!("{:?} is no response to {step:?}", response.api()),
        }
    }

    pub fn on_run_stored(&mut self) {
        if self.state == State::StoringRun {
            self.state = if self.registration.is_some() { State::RunStored } else { State::New };
        }
    }

    /// A data plane has connected or disconnected.
    pub fn on_connection_changed(&mut self) {
        self.failed_directories.clear();
        self.start_over();
    }

    /// Chooses a registration again, after the old one or a request for it was lost.
    pub fn start_over(&mut self) {
        // The file is being written, and its result will come.
        if self.state != State::StoringRun {
            self.state = State::New;
        }
        (self.registration, self.epoch, self.next_heartbeat, self.awaits_heartbeat) = (None, None, None, false);
    }

    pub fn on_directory_failed(&mut self, directory: Uuid) {
        if !self.failed_directories.contains(&directory) {
            self.failed_directories.push(directory);
            self.hasten_heartbeat();
        }
    }

    /// Asks the controller to move this broker's leaderships, so that it can stop.
    pub fn leave(&mut self) {
        self.is_leaving = true;
        self.hasten_heartbeat();
    }

    /// The broker may stop: the controller has released it, or it was not active.
    pub fn has_left(&self) -> bool {
        self.has_left || !self.is_unfenced()
    }

    pub fn is_unfenced(&self) -> bool {
        matches!(self.state, State::Unfenced | State::Serving)
    }

    pub fn identity(&self) -> &BrokerIdentity {
        &self.identity
    }

    pub fn epoch(&self) -> Option<i64> {
        self.epoch
    }

    pub fn phase(&self) -> BrokerPhase {
        match self.state {
            State::New => BrokerPhase::Waiting,
            State::Fencing | State::StoringRun | State::RunStored | State::Registering => BrokerPhase::Registering,
            State::Unfencing | State::Unfenced => BrokerPhase::Unfencing,
            State::Serving => BrokerPhase::Serving,
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        match self.state {
            State::New => self.retry_at,
            State::Serving if !self.awaits_heartbeat => self.next_heartbeat,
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

    fn hasten_heartbeat(&mut self) {
        if self.state == State::Serving {
            self.next_heartbeat = Some(Monotonic::ZERO);
        }
    }

    /// Chooses how to register this run of the data plane.
    fn begin(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        if self.retry_at.is_some_and(|at| at > context.now) || self.is_leaving {
            return Vec::new();
        }
        self.retry_at = None;
        if !context.is_settled {
            return Vec::new();
        }
        let applied = context.hello.assignments_offset.max(context.hello.view_offset);
        if let Some(reason) = self.missing_metadata(applied, context.image) {
            return vec![BrokerAction::RefuseDataplane(reason)];
        }
        let (run, boot_id) = (context.hello.run_id, context.hello.boot_id.clone());
        let known = context.image.cluster.broker(self.identity.node());
        let decision = decide(known, self.record.as_ref(), context.hello);
        if known.is_some() {
            tracing::info!(?decision, %run, "chose how to register this run of the data plane");
        }
        let (incarnation, previous_epoch) = match (decision, &self.record) {
            (Decision::Register { chosen, previous_epoch }, _) => {
                (chosen.unwrap_or_else(|| Uuid::random(&mut self.random)), previous_epoch)
            }
            (_, Some(last)) => (last.incarnation, last.previous_epoch),
            (_, None) => unreachable!("only the registration of a recorded run is kept or fenced"),
        };
        self.registration = Some(RunRecord { run, boot_id, incarnation, previous_epoch, unserved: None });
        match known {
            Some(known) if decision != Decision::Keep && !known.fenced => {
                self.state = State::Fencing;
                let heartbeat = self.identity.heartbeat(known.epoch.0, context.image.provenance.offset);
                let request = BrokerHeartbeatRequest { want_fence: true, ..heartbeat };
                ask(BrokerStep::Fence, request)
            }
            _ => self.store_run(context),
        }
    }

    fn on_fenced(&mut self, response: &BrokerHeartbeatResponse, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        if self.state != State::Fencing {
            return Vec::new();
        }
        if response.error_code != 0 || !response.is_fenced {
            return self.retry(BrokerStep::Fence, response.error_code, context.now);
        }
        self.store_run(context)
    }

    /// Writes the run file if it has to change. This comes after the old registration is fenced, so that the old run
    /// leads no partition any more.
    fn store_run(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        let chosen = self.registration.as_ref().expect("a registration was chosen");
        if self.record.as_ref() == Some(chosen) {
            return self.register(context);
        }
        self.state = State::StoringRun;
        let content = chosen.encode();
        self.record = self.registration.clone();
        vec![BrokerAction::StoreRun(content)]
    }

    /// Registers the broker, unless the metadata already has the same registration.
    fn register(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        let chosen = self.registration.as_ref().expect("a registration was chosen");
        let request = self.identity.registration(context.hello, chosen);
        match context.image.cluster.broker(self.identity.node()) {
            Some(known) if is_registered_as(known, &request) => {
                self.epoch = Some(known.epoch.0);
                self.state = State::Unfencing;
                self.heartbeat(context)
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
        if self.state != State::Registering {
            return Vec::new();
        }
        if response.error_code == ErrorCode::UnsupportedVersion.code() {
            let levels = &context.image.features.levels;
            let error = format!("this version does not support the cluster's feature levels: {levels:?}");
            return vec![BrokerAction::Fail(error)];
        }
        if response.error_code != 0 {
            return self.retry(BrokerStep::Register, response.error_code, context.now);
        }
        tracing::debug!(epoch = response.broker_epoch, "registered the broker");
        self.epoch = Some(response.broker_epoch);
        self.state = State::Unfencing;
        self.heartbeat(context)
    }

    fn retry(&mut self, step: BrokerStep, code: i16, now: Monotonic) -> Vec<BrokerAction> {
        tracing::warn!(code, ?step, "the controller refused a request of this node's broker; trying again in 1 s");
        self.start_over();
        self.retry_at = Some(now + RETRY_PAUSE);
        Vec::new()
    }

    fn heartbeat_if_due(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        if self.awaits_heartbeat || self.next_heartbeat.is_none_or(|at| at > context.now) {
            return Vec::new();
        }
        let mut actions = vec![BrokerAction::PingDataplane];
        if context.dataplane_is_silent {
            // Without heartbeats the broker's session ends, and other brokers can lead its partitions.
            tracing::warn!("the data plane has not answered for a session timeout; its broker sends no heartbeats");
            self.next_heartbeat = Some(context.now + heartbeat_interval(context.settings));
        } else {
            actions.extend(self.heartbeat(context));
        }
        actions
    }

    fn heartbeat(&mut self, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        let Some(epoch) = self.epoch else { return Vec::new() };
        let is_leaving = self.is_leaving && self.state == State::Serving;
        let request = BrokerHeartbeatRequest {
            want_shut_down: is_leaving,
            offline_log_dirs: self.failed_directories.clone(),
            ..self.identity.heartbeat(epoch, context.image.provenance.offset)
        };
        self.awaits_heartbeat = true;
        let interval = if is_leaving { LEAVING_HEARTBEAT_INTERVAL } else { heartbeat_interval(context.settings) };
        self.next_heartbeat = Some(context.now + interval);
        ask(BrokerStep::Heartbeat, request)
    }

    fn on_heartbeat(&mut self, response: &BrokerHeartbeatResponse, context: &BrokerContext<'_>) -> Vec<BrokerAction> {
        if !self.awaits_heartbeat {
            return Vec::new();
        }
        self.awaits_heartbeat = false;
        if response.error_code != 0 {
            self.on_heartbeat_refused(response.error_code, context.now);
            return Vec::new();
        }
        self.has_left |= response.should_shut_down;
        match self.state {
            State::Unfencing if !response.is_fenced => self.state = State::Unfenced,
            // The controller unfences a broker only when the broker has the record of its registration.
            State::Unfencing => return self.heartbeat(context),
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

fn ask(step: BrokerStep, request: impl Into<RequestKind>) -> Vec<BrokerAction> {
    vec![BrokerAction::Request(step, Box::new(request.into()))]
}

fn heartbeat_interval(settings: &BrokerSettings) -> Duration {
    let millis = u64::try_from(settings.typed().broker_heartbeat_interval_ms).unwrap_or(0);
    Duration::from_millis(millis.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dataplane_link::tests::hello;
    use base::{NodeId, Offset, WallMillis};

    /// Calls the test with a new broker, and with the context of a node that has no registration.
    fn with_broker(test: impl FnOnce(&mut Broker, &mut BrokerContext<'_>)) {
        let settings = settings::NodeConfig::laptop(&[]).unwrap().broker;
        let identity = BrokerIdentity::new(NodeId(1), "cluster", &settings);
        let mut context = BrokerContext {
            now: Monotonic::ZERO,
            hello: &hello(),
            image: &MetadataImage::default(),
            settings: &settings,
            is_settled: true,
            has_caught_up: true,
            dataplane_is_silent: false,
        };
        let unserved = UnservedTail { start: Offset::ZERO, since: WallMillis(0) };
        test(&mut Broker::new(identity, None, unserved, Random::from_seed(1)), &mut context);
    }

    fn requested(actions: &[BrokerAction]) -> Vec<BrokerStep> {
        let step = |action: &BrokerAction| if let BrokerAction::Request(step, _) = action { Some(*step) } else { None };
        actions.iter().filter_map(step).collect()
    }

    fn serve(broker: &mut Broker, context: &mut BrokerContext<'_>) {
        assert!(matches!(broker.advance(context)[..], [BrokerAction::StoreRun(_)]));
        assert_eq!(broker.advance(context), [], "the file is being written");
        broker.on_run_stored();
        assert_eq!(requested(&broker.advance(context)), [BrokerStep::Register]);
        let registered = BrokerRegistrationResponse { broker_epoch: 7, ..Default::default() }.into();
        let actions = broker.on_response(BrokerStep::Register, &registered, context);
        assert_eq!(requested(&actions), [BrokerStep::Heartbeat]);
        let unfenced = BrokerHeartbeatResponse { is_fenced: false, ..Default::default() }.into();
        assert_eq!(broker.on_response(BrokerStep::Heartbeat, &unfenced, context), []);
        context.has_caught_up = false;
        assert_eq!(broker.advance(context), [], "the images are not complete yet");
        context.has_caught_up = true;
        assert!(matches!(broker.advance(context)[..], [BrokerAction::Serve { .. }]));
    }

    #[test]
    fn a_broker_registers_before_it_serves() {
        with_broker(|broker, context| {
            serve(broker, context);
            assert_eq!((broker.phase(), broker.epoch()), (BrokerPhase::Serving, Some(7)));
        });
    }

    #[test]
    fn a_broker_without_its_data_plane_sends_no_heartbeats() {
        with_broker(|broker, context| {
            serve(broker, context);
            context.now = broker.next_deadline().unwrap();
            context.dataplane_is_silent = true;
            assert_eq!(broker.advance(context), [BrokerAction::PingDataplane]);
            context.now = broker.next_deadline().unwrap();
            context.dataplane_is_silent = false;
            assert_eq!(requested(&broker.advance(context)), [BrokerStep::Heartbeat]);
        });
    }

    #[test]
    fn a_refused_registration_is_repeated_after_a_pause() {
        with_broker(|broker, context| {
            broker.advance(context);
            broker.on_run_stored();
            broker.advance(context);
            let refused = BrokerRegistrationResponse { error_code: 1, ..Default::default() }.into();
            assert_eq!(broker.on_response(BrokerStep::Register, &refused, context), []);
            assert_eq!(broker.advance(context), []);
            context.now = broker.next_deadline().unwrap();
            assert_ne!(broker.advance(context), []);
        });
    }
}
