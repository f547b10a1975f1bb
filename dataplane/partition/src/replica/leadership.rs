//! The role of this node for one partition, and the high watermark that follows from it.

use crate::changes::assignments::ReplicaAssignment;
use base::{LeaderEpoch, NodeId, Offset, PartitionEpoch};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Leader {
        epoch: LeaderEpoch,
    },
    /// This node led and no other replica is in sync. Nobody leads now, because this node stops. It accepts no more
    /// records. Any later leader starts with the log of this node, so records that are on their way to the device are
    /// still acknowledged when they are durable.
    ResignedLeader {
        epoch: LeaderEpoch,
    },
    /// Another node leads, or nobody, or this node may not lead yet, because the epoch is one of an earlier run
    /// (controlplane/README.md rule 3).
    Follower {
        epoch: LeaderEpoch,
    },
}

#[derive(Debug)]
pub(crate) struct Leadership {
    role: Role,
    partition_epoch: PartitionEpoch,
    replica_count: usize,
    /// The in-sync replicas. A leader that resigned alone keeps itself here, although the controller may have moved it
    /// to the eligible leader replicas (KIP-966).
    isr: Vec<NodeId>,
    /// The log end of each other member of the ISR, as its last fetch told.
    follower_ends: BTreeMap<NodeId, Offset>,
    /// The log end when this node began to lead under the present epoch.
    epoch_start: Offset,
    high_watermark: Offset,
}

impl Leadership {
    pub(crate) fn new(epoch: LeaderEpoch, log_end: Offset, high_watermark: Offset) -> Leadership {
        Leadership {
            role: Role::Follower { epoch },
            partition_epoch: PartitionEpoch(0),
            replica_count: 0,
            isr: Vec::new(),
            follower_ends: BTreeMap::new(),
            epoch_start: log_end,
            high_watermark,
        }
    }

    pub(crate) fn role(&self) -> Role {
        self.role
    }

    pub(crate) fn epoch(&self) -> LeaderEpoch {
        match self.role {
            Role::Leader { epoch } | Role::ResignedLeader { epoch } | Role::Follower { epoch } => epoch,
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader { .. })
    }

    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// True while the leader does not know yet which records of earlier epochs are committed (KIP-207).
    pub(crate) fn is_watermark_uncertain(&self) -> bool {
        self.epoch_start > self.high_watermark
    }

    pub(crate) fn is_newer_than(&self, assignment: &ReplicaAssignment) -> bool {
        (self.partition_epoch, self.epoch()) > (assignment.partition_epoch, assignment.leader_epoch)
    }

    /// Takes the replicas of an assignment. The role changes by `lead` and `follow`.
    pub(crate) fn set_replicas(&mut self, node: NodeId, assignment: &ReplicaAssignment) {
        self.partition_epoch = assignment.partition_epoch;
        self.replica_count = assignment.replicas.len();
        if !self.resigns_alone(node, assignment) {
            self.isr.clone_from(&assignment.isr);
        }
        let others = assignment.isr.iter().filter(|member| **member != node);
        // The log end of a new member is unknown until it fetches.
        self.follower_ends =
            others.map(|member| (*member, self.follower_ends.get(member).copied().unwrap_or(Offset::ZERO))).collect();
    }

    pub(crate) fn lead(&mut self, epoch: LeaderEpoch, log_end: Offset) {
        self.role = Role::Leader { epoch };
        self.epoch_start = log_end;
    }

    /// Takes the role for an assignment under which this node does not lead.
    pub(crate) fn follow(&mut self, node: NodeId, assignment: &ReplicaAssignment) {
        let epoch = assignment.leader_epoch;
        self.role = if self.resigns_alone(node, assignment) {
            Role::ResignedLeader { epoch }
        } else {
            Role::Follower { epoch }
        };
    }

    /// This node is to lead under `epoch`, but the store has not noted the epoch. No append may come before that note.
    pub(crate) fn wait_to_lead(&mut self, epoch: LeaderEpoch) {
        self.role = Role::Follower { epoch };
    }

    /// True if this node led with no other replica in sync, and nobody leads under the assignment.
    fn resigns_alone(&self, node: NodeId, assignment: &ReplicaAssignment) -> bool {
        let led_alone = !matches!(self.role, Role::Follower { .. }) && self.isr == [node];
        led_alone && assignment.leader.is_none() && assignment.isr.iter().all(|member| *member == node)
    }

    /// `min.insync.replicas` counts for no more than the number of replicas (KIP-966).
    pub(crate) fn has_min_isr(&self, min_insync_replicas: u32) -> bool {
        self.isr.len() >= (min_insync_replicas as usize).min(self.replica_count)
    }

