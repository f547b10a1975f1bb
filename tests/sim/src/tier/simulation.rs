//! One run: the workload of `multi_node` on tiered topics, under faults that aim at copies and deletions. Then all
//! records are read again, and the store is audited.

use super::audit::{audit_store, read_catalog, tiered_logs, unfinished_work};
use super::feeder::Feeder;
use super::scenario::{OWN_TOPICS, SWITCHED, changes, setup, tiered_cluster};
use super::sweep::Sweep;
use crate::groups::Operator;
use crate::multi_node::{
    ClusterOutcome, ClusterScenario, Consumer, DOOMED, Faults, Machine, Pace, Shared, SharedLedger, TierTask, World,
    audit_cluster, end_workload, index_of, run_world, set_up_cluster, start_workload,
};
use crate::processes::StoreTrouble;
use crate::scenario::pick;
use base::{Monotonic, NodeId, PartitionIndex, Random};
use counters::Counter;
use std::time::Duration;
use tier_manager::{TIER_TOPIC, TierCatalog};
use workloads::{Checked, Violation, some_time};

const TIME_WITH_FAULTS: Duration = Duration::from_secs(15);
/// A fault waits so long for a copy or a deletion.
const AIMING_TIME_MAX: Duration = Duration::from_millis(1500);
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

/// Runs a seed. Two runs of the same seed have the same outcome. A panic of a node counts as a violation.
pub fn run_tier_seed(seed: u64) -> Checked<ClusterOutcome> {
    let mut random = Random::from_seed(seed);
    let scenario = tiered_cluster(seed, &mut random);
    tracing::info!(?scenario);
    run_world(&scenario, random, |world, random| {
        Simulation { world, scenario: &scenario, skew_ms: Shared::default(), random }.run()
    })
}

struct Simulation<'a> {
    world: &'a mut World,
    scenario: &'a ClusterScenario,
    /// The most that any wall clock has been ahead.
    skew_ms: Shared<i64>,
    random: Random,
}

