//! The states of a classic group, as in Kafka.

use std::time::Duration;

/// Kafka also has the state Dead. Here, a deleted group no longer exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupState {
    Empty,
    /// The group waits until its members have sent JoinGroup.
    PreparingRebalance(JoinPhase),
    /// The group waits until its leader has sent the assignment with SyncGroup.
    CompletingRebalance,
    Stable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinPhase {
    /// The group was empty. It waits for `delay`, and again if a member joined meanwhile, but at most `remaining`
    /// longer (group.initial.rebalance.delay.ms, KIP-134).
    First { member_joined: bool, delay: Duration, remaining: Duration },
    /// The group ends the phase once all members have joined again, or after the rebalance timeout.
    Later,
}

impl GroupState {
    /// Kafka's name of the state.
    pub fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance(_) => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Stable => "Stable",
        }
    }

    pub fn may_follow(self, before: GroupState) -> bool {
        match self {
            GroupState::PreparingRebalance(_) => !matches!(before, GroupState::PreparingRebalance(_)),
            GroupState::CompletingRebalance | GroupState::Empty => {
                matches!(before, GroupState::PreparingRebalance(_))
            }
            GroupState::Stable => before == GroupState::CompletingRebalance,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_follow_each_other_as_in_kafka() {
        let states = [
            GroupState::Empty,
            GroupState::PreparingRebalance(JoinPhase::Later),
            GroupState::CompletingRebalance,
            GroupState::Stable,
        ];
        // A row for each old state, and a column for each new state.
        let allowed = [
            [false, true, false, false],
            [true, false, true, false],
            [false, true, false, true],
            [false, true, false, false],
        ];
        for (from, row) in states.iter().zip(allowed) {
            for (to, allowed) in states.iter().zip(row) {
                assert_eq!(to.may_follow(*from), allowed, "{from:?} to {to:?}");
            }
        }
    }
}
