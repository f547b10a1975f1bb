//! One run: work under faults and losses, the repairs, and the audits.

use super::audit::{audit_tombstones, first_stray};
use super::damage::{damage_blocks, damage_journal, disk_of, is_in_log, remaining_damage};
use super::eraser::Eraser;
use super::scenario::{Electorate, TOMBSTONE_TIME, changes, changing_cluster, setup};
use super::voters::{Roster, VoterOperator};
use crate::groups::Operator;
use crate::multi_node::{
    ClusterOutcome, ClusterScenario, Consumer, Errand, Faults, Log, Pace, SharedLedger, Topic, World, audit_cluster,
    directory_of, end_workload, index_of, run_world, set_up_cluster, start_workload, true_wall,
};
use crate::scenario::pick;
use base::{Monotonic, NodeId, PartitionId, PartitionIndex, Random, Uuid};
use counters::Counter;
use nvme_tools::BlockKind;
use std::time::Duration;
use workloads::{Checked, Violation, some_time};

const TIME_WITH_FAULTS: Duration = Duration::from_secs(20);
/// After the faults, the cluster has so many times `REPAIR_TIME` to find and repair all damage.
const REPAIR_ROUNDS: u32 = 60;
const REPAIR_TIME: Duration = Duration::from_secs(3);
/// Enough for a few commits.
const SHORT_TIME: Duration = Duration::from_millis(400);
const STAGED: Log = Log { topic: Topic::Staged, index: 0 };

const COUNTED: [(Counter, &str); 5] = [
    (Counter::RepairPatchedBytes, "bytes patched"),
    (Counter::RepairTruncations, "logs cut for a repair"),
    (Counter::StaleRefills, "stale replicas filled anew"),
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

/// Runs a seed. Two runs of the same seed have the same outcome. A panic of a node counts as a violation.
pub fn run_upkeep_seed(seed: u64) -> Checked<ClusterOutcome> {
    let mut random = Random::from_seed(seed);
    let scenario = changing_cluster(seed, &mut random);
    tracing::info!(?scenario);
    let roster = Roster::new(scenario.controllers().map(|node| (node, directory_of(node))).collect());
    run_world(&scenario, random, |world, random| Simulation { world, scenario: &scenario, roster, random }.run())
}

struct Simulation<'a> {
    world: &'a mut World,
    scenario: &'a ClusterScenario,
    roster: Roster,
    random: Random,
}

impl Simulation<'_> {
    fn run(mut self) -> Checked<()> {
        set_up_cluster(self.world, self.scenario)?;
        self.world.add_client(Box::new(Operator::without_pauses(setup(&mut self.random))));
        self.world.run_clients("the setup of upkeep")?;
        let ledger = start_workload(self.world, self.scenario, &mut self.random);
        self.fill_staged_log(&ledger)?;
        self.start_clients(&ledger);
        match self.scenario.seed % 4 {
            0 => self.stay_away()?,
            1 => self.damage_last_copy()?,
            2 => self.damage_two_replicas()?,
            _ => {}
        }
        self.cause_faults()?;
        self.world.run_until("the operator's last change", World::is_last_client_done)?;
        end_workload(self.world, self.scenario, &ledger)?;

        self.wait_for_repairs()?;
        self.world.run_until("the removal of stray logs", |world| first_stray(world).is_none())?;
        let random = self.fork();
        audit_cluster(self.world, &ledger, random)?;
        self.world.count_totals(&COUNTED);
        audit_tombstones(self.world)
    }

    fn fork(&mut self) -> Random {
        Random::from_seed(self.random.next_u64())
    }

    fn pace(&mut self, pause_max_ms: u64) -> Pace {
        Pace::new(Duration::from_millis(pause_max_ms), self.fork())
    }

    /// Returns when a checkpoint has the records, so that their blocks are known.
    fn fill_staged_log(&mut self, ledger: &SharedLedger) -> Checked<()> {
        for records in [200, 50, 200] {
            self.world.add_client(Box::new(Errand::append(STAGED, records, true_wall(self.world.time()), ledger)));
            self.world.run_for(SHORT_TIME)?;
        }
        self.world.run_for(self.scenario.store.scrub_interval / 8)
    }

    fn start_clients(&mut self, ledger: &SharedLedger) {
        let eraser = Eraser::new(self.pace(800));
        let rereader = Consumer::new(ledger.clone(), self.pace(800)).rewinding();
        let roamer = Consumer::new(ledger.clone(), self.pace(800)).rewinding().with_rack();
        let voters = VoterOperator::new(self.scenario, self.roster.clone(), ledger.clone(), self.pace(4000));
        let operator = Operator::spreading(changes(&mut self.random), TIME_WITH_FAULTS, &mut self.random);
        self.world.add_client(Box::new(eraser));
        self.world.add_client(Box::new(rereader));
        self.world.add_client(Box::new(roamer));
        self.world.add_client(Box::new(voters));
        self.world.add_client(Box::new(operator));
    }

    fn cause_faults(&mut self) -> Checked<()> {
        let mut faults = Faults::new(self.scenario, self.fork());
        let pause_max = Duration::from_secs(pick(&mut self.random, &[1, 2]));
        let end = self.world.time() + TIME_WITH_FAULTS;
        while self.world.time() < end {
            if self.random.chance(1, 2) {
                self.cause_loss()?;
            }
            let node = if self.random.chance(1, 2) {
                faults.aim_at_repair(self.world)?
            } else {
                self.world.run_for(some_time(&mut self.random, pause_max))?;
                faults.aim(self.world)?
            };
            faults.hit(self.world, node)?;
            self.world.run_for(some_time(&mut self.random, pause_max))?;
        }
        faults.wait_for_end(self.world)
    }

    /// Hits only a node whose data the cluster can do without.
    fn cause_loss(&mut self) -> Checked<()> {
        if self.world.is_healthy() && self.remaining_damage()?.is_none() {
            self.world.on_repaired();
        }
        let wipeable = Electorate::of(self.scenario.seed).wipeable;
        let loss = pick(&mut self.random, &LOSSES);
        let mut nodes = self.scenario.brokers.clone();
        nodes.retain(|node| self.world.survives_loss(*node) && (loss != Loss::Everything || Some(*node) == wipeable));
        if nodes.is_empty() {
            return Ok(());
        }
        let node = pick(&mut self.random, &nodes);
        let absence = some_time(&mut self.random, self.scenario.session_timeout);
        tracing::info!(time = ?self.world.time().since(Monotonic::ZERO), node = node.0, ?absence, "FAULT {loss:?}");
        self.world.on_damaged(node);
        match loss {
            Loss::Blocks(kind) => {
                let count = pick(&mut self.random, &[1, 3, 10]);
                damage_blocks(self.world, node, count, &mut self.random, |block| block.kind == kind)?;
            }
            Loss::Journal => {
                let before = disk_of(self.world, node).seen();
                self.world.run_for(SHORT_TIME)?;
                self.world.kill_data_plane(node, absence);
                damage_journal(self.world, node, &before, &mut self.random)?;
            }
            Loss::Device | Loss::Everything => self.replace(node, loss, absence),
        }
        Ok(())
    }

    fn replace(&mut self, node: NodeId, loss: Loss, absence: Duration) {
        let directory = Uuid::random(&mut self.random);
        let time = self.world.time();
        self.world.cut_power(node, time + absence);
        self.world.observer.on_data_lost(node);
        let machine = &mut self.world.machines[index_of(node)];
        machine.replace_device(self.scenario, directory, time);
        self.world.observer.situations().count("devices replaced");
        if loss == Loss::Everything {
            machine.wipe_metadata(directory, time);
            self.roster.lock().entry(node).and_modify(|known| *known = directory);
            self.world.observer.situations().count("nodes wiped");
        }
    }

    fn remaining_damage(&self) -> Checked<Option<String>> {
        self.world.damaged().find_map(|node| remaining_damage(self.world, node).transpose()).transpose()
    }

    fn wait_for_repairs(&mut self) -> Checked<()> {
        for _ in 0..REPAIR_ROUNDS {
            if self.remaining_damage()?.is_none() {
                return self.world.run_until("full ISRs after the repairs", World::is_healthy);
            }
            self.world.run_for(REPAIR_TIME)?;
        }
        self.remaining_damage()?.map_or(Ok(()), |damage| Err(Violation(format!("no repair comes: {damage}"))))
    }
}

