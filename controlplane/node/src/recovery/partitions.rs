//! Decides which replicas may lead a partition after a recovery.

use super::plan::PartitionFate;
use base::{NodeId, SortedSet};
use image::cluster::DIRECTORY_REFILLING;
use image::{MetadataImage, PartitionRegistration};

/// The registered brokers that still have their records.
pub(super) struct Survivors(SortedSet<NodeId>);

impl Survivors {
    pub fn of(image: &MetadataImage, lost: &SortedSet<NodeId>) -> Survivors {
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
    /// The node with the best metadata log. No other survivor was in touch with the cluster for longer.
    pub best_informed: NodeId,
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
            // Eligible replicas have all committed records, but only while min.insync.replicas stops new commits, and the
            // recovery may lower it. So they move into the ISR, where no record is committed without them.
            after.isr = eligible;
        } else if let Some(chosen) = self.unclean_choice(before, &replicas) {
            after.isr = [chosen].into();
            after.recovering = true;
            fates.push(PartitionFate::UncleanElection);
        } else {
            // A broker that was given up for lost can still join, and lead this partition.
            after.eligible_leader_replicas = before.eligible_leader_replicas.clone();
            // The controller would elect a last leader without consent (KIP-966), so no survivor may count as one.
            let last_leader = before.leader.or(before.last_known_elr.first().copied());
            after.last_known_elr =
                last_leader.filter(|id| self.has_elr && !replicas.contains(id)).into_iter().collect();
            return (after, vec![if replicas.is_empty() { PartitionFate::NoReplica } else { PartitionFate::Offline }]);
        }
        if self.has_elr {
            // A broker that may have lost unflushed records in a power cut leaves the ISR and the ELR when it registers.
            // If that empties both, the controller elects the replica in `last_known_elr` (KIP-966). So that must be a
            // survivor that was in sync, or the partition would wait for a lost broker.
            after.last_known_elr = [before.leader.filter(|id| after.isr.contains(id)).unwrap_or(after.isr[0])].into();
        }
        if replicas.len() < self.min_isr {
            fates.push(PartitionFate::BelowMinIsr);
        }
        (after, fates)
    }

    /// The metadata does not know how long the logs are. It only knows which replicas have been emptied or are new.
    fn unclean_choice(&self, partition: &PartitionRegistration, surviving: &[NodeId]) -> Option<NodeId> {
        // If no replica is known to be complete, the last leader is the one most likely to have all records.
        let has_no_complete = partition.isr.is_empty() && partition.eligible_leader_replicas.is_empty();
        let last_leader = surviving.iter().copied().find(|id| has_no_complete && *partition.last_known_elr == [*id]);
        let is_filling =
            |id: &NodeId| partition.adding.contains(id) || partition.directory(*id) == Some(DIRECTORY_REFILLING);
        // An only replica needs no consent, because no other copy can have what it lacks.
        let is_only_copy = last_leader.is_some() && partition.replicas.len() == 1;
        let chosen =
            last_leader.or(surviving.iter().copied().min_by_key(|id| (is_filling(id), *id != self.best_informed)));
        chosen.filter(|_| self.allows_unclean_election || is_only_copy)
    }
}
