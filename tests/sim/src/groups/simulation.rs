//! One run: the setup, members under faults, and an audit of each group before and after all nodes are killed.

use super::checks::{Audit, CoordinatorWatcher, SharedLedger};
use super::members::Instance;
use super::operator::Operator;
use super::scenario::{Habits, some_cluster};
use super::terms::{Group, Seat};
use crate::multi_node::{ClusterOutcome, ClusterScenario, Faults, Machine, World, run_world};
use crate::scenario::pick;
use base::{NodeId, Random};
use std::time::Duration;
use workloads::{Checked, Violation, some_time};

const TIME_WITH_FAULTS: Duration = Duration::from_secs(30);
/// A fault waits so long for its moment.
const AIMING_TIME_MAX: Duration = Duration::from_secs(2);
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(4);

/// Runs a seed. Two runs of the same seed have the same outcome. A panic of a node counts as a violation.
pub fn run_group_seed(seed: u64) -> Checked<ClusterOutcome> {
    let mut random = Random::from_seed(seed);
    let habits = Habits::some(&mut random);
    let cluster = some_cluster(seed, &habits, &mut random);
    let standby_replicas = pick(&mut random, &[0, 1, 2, 2]);
    tracing::info!(?habits, ?cluster, standby_replicas);
    run_world(&cluster, random, |world, random| {
        Simulation { world, cluster: &cluster, habits, standby_replicas, ledger: SharedLedger::default(), random }.run()
    })
}

struct Simulation<'a> {
    world: &'a mut World,
    cluster: &'a ClusterScenario,
    habits: Habits,
    /// The setting of the streams group when the operator has finished.
    standby_replicas: usize,
    ledger: SharedLedger,
    random: Random,
}

impl Simulation<'_> {
    fn run(mut self) -> Checked<()> {
        let brokers = &self.cluster.brokers;
        for node in brokers {
            self.world.observer.add_watcher(*node, Box::new(CoordinatorWatcher::new(*node, self.ledger.clone())));
        }
        self.world.run_until("the start of all nodes", World::is_healthy)?;
        self.world.add_client(Box::new(Operator::setup(brokers, &mut self.random)));
        self.world.run_clients("the setup")?;

        self.start_members();
        let operator = Operator::changes(brokers, self.standby_replicas, TIME_WITH_FAULTS, &mut self.random);
        self.world.add_client(Box::new(operator));
        self.cause_faults()?;

        self.world.history.end_workload();
        self.world.run_until("the operator's last change", World::is_last_client_done)?;
        self.audit()?;
        self.world.kill_all_nodes();
        self.audit()?;
        self.world.observer.situations().add(&self.ledger.lock().situations);
        Ok(())
    }

    fn start_members(&mut self) {
        for group in Group::ALL {
            for index in 0..pick(&mut self.random, &[2, 3, 4]) {
                let random = Random::from_seed(self.random.next_u64());
                let instance = Instance::new(Seat { group, index }, self.habits, self.ledger.clone(), random);
                self.world.add_client(Box::new(instance));
            }
        }
    }

    fn cause_faults(&mut self) -> Checked<()> {
        let mut faults = Faults::new(self.cluster, Random::from_seed(self.random.next_u64()));
        let pause_max = Duration::from_secs(pick(&mut self.random, &[3, 6]));
        let end = self.world.time() + TIME_WITH_FAULTS;
        while self.world.time() < end {
            self.world.run_for(some_time(&mut self.random, pause_max))?;
            if self.random.chance(1, 4) {
                let until = end.min(self.world.time() + some_time(&mut self.random, REFUSAL_TIME_MAX));
                self.world.machines.iter_mut().for_each(|machine| machine.refuse_appends(until));
                continue;
            }
            let node = self.aim()?;
            let had_jobs = node_with_jobs(self.world) == Some(node);
            faults.hit(self.world, node)?;
            let has_lost_jobs = had_jobs && node_with_jobs(self.world) != Some(node);
            self.world.observer.situations().count_if(has_lost_jobs, "jobs that died with their process");
        }
        faults.wait_for_end(self.world)
    }

    /// Runs until some step of a rebalance, or a little beyond it. Returns the node to hit.
    fn aim(&mut self) -> Checked<NodeId> {
        let ledger = &self.ledger;
        let before = ledger.lock().writes;
        let has_come: &dyn Fn(&World) -> bool = match self.random.below(4) {
            0 => &|world| node_with_jobs(world).is_some(),
            1 => &|_| ledger.lock().owners.has_revocation(),
            2 => &|_| ledger.lock().writes.conversions() > before.conversions(),
            _ => &|_| ledger.lock().writes.assignments > before.assignments,
        };
        self.world.step_until(AIMING_TIME_MAX, has_come)?;
        let node = node_with_jobs(self.world).or(ledger.lock().writes.last_node);
        if self.random.chance(1, 2) {
            self.world.run_for(some_time(&mut self.random, 3 * self.cluster.disk.latency.flush))?;
        }
        Ok(node.unwrap_or(self.cluster.brokers[0]))
    }

    fn audit(&mut self) -> Checked<()> {
        self.world.run_until("ready nodes and full ISRs", World::is_healthy)?;
        let audit = Audit::new(self.habits.application, self.standby_replicas, self.world.time(), self.ledger.clone());
        self.world.add_client(Box::new(audit));
        let result = self.world.run_until("the end of the audit", World::is_last_client_done);
        result.map_err(|Violation(what)| Violation(format!("in the audit: {what}")))
    }
}

fn node_with_jobs(world: &World) -> Option<NodeId> {
    world.machines.iter().find(|machine| machine.has_jobs()).map(Machine::id)
}
