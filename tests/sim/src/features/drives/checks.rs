//! What has to hold for the drives of a cluster without faults.

use crate::multi_node::{Machine, World, index_of};
use crate::node::{LogRole, drive_name};
use base::{LeaderEpoch, NodeId, PartitionId};
use std::time::Duration;
use workloads::{Checked, Violation};

const LOOK_INTERVAL: Duration = Duration::from_millis(100);
const LOOKS_MAX: u32 = 900;

/// Runs until no working drive has a spare copy, and the metadata names the drive of each replica.
pub fn wait_for_order(world: &mut World) -> Checked<()> {
    for _ in 0..LOOKS_MAX {
        if world.is_healthy() && first_disorder(world).is_none() {
            return Ok(());
        }
        world.run_for(LOOK_INTERVAL)?;
    }
    Err(first_disorder(world).unwrap_or_else(|| Violation("the cluster does not stay healthy".to_owned())))
}

fn first_disorder(world: &World) -> Option<Violation> {
    world.scenario.drives.keys().find_map(|node| {
        let broker = world.broker(*node);
        let topics = &world.machines[index_of(*node)].control_plane()?.image().topics;
        broker.logs().filter(|it| !broker.lacks(it.drive)).find_map(|it| {
            let named = topics.partition(it.log.id()).and_then(|partition| partition.directory(*node));
            let what = match it.role {
                LogRole::Spare => "a spare copy".to_owned(),
                _ if named != Some(broker.drives[it.drive].id) => format!("a replica whose directory is {named:?}"),
                _ => return None,
            };
            Some(
                world.observer.violation(it.log.id(), &format!("{} of node {node} keeps {what}", drive_name(it.drive))),
            )
        })
    })
}

/// The partitions that a node leads on its other drives, and of which it is the preferred leader.
pub fn led_beside(world: &World, node: NodeId, drive: usize) -> Vec<(PartitionId, LeaderEpoch, Vec<NodeId>)> {
    let led = |id| {
        let state = world.observer.metadata().newest_state(id)?;
        (state.leader == Some(node) && state.replicas[0] == node)
            .then(|| (id, state.leader_epoch, state.replicas.clone()))
    };
    world.broker(node).logs().filter(|it| it.drive != drive).filter_map(|it| led(it.log.id())).collect()
}

/// Whether no replica leads that is on a failed drive, or that its node does not serve for another reason.
pub fn have_working_leaders(world: &World, node: NodeId) -> bool {
    let mut led = world.observer.metadata().newest_states().filter(|(_, state)| state.leader == Some(node));
    led.all(|(id, _)| world.broker(node).drive_of(id, LogRole::Current).is_some())
}

/// Whether the node knows of the failure of a drive, and has all its replicas on the others.
pub fn has_refilled(world: &World, node: NodeId) -> bool {
    let drives = world.machines[index_of(node)].status(world.time()).map(|status| status.drives).unwrap_or_default();
    drives.iter().any(|drive| drive.has_failed) && drives.iter().all(|drive| !drive.has_failed || drive.replicas == 0)
}

/// Counts the illnesses of single drives that the control planes see now.
pub fn count_illnesses(world: &mut World) {
    let statuses = world.machines.iter().filter_map(|machine| Machine::status(machine, world.time()));
    for illness in Vec::from_iter(statuses.flat_map(|status| status.drives).filter_map(|drive| drive.illness)) {
        world.observer.situations().count(&format!("ill drives: {illness:?}"));
    }
}
