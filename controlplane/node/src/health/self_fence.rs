//! Decides when an ill broker asks to be fenced before its session ends. The fence hides the broker from clients.
//! Under controllers that ignore pulses, it is the only way to hand partitions over.

use super::patience::TICK;
use super::probation::Probation;
use crate::metadata::pipeline::MetadataPipeline;
use base::Monotonic;
use base::health::Illness;
use std::time::Duration;

/// Under such controllers, brokers with the same illness decide this far apart, in the order of their ids. So each sees
/// the fence of the one before, and they do not all leave.
const TURN: Duration = Duration::from_millis(300);
const TURNS: usize = 8;

#[derive(Debug, Default)]
pub(super) struct SelfFence {
    /// Why the broker wants the fence, if it does.
    cause: Option<Illness>,
    ill_for: Duration,
    probation: Probation,
    is_cut_from_brokers: bool,
    count: u64,
}

impl SelfFence {
    pub fn is_wanted(&self) -> bool {
        self.cause.is_some()
    }

    pub fn cause(&self) -> Option<Illness> {
        self.cause
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether the port of the inter-broker listener has no link.
    pub fn set_cut_from_brokers(&mut self, is_cut: bool) {
        self.is_cut_from_brokers = is_cut;
    }

    /// Without the port of its clients, a broker may still follow. The ISRs may need it if another broker is gone.
    fn is_needed(&self, illness: Illness, is_other_fenced: impl FnOnce() -> bool) -> bool {
        illness == Illness::LinkDown && !self.is_cut_from_brokers && is_other_fenced()
    }

    /// The controller does the handover. `symptom` makes the broker useless to clients, so it wants the fence once it is in no ISR.
    pub fn follow_handover(&mut self, symptom: Option<Illness>, metadata: &MetadataPipeline) {
        let own = metadata.quorum().local().id;
        self.decide(symptom.filter(|_| !metadata.controller().state().is_in_any_isr(own)), metadata);
    }

    /// One tick under a controller that knows no pulses. It cannot compare drives.
    pub fn judge_alone(&mut self, symptom: Option<Illness>, metadata: &MetadataPipeline, now: Monotonic) {
        let own = metadata.quorum().local().id;
        let symptom = symptom.filter(|illness| !matches!(illness, Illness::SlowDrive | Illness::HungMetadataDisk));
        self.ill_for = if symptom.is_some() { self.ill_for + TICK } else { Duration::ZERO };
        let rank = metadata.image().cluster.brokers.keys().take_while(|id| **id < own).count() % TURNS;
        self.probation.update(symptom.filter(|_| self.is_wanted() || self.ill_for > TURN * rank as u32), now);
        self.decide(self.probation.case(own).map(|case| case.illness), metadata);
    }

    fn decide(&mut self, illness: Option<Illness>, metadata: &MetadataPipeline) {
        let own = metadata.quorum().local().id;
        let is_other_fenced = || metadata.image().cluster.brokers.values().any(|other| other.id != own && other.fenced);
        let illness = illness.filter(|illness| {
            !self.is_needed(*illness, is_other_fenced) && metadata.controller().state().can_spare(own)
        });
        self.count += u64::from(illness.is_some() && !self.is_wanted());
        self.cause = illness;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_cannot_follow_is_not_needed_beside_a_fenced_one() {
        let mut fence = SelfFence::default();
        assert!(fence.is_needed(Illness::LinkDown, || true) && !fence.is_needed(Illness::LinkDown, || false));
        fence.set_cut_from_brokers(true);
        assert!(!fence.is_needed(Illness::LinkDown, || true));
    }
}
