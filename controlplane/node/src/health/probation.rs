//! Keeps a broker out for some time after its illness, so that one which falls ill again and again rarely costs a failover.

use base::health::{IllNode, Illness};
use base::{Monotonic, NodeId};
use std::time::Duration;

/// The healthy time that a broker needs. It doubles with each relapse.
const PROBATION_MIN: Duration = Duration::from_secs(2);
const PROBATION_MAX: Duration = Duration::from_secs(32);
/// An illness is a relapse if it begins so soon after the broker's return.
const RELAPSE_WITHIN: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Probation {
    illness: Option<Illness>,
    /// The finding with which the illness began.
    first: Option<Illness>,
    /// `None` while the illness lasts.
    ends: Option<Monotonic>,
    length: Duration,
}

impl Probation {
    /// Takes what the broker has now.
    pub fn update(&mut self, finding: Option<Illness>, now: Monotonic) {
        if finding.is_some() {
            if self.illness.is_none() {
                let is_relapse = self.ends.is_some_and(|ended| now.since(ended) < RELAPSE_WITHIN);
                self.length = if is_relapse { PROBATION_MAX.min(self.length * 2) } else { PROBATION_MIN };
                self.first = finding;
            }
            self.illness = finding;
            self.ends = None;
        } else if self.illness == Some(Illness::Dead) && self.first == self.illness {
            // A new process has started.
            *self = Probation::default();
        } else if self.illness == Some(Illness::Dead) {
            // The restart of a hung process may not have cured it.
            self.illness = self.first;
            self.ends = Some(now + self.length);
        } else if self.illness.is_some() && now >= *self.ends.get_or_insert(now + self.length) {
            self.illness = None;
        }
    }

    pub fn case(&self, node: NodeId) -> Option<IllNode> {
        self.illness.map(|illness| IllNode { node, illness, is_recovering: self.ends.is_some() })
    }

    pub fn illness(&self) -> Option<Illness> {
        self.illness
    }

    pub fn is_out(&self) -> bool {
        self.illness.is_some()
    }

    /// The illness, unless it is over.
    pub fn acute(&self) -> Option<Illness> {
        self.illness.filter(|_| self.ends.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_relapse_doubles_the_probation() {
        let mut probation = Probation::default();
        let mut now = Monotonic::ZERO;
        let lengths = [0, 1, 1, 1, 1, 1, 60].map(|healthy_seconds| {
            now = now + Duration::from_secs(healthy_seconds);
            let began = now;
            probation.update(Some(Illness::Full), now);
            probation.update(None, now);
            while probation.is_out() {
                now = now + Duration::from_secs(1);
                probation.update(None, now);
            }
            now.since(began).as_secs()
        });
        assert_eq!(lengths, [2, 4, 8, 16, 32, 32, 2]);
    }

    #[test]
    fn a_restart_ends_the_probation_only_after_a_death() {
        let after = |findings: &[Illness]| {
            let mut probation = Probation::default();
            findings.iter().for_each(|illness| probation.update(Some(*illness), Monotonic::ZERO));
            probation.update(None, Monotonic::ZERO);
            probation.case(NodeId(1)).map(|case| (case.illness, case.is_recovering))
        };
        assert_eq!(after(&[Illness::Dead]), None);
        assert_eq!(after(&[Illness::HungCore, Illness::Dead]), Some((Illness::HungCore, true)));
    }
}
