//! Classic, consumer and streams groups, under faults that aim at the steps of a rebalance.

mod watcher;

use crate::multi_node::{ClusterScenario, Faults, Machine, World};
use crate::part::{Part, Required, WORKLOAD_WEIGHT};
use crate::scenario::fork;
use base::{NodeId, Random};
use std::time::Duration;
use watcher::CoordinatorWatcher;
use workloads::groups::SharedLedger;
use workloads::{Checked, GroupWorkload, Workload, pick, some_time};

pub const REQUIRED: Required = Required {
    usual: &[
        "answers lost",
        "appends refused",
        "changes of a subscription",
        "commits accepted with an older epoch",
        "commits refused for a partition of another member",
        "coordinators that moved to another node",
        "downgrades of a group with members",
        "hand-overs in the group consumers",
        "hand-overs in the group migrating",
        "hand-overs in the group streams",
        "heartbeats accepted with the previous epoch",
        "jobs that died with their process",
        "loads during a revocation",
        "members fenced after their lease",
        "members that died",
        "members that left",
        "members with the assignor range",
        "members with the assignor uniform",
        "offsets read back",
        "partitions assigned for a pattern",
        "reads of a compacted log",
        "standby tasks that became active",
        "static members that got partitions back",
        "upgrades of a group with members",
    ],
    rare: &[
        "appends with an unknown end",
        "connections of FranzGo: Rebalance",
        "conversions whose append was refused",
        "fenced members that rejoined with a new id",
        "instance ids that were not released",
        "members fenced because they never revoked",
        "responses dropped because a deposed coordinator may have given them",
        "stable groups of both protocols",
        "stable groups of classic members",
    ],
};

/// A fault waits so long for its moment.
const AIMING_TIME_MAX: Duration = Duration::from_secs(2);
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(4);

struct Groups {
    workload: GroupWorkload,
    ledger: SharedLedger,
    pause_max: Duration,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    let workload = GroupWorkload::new(&scenario.site(), fork(&mut random));
    scenario.settings.extend(workload.broker_settings());
    let pause_max = Duration::from_secs(pick(&mut random, &[3, 6]));
    Box::new(Groups { ledger: workload.watched_ledger(), workload, pause_max, random })
}

impl Groups {
    /// Runs until some step of a rebalance, or a little beyond it. Returns the node to hit.
    fn aim(&mut self, world: &mut World) -> Checked<NodeId> {
        let ledger = &self.ledger;
        let before = ledger.lock().writes;
        let has_come: &dyn Fn(&World) -> bool = match self.random.below(4) {
            0 => &|world| node_with_jobs(world).is_some(),
            1 => &|_| ledger.lock().owners.has_revocation(),
            2 => &|_| ledger.lock().writes.conversions() > before.conversions(),
            _ => &|_| ledger.lock().writes.assignments > before.assignments,
        };
        world.step_until(AIMING_TIME_MAX, has_come)?;
        let node = node_with_jobs(world).or(ledger.lock().writes.last_node);
        if self.random.chance(1, 2) {
            world.run_for(some_time(&mut self.random, 3 * world.scenario.disk.latency.flush))?;
        }
        Ok(node.unwrap_or(world.scenario.brokers[0]))
    }
}

impl Part for Groups {
    fn workload(&mut self) -> Option<&mut dyn Workload> {
        Some(&mut self.workload)
    }

    fn install(&mut self, world: &mut World) -> Checked<()> {
        world.watch_links(|node| CoordinatorWatcher::new(node, self.ledger.clone()));
        Ok(())
    }

    fn fault_weight(&self) -> usize {
        WORKLOAD_WEIGHT
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        faults.pause(world, self.pause_max)?;
        if self.random.chance(1, 4) {
            faults.refuse_appends(world, REFUSAL_TIME_MAX);
            return Ok(());
        }
        let node = self.aim(world)?;
        let had_jobs = node_with_jobs(world) == Some(node);
        faults.hit(world, node)?;
        let has_lost_jobs = had_jobs && node_with_jobs(world) != Some(node);
        world.observer.situations().count_if(has_lost_jobs, "jobs that died with their process");
        Ok(())
    }
}

fn node_with_jobs(world: &World) -> Option<NodeId> {
    world.machines.iter().find(|machine| machine.has_jobs()).map(Machine::id)
}
