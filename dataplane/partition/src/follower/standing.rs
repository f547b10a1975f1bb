//! What a follower knows of its place among the replicas.

use crate::changes::assignments::ReplicaAssignment;
use base::{LeaderEpoch, NodeId};

/// What decides how fast a partition is fetched.
#[derive(Clone, Copy, Debug, Default)]
pub struct FollowerStanding {
    pub is_in_sync: bool,
    /// Its bytes count towards `follower.replication.throttled.rate`.
    pub is_throttled: bool,
    /// Consumers wait here for records above the high watermark.
    pub awaits_high_watermark: bool,
}

#[derive(Debug, Default)]
pub(crate) struct FollowingState {
    /// Set while another node leads.
    leader_epoch: Option<LeaderEpoch>,
    is_in_sync: bool,
    /// Set if the last answer of this leader has shown that the log has all committed records: the log's number of cuts
    /// at that time. The ISR alone may be outdated.
    complete_at: Option<u64>,
}

impl FollowingState {
    pub(crate) fn on_assigned(&mut self, node: NodeId, assignment: &ReplicaAssignment) {
        let leader_epoch = assignment.leader.filter(|leader| *leader != node).map(|_| assignment.leader_epoch);
        if std::mem::replace(&mut self.leader_epoch, leader_epoch) != leader_epoch {
            self.complete_at = None;
        }
        self.is_in_sync = assignment.isr.contains(&node);
    }

    pub(crate) fn on_answer(&mut self, is_complete: bool, cuts: u64) {
        self.complete_at = is_complete.then_some(cuts);
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.leader_epoch.is_some()
    }

    pub(crate) fn is_in_sync(&self) -> bool {
        self.is_in_sync
    }

    pub(crate) fn serves_consumers(&self, cuts: u64) -> bool {
        self.is_in_sync && self.complete_at == Some(cuts)
    }
}
