//! Takes the leaderships off the brokers in maintenance. They stay in their ISRs, so no partition loses a copy.
//!
//! Each election avoids such a broker. These passes find the partitions that have no other reason for an election.

use crate::cluster_state::ClusterState;
use crate::event_records::{EventRecords, next_chunk};
use crate::records::config;
use base::{Monotonic, NodeId, PartitionId, SortedMap, SortedSet};
use image::{MetadataImage, MetadataRecord, Resource, resource_type};
use settings::{maintenance_mark, reordering_mark};
use std::time::Duration;

/// The pause between two passes over the partitions of a broker. A successor may have recovered from an illness.
const PASS_PAUSE: Duration = Duration::from_secs(2);

/// Where and when a pass goes on.
#[derive(Clone, Copy, Debug)]
struct Pass {
    from: PartitionId,
    due: Monotonic,
}

#[derive(Debug, Default)]
pub(crate) struct Demotions {
    brokers: SortedMap<NodeId, Pass>,
}

impl Demotions {
    /// Any change starts all passes again, because a broker that has left its maintenance can take partitions.
    pub fn set(&mut self, in_maintenance: &SortedSet<NodeId>) {
        if !self.brokers.keys().eq(in_maintenance) {
            let first = Pass { from: PartitionId::default(), due: Monotonic::ZERO };
            self.brokers = in_maintenance.iter().map(|node| (*node, first)).collect();
        }
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.brokers.values().map(|pass| pass.due).min()
    }

    /// Does one event's share of the pass that is due first.
    pub fn run(&mut self, state: ClusterState<'_>, now: Monotonic, records: &mut EventRecords<'_>) {
        let Some((node, pass)) = self.brokers.iter_mut().min_by_key(|(_, pass)| pass.due) else { return };
        let partitions = state.index.in_isr(*node).filter(|_| state.index.leads_any_partition(*node));
        let (chunk, next) = partitions.map(|partitions| next_chunk(partitions, pass.from)).unwrap_or_default();
        let is_led = |id: &PartitionId| state.image.topics.partition(*id).is_some_and(|it| it.leader == Some(*node));
        records.update_partitions(None, chunk.into_iter().filter(is_led));
        pass.from = next.unwrap_or_default();
        pass.due = if next.is_some() { Monotonic::ZERO } else { now + PASS_PAUSE };
    }
}

/// The records that remove the marks of a node which leaves the cluster. A later node with its id must not inherit them.
pub(crate) fn remove_marks(image: &MetadataImage, node: NodeId) -> impl Iterator<Item = MetadataRecord> {
    let stored = image.overrides(&Resource::broker_default());
    let marks = [maintenance_mark(node), reordering_mark(node)].into_iter();
    let marks = marks.filter(move |name| stored.is_some_and(|defaults| defaults.contains_key(name)));
    marks.map(|name| config(resource_type::BROKER, "", &name, None))
}
