//! The namespace of a leader or of a follower fills up. Later, the deletion of a topic or its retention makes room.

use super::CONDITION_WEIGHT;
use super::ballast::{Ballast, BallastPlan, FILLING_TIME_MAX, FULL_NAMESPACES};
use super::operator::administer;
use super::requests::creation;
use super::witness::{FULL_FOLLOWERS, FULL_LEADERS, TOPIC, Witness};
use crate::multi_node::probe::Steered;
use crate::multi_node::{BALLAST, ClusterScenario, Faults, World};
use crate::part::{Part, Required};
use base::{BLOCK_SIZE, Random};
use std::time::Duration;
use workloads::requests::{configure_topic, topic_deletion};
use workloads::{Checked, pick};

const DELETIONS: &str = "ballast removed with its topic";
const EXPIRIES: &str = "ballast removed by retention";
const FAULTS: &str = "faults aimed at a full node";
pub const REQUIRED: Required =
    Required { usual: &[FULL_NAMESPACES, DELETIONS, EXPIRIES, FULL_LEADERS], rare: &[FULL_FOLLOWERS, FAULTS] };

/// Room for all workloads, but little to fill.
const DISK_BYTES: u64 = 64 << 20;
/// Each costs the CPU time for writing the whole device.
const FILLINGS_MAX: u32 = 2;
const FULL_FOR_SECONDS: [u64; 3] = [3, 8, 20];

struct FullNamespaces {
    witness: Steered<Witness>,
    fault_weight: usize,
    fillings: u32,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, random: Random) -> Box<dyn Part> {
    scenario.disk.blocks = DISK_BYTES / BLOCK_SIZE as u64;
    let witness = Steered::<Witness>::new(Witness::new(scenario.security.operator_login()).into());
    // Such a scenario has only the faults of its workload.
    let fault_weight = if scenario.answers_every_request { 0 } else { CONDITION_WEIGHT };
    Box::new(FullNamespaces { witness, fault_weight, fillings: 0, random })
}

fn topic_of(filling: u32) -> String {
    format!("{BALLAST}{filling}")
}

impl FullNamespaces {
    fn ballast(&self) -> Option<Steered<Ballast>> {
        self.witness.borrow().ballast.clone().filter(|ballast| !ballast.borrow().is_gone())
    }

    fn delete_ballast(&self, world: &mut World) -> Checked<()> {
        let deletions = (1..=self.fillings).map(|filling| topic_deletion(&topic_of(filling)));
        administer(world, "the deletion of the ballast", deletions.collect())
    }

    fn begin_filling(&mut self, world: &mut World) -> Steered<Ballast> {
        self.fillings += 1;
        let topic = topic_of(self.fillings);
        let expires = self.random.chance(1, 2);
        world.observer.situations().count(if expires { EXPIRIES } else { DELETIONS });
        let plan = BallastPlan {
            node: pick(&mut self.random, &world.scenario.brokers),
            full_for: Duration::from_secs(pick(&mut self.random, &FULL_FOR_SECONDS)),
            release: if expires { configure_topic(&topic, &[("retention.ms", "1")]) } else { topic_deletion(&topic) },
            topic,
        };
        self.witness.borrow_mut().ballast.insert(Ballast::start(world, plan)).clone()
    }
}

impl Part for FullNamespaces {
    fn set_up(&mut self, world: &mut World) -> Checked<()> {
        world.add_steered(self.witness.clone());
        administer(world, "the topic of the witness", vec![creation(TOPIC, 1, None)])
    }

    fn plot(&mut self, world: &mut World) -> Checked<()> {
        let ballast = self.begin_filling(world);
        world.step_until(FILLING_TIME_MAX, |_| !ballast.borrow().is_filling()).map(drop)
    }

    fn fault_weight(&self) -> usize {
        self.fault_weight
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        if self.ballast().is_none() && self.fillings < FILLINGS_MAX {
            self.begin_filling(world);
        }
        let any = faults.aim(world)?;
        let full = self.ballast().filter(|ballast| ballast.borrow().is_full()).map(|ballast| ballast.borrow().node());
        world.observer.situations().count_if(full.is_some(), FAULTS);
        faults.hit(world, full.unwrap_or(any))
    }

    fn calm(&mut self, world: &mut World) -> Checked<()> {
        self.ballast().iter().for_each(|ballast| ballast.borrow_mut().release());
        // A suspect log without another replica waits for the operator, and retention deletes nothing of it.
        if world.damaged().next().is_some() { self.delete_ballast(world) } else { Ok(()) }
    }

    fn recover(&mut self, world: &mut World) -> Checked<()> {
        world.run_until("the removal of the ballast", |_| self.ballast().is_none())?;
        self.witness.borrow_mut().finish();
        world.run_until("a write after a full namespace, and all earlier records", |_| {
            self.witness.borrow().is_done()
        })?;
        self.delete_ballast(world)
    }
}
