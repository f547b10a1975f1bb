//! All three nodes lose power under load, and two of them lose their metadata. The third founds a new quorum, as with
//! `pollux recover-quorum`.

use crate::multi_node::{
    CONTROLLER_LISTENER, CONTROLLER_PORT, ClusterScenario, Faults, Restart, World, index_of, node_ids,
};
use crate::part::{Part, Required};
use crate::scenario::pick;
use base::{NodeId, Random, Uuid};
use node::{InitialVoter, RecoveryRequest, SurvivingLog};
use nvme_log::Durability;
use std::collections::BTreeSet;
use std::time::Duration;
use workloads::{Checked, Violation, some_time};

pub const REQUIRED: Required = Required { usual: &[WITH_DRIVES, WITHOUT_DRIVES], rare: &[] };

const WITH_DRIVES: &str = "recovered quorums whose brokers all kept their drives";
const WITHOUT_DRIVES: &str = "recovered quorums with one surviving broker";
const NODES: [i32; 3] = [1, 2, 3];
const LOAD_TIME_MAX: Duration = Duration::from_secs(8);
const ABSENCE_MAX: Duration = Duration::from_secs(4);
const PAUSE_MAX: Duration = Duration::from_secs(2);
const AGREEMENT_TIME_MAX: Duration = Duration::from_secs(60);

/// A power cut of these nodes loses no acknowledged record, and they become voters of the new quorum by themselves.
pub fn recoverable_cluster(seed: u64, random: &mut Random) -> ClusterScenario {
    let mut scenario = ClusterScenario {
        brokers: node_ids(&NODES),
        voters: node_ids(&NODES),
        has_static_voters: false,
        joins_automatically: true,
        last_restart: Some(Restart::PowerCut),
        ..ClusterScenario::of(seed, random)
    };
    scenario.store.durability = Durability::Flush;
    scenario
}

struct LostMajority {
    random: Random,
}

pub fn join(_: &mut ClusterScenario, random: Random) -> Box<dyn Part> {
    Box::new(LostMajority { random })
}

/// A recovery may lose what the founder does not have. No check excuses a loss, so the disaster waits for this moment.
fn has_everything(world: &World, founder: NodeId) -> bool {
    let is_end_of_all =
        |end| world.machines.iter().all(|it| it.status(world.time()).is_some_and(|it| it.log_end == end));
    world.is_healthy() && stored_log(world, founder).is_ok_and(|log| is_end_of_all(log.end().offset.0))
}

fn stored_log(world: &World, node: NodeId) -> Checked<SurvivingLog> {
    SurvivingLog::read(world.machines[index_of(node)].metadata_files())
        .map_err(|error| Violation(format!("the metadata log of node {} cannot be read: {error}", node.0)))
}

impl LostMajority {
    fn request(&mut self, world: &World, founder: NodeId, lost_brokers: BTreeSet<NodeId>) -> RecoveryRequest {
        RecoveryRequest {
            cluster_id: Uuid::random(&mut self.random),
            voter: InitialVoter {
                node: founder,
                directory_id: world.roster.lock()[&founder],
                listener: CONTROLLER_LISTENER.into(),
                host: world.scenario.host_of(founder),
                port: CONTROLLER_PORT,
            },
            lost_brokers,
            allows_unclean_elections: false,
            lowers_min_isr: false,
            earlier: None,
            settings: world.scenario.settings_of(founder),
        }
    }

    /// Each node returns at a time of its own. A lost broker returns with new drives.
    fn recover_quorum(&mut self, world: &mut World, founder: NodeId, lost_brokers: BTreeSet<NodeId>) -> Checked<()> {
        let time = world.time();
        for node in node_ids(&NODES) {
            world.cut_power(node, time + some_time(&mut self.random, ABSENCE_MAX));
        }
        let request = self.request(world, founder, lost_brokers);
        let cluster_id = request.cluster_id.to_string();
        let now = world.machines[index_of(founder)].now(time);
        let (_, steps) = node::recover_quorum(&stored_log(world, founder)?, None, &request, now)
            .map_err(|refusal| Violation(format!("the recovery is refused: {refusal}")))?;
        world.machines[index_of(founder)].change_quorum(&cluster_id, &steps);
        for node in node_ids(&NODES).into_iter().filter(|node| *node != founder) {
            let directory = Uuid::random(&mut self.random);
            let machine = &mut world.machines[index_of(node)];
            machine.change_quorum(&cluster_id, &node::format_member_steps(&cluster_id, node, directory, &[], &[], now));
            if request.lost_brokers.contains(&node) {
                machine.wipe_metadata(directory, time);
                machine.replace_drive(&world.scenario, 0, directory, time);
                world.observer.on_data_lost(node);
            }
            world.roster.lock().insert(node, directory);
        }
        Ok(())
    }
}

impl Part for LostMajority {
    fn plot(&mut self, world: &mut World) -> Checked<()> {
        let founder = NodeId(pick(&mut self.random, &NODES));
        let keeps_drives = world.scenario.seed.is_multiple_of(2);
        let lost_brokers = node_ids(&NODES).into_iter().filter(|node| !keeps_drives && *node != founder).collect();
        world.run_for(some_time(&mut self.random, LOAD_TIME_MAX))?;
        if !world.step_until(AGREEMENT_TIME_MAX, |world| has_everything(world, founder))? {
            return Err(Violation(format!("node {} never has all metadata and all records", founder.0)));
        }
        tracing::info!(founder = founder.0, ?lost_brokers, "FAULT loses the majority");
        self.recover_quorum(world, founder, lost_brokers)?;
        world.run_until("ready nodes and full ISRs in the new quorum", World::is_healthy)?;
        world.observer.situations().count(if keeps_drives { WITH_DRIVES } else { WITHOUT_DRIVES });
        Ok(())
    }

    fn fault_weight(&self) -> usize {
        1
    }

    /// Hits the new quorum while it gains its voters.
    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        faults.pause(world, PAUSE_MAX)?;
        let node = faults.aim_at(world, |world| world.observer.active_controller())?;
        faults.hit(world, node)
    }
}
