//! The role of this node for one partition, and the high watermark that follows from it.

use crate::changes::assignments::ReplicaAssignment;
use crate::replica::follower_progress::FollowerProgress;
use crate::replica::followers::Followers;
use crate::replica::peers::{Peers, SyncFacts};
use base::health::Succession;
use base::{LeaderEpoch, Monotonic, NodeId, Offset, PartitionEpoch, PartitionId};
use handoff::{IsrDecision, IsrVerdict, ProposedIsr};
use mistakes::Mistake;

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
    /// The partition epoch of the last assignment.
    assigned_epoch: PartitionEpoch,
    /// The partition epoch of `isr`. The controller's answer to a proposal may come before its assignment.
    partition_epoch: PartitionEpoch,
    replica_count: usize,
    /// The in-sync replicas. A leader that resigned alone keeps itself here, although the controller may have moved it
    /// to the eligible leader replicas (KIP-966).
    isr: Vec<NodeId>,
    /// Set while this node leads, if there are other replicas or the controller waits for its recovery.
    followers: Option<Box<Followers>>,
    /// Another node has probably taken over, and this one has not been told. Clients are sent away.
    is_cut_off: bool,
    /// The log end when this node began to lead under the present epoch.
    epoch_start: Offset,
    high_watermark: Offset,
    /// The end of the batches that `acks=1` has confirmed under the present epoch, after a wait for the followers.
    acknowledged_end: Offset,
    /// The end of the restored records that this node has adopted.
    adopted_end: Option<Offset>,
}

