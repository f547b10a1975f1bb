//! Blocks decay and devices are lost, under faults that aim at the steps of a repair.

mod blocks;
mod operator;
mod plots;

use crate::feature::Feature;
use crate::multi_node::{ClusterScenario, Faults, Machine, World, index_of};
use crate::part::{Part, Required, WORKLOAD_WEIGHT};
use base::{Monotonic, NodeId, PartitionId, Random, Uuid};
use blocks::{damage_blocks, damage_journal, disk_of, remaining_damage};
use counters::Counter;
use nvme_tools::BlockKind;
use plots::SHORT_TIME;
use std::time::Duration;
use workloads::tier::DOOMED;
use workloads::{Checked, Operator, Participant, Violation, pick, some_time};

pub const REQUIRED: Required = Required {
    usual: &[
        "bytes patched",
        "damaged blocks of Records",
        "damaged last copies",
        "devices replaced",
        "replicas moved to another broker",
    ],
    rare: &[
        "bytes that a throttle counted",
        "damaged blocks of Checkpoint",
        "damaged blocks of Index",
        "logs cut for a repair",
        "nodes wiped",
        "partitions with two damaged replicas",
        "suspect replicas",
    ],
};

/// After the faults, the cluster has so many times `REPAIR_TIME` to find and repair all damage.
const REPAIR_ROUNDS: u32 = 60;
const REPAIR_TIME: Duration = Duration::from_secs(3);

const COUNTED: [(Counter, &str); 4] = [
    (Counter::RepairPatchedBytes, "bytes patched"),
    (Counter::RepairTruncations, "logs cut for a repair"),
    (Counter::LeaderThrottledBytes, "bytes that a throttle counted"),
    (Counter::FollowerThrottledBytes, "bytes that a throttle counted"),
];

/// What happens to the data of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Blocks(BlockKind),
    Journal,
    Device,
    /// The device and the metadata directory.
    Everything,
}

const LOSSES: [Loss; 8] = [
    Loss::Blocks(BlockKind::Records),
    Loss::Blocks(BlockKind::Records),
    Loss::Blocks(BlockKind::Records),
    Loss::Blocks(BlockKind::Index),
    Loss::Blocks(BlockKind::Checkpoint),
    Loss::Journal,
    Loss::Device,
    Loss::Everything,
];

impl Loss {
    fn feature(self) -> Feature {
        match self {
            Loss::Blocks(_) | Loss::Journal => Feature::Damage,
            Loss::Device | Loss::Everything => Feature::LostDevices,
        }
    }
}

struct Damage {
    losses: Vec<Loss>,
    pause_max: Duration,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    scenario.store.scrub_interval = Duration::from_secs(pick(&mut random, &[12, 24]));
    if random.chance(1, 4) {
        scenario.settings.extend(["balance.auto=true", "balance.absence.ms=3000"].map(str::to_owned));
    }
    let losses = LOSSES.into_iter().filter(|loss| scenario.has(loss.feature())).collect();
    Box::new(Damage { losses, pause_max: Duration::from_secs(pick(&mut random, &[1, 2])), random })
}

impl Damage {
    /// Hits only a node whose data the cluster can do without.
    fn cause_loss(&mut self, world: &mut World, loss: Loss) -> Checked<()> {
        if world.is_healthy() && first_damage(world)?.is_none() {
            world.on_repaired();
        }
        let wipeable = world.scenario.wipeable;
        let mut nodes = world.scenario.brokers.clone();
        nodes.retain(|node| world.survives_loss(*node) && (loss != Loss::Everything || Some(*node) == wipeable));
        if nodes.is_empty() {
            return Ok(());
        }
        let node = pick(&mut self.random, &nodes);
        let absence = some_time(&mut self.random, world.scenario.session_timeout);
        tracing::info!(time = ?world.time().since(Monotonic::ZERO), node = node.0, ?absence, "FAULT {loss:?}");
        world.on_damaged(node);
        match loss {
            Loss::Blocks(kind) => {
                let count = pick(&mut self.random, &[1, 3, 10]);
                damage_blocks(world, node, count, &mut self.random, |block| block.kind == kind)?;
            }
            Loss::Journal => {
                let drive = world.scenario.some_drive(node, &mut self.random);
                let before = disk_of(world, node, drive).seen();
                world.run_for(SHORT_TIME)?;
                world.kill_data_plane(node, absence);
                damage_journal(world, node, drive, &before, &mut self.random)?;
            }
            Loss::Device | Loss::Everything => self.replace(world, node, loss, absence),
        }
        Ok(())
    }

