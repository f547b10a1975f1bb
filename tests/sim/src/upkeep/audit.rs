//! What must be true when the cluster is at rest, besides the audit of `multi_node`.

use crate::multi_node::{DOOMED, FLEETING, Machine, World};
use base::{NodeId, PartitionId, PartitionIndex};
use workloads::compaction::live_keys;
use workloads::{Checked, Violation};

/// A log that a node still stores, although it was moved away or deleted.
pub fn first_stray(world: &World) -> Option<(NodeId, PartitionId)> {
    let metadata = world.observer.metadata();
    world.machines.iter().filter_map(Machine::data_plane).find_map(|data_plane| {
        let node = data_plane.options.identity.id;
        let has_moved = |id| metadata.newest_state(id).is_none_or(|state| !state.replicas.contains(&node));
        let mut stored = data_plane.stores().flat_map(|store| store.slots()).map(|(_, id)| id);
        stored.find(|id| metadata.topic_name(*id) == DOOMED || has_moved(*id)).map(|id| (node, id))
    })
}

/// The same keys are alive in all replicas of `FLEETING`.
pub fn audit_tombstones(world: &World) -> Checked<()> {
    let id = world.observer.metadata().find(FLEETING, PartitionIndex(0)).expect("the setup has created it");
    let mut replicas = Vec::new();
    for data_plane in world.machines.iter().filter_map(Machine::data_plane) {
        let node = data_plane.options.identity.id;
        if world.observer.marks_of(id, node).is_some() {
            let logs = nvme_tools::export_all(data_plane.disk.seen()).map_err(|error| Violation(error.to_string()))?;
            replicas.push((node, logs.get(&id).map(|log| live_keys(log))));
        }
    }
    if replicas.windows(2).any(|pair| pair[0].1 != pair[1].1) {
        return Err(world.observer.violation(id, &format!("the replicas differ in their live keys: {replicas:?}")));
    }
    Ok(())
}

