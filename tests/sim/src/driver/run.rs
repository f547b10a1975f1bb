//! One run of any preset: the setup, work under faults, work without faults, and the audits.

use super::preset::Preset;
use crate::feature::{Feature, FeatureSet};
use crate::multi_node::{EARLY_SHRINKS, Faults, Machine, RETRANSMISSION_MAX, Restart, Weather, World, audit_replicas};
use crate::part::Part;
use crate::scenario::{pick, stream};
use crate::trace::Trace;
use base::Monotonic;
use counters::Counter;
use nvme_log::Durability;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;
use workloads::{Checked, Situations, Violation};

/// The situations that the data planes count.
const COUNTED: [(Counter, &str); 5] = [
    (Counter::PartitionsMoved, "moves between cores"),
    (Counter::EarlyIsrShrinks, EARLY_SHRINKS),
    (Counter::FollowerTruncations, "truncations"),
    (Counter::FollowerEmptyEpochs, "empty leader epochs removed"),
    (Counter::FollowerRestarts, "logs started again at the leader's log start"),
];

#[derive(Debug, PartialEq, Eq)]
pub struct ClusterOutcome {
    pub simulated: Duration,
    pub trace: Trace,
    pub situations: Situations,
}

impl ClusterOutcome {
    pub fn active_features(&self) -> FeatureSet {
        Feature::all().filter(|feature| feature.was_active(&self.situations)).collect()
    }
}

/// Runs a seed. Two runs of the same seed have the same outcome. A panic of a node counts as a violation.
pub fn run_cluster_seed(preset: &Preset, seed: u64) -> Checked<ClusterOutcome> {
    let mut run = without_panic(|| Ok(Run::new(preset, seed)))?;
    let result = without_panic(|| run.play());
    let simulated = run.world.time().since(Monotonic::ZERO);
    let features = &run.world.scenario.features;
    result.map_err(|Violation(what)| Violation(format!("at {simulated:.6?}: {what}\n  features: {features:?}")))?;
    Ok(ClusterOutcome { simulated, trace: run.world.trace(), situations: run.count() })
}

/// Turns a panic into a violation.
pub fn without_panic<T>(work: impl FnOnce() -> Checked<T>) -> Checked<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        Err(Violation(format!("a panic: {}", text.unwrap_or_default())))
    })
}

struct Run {
    world: World,
    parts: Vec<Box<dyn Part>>,
    /// The indexes of the parts that cause faults.
    aiming: Vec<usize>,
}

impl Run {
    fn new(preset: &Preset, seed: u64) -> Run {
        let mut scenario = preset.scenario(seed);
        let features = scenario.features.clone();
        let mut parts = Vec::new();
        let mut aiming = Vec::new();
        for kind in preset.parts(&features) {
            aiming.extend(preset.lets_aim(kind).then_some(parts.len()));
            parts.push((kind.join)(&mut scenario, stream(seed, kind.name)));
        }
        tracing::info!(?scenario);
        Run { world: World::new(&scenario, stream(seed, "world")), parts, aiming }
    }

    fn play(&mut self) -> Checked<()> {
        self.start()?;
        self.cause_faults()?;
        self.recover()?;
        self.audit()?;
        self.world.scenario.last_restart.map_or(Ok(()), |restart| self.audit_after(restart))
    }

    fn each(&mut self, phase: impl Fn(&mut dyn Part, &mut World) -> Checked<()>) -> Checked<()> {
        self.parts.iter_mut().try_for_each(|part| phase(part.as_mut(), &mut self.world))
    }

    fn start(&mut self) -> Checked<()> {
        self.each(|part, world| part.install(world))?;
        self.world.run_until("the start of all nodes", World::is_healthy)?;
        self.each(|part, world| {
            if let Some(workload) = part.workload() {
                world.run_in_turn(&format!("the setup of {}", workload.name()), workload.setup())?;
            }
            part.set_up(world)
        })?;
        self.each(|part, world| {
            for client in part.workload().into_iter().flat_map(|workload| workload.clients()) {
                world.add_participant(client);
            }
            part.start(world)
        })
    }

