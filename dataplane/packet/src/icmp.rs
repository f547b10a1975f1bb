//! The messages of ICMP (RFC 792), ICMPv6 (RFC 4443), Neighbor Discovery (RFC 4861) and Multicast Listener Discovery
//! (RFC 3810) that a server needs.

use crate::address::Mac;
use crate::flow::Flow;
use crate::ip::{IPV6_HEADER, IpPacket, IpProtocol, array_at, u16_at, u32_at};
use crate::sequence::Seq;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

const ECHO_REPLY: u8 = 0;
const UNREACHABLE: u8 = 3;
const FRAGMENTATION_NEEDED: u8 = 4;
const ECHO_REQUEST: u8 = 8;
const PACKET_TOO_BIG: u8 = 2;
const ECHO_REQUEST_V6: u8 = 128;
const ECHO_REPLY_V6: u8 = 129;
const LISTENER_QUERY: u8 = 130;
const NEIGHBOR_SOLICITATION: u8 = 135;
const NEIGHBOR_ADVERTISEMENT: u8 = 136;
const LISTENER_REPORT: u8 = 143;

const SOURCE_LINK_LAYER_ADDRESS: u8 = 1;
const TARGET_LINK_LAYER_ADDRESS: u8 = 2;
const SOLICITED: u8 = 0x40;
const OVERRIDE: u8 = 0x20;
/// The record of a report that means: all packets of this group are wanted.
const MODE_IS_EXCLUDE: u8 = 2;
/// No router has forwarded a packet that has this hop limit.
pub(crate) const NEIGHBOR_HOP_LIMIT: u8 = 255;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Icmp<'a> {
    /// The identifier, the sequence number and the data.
    EchoRequest(&'a [u8]),
    EchoReply(&'a [u8]),
    /// A TCP segment did not fit a link (RFC 1191, RFC 8201). `quoted` is its beginning, with the IP header. An old
    /// router gives the MTU 0.
    TooBig {
        mtu: u32,
        quoted: &'a [u8],
    },
    NeighborSolicitation {
        target: Ipv6Addr,
        source_mac: Option<Mac>,
    },
    NeighborAdvertisement {
        target: Ipv6Addr,
        mac: Option<Mac>,
        is_solicited: bool,
        overrides: bool,
    },
    /// A router asks for the multicast groups of this host.
    ListenerQuery,
    /// This host wants the packets of the group.
    ListenerReport(Ipv6Addr),
}

impl<'a> Icmp<'a> {
    /// None for other messages and for invalid ones. Does not look at the checksum.
    pub fn decode(packet: &IpPacket<'a>) -> Option<Icmp<'a>> {
        let ([kind, code, _, _], body) = packet.payload.split_first_chunk()?;
        let (word, rest) = body.split_first_chunk::<4>()?;
        let is_on_link = packet.hop_limit == NEIGHBOR_HOP_LIMIT;
        let target = || array_at::<16>(rest, 0).map(Ipv6Addr::from).filter(|target| !target.is_multicast());
        Some(match (packet.source, packet.protocol, *kind, *code) {
            (IpAddr::V4(_), IpProtocol::ICMP, ECHO_REQUEST, 0)
            | (IpAddr::V6(_), IpProtocol::ICMP_V6, ECHO_REQUEST_V6, 0) => Icmp::EchoRequest(body),
            (IpAddr::V4(_), IpProtocol::ICMP, ECHO_REPLY, 0)
            | (IpAddr::V6(_), IpProtocol::ICMP_V6, ECHO_REPLY_V6, 0) => Icmp::EchoReply(body),
            (IpAddr::V4(_), IpProtocol::ICMP, UNREACHABLE, FRAGMENTATION_NEEDED) => {
                Icmp::TooBig { mtu: u16_at(word, 2)?.into(), quoted: rest }
            }
            (IpAddr::V6(_), IpProtocol::ICMP_V6, PACKET_TOO_BIG, _) => {
                Icmp::TooBig { mtu: u32::from_be_bytes(*word), quoted: rest }
            }
            (IpAddr::V6(_), IpProtocol::ICMP_V6, LISTENER_QUERY, _) => Icmp::ListenerQuery,
            (IpAddr::V6(_), IpProtocol::ICMP_V6, NEIGHBOR_SOLICITATION, 0) if is_on_link => {
                let source_mac = link_layer_address(rest.get(16..)?, SOURCE_LINK_LAYER_ADDRESS)?;
                Icmp::NeighborSolicitation { target: target()?, source_mac }
            }
            (IpAddr::V6(_), IpProtocol::ICMP_V6, NEIGHBOR_ADVERTISEMENT, 0) if is_on_link => {
                Icmp::NeighborAdvertisement {
                    target: target()?,
                    mac: link_layer_address(rest.get(16..)?, TARGET_LINK_LAYER_ADDRESS)?,
                    is_solicited: word[0] & SOLICITED != 0,
                    overrides: word[0] & OVERRIDE != 0,
                }
            }
            _ => return None,
        })
    }

    /// The connection and the sequence number of the segment that `TooBig` quotes. This host has sent that segment.
    pub fn quoted_segment(&self) -> Option<(Flow, Seq)> {
        let Icmp::TooBig { quoted, .. } = self else { return None };
        let first = quoted.first()?;
        let (local, remote, protocol, len): (IpAddr, IpAddr, _, _) = match first >> 4 {
            4 => (array_at::<4>(quoted, 12)?.into(), array_at::<4>(quoted, 16)?.into(), quoted[9], (first & 15) * 4),
            6 => (array_at::<16>(quoted, 8)?.into(), array_at::<16>(quoted, 24)?.into(), quoted[6], IPV6_HEADER as u8),
            _ => return None,
        };
        let tcp = quoted.get(usize::from(len)..).filter(|_| IpProtocol(protocol) == IpProtocol::TCP)?;
        let (local, remote) = (SocketAddr::new(local, u16_at(tcp, 0)?), SocketAddr::new(remote, u16_at(tcp, 2)?));
        Some((Flow { local, remote }, Seq(u32_at(tcp, 4)?)))
    }

    /// The message with a checksum of zero.
    pub(crate) fn encode(&self, is_ipv6: bool) -> Vec<u8> {
        let start = |kind, kind_v6| [if is_ipv6 { kind_v6 } else { kind }, 0, 0, 0];
        let neighbor = |kind, flags, target: &Ipv6Addr, option, mac: &Option<Mac>| {
            let option = mac.map(|mac| [&[option, 1][..], &mac.0].concat()).unwrap_or_default();
            [&[kind, 0, 0, 0, flags, 0, 0, 0][..], &target.octets(), &option].concat()
        };
        match self {
            Icmp::EchoRequest(body) => [&start(ECHO_REQUEST, ECHO_REQUEST_V6)[..], body].concat(),
            Icmp::EchoReply(body) => [&start(ECHO_REPLY, ECHO_REPLY_V6)[..], body].concat(),
            Icmp::TooBig { mtu, quoted } => {
                let start = if is_ipv6 { [PACKET_TOO_BIG, 0, 0, 0] } else { [UNREACHABLE, FRAGMENTATION_NEEDED, 0, 0] };
                [&start[..], &mtu.to_be_bytes(), quoted].concat()
            }
            Icmp::NeighborSolicitation { target, source_mac } => {
                neighbor(NEIGHBOR_SOLICITATION, 0, target, SOURCE_LINK_LAYER_ADDRESS, source_mac)
            }
            Icmp::NeighborAdvertisement { target, mac, is_solicited, overrides } => {
                let flags = (u8::from(*is_solicited) * SOLICITED) | (u8::from(*overrides) * OVERRIDE);
                neighbor(NEIGHBOR_ADVERTISEMENT, flags, target, TARGET_LINK_LAYER_ADDRESS, mac)
            }
            Icmp::ListenerQuery => [&[LISTENER_QUERY][..], &[0; 27]].concat(),
            Icmp::ListenerReport(group) => {
                [&[LISTENER_REPORT, 0, 0, 0, 0, 0, 0, 1, MODE_IS_EXCLUDE, 0, 0, 0][..], &group.octets()].concat()
            }
        }
    }
}

/// Finds an option of Neighbor Discovery. None if the options are malformed (RFC 4861, section 4.6).
fn link_layer_address(mut options: &[u8], wanted: u8) -> Option<Option<Mac>> {
    let mut found = None;
    while let [kind, units, ..] = options {
        let (option, rest) = options.split_at_checked(8 * usize::from(*units)).filter(|_| *units > 0)?;
        if *kind == wanted {
            found = array_at(option, 2).map(Mac);
        }
        options = rest;
    }
    Some(found)
}
