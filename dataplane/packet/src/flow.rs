//! The addresses of a TCP connection, and where frames have them.

use crate::address::as_v6;
use crate::ethernet::ip_position;
use crate::ip::{
    ETHERTYPE_IPV4, ETHERTYPE_IPV6, FRAGMENT_BITS, IPV4_HEADER, IPV4_WITHOUT_OPTIONS, IPV6_HEADER, IpPacket,
    IpProtocol, array_at, u16_at,
};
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
        Flow::of_plain_frame(headers).map(|flow| Flow { local: flow.remote, remote: flow.local })
    }

    /// The connection of a received frame, without a check of its lengths and checksums. None unless TCP directly
    /// follows the fixed header of an IP packet that is no fragment.
    #[inline]
    pub fn of_plain_frame(frame: &[u8]) -> Option<Flow> {
        let (ethertype, ip_at) = ip_position(frame)?;
        let ip = frame.get(ip_at..)?;
        let flow = |source: IpAddr, destination: IpAddr, tcp_at| {
            let local = SocketAddr::new(destination, u16_at(ip, tcp_at + 2)?);
            Some(Flow { local, remote: SocketAddr::new(source, u16_at(ip, tcp_at)?) })
        };
        let is_tcp = |at| ip.get(at) == Some(&IpProtocol::TCP.0);
        match ethertype {
            ETHERTYPE_IPV4 if is_tcp(9) && ip[0] == IPV4_WITHOUT_OPTIONS && u16_at(ip, 6)? & FRAGMENT_BITS == 0 => {
                flow(array_at::<4>(ip, 12)?.into(), array_at::<4>(ip, 16)?.into(), IPV4_HEADER)
            }
            ETHERTYPE_IPV6 if is_tcp(6) => {
                flow(array_at::<16>(ip, 8)?.into(), array_at::<16>(ip, 24)?.into(), IPV6_HEADER)
            }
            _ => None,
        }
    }
}
