//! Nodes have several drives, which fail and return while replicas move between them.

mod checks;
mod operator;
mod steps;

use crate::conditions::operator::administer;
use crate::conditions::requests::{append, creation};
use crate::multi_node::probe::Steered;
use crate::multi_node::{ClusterScenario, Fault, Faults, World, index_of, true_wall};
use crate::node::LogRole;
use crate::part::{Part, Required, WORKLOAD_WEIGHT};
use crate::processes::NEVER;
use crate::scenario::fork;
use base::{NodeId, Random};
use checks::{count_illnesses, has_refilled, have_working_leaders, led_beside, wait_for_order};
use operator::{CANCELLED, Mover, REDIRECTED};
use std::time::Duration;
use steps::ABSENCE_MAX;
use steps::{BLOWS, Move, STEPS, Step};
use workloads::requests::configure_brokers;
use workloads::{Checked, Violation, pick};

const REFILLED: &str = "failed drives whose replicas have all filled again";
const KEPT_EPOCHS: &str = "leader epochs that outlasted the failure of another drive";
pub const REQUIRED: Required = Required {
    usual: &["replicas moved to another drive", "drives that returned", "starts without a drive"],
    rare: &[
        KEPT_EPOCHS,
        REFILLED,
        CANCELLED,
        REDIRECTED,
        "drives replaced beside others",
        "drives that stopped beside working ones",
        "ill drives: HungDrive",
        "ill drives: SlowDrive",
        "moves hit while Copying: PowerCut",
        "moves hit while Copying: Kill",
        "moves hit while Copying: OldDriveFails",
        "moves hit while Copying: NewDriveFails",
        "moves hit while Held: PowerCut",
        "moves hit while Held: Kill",
        "moves hit while Held: OldDriveFails",
        "moves hit while Held: NewDriveFails",
        "moves hit while Deleting: PowerCut",
        "moves hit while Deleting: Kill",
        "moves hit while Deleting: OldDriveFails",
        "moves hit while Deleting: NewDriveFails",
        "moves hit while Promoted: PowerCut",
        "moves hit while Promoted: Kill",
        "moves hit while Promoted: OldDriveFails",
        "moves hit while Promoted: NewDriveFails",
    ],
};

const THROTTLE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// Its creation meets the last failure of a drive, so the metadata does not name the drives of its replicas yet.
const LATE_TOPIC: &str = "late-topic";
const LATE_PARTITIONS: i32 = 6;
/// In a seed that is a multiple of this number, a replica has just moved to that drive, and no controller knows of it.
const UNREPORTED_INTERVAL: u64 = 3;
/// Too short for an early election.
const CONTROLLER_PAUSE: Duration = Duration::from_millis(250);

struct Drives {
    /// Those with several drives.
    brokers: Vec<NodeId>,
    mover: Steered<Mover>,
    has_throttle: bool,
    refills: bool,
    pause_max: Duration,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    scenario.cores_max = scenario.cores_max.max(pick(&mut random, &[2, 3, 4]));
    let certain = pick(&mut random, &scenario.brokers);
    for node in &scenario.brokers {
        let count = pick(&mut random, &[1, 2, 2, 3, 4]).max(if *node == certain { 2 } else { 1 });
        let sizes = Vec::from_iter((0..count).map(|_| pick(&mut random, &[100, 100, 125, 150])));
        scenario.drives.extend((count > 1).then_some((*node, sizes)));
    }
    let refill_after = pick(&mut random, &[0, 1, 1, 3, -1]);
    scenario.settings.push(format!("refill_after_s={refill_after}"));
    let brokers = Vec::from_iter(scenario.drives.keys().copied());
    let mover = Mover::new(brokers.clone(), scenario.security.operator_login(), fork(&mut random));
    Box::new(Drives {
        brokers,
        mover: Steered::<Mover>::new(mover.into()),
        has_throttle: random.chance(1, 3),
        refills: refill_after >= 0,
        pause_max: Duration::from_millis(pick(&mut random, &[500, 2000])),
        random,
    })
}

impl Drives {
    fn some_drive(&mut self, world: &World) -> (NodeId, usize) {
        let node = pick(&mut self.random, &self.brokers);
        (node, world.scenario.some_drive(node, &mut self.random))
    }

    /// A move ends although nobody asks for it a second time.
    fn move_without_faults(&mut self, world: &mut World) -> Checked<()> {
        let node = pick(&mut self.random, &self.brokers);
        let Some(ordered) = Move::order(world, node, &self.mover, &mut self.random) else { return Ok(()) };
        let has_left = |world: &World| world.broker(node).drive_of(ordered.id, LogRole::Current).is_none();
        world.run_until("the end of a move between drives", |world| {
            ordered.has_reached(world, Step::Promoted) || (has_left(world) && world.is_healthy())
        })
    }

