//! The card of one machine. Its cores see it in the time of their own clock.

use super::addresses::{NODES, PREFIX_BITS, PRODUCERS, client_address, mac};
use super::scenario::RackScenario;
use crate::dns::NameServer;
use crate::multi_node::clock::MachineClock;
use crate::multi_node::fabric::BROKER_PORT;
use crate::node_card::{CoreQueue, NodeCard};
use crate::polling::Polling;
use base::{Monotonic, NodeId, Random};
use packet::{Burst, Flow, Mac, OutgoingFrame, ReceivedFrame, Transmit};
use port::{Port, PortCounts, PortFacts, SimSegment};
use std::net::SocketAddr;
use tcp::{PeerOptions, PortTransfers};

#[derive(Clone)]
pub struct MachineCard {
    node: NodeId,
    scenario: RackScenario,
    segment: SimSegment,
    names: NameServer,
    clock: MachineClock,
}

impl MachineCard {
    pub(super) fn new(
        node: NodeId,
        scenario: RackScenario,
        segment: SimSegment,
        names: NameServer,
        clock: MachineClock,
    ) -> MachineCard {
        MachineCard { node, scenario, segment, names, clock }
    }

    fn mac(&self) -> Mac {
        mac(NODES, self.node.0 as u8)
    }

    /// For `NodeOptions::polls`.
    pub fn polling(&self) -> Option<Polling> {
        Some(Polling {
            segment: self.segment.clone(),
            instructions_per_us: self.scenario.instructions_per_us?,
            producers: client_address(PRODUCERS),
            listener_port: BROKER_PORT,
        })
    }

    pub fn set_link(&self, is_up: bool) {
        self.segment.set_link(self.mac(), is_up);
    }

    /// As `SimSegment::take_first_arrival`.
    pub fn take_first_arrival(&self) -> Option<Monotonic> {
        self.segment.take_first_arrival(self.mac())
    }
}

impl NodeCard for MachineCard {
    fn attach(&self, cores: usize, random: &mut Random) -> Vec<CoreQueue> {
        let address = SocketAddr::new(self.names.address_of(self.node), BROKER_PORT);
        let options = self.scenario.cards.node_options(self.mac(), &format!("{}/{PREFIX_BITS}", address.ip()), random);
        // These are the defaults of a real node.
        let peers = PeerOptions { receive_buffer: 6 << 20, send_buffer: 4 << 20, transfers: PortTransfers::default() };
        let queue = |port| CoreQueue {
            port: Box::new(ClockedPort { port, clock: self.clock }),
            options: options.clone(),
            address,
            peers: Some(peers.clone()),
        };
        self.segment.attach(self.scenario.card(self.mac(), cores)).into_iter().map(queue).collect()
    }
}

/// Translates between the clock of a machine and the true time.
struct ClockedPort {
    port: Box<dyn Port>,
    clock: MachineClock,
}

impl Burst for ClockedPort {
    fn count(&self) -> usize {
        self.port.count()
    }

    fn frame(&self, index: usize) -> ReceivedFrame<'_> {
        self.port.frame(index)
    }
}

impl Transmit for ClockedPort {
    fn send(&mut self, frame: &OutgoingFrame<'_>) -> bool {
        self.port.send(frame)
    }
}

impl Port for ClockedPort {
    fn facts(&self) -> PortFacts {
        self.port.facts()
    }

    fn receive(&mut self, now: Monotonic, budget: usize) -> usize {
        self.port.receive(self.clock.true_time_of(now), budget)
    }

    fn release(&mut self) {
        self.port.release();
    }

    fn flush(&mut self, now: Monotonic) {
        self.port.flush(self.clock.true_time_of(now));
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.port.next_deadline().map(|at| self.clock.read(at).monotonic)
    }

    fn held_bytes(&self) -> usize {
        self.port.held_bytes()
    }

    fn is_link_up(&mut self) -> bool {
        self.port.is_link_up()
    }

    fn counts(&self) -> PortCounts {
        self.port.counts()
    }

    fn owns(&self, flow: &Flow) -> bool {
        self.port.owns(flow)
    }
}
