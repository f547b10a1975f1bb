//! One run: the setup, work under faults, the delivery of all that is left, a kill of all nodes, and the audit.

use super::checks::{Drain, Ledger, ShareWatcher, SharedLedger, audit_records};
use super::clients::{Consumer, Producer, Transactor};
use super::scenario::{GroupRules, ShareScenario};
use super::terms::{DEAD_LETTER_TOPIC, PARTITIONS, TOPIC};
use crate::groups::{Operator, move_leaders};
use crate::multi_node::{COORDINATOR_PARTITIONS, ClusterOutcome, Faults, Machine, World, run_world};
use crate::scenario::pick;
use base::{GROUP_TOPIC, NodeId, PartitionId, PartitionIndex, Random, SHARE_TOPIC};
use counters::Counter;
use std::time::Duration;
use workloads::{Checked, Violation, some_time};

const TIME_WITH_FAULTS: Duration = Duration::from_secs(15);
/// A fault waits so long for its moment.
const AIMING_TIME_MAX: Duration = Duration::from_millis(1500);
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(2);
/// Without faults, a change of the metadata or a response arrives within this time.
const SETTLING_TIME: Duration = Duration::from_millis(600);

/// Runs a seed. Two runs of the same seed have the same outcome. A panic of a node counts as a violation.
pub fn run_share_seed(seed: u64) -> Checked<ClusterOutcome> {
    let mut random = Random::from_seed(seed);
    let scenario = ShareScenario::of(seed, &mut random);
    tracing::info!(?scenario);
    let ledger = SharedLedger::new(Ledger::new(&scenario.groups));
    run_world(&scenario.cluster, random, |world, random| {
        Simulation { world, scenario: &scenario, ledger, consumers: Vec::new(), random }.run()
    })
}

struct Simulation<'a> {
    world: &'a mut World,
    scenario: &'a ShareScenario,
    ledger: SharedLedger,
    consumers: Vec<Consumer>,
    random: Random,
}

