//! Takes the partitions of ill brokers away from them, as far as healthy replicas can serve (controlplane/FAILOVER.md).
//! The metadata log has only the new leaders and ISRs. Who is ill is known only to the active controller.

use crate::cluster_state::ClusterState;
use crate::event_records::{EventRecords, next_chunk};
use base::health::{IllNode, Illness, in_sync_to_keep};
use base::{Monotonic, NodeId, PartitionId, SortedMap};
use image::MetadataRecord;
use mistakes::Mistake;
use std::time::Duration;

/// The pause between two passes over the partitions that an ill broker has kept. Their ISRs may have grown.
const PASS_PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
struct Handover {
    case: IllNode,
    /// Where and when the pass goes on.
    from: PartitionId,
    due: Monotonic,
    /// An absent broker is fenced only once. If it unfences itself, it is not absent.
    may_fence: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Handovers {
    brokers: SortedMap<NodeId, Handover>,
}

impl Handovers {
    pub fn set(&mut self, ill: &[IllNode]) {
        let handover = |case: IllNode| match self.brokers.get(&case.node) {
            Some(known) if known.case == case => *known,
            _ => Handover {
                case,
                from: PartitionId::default(),
                due: Monotonic::ZERO,
                may_fence: case.illness.is_absence() && !case.is_recovering,
            },
        };
        self.brokers = ill.iter().map(|case| (case.node, handover(*case))).collect();
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.brokers.values().map(|handover| handover.due).min()
    }

    /// Does one event's share of the pass that is due first.
    pub fn run(&mut self, state: ClusterState<'_>, now: Monotonic, records: &mut EventRecords<'_>) {
        let Some(handover) = self.brokers.values_mut().min_by_key(|handover| handover.due) else { return };
        let node = handover.case.node;
        handover.due = now + PASS_PAUSE;
        let Some(broker) = state.image.cluster.broker(node).filter(|broker| !broker.fenced) else {
            handover.may_fence = false;
            return;
        };
        let Some(partitions) = state.index.in_isr(node) else {
            // No partition needs the broker. The fence takes it out of the clients' metadata.
            if std::mem::take(&mut handover.may_fence) {
                records.fence(broker);
            }
            return;
        };
        let (chunk, next) = next_chunk(partitions, handover.from);
        chunk.into_iter().for_each(|id| records.push(hand_over(state, handover.case, id)));
        handover.from = next.unwrap_or_default();
        if next.is_some() || !records.is_empty() {
            handover.due = Monotonic::ZERO;
        }
    }
}

/// The election prefers healthy brokers, so the leadership moves even if the broker has to stay in the ISR.
fn hand_over(state: ClusterState<'_>, case: IllNode, id: PartitionId) -> Option<MetadataRecord> {
    let partition = state.image.topics.partition(id)?;
    let members = if Mistake::HandoverToLaggingReplica.is_made() { &partition.replicas } else { &partition.isr };
    let is_healthy = |node: NodeId| {
        state.illness(node).is_none() && state.is_active_broker(node) && state.has_online_directory(partition, node)
    };
    let successors = members.iter().filter(|node| is_healthy(**node)).count();
    if successors == 0 {
        return None;
    }
    let leaves = case.illness == Illness::Dead || successors >= in_sync_to_keep(state.min_isr(id.topic));
    state.change_partition(id, partition, |target| {
        if leaves {
            target.isr = members.iter().copied().filter(|node| *node != case.node).collect();
        }
    })
}
