//! Replicas that the operator has chosen. The plan checks only their space and their settings.

use super::draft::Draft;
use super::required::Obstacle;
use crate::model::PartitionName;
use base::SortedMap;

/// Returns the partitions that cannot get their replicas. Those stay as they are.
pub(super) fn place(
    draft: &mut Draft<'_>,
    assignments: &SortedMap<PartitionName, Vec<i32>>,
) -> Vec<(PartitionName, Obstacle)> {
    let mut blocked = Vec::new();
    for (partition, facts) in draft.partitions.iter().enumerate() {
        let Some(replicas) = assignments.get(&facts.name) else { continue };
        match assign(draft, partition, replicas) {
            Ok(()) => draft.release(partition),
            Err(obstacle) => {
                draft.restore(partition);
                blocked.push((facts.name.clone(), obstacle));
            }
        }
    }
    blocked
}

fn assign(draft: &mut Draft<'_>, partition: usize, replicas: &[i32]) -> Result<(), Obstacle> {
    assert!(!replicas.is_empty(), "a partition needs a replica");
    let state = &draft.partitions[partition].state;
    if state.is_moving() {
        return Err(Obstacle::Moving);
    }
    state.leader.ok_or(Obstacle::NoLeader)?;
    while let Some(&broker) = draft.replicas(partition).last() {
        draft.remove(partition, broker);
    }
    for id in replicas {
        let broker = draft.position(*id);
        if !draft.fits(partition, broker) {
            return Err(Obstacle::NoSpace);
        }
        if draft.is_new(partition, broker) && !draft.is_allowed(partition, broker) {
            return Err(Obstacle::StricterSettings);
        }
        draft.add(partition, broker);
    }
    match draft.replicas(partition).iter().find(|broker| draft.is_in_sync_or_new(partition, **broker)) {
        None => Err(Obstacle::NotInSync),
        Some(leader) if draft.is_allowed(partition, *leader) => Ok(()),
        Some(_) => Err(Obstacle::StricterSettings),
    }
}
