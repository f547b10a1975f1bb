//! The ports of the brokers on one simulated switch. The frames of the segment are in true time.

mod addresses;
mod card;
mod inspector;
mod router;
mod scenario;

use super::clock::MachineClock;
use super::cuts::Cuts;
use crate::dns::NameServer;
use crate::port_network::ClientHost;
use crate::scenario::fork;
use addresses::{CLIENT_HOSTS, PREFIX_BITS, mac};
pub use addresses::{PRODUCERS, client_address};
use base::{Monotonic, NodeId, Random};
pub use card::MachineCard;
use inspector::Inspector;
pub use inspector::{CUT_FRAMES, FRAMES, RETRANSMISSIONS};
use port::{SegmentFaults, SimSegment, SimSwitch};
pub use router::Router;
pub use scenario::RackScenario;
use std::cell::RefCell;
use std::rc::Rc;
use workloads::Situations;

pub const TUNNELS: &str = "tunnels of a control plane";
pub const TUNNELS_WITHOUT_ROUTE: &str = "tunnels that were left to the kernel";
pub const LOST_FRAMES: &str = "frames lost";
pub const REORDERED_FRAMES: &str = "frames reordered";

pub struct Rack {
    scenario: RackScenario,
    segment: SimSegment,
    names: NameServer,
    inspector: Rc<RefCell<Inspector>>,
    random: Random,
}

impl Rack {
    pub fn new(scenario: RackScenario, names: NameServer, mut random: Random) -> Rack {
        let RackScenario { bytes_per_second, queue_bytes, on_kernel, .. } = scenario;
        let segment = SimSegment::new(random.next_u64(), scenario.calm());
        segment.set_switch(SimSwitch { bytes_per_second, queue_bytes, mtu: u16::MAX });
        if let Some(node) = on_kernel {
            names.move_node(node, scenario.outside_address(node).expect("it has no port"));
        }
        Rack { scenario, segment, names, inspector: Rc::default(), random }
    }

    /// From now on, these cuts stop frames.
    pub fn obey(&self, cuts: Rc<RefCell<Cuts>>) {
        let inspector = Rc::clone(&self.inspector);
        self.segment.set_filter(move |now, frame| inspector.borrow_mut().passes(now, frame, &cuts.borrow()));
    }

    /// The card of a broker and the router before it. None if the broker has no port.
    pub(super) fn connect(&mut self, node: NodeId, clock: MachineClock) -> Option<(MachineCard, Router)> {
        if self.scenario.on_kernel == Some(node) {
            return None;
        }
        let card = MachineCard::new(node, self.scenario, self.segment.clone(), self.names.clone(), clock);
        let host = self.add_client_host(Monotonic::ZERO, node.0 as u8);
        Some((card, Router::new(node, host, self.segment.clone())))
    }

    pub fn add_client_host(&mut self, now: Monotonic, number: u8) -> ClientHost {
        let mac = mac(CLIENT_HOSTS, number);
        let network = format!("{}/{PREFIX_BITS}", client_address(number));
        let options = self.scenario.cards.client_options(mac, &network, &mut fork(&mut self.random));
        ClientHost::new(now, &self.segment, self.scenario.card(mac, 1), options)
    }

    pub fn set_faults(&self, faults: SegmentFaults) {
        self.segment.set_faults(faults);
    }

    pub fn end_faults(&self) {
        self.set_faults(self.scenario.calm());
    }

    pub fn situations(&self) -> Situations {
        let mut situations = self.inspector.borrow().situations();
        let counts = self.segment.counts();
        situations.raise(LOST_FRAMES, counts.lost - situations.get(CUT_FRAMES));
        situations.raise(REORDERED_FRAMES, counts.reordered);
        situations.raise("frames that found a queue of the switch full", counts.overflowed);
        situations
    }
}
