//! Turns the wanted state of a partition into a PartitionChangeRecord, as Kafka's PartitionChangeBuilder does: elects a
//! leader, maintains the eligible leader replicas (ELR, KIP-966), and completes reassignments.

use crate::replica_moves;
use base::{NodeId, PartitionId, SortedSet, Uuid};
use image::topics::{NO_LEADER, NO_LEADER_CHANGE, NO_RECOVERY_CHANGE, ids};
use image::{MetadataRecord, MetadataVersion, PartitionRegistration};
use wire::messages::PartitionChangeRecord;

/// Which replica an election chooses. Each kind prefers the first of its candidates that is electable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The preferred replica, then the present leader, then any replica in the ISR or ELR.
    Preferred,
    /// The present leader, then any replica in the ISR or ELR.
    Online,
    /// As `Online`, and at last any replica at all. Records may be lost.
    Unclean,
}

/// How well a broker suits as a leader. A worse one leads only if no better one has all committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    Fit,
    InMaintenance,
    Ill,
}

/// What a partition should become.
pub struct PartitionTarget {
    pub election: Election,
    pub isr: Vec<NodeId>,
    pub replicas: Vec<NodeId>,
    pub removing: Vec<NodeId>,
    pub adding: Vec<NodeId>,
    pub recovering: bool,
    /// Replicas that moved to another directory.
    pub directories: Vec<(NodeId, Uuid)>,
    /// A broker that registered again after an unclean shutdown. It may have lost records, so it leaves the ELR.
    pub unclean_shutdown: Option<NodeId>,
}

impl PartitionTarget {
    /// A target that changes nothing.
    pub fn unchanged(partition: &PartitionRegistration) -> PartitionTarget {
        PartitionTarget {
            election: Election::Online,
            isr: partition.isr.to_vec(),
            replicas: partition.replicas.to_vec(),
            removing: partition.removing.to_vec(),
            adding: partition.adding.to_vec(),
            recovering: partition.recovering,
            directories: Vec::new(),
            unclean_shutdown: None,
        }
    }
}

/// What a change depends on besides the partition.
pub struct ChangeContext<'a> {
    /// Whether a broker can lead the partition now: it is active, and the directory of its replica is online.
    pub is_electable: &'a dyn Fn(NodeId) -> bool,
    pub fitness: &'a dyn Fn(NodeId) -> Fitness,
    /// The directory of a new replica until its broker reports one.
    pub default_directory: &'a dyn Fn(NodeId) -> Uuid,
    pub level: MetadataVersion,
    pub min_isr: usize,
    pub elr_enabled: bool,
}

/// The record that changes a partition into its target. `None` if nothing changes.
pub fn partition_change(
    id: PartitionId,
    partition: &PartitionRegistration,
    context: &ChangeContext<'_>,
    target: PartitionTarget,
) -> Option<MetadataRecord> {
    let unchanged = PartitionChangeRecord {
        partition_id: id.index.0,
        topic_id: id.topic.0,
        leader: NO_LEADER_CHANGE,
        leader_recovery_state: NO_RECOVERY_CHANGE,
        ..Default::default()
    };
    let record = Change { before: partition, context, target }.record(unchanged.clone());
    (record != unchanged).then(|| MetadataRecord::new(record, context.level.partition_record_version()))
}

struct Change<'a> {
    before: &'a PartitionRegistration,
    context: &'a ChangeContext<'a>,
    target: PartitionTarget,
}

