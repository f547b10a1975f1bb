//! An operator takes a snapshot of a running broker, and later puts one of its drives back, or its whole volume.

use crate::feature::Feature;
use crate::multi_node::{ClusterScenario, Faults, Machine, World, index_of};
use crate::part::{Part, Required, WORKLOAD_WEIGHT};
use crate::scenario::fork;
use base::{Monotonic, NodeId, PartitionEpoch, PartitionId, Random, Uuid};
use image::TopicImage;
use nvme_device::Medium;
use nvme_device::sim::SimDisk;
use quorum::MemoryDirectory;
use std::sync::Arc;
use std::time::Duration;
use workloads::{Checked, pick, some_time};

pub const REQUIRED: Required = Required { usual: &[PUT_BACK, VOLUMES], rare: &[BESIDE_OTHERS, OF_LAST_RUN] };
const PUT_BACK: &str = "older copies of drives put back";
const VOLUMES: &str = "snapshots of volumes put back";
const BESIDE_OTHERS: &str = "older copies beside current drives";
const OF_LAST_RUN: &str = "copies from before a clean stop put back";

/// Enough for some commits, or for the fence of a broker.
const SHORT_TIME: Duration = Duration::from_millis(400);
/// The plot gives up if a step takes longer.
const STEP_TIME_MAX: Duration = Duration::from_secs(15);
/// A node with an older data directory keeps its stray logs. These features wait for their removal.
const NEED_NO_STRAYS: [Feature; 4] = [Feature::Damage, Feature::LostDevices, Feature::Drives, Feature::FullNamespaces];

struct Snapshot {
    node: NodeId,
    /// The broker epoch, which is also that of each drive.
    epoch: u64,
    drives: Vec<(Uuid, Medium)>,
    metadata: MemoryDirectory,
    run_file: Vec<u8>,
}

impl Snapshot {
    /// `None` unless the broker serves from all its drives.
    fn take(world: &World, node: NodeId) -> Option<Snapshot> {
        let machine = Some(&world.machines[index_of(node)]).filter(|machine| machine.is_ready())?;
        let epoch = machine.control_plane()?.image().cluster.broker(node)?.epoch.0.unsigned_abs();
        let drives = &world.broker(node).drives;
        if drives.iter().any(|drive| recorded_epoch(world, node, drive.id) != Some(epoch)) {
            return None;
        }
        let drives = drives.iter().map(|drive| (drive.id, drive.disk.seen())).collect();
        let run_file = machine.run_file()?.to_vec();
        Some(Snapshot { node, epoch, drives, metadata: machine.metadata_files().clone(), run_file })
    }

    /// By how much the epoch of the drive has risen since. A clean stop adds 1, and a later run more. At 0, nothing
    /// tells the copy from the drive after a crash.
    fn age(&self, world: &World, drive: usize) -> u64 {
        let (id, _) = self.drives[drive];
        let is_in_use = world.broker(self.node).drives[drive].id == id;
        recorded_epoch(world, self.node, id).filter(|_| is_in_use).map_or(0, |epoch| epoch.saturating_sub(self.epoch))
    }
}

fn recorded_epoch(world: &World, node: NodeId, drive: Uuid) -> Option<u64> {
    let text = std::str::from_utf8(world.machines[index_of(node)].run_file()?).ok()?;
    text.split_once(&format!("drive={drive} "))?.1.split(' ').next()?.parse().ok()
}

/// Whether a partition was created while its other brokers were away, and none of them has caught up since. The observer
/// knows only the partitions of which a data plane has heard.
fn has_only_replica_in_sync(world: &World, node: NodeId) -> bool {
    let metadata = world.observer.metadata();
    let is_alone = |isr: &[NodeId], elr: &[NodeId]| isr.iter().chain(elr).all(|member| *member == node);
    let is_unseen_and_alone = |topic: &Arc<TopicImage>| {
        topic.partitions.iter().any(|(index, state)| {
            metadata.newest_state(PartitionId { topic: topic.id, index: *index }).is_none()
                && is_alone(&state.isr, &state.eligible_leader_replicas)
        })
    };
    let mut planes = world.machines.iter().filter_map(Machine::control_plane);
    planes.any(|plane| plane.image().topics.iter().any(is_unseen_and_alone))
        || metadata.newest_states().any(|(id, state)| {
            let began_alone = metadata.state_at(id, PartitionEpoch(0)).is_some_and(|first| first.isr == [node]);
            began_alone && is_alone(&state.isr, &state.eligible_leader_replicas)
        })
}

struct OlderCopies {
    snapshot: Option<Snapshot>,
    random: Random,
}

pub fn join(_: &mut ClusterScenario, random: Random) -> Box<dyn Part> {
    Box::new(OlderCopies { snapshot: None, random })
}

