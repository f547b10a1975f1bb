//! Bonds of simulated cards.

use super::queue::SimQueue;
use super::wire::{SimCard, Wire};
use crate::bond::control::BondControl;
use crate::bond::queue::{BondSeed, Bonded, Member};
use crate::interface::{BondMode, Port};
use crate::owners::Owners;
use crate::steering::Steering;
use packet::{ETHERNET_HEADER, VLAN_TAG};
use std::cell::RefCell;
use std::rc::Rc;

impl Member for SimQueue {}

/// A card, and the wire to which it is attached.
type SimMember = (Rc<RefCell<Wire>>, SimCard);

pub(super) fn attach(mode: BondMode, vlan: Option<u16>, members: &[SimMember]) -> Vec<Box<dyn Port>> {
    let SimCard { mac, mtu, queues, .. } = members[0].1;
    let (ids, mut owners): (Vec<_>, Vec<_>) =
        members.iter().map(|(wire, card)| wire.borrow_mut().attach(*card)).unzip();
    let owners = owners.swap_remove(0).unwrap_or(Owners::Hashed { queues });
    let steering = Steering::new(owners, queues, ETHERNET_HEADER + VLAN_TAG + usize::from(mtu));
    let port = |(index, seed)| {
        let queue =
            |((wire, card), id): (&SimMember, &usize)| Box::new(SimQueue::new(Rc::clone(wire), *card, *id, index));
        steering.port(index, Bonded::new(members.iter().zip(&ids).map(queue).collect(), seed))
    };
    BondSeed::share_out(BondControl::new(mode, members.len(), mac, vlan, &[]), queues).enumerate().map(port).collect()
}
