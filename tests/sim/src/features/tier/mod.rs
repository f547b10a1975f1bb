//! Tiered storage with the real tier service, under faults that aim at copies, deletions and the store.

mod audit;

use crate::feature::Feature;
use crate::multi_node::{ClusterScenario, Faults, Machine, TierTask, World, index_of};
use crate::part::{Part, Required, WORKLOAD_WEIGHT};
use crate::processes::{REQUEST_TIMEOUT, StoreTrouble};
use crate::scenario::fork;
use audit::{audit_store, read_catalog, tiered_logs, unfinished_work};
use base::{Monotonic, NodeId, PartitionIndex, Random};
use counters::Counter;
use std::time::Duration;
use tier_format::Layout;
use tier_manager::TIER_TOPIC;
use tier_service::ServiceOptions;
use workloads::tier::{DOOMED, RECORD_TOPICS, SWITCHED};
use workloads::{Checked, PLAIN_TOPIC, TierWorkload, Violation, Workload, pick};

pub const REQUIRED: Required = Required {
    usual: &[
        "aborted batches skipped by a consumer",
        "changes of a replica's remote range",
        "copies that a kill interrupted",
        "copies that failed",
        "copies that finished",
        "deletions that finished",
        "finished segments found in the store",
        "log starts justified by retention.bytes",
        "log starts justified by retention.ms",
        "remote offsets read at the end",
        "unfinished copies deleted",
    ],
    rare: &[
        "answers that the store lost",
        "copies that overlap another",
        "deletions that a kill interrupted",
        "deletions that failed",
        "followers that loaded their state from the store",
        "kills of a tier process",
        "orphans in the store",
        "pauses of a tier process",
        "remote fetches that timed out",
        "requests that the store refused",
        "requests to a dead store",
        "slow answers of the store",
        "unclean elections",
    ],
};

/// About the time of a copy.
const TASK_TIME: Duration = Duration::from_millis(60);
const TROUBLE_TIME_MAX: Duration = Duration::from_secs(6);
/// After the faults, the cluster has so many times `SETTLING_TIME` to finish its copies and deletions.
const SETTLING_ROUNDS: u32 = 30;
/// Longer than the local retention and two rounds of the manager.
const SETTLING_TIME: Duration = Duration::from_secs(7);

const COUNTED: [(Counter, &str); 2] = [
    (Counter::FollowerRemoteStates, "followers that loaded their state from the store"),
    (Counter::RemoteFetchTimeouts, "remote fetches that timed out"),
];

struct Tier {
    workload: TierWorkload,
    pause_max: Duration,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    let mut topics = Vec::new();
    topics.extend(RECORD_TOPICS.into_iter().filter(|_| scenario.has(Feature::Records)));
    topics.extend(scenario.has_transactions().then_some(PLAIN_TOPIC));
    let workload = TierWorkload::new(&scenario.site(), topics, fork(&mut random));
    scenario.settings.extend(workload.broker_settings());
    scenario.settings.push("tier.store=/store".to_owned());
    let layout = pick(&mut random, &[Layout::Aiven, Layout::Local]);
    let cache_bytes = pick(&mut random, &[16 << 10, 64 << 20]);
    scenario.tier = Some(ServiceOptions::for_network(layout, cache_bytes, REQUEST_TIMEOUT));
    Box::new(Tier { workload, pause_max: Duration::from_secs(pick(&mut random, &[1, 1, 2])), random })
}

impl Tier {
    fn hit_tier_process(&mut self, world: &mut World, node: NodeId, until: Monotonic) {
        let machine = &mut world.machines[index_of(node)];
        let name = if self.random.chance(2, 3) {
            machine.kill_tier_process(until);
            "kills of a tier process"
        } else {
            machine.pause_tier_process(until);
            "pauses of a tier process"
        };
        machine.wake();
        tracing::info!(node = node.0, until = until.millis(), "FAULT {name}");
        world.observer.situations().count(name);
    }

    fn disturb_store(&mut self, world: &mut World, node: NodeId, until: Monotonic) {
        let troubles = [StoreTrouble::Slow, StoreTrouble::Failing, StoreTrouble::LosingAnswers, StoreTrouble::Dead];
        let trouble = pick(&mut self.random, &troubles);
        let hits_all = self.random.chance(1, 2);
        tracing::info!(node = node.0, hits_all, until = until.millis(), "FAULT {trouble:?}");
        let machines = world.machines.iter().filter(|machine| hits_all || machine.id() == node);
        machines.for_each(|machine| machine.disturb_store(trouble, until));
    }

    /// Runs until no copy and no deletion is due, and no log start has moved for a while. Then audits the store.
    fn come_to_rest(&self, world: &mut World) -> Checked<()> {
        let topics = &self.workload.topics();
        let log_starts = |world: &World| Vec::from_iter(tiered_logs(world, topics).iter().map(|(_, log)| log.start));
        let mut left = String::new();
        for _ in 0..SETTLING_ROUNDS {
            let before = log_starts(world);
            world.run_for(SETTLING_TIME)?;
            let catalog = read_catalog(world)?;
            left = match unfinished_work(world, topics, &catalog) {
                Some(work) => work,
                None if log_starts(world) != before => "a log start moves".to_owned(),
                None => return audit_store(world, &catalog),
            };
        }
        Err(Violation(format!("tiering does not come to rest: {left}")))
    }
}

impl Part for Tier {
    fn workload(&mut self) -> Option<&mut dyn Workload> {
        Some(&mut self.workload)
    }

    fn set_up(&mut self, world: &mut World) -> Checked<()> {
        world.report_skews_to(self.workload.skew_ms());
        let find = |world: &World, topic| world.observer.metadata().find(topic, PartitionIndex(0));
        world.run_until("the topic of the metadata", |world| find(world, TIER_TOPIC).is_some())?;
        for topic in [SWITCHED, DOOMED] {
            let id = find(world, topic).expect("the setup has created it");
            world.observer.copies_mut().give_up(id.topic);
        }
        Ok(())
    }

    fn fault_weight(&self) -> usize {
        WORKLOAD_WEIGHT
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        faults.pause(world, self.pause_max)?;
        let task = pick(&mut self.random, &[TierTask::Copy, TierTask::Copy, TierTask::Deletion]);
        let node = faults.aim_at(world, |world| world.observer.copies().node_with(task))?;
        faults.pause(world, TASK_TIME)?;
        let until = faults.some_end(world, TROUBLE_TIME_MAX);
        match self.random.below(10) {
            0 | 1 => self.hit_tier_process(world, node, until),
            2..=4 => self.disturb_store(world, node, until),
            _ => faults.hit(world, node)?,
        }
        Ok(())
    }

    /// New tier processes have empty caches, so the audits of all workloads read from the store.
    fn settle(&mut self, world: &mut World) -> Checked<()> {
        self.come_to_rest(world)?;
        let time = world.time();
        for machine in &mut world.machines {
            machine.kill_tier_process(time);
            machine.wake();
        }
        Ok(())
    }

    fn count(&mut self, world: &mut World) {
        for (_, marks) in tiered_logs(world, &self.workload.topics()) {
            let remote = (marks.local_start.0 - marks.start.0).max(0) as u64;
            world.observer.situations().raise("remote offsets read at the end", remote);
        }
        world.count_totals(&COUNTED);
        for store in world.machines.iter().filter_map(Machine::store) {
            world.observer.situations().add(&store.take_situations());
        }
    }
}