impl OlderCopies {
    /// Ends the run in which the snapshot was taken.
    fn end_run(&mut self, world: &mut World, node: NodeId) -> Checked<()> {
        let time = world.time();
        tracing::info!(time = ?time.since(Monotonic::ZERO), node = node.0, "FAULT ends the run of a snapshot");
        if self.random.chance(1, 2) {
            world.kill_data_plane(node, Duration::ZERO);
            return Ok(());
        }
        world.machines[index_of(node)].wake();
        world.machines[index_of(node)].stop(time, &mut world.observer)
    }

    /// Does nothing unless the drive is newer than its copy, and the cluster can do without the node's data.
    fn put_back(&mut self, world: &mut World, snapshot: Snapshot, drive: usize, absence: Duration) -> Checked<()> {
        let node = snapshot.node;
        let age = snapshot.age(world, drive);
        if age == 0 || !world.survives_loss(node) {
            return Ok(());
        }
        // While others are away, a partition that begins with this broker alone may be on its way. The fence follows it.
        if world.scenario.brokers.iter().any(|other| *other != node && !world.machines[index_of(*other)].is_ready()) {
            world.kill_data_plane(node, 2 * SHORT_TIME);
            world.run_for(SHORT_TIME)?;
        }
        if has_only_replica_in_sync(world, node) {
            return Ok(());
        }
        let may_be_volume = age > 1 && !NEED_NO_STRAYS.iter().any(|feature| world.scenario.has(*feature));
        let is_volume = may_be_volume && self.random.chance(1, 2);
        let time = world.time().since(Monotonic::ZERO);
        tracing::info!(?time, node = node.0, drive, is_volume, ?absence, "FAULT puts an older copy back");
        let until = world.time() + absence;
        let machine = &mut world.machines[index_of(node)];
        machine.kill_tier_process(until);
        machine.kill_data_plane(until, &mut world.fabric);
        machine.kill_control_plane(until, &mut world.fabric);
        machine.wake();
        let (_, options) = world.scenario.disks_of(node).swap_remove(drive);
        let medium = snapshot.drives[drive].1.clone();
        machine.put_back_drive(drive, SimDisk::from_medium(options, medium, fork(&mut self.random)));
        if is_volume {
            // A voter that forgets a part of its log breaks the quorum, as in Kafka.
            let may_vote = world.scenario.controllers().any(|controller| controller == node);
            let files = if may_vote { machine.metadata_files().clone() } else { snapshot.metadata };
            machine.put_back_metadata(files, &snapshot.run_file);
        }
        world.on_damaged(node);
        world.observer.on_data_lost(node);
        let situations = world.observer.situations();
        situations.count(PUT_BACK);
        situations.count_if(is_volume, VOLUMES);
        situations.count_if(snapshot.drives.len() > 1, BESIDE_OTHERS);
        situations.count_if(age == 1, OF_LAST_RUN);
        Ok(())
    }
}

impl Part for OlderCopies {
    /// The broker is the last one in all ISRs, and returns first, with an older copy.
    fn plot(&mut self, world: &mut World) -> Checked<()> {
        world.step_until(STEP_TIME_MAX, World::is_healthy)?;
        let brokers = world.scenario.brokers.clone();
        let node = world.damaged().next().unwrap_or(pick(&mut self.random, &brokers));
        world.run_for(SHORT_TIME)?;
        let Some(snapshot) = Snapshot::take(world, node) else { return Ok(()) };
        let drive = world.scenario.some_drive(node, &mut self.random);
        self.end_run(world, node)?;
        world.step_until(STEP_TIME_MAX, |world| world.is_healthy() && snapshot.age(world, drive) > 1)?;
        world.run_for(SHORT_TIME)?;
        let absence = 3 * SHORT_TIME + some_time(&mut self.random, world.scenario.session_timeout);
        brokers.iter().filter(|other| **other != node).for_each(|other| world.kill_data_plane(*other, absence));
        world.run_for(SHORT_TIME)?;
        self.put_back(world, snapshot, drive, Duration::ZERO)?;
        if world.step_until(absence + STEP_TIME_MAX, World::is_healthy)? {
            // No part has damaged a block yet.
            world.on_repaired();
        }
        Ok(())
    }

    fn fault_weight(&self) -> usize {
        WORKLOAD_WEIGHT
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        if world.is_healthy() && !world.scenario.has(Feature::Damage) {
            world.on_repaired();
        }
        match self.snapshot.take() {
            None => self.snapshot = Snapshot::take(world, pick(&mut self.random, &world.scenario.brokers)),
            Some(snapshot) => {
                let drive = world.scenario.some_drive(snapshot.node, &mut self.random);
                if snapshot.age(world, drive) == 0 {
                    self.end_run(world, snapshot.node)?;
                    world.step_until(world.scenario.session_timeout, |world| snapshot.age(world, drive) > 0)?;
                }
                let absence = faults.some_end(world, world.scenario.session_timeout).since(world.time());
                self.put_back(world, snapshot, drive, absence)?;
            }
        }
        let node = faults.aim(world)?;
        faults.hit(world, node)
    }
}