    /// Notes that a follower has everything below `log_end`. Returns false if it is not in the ISR.
    pub(crate) fn set_follower_end(&mut self, follower: NodeId, log_end: Offset) -> bool {
        let known = self.follower_ends.get_mut(&follower);
        known.map(|end| *end = log_end).is_some()
    }

    /// Moves the high watermark to the smallest durable log end of the in-sync replicas (dataplane/README.md rule 18).
    /// `durable` is the one of this node. Returns whether the high watermark moved.
    pub(crate) fn advance_high_watermark(&mut self, durable: Offset, min_insync_replicas: u32) -> bool {
        if matches!(self.role, Role::Follower { .. }) || !self.has_min_isr(min_insync_replicas) {
            return false;
        }
        let ends = &self.follower_ends;
        let smallest = if ends.is_empty() { durable } else { ends.values().copied().fold(durable, Offset::min) };
        let moved = smallest > self.high_watermark;
        self.high_watermark = self.high_watermark.max(smallest);
        moved
    }

    /// The log starts at `log_start` now. On a follower, that may be above the high watermark, because the leader has
    /// deleted the records before it.
    pub(crate) fn raise_high_watermark(&mut self, log_start: Offset) {
        self.high_watermark = self.high_watermark.max(log_start);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{PartitionId, PartitionIndex, TopicId, Uuid};

    const NODE: NodeId = NodeId(1);

    fn assignment(leader: Option<i32>, isr: &[i32]) -> ReplicaAssignment {
        ReplicaAssignment {
            partition: PartitionId { topic: TopicId(Uuid(1)), index: PartitionIndex(0) },
            topic_name: "topic".into(),
            created_at: 1,
            leader: leader.map(NodeId),
            leader_epoch: LeaderEpoch(5),
            partition_epoch: PartitionEpoch(7),
            replicas: vec![NODE, NodeId(2), NodeId(3)],
            isr: isr.iter().map(|node| NodeId(*node)).collect(),
            config: Vec::new(),
        }
    }

    fn leader(isr: &[i32]) -> Leadership {
        let mut leadership = Leadership::new(LeaderEpoch(4), Offset(10), Offset(10));
        leadership.set_replicas(NODE, &assignment(Some(1), isr));
        leadership.lead(LeaderEpoch(5), Offset(10));
        leadership
    }

    #[test]
    fn the_high_watermark_is_the_smallest_log_end_in_sync_and_never_falls() {
        let mut leadership = leader(&[1, 2]);
        assert!(!leadership.advance_high_watermark(Offset(20), 1), "nothing is known of the follower");
        assert!(leadership.set_follower_end(NodeId(2), Offset(15)));
        assert!(!leadership.set_follower_end(NodeId(3), Offset(15)), "it is not in sync");
        assert!(leadership.advance_high_watermark(Offset(20), 1));
        assert_eq!(leadership.high_watermark(), Offset(15));
        leadership.set_follower_end(NodeId(2), Offset(12));
        assert!(!leadership.advance_high_watermark(Offset(20), 1));
        assert_eq!(leadership.high_watermark(), Offset(15));
        assert!(!leadership.advance_high_watermark(Offset(20), 3), "the ISR is smaller than its minimum");
        leadership.set_replicas(NODE, &assignment(Some(1), &[1]));
        assert!(leadership.advance_high_watermark(Offset(20), 1));
        assert_eq!(leadership.high_watermark(), Offset(20));
    }

    #[test]
    fn the_minimum_isr_is_no_larger_than_the_number_of_replicas() {
        let leadership = leader(&[1, 2, 3]);
        assert!(leadership.has_min_isr(3) && leadership.has_min_isr(9));
        assert!(!leader(&[1, 2]).has_min_isr(3));
    }

    #[test]
    fn a_leader_resigns_if_no_other_replica_stays_in_sync() {
        let epoch = LeaderEpoch(5);
        let (resigned, follower) = (Role::ResignedLeader { epoch }, Role::Follower { epoch });
        for (isr_before, leader_after, isr_after, role) in [
            (&[1][..], None, &[1][..], resigned),
            (&[1], None, &[], resigned),
            (&[1], None, &[2], follower),
            (&[1], Some(2), &[1], follower),
            (&[1, 2], None, &[1], resigned),
            (&[1, 2], None, &[], follower),
        ] {
            let (mut leadership, after) = (leader(isr_before), assignment(leader_after, isr_after));
            leadership.set_replicas(NODE, &after);
            leadership.follow(NODE, &after);
            assert_eq!(leadership.role(), role, "{isr_before:?} {after:?}");
            assert_eq!(leadership.advance_high_watermark(Offset(11), 1), role == resigned);
        }
    }
}