impl Change<'_> {
    /// Sets what changes in `record`.
    fn record(mut self, mut record: PartitionChangeRecord) -> PartitionChangeRecord {
        let before = self.before;
        self.complete_reassignment();
        let mut elr = self.target_elr();
        self.elect(&mut record, &mut elr);
        // A new leader epoch tells the leader to stop serving removed replicas.
        if record.leader == NO_LEADER_CHANGE && before.replicas.iter().any(|r| !self.target.replicas.contains(r)) {
            record.leader = leader_id(before.leader);
        }
        if record.isr.is_some() || !self.context.elr_enabled {
            // `elect` sets the ISR only in an unclean election, after which no other replica is known to be complete.
            elr.clear();
        }
        if elr != *before.eligible_leader_replicas {
            record.eligible_leader_replicas = Some(ids(&elr));
        }
        let may_be_empty = !self.target.isr.is_empty() || self.context.elr_enabled;
        if record.isr.is_none() && may_be_empty && self.target.isr != *before.isr {
            record.isr = Some(ids(&self.target.isr));
        }
        self.raise_epoch_if_isr_shrinks(&mut record);
        self.remember_last_leader(&mut record);
        self.set_replicas(&mut record);
        if self.target.recovering != before.recovering {
            record.leader_recovery_state = i8::from(self.target.recovering);
        }
        record
    }

    /// Unlike Kafka's, a reassignment keeps an eligible replica while the ISR is too small. The replicas in that ISR may
    /// have lost records in a crash, and the eligible one would then be the last with all of them.
    fn complete_reassignment(&mut self) {
        let PartitionTarget { removing, adding, replicas, isr, unclean_shutdown, .. } = &mut self.target;
        if let Some((final_replicas, final_isr)) = replica_moves::completed(removing, adding, replicas, isr) {
            let is_leaving =
                |node: &NodeId| removing.contains(node) && !isr.contains(node) && *unclean_shutdown != Some(*node);
            let is_isr_small = final_isr.len() < self.context.min_isr.min(final_replicas.len());
            if is_isr_small && self.before.eligible_leader_replicas.iter().any(is_leaving) {
                return;
            }
            (*replicas, *isr) = (final_replicas, final_isr);
            removing.clear();
            adding.clear();
        }
    }

    /// Replicas that leave the ISR stay eligible while the ISR is smaller than min.insync.replicas: nothing is
    /// committed meanwhile, so they still have every committed record. A replica that a reassignment removes deletes
    /// its log. If it stayed eligible, as in Kafka, it could be added again and be elected while it is empty.
    fn target_elr(&self) -> Vec<NodeId> {
        let before = self.before;
        if !self.context.elr_enabled {
            return before.eligible_leader_replicas.to_vec();
        }
        if self.target.isr.len() >= self.context.min_isr {
            return Vec::new();
        }
        let candidates: SortedSet<NodeId> =
            before.eligible_leader_replicas.iter().chain(&before.isr).copied().collect();
        let stays = |node: &NodeId| !self.target.isr.contains(node) && self.target.unclean_shutdown != Some(*node);
        candidates.into_iter().filter(stays).filter(|node| self.target.replicas.contains(node)).collect()
    }

    /// The new leader, and whether it may lack records.
    fn choose(&self, elr: &[NodeId]) -> (Option<NodeId>, bool) {
        let PartitionTarget { isr, replicas, election, .. } = &self.target;
        let is_electable = self.context.is_electable;
        let is_complete = |node: &NodeId| isr.contains(node) || (isr.is_empty() && elr.contains(node));
        let may_lead = |node: &NodeId| is_complete(node) && is_electable(*node);
        let preferred = replicas.first().filter(|_| *election == Election::Preferred);
        let candidates = preferred.into_iter().chain(&self.before.leader).chain(replicas).copied();
        if let Some(leader) = candidates.filter(may_lead).min_by_key(|node| (self.context.fitness)(*node)) {
            return (Some(leader), false);
        }
        let any = || replicas.iter().copied().find(|node| *election == Election::Unclean && is_electable(*node));
        let leader = self.last_known_leader(elr).or_else(any);
        (leader, leader.is_some())
    }

    /// If both ISR and ELR are empty, the last leader is elected even though it may have lost records (KIP-966).
    fn last_known_leader(&self, elr: &[NodeId]) -> Option<NodeId> {
        let nothing_left = self.context.elr_enabled && elr.is_empty() && self.target.isr.is_empty();
        match *self.before.last_known_elr {
            [last] if nothing_left && self.target.replicas.contains(&last) && (self.context.is_electable)(last) => {
                Some(last)
            }
            _ => None,
        }
    }

    fn elect(&mut self, record: &mut PartitionChangeRecord, elr: &mut Vec<NodeId>) {
        let (elected, unclean) = self.choose(elr);
        if elected == self.before.leader {
            return;
        }
        if let Some(leader) = elected
            && elr.contains(&leader)
        {
            self.target.isr = vec![leader];
            elr.retain(|node| *node != leader);
        }
        record.leader = leader_id(elected);
        if unclean {
            record.isr = elected.map(|leader| vec![leader.0]);
            if !self.before.recovering {
                record.leader_recovery_state = 1;
            }
        }
    }

    fn raise_epoch_if_isr_shrinks(&self, record: &mut PartitionChangeRecord) {
        let before = self.before;
        let Some(isr) = &record.isr else { return };
        let shrinks = before.isr.iter().any(|node| !isr.contains(&node.0));
        if self.context.level.raises_epoch_on_isr_shrink() && record.leader == NO_LEADER_CHANGE && shrinks {
            record.leader = leader_id(before.leader);
        }
    }

    fn remember_last_leader(&self, record: &mut PartitionChangeRecord) {
        let known = &self.before.last_known_elr;
        if !self.context.elr_enabled {
            return;
        }
        if record.leader == NO_LEADER && known.is_empty() {
            record.last_known_elr = Some(vec![leader_id(self.before.leader)]);
        } else if record.leader >= 0 && !known.is_empty() {
            record.last_known_elr = Some(Vec::new());
        }
    }

    fn set_replicas(&self, record: &mut PartitionChangeRecord) {
        let (before, target) = (self.before, &self.target);
        if !target.replicas.is_empty() {
            if self.context.level.has_directories() {
                let moved = |node: NodeId| target.directories.iter().find(|(to, _)| *to == node).map(|(_, d)| *d);
                let directory = |node: &NodeId| {
                    let known = moved(*node).or_else(|| before.directory(*node));
                    known.unwrap_or_else(|| (self.context.default_directory)(*node))
                };
                let directories: Vec<Uuid> = target.replicas.iter().map(directory).collect();
                if directories != *before.directories {
                    record.directories = Some(directories);
                }
            }
            if target.replicas != *before.replicas {
                record.replicas = Some(ids(&target.replicas));
            }
        }
        if target.removing != *before.removing {
            record.removing_replicas = Some(ids(&target.removing));
        }
        if target.adding != *before.adding {
            record.adding_replicas = Some(ids(&target.adding));
        }
    }
}

