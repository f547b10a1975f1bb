//! The followers of a partition that this node leads, and the change of the ISR that the leader has asked for.
//!
//! Until the outcome of a proposal is known, the controller may have either ISR and may elect any member of it. So the
//! high watermark waits for the members of both, the *maximal ISR*.

use crate::replica::follower_progress::FollowerProgress;
use crate::replica::peers::{Peers, SyncFacts};
use base::{BrokerEpoch, NodeId, Offset};
use mistakes::Mistake;

pub(crate) type IsrMembers = Vec<(NodeId, Option<BrokerEpoch>)>;

#[derive(Debug, Default)]
pub(crate) struct Followers {
    all: Vec<FollowerProgress>,
    proposal: Proposal,
    /// The leader was elected from outside the ISR, and has not told the controller that it has recovered (KIP-704).
    is_recovering: bool,
    /// The log has records that the followers have not been woken for.
    has_unannounced: bool,
}

#[derive(Debug, Default)]
enum Proposal {
    #[default]
    None,
    /// The next proposal waits for the next review, so that a busy partition does not flood the controller.
    Refused,
    /// `link` is the number of the link that has carried it, if an answer is expected.
    Open { members: IsrMembers, link: Option<u64> },
}

impl Followers {
    pub(crate) fn new(is_recovering: bool) -> Followers {
        Followers { is_recovering, ..Followers::default() }
    }

    /// Keeps what is known of the followers that stay.
    pub(crate) fn set_nodes(&mut self, leader: NodeId, replicas: &[NodeId]) {
        self.all.retain(|follower| replicas.contains(&follower.node()));
        for node in replicas {
            if *node != leader && self.get(*node).is_none() {
                self.all.push(FollowerProgress::new(*node));
            }
        }
    }

    pub(crate) fn all(&self) -> &[FollowerProgress] {
        &self.all
    }

    pub(crate) fn all_mut(&mut self) -> &mut [FollowerProgress] {
        &mut self.all
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<&FollowerProgress> {
        self.all.iter().find(|follower| follower.node() == node)
    }

    pub(crate) fn get_mut(&mut self, node: NodeId) -> Option<&mut FollowerProgress> {
        self.all.iter_mut().find(|follower| follower.node() == node)
    }

    /// Returns whether that is a change.
    pub(crate) fn set_unannounced(&mut self, has_unannounced: bool) -> bool {
        std::mem::replace(&mut self.has_unannounced, has_unannounced) != has_unannounced
    }

    /// The smallest of `durable` and the ends of the followers that the high watermark waits for.
    #[inline(never)]
    pub(crate) fn smallest_end(&self, durable: Offset) -> Offset {
        self.all.iter().filter_map(FollowerProgress::watermark_limit).fold(durable, Offset::min)
    }

    /// The same without the followers that `acks=1` has given up waiting for.
    pub(crate) fn replicated_end(&self, durable: Offset) -> Offset {
        self.all.iter().filter_map(FollowerProgress::acknowledgement_limit).fold(durable, Offset::min)
    }

    /// Kafka's low watermark: the smallest log start of the leader and the unfenced followers. `None` if one is unknown.
    pub(crate) fn smallest_start(&self, own: Offset, peers: &Peers) -> Option<Offset> {
        let mut unfenced = self.all.iter().filter(|follower| peers.is_unfenced(follower.node()));
        unfenced.try_fold(own, |smallest, follower| Some(smallest.min(follower.log_start()?)))
    }

    /// Decides for which followers the high watermark waits.
    pub(crate) fn weigh(&mut self, isr: &[NodeId], facts: SyncFacts<'_>) {
        let proposed = if let Proposal::Open { members, .. } = &self.proposal { &members[..] } else { &[] };
        for follower in &mut self.all {
            if isr.contains(&follower.node()) {
                follower.count_as_member(facts.now);
            } else if proposed.iter().all(|(node, _)| *node != follower.node()) {
                follower.count_as_outsider(isr, facts);
            } else if Mistake::NoMaximalIsr.is_made() {
                follower.ignore_for_watermark();
            } else {
                follower.count_as_member(facts.now);
            }
        }
    }

    pub(crate) fn has_open_proposal(&self) -> bool {
        matches!(self.proposal, Proposal::Open { .. })
    }

    pub(crate) fn has_proposed(&self, isr: &[NodeId]) -> bool {
        let Proposal::Open { members, .. } = &self.proposal else { return false };
        members.len() == isr.len() && members.iter().all(|(node, _)| isr.contains(node))
    }

    pub(crate) fn may_grow(&self) -> bool {
        matches!(self.proposal, Proposal::None) && !self.is_recovering
    }

    pub(crate) fn propose(&mut self, nodes: impl Iterator<Item = NodeId>, peers: &Peers) {
        assert!(!self.has_open_proposal(), "a partition has one proposal at a time");
        let member = |node| (node, self.get(node).and_then(|follower| follower.broker_epoch(peers)));
        self.proposal = Proposal::Open { members: nodes.map(member).collect(), link: None };
    }

    /// Proposes an ISR without the members that lag. A recovering leader proposes in any case, because its log needs no
    /// repair and only a proposal can say so.
    pub(crate) fn review(&mut self, isr: &[NodeId], facts: SyncFacts<'_>) {
        if self.has_open_proposal() {
            return;
        }
        self.proposal = Proposal::None;
        let SyncFacts { now, leader_end, peers, .. } = facts;
        let stays = |node: &NodeId| self.get(*node).is_none_or(|one| one.is_caught_up(now, leader_end, peers));
        if self.is_recovering || !isr.iter().all(stays) {
            let staying: Vec<NodeId> = isr.iter().copied().filter(stays).collect();
            self.propose(staying.into_iter(), peers);
        }
    }

    /// Proposes an ISR without a silent member, if the high watermark waits for that one alone. Returns the member.
    pub(crate) fn drop_silent(&mut self, isr: &[NodeId], facts: SyncFacts<'_>) -> Option<NodeId> {
        if self.has_open_proposal() || isr.len() <= facts.in_sync_to_keep() {
            return None;
        }
        let members = || self.all.iter().filter(|follower| isr.contains(&follower.node()));
        let is_silent = |member: &&FollowerProgress| member.is_silent(facts.now, facts.peers);
        let silent = members().find(is_silent)?;
        let node = silent.node();
        if !members().all(|other| other.node() == node || (other.end() > silent.end() && !is_silent(&other))) {
            return None;
        }
        self.propose(isr.iter().copied().filter(|member| *member != node), facts.peers);
        Some(node)
    }

    pub(crate) fn on_isr_changed(&mut self, before: &[NodeId], after: &[NodeId]) {
        let removed = self.all.iter_mut().filter(|one| before.contains(&one.node()) && !after.contains(&one.node()));
        removed.for_each(FollowerProgress::on_removed);
    }

    /// The open proposal, unless this link has carried it. It then counts as sent.
    pub(crate) fn take_unsent(&mut self, current_link: u64) -> Option<IsrMembers> {
        let Proposal::Open { members, link } = &mut self.proposal else { return None };
        (link.replace(current_link) != Some(current_link)).then(|| members.clone())
    }

    pub(crate) fn on_refused(&mut self) {
        self.proposal = Proposal::Refused;
    }

    pub(crate) fn send_again(&mut self) {
        if let Proposal::Open { link, .. } = &mut self.proposal {
            *link = None;
        }
    }

    /// The partition has a newer state. The controller accepts no proposal for an older one.
    pub(crate) fn on_new_state(&mut self, is_recovering: bool) {
        self.proposal = Proposal::None;
        self.is_recovering = is_recovering;
    }
}
