//! What one ill node costs its clients, and that harmless trouble costs no failover.

mod acks_one;
mod clients;
mod drives;
mod false_alarms;
mod goals;

use base::health::Illness;
use base::{GROUP_TOPIC, NodeId, PartitionIndex, Random, SortedSet, TRANSACTION_TOPIC};
use clients::{COORDINATORS, Committer, TOPIC, Writer};
use counters::Counter;
use pollux_sim::cluster_parts::{ClusterScenario, Fault, Faults, Steered, World, administer, creation, index_of};
use std::time::Duration;
use wire::messages::FindCoordinatorRequest;
use workloads::{Checked, Shared, VersionedRequest};

const SECOND: Duration = Duration::from_secs(1);

/// Three brokers with one topic of three replicas, of which two have to be in sync.
struct Ward {
    world: World,
    faults: Faults,
    partitions: i32,
    unserved: Shared<SortedSet<i32>>,
    _writers: Vec<Steered<Writer>>,
}

/// The time until all partitions, and until all coordinators, have served a new request.
#[derive(Debug)]
struct Outage {
    records: Duration,
    commits: Duration,
}

impl Ward {
    fn start(mut scenario: ClusterScenario, partitions: i32) -> Checked<Ward> {
        scenario.coordinator_partitions = COORDINATORS;
        let mut world = World::new(&scenario, Random::from_seed(scenario.seed));
        world.run_until("the start of all nodes", World::is_healthy)?;
        let find = |key_type| {
            VersionedRequest::new(3, FindCoordinatorRequest { key: "key".into(), key_type, ..Default::default() })
        };
        administer(&mut world, "the topics", vec![find(0), find(1), creation(TOPIC, partitions, None)])?;
        for topic in [GROUP_TOPIC, TRANSACTION_TOPIC] {
            assert!(world.observer.metadata().find(topic, PartitionIndex(2)).is_some());
        }
        let unserved = Shared::<SortedSet<i32>>::default();
        let writers = scenario
            .brokers
            .iter()
            .map(|node| world.add_probe(Writer { node: *node, unserved: unserved.clone(), failures: 0 }))
            .collect();
        Ok(Ward { faults: Faults::begin(&mut world), world, partitions, unserved, _writers: writers })
    }

    /// The active controller, or another broker.
    fn victim(&self, is_controller: bool) -> NodeId {
        let controller = self.world.observer.active_controller();
        self.world.scenario.brokers.iter().copied().find(|node| (Some(*node) == controller) == is_controller).unwrap()
    }

    fn hit(&mut self, fault: Fault, node: NodeId, lasts: Duration) -> Checked<()> {
        self.faults.hit_with(&mut self.world, fault, node, lasts)
    }

    fn outage(&mut self) -> Checked<Outage> {
        let began = self.world.time();
        self.unserved.lock().extend(0..self.partitions);
        let committers: Vec<_> =
            (0..COORDINATORS as i32).map(|index| self.world.add_probe(Committer::new(index))).collect();
        self.world.run_until("a record in each partition", |_| self.unserved.lock().is_empty())?;
        let records = self.world.time().since(began);
        let ends = || committers.iter().map(|committer| committer.borrow().ended_at);
        self.world.run_until("a commit at each coordinator", |_| ends().all(|end| end.is_some()))?;
        Ok(Outage { records, commits: ends().flatten().max().unwrap().since(began) })
    }

    /// Writes to a few partitions of each broker, ten times in a second.
    fn run_with_load(&mut self, time: Duration) -> Checked<()> {
        let end = self.world.time() + time;
        while self.world.time() < end {
            self.unserved.lock().extend(0..6);
            self.world.run_for(end.since(self.world.time()).min(SECOND / 10))?;
        }
        Ok(())
    }

    fn status(&self, node: NodeId) -> node::ControlPlaneStatus {
        self.world.machines[index_of(node)].status(self.world.time()).unwrap()
    }

    /// What another broker has heard about this one.
    fn illness(&self, node: NodeId) -> Option<Illness> {
        let other = self.world.scenario.brokers.iter().find(|other| **other != node).unwrap();
        self.status(*other).health.ill_nodes.iter().find(|case| case.node == node).map(|case| case.illness)
    }

    fn state(&self, topic: &str, index: i32) -> &link::ViewPartition {
        let metadata = self.world.observer.metadata();
        metadata.newest_state(metadata.find(topic, PartitionIndex(index)).unwrap()).unwrap()
    }

    /// The changes of leaders and ISRs so far.
    fn changes(&self) -> i32 {
        self.world.observer.metadata().newest_states().map(|(_, state)| state.partition_epoch.0).sum()
    }

    fn early_steps(&self) -> u64 {
        let steps = self.world.machines.iter().map(|machine| {
            let health = machine.status(self.world.time()).map(|status| status.health).unwrap_or_default();
            let shrinks = machine.data_plane().map_or(0, |node| node.total(Counter::EarlyIsrShrinks));
            health.handovers.values().sum::<u64>()
                + health.early_elections
                + health.resignations
                + health.self_fences
                + shrinks
        });
        steps.sum()
    }
}
