//! An operator changes the voters of the quorum, under faults that aim at an open change.

mod operator;

use crate::multi_node::{ClusterScenario, Faults, World, node_ids};
use crate::part::{Part, Required};
use crate::scenario::fork;
use base::{NodeId, Random};
use operator::{Agenda, VoterOperator};
use std::time::Duration;
use workloads::{Checked, Pace, Shared};

pub const REQUIRED: Required = Required {
    usual: &["voters added", "voters removed"],
    rare: &["active controllers removed", "raises of kraft.version", "voters of wiped nodes removed"],
};

const BROKERS: [i32; 4] = [1, 2, 3, 4];
const OPERATOR_PAUSE_MAX: Duration = Duration::from_secs(4);

/// Who votes in a seed.
#[derive(Debug)]
struct Electorate {
    first_voters: &'static [i32],
    spares: &'static [i32],
    is_static: bool,
    wipeable: Option<NodeId>,
    steady: &'static [i32],
}

const ELECTORATES: [Electorate; 5] = [
    Electorate { first_voters: &[1, 2, 3], spares: &[4], is_static: false, wipeable: None, steady: &[] },
    Electorate { first_voters: &[1, 2, 3], spares: &[4], is_static: false, wipeable: Some(NodeId(3)), steady: &[1, 2] },
    Electorate { first_voters: &[1], spares: &[2, 3, 5], is_static: false, wipeable: Some(NodeId(4)), steady: &[] },
    Electorate { first_voters: &[1, 2, 3], spares: &[], is_static: true, wipeable: Some(NodeId(4)), steady: &[] },
    Electorate { first_voters: &[3, 4, 5], spares: &[], is_static: false, wipeable: Some(NodeId(4)), steady: &[3, 5] },
];

/// Its first voter is no broker.
const SEPARATE: Electorate =
    Electorate { first_voters: &[5], spares: &[1, 6], is_static: false, wipeable: Some(NodeId(4)), steady: &[] };

/// Four brokers, and controllers that can become voters.
pub fn changing_cluster(seed: u64, has_separate_controllers: bool, random: &mut Random) -> ClusterScenario {
    let electorate = if has_separate_controllers { &SEPARATE } else { &ELECTORATES[seed as usize % ELECTORATES.len()] };
    ClusterScenario {
        brokers: node_ids(&BROKERS),
        voters: node_ids(electorate.first_voters),
        spare_controllers: node_ids(electorate.spares),
        steady_voters: node_ids(electorate.steady),
        wipeable: electorate.wipeable,
        has_static_voters: electorate.is_static,
        joins_automatically: !electorate.is_static && random.chance(1, 3),
        ..ClusterScenario::of(seed, random)
    }
}

struct Voters {
    agenda: Shared<Agenda>,
    random: Random,
}

pub fn join(_: &mut ClusterScenario, random: Random) -> Box<dyn Part> {
    Box::new(Voters { agenda: Shared::default(), random })
}

impl Part for Voters {
    fn start(&mut self, world: &mut World) -> Checked<()> {
        let pace = Pace::new(OPERATOR_PAUSE_MAX, fork(&mut self.random));
        let operator = VoterOperator::new(&world.scenario, world.roster.clone(), self.agenda.clone(), pace);
        world.add_client(Box::new(operator));
        Ok(())
    }

    fn fault_weight(&self) -> usize {
        1
    }

    /// Hits the active controller while a change is on its way.
    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        let before = self.agenda.lock().changes_sent;
        let has_sent = || self.agenda.lock().changes_sent > before;
        let node = faults.aim_at(world, |world| world.observer.active_controller().filter(|_| has_sent()))?;
        faults.pause(world, 4 * (world.scenario.weather.delay + world.scenario.weather.jitter))?;
        faults.hit(world, node)
    }

    fn calm(&mut self, _: &mut World) -> Checked<()> {
        self.agenda.lock().is_ending = true;
        Ok(())
    }
}
