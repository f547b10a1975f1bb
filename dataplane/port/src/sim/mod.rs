//! The port `sim`: cards on a simulated Ethernet segment. The same seed and the same calls give the same faults.

mod bond;
mod offload;
mod queue;
mod switch;
mod wire;

use crate::interface::{BondMode, Port};
use crate::owners::Owners;
use crate::steering::Steering;
use base::Monotonic;
use packet::{ETHERNET_HEADER, Mac, VLAN_TAG};
use queue::SimQueue;
use std::cell::RefCell;
use std::rc::Rc;
pub use switch::SimSwitch;
use wire::Wire;
pub use wire::{SegmentCounts, SegmentFaults, SimCard, TurnFrames};

/// A switch and its cables. A clone is another handle to the same segment.
#[derive(Clone)]
pub struct SimSegment {
    wire: Rc<RefCell<Wire>>,
}

impl SimSegment {
    pub fn new(seed: u64, faults: SegmentFaults) -> SimSegment {
        SimSegment { wire: Rc::new(RefCell::new(Wire::new(seed, faults))) }
    }

    /// Returns one port for each queue of the card. An earlier card with the same MAC address is unplugged, as when its
    /// process has died.
    pub fn attach(&self, card: SimCard) -> Vec<Box<dyn Port>> {
        let (id, owners) = self.wire.borrow_mut().attach(card);
        let owners = owners.unwrap_or(Owners::Hashed { queues: card.queues });
        let steering = Steering::new(owners, card.queues, ETHERNET_HEADER + VLAN_TAG + usize::from(card.mtu));
        let port = |index| steering.port(index, SimQueue::new(Rc::clone(&self.wire), card, id, index));
        (0..card.queues).map(port).collect()
    }

    /// Attaches each card to its segment, and returns one port for each queue of their bond. The cards have the same MAC
    /// address, MTU and number of queues. So each needs a segment of its own, which stands for its cable.
    pub fn attach_bond(mode: BondMode, vlan: Option<u16>, members: &[(&SimSegment, SimCard)]) -> Vec<Box<dyn Port>> {
        let members: Vec<_> = members.iter().map(|(segment, card)| (Rc::clone(&segment.wire), *card)).collect();
        bond::attach(mode, vlan, &members)
    }

    /// Applies to the frames that are sent from now on.
    pub fn set_faults(&self, faults: SegmentFaults) {
        self.wire.borrow_mut().set_faults(faults);
    }

    /// Without this, frames never wait for each other on their way.
    pub fn set_switch(&self, switch: SimSwitch) {
        self.wire.borrow_mut().set_switch(switch);
    }

    /// While the link of a card is down, the frames from it and to it are lost.
    pub fn set_link(&self, mac: Mac, is_up: bool) {
        self.wire.borrow_mut().set_link(mac, is_up);
    }

    /// The filter sees each frame before the faults do, with the time at which it is sent. False drops the frame.
    pub fn set_filter(&self, filter: impl FnMut(Monotonic, &[u8]) -> bool + 'static) {
        self.wire.borrow_mut().set_filter(Box::new(filter));
    }

    /// The first arrival among the frames that have left for this card since the last call. It wakes a host that sleeps.
    pub fn take_first_arrival(&self, mac: Mac) -> Option<Monotonic> {
        self.wire.borrow_mut().take_first_arrival(mac)
    }

    /// Runs a turn whose length is known only afterwards. The frames that it sends wait for `end_turn`.
    pub fn record_turn<R>(&self, turn: impl FnOnce() -> R) -> (R, TurnFrames) {
        self.wire.borrow_mut().begin_recording();
        let result = turn();
        (result, self.wire.borrow_mut().end_recording())
    }

    pub fn end_turn(&self, now: Monotonic, frames: TurnFrames) {
        self.wire.borrow_mut().carry_all(now, frames);
    }

    pub fn counts(&self) -> SegmentCounts {
        self.wire.borrow().counts()
    }
}