    /// Two replicas move while the controller pauses, so the request about the second one has to wait. A write to that
    /// replica follows.
    fn move_unreported(&mut self, world: &mut World, node: NodeId, to: usize) -> Checked<()> {
        let led = led_beside(world, node, to).into_iter().map(|(id, ..)| id);
        let moved = Vec::from_iter(led.filter(|id| world.observer.metadata().topic_name(*id) == LATE_TOPIC).take(2));
        let Some((last, controller)) = moved.last().zip(world.observer.active_controller()) else { return Ok(()) };
        let time = world.time();
        world.machines[index_of(controller)].pause_control_plane(time, time + CONTROLLER_PAUSE);
        for id in &moved {
            self.mover.borrow_mut().wish = Some((node, *id, to));
            world.step_until(ABSENCE_MAX, |world| world.broker(node).drive_of(*id, LogRole::Current) == Some(to))?;
        }
        self.mover.borrow_mut().errand = Some((node, append(LATE_TOPIC, last.index.0, b"value", true_wall(time))));
        Ok(())
    }

    /// One drive fails in a cluster at rest. It returns with its old copies, or never.
    fn fail_one_drive(&mut self, world: &mut World) -> Checked<()> {
        let (node, drive) = self.some_drive(world);
        let partitions = LATE_PARTITIONS * world.scenario.brokers.len() as i32;
        let creation = creation(LATE_TOPIC, partitions, None);
        let before = if world.scenario.seed.is_multiple_of(UNREPORTED_INTERVAL) {
            administer(world, "a topic to move", vec![creation.clone()])?;
            self.move_unreported(world, node, drive)?;
            Vec::new()
        } else {
            led_beside(world, node, drive)
        };
        let is_final = self.refills && self.random.chance(1, 2);
        let absence = Duration::from_secs(8);
        let returns_at = if is_final { NEVER } else { world.time() + absence };
        world.remove_drive(node, drive, returns_at);
        // An idle drive fails with the first request, which creates one of these replicas.
        administer(world, "a topic beside a failed drive", vec![creation])?;
        if !world.step_until(absence / 4, |world| have_working_leaders(world, node))? {
            return Err(Violation(format!("node {node} finds no leaders for the replicas of a failed drive")));
        }
        for (id, epoch, replicas) in before {
            let state = world.observer.metadata().newest_state(id).filter(|state| state.replicas == replicas);
            if state.is_some_and(|state| state.leader_epoch != epoch) {
                return Err(world.observer.violation(id, "the failure of another drive has ended a leader epoch"));
            }
            world.observer.situations().count(KEPT_EPOCHS);
        }
        if is_final && world.broker(node).lacks(drive) {
            world.run_until("the refill of a failed drive", |world| has_refilled(world, node))?;
            world.observer.situations().count(REFILLED);
        }
        world.run_until("full ISRs after the failure of a drive", World::is_healthy)
    }
}

impl Part for Drives {
    fn set_up(&mut self, world: &mut World) -> Checked<()> {
        world.add_steered(self.mover.clone());
        let rate = pick(&mut self.random, &["2000", "30000"]);
        let throttle = self.has_throttle.then(|| configure_brokers(&[(THROTTLE, rate)]));
        throttle.map_or(Ok(()), |request| administer(world, "the throttle of moves", vec![request]))
    }

    fn start(&mut self, _: &mut World) -> Checked<()> {
        self.mover.borrow_mut().pause_max = Duration::from_millis(pick(&mut self.random, &[100, 400]));
        Ok(())
    }

    /// It stands for the moves and for the failures.
    fn fault_weight(&self) -> usize {
        2 * WORKLOAD_WEIGHT
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        let (node, drive) = self.some_drive(world);
        match self.random.below(8) {
            0 => {
                let until = faults.some_end(world, ABSENCE_MAX);
                world.remove_drive(node, drive, until);
            }
            1 => {
                let fault = pick(&mut self.random, &[Fault::DeviceFails, Fault::DriveHangs, Fault::DriveSlows]);
                faults.hit_drive(world, fault, node, drive, workloads::some_time(&mut self.random, 2 * ABSENCE_MAX));
            }
            2 => {
                let node = faults.aim(world)?;
                faults.hit(world, node)?;
            }
            _ => {
                let (step, blow) = (pick(&mut self.random, &STEPS), pick(&mut self.random, &BLOWS));
                if let Some(ordered) = Move::order(world, node, &self.mover, &mut self.random) {
                    ordered.hit(world, faults, step, blow, &mut self.random)?;
                }
            }
        }
        faults.pause(world, self.pause_max)?;
        count_illnesses(world);
        Ok(())
    }

    fn calm(&mut self, world: &mut World) -> Checked<()> {
        let mut mover = self.mover.borrow_mut();
        (mover.pause_max, mover.wish) = (Duration::ZERO, None);
        drop(mover);
        let throttle = self.has_throttle.then(|| configure_brokers(&[(THROTTLE, "1000000000")]));
        throttle.map_or(Ok(()), |request| administer(world, "the end of the throttle of moves", vec![request]))
    }

    fn settle(&mut self, world: &mut World) -> Checked<()> {
        wait_for_order(world)?;
        self.move_without_faults(world)?;
        wait_for_order(world)?;
        self.fail_one_drive(world)?;
        wait_for_order(world)
    }

    fn audit_after_restart(&mut self, world: &mut World) -> Checked<()> {
        wait_for_order(world)
    }
}