    /// Runs until the last fault has ended.
    fn cause_faults(&mut self) -> Checked<()> {
        let Run { world, parts, aiming } = self;
        aiming.iter().try_for_each(|index| parts[*index].plot(world))?;
        let by_weight = aiming.iter().flat_map(|index| std::iter::repeat_n(*index, parts[*index].fault_weight()));
        let strikers: Vec<usize> = by_weight.collect();
        let mut random = stream(world.scenario.seed, "strikers");
        let mut faults = Faults::begin(world);
        let mut strikes = 0;
        while !faults.is_time_up(world) || strikes < world.scenario.strikes_min {
            parts[pick(&mut random, &strikers)].strike(world, &mut faults)?;
            strikes += 1;
        }
        faults.wait_for_end(world)
    }

    /// Runs until the cluster is healthy, and each client has advanced and then ended its work.
    fn recover(&mut self) -> Checked<()> {
        self.each(|part, world| {
            part.workload().into_iter().for_each(|workload| workload.calm(&world.history));
            part.calm(world)
        })?;
        let calm_since = self.world.time();
        self.world.fabric.set_weather(Weather { loss: None, ..self.world.scenario.weather });
        // The last retransmissions between the nodes may still depose a leader.
        if self.world.machines.len() > 1 {
            self.world.run_for(RETRANSMISSION_MAX)?;
        }
        self.world.run_until("ready nodes and full ISRs after the faults", World::is_healthy)?;
        self.each(|part, world| {
            if let Some(workload) = part.workload() {
                let goal = format!("the recovery of {}", workload.name());
                world.run_until(&goal, |world| workload.has_recovered(&world.history))?;
            }
            part.recover(world)
        })?;
        self.world.run_until_clients("progress after the faults", |client| client.has_advanced_since(calm_since))?;
        self.world.history.end_workload();
        self.world.run_clients("a last success of every client")?;
        self.each(|part, world| part.settle(world))
    }

    fn audit(&mut self) -> Checked<()> {
        self.world.run_until("ready nodes and full ISRs before the audit", World::is_healthy)?;
        self.world.expect_answers();
        self.each(|part, world| audit_workload(part, world).and_then(|()| part.audit(world)))?;
        let world = &mut self.world;
        world.run_until_level()?;
        let brokers: Vec<_> = world.machines.iter().filter_map(Machine::data_plane).collect();
        audit_replicas(&brokers, &mut world.observer, &mut world.records.lock())
    }

    fn audit_after(&mut self, restart: Restart) -> Checked<()> {
        let world = &mut self.world;
        tracing::info!("FAULT {restart:?} of all nodes");
        // With `cache`, a power cut may lose acknowledged records.
        if restart == Restart::PowerCut && world.scenario.store.durability == Durability::Flush {
            world.cut_power_of_all_nodes();
        } else {
            world.kill_all_nodes();
        }
        world.run_until("ready nodes and full ISRs after the last restart", World::is_healthy)?;
        self.each(|part, world| audit_workload(part, world).and_then(|()| part.audit_after_restart(world)))
    }

    fn count(self) -> Situations {
        let Run { mut world, parts, .. } = self;
        for mut part in parts {
            part.workload().into_iter().for_each(|workload| world.observer.situations().add(&workload.situations()));
            part.count(&mut world);
        }
        world.count_totals(&COUNTED);
        let mut situations = world.observer.take_situations();
        situations.add(world.history.situations());
        for node in world.observer.past_controllers() {
            situations.count_if(!world.scenario.brokers.contains(&node), "active controllers that are no brokers");
        }
        situations
    }
}

fn audit_workload(part: &mut dyn Part, world: &mut World) -> Checked<()> {
    let Some(workload) = part.workload() else { return Ok(()) };
    world.run_in_turn(&format!("the audit of {}", workload.name()), workload.audit())
}
