//! Transactions of both versions, under faults that aim at their steps.

mod late_verifications;
mod link_observer;
mod lone_node;
mod steps;
mod worn_ids;

pub use lone_node::{lone_node, required_of_lone_node};

use crate::feature::Feature;
use crate::multi_node::{ClusterScenario, Fault, Faults, World, true_wall};
use crate::part::{Part, Required, WORKLOAD_WEIGHT};
use crate::processes::LinkWatcher;
use crate::scenario::fork;
use base::{NodeId, Random};
use late_verifications::delay_verifications;
use link_observer::LinkObserver;
use std::time::Duration;
use steps::{Sightings, Step, StepWatcher};
use workloads::{Checked, Participant, Shared, TransactionProtocol, TransactionWorkload, Workload, pick, some_time};
use worn_ids::WornIds;

pub const REQUIRED: Required = Required {
    usual: &["aborts with the new protocol", "aborts with the old protocol", "transactions abandoned"],
    rare: &["errors because another producer took the id", "errors because the transaction timed out"],
};

/// A fault waits so long for its step. Then it occurs at any moment.
const AIMING_TIME_MAX: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// About the time of a turn.
const TURN_TIME: Duration = Duration::from_micros(30);
/// The data plane lets requests wait for the control plane for 10 s.
const LONG_ABSENCE_MS: u64 = 15_000;

/// The faults of a lone node, each with its weight.
const LONE_FAULTS: [(Fault, usize); 11] = [
    (Fault::ControlPlaneKilled, 3),
    (Fault::DataPlaneKilled, 3),
    (Fault::NodeKilled, 2),
    (Fault::PowerCut, 3),
    (Fault::LinkBroken, 2),
    (Fault::ControlPlanePaused, 1),
    (Fault::DeviceFails, 1),
    (Fault::DeviceStalls, 1),
    (Fault::ClockSet, 1),
    (Fault::ConnectionsReset, 2),
    (Fault::CleanStop, 1),
];

struct Transactions {
    workload: TransactionWorkload,
    sightings: Sightings,
    /// Only on a lone node, where one link carries all writes of a transaction.
    observer: Option<Shared<LinkObserver>>,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    scenario.workload.ids.retain(|id| {
        scenario.features.contains(match id.protocol {
            TransactionProtocol::Old => &Feature::TransactionsV1,
            TransactionProtocol::New => &Feature::TransactionsV2,
        })
    });
    let workload = TransactionWorkload::new(&scenario.site(), scenario.workload.clone(), fork(&mut random));
    // The scenario's own choices win.
    scenario.settings.splice(..0, workload.broker_settings());
    let observer = (scenario.nodes().len() == 1).then(Shared::default);
    Box::new(Transactions { workload, sightings: Sightings::default(), observer, random })
}

impl Transactions {
    /// Runs until some step of a transaction, and a few turns beyond it. Returns its node.
    fn aim(&mut self, world: &mut World) -> Checked<NodeId> {
        let step = pick(&mut self.random, &Step::ALL);
        // A load follows a fault at once. Otherwise the clients get some time.
        if step != Step::LoadBegun {
            world.run_for(some_time(&mut self.random, PAUSE_MAX.min(3 * world.scenario.workload.pause_max)))?;
        }
        let patience = if step == Step::LoadBegun { AIMING_TIME_MAX / 10 } else { AIMING_TIME_MAX };
        self.sightings.lock().clear();
        world.step_until(patience, |_| self.sightings.lock().contains_key(&step))?;
        let node = self.sightings.lock().remove(&step);
        world.run_for(TURN_TIME * pick(&mut self.random, &[0, 0, 1, 2, 4, 8]))?;
        Ok(node.unwrap_or_else(|| pick(&mut self.random, &world.scenario.brokers)))
    }

    fn some_lone_fault(&mut self, world: &World, node: NodeId) -> Fault {
        let possible = LONE_FAULTS.into_iter().filter(|(fault, _)| fault.is_survivable(world, node));
        let choices: Vec<Fault> = possible.flat_map(|(fault, weight)| std::iter::repeat_n(fault, weight)).collect();
        pick(&mut self.random, &choices)
    }

    fn some_duration(&mut self, fault: Fault) -> Duration {
        let random = &mut self.random;
        let most = if random.chance(1, 40) { LONG_ABSENCE_MS } else { pick(random, &[2, 20, 200, 1000]) };
        Duration::from_millis(match fault {
            Fault::DeviceStalls => pick(random, &[20, 200, 2000, 5000]),
            Fault::DeviceFails => pick(random, &[8, 200]),
            _ => random.below(most),
        })
    }
}

impl Part for Transactions {
    fn workload(&mut self) -> Option<&mut dyn Workload> {
        Some(&mut self.workload)
    }

    fn install(&mut self, world: &mut World) -> Checked<()> {
        world.watch_links(|node| StepWatcher::new(node, self.sightings.clone()));
        if let Some(observer) = &self.observer {
            world.watch_links(|_| observer.clone());
        }
        Ok(())
    }

    /// In every fourth seed of a lone node, the producers use up their epochs.
    fn set_up(&mut self, world: &mut World) -> Checked<()> {
        let scenario = &world.scenario;
        if self.observer.is_none() || scenario.seed % 4 != 1 {
            return Ok(());
        }
        let wall = true_wall(world.time());
        let ids = WornIds::new(scenario.workload.ids.len(), scenario.coordinator_partitions, wall, &mut self.random);
        world.run_in_turn("the records of the worn ids", vec![Participant::new("worn ids", ids)])?;
        // The next coordinator loads them.
        world.kill_all_nodes();
        Ok(())
    }

    fn fault_weight(&self) -> usize {
        WORKLOAD_WEIGHT
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        let node = self.aim(world)?;
        let Some(mut observer) = self.observer.clone() else { return faults.hit(world, node) };
        let fault = self.some_lone_fault(world, node);
        for work in observer.lock().work_under_way() {
            world.observer.situations().count(&format!("{} {work}", fault.name()));
        }
        faults.hit_with(world, fault, node, self.some_duration(fault))?;
        if matches!(fault, Fault::ControlPlaneKilled | Fault::NodeKilled | Fault::PowerCut) {
            observer.on_link_ended();
        }
        Ok(())
    }

    fn settle(&mut self, world: &mut World) -> Checked<()> {
        if world.scenario.has_late_verifications {
            delay_verifications(world, fork(&mut self.random))?;
        }
        // Tiering copies nothing beyond an open transaction.
        if world.scenario.has(Feature::Tiering) {
            world.run_in_turn("the end of all transactions", self.workload.audit())?;
        }
        Ok(())
    }

    fn count(&mut self, world: &mut World) {
        self.observer.iter().for_each(|observer| world.observer.situations().add(observer.lock().situations()));
    }
}
