//! The leader of the quorum collects the pulses, decides who is ill, and writes the bulletin. None of this is in the
//! metadata log. A new leader goes on from the last bulletin that it got.

use super::findings::{Evidence, Member, has_common_trouble};
use super::messages::{Bulletin, Pulse, PulseReply};
use super::pace::REST;
use super::patience::{PATIENCE_MAX, PATIENCE_MIN, TICK};
use crate::metadata::pipeline::MetadataPipeline;
use base::health::Illness;
use base::{Monotonic, NodeId, SortedMap};
use std::time::Duration;

/// A broker that sends no pulse for so long, and is not ill, is left to Kafka's timeouts.
const FORGET_AFTER: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(crate) struct Diagnosis {
    /// This node leads the quorum.
    is_active: bool,
    members: SortedMap<NodeId, Member>,
    bulletin: Bulletin,
    /// Something has come that should not wait for the next tick.
    has_news: bool,
    handovers: SortedMap<Illness, u64>,
}

impl Diagnosis {
    pub fn is_active(&self) -> bool {
        self.is_active
    }

    pub fn reply(&self) -> PulseReply {
        self.is_active.then(|| self.bulletin.clone())
    }

    /// `socket` is the number of the accepted connection.
    pub fn on_pulse(&mut self, pulse: Pulse, socket: Option<u64>, metadata: &MetadataPipeline, now: Monotonic) {
        let Pulse { node, condition, .. } = pulse;
        if !self.is_active || metadata.image().cluster.broker(node).is_none() {
            return;
        }
        let is_following = self.members.values().any(|other| other.condition.followers.contains(&node));
        let member = self.members.entry(node).or_default();
        // A pulse may arrive late on a connection that its sender has given up.
        if member.is_heard() && socket < member.socket {
            return;
        }
        let has_bad_probe = condition
            .probes
            .iter()
            .any(|(id, probe)| (probe.is_refused || probe.wait > TICK) && self.bulletin.case(*id).is_none());
        let before = &member.condition;
        let has_changed = (condition.symptom, condition.has_stalled) != (before.symptom, before.has_stalled);
        self.has_news |= has_bad_probe || member.is_suspect() || has_changed;
        member.socket = socket;
        member.is_connected = true;
        member.rests_until = condition.may_rest.then_some(now + TICK + REST);
        member.silence = Duration::ZERO;
        if condition.has_dataplane {
            member.absence = Duration::ZERO;
        }
        member.was_following = is_following;
        member.condition = condition;
    }

    pub fn on_closed(&mut self, socket: u64) {
        for member in self.members.values_mut().filter(|member| member.socket == Some(socket)) {
            member.is_connected = false;
            self.has_news = true;
        }
    }

    pub(super) fn begin(&mut self, last: &Bulletin, now: Monotonic) {
        self.is_active = true;
        self.has_news = true;
        for id in &last.brokers {
            let Member { condition, probation, .. } = self.members.entry(*id).or_default();
            condition.has_stalled = last.has_common_trouble;
            if let Some(case) = last.case(*id) {
                probation.update(Some(case.illness), now);
                probation.update((!case.is_recovering).then_some(case.illness), now);
            }
        }
    }

    pub(super) fn end(&mut self) {
        *self = Diagnosis { handovers: std::mem::take(&mut self.handovers), ..Diagnosis::default() };
    }

    pub(super) fn bulletin(&self) -> &Bulletin {
        &self.bulletin
    }

    pub(super) fn handovers(&self) -> &SortedMap<Illness, u64> {
        &self.handovers
    }

    /// No other broker sends pulses any more. They may have another leader.
    pub(super) fn is_abandoned(&self, own: NodeId) -> bool {
        let mut others = self.members.iter().filter(|(id, member)| **id != own && !member.is_fenced).peekable();
        others.peek().is_some() && others.all(|(_, member)| !member.is_heard())
    }

    pub(super) fn on_tick(&mut self, now: Monotonic) {
        self.has_news = self.is_active;
        self.members.values_mut().for_each(|member| member.on_tick(now));
    }

    /// The leader rests until `full`, unless a pulse is overdue before that, or a broker does not rest.
    pub(super) fn rest_end(&self, full: Monotonic) -> Monotonic {
        let overdue = |member: &Member| member.rests_until.map_or(Monotonic::ZERO, |due| due + TICK / 2);
        self.members.values().map(overdue).fold(full, Monotonic::min)
    }

    /// Decides again if there is news. Returns whether it has.
    pub(super) fn review(&mut self, own_patience: Duration, metadata: &MetadataPipeline, now: Monotonic) -> bool {
        if !std::mem::take(&mut self.has_news) {
            return false;
        }
        self.members.retain(|id, member| {
            let Some(broker) = metadata.image().cluster.broker(*id) else { return false };
            if let Some(illness) = member.probation.acute().filter(|_| broker.fenced && !member.is_fenced) {
                tracing::info!(node = %id, cause = illness.name(), "an ill broker is fenced, so clients do not see it");
            }
            member.is_fenced = broker.fenced;
            member.silence < FORGET_AFTER || member.probation.is_out()
        });
        let serving = self.members.values().filter(|member| !member.is_fenced && !member.probation.is_out());
        let patience = serving
            .map(|member| member.condition.patience)
            .fold(own_patience, Duration::max)
            .clamp(PATIENCE_MIN, PATIENCE_MAX);
        self.update_probations(metadata.quorum().local().id, patience, now);
        let listed = || self.members.iter().filter(|(_, member)| !member.is_fenced || member.probation.is_out());
        self.bulletin = Bulletin {
            brokers: listed().map(|(id, _)| *id).collect(),
            suspects: listed()
                .filter(|(_, member)| member.is_suspect() && !member.probation.is_out())
                .map(|(id, _)| *id)
                .collect(),
            ill_nodes: listed().filter_map(|(id, member)| member.probation.case(*id)).collect(),
            patience,
            has_common_trouble: has_common_trouble(&self.members),
        };
        true
    }

    fn update_probations(&mut self, own: NodeId, patience: Duration, now: Monotonic) {
        let evidence = Evidence::new(own, patience, &self.members);
        let mut findings = Vec::new();
        for (id, member) in &self.members {
            let finding = evidence.finding(*id);
            findings.push(finding);
            let Some(illness) = finding.filter(|_| !member.probation.is_out()) else { continue };
            *self.handovers.entry(illness).or_default() += 1;
            let probes = evidence.witnesses(*id).iter().map(|(witness, probe)| match probe.is_refused {
                true => format!("node {witness} is refused"),
                false => format!("node {witness} waits {} ms", probe.wait.as_millis()),
            });
            tracing::warn!(
                node = %id,
                cause = illness.name(),
                limit_ms = patience.as_millis() as u64,
                no_pulse_ms = member.is_connected.then_some(member.silence.as_millis() as u64),
                stall_ms = member.condition.strain.as_millis() as u64,
                commit_ms = member.condition.commit_time.map(|time| time.as_millis() as u64),
                probes = Vec::from_iter(probes).join(", "),
                "a broker is ill and hands its partitions over: {}",
                illness.description()
            );
        }
        for ((id, member), finding) in self.members.iter_mut().zip(findings) {
            let was_out = member.probation.is_out();
            member.probation.update(finding, now);
            if was_out && !member.probation.is_out() {
                tracing::info!(node = %id, "a broker is healthy again, and may join the ISRs");
            }
        }
    }
}
