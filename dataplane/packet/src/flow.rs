//! The addresses of a TCP connection, and where frames have them.

use crate::address::{ETHERTYPE_VLAN, as_v6};
use crate::ethernet::{ETHERNET_HEADER, VLAN_TAG};
use crate::ip::{ETHERTYPE_IPV4, ETHERTYPE_IPV6, IPV4_HEADER, IPV6_HEADER, IpPacket, IpProtocol, array_at, u16_at};
use std::hash::{Hash, Hasher};
use std::net::{IpAddr, SocketAddr};

/// The two addresses and two ports of a TCP connection. Both addresses have the same IP version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    pub local: SocketAddr,
    pub remote: SocketAddr,
}

/// One call of the hasher. The derived implementation makes eight, and every received frame is looked up.
impl Hash for Flow {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let mut bytes = [0; 36];
        bytes[..2].copy_from_slice(&self.local.port().to_le_bytes());
        bytes[2..4].copy_from_slice(&self.remote.port().to_le_bytes());
        let len = match (self.local.ip(), self.remote.ip()) {
            (IpAddr::V4(local), IpAddr::V4(remote)) => {
                bytes[4..8].copy_from_slice(&local.octets());
                bytes[8..12].copy_from_slice(&remote.octets());
                12
            }
            (local, remote) => {
                bytes[4..20].copy_from_slice(&as_v6(local).octets());
                bytes[20..].copy_from_slice(&as_v6(remote).octets());
                36
            }
        };
        state.write(&bytes[..len]);
    }
}

impl Flow {
    /// The connection of a received packet. None unless the packet is TCP.
    #[inline]
    pub fn of_received(packet: &IpPacket<'_>) -> Option<Flow> {
        (packet.protocol == IpProtocol::TCP).then_some(Flow {
            local: SocketAddr::new(packet.destination, u16_at(packet.payload, 2)?),
            remote: SocketAddr::new(packet.source, u16_at(packet.payload, 0)?),
        })
    }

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
