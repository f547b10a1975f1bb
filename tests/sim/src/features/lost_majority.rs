//! All three nodes lose power under load. One founds a new quorum, as with `pollux recover-quorum create`. The others
//! either join it with their drives, or are destroyed and replaced.

use crate::conditions::operator::administer;
use crate::multi_node::{
    CONTROLLER_LISTENER, CONTROLLER_PORT, ClusterScenario, Faults, Machine, Restart, World, index_of, node_ids,
};
use crate::part::{Part, Required};
use crate::scenario::pick;
use base::{NodeId, Offset, PartitionId, Random, SortedSet, Uuid};
use node::{ControlPlaneStatus, InitialVoter, RecoveryRequest, SurvivingLog};
use nvme_log::Durability;
use quorum::StateName;
use std::time::Duration;
use workloads::requests::{UNCLEAN_ELECTION, configure_brokers, configure_topic, elect};
use workloads::{Checked, Operator, Participant, Violation, some_time};

pub const REQUIRED: Required = Required { usual: &[WITH_DRIVES, WITHOUT_DRIVES], rare: &[WITH_CONSENT] };

const WITH_DRIVES: &str = "recovered quorums whose brokers all kept their drives";
const WITHOUT_DRIVES: &str = "recovered quorums with one surviving broker";
const WITH_CONSENT: &str = "elections for partitions that a recovered quorum found on no drive";
const NODES: [i32; 3] = [1, 2, 3];
const LOAD_TIME_MAX: Duration = Duration::from_secs(8);
const ABSENCE_MAX: Duration = Duration::from_secs(4);
const PAUSE_MAX: Duration = Duration::from_secs(2);
const ELECTION_TIME_MAX: Duration = Duration::from_secs(20);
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

/// A power cut may have taken all logs of a new partition. A broker cannot tell that from a replica that it has deleted,
/// so the operator must allow the election, as docs/lost-majority.md says.
fn elect_for_unwritten_partitions(world: &mut World, unwritten: &[PartitionId]) -> Checked<()> {
    let has_leader =
        |world: &World, id| world.observer.metadata().newest_state(id).is_some_and(|it| it.leader.is_some());
    world.run_until("ready nodes in the new quorum", |world| world.machines.iter().all(Machine::is_ready))?;
    world.step_until(ELECTION_TIME_MAX, |world| unwritten.iter().all(|id| has_leader(world, *id)))?;
    for id in unwritten.iter().copied() {
        if has_leader(world, id) {
            continue;
        }
        let topic = world.observer.metadata().topic_name(id).to_owned();
        let allow = |value| configure_topic(&topic, &[("unclean.leader.election.enable", value)]);
        let election = vec![allow("true"), elect(UNCLEAN_ELECTION, &topic, id.index.0 + 1)];
        let operator = Operator::in_order(vec![vec![allow("true")], election, vec![allow("false")]]);
        world.run_in_turn("an election with consent", vec![Participant::new("consent", operator)])?;
        world.run_until("a leader after the election with consent", |world| has_leader(world, id))?;
        world.observer.situations().count(WITH_CONSENT);
    }
    Ok(())
}

fn unwritten_partitions(world: &World) -> Vec<PartitionId> {
    let is_empty = |id, node| world.observer.marks_of(id, node).is_none_or(|marks| marks.end == Offset(0));
    let partitions = world.observer.metadata().newest_states();
    partitions.filter(|(id, state)| state.replicas.iter().all(|node| is_empty(*id, *node))).map(|(id, _)| id).collect()
}

impl LostMajority {
    fn request(&mut self, world: &World, founder: NodeId, lost_brokers: SortedSet<NodeId>) -> RecoveryRequest {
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
    fn recover_quorum(&mut self, world: &mut World, founder: NodeId, lost_brokers: SortedSet<NodeId>) -> Checked<()> {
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
            machine.change_quorum(
                &cluster_id,
                &node::format_member_steps(&cluster_id, node, directory, &[], &Default::default(), now),
            );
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
        let unwritten = unwritten_partitions(world);
        self.recover_quorum(world, founder, lost_brokers)?;
        elect_for_unwritten_partitions(world, &unwritten)?;
        world.run_until("ready nodes and full ISRs in the new quorum", World::is_healthy)?;
        administer(world, "the consent to deletion", vec![configure_brokers(&[(settings::DELETION_PAUSED, "false")])])?;
        world.observer.situations().count(if keeps_drives { WITH_DRIVES } else { WITHOUT_DRIVES });
        Ok(())
    }

    fn fault_weight(&self) -> usize {
        1
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        faults.pause(world, PAUSE_MAX)?;
        let node = faults.aim_at(world, |world| world.observer.active_controller())?;
        faults.hit(world, node)
    }

    fn recover(&mut self, world: &mut World) -> Checked<()> {
        world.run_until("three voters in the new quorum", |world| {
            let votes = |status: ControlPlaneStatus| status.quorum_state != StateName::Observer;
            world.machines.iter().all(|machine| machine.status(world.time()).is_some_and(votes))
        })
    }
}
