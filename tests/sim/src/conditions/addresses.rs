//! The nodes have host names, and start again at other addresses, while lookups are stale or fail
//! (dataplane/NETWORK.md#dns).

use super::CONDITION_WEIGHT;
use crate::dns::{FAILED_LOOKUPS, STALE_LOOKUPS, host_name};
use crate::multi_node::fabric::{VACANT_ADDRESSES, WRONG_NODES};
use crate::multi_node::{ClusterScenario, Faults, World, index_of};
use crate::part::{Part, Required};
use base::{Monotonic, NodeId, Random};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use workloads::{Checked, pick};

const MOVES: &str = "starts at another address";
const TAKEOVERS: &str = "starts at an address that another node had left";
const ADVERTISEMENTS: &str = "changes of an advertised listener";
pub const REQUIRED: Required = Required {
    usual: &[MOVES, TAKEOVERS, ADVERTISEMENTS, STALE_LOOKUPS, FAILED_LOOKUPS, VACANT_ADDRESSES, WRONG_NODES],
    rare: &[],
};

const ABSENCE_MAX: Duration = Duration::from_secs(3);
const CONFUSION_MAX: Duration = Duration::from_secs(10);
const FIRST_NEW_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 3, 0, 1);

struct Addresses {
    new_addresses: u32,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, random: Random) -> Box<dyn Part> {
    scenario.has_host_names = true;
    Box::new(Addresses { new_addresses: 0, random })
}

impl Addresses {
    fn new_address(&mut self) -> IpAddr {
        self.new_addresses += 1;
        Ipv4Addr::from_bits(FIRST_NEW_ADDRESS.to_bits() + self.new_addresses).into()
    }

    fn move_node(&mut self, world: &mut World, faults: &mut Faults, node: NodeId, address: IpAddr) {
        let names = world.fabric.name_server().clone();
        let old = names.address_of(node);
        let returns_at = faults.some_end(world, ABSENCE_MAX);
        // A broker that advertises its address changes its listener with each move.
        let advertised = if self.random.chance(1, 3) { address.to_string() } else { host_name(node) };
        tracing::info!(time = ?world.time().since(Monotonic::ZERO), node = node.0, %old, %address, advertised, "FAULT Moved");
        let machine = &mut world.machines[index_of(node)];
        machine.kill_tier_process(returns_at);
        machine.kill_data_plane(returns_at, &mut world.fabric);
        machine.kill_control_plane(returns_at, &mut world.fabric);
        machine.wake();
        world.observer.situations().count_if(machine.advertise(&advertised), ADVERTISEMENTS);
        world.observer.situations().count(MOVES);
        let noticed_at = if self.random.chance(1, 2) { world.time() } else { faults.some_end(world, CONFUSION_MAX) };
        world.fabric.vacate(node, noticed_at);
        names.move_node(node, address);
        let answers: [&[IpAddr]; 4] = [&[old], &[old], &[old, address], &[]];
        names.answer_wrongly(node, pick(&mut self.random, &answers).to_vec(), faults.some_end(world, CONFUSION_MAX));
    }
}

impl Part for Addresses {
    fn fault_weight(&self) -> usize {
        CONDITION_WEIGHT
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        let node = faults.aim(world)?;
        let names = world.fabric.name_server().clone();
        if self.random.chance(1, 5) {
            let until = faults.some_end(world, CONFUSION_MAX);
            tracing::info!(?until, "FAULT all lookups fail");
            world.scenario.nodes().into_iter().for_each(|node| names.answer_wrongly(node, Vec::new(), until));
            return faults.hit(world, node);
        }
        let left = names.address_of(node);
        let heir = Some(pick(&mut self.random, &world.scenario.nodes())).filter(|heir| *heir != node);
        let swapped = heir.filter(|_| self.random.chance(1, 2)).map(|heir| names.address_of(heir));
        let address = swapped.unwrap_or_else(|| self.new_address());
        self.move_node(world, faults, node, address);
        if let Some(heir) = heir {
            world.observer.situations().count(TAKEOVERS);
            self.move_node(world, faults, heir, left);
        }
        Ok(())
    }

    /// Without KIP-1242, Kafka's clients keep a connection to the wrong broker. The nodes get no such help.
    fn calm(&mut self, world: &mut World) -> Checked<()> {
        world.fabric.abort_misled_clients();
        Ok(())
    }

    fn count(&mut self, world: &mut World) {
        world.observer.situations().add(&world.fabric.take_situations());
    }
}
