//! An idle node with many cores and peers, whose empty turns `instructions --many-cores` counts.

use crate::conditions::operator::administer;
use crate::conditions::requests::{CREATION_VERSION, creation_body};
use crate::multi_node::{ClusterScenario, World};
use base::{NodeId, Random};
use counters::Counter;
use std::time::Duration;
use workloads::{Checked, VersionedRequest, Violation};

const NODE: NodeId = NodeId(1);
/// Each core follows so many partitions, from as many leaders as there are.
const PARTITIONS_A_CORE: i32 = 29;

pub struct IdleFollower {
    world: World,
}

impl IdleFollower {
    pub fn start(cores: u16, peers: u16) -> Checked<IdleFollower> {
        let peers = i32::from(peers);
        let scenario = ClusterScenario {
            brokers: (1..=peers + 1).map(NodeId).collect(),
            only_large: Some(NODE),
            has_restless_partitions: false,
            ..ClusterScenario::plain().with_cores(cores, cores)
        };
        let mut world = World::new(&scenario, Random::from_seed(1));
        world.run_until("the start of all nodes", World::is_healthy)?;
        let partitions = PARTITIONS_A_CORE * i32::from(cores);
        let mut request = creation_body("idle", partitions, Some(NODE));
        for assignment in &mut request.topics[0].assignments {
            assignment.broker_ids.insert(0, 2 + assignment.partition_index % peers);
        }
        administer(&mut world, "the topic", vec![VersionedRequest::new(CREATION_VERSION, request)])?;
        let total = |world: &World, counter| world.machines[0].data_plane().map_or(0, |node| node.present(counter));
        world.run_until("all followers", |world| total(world, Counter::FollowerPartitions) == partitions as u64)?;
        world.run_for(Duration::from_millis(1200))?;
        // These turns take what is still to do.
        let mut follower = IdleFollower { world };
        follower.poll(16);
        Ok(follower)
    }

    fn poll(&mut self, turns: usize) -> usize {
        let time = self.world.time();
        self.world.machines[0].poll_last_core(time, turns)
    }

    pub fn run_empty_turns(&mut self, turns: usize) -> Checked<()> {
        if self.poll(turns) == 0 { Ok(()) } else { Err(Violation("a turn of the idle core had work".to_owned())) }
    }
}
