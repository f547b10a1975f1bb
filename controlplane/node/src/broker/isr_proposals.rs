//! The ISR changes that the data plane's leaders have proposed. One AlterPartition request is open at a time, and the
//! proposals that arrive meanwhile share the next.

use base::{Monotonic, NodeId, PartitionEpoch, PartitionId, PartitionIndex, SortedMap, TopicId};
use link::{IsrAnswer, IsrMember, IsrOutcome, IsrProposal};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use wire::messages::{AlterPartitionRequest, AlterPartitionResponse};

/// Partitions in one request. The controller decides them in one event.
const PARTITIONS_MAX: usize = controller::SWEEP_MAX;
/// The pause after a request that has left proposals unanswered.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(super) struct IsrProposals {
    unsent: SortedMap<PartitionId, IsrProposal>,
    /// Those of the open request.
    sent: SortedMap<PartitionId, IsrProposal>,
    paused_until: Option<Monotonic>,
}

impl IsrProposals {
    pub fn add(&mut self, proposals: Vec<IsrProposal>) {
        self.unsent.extend(proposals.into_iter().map(|proposal| (proposal.partition, proposal)));
    }

    /// The request to send now. `epoch` is the broker's, if it is registered.
    pub fn next_request(&mut self, node: NodeId, epoch: Option<i64>, now: Monotonic) -> Option<AlterPartitionRequest> {
        self.paused_until = self.paused_until.filter(|until| *until > now);
        let is_due = !self.unsent.is_empty() && self.sent.is_empty() && self.paused_until.is_none();
        let broker_epoch = epoch.filter(|_| is_due)?;
        self.sent.extend(std::iter::from_fn(|| self.unsent.pop_first()).take(PARTITIONS_MAX));
        let member = |member: &IsrMember| BrokerState {
            broker_id: member.node.0,
            broker_epoch: if member.node == node { broker_epoch } else { member.broker_epoch.map_or(-1, |it| it.0) },
            ..Default::default()
        };
        let mut topics: Vec<TopicData> = Vec::new();
        for (id, proposal) in &self.sent {
            let partition = PartitionData {
                partition_index: id.index.0,
                leader_epoch: proposal.leader_epoch.0,
                partition_epoch: proposal.partition_epoch.0,
                new_isr_with_epochs: proposal.members.iter().map(member).collect(),
                ..Default::default()
            };
            match topics.last_mut().filter(|topic| topic.topic_id == id.topic.0) {
                Some(topic) => topic.partitions.push(partition),
                None => {
                    topics.push(TopicData { topic_id: id.topic.0, partitions: vec![partition], ..Default::default() })
                }
            }
        }
        Some(AlterPartitionRequest { broker_id: node.0, broker_epoch, topics, ..Default::default() })
    }

    /// Ends the open request. Proposals without an answer are sent again, unless later ones have replaced them.
    pub fn on_response(&mut self, response: Option<&AlterPartitionResponse>, now: Monotonic) -> Vec<IsrAnswer> {
        let mut answers = Vec::new();
        for topic in response.iter().flat_map(|response| &response.topics) {
            for result in topic.partitions.iter().filter(|it| it.error_code != ErrorCode::NotController.code()) {
                let id = PartitionId { topic: TopicId(topic.topic_id), index: PartitionIndex(result.partition_index) };
                let Some(IsrProposal { partition, leader_epoch, partition_epoch, .. }) = self.sent.remove(&id) else {
                    continue;
                };
                let outcome = match result.error_code {
                    0 => IsrOutcome::Committed {
                        partition_epoch: PartitionEpoch(result.partition_epoch),
                        isr: result.isr.iter().copied().map(NodeId).collect(),
                    },
                    error_code => IsrOutcome::Refused { error_code },
                };
                answers.push(IsrAnswer { partition, leader_epoch, partition_epoch, outcome });
            }
        }
        while let Some((id, proposal)) = self.sent.pop_first() {
            self.unsent.entry(id).or_insert(proposal);
            self.paused_until = Some(now + RETRY_PAUSE);
        }
        answers
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.paused_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{BrokerEpoch, LeaderEpoch, Uuid};
    use wire::messages::alter_partition_response as response;

    const NODE: NodeId = NodeId(1);

    fn proposal(index: i32, partition_epoch: i32) -> IsrProposal {
        IsrProposal {
            partition: PartitionId { topic: TopicId(Uuid(5)), index: PartitionIndex(index) },
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(partition_epoch),
            members: vec![
                IsrMember { node: NODE, broker_epoch: None },
                IsrMember { node: NodeId(2), broker_epoch: Some(BrokerEpoch(22)) },
            ],
        }
    }

    #[test]
    fn proposals_share_a_request_and_keep_the_epochs_of_the_fetches() {
        let mut proposals = IsrProposals::default();
        proposals.add((0..=PARTITIONS_MAX as i32).map(|index| proposal(index, 3)).collect());
        assert_eq!(proposals.next_request(NODE, None, Monotonic::ZERO), None, "the broker is not registered");
        let request = proposals.next_request(NODE, Some(11), Monotonic::ZERO).unwrap();
        let partitions = &request.topics[0].partitions;
        assert_eq!(partitions.len(), PARTITIONS_MAX);
        assert!(partitions[0].new_isr_with_epochs.iter().map(|member| member.broker_epoch).eq([11, 22]));
        assert_eq!(proposals.next_request(NODE, Some(11), Monotonic::ZERO), None, "one request is open");
    }

    #[test]
    fn an_unanswered_proposal_is_repeated_unless_a_later_one_replaces_it() {
        let mut proposals = IsrProposals::default();
        proposals.add(vec![proposal(0, 3), proposal(1, 3), proposal(2, 3)]);
        proposals.next_request(NODE, Some(11), Monotonic::ZERO).unwrap();
        proposals.add(vec![proposal(2, 4)]);
        let result = |partition_index, error: ErrorCode| response::PartitionData {
            partition_index,
            error_code: error.code(),
            ..Default::default()
        };
        let partitions = vec![result(0, ErrorCode::IneligibleReplica), result(1, ErrorCode::NotController)];
        let topics = vec![response::TopicData { topic_id: Uuid(5), partitions, ..Default::default() }];
        let answers =
            proposals.on_response(Some(&AlterPartitionResponse { topics, ..Default::default() }), Monotonic::ZERO);
        let refused = IsrOutcome::Refused { error_code: ErrorCode::IneligibleReplica.code() };
        assert!(answers.iter().map(|answer| &answer.outcome).eq([&refused]));
        let again = proposals.next_request(NODE, Some(11), proposals.next_deadline().unwrap()).unwrap();
        assert!(
            again.topics[0].partitions.iter().map(|it| (it.partition_index, it.partition_epoch)).eq([(1, 3), (2, 4)])
        );
    }
}
