//! What a seed decides about the cards and the switch.

use crate::port_network::PortScenario;
use crate::scenario::pick;
use base::{NodeId, Random};
use packet::Mac;
use port::{SegmentFaults, SimCard};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

const BYTES_PER_GIGABIT: u64 = 125_000_000;

#[derive(Clone, Copy, Debug)]
pub struct RackScenario {
    pub(super) cards: PortScenario,
    pub(super) bytes_per_second: u64,
    pub(super) queue_bytes: u64,
    /// The time of one way, without that in cards and queues.
    delay: Duration,
    /// This broker has no port. Its address is outside the network of the ports.
    pub on_kernel: Option<NodeId>,
    /// With this, the cores poll, and each turn takes the time of its counted work. No process may end then.
    pub instructions_per_us: Option<u64>,
}

impl RackScenario {
    pub fn some(random: &mut Random) -> RackScenario {
        RackScenario {
            cards: PortScenario::some(random),
            bytes_per_second: pick(random, &[1, 10, 100]) * BYTES_PER_GIGABIT,
            queue_bytes: pick(random, &[64 << 10, 2 << 20]),
            delay: Duration::from_micros(10),
            on_kernel: None,
            instructions_per_us: None,
        }
    }

    pub fn polling(gigabits: u64, round_trip: Duration, instructions_per_us: u64) -> RackScenario {
        RackScenario {
            cards: PortScenario::PLAIN,
            bytes_per_second: gigabits * BYTES_PER_GIGABIT,
            queue_bytes: 2 << 20,
            delay: round_trip / 2,
            on_kernel: None,
            instructions_per_us: Some(instructions_per_us),
        }
    }

    /// The address of a node, if that is not its usual one.
    pub fn outside_address(&self, node: NodeId) -> Option<IpAddr> {
        (self.on_kernel == Some(node)).then(|| Ipv4Addr::new(172, 16, 0, node.0 as u8).into())
    }

    pub(super) fn card(&self, mac: Mac, queues: usize) -> SimCard {
        SimCard { bytes_per_second: Some(self.bytes_per_second), ..self.cards.card(mac, queues) }
    }

    pub(super) fn calm(&self) -> SegmentFaults {
        SegmentFaults { delay: self.delay, ..SegmentFaults::default() }
    }
}
