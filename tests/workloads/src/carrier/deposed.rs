//! Finds the responses that prove nothing, because a deposed leader or coordinator may have given them.

use super::routes::Subject;
use super::splitting::{group_of, transaction_of};
use super::transport::ClientTransport;
use crate::transactions::reports_gap;
use crate::{Excuse, all_succeed, error_codes};
use base::NodeId;
use wire::{RequestKind, ResponseKind};

/// Who was deposed when a request was sent.
#[derive(Debug, Default)]
pub struct Doubts {
    coordinator: bool,
    leader: bool,
}

impl Doubts {
    pub fn of(request: &RequestKind, broker: NodeId, partitions: u32, transport: &dyn ClientTransport) -> Doubts {
        let deposed = |subject: Option<Subject>| {
            let partition = subject.and_then(|subject| subject.coordinator_partition(partitions));
            partition.map(|(topic, index)| transport.deposed_leaders(topic, index.0)).unwrap_or_default()
        };
        let transaction = transaction_of(request).filter(|_| transport.may_misjudge_transactions());
        let coordinator = match request {
            // The broker verifies these with the coordinator that it knows.
            RequestKind::Produce(_) | RequestKind::TxnOffsetCommit(_) => !deposed(transaction).is_empty(),
            _ => deposed(group_of(request).or(transaction)).contains(&broker),
        };
        let RequestKind::Produce(request) = request else { return Doubts { coordinator, leader: false } };
        let leader = request.topic_data.iter().any(|topic| {
            topic.partition_data.iter().any(|one| transport.deposed_leaders(&topic.name, one.index).contains(&broker))
        });
        Doubts { coordinator, leader }
    }

    pub fn excuse_for(&self, response: &ResponseKind) -> Option<Excuse> {
        if self.coordinator && shows_state(response) {
            return Some(Excuse::DEPOSED_COORDINATOR);
        }
        (self.leader && reports_gap(response)).then_some(Excuse::DEPOSED_LEADER)
    }
}

/// Returns whether a response has offsets, a membership or a final refusal. An acknowledged write counts, whoever has
/// acknowledged it.
fn shows_state(response: &ResponseKind) -> bool {
    match response {
        ResponseKind::OffsetCommit(response) => {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            all_succeed("", partitions.map(|partition| partition.error_code)).is_err()
        }
        ResponseKind::OffsetFetch(_)
        | ResponseKind::JoinGroup(_)
        | ResponseKind::SyncGroup(_)
        | ResponseKind::Heartbeat(_)
        | ResponseKind::LeaveGroup(_)
        | ResponseKind::ConsumerGroupHeartbeat(_)
        | ResponseKind::StreamsGroupHeartbeat(_)
        | ResponseKind::ShareGroupHeartbeat(_)
        | ResponseKind::DescribeShareGroupOffsets(_)
        | ResponseKind::DescribeGroups(_)
        | ResponseKind::ConsumerGroupDescribe(_)
        | ResponseKind::StreamsGroupDescribe(_) => true,
        _ => all_succeed("", error_codes(response)).is_err(),
    }
}
