//! Ethernet II frames, with at most one VLAN tag (IEEE 802.1Q).

use crate::address::{ETHERTYPE_VLAN, Mac};
use crate::arp::{Arp, ETHERTYPE_ARP};
use crate::ip::{ETHERTYPE_IPV4, ETHERTYPE_IPV6, IpPacket, u16_at};

/// Bytes of the header without a VLAN tag.
pub const ETHERNET_HEADER: usize = 14;
/// Bytes that a VLAN tag adds to the header.
pub const VLAN_TAG: usize = 4;

/// Returns the ethertype after any VLAN tag, and where the IP header begins if the frame has one.
#[inline]
pub(crate) fn ip_position(frame: &[u8]) -> Option<(u16, usize)> {
    let is_tagged = u16_at(frame, ETHERNET_HEADER - 2)? == ETHERTYPE_VLAN;
    let ip_at = ETHERNET_HEADER + if is_tagged { VLAN_TAG } else { 0 };
    Some((u16_at(frame, ip_at - 2)?, ip_at))
}

#[derive(Clone, Copy, Debug)]
pub struct EthernetFrame<'a> {
    pub destination: Mac,
    pub source: Mac,
    /// A tag with id 0 only has a priority, and counts as no tag.
    pub vlan: Option<u16>,
    pub payload: EthernetPayload<'a>,
}

#[derive(Clone, Copy, Debug)]
pub enum EthernetPayload<'a> {
    Arp(Arp),
    Ip(IpPacket<'a>),
    /// Another protocol.
    Other,
}

impl EthernetFrame<'_> {
    /// None if a header is malformed or damaged, or if the frame has a fragment of an IP packet.
    #[inline]
    pub fn decode(bytes: &[u8]) -> Option<EthernetFrame<'_>> {
        let (destination, rest) = bytes.split_first_chunk()?;
        let (source, rest) = rest.split_first_chunk()?;
        let (mut ethertype, mut rest) = rest.split_first_chunk()?;
        let mut vlan = None;
        if u16::from_be_bytes(*ethertype) == ETHERTYPE_VLAN {
            let (tag, tagged) = rest.split_first_chunk()?;
            vlan = Some(u16::from_be_bytes(*tag) & 0xfff).filter(|id| *id != 0);
            (ethertype, rest) = tagged.split_first_chunk()?;
        }
        let at = bytes.len() - rest.len();
        let payload = match u16::from_be_bytes(*ethertype) {
            ETHERTYPE_IPV4 => EthernetPayload::Ip(IpPacket::decode_v4(rest, at)?),
            ETHERTYPE_IPV6 => EthernetPayload::Ip(IpPacket::decode_v6(rest, at)?),
            ETHERTYPE_ARP => EthernetPayload::Arp(Arp::decode(rest)?),
            _ => EthernetPayload::Other,
        };
        Some(EthernetFrame { destination: Mac(*destination), source: Mac(*source), vlan, payload })
    }
}
