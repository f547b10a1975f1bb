//! Carries what leaders need between the control plane and the cores: ISR proposals, their answers, and the standing of
//! the brokers.

use crate::context::CoreContext;
use crate::mesh::message::{CoreMessage, StorageMessage};
use crate::node::assignment_distributor::AssignmentDistributor;
use base::{CoreId, SortedMap};
use handoff::{BrokerStanding, ClusterNews, FetchTimes, IsrDecision, IsrVerdict, ProposedIsr};
use link::{IsrAnswer, IsrMember, IsrOutcome, IsrProposal, ToControlPlane};
use net::Streams;
use offload::Offload;
use std::sync::Arc;
use view::View;
use wire::ErrorCode;

#[derive(Debug, Default)]
pub(crate) struct LeaderLink {
    /// The number of the last link.
    link: u64,
    /// What the cores were told last.
    brokers: Arc<[(BrokerStanding, Arc<FetchTimes>)]>,
}

impl LeaderLink {
    pub(crate) fn on_link_up(&mut self, core: &mut CoreContext<impl Streams, impl Offload>) {
        self.link += 1;
        tell_all(core, &ClusterNews::LinkUp(self.link));
    }

    pub(crate) fn on_view(&mut self, core: &mut CoreContext<impl Streams, impl Offload>, view: &View) {
        let brokers = view.brokers().map(|broker| BrokerStanding {
            node: broker.id,
            epoch: broker.epoch,
            is_fenced: broker.fenced,
            is_stopping: broker.in_controlled_shutdown,
        });
        let brokers: Vec<BrokerStanding> = brokers.collect();
        if brokers.iter().ne(self.brokers.iter().map(|(standing, _)| standing)) {
            let known: SortedMap<_, _> = self.brokers.iter().map(|(standing, times)| (standing.node, times)).collect();
            let times = |node| known.get(&node).map_or_else(Arc::default, |times| Arc::clone(times));
            self.brokers = brokers.into_iter().map(|standing| (standing, times(standing.node))).collect();
            tell_all(core, &ClusterNews::Brokers(Arc::clone(&self.brokers)));
        }
    }

    /// `None` for proposals that were meant for an earlier link. Their core sends them again, and a second answer could
    /// be taken for that of a later proposal.
    pub(crate) fn message(&self, link: u64, proposals: Vec<ProposedIsr>) -> Option<ToControlPlane> {
        let translate = |ProposedIsr { partition, leader_epoch, partition_epoch, members }| {
            let members = members.into_iter().map(|(node, broker_epoch)| IsrMember { node, broker_epoch }).collect();
            IsrProposal { partition, leader_epoch, partition_epoch, members }
        };
        (link == self.link).then(|| ToControlPlane::ProposeIsr(proposals.into_iter().map(translate).collect()))
    }
}

pub(crate) fn tell_all(core: &mut CoreContext<impl Streams, impl Offload>, news: &ClusterNews) {
    core.mesh.send_all(|| CoreMessage::Storage(StorageMessage::Cluster(news.clone())));
}

/// Sends the controller's answers to the cores of their partitions.
pub(crate) fn send_answers(
    core: &mut CoreContext<impl Streams, impl Offload>,
    assignments: &AssignmentDistributor,
    answers: Vec<IsrAnswer>,
) {
    let mut by_core: SortedMap<CoreId, Vec<IsrDecision>> = SortedMap::new();
    for IsrAnswer { partition, leader_epoch, partition_epoch, outcome } in answers {
        let Some(owner) = assignments.core_of(partition) else { continue };
        let decision = IsrDecision { partition, leader_epoch, partition_epoch, verdict: verdict(outcome) };
        by_core.entry(owner).or_default().push(decision);
    }
    for (owner, decisions) in by_core {
        core.mesh.send(owner, CoreMessage::Storage(StorageMessage::Cluster(ClusterNews::IsrDecisions(decisions))));
    }
}

/// The controller gives these errors only if the partition still has the state that the proposal names.
const UNCHANGED: [ErrorCode; 2] = [ErrorCode::IneligibleReplica, ErrorCode::OperationNotAttempted];
/// With these errors, newer metadata is on its way.
const CHANGED: [ErrorCode; 5] = [
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::InvalidUpdateVersion,
    ErrorCode::NewLeaderElected,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
];

fn verdict(outcome: IsrOutcome) -> IsrVerdict {
    let is_among = |errors: &[ErrorCode], code| errors.iter().any(|error| error.code() == code);
    match outcome {
        IsrOutcome::Committed { partition_epoch, isr } => IsrVerdict::Committed { partition_epoch, isr },
        IsrOutcome::Refused { error_code } if is_among(&UNCHANGED, error_code) => IsrVerdict::Refused,
        IsrOutcome::Refused { error_code } if is_among(&CHANGED, error_code) => IsrVerdict::Superseded,
        IsrOutcome::Refused { .. } => IsrVerdict::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_error_that_proves_the_old_state_ends_a_proposal() {
        let of = |error: ErrorCode| verdict(IsrOutcome::Refused { error_code: error.code() });
        assert_eq!(of(ErrorCode::IneligibleReplica), IsrVerdict::Refused);
        assert_eq!(of(ErrorCode::InvalidUpdateVersion), IsrVerdict::Superseded);
        assert_eq!(of(ErrorCode::UnknownServerError), IsrVerdict::Unknown);
    }

    #[test]
    fn proposals_for_an_earlier_link_are_dropped() {
        let link = LeaderLink { link: 2, ..LeaderLink::default() };
        assert!(link.message(1, Vec::new()).is_none());
        assert!(link.message(2, Vec::new()).is_some());
    }
}
