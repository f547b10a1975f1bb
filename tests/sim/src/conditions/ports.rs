//! The brokers have ports, and reach each other over our TCP and a switch (dataplane/NETWORK.md#between-brokers).

use super::CONDITION_WEIGHT;
use crate::feature::Feature;
use crate::multi_node::rack::{
    CUT_FRAMES, FRAMES, LOST_FRAMES, REORDERED_FRAMES, RETRANSMISSIONS, Rack, RackScenario, TUNNELS,
    TUNNELS_WITHOUT_ROUTE,
};
use crate::multi_node::{ClusterScenario, Faults, World};
use crate::part::{Part, Required};
use crate::port_network::some_faults;
use base::Random;
use workloads::{Checked, pick};

pub const REQUIRED: Required = Required {
    usual: &[FRAMES, CUT_FRAMES, LOST_FRAMES, REORDERED_FRAMES, RETRANSMISSIONS, TUNNELS, TUNNELS_WITHOUT_ROUTE],
    rare: &[],
};

struct Ports {
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    let mut rack = RackScenario::some(&mut random);
    // A broker without a port must not move to an address to which only the ports have a route.
    if random.chance(1, 3) && !scenario.has(Feature::ChangingAddresses) {
        rack.on_kernel = Some(pick(&mut random, &scenario.brokers));
    }
    scenario.rack = Some(rack);
    Box::new(Ports { random })
}

fn rack(world: &World) -> &Rack {
    world.rack.as_ref().expect("the scenario has one")
}

impl Part for Ports {
    fn start(&mut self, world: &mut World) -> Checked<()> {
        rack(world).set_faults(some_faults(&mut self.random));
        Ok(())
    }

    fn fault_weight(&self) -> usize {
        CONDITION_WEIGHT
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        let of_frames = some_faults(&mut self.random);
        tracing::info!(?of_frames, "FAULT of the switch");
        rack(world).set_faults(of_frames);
        let node = faults.aim(world)?;
        faults.hit(world, node)
    }

    fn calm(&mut self, world: &mut World) -> Checked<()> {
        rack(world).end_faults();
        Ok(())
    }

    fn count(&mut self, world: &mut World) {
        let situations = rack(world).situations();
        world.observer.situations().add(&situations);
    }
}
