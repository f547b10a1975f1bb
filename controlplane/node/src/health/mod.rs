//! Finds ill nodes, and takes the early steps against them. controlplane/FAILOVER.md describes the design.
//!
//! Each wait here is a sum of *ticks*. A tick that comes late counts like any other, so the time in which this process
//! stood still is never held against another.

pub(crate) mod diagnosis;
pub(crate) mod doubt;
mod drive_signs;
mod findings;
pub(crate) mod messages;
mod pace;
mod patience;
mod probation;
mod probes;
mod pulses;
pub(crate) mod readiness;
mod self_fence;
mod symptoms;
mod watch;

use crate::broker::session_timeout;
use crate::dataplane::link_end::DataplaneLink;
use crate::surroundings::{SharedParts, Surroundings};
use base::health::{FailoverState, IllNode, Illness, Succession};
use base::{Monotonic, NodeId, PartitionId, RepeatedEvents, SortedMap};
use doubt::{Doubt, Verdict};
use image::Publication;
use messages::Condition;
use pace::Pace;
use patience::{PATIENCE_MAX, TICK};
use probes::Probes;
use pulses::{Pulses, Receiver};
use quorum::{QuorumEvent, StateName};
use readiness::Unready;
use self_fence::SelfFence;
use settings::BrokerSettings;
use std::time::Duration;
use symptoms::Symptoms;

/// Without early steps, a tick comes with each heartbeat, but at least this often.
const SLOW_TICK_MAX: Duration = Duration::from_secs(2);
/// A hung node waits so long for the metadata of its handover, because that lets it name the new leaders. Then it
/// sends its clients away without them.
const HANDOVER_TIME: Duration = Duration::from_millis(300);
/// A data plane that hangs for so long needs a restart.
pub const DATAPLANE_HANG_MAX: Duration = Duration::from_secs(30);
/// The same for a fenced one, in multiples of the limit. It serves nothing, and holds the connections of clients.
const FENCED_HANG_FACTOR: u32 = 8;

/// For the metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthStatus {
    /// What this node finds wrong with itself.
    pub symptom: Option<Illness>,
    /// In the order of the drives, also without early steps: `Full`, `HungDrive`, or nothing.
    pub drive_symptoms: Vec<Option<Illness>>,
    /// From the last bulletin.
    pub ill_nodes: Vec<IllNode>,
    pub host_patience: Duration,
    pub disk_patience: Duration,
    /// The early steps that this process has taken.
    pub handovers: SortedMap<Illness, u64>,
    pub early_elections: u64,
    pub resignations: u64,
    pub self_fences: u64,
}

pub(crate) struct Health {
    own: NodeId,
    is_broker: bool,
    is_enabled: bool,
    /// Early steps are enabled, and the cluster has other nodes.
    is_active: bool,
    session: Duration,
    pace: Pace,
    symptoms: Symptoms,
    symptom: Option<Illness>,
    has_stalled: bool,
    logged: RepeatedEvents<&'static str>,
    pulses: Pulses,
    probes: Probes,
    self_fence: SelfFence,
    doubt: Doubt,
    /// For how long this node has hung since its handover began.
    replaced_for: Duration,
    /// The time since the controller last accepted a heartbeat.
    session_age: Duration,
    /// Other brokers fetched from this one when the controller last accepted a heartbeat.
    had_followers: bool,
    /// The other brokers that leave requests unanswered.
    unresponsive: Vec<NodeId>,
    resignations: u64,
}

impl Health {
    pub fn new(own: NodeId, settings: &BrokerSettings) -> Health {
        Health {
            own,
            is_broker: settings.cluster().is_broker,
            is_enabled: settings.has_fast_failover(),
            is_active: false,
            session: session_timeout(settings),
            pace: Pace::new(),
            symptoms: Symptoms::default(),
            symptom: None,
            has_stalled: false,
            logged: RepeatedEvents::default(),
            pulses: Pulses::default(),
            probes: Probes::new(own, settings.cluster().inter_broker_listener),
            self_fence: SelfFence::default(),
            doubt: Doubt::default(),
            replaced_for: Duration::ZERO,
            session_age: Duration::ZERO,
            had_followers: false,
            unresponsive: Vec::new(),
            resignations: 0,
        }
    }

    pub fn symptoms(&mut self) -> &mut Symptoms {
        &mut self.symptoms
    }