    fn replace(&mut self, world: &mut World, node: NodeId, loss: Loss, absence: Duration) {
        let directory = Uuid::random(&mut self.random);
        let time = world.time();
        world.cut_power(node, time + absence);
        world.observer.on_data_lost(node);
        let machine = &mut world.machines[index_of(node)];
        let first = world.scenario.some_drive(node, &mut self.random);
        machine.replace_drive(&world.scenario, first, directory, time);
        for other in (0..world.scenario.drive_count(node)).filter(|it| *it != first && loss == Loss::Everything) {
            machine.replace_drive(&world.scenario, other, Uuid::random(&mut self.random), time);
        }
        world.observer.situations().count_if(world.scenario.drive_count(node) > 1, "drives replaced beside others");
        world.observer.situations().count("devices replaced");
        if loss == Loss::Everything {
            machine.wipe_metadata(directory, time);
            world.roster.lock().entry(node).and_modify(|known| *known = directory);
            world.observer.situations().count("nodes wiped");
        }
    }
}

impl Part for Damage {
    fn set_up(&mut self, world: &mut World) -> Checked<()> {
        let operator = Operator::without_pauses(operator::setup(&world.scenario, &mut self.random));
        world.run_in_turn("the setup of upkeep", vec![Participant::new("upkeep", operator)])
    }

    fn start(&mut self, world: &mut World) -> Checked<()> {
        if world.scenario.has(Feature::Damage) {
            plots::fill_staged_log(world)?;
        }
        let changes = operator::changes(&world.scenario, &mut self.random);
        world.add_client(Box::new(Operator::spreading(changes, world.scenario.fault_time, &mut self.random)));
        Ok(())
    }

    fn plot(&mut self, world: &mut World) -> Checked<()> {
        let has_damage = world.scenario.has(Feature::Damage);
        match world.scenario.seed % 4 {
            1 if has_damage => plots::damage_last_copy(world, &mut self.random),
            2 if has_damage => plots::damage_two_replicas(world, &mut self.random),
            _ if world.scenario.has(Feature::LostDevices) => self.cause_loss(world, Loss::Device),
            _ => self.cause_loss(world, Loss::Blocks(BlockKind::Records)),
        }
    }

    /// It stands for two features.
    fn fault_weight(&self) -> usize {
        2 * WORKLOAD_WEIGHT
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        if self.random.chance(2, 3) {
            let loss = pick(&mut self.random, &self.losses);
            self.cause_loss(world, loss)?;
        }
        let node = if self.random.chance(1, 2) {
            faults.aim_at_repair(world)?
        } else {
            faults.pause(world, self.pause_max)?;
            faults.aim(world)?
        };
        faults.hit(world, node)?;
        faults.pause(world, self.pause_max)
    }

    fn settle(&mut self, world: &mut World) -> Checked<()> {
        wait_for_repairs(world)?;
        world.run_until("full ISRs after the repairs", World::is_healthy)?;
        world.run_until("the removal of stray logs", |world| first_stray(world).is_none())
    }

    fn count(&mut self, world: &mut World) {
        world.count_totals(&COUNTED);
    }
}

fn first_damage(world: &World) -> Checked<Option<String>> {
    world.damaged().find_map(|node| remaining_damage(world, node).transpose()).transpose()
}

fn wait_for_repairs(world: &mut World) -> Checked<()> {
    for _ in 0..REPAIR_ROUNDS {
        if first_damage(world)?.is_none() {
            return Ok(());
        }
        world.run_for(REPAIR_TIME)?;
    }
    first_damage(world)?.map_or(Ok(()), |damage| Err(Violation(format!("no repair comes: {damage}"))))
}

/// A log that a node still stores, although it was moved away or deleted.
fn first_stray(world: &World) -> Option<(NodeId, PartitionId)> {
    let metadata = world.observer.metadata();
    world.machines.iter().filter_map(Machine::data_plane).find_map(|data_plane| {
        let node = data_plane.options.identity.id;
        let has_moved = |id| metadata.newest_state(id).is_none_or(|state| !state.replicas.contains(&node));
        let mut stored = data_plane.stores().flat_map(|store| store.slots()).map(|(_, id)| id);
        stored.find(|id| metadata.topic_name(*id) == DOOMED || has_moved(*id)).map(|id| (node, id))
    })
}
