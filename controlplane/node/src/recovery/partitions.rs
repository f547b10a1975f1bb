//! Decides which replicas may lead a partition after a recovery.

use super::plan::PartitionFate;
use base::NodeId;
use image::cluster::DIRECTORY_REFILLING;
use image::{MetadataImage, PartitionRegistration};
use std::collections::BTreeSet;

/// The registered brokers that still have their records.
pub(super) struct Survivors(BTreeSet<NodeId>);

impl Survivors {
    pub fn of(image: &MetadataImage, lost: &BTreeSet<NodeId>) -> Survivors {
        Survivors(image.cluster.brokers.keys().copied().filter(|id| !lost.contains(id)).collect())
    }

    pub fn ids(&self) -> impl ExactSizeIterator<Item = NodeId> {
        self.0.iter().copied()
    }

    pub fn among(&self, nodes: &[NodeId]) -> impl Iterator<Item = NodeId> {
        nodes.iter().copied().filter(|id| self.0.contains(id))
    }
}

/// What holds for all partitions of a topic.
pub(super) struct Rules<'a> {
    pub survivors: &'a Survivors,
    pub min_isr: usize,
    pub has_elr: bool,
    pub allows_unclean_election: bool,
}

impl Rules<'_> {
    /// The partition has no leader afterwards, because all brokers are fenced. The controller elects the first member of
    /// the ISR that returns.
    pub fn recover(&self, before: &PartitionRegistration) -> (PartitionRegistration, Vec<PartitionFate>) {
        let surviving = |nodes: &[NodeId]| self.survivors.among(nodes).collect::<Box<[NodeId]>>();
        let replicas = surviving(&before.replicas);
        let in_sync = surviving(&before.isr);
        let eligible = surviving(&before.eligible_leader_replicas);
        let mut after = PartitionRegistration { leader: None, eligible_leader_replicas: [].into(), ..before.clone() };
        let mut fates = Vec::new();
        if !in_sync.is_empty() {
            // A replica stays eligible only while nothing can be committed without it.
            if in_sync.len() < self.min_isr {
                after.eligible_leader_replicas = eligible;
            }
            after.isr = in_sync;
        } else if !eligible.is_empty() {
            // They have all committed records. In the ISR, they keep that property also under a lower minimum.
            after.isr = eligible;
        } else if let Some(chosen) = self.unclean_choice(before, &replicas) {
            after.isr = [chosen].into();
            after.recovering = true;
            fates.push(PartitionFate::UncleanElection);
        } else {
            // A broker that was given up for lost can still join, and lead this partition.
            after.eligible_leader_replicas = before.eligible_leader_replicas.clone();
            if let Some(leader) = before.leader.filter(|_| self.has_elr) {
                after.last_known_elr = [leader].into();
            }
            return (after, vec![if replicas.is_empty() { PartitionFate::NoReplica } else { PartitionFate::Offline }]);
        }
        if self.has_elr {
            // A broker leaves ISR and ELR if it registers as after an unclean shutdown. The last leader is elected then.
            after.last_known_elr = [before.leader.filter(|id| after.isr.contains(id)).unwrap_or(after.isr[0])].into();
        }
        if replicas.len() < self.min_isr {
            fates.push(PartitionFate::BelowMinIsr);
        }
        (after, fates)
    }

    /// The metadata does not know how long the logs are. It only knows which replicas have been emptied or are new.
    fn unclean_choice(&self, partition: &PartitionRegistration, surviving: &[NodeId]) -> Option<NodeId> {
        // The controller elects the last leader without consent if no replica is known to be complete (KIP-966).
        let has_no_complete = partition.isr.is_empty() && partition.eligible_leader_replicas.is_empty();
        let last_leader = surviving.iter().copied().find(|id| has_no_complete && *partition.last_known_elr == [*id]);
        let is_filling =
            |id: &NodeId| partition.adding.contains(id) || partition.directory(*id) == Some(DIRECTORY_REFILLING);
        last_leader.or(surviving.iter().copied().min_by_key(is_filling).filter(|_| self.allows_unclean_election))
    }
}