    pub fn on_vitals(&mut self, vitals: link::Vitals, node: &mut Surroundings<'_>) {
        node.link.drives_mut().on_vitals(&vitals.drives);
        self.symptoms.on_vitals(vitals, node.now.monotonic);
    }

    pub fn on_session_renewed(&mut self) {
        self.session_age = Duration::ZERO;
        self.had_followers = self.symptoms.has_followers();
    }

    /// The timeouts of the watches need no deadline of their own.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.pace.due()
    }

    /// Call this before the broker, the controller and the clients of other brokers. Returns true if the quorum got an event.
    pub fn advance(&mut self, node: &mut Surroundings<'_>) -> bool {
        let now = node.now.monotonic;
        let is_tick = self.pace.due().is_none_or(|at| at <= now);
        let mut has_work = is_tick && self.tick(node);
        node.link.set_silent(node.link.is_initialized() && self.symptoms.core_wait() > self.session);
        let symptom = self.symptoms.worst(self.session);
        if std::mem::replace(&mut self.symptom, symptom) != symptom {
            self.pulses.hasten();
            self.log_symptom(now);
        }
        if std::mem::replace(&mut self.has_stalled, self.symptoms.has_stalled()) != self.has_stalled {
            self.pulses.hasten();
        }
        if self.is_active {
            has_work |= self.exchange(is_tick, node);
            self.follow_bulletin(node);
            for (drive, illness) in self.symptoms.judge_drives(now).into_iter().enumerate() {
                node.link.drives_mut().set_illness(drive, illness);
            }
            self.plan_rest(node);
        }
        has_work
    }

    /// A node rests only once all questions of its last tick are answered.
    fn plan_rest(&mut self, node: &Surroundings<'_>) {
        let now = node.now.monotonic;
        let is_waiting = || !self.symptoms.is_calm() || !self.pulses.is_calm() || self.probes.is_waiting();
        self.pace.plan(|full| if is_waiting() { now } else { node.diagnosis.rest_end(full) }, now);
    }

    /// Returns true if the quorum got an event.
    fn tick(&mut self, node: &mut Surroundings<'_>) -> bool {
        let now = node.now.monotonic;
        let has_stood_still = self.has_stood_still(now);
        self.symptoms.on_delay(self.pace.lateness(now), now);
        let has_other_nodes = node.metadata.has_other_nodes();
        self.is_active |= self.is_enabled && has_other_nodes;
        let heartbeat =
            Duration::from_millis(node.settings.typed().broker_heartbeat_interval_ms.try_into().unwrap_or(0));
        let period = if self.is_active { TICK } else { heartbeat.clamp(TICK, SLOW_TICK_MAX) };
        let rest = self.pace.rest();
        let is_serving = !self.is_broker || node.link.is_initialized();
        let is_idle = self.is_active && is_serving && self.symptoms.is_idle(now) && self.doubt.is_settled();
        self.pace.on_tick(period, is_idle && !has_stood_still, now);
        self.symptoms.on_tick(period, rest, node.link, now);
        let has_session = has_other_nodes && node.link.is_initialized();
        self.session_age = if has_session { self.session_age + period + rest } else { Duration::ZERO };

        if self.is_active {
            self.pulses.on_tick(now);
            node.diagnosis.on_tick(now);
            let lacks_bulletin = self.pulses.has_lost_contact(Doubt::gap_min(self.symptoms.host_patience()));
            self.doubt.on_tick(has_stood_still, !lacks_bulletin && !node.diagnosis.is_abandoned(self.own));
            let leader = self.pulses.leader().filter(|_| node.metadata.quorum().state() != StateName::Observer);
            self.probes.on_tick(self.pulses.bulletin(), leader, node);
            self.step_back(node);
        }
        self.resign_if_stalled(node)
    }

    fn step_back(&mut self, node: &Surroundings<'_>) {
        let has_wanted_fence = self.self_fence.is_wanted();
        self.self_fence.set_cut_from_brokers(self.symptoms.is_cut_from_brokers());
        let has_handed_over = if self.pulses.receiver() == Receiver::Foreign {
            self.self_fence.judge_alone(self.symptom, node.metadata, node.now.monotonic);
            self.self_fence.is_wanted()
        } else {
            let is_listed = self.pulses.bulletin().case(self.own).is_some();
            let is_useless = self.symptoms.has_hung_core() || self.symptom == Some(Illness::LinkDown);
            self.self_fence.follow_handover(self.symptom.filter(|_| is_listed && is_useless), node.metadata);
            is_listed
        };
        if let Some(illness) = self.self_fence.cause().filter(|_| !has_wanted_fence) {
            tracing::warn!(
                cause = illness.name(),
                stall_ms = self.symptoms.strain().as_millis() as u64,
                limit_ms = self.symptoms.host_patience().as_millis() as u64,
                "this broker asks to be fenced, and no partition needs it: {}",
                illness.description()
            );
        }
        let is_replaced = has_handed_over && self.symptom.is_some_and(Illness::is_hang);
        self.replaced_for = if is_replaced { self.replaced_for + TICK } else { Duration::ZERO };
    }

    /// The voters go on fetching from a leader whose disk hangs, so none of them would ever begin an election.
    fn resign_if_stalled(&mut self, node: &mut Surroundings<'_>) -> bool {
        let wait = self.symptoms.metadata_disk_wait();
        let is_stalled = wait >= self.session || (self.is_active && self.symptoms.is_metadata_disk_stalled());
        let resigns = is_stalled && node.metadata.quorum().is_outrun();
        if resigns {
            self.resignations += 1;
            tracing::warn!(
                stall_ms = wait.as_millis() as u64,
                "the disk of the data directory has not synced records that the other voters have; this controller resigns"
            );
            node.metadata.handle(QuorumEvent::Resign, node.now);
        }
        resigns
    }

    /// Only the controller knows whether a drive is slower than the others, and the data plane logs the rest.
    fn log_symptom(&mut self, now: Monotonic) {
        if let Some(illness) =
            self.symptom.filter(|illness| illness.is_hang() && self.logged.begins(now, illness.name()))
        {
            let stall_ms = self.symptoms.strain().as_millis() as u64;
            tracing::warn!(cause = illness.name(), stall_ms, "this node is stalled: {}", illness.description());
        }
    }

    /// Takes and sends pulses and probes. Returns true if the quorum got an event.
    fn exchange(&mut self, is_tick: bool, node: &mut Surroundings<'_>) -> bool {
        let now = node.now.monotonic;
        match (node.metadata.quorum().state() == StateName::Leader, node.diagnosis.is_active()) {
            (true, false) => {
                node.diagnosis.begin(self.pulses.bulletin(), now);
                self.pulses.hasten();
            }
            (false, true) => node.diagnosis.end(),
            _ => {}
        }
        if let Some(took) = self.pulses.receive(node) {
            self.symptoms.on_delay(took, now);
        }
        if self.probes.advance(is_tick, |id| self.pulses.is_suspect(id), node) {
            self.pulses.hasten();
        }
        let has_dataplane = node.link.is_connected();
        let condition = || Condition {
            has_dataplane,
            may_rest: self.pace.may_rest(),
            probes: self.probes.reaches(),
            ..self.symptoms.condition(self.session)
        };
        self.pulses.send(is_tick, condition, node);
        if node.diagnosis.review(self.symptoms.host_patience(), node.metadata, now)
            && !node.diagnosis.is_abandoned(self.own)
        {
            self.pulses.on_bulletin(node.diagnosis.bulletin().clone());
            if self.probes.advance(false, |id| self.pulses.is_suspect(id), node) {
                self.pulses.hasten();
            }
        }
        node.metadata.set_ill_nodes(&node.diagnosis.bulletin().ill_nodes);
        let probe = self.pulses.leader().and_then(|leader| self.probes.reach(leader));
        self.pulses.suspect_leader(is_tick, self.patience(), probe, node)
    }

    /// The limit for other nodes.
    fn patience(&self) -> Duration {
        self.symptoms.host_patience().max(self.pulses.bulletin().patience.min(PATIENCE_MAX))
    }

    /// Tells the data plane who is ill, and stops waiting for brokers that do not answer.
    fn follow_bulletin(&mut self, node: &mut Surroundings<'_>) {
        self.doubt.set_listed(self.pulses.bulletin().case(self.own).is_some());
        let ill_nodes = &self.pulses.bulletin().ill_nodes;
        let is_unresponsive =
            |illness: Illness| illness.is_absence() || illness.is_hang() || illness == Illness::Unreachable;
        let unresponsive =
            Vec::from_iter(ill_nodes.iter().filter(|case| is_unresponsive(case.illness)).map(|case| case.node));
        unresponsive.iter().filter(|id| !self.unresponsive.contains(id)).for_each(|id| node.sockets.on_handover(*id));
        self.unresponsive = unresponsive;
        let is_replaced = self.replaced_for >= HANDOVER_TIME;
        // A follower may share the cause of this node's stall.
        let is_lenient = self.has_stalled || self.pulses.bulletin().has_common_trouble;
        self.symptoms.set_lenient(is_lenient);
        let fetch_patience = if is_lenient { PATIENCE_MAX } else { self.patience().max(self.symptoms.disk_patience()) };
        node.link.set_failover(FailoverState {
            fetch_overdue: Some(fetch_patience * 2),
            ill_nodes: ill_nodes.iter().map(|case| case.node).collect(),
            succession: match is_replaced {
                true => Succession::Certain,
                false if self.pulses.has_lost_contact(self.patience()) => Succession::Possible,
                false => Succession::None,
            },
            has_stale_metadata: is_replaced && self.symptoms.metadata_disk_wait() >= self.symptoms.disk_patience(),
        });
    }

    /// The unresponsive brokers that lose a leadership by this publication. Requests to them have to go to the new leader.
    pub fn former_leaders(&self, publication: &Publication) -> impl Iterator<Item = NodeId> {
        let Publication { before, image, delta } = publication;
        self.unresponsive.iter().copied().filter(move |broker| {
            let mut ids = delta
                .partitions
                .iter()
                .flat_map(|(topic, indexes)| indexes.keys().map(|index| PartitionId { topic: *topic, index: *index }));
            let leads =
                |topics: &image::TopicsImage, id| topics.partition(id).is_some_and(|it| it.leader == Some(*broker));
            ids.any(|id| leads(&before.topics, id) && !leads(&image.topics, id))
        })
    }

    /// Whether the coordinator may name committed offsets now.
    pub fn verdict_on_offsets(&self, now: Monotonic) -> Verdict {
        if self.has_stood_still(now) {
            Verdict::Wait
        } else {
            self.doubt.verdict(self.patience().max(self.symptoms.disk_patience()))
        }
    }

    fn has_stood_still(&self, now: Monotonic) -> bool {
        // A pause that begins while the node rests delays its tick by less than it lasts. `gap_min` allows one tick for that.
        let gap = self.pace.lateness(now) + self.pace.rest().saturating_sub(TICK);
        self.is_active && gap >= Doubt::gap_min(self.symptoms.host_patience())
    }

    pub fn wants_fence(&self) -> bool {
        self.self_fence.is_wanted()
    }

    /// Whether only a restart can help the data plane. That may be wrong for one that is not connected: it may recover its log.
    pub fn is_dataplane_hung(&self, link: &DataplaneLink, is_fenced: bool) -> bool {
        let is_useless = is_fenced && link.is_initialized() && self.symptoms.has_hung_core();
        let wait = self.symptoms.core_wait();
        wait >= DATAPLANE_HANG_MAX.max(self.session) || (is_useless && wait >= self.patience() * FENCED_HANG_FACTOR)
    }

    pub fn stall(&self) -> Option<Unready> {
        self.symptom.filter(|illness| illness.is_hang()).map(Unready::Stalled)
    }

    /// True if the heartbeats fail, and this node has lost the other brokers too. Failed heartbeats alone may mean that
    /// the quorum is down, and then nobody is fenced.
    pub fn has_lost_session(&self) -> bool {
        let has_lost_peers = || self.had_followers || self.probes.have_all_failed(self.patience());
        self.session_age > self.session + self.pace.period() && !self.symptoms.has_followers() && has_lost_peers()
    }

    pub fn status(&self, shared: &SharedParts) -> HealthStatus {
        HealthStatus {
            symptom: self.symptom.filter(|illness| *illness != Illness::SlowDrive),
            drive_symptoms: self.symptoms.of_drives(),
            ill_nodes: self.pulses.bulletin().ill_nodes.clone(),
            host_patience: self.patience(),
            disk_patience: self.symptoms.disk_patience(),
            handovers: shared.diagnosis.handovers().clone(),
            early_elections: self.pulses.early_elections(),
            resignations: self.resignations,
            self_fences: self.self_fence.count(),
        }
    }
}