impl Simulation<'_> {
    fn run(mut self) -> Checked<()> {
        set_up_cluster(self.world, self.scenario)?;
        self.world.add_client(Box::new(Operator::without_pauses(setup(&mut self.random))));
        self.world.run_clients("the setup of tiering")?;
        let find = |world: &World, topic| world.observer.metadata().find(topic, PartitionIndex(0));
        self.world.run_until("the topic of the metadata", |world| find(world, TIER_TOPIC).is_some())?;
        for topic in [SWITCHED, DOOMED] {
            let id = find(self.world, topic).expect("the setup has created it");
            self.world.observer.copies_mut().give_up(id.topic);
        }

        let ledger = start_workload(self.world, self.scenario, &mut self.random);
        self.start_clients(&ledger);
        self.cause_faults()?;
        self.world.run_until("the operator's last change", World::is_last_client_done)?;
        end_workload(self.world, self.scenario, &ledger)?;

        self.settle()?;
        let random = self.fork();
        audit_cluster(self.world, &ledger, random)?;
        let catalog = self.settle()?;
        audit_store(self.world, &catalog)?;
        self.read_everything(ledger)?;
        self.count_situations();
        Ok(())
    }

    fn fork(&mut self) -> Random {
        Random::from_seed(self.random.next_u64())
    }

    fn start_clients(&mut self, ledger: &SharedLedger) {
        self.note_skews();
        for topic in OWN_TOPICS {
            let feeder = Feeder::new(topic, self.skew_ms.clone(), self.fork());
            self.world.add_client(Box::new(feeder));
        }
        let pace = Pace::new(Duration::from_millis(600), self.fork());
        self.world.add_client(Box::new(Consumer::new(ledger.clone(), pace).rewinding()));
        let changes = changes(self.scenario, &mut self.random);
        self.world.add_client(Box::new(Operator::spreading(changes, TIME_WITH_FAULTS, &mut self.random)));
    }

    fn note_skews(&self) {
        let mut most = self.skew_ms.lock();
        *most = self.world.machines.iter().map(Machine::skew_ms).fold(*most, i64::max);
    }

    fn cause_faults(&mut self) -> Checked<()> {
        let mut faults = Faults::new(self.scenario, self.fork());
        let pause_max = Duration::from_secs(pick(&mut self.random, &[1, 1, 2]));
        let end = self.world.time() + TIME_WITH_FAULTS;
        while self.world.time() < end {
            self.world.run_for(some_time(&mut self.random, pause_max))?;
            let node = self.aim()?;
            let until = end.min(self.world.time() + some_time(&mut self.random, TROUBLE_TIME_MAX));
            match self.random.below(10) {
                0 | 1 => self.hit_tier_process(node, until),
                2..=4 => self.disturb_store(node, until),
                _ => faults.hit(self.world, node)?,
            }
            self.note_skews();
        }
        faults.wait_for_end(self.world)
    }

    /// Runs into a copy or a deletion, or a little beyond it. Returns its node.
    fn aim(&mut self) -> Checked<NodeId> {
        let task = pick(&mut self.random, &[TierTask::Copy, TierTask::Copy, TierTask::Deletion]);
        self.world.step_until(AIMING_TIME_MAX, |world| world.observer.copies().node_with(task).is_some())?;
        let node = self.world.observer.copies().node_with(task);
        self.world.run_for(some_time(&mut self.random, TASK_TIME))?;
        Ok(node.unwrap_or_else(|| pick(&mut self.random, &self.scenario.brokers)))
    }

    fn hit_tier_process(&mut self, node: NodeId, until: Monotonic) {
        let machine = &mut self.world.machines[index_of(node)];
        let name = if self.random.chance(2, 3) {
            machine.kill_tier_process(until);
            "kills of a tier process"
        } else {
            machine.pause_tier_process(until);
            "pauses of a tier process"
        };
        machine.wake();
        tracing::info!(node = node.0, until = until.millis(), "FAULT {name}");
        self.world.observer.situations().count(name);
    }

    fn disturb_store(&mut self, node: NodeId, until: Monotonic) {
        let troubles = [StoreTrouble::Slow, StoreTrouble::Failing, StoreTrouble::LosingAnswers, StoreTrouble::Dead];
        let trouble = pick(&mut self.random, &troubles);
        let hits_all = self.random.chance(1, 2);
        tracing::info!(node = node.0, hits_all, until = until.millis(), "FAULT {trouble:?}");
        let machines = self.world.machines.iter().filter(|machine| hits_all || machine.id() == node);
        machines.for_each(|machine| machine.disturb_store(trouble, until));
    }

    /// Runs until no copy and no deletion is due, and no log start has moved for a while.
    fn settle(&mut self) -> Checked<TierCatalog> {
        let log_starts = |world: &World| tiered_logs(world).iter().map(|(_, marks)| marks.start).collect::<Vec<_>>();
        let mut left = String::new();
        for _ in 0..SETTLING_ROUNDS {
            let before = log_starts(self.world);
            self.world.run_for(SETTLING_TIME)?;
            let catalog = read_catalog(self.world)?;
            left = match unfinished_work(self.world, &catalog) {
                Some(work) => work,
                None if log_starts(self.world) != before => "a log start moves".to_owned(),
                None => return Ok(catalog),
            };
        }
        Err(Violation(format!("tiering does not come to rest: {left}")))
    }

    /// New tier processes have empty caches, so the records come from the store.
    fn read_everything(&mut self, ledger: SharedLedger) -> Checked<()> {
        let time = self.world.time();
        for machine in &mut self.world.machines {
            machine.kill_tier_process(time);
            machine.wake();
        }
        for (id, marks) in tiered_logs(self.world) {
            let sweep =
                Sweep::new(self.world.observer.metadata().topic_name(id), id.index.0, marks.start.0..marks.end.0);
            self.world.add_client(Box::new(sweep));
            let remote = (marks.local_start.0 - marks.start.0).max(0) as u64;
            self.world.observer.situations().raise("remote offsets read at the end", remote);
        }
        let pace = Pace::new(Duration::from_millis(1), self.fork());
        self.world.add_client(Box::new(Consumer::new(ledger, pace)));
        self.world.run_clients("a read of all records")
    }

    fn count_situations(&mut self) {
        self.world.count_totals(&COUNTED);
        for store in self.world.machines.iter().filter_map(Machine::store) {
            self.world.observer.situations().add(&store.take_situations());
        }
    }
}
