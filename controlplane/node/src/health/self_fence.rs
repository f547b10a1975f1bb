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
        // Without its port, a broker can still follow. The ISRs may need it if another broker is gone.
        let is_needed = |illness: &Illness| {
            *illness == Illness::LinkDown
                && metadata.image().cluster.brokers.values().any(|other| other.id != own && other.fenced)
        };
        let illness = illness.filter(|illness| !is_needed(illness) && metadata.controller().state().can_spare(own));
        self.count += u64::from(illness.is_some() && !self.is_wanted());
        self.cause = illness;
    }
}
