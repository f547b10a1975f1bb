//! Damage to a partition that no client writes to, with which a seed can begin.

use super::blocks::{damage_blocks, is_in_log};
use crate::multi_node::{World, true_wall};
use base::{NodeId, PartitionId, PartitionIndex, Random};
use std::time::Duration;
use workloads::records::{Log, RecordTopic, append_errand};
use workloads::{Checked, pick};

/// Enough for a few commits.
pub const SHORT_TIME: Duration = Duration::from_millis(400);
const STAGED: Log = Log { topic: RecordTopic::Staged, index: 0 };

/// Returns when a checkpoint has the records, so that their blocks are known.
pub fn fill_staged_log(world: &mut World) -> Checked<()> {
    for records in [200, 50, 200] {
        world.add_client(Box::new(append_errand(STAGED, records, true_wall(world.time()), &world.records)));
        world.run_for(SHORT_TIME)?;
    }
    world.run_for(world.scenario.store.scrub_interval / 8)
}

/// The staged partition with its replicas, the leader first. `None` unless they all have every record, and no node
/// has lost other records.
fn stage(world: &World) -> Option<(PartitionId, Vec<NodeId>)> {
    let metadata = world.observer.metadata();
    let id = metadata.find(STAGED.topic.name(), PartitionIndex(STAGED.index))?;
    let state = metadata.newest_state(id).filter(|_| world.observer.is_level(id))?;
    let mut replicas = state.replicas.clone();
    replicas.sort_by_key(|node| Some(*node) != state.leader);
    replicas.iter().all(|node| world.survives_loss(*node)).then_some((id, replicas))
}

/// The followers are away until the leader has found damage that no patch can repair.
pub fn damage_last_copy(world: &mut World, random: &mut Random) -> Checked<()> {
    let Some((id, replicas)) = stage(world) else { return Ok(()) };
    let absence = world.scenario.store.scrub_interval;
    replicas[1..].iter().for_each(|follower| world.kill_data_plane(*follower, absence));
    world.run_for(SHORT_TIME)?;
    world.on_damaged(replicas[0]);
    let is_hit = damage_blocks(world, replicas[0], usize::MAX, random, |it| is_in_log(it, id))?;
    world.observer.situations().count_if(is_hit, "damaged last copies");
    // A new run has neither the records nor their indexes in memory.
    world.kill_data_plane(replicas[0], Duration::ZERO);
    world.run_for(absence)
}

pub fn damage_two_replicas(world: &mut World, random: &mut Random) -> Checked<()> {
    let Some((id, mut replicas)) = stage(world) else { return Ok(()) };
    replicas.remove(random.below(replicas.len() as u64) as usize);
    let mut are_hit = true;
    for node in replicas {
        world.on_damaged(node);
        let count = pick(random, &[1, 4, usize::MAX]);
        are_hit &= damage_blocks(world, node, count, random, |block| is_in_log(block, id))?;
    }
    world.observer.situations().count_if(are_hit, "partitions with two damaged replicas");
    Ok(())
}
