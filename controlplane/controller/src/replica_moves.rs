//! The steps of a partition reassignment (KIP-455): first the new replicas are added to the old ones. Once they are in
//! sync, the old ones are removed.

use base::NodeId;
use image::PartitionRegistration;

/// A partition's replicas while it is being reassigned.
pub struct Reassignment {
    pub replicas: Vec<NodeId>,
    pub removing: Vec<NodeId>,
    pub adding: Vec<NodeId>,
}

fn without(all: &[NodeId], removed: &[NodeId]) -> Vec<NodeId> {
    all.iter().copied().filter(|node| !removed.contains(node)).collect()
}

fn sorted(mut nodes: Vec<NodeId>) -> Vec<NodeId> {
    nodes.sort_unstable();
    nodes
}

/// The first step towards the target. The replicas to be removed come last.
pub fn begin(current: &[NodeId], target: &[NodeId]) -> Reassignment {
    let removing = sorted(without(current, target));
    let adding = sorted(without(target, current));
    Reassignment { replicas: target.iter().chain(&removing).copied().collect(), removing, adding }
}

/// The final replicas and ISR, if the reassignment can be completed now. `None` if no reassignment is in progress.
pub fn completed(
    removing: &[NodeId],
    adding: &[NodeId],
    replicas: &[NodeId],
    isr: &[NodeId],
) -> Option<(Vec<NodeId>, Vec<NodeId>)> {
    if removing.is_empty() && adding.is_empty() {
        return None;
    }
    let (new_isr, new_replicas) = (without(isr, removing), without(replicas, removing));
    if !removing.is_empty() && (new_isr.is_empty() || new_replicas.is_empty()) {
        return None;
    }
    let in_sync = |nodes: &[NodeId]| nodes.iter().all(|node| new_isr.contains(node));
    // A second reassignment may remove a replica that the first one adds. That replica is never in the final ISR,
    // so Kafka never completes such a reassignment.
    let adding = without(adding, removing);
    let done = in_sync(&adding) && (adding.len() >= removing.len() || in_sync(&new_replicas));
    done.then_some((new_replicas, new_isr))
}

/// The replicas from before a reassignment.
pub struct Revert {
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    /// None of the old replicas is in sync, so one of them has to lead although it may lack records.
    pub unclean: bool,
}

/// Cancels a reassignment. `None` if there were no replicas before it.
pub fn revert(partition: &PartitionRegistration) -> Option<Revert> {
    let replicas = without(&partition.replicas, &partition.adding);
    let isr = without(&partition.isr, &partition.adding);
    let first = replicas.first().copied();
    if isr.is_empty() {
        return Some(Revert { isr: vec![first?], replicas, unclean: true });
    }
    Some(Revert { replicas, isr, unclean: false })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn n(ids: &[i32]) -> Vec<NodeId> {
        ids.iter().map(|id| NodeId(*id)).collect()
    }

    #[test]
    fn a_reassignment_ends_that_removes_what_an_earlier_one_adds() {
        let done = |isr: &[i32]| completed(&n(&[3]), &n(&[3]), &n(&[0, 1, 2, 3]), &n(isr));
        assert_eq!(done(&[0, 1, 3]), None);
        assert_eq!(done(&[0, 1, 2, 3]), Some((n(&[0, 1, 2]), n(&[0, 1, 2]))));
    }

    #[test]
    fn a_reassignment_ends_when_the_new_replicas_are_in_sync() {
        let r = begin(&n(&[0, 1, 2]), &n(&[3, 1, 4]));
        assert_eq!(
            (r.replicas.clone(), r.removing.clone(), r.adding.clone()),
            (n(&[3, 1, 4, 0, 2]), n(&[0, 2]), n(&[3, 4]))
        );
        let done = |isr: &[i32]| completed(&r.removing, &r.adding, &r.replicas, &n(isr));
        assert_eq!(done(&[0, 1, 2]), None);
        assert_eq!(done(&[0, 1, 3]), None);
        assert_eq!(done(&[0, 1, 2, 3, 4]), Some((n(&[3, 1, 4]), n(&[1, 3, 4]))));
        // If fewer replicas are added than removed, all remaining ones must be in sync.
        assert_eq!(completed(&n(&[2]), &[], &n(&[0, 1, 2]), &n(&[0, 2])), None);
        assert_eq!(completed(&n(&[2]), &[], &n(&[0, 1, 2]), &n(&[0, 1])), Some((n(&[0, 1]), n(&[0, 1]))));
        assert_eq!(completed(&[], &[], &n(&[0]), &n(&[0])), None);
    }
}