impl Simulation<'_> {
    fn run(mut self) -> Checked<()> {
        for node in &self.scenario.cluster.brokers {
            self.world.observer.add_watcher(*node, Box::new(ShareWatcher::new(*node, self.ledger.clone())));
        }
        self.world.run_until("the start of all nodes", World::is_healthy)?;
        self.world.add_client(Box::new(Operator::without_pauses(self.scenario.setup())));
        self.world.run_clients("the setup")?;
        self.world.run_for(SETTLING_TIME)?;

        // The first group has the internal topics created. The second one initializes its state under faults.
        let [early, late] = self.scenario.groups;
        self.start_producers();
        self.start_consumers(early);
        self.world
            .run_until("the first write of a share partition", |_| self.ledger.lock().moments.writes.is_some())?;
        self.start_consumers(late);
        self.start_operator();
        self.cause_faults()?;

        self.world.history.end_workload();
        self.world.run_until("the operator's last change", World::is_last_client_done)?;
        self.world.run_until("the end of the producers", |_| self.ledger.lock().producers == 0)?;
        self.drain()?;
        self.reload()?;
        self.drain()?;
        self.audit()
    }

    fn start_producers(&mut self) {
        let mut seed = || Random::from_seed(self.random.next_u64());
        self.world.add_client(Box::new(Producer::new(self.scenario.removal, self.ledger.clone(), seed())));
        if self.scenario.has_transactions {
            self.world.add_client(Box::new(Transactor::new(self.ledger.clone(), seed())));
        }
    }

    fn start_consumers(&mut self, rules: GroupRules) {
        for _ in 0..pick(&mut self.random, &[1, 2, 2, 4]) {
            self.consumers.push(Consumer::start(
                rules,
                self.scenario.has_second_connections,
                self.world,
                &self.ledger,
                &mut self.random,
            ));
        }
    }

    fn start_operator(&mut self) {
        let brokers = &self.scenario.cluster.brokers;
        let mut moves = Vec::new();
        if brokers.len() > 1 {
            for topic in [TOPIC, TOPIC, SHARE_TOPIC, SHARE_TOPIC, GROUP_TOPIC] {
                let partitions = if topic == TOPIC { PARTITIONS as u32 } else { COORDINATOR_PARTITIONS };
                moves.push(move_leaders(topic, partitions, brokers, &mut self.random));
            }
        }
        self.world.add_client(Box::new(Operator::spreading(moves, TIME_WITH_FAULTS, &mut self.random)));
    }

    fn cause_faults(&mut self) -> Checked<()> {
        let mut faults = Faults::new(&self.scenario.cluster, Random::from_seed(self.random.next_u64()));
        let pause_max = Duration::from_secs(pick(&mut self.random, &[1, 2]));
        let end = self.world.time() + TIME_WITH_FAULTS;
        while self.world.time() < end {
            self.world.run_for(some_time(&mut self.random, pause_max))?;
            match self.random.below(8) {
                0 => {
                    let until = end.min(self.world.time() + some_time(&mut self.random, REFUSAL_TIME_MAX));
                    self.world.machines.iter_mut().for_each(|machine| machine.refuse_appends(until));
                }
                1..=3 => {
                    let consumer = &self.consumers[self.random.below(self.consumers.len() as u64) as usize];
                    consumer.restart(self.world, &mut self.random);
                    self.consumers.iter().for_each(|consumer| consumer.cut_second_connections(self.world));
                }
                _ => {
                    let node = self.aim()?;
                    faults.hit(self.world, node)?;
                }
            }
        }
        faults.wait_for_end(self.world)
    }

    /// Runs until some step of an acknowledgement or of the coordinator, or a little beyond it. Returns its node.
    fn aim(&mut self) -> Checked<NodeId> {
        self.ledger.lock().moments = Default::default();
        let choice = self.random.below(8);
        let sighting = || {
            let moments = self.ledger.lock().moments;
            match choice {
                0 => moments.prunes,
                1 => moments.sends_dead_letters,
                2 => moments.appends,
                3 | 4 => moments.writes,
                _ => moments.confirms,
            }
        };
        self.world.step_until(AIMING_TIME_MAX, |_| sighting().is_some())?;
        let node = sighting().unwrap_or_else(|| pick(&mut self.random, &self.scenario.cluster.brokers));
        if self.random.chance(1, 3) {
            self.world.run_for(some_time(&mut self.random, 3 * self.scenario.cluster.disk.latency.flush))?;
        }
        Ok(node)
    }

    /// Runs until no share partition has a lag.
    fn drain(&mut self) -> Checked<()> {
        self.world.run_until("equal replicas", |world| world.is_healthy() && world.observer.is_settled())?;
        let marks = |id| self.world.observer.marks_of(id, self.scenario.cluster.brokers[0]);
        let ends = self.partitions_of(TOPIC).map(|id| marks(id).expect("each node has a replica").end.0).collect();
        self.world.add_client(Box::new(Drain::new(ends, self.world.time())));
        self.world.run_until("the delivery of all records", World::is_last_client_done)
    }

    /// Kills all nodes, and runs until the consumers have fetched from each share partition again.
    fn reload(&mut self) -> Checked<()> {
        self.world.kill_all_nodes();
        let killed = self.ledger.lock().tick();
        self.world.run_until("a load of each share partition", |_| self.ledger.lock().has_loaded_all_since(killed))?;
        self.world.run_for(SETTLING_TIME)
    }

    fn audit(&mut self) -> Checked<()> {
        let nodes = || self.world.machines.iter().filter_map(Machine::data_plane);
        let unreadable = |error| Violation(format!("a device cannot be read: {error}"));
        let devices = nodes().map(|node| nvme_tools::export_all(node.disk.seen()).map_err(unreadable));
        let devices = devices.collect::<Checked<Vec<_>>>()?;
        let replicas = |id| devices.iter().map(|logs| logs.get(&id).map_or(&[][..], Vec::as_slice)).collect::<Vec<_>>();
        let logs: Vec<_> = self.partitions_of(TOPIC).map(replicas).collect();
        let longest = |id| replicas(id).into_iter().max_by_key(|log| log.len());
        let letters: Vec<_> = self.partitions_of(DEAD_LETTER_TOPIC).filter_map(longest).collect();
        let ledger = &mut *self.ledger.lock();
        audit_records(ledger, self.scenario.removal, &logs, &letters.concat())?;
        ledger.situations.raise("locks that expired", nodes().map(|node| node.total(Counter::ShareExpired)).sum());
        self.world.observer.situations().add(&ledger.situations);
        Ok(())
    }

    fn partitions_of(&self, topic: &str) -> impl Iterator<Item = PartitionId> {
        (0..PARTITIONS).filter_map(move |index| self.world.observer.metadata().find(topic, PartitionIndex(index)))
    }
}
