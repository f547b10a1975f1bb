//! Producers, consumers and an admin, under faults that aim at replication.

mod acks_one;
mod plots;

use crate::feature::Feature;
use crate::multi_node::probe::Steered;
use crate::multi_node::{ClusterScenario, Faults, World};
use crate::part::{Part, Required, WORKLOAD_WEIGHT};
use crate::scenario::fork;
use acks_one::AcksOneProducer;
use base::Random;
use plots::{Plot, Stage};
use std::time::Duration;
use workloads::{Checked, RecordWorkload, Workload, pick, some_time};

pub const REQUIRED: Required = Required {
    usual: &[
        "truncations",
        "empty leader epochs removed",
        "elections from the eligible leader replicas",
        "AlterPartition requests with an unknown outcome",
        "coordinators that moved while the high watermark lagged",
        "batches acknowledged with acks=all",
        acks_one::CHECKED,
        "batches compared between replicas",
        "offset commits read back",
        "commits with the new protocol",
        "commits with the old protocol",
        "elections of an active controller",
    ],
    rare: &[
        "moves between cores",
        "complete plots FetchOutlivesFollower",
        "complete plots LeaderReturns",
        "complete plots JoiningFollowerStalls",
        "logs started again at the leader's log start",
        "unclean elections",
        "replicas moved to another broker",
        "replicas that lost committed records in a power cut",
        "records removed by the cleaner",
        "metadata snapshots fetched",
        "namespaces stopped by the device",
        "clean stops",
    ],
};

const WARM_UP: Duration = Duration::from_millis(500);

struct Records {
    workload: RecordWorkload,
    acks_one: Option<Steered<AcksOneProducer>>,
    pause_max: Duration,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    let mut workload = RecordWorkload::new(&scenario.site(), fork(&mut random));
    if scenario.has(Feature::Tiering) || scenario.has(Feature::Damage) {
        workload = workload.with_rereaders();
    }
    scenario.settings.extend(workload.broker_settings());
    let pause_max = Duration::from_secs(pick(&mut random, &[2, 4, 6]));
    Box::new(Records { workload, acks_one: None, pause_max, random })
}

impl Records {
    /// Does nothing unless the cluster is healthy.
    fn play(&mut self, plot: Plot, world: &mut World) -> Checked<()> {
        Stage::new(world, &mut self.random).map_or(Ok(()), |stage| stage.play(plot))
    }
}

impl Part for Records {
    fn workload(&mut self) -> Option<&mut dyn Workload> {
        Some(&mut self.workload)
    }

    fn install(&mut self, world: &mut World) -> Checked<()> {
        world.records = self.workload.ledger();
        Ok(())
    }

    fn start(&mut self, world: &mut World) -> Checked<()> {
        self.acks_one = world.scenario.has_early_steps().then(|| AcksOneProducer::start(world));
        Ok(())
    }

    fn plot(&mut self, world: &mut World) -> Checked<()> {
        world.run_for(WARM_UP)?;
        self.play(Plot::ALL[world.scenario.seed as usize % Plot::ALL.len()], world)
    }

    fn fault_weight(&self) -> usize {
        WORKLOAD_WEIGHT
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        if self.random.chance(1, 2) {
            world.run_for(some_time(&mut self.random, self.pause_max))?;
        }
        if self.random.chance(1, 8) {
            let plot = pick(&mut self.random, &Plot::ALL);
            self.play(plot, world)?;
        }
        let node = faults.aim(world)?;
        faults.hit(world, node)
    }

    fn calm(&mut self, _: &mut World) -> Checked<()> {
        self.acks_one = None;
        Ok(())
    }
}
