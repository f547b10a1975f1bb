//! ARP for IPv4 over Ethernet (RFC 826).

use crate::address::{ETHERTYPE_VLAN, Mac};
use crate::parts::joined;
use std::net::Ipv4Addr;

pub(crate) const ETHERTYPE_ARP: u16 = 0x0806;
/// Ethernet, IPv4, the lengths of their addresses, and the high byte of the operation.
const START: [u8; 7] = [0, 1, 8, 0, 6, 4, 0];
const REQUEST: u8 = 1;
const REPLY: u8 = 2;
/// Reverse ARP (RFC 903).
const ETHERTYPE_RARP: u16 = 0x8035;
const REVERSE_REQUEST: u8 = 3;

/// A broadcast from which all switches learn where `mac` is. It is a request of Reverse ARP, as hypervisors send for a
/// guest that has moved. That names no IP address, so it cannot take one from another host.
pub fn location_frame(mac: Mac, vlan: Option<u16>) -> [u8; 64] {
    let tag = vlan.map(|id| [ETHERTYPE_VLAN, id].map(u16::to_be_bytes));
    let tag = tag.as_ref().map_or(&[][..], |tag| tag.as_flattened());
    let ethertype = ETHERTYPE_RARP.to_be_bytes();
    joined(&[&Mac::BROADCAST.0, &mac.0, tag, &ethertype, &START, &[REVERSE_REQUEST], &mac.0, &[0; 4], &mac.0])
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arp {
    pub is_request: bool,
    pub sender_mac: Mac,
    /// 0.0.0.0 in a probe (RFC 5227, section 2.1.1).
    pub sender: Ipv4Addr,
    pub target_mac: Mac,
    pub target: Ipv4Addr,
}

impl Arp {
    pub(crate) fn decode(bytes: &[u8]) -> Option<Arp> {
        let (operation, rest) = bytes.strip_prefix(&START)?.split_first()?;
        let (sender_mac, rest) = rest.split_first_chunk()?;
        let (sender, rest) = rest.split_first_chunk::<4>()?;
        let (target_mac, rest) = rest.split_first_chunk()?;
        let target = rest.first_chunk::<4>()?;
        [REQUEST, REPLY].contains(operation).then(|| Arp {
            is_request: *operation == REQUEST,
            sender_mac: Mac(*sender_mac),
            sender: (*sender).into(),
            target_mac: Mac(*target_mac),
            target: (*target).into(),
        })
    }

    /// The whole frame, from `sender_mac`.
    pub fn frame(&self, destination: Mac, vlan: Option<u16>) -> Vec<u8> {
        let tag = vlan.into_iter().flat_map(|id| [ETHERTYPE_VLAN, id]);
        let types: Vec<u8> = tag.chain([ETHERTYPE_ARP]).flat_map(u16::to_be_bytes).collect();
        [&destination.0[..], &self.sender_mac.0, &types, &self.encode()].concat()
    }

    fn encode(&self) -> Vec<u8> {
        let operation = [if self.is_request { REQUEST } else { REPLY }];
        let (sender, target) = (self.sender.octets(), self.target.octets());
        [&START[..], &operation, &self.sender_mac.0, &sender, &self.target_mac.0, &target].concat()
    }
}
