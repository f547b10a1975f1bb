//! Ethernet II frames, with at most one VLAN tag (IEEE 802.1Q).

use crate::address::{Flow, Mac};
use crate::arp::{Arp, ETHERTYPE_ARP};
use crate::ip::{ETHERTYPE_IPV4, ETHERTYPE_IPV6, IPV4_HEADER, IPV6_HEADER, IpPacket, IpProtocol, array_at, u16_at};
use std::net::{IpAddr, SocketAddr};

/// Bytes of the header without a VLAN tag.
pub const ETHERNET_HEADER: usize = 14;
/// Bytes that a VLAN tag adds to the header.
pub const VLAN_TAG: usize = 4;
pub(crate) const ETHERTYPE_VLAN: u16 = 0x8100;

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

impl Flow {
    /// The connection of a frame that this node sends, from its headers alone. None unless the frame has a TCP segment.
    /// The node's own segments have neither IP options nor extension headers.
    pub fn of_sent(headers: &[u8]) -> Option<Flow> {
        let is_tagged = u16_at(headers, ETHERNET_HEADER - 2)? == ETHERTYPE_VLAN;
        let ip_at = ETHERNET_HEADER + if is_tagged { VLAN_TAG } else { 0 };
        let ip = headers.get(ip_at..)?;
        let (protocol, source, destination, tcp_at): (_, IpAddr, IpAddr, _) = match u16_at(headers, ip_at - 2)? {
            ETHERTYPE_IPV4 => (*ip.get(9)?, array_at::<4>(ip, 12)?.into(), array_at::<4>(ip, 16)?.into(), IPV4_HEADER),
            ETHERTYPE_IPV6 => (*ip.get(6)?, array_at::<16>(ip, 8)?.into(), array_at::<16>(ip, 24)?.into(), IPV6_HEADER),
            _ => return None,
        };
        (IpProtocol(protocol) == IpProtocol::TCP).then_some(Flow {
            local: SocketAddr::new(source, u16_at(ip, tcp_at)?),
            remote: SocketAddr::new(destination, u16_at(ip, tcp_at + 2)?),
        })
    }
}