impl Leadership {
    pub(crate) fn new(epoch: LeaderEpoch, log_end: Offset, high_watermark: Offset) -> Leadership {
        Leadership {
            role: Role::Follower { epoch },
            assigned_epoch: PartitionEpoch(0),
            partition_epoch: PartitionEpoch(0),
            replica_count: 0,
            isr: Vec::new(),
            followers: None,
            is_cut_off: false,
            epoch_start: log_end,
            acknowledged_end: Offset::ZERO,
            adopted_end: None,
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

    pub(crate) fn is_replicated(&self) -> bool {
        self.replica_count > 1
    }

    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// True while the leader does not know yet which records of earlier epochs are committed (KIP-207).
    pub(crate) fn is_watermark_uncertain(&self) -> bool {
        self.epoch_start > self.high_watermark || self.awaits_followers_of_adoption()
    }

    /// A follower that is still empty could become the leader, and give out the restored offsets again.
    fn awaits_followers_of_adoption(&self) -> bool {
        let end = self.high_watermark;
        self.adopted_end == Some(end) && self.followers.as_ref().is_some_and(|all| all.smallest_end(end) < end)
    }

    /// Every replica can read restored records, so the high watermark passes them at once.
    pub(crate) fn on_adopted(&mut self, end: Offset) {
        self.adopted_end = Some(end);
        self.raise_high_watermark(end);
    }

    pub(crate) fn is_newer_than(&self, assignment: &ReplicaAssignment) -> bool {
        (self.assigned_epoch, self.epoch()) > (assignment.partition_epoch, assignment.leader_epoch)
    }

    /// Takes the replicas of an assignment. The role changes by `lead` and `follow`. If the assignment has the ISR of the
    /// open proposal, returns by how many members the ISR has grown.
    pub(crate) fn set_replicas(&mut self, node: NodeId, assignment: &ReplicaAssignment) -> isize {
        self.assigned_epoch = assignment.partition_epoch;
        self.replica_count = assignment.replicas.len();
        let keeps_epoch = assignment.leader_epoch == self.epoch();
        let mut growth = 0;
        if assignment.partition_epoch >= self.partition_epoch || !keeps_epoch {
            if self.followers().is_some_and(|followers| followers.has_proposed(&assignment.isr)) {
                growth = assignment.isr.len() as isize - self.isr.len() as isize;
            }
            if !self.resigns_alone(node, assignment) {
                self.followers.iter_mut().for_each(|followers| followers.on_isr_changed(&self.isr, &assignment.isr));
                self.isr.clone_from(&assignment.isr);
            }
            let before = std::mem::replace(&mut self.partition_epoch, assignment.partition_epoch);
            if let Some(followers) = self.followers_mut().filter(|_| before != assignment.partition_epoch) {
                followers.on_new_state(assignment.recovering);
            }
        }
        if self.is_leader() && keeps_epoch {
            self.set_followers(node, assignment);
        }
        growth
    }

    /// Begins a leader epoch. What followers have told under an earlier one does not count: they may have cut their logs
    /// since. `recorded` is the high watermark that the store has, which this node has moved while it followed.
    pub(crate) fn lead(&mut self, node: NodeId, assignment: &ReplicaAssignment, log_end: Offset, recorded: Offset) {
        if matches!(self.role, Role::Follower { .. }) {
            self.high_watermark = recorded.min(log_end);
        }
        self.role = Role::Leader { epoch: assignment.leader_epoch };
        self.epoch_start = log_end;
        self.acknowledged_end = Offset::ZERO;
        self.forget_followers();
        self.set_followers(node, assignment);
    }

    fn set_followers(&mut self, node: NodeId, assignment: &ReplicaAssignment) {
        if assignment.replicas.len() <= 1 && !assignment.recovering {
            return self.forget_followers();
        }
        let followers = self.followers.get_or_insert_with(|| Box::new(Followers::new(assignment.recovering)));
        followers.set_nodes(node, &assignment.replicas);
    }

    fn forget_followers(&mut self) {
        self.is_cut_off = false;
        if !Mistake::FollowerOffsetsSurviveElection.is_made() {
            self.followers = None;
        }
    }

    /// Takes the role for an assignment under which this node does not lead.
    pub(crate) fn follow(&mut self, node: NodeId, assignment: &ReplicaAssignment) {
        let epoch = assignment.leader_epoch;
        self.role = if self.resigns_alone(node, assignment) {
            Role::ResignedLeader { epoch }
        } else {
            Role::Follower { epoch }
        };
        self.forget_followers();
    }

    /// This node is to lead under `epoch`, but the store has not noted the epoch. No append may come before that note.
    pub(crate) fn wait_to_lead(&mut self, epoch: LeaderEpoch) {
        self.role = Role::Follower { epoch };
        self.forget_followers();
    }

    /// True if this node led with no other replica in sync, and nobody leads under the assignment.
    fn resigns_alone(&self, node: NodeId, assignment: &ReplicaAssignment) -> bool {
        let led_alone = !matches!(self.role, Role::Follower { .. }) && self.isr == [node];
        let may_have_grown = self.followers().is_some_and(Followers::has_open_proposal);
        led_alone
            && !may_have_grown
            && assignment.leader.is_none()
            && assignment.isr.iter().all(|member| *member == node)
    }

    /// `min.insync.replicas` counts for no more than the number of replicas (KIP-966).
    pub(crate) fn has_min_isr(&self, min_insync_replicas: u32) -> bool {
        self.isr.len() >= (min_insync_replicas as usize).min(self.replica_count)
    }

    pub(crate) fn isr(&self) -> &[NodeId] {
        &self.isr
    }

    pub(crate) fn is_under_replicated(&self) -> bool {
        self.isr.len() < self.replica_count
    }

    /// Whether time alone can change nothing: the members of the ISR have all records, the other replicas are barred
    /// from it, and no proposal is due.
    pub(crate) fn is_settled(&self, log_end: Offset, is_barred: impl Fn(NodeId) -> bool) -> bool {
        let is_done = |follower: &FollowerProgress| match self.isr.contains(&follower.node()) {
            true => follower.end() == Some(log_end),
            false => is_barred(follower.node()),
        };
        let are_done = |followers: &Followers| followers.may_grow() && followers.all().iter().all(is_done);
        !self.is_cut_off && self.high_watermark == log_end && self.followers().is_none_or(are_done)
    }

    pub(crate) fn has_followers(&self) -> bool {
        self.followers.is_some() && self.is_leader()
    }

    pub(crate) fn followers(&self) -> Option<&Followers> {
        self.followers.as_deref()
    }

    pub(crate) fn followers_mut(&mut self) -> Option<&mut Followers> {
        self.followers.as_deref_mut()
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    /// Followers stop fetching when they learn of another leader. That is the only sign for a node without a controller.
    pub(crate) fn check_contact(&mut self, now: Monotonic, may_be_fenced: bool, peers: &Peers) {
        let mut members = self.isr.iter().filter_map(|node| self.followers()?.get(*node));
        let is_replaced = match peers.succession() {
            // The controller hands a partition over only to a healthy broker.
            Succession::Certain if members.any(|member| !peers.is_ill(member.node())) => true,
            _ if may_be_fenced && !self.isr.iter().any(|node| peers.is_fetching(now, *node)) => true,
            Succession::Possible => members.all(|member| member.is_silent(now, peers)),
            Succession::Certain | Succession::None => false,
        };
        self.is_cut_off = self.isr.len() > 1 && is_replaced;
    }

    /// See `Followers::drop_silent`.
    pub(crate) fn drop_silent(&mut self, facts: SyncFacts<'_>) -> Option<NodeId> {
        self.followers.as_mut()?.drop_silent(&self.isr, facts)
    }

    /// Proposes to remove lagging members, and decides anew for whom the high watermark waits.
    pub(crate) fn review(&mut self, facts: SyncFacts<'_>) {
        let Some(followers) = &mut self.followers else { return };
        followers.weigh(&self.isr, facts);
        followers.review(&self.isr, facts);
    }

    /// A replica outside the ISR has fetched. Proposes to add it if it may join.
    pub(crate) fn on_outsider_fetch(&mut self, node: NodeId, facts: SyncFacts<'_>) {
        let SyncFacts { now, leader_end, peers, .. } = facts;
        let joins =
            self.candidates(facts).any(|one| one.node() == node && !one.has_fallen_behind(now, leader_end, peers));
        let Some(followers) = &mut self.followers else { return };
        if joins {
            let end = followers.get(node).and_then(FollowerProgress::end);
            assert!(end >= Some(self.high_watermark), "a replica joins the ISR only with all committed records");
            assert!(end >= Some(self.epoch_start), "a replica joins the ISR only with all records of earlier epochs");
            followers.propose(self.isr.iter().copied().chain([node]), facts.peers);
        }
        followers.weigh(&self.isr, facts);
    }

    /// Whether a follower that only watches would join the ISR if it asked again.
    pub(crate) fn has_candidate(&self, facts: SyncFacts<'_>) -> bool {
        self.candidates(facts).any(|candidate| candidate.watcher().is_some())
    }

    /// A new member needs all committed records. Those of earlier epochs may be committed though the high watermark of
    /// this leader has not reached them. It may be elected at once, so it also needs what `acks=1` has confirmed.
    fn candidates(&self, facts: SyncFacts<'_>) -> impl Iterator<Item = &FollowerProgress> {
        let needed = Some(self.high_watermark.max(self.epoch_start).max(self.acknowledged_end));
        let all = self.followers().filter(|followers| followers.may_grow()).map_or(&[][..], Followers::all);
        all.iter().filter(move |one| {
            !self.isr.contains(&one.node()) && one.end() >= needed && one.is_eligible(&self.isr, facts)
        })
    }

    /// The open proposal, unless this link has carried it.
    pub(crate) fn take_unsent_proposal(&mut self, partition: PartitionId, link: u64) -> Option<ProposedIsr> {
        let members = self.followers_mut()?.take_unsent(link)?;
        Some(ProposedIsr { partition, leader_epoch: self.epoch(), partition_epoch: self.partition_epoch, members })
    }

    /// Takes the controller's answer, unless an assignment has overtaken it. Returns by how many members the ISR has grown.
    pub(crate) fn on_decision(&mut self, decision: IsrDecision, facts: SyncFacts<'_>) -> isize {
        let is_current = decision.leader_epoch == self.epoch() && decision.partition_epoch == self.partition_epoch;
        let Some(followers) = self.followers.as_mut().filter(|them| is_current && them.has_open_proposal()) else {
            return 0;
        };
        let before = self.isr.len();
        match decision.verdict {
            IsrVerdict::Committed { partition_epoch, isr } if partition_epoch >= self.partition_epoch => {
                self.partition_epoch = partition_epoch;
                self.isr = isr;
                followers.on_new_state(false);
            }
            IsrVerdict::Refused => followers.on_refused(),
            IsrVerdict::Superseded => {}
            IsrVerdict::Committed { .. } | IsrVerdict::Unknown => followers.send_again(),
        }
        followers.weigh(&self.isr, facts);
        self.isr.len() as isize - before as isize
    }

    /// Moves the high watermark to the smallest durable log end of the in-sync replicas (dataplane/README.md rule 18).
    /// `durable` is the one of this node. Returns whether the high watermark moved.
    pub(crate) fn advance_high_watermark(&mut self, durable: Offset, min_insync_replicas: u32) -> bool {
        if matches!(self.role, Role::Follower { .. }) || !self.has_min_isr(min_insync_replicas) {
            return false;
        }
        let smallest = self.followers().map_or(durable, |followers| followers.smallest_end(durable));
        let moved = smallest > self.high_watermark;
        self.high_watermark = self.high_watermark.max(smallest);
        debug_assert!(!moved || self.isr_has_reached(smallest), "each member of the ISR has the committed records");
        moved
    }

    /// The end of the records that `acks=1` may confirm. Unlike the high watermark, it also moves while the ISR is too
    /// small. `durable` is the end of this node.
    pub(crate) fn replicated_end(&self, durable: Offset) -> Offset {
        debug_assert!(!matches!(self.role, Role::Follower { .. }), "a follower has refused all batches that waited");
        self.followers().map_or(durable, |followers| followers.replicated_end(durable))
    }

    /// A batch with `acks=1` that ends here has got its answer.
    pub(crate) fn on_acknowledged(&mut self, end: Offset) {
        self.acknowledged_end = self.acknowledged_end.max(end);
    }

    /// Looks at the ISR itself, and not at what `Followers::weigh` has made of it.
    fn isr_has_reached(&self, offset: Offset) -> bool {
        let mut members = self.isr.iter().filter_map(|node| self.followers()?.get(*node));
        members.all(|member| member.end() >= Some(offset))
    }

    /// Takes the high watermark of a follower. It falls if the log was cut.
    pub(crate) fn follow_high_watermark(&mut self, high_watermark: Offset) {
        assert!(!self.is_leader(), "the high watermark of a leader never falls");
        self.high_watermark = high_watermark;
    }

    /// The local log starts at `start` now. That may be above the high watermark: on a follower because the leader has
    /// deleted the records before it, and on a leader because it has adopted restored records.
    pub(crate) fn raise_high_watermark(&mut self, start: Offset) {
        self.high_watermark = self.high_watermark.max(start);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{PartitionIndex, TopicId, Uuid};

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
            recovering: false,
            config: Vec::new(),
        }
    }

    fn leader(isr: &[i32]) -> Leadership {
        let mut leadership = Leadership::new(LeaderEpoch(4), Offset(10), Offset(10));
        leadership.set_replicas(NODE, &assignment(Some(1), isr));
        leadership.lead(NODE, &assignment(Some(1), isr), Offset(10), Offset(10));
        leadership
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