fn leader_id(leader: Option<NodeId>) -> i32 {
    leader.map_or(NO_LEADER, |leader| leader.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use image::topics::nodes;
    use wire::MetadataRecordKind;
    use wire::messages::PartitionRecord;

    /// Replicas 1, 2 and 3 with this ISR, led by 1, and min.insync.replicas = 2.
    fn partition(isr: &[i32]) -> PartitionRegistration {
        let record = PartitionRecord { replicas: vec![1, 2, 3], leader: 1, ..Default::default() };
        let partition = PartitionRegistration::from_record(&record, 0).expect("a valid partition");
        PartitionRegistration { isr: nodes(isr), ..partition }
    }

    /// The partition after `gone` left the ISR and can no longer lead.
    fn without(partition: &PartitionRegistration, gone: &[i32], election: Election) -> PartitionRegistration {
        let context = ChangeContext {
            fitness: &|_| Fitness::Fit,
            is_electable: &|node| !gone.contains(&node.0),
            default_directory: &|_| Uuid(1),
            level: MetadataVersion::LATEST,
            min_isr: 2,
            elr_enabled: true,
        };
        let mut target = PartitionTarget { election, ..PartitionTarget::unchanged(partition) };
        target.isr.retain(|node| !gone.contains(&node.0));
        let record = partition_change(PartitionId::default(), partition, &context, target).expect("something changes");
        let MetadataRecordKind::PartitionChange(record) = record.kind else { unreachable!() };
        partition.changed(&record).expect("a valid change")
    }

    #[test]
    fn a_replica_stays_eligible_while_the_isr_is_too_small() {
        let one_left = without(&partition(&[1, 2]), &[1], Election::Online);
        assert_eq!((one_left.leader, ids(&one_left.isr)), (Some(NodeId(2)), vec![2]));
        assert_eq!(ids(&one_left.eligible_leader_replicas), [1]);
        let none_left = without(&one_left, &[1, 2], Election::Online);
        assert_eq!((none_left.leader, ids(&none_left.isr)), (None, vec![]));
        assert_eq!((ids(&none_left.eligible_leader_replicas), ids(&none_left.last_known_elr)), (vec![1, 2], vec![2]));
        let back = without(&none_left, &[2], Election::Online);
        assert_eq!((back.leader, ids(&back.isr), back.recovering), (Some(NodeId(1)), vec![1], false));
    }

    #[test]
    fn a_last_leader_that_is_no_replica_any_more_is_not_elected() {
        let moved =
            PartitionRegistration { leader: None, isr: nodes(&[]), last_known_elr: nodes(&[4]), ..partition(&[1, 2]) };
        assert_eq!(without(&moved, &[], Election::Unclean).leader, Some(NodeId(1)));
    }

    #[test]
    fn a_removed_replica_is_not_eligible() {
        let moving = PartitionRegistration { removing: nodes(&[1]), adding: nodes(&[3]), ..partition(&[1, 2, 3]) };
        let moved = without(&moving, &[2], Election::Online);
        assert_eq!(ids(&moved.replicas), [2, 3]);
        assert_eq!(ids(&moved.isr), [3]);
        assert_eq!(ids(&moved.eligible_leader_replicas), [2]);
    }

    #[test]
    fn a_reassignment_keeps_an_eligible_replica_until_the_isr_is_large_enough() {
        let moving = PartitionRegistration { removing: nodes(&[2]), adding: nodes(&[1]), ..partition(&[1]) };
        let moving = PartitionRegistration { eligible_leader_replicas: nodes(&[2]), leader: None, ..moving };
        let waiting = without(&moving, &[], Election::Online);
        assert_eq!((ids(&waiting.replicas), ids(&waiting.eligible_leader_replicas)), (vec![1, 2, 3], vec![2]));
        let moved = without(&PartitionRegistration { isr: nodes(&[1, 3]), ..waiting }, &[], Election::Online);
        assert_eq!(ids(&moved.replicas), [1, 3]);
    }

    #[test]
    fn only_an_unclean_election_takes_a_replica_that_may_lack_records() {
        let clean = without(&partition(&[1, 2]), &[1, 2], Election::Online);
        assert_eq!(clean.leader, None);
        let unclean = without(&partition(&[1, 2]), &[1, 2], Election::Unclean);
        assert_eq!((unclean.leader, ids(&unclean.isr), unclean.recovering), (Some(NodeId(3)), vec![3], true));
        assert!(unclean.eligible_leader_replicas.is_empty());
    }
}
