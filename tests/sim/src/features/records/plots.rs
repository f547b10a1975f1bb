//! Sequences of faults that chance would need hundreds of seeds for. A plot uses a partition that no other client
//! writes to. It gives up if the cluster takes another course, and it checks nothing itself.

use crate::multi_node::Cut;
use crate::multi_node::fabric::{BROKER_PORT, Host, RETRANSMISSION_MAX};
use crate::multi_node::{World, index_of, true_wall};
use base::{Monotonic, NodeId, PartitionId, PartitionIndex, Random};
use std::time::Duration;
use workloads::records::{Log, RecordTopic, append_errand, elect_errand};
use workloads::{Checked, Errand};

const LOG: Log = Log { topic: RecordTopic::Staged, index: 0 };
/// Enough for a few round trips and commits.
const SHORT_TIME: Duration = Duration::from_millis(100);
const STEP_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plot {
    /// A follower loses power. Its last Fetch reaches the leader only after the follower has registered again.
    FetchOutlivesFollower,
    /// The replica with the shortest log leads for a moment, and then the first leader returns.
    LeaderReturns,
    /// A follower falls behind again while the AlterPartition that adds it is open.
    JoiningFollowerStalls,
}

impl Plot {
    pub const ALL: [Plot; 3] = [Plot::FetchOutlivesFollower, Plot::LeaderReturns, Plot::JoiningFollowerStalls];
}

pub struct Stage<'a> {
    world: &'a mut World,
    id: PartitionId,
    leader: NodeId,
    follower: NodeId,
    third: NodeId,
    cuts: Vec<Cut>,
}

impl<'a> Stage<'a> {
    /// `None` unless the cluster is healthy.
    pub fn new(world: &'a mut World, random: &mut Random) -> Option<Stage<'a>> {
        let metadata = world.observer.metadata();
        let id = metadata.find(LOG.topic.name(), PartitionIndex(LOG.index)).filter(|_| world.is_healthy())?;
        let state = metadata.newest_state(id)?;
        let leader = state.leader?;
        let mut others: Vec<NodeId> = state.isr.iter().copied().filter(|node| *node != leader).collect();
        let follower = others.swap_remove(random.below(2) as usize);
        Some(Stage { world, id, leader, follower, third: others[0], cuts: Vec::new() })
    }

    pub fn play(mut self, plot: Plot) -> Checked<()> {
        let time = self.world.time().since(Monotonic::ZERO);
        tracing::info!(?time, leader = self.leader.0, follower = self.follower.0, "FAULT {plot:?}");
        let is_complete = match plot {
            Plot::FetchOutlivesFollower => self.fetch_outlives_follower()?,
            Plot::LeaderReturns => self.leader_returns()?,
            Plot::JoiningFollowerStalls => self.joining_follower_stalls()?,
        };
        self.heal();
        self.world.observer.situations().count_if(is_complete, &format!("complete plots {plot:?}"));
        Ok(())
    }

    fn fetch_outlives_follower(&mut self) -> Checked<bool> {
        let Stage { id, leader, follower, .. } = *self;
        if !self.world.survives_power_cut(follower) {
            return Ok(false);
        }
        let marks = move |world: &World| world.observer.marks_of(id, follower);
        let before = marks(self.world).map(|marks| marks.durable_end);
        self.world.add_client(Box::new(self.append(100)));
        if !self.wait(STEP_TIME_MAX, |world| marks(world).map(|marks| marks.durable_end) > before)? {
            return Ok(false);
        }
        self.cut(follower, leader);
        self.world.run_for(Duration::from_millis(1))?;
        self.world.cut_power(follower, self.world.time() + SHORT_TIME);
        let is_back =
            self.wait(3 * self.world.scenario.session_timeout, |world| world.machines[index_of(follower)].is_ready())?;
        self.world.run_for(SHORT_TIME)?;
        self.heal();
        self.cut(leader, follower);
        self.world.run_for(RETRANSMISSION_MAX + SHORT_TIME)?;
        Ok(is_back)
    }

    fn leader_returns(&mut self) -> Checked<bool> {
        let Stage { id, leader, follower, third, .. } = *self;
        self.cut(leader, third);
        self.cut(follower, third);
        self.append_at_leader(100)?;
        if !self.elect([third, leader, follower])? {
            return Ok(false);
        }
        self.append_at_leader(3)?;
        self.heal();
        if !self.wait(STEP_TIME_MAX, |world| world.observer.is_level(id))? {
            return Ok(false);
        }
        self.cut(follower, leader);
        let has_returned = self.elect([leader, follower, third])?;
        self.append_at_leader(3)?;
        Ok(has_returned)
    }

    fn joining_follower_stalls(&mut self) -> Checked<bool> {
        let Stage { id, leader, follower, .. } = *self;
        self.world.kill_data_plane(follower, SHORT_TIME);
        if !self.wait(STEP_TIME_MAX, |world| world.observer.has_open_proposal(id, leader))? {
            return Ok(false);
        }
        let time = self.world.time();
        self.world.machines[index_of(leader)].pause_control_plane(time, time + 3 * SHORT_TIME);
        self.cut(leader, follower);
        self.append_at_leader(3)?;
        self.world.run_for(3 * SHORT_TIME)?;
        Ok(true)
    }

    fn append(&self, records: usize) -> Errand {
        append_errand(LOG, records, true_wall(self.world.time()), &self.world.records)
    }

    /// Does not wait for the answer, which a follower that is cut off would hold up.
    fn append_at_leader(&mut self, records: usize) -> Checked<()> {
        let id = self.id;
        let durable_end = move |world: &World| {
            let leader = world.observer.metadata().newest_state(id)?.leader?;
            Some(world.observer.marks_of(id, leader)?.durable_end)
        };
        let before = durable_end(self.world);
        self.world.add_client(Box::new(self.append(records)));
        self.wait(STEP_TIME_MAX, |world| durable_end(world) > before)?;
        self.world.run_for(SHORT_TIME / 2)
    }

    /// Returns whether the first of the replicas leads.
    fn elect(&mut self, replicas: [NodeId; 3]) -> Checked<bool> {
        self.run(elect_errand(LOG, &replicas))?;
        Ok(self.world.observer.metadata().newest_state(self.id).is_some_and(|state| state.leader == Some(replicas[0])))
    }

    fn run(&mut self, errand: Errand) -> Checked<()> {
        self.world.add_client(Box::new(errand));
        self.wait(STEP_TIME_MAX, World::is_last_client_done)?;
        self.world.run_for(SHORT_TIME / 2)
    }

    fn wait(&mut self, time: Duration, is_reached: impl Fn(&World) -> bool) -> Checked<bool> {
        self.world.step_until(time, is_reached)
    }

    fn cut(&mut self, from: NodeId, to: NodeId) {
        let cut = Cut {
            from: Some(Host::Node(from)),
            to: Some(Host::Node(to)),
            port: Some(BROKER_PORT),
            until: Monotonic(u64::MAX),
        };
        self.world.fabric.cut(cut);
        self.cuts.push(cut);
    }

    fn heal(&mut self) {
        self.cuts.drain(..).for_each(|cut| self.world.fabric.lift(cut));
    }
}
