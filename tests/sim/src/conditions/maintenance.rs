//! An operator puts brokers into maintenance and takes them out again, while faults hit them and their successors.

use super::CONDITION_WEIGHT;
use super::operator::{SuperUser, administer};
use crate::multi_node::probe::Steered;
use crate::multi_node::{ClusterScenario, Faults, World};
use crate::part::{Part, Required};
use base::{NodeId, Random};
use image::resource_type;
use settings::maintenance_mark;
use std::time::Duration;
use wire::messages::IncrementalAlterConfigsRequest;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use workloads::{Checked, VersionedRequest, Violation, pick};

pub const REQUIRED: Required = Required { usual: &[RESTARTS], rare: &[] };
const RESTARTS: &str = "restarts in maintenance";
/// The marks and the fault that follows them overlap within this time.
const OVERLAP: Duration = Duration::from_millis(500);
const ABSENCE: Duration = Duration::from_secs(1);
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

struct Maintenance {
    operator: Option<Steered<SuperUser>>,
    random: Random,
}

pub fn join(_: &mut ClusterScenario, random: Random) -> Box<dyn Part> {
    Box::new(Maintenance { operator: None, random })
}

impl Maintenance {
    fn order(&self, request: VersionedRequest) {
        self.operator.as_ref().expect("the part has started").borrow_mut().order(request);
    }
}

impl Part for Maintenance {
    fn start(&mut self, world: &mut World) -> Checked<()> {
        self.operator = Some(SuperUser::start(world));
        Ok(())
    }

    fn fault_weight(&self) -> usize {
        CONDITION_WEIGHT
    }

    /// Any number of brokers may be in maintenance, also all replicas of a partition.
    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        let marked: Vec<NodeId> = world.scenario.brokers.iter().copied().filter(|_| self.random.chance(1, 3)).collect();
        self.order(marks(world, &marked));
        faults.pause(world, OVERLAP)?;
        faults.hit(world, pick(&mut self.random, &world.scenario.brokers))
    }

    fn calm(&mut self, world: &mut World) -> Checked<()> {
        self.order(marks(world, &[]));
        Ok(())
    }

    /// A broker gives up its leaderships, and does not get them back when it restarts.
    fn recover(&mut self, world: &mut World) -> Checked<()> {
        world.run_until("the end of all maintenance", |_| self.operator.iter().all(|it| it.borrow().is_idle()))?;
        let node = pick(&mut self.random, &world.scenario.brokers);
        administer(world, "a maintenance", vec![marks(world, &[node])])?;
        world.run_until("the handover for a maintenance", |world| needless_leaderships(world, node) == 0)?;
        world.kill_data_plane(node, ABSENCE);
        world.run_for(ABSENCE)?;
        world.run_until("the return of a broker in maintenance", World::is_healthy)?;
        if let led @ 1.. = needless_leaderships(world, node) {
            return Err(Violation(format!(
                "node {node} is in maintenance, but leads {led} partitions after a restart"
            )));
        }
        world.observer.situations().count(RESTARTS);
        administer(world, "the end of a maintenance", vec![marks(world, &[])])
    }
}

/// The partitions that the node leads although another replica is in sync.
fn needless_leaderships(world: &World, node: NodeId) -> usize {
    let states = world.observer.metadata().newest_states();
    states.filter(|(_, state)| state.leader == Some(node) && state.isr.len() > 1).count()
}

/// Puts these brokers into maintenance, and all others into service.
fn marks(world: &World, marked: &[NodeId]) -> VersionedRequest {
    let config = |node: &NodeId| AlterableConfig {
        name: maintenance_mark(*node).into(),
        config_operation: if marked.contains(node) { SET } else { DELETE },
        value: Some("true".into()),
        ..Default::default()
    };
    let configs = world.scenario.brokers.iter().map(config).collect();
    let resources = vec![AlterConfigsResource { resource_type: resource_type::BROKER, configs, ..Default::default() }];
    VersionedRequest::new(1, IncrementalAlterConfigsRequest { resources, ..Default::default() })
}