/// The plots with which a seed can begin.
impl Simulation<'_> {
    /// The staged partition with its replicas, the leader first. `None` unless they all have every record.
    fn stage(&self) -> Option<(PartitionId, Vec<NodeId>)> {
        let metadata = self.world.observer.metadata();
        let id = metadata.find(STAGED.topic.name(), PartitionIndex(STAGED.index))?;
        let state = metadata.newest_state(id).filter(|_| self.world.observer.is_level(id))?;
        let mut replicas = state.replicas.clone();
        replicas.sort_by_key(|node| Some(*node) != state.leader);
        Some((id, replicas))
    }

    /// A broker is away while the others write tombstones and remove them.
    fn stay_away(&mut self) -> Checked<()> {
        self.world.run_for(TOMBSTONE_TIME)?;
        self.world.kill_data_plane(pick(&mut self.random, &self.scenario.brokers), 3 * TOMBSTONE_TIME);
        self.world.run_for(3 * TOMBSTONE_TIME)
    }

    /// The followers are away until the leader has found damage that no patch can repair.
    fn damage_last_copy(&mut self) -> Checked<()> {
        let Some((id, replicas)) = self.stage() else { return Ok(()) };
        let absence = self.scenario.store.scrub_interval;
        replicas[1..].iter().for_each(|follower| self.world.kill_data_plane(*follower, absence));
        self.world.run_for(SHORT_TIME)?;
        self.world.on_damaged(replicas[0]);
        let is_hit = damage_blocks(self.world, replicas[0], usize::MAX, &mut self.random, |it| is_in_log(it, id))?;
        self.world.observer.situations().count_if(is_hit, "damaged last copies");
        // A new run has neither the records nor their indexes in memory.
        self.world.kill_data_plane(replicas[0], Duration::ZERO);
        self.world.run_for(absence)
    }

    fn damage_two_replicas(&mut self) -> Checked<()> {
        let Some((id, mut replicas)) = self.stage() else { return Ok(()) };
        replicas.remove(self.random.below(replicas.len() as u64) as usize);
        let mut are_hit = true;
        for node in replicas {
            self.world.on_damaged(node);
            let count = pick(&mut self.random, &[1, 4, usize::MAX]);
            are_hit &= damage_blocks(self.world, node, count, &mut self.random, |block| is_in_log(block, id))?;
        }
        self.world.observer.situations().count_if(are_hit, "partitions with two damaged replicas");
        Ok(())
    }
}
