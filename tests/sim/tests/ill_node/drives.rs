//! What the trouble of one drive costs on a node with three. `--nocapture` prints the times.

use super::clients::{TIMEOUT, TOPIC, Waiter};
use super::{SECOND, Ward};
use crate::seeds::number;
use base::health::Illness;
use base::{LeaderEpoch, NodeId, PartitionId, PartitionIndex};
use pollux_sim::cluster_parts::{
    BALLAST_PARTITIONS, Ballast, BallastPlan, Call, ClusterScenario, Fault, LogRole, NEVER, Outcome, Probe, Sight,
    Steered, World, append, drive_name, move_to_drive, true_wall,
};
use std::time::Duration;
use workloads::requests::topic_deletion;
use workloads::{Checked, Violation};

const LONG: Duration = Duration::from_secs(20);

/// Writes to one partition over one connection, and takes any other outcome than a quick success for a violation.
struct Bystander {
    node: NodeId,
    index: i32,
    writes: u32,
}

impl Probe for Bystander {
    fn pause(&self) -> Duration {
        SECOND / 20
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        let request = append(TOPIC, self.index, b"value", true_wall(sight.time));
        Some(Call { timeout: TIMEOUT, ..Call::new(self.node, None, request) })
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, sight: &mut Sight<'_>) -> Checked<()> {
        self.writes += 1;
        let Outcome::Served(_) = outcome else {
            return Err(Violation(format!("a write to a healthy drive ends with {outcome:?} at {:?}", sight.time)));
        };
        Ok(())
    }
}

struct Trial {
    ward: Ward,
    node: NodeId,
    drive: usize,
    /// The partitions with a replica on that drive, and the others with their leader epochs.
    hit: Vec<i32>,
    spared: Vec<(i32, LeaderEpoch)>,
    bystander: Steered<Bystander>,
}

impl Trial {
    fn start() -> Checked<Trial> {
        let mut scenario = ClusterScenario { has_restless_partitions: false, ..ClusterScenario::plain() };
        scenario.drives = scenario.brokers.iter().map(|node| (*node, vec![50; 3])).collect();
        let mut ward = Ward::start(scenario, number("POLLUX_SIM_FAILOVER_PARTITIONS", 36) as i32)?;
        let node = ward.victim(false);
        let topic = ward.world.observer.metadata().find(TOPIC, PartitionIndex(0)).unwrap().topic;
        let drive_of = |index| {
            let id = PartitionId { topic, index: PartitionIndex(index) };
            ward.world.broker(node).drive_of(id, LogRole::Current).unwrap()
        };
        let leads = |index: &i32| ward.state(TOPIC, *index).leader == Some(node);
        let drive = drive_of((0..ward.partitions).find(leads).unwrap());
        let (hit, spared): (Vec<i32>, Vec<i32>) = (0..ward.partitions).partition(|index| drive_of(*index) == drive);
        let index = spared.iter().copied().find(leads).expect("the node leads on several drives");
        let spared = spared.into_iter().map(|index| (index, ward.state(TOPIC, index).leader_epoch)).collect();
        let bystander = ward.world.add_probe(Bystander { node, index, writes: 0 });
        Ok(Trial { ward, node, drive, hit, spared, bystander })
    }

    fn hit(&mut self, fault: Fault, lasts: Duration) {
        self.ward.faults.hit_drive(&mut self.ward.world, fault, self.node, self.drive, lasts);
    }

    fn expect_goal(&mut self, what: &str, goal: Duration) -> Checked<()> {
        let outage = self.ward.outage()?;
        println!("{what} drive of three: {outage:.2?}");
        assert!(outage.records <= goal && outage.commits <= 2 * goal, "{what}: {outage:?}");
        self.ward.world.run_for(SECOND / 4)
    }

    /// Only the replicas of the one drive have left their ISRs.
    fn expect_others_spared(&self, illness: Option<Illness>) {
        let Trial { ward, node, .. } = self;
        let status = ward.status(*node);
        let drive = status.drives.iter().find(|drive| drive.name == drive_name(self.drive)).unwrap();
        assert_eq!((drive.illness, drive.has_failed), (illness, illness.is_none()));
        assert!(status.ready && ward.illness(*node).is_none() && self.bystander.borrow().writes > 0);
        assert!(self.hit.iter().all(|index| !ward.state(TOPIC, *index).isr.contains(node)));
        for (index, epoch) in &self.spared {
            let state = ward.state(TOPIC, *index);
            assert_eq!((state.leader_epoch, state.isr.len()), (*epoch, 3), "partition {index}");
        }
    }
}

#[test]
fn a_failed_drive_costs_a_second_and_spares_the_others() -> Checked<()> {
    let mut trial = Trial::start()?;
    trial.ward.world.remove_drive(trial.node, trial.drive, NEVER);
    trial.expect_goal("a failed", SECOND)?;
    trial.expect_others_spared(None);
    Ok(())
}

#[test]
fn a_hung_drive_costs_a_second_and_spares_the_others() -> Checked<()> {
    let mut trial = Trial::start()?;
    // A write and its flush hang for half of this time each. After 3 s, the drive would fail.
    trial.hit(Fault::DriveHangs, 5 * SECOND / 2);
    trial.expect_goal("a hung", SECOND)?;
    trial.expect_others_spared(Some(Illness::HungDrive));
    trial.ward.world.run_until("the return of the replicas", World::is_healthy)
}

#[test]
fn a_slow_drive_costs_nothing_after_five_seconds_and_spares_the_others() -> Checked<()> {
    let mut trial = Trial::start()?;
    trial.hit(Fault::DriveSlows, LONG);
    let end = trial.ward.world.time() + 5 * SECOND;
    trial.expect_goal("a slow", 5 * SECOND)?;
    trial.ward.run_with_load(end.since(trial.ward.world.time()))?;
    let changes = trial.ward.changes();
    trial.ward.run_with_load(8 * SECOND)?;
    assert!(trial.ward.outage()?.records <= TIMEOUT);
    assert_eq!(trial.ward.changes(), changes);
    trial.expect_others_spared(Some(Illness::SlowDrive));
    Ok(())
}

#[test]
fn a_full_drive_costs_a_second_and_spares_the_others() -> Checked<()> {
    let mut trial = Trial::start()?;
    let Trial { node, drive, .. } = trial;
    // The node remembers the drive for replicas that do not exist yet.
    for index in 0..BALLAST_PARTITIONS {
        let call = Some(Call::new(node, None, move_to_drive("ballast", index, drive)));
        let waiter = trial.ward.world.add_probe(Waiter { call, outcome: None });
        trial.ward.world.run_until("an answer", |_| waiter.borrow().outcome.is_some())?;
    }
    let plan = BallastPlan { topic: "ballast".to_owned(), node, full_for: LONG, release: topic_deletion("ballast") };
    let ballast = Ballast::start(&mut trial.ward.world, plan);
    assert!(trial.ward.world.step_until(LONG, |_| ballast.borrow().is_full())?);
    trial.expect_goal("a full", SECOND)?;
    trial.expect_others_spared(Some(Illness::Full));
    ballast.borrow_mut().release();
    trial.ward.world.run_until("the return of the replicas", World::is_healthy)
}
