//! Builds frames.

use crate::address::{ETHERTYPE_VLAN, Mac, as_v6};
use crate::checksum::InternetChecksum;
use crate::ethernet::{ETHERNET_HEADER, VLAN_TAG};
use crate::exchange::{OutgoingFrame, PayloadPiece, TcpOffload};
use crate::icmp::{Icmp, NEIGHBOR_HOP_LIMIT};
use crate::ip::{ETHERTYPE_IPV4, ETHERTYPE_IPV6, HOP_BY_HOP_OPTIONS, IPV4_HEADER, IPV6_HEADER, IpProtocol};
use crate::tcp::{CHECKSUM_AT, TCP_HEADER, TCP_HEADER_MAX, TcpHeader};
use std::net::IpAddr;

const HEADERS_MAX: usize = ETHERNET_HEADER + VLAN_TAG + IPV6_HEADER + TCP_HEADER_MAX;
/// The default of IANA and of Linux.
const HOP_LIMIT: u8 = 64;
/// Packets are never fragmented, so they need no identification (RFC 6864, section 4.1).
const DONT_FRAGMENT: u8 = 0x40;
/// An extension header with the option Router Alert, which Multicast Listener Discovery needs (RFC 3810, section 5).
const ROUTER_ALERT: [u8; 8] = [IpProtocol::ICMP_V6.0, 0, 5, 2, 0, 0, 1, 0];

/// The addresses of a frame. Both IP addresses have the same version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    pub source_mac: Mac,
    pub destination_mac: Mac,
    pub vlan: Option<u16>,
    pub source: IpAddr,
    pub destination: IpAddr,
}

/// The encoded headers of a frame.
#[derive(Clone, Copy, Debug)]
pub struct Headers {
    bytes: [u8; HEADERS_MAX],
    len: usize,
    offload: Option<TcpOffload>,
}

impl Headers {
    /// `payload` is the one for which the headers were encoded.
    #[inline]
    pub fn frame<'a>(&'a self, payload: &'a [PayloadPiece<'a>]) -> OutgoingFrame<'a> {
        OutgoingFrame { headers: &self.bytes[..self.len], payload, offload: self.offload }
    }

    #[inline]
    fn put<const N: usize>(&mut self, bytes: [u8; N]) {
        self.bytes[self.len..self.len + N].copy_from_slice(&bytes);
        self.len += N;
    }

    #[inline]
    fn ethernet(source: Mac, destination: Mac, vlan: Option<u16>, ethertype: u16) -> Headers {
        let mut headers = Headers { bytes: [0; HEADERS_MAX], len: 0, offload: None };
        headers.put(destination.0);
        headers.put(source.0);
        if let Some(id) = vlan {
            headers.put(ETHERTYPE_VLAN.to_be_bytes());
            headers.put(id.to_be_bytes());
        }
        headers.put(ethertype.to_be_bytes());
        headers
    }
}

impl Envelope {
    /// The headers of a segment, with its checksum.
    pub fn tcp(&self, header: &TcpHeader, payload: &[PayloadPiece<'_>]) -> Headers {
        let (mut headers, at, sum) = self.tcp_without_checksum(header, payload);
        let sum = payload.iter().fold(sum.with(&headers.bytes[at..headers.len]), |sum, piece| sum.with(piece.bytes()));
        headers.bytes[at + CHECKSUM_AT..][..2].copy_from_slice(&sum.field());
        headers
    }

    /// The headers of a segment whose checksum the port completes. With `segment_size`, the port also cuts it.
    #[inline]
    pub fn tcp_offloaded(
        &self,
        header: &TcpHeader,
        payload: &[PayloadPiece<'_>],
        segment_size: Option<u16>,
    ) -> Headers {
        let (mut headers, at, sum) = self.tcp_without_checksum(header, payload);
        headers.bytes[at + CHECKSUM_AT..][..2].copy_from_slice(&sum.partial_field());
        let ip_at = (ETHERNET_HEADER + self.vlan.map_or(0, |_| VLAN_TAG)) as u8;
        headers.offload = Some(TcpOffload { ip_at, tcp_at: at as u8, is_ipv6: self.source.is_ipv6(), segment_size });
        headers
    }

    /// Also returns where the TCP header begins, and the sum of the pseudo-header.
    #[inline]
    fn tcp_without_checksum(
        &self,
        header: &TcpHeader,
        payload: &[PayloadPiece<'_>],
    ) -> (Headers, usize, InternetChecksum) {
        let header_len = TCP_HEADER + header.options.encoded_len();
        let len = header_len + payload.iter().map(|piece| piece.bytes().len()).sum::<usize>();
        let mut headers = self.ip(IpProtocol::TCP.0, HOP_LIMIT, len);
        let at = headers.len;
        headers.len += header_len;
        header.encode(&mut headers.bytes[at..headers.len]);
        (headers, at, InternetChecksum::of_pseudo_header(self.source, self.destination, IpProtocol::TCP.0, len))
    }

    /// The whole frame of a message.
    pub fn icmp(&self, message: &Icmp<'_>) -> Vec<u8> {
        let mut body = message.encode(self.source.is_ipv6());
        let (protocol, start) = if self.source.is_ipv6() {
            let protocol = IpProtocol::ICMP_V6.0;
            (protocol, InternetChecksum::of_pseudo_header(self.source, self.destination, protocol, body.len()))
        } else {
            (IpProtocol::ICMP.0, InternetChecksum::default())
        };
        let field = start.with(&body).field();
        body[2..4].copy_from_slice(&field);
        let (protocol, hop_limit, extension) = match message {
            Icmp::ListenerQuery | Icmp::ListenerReport(_) => (HOP_BY_HOP_OPTIONS, 1, &ROUTER_ALERT[..]),
            Icmp::NeighborSolicitation { .. } | Icmp::NeighborAdvertisement { .. } => {
                (protocol, NEIGHBOR_HOP_LIMIT, &[][..])
            }
            _ => (protocol, HOP_LIMIT, &[][..]),
        };
        let headers = self.ip(protocol, hop_limit, extension.len() + body.len());
        [&headers.bytes[..headers.len], extension, &body].concat()
    }

    /// The headers of Ethernet and IP for a payload of `len` bytes.
    #[inline]
    fn ip(&self, protocol: u8, hop_limit: u8, len: usize) -> Headers {
        let length_field = |len| u16::try_from(len).expect("the payload fits an IP packet").to_be_bytes();
        let ethertype = if self.source.is_ipv4() { ETHERTYPE_IPV4 } else { ETHERTYPE_IPV6 };
        let mut headers = Headers::ethernet(self.source_mac, self.destination_mac, self.vlan, ethertype);
        if let (IpAddr::V4(source), IpAddr::V4(destination)) = (self.source, self.destination) {
            let mut header = [0; IPV4_HEADER];
            let [high, low] = length_field(IPV4_HEADER + len);
            header[..10].copy_from_slice(&[0x45, 0, high, low, 0, 0, DONT_FRAGMENT, 0, hop_limit, protocol]);
            header[12..16].copy_from_slice(&source.octets());
            header[16..].copy_from_slice(&destination.octets());
            let field = InternetChecksum::default().with(&header).field();
            header[10..12].copy_from_slice(&field);
            headers.put(header);
        } else {
            let [high, low] = length_field(len);
            headers.put([0x60, 0, 0, 0, high, low, protocol, hop_limit]);
            headers.put(as_v6(self.source).octets());
            headers.put(as_v6(self.destination).octets());
        }
        headers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::*;

    fn envelopes() -> [Envelope; 2] {
        [("10.0.0.1", "10.0.0.2", None), ("fd00::1", "fd00::2", Some(7))].map(|(source, destination, vlan)| Envelope {
            source_mac: Mac([2, 0, 0, 0, 0, 1]),
            destination_mac: Mac([2, 0, 0, 0, 0, 2]),
            vlan,
            source: source.parse().unwrap(),
            destination: destination.parse().unwrap(),
        })
    }

    fn packet(frame: &[u8]) -> IpPacket<'_> {
        let EthernetPayload::Ip(packet) = EthernetFrame::decode(frame).unwrap().payload else { panic!("not IP") };
        packet
    }

    fn header() -> TcpHeader {
        let options = TcpOptions {
            mss: Some(1460),
            window_scale: Some(7),
            sack_permitted: true,
            timestamps: Some(Timestamps { value: 5, echo: 6 }),
            sack: [(Seq(1), Seq(2)), (Seq(3), Seq(4))].into_iter().collect(),
        };
        let flags = TcpFlags::SYN | TcpFlags::ACK;
        TcpHeader { source_port: 9092, destination_port: 40_000, seq: Seq(8), ack: Seq(9), flags, window: 300, options }
    }

    #[test]
    fn a_segment_is_decoded_as_it_was_encoded_and_any_changed_payload_bit_is_found() {
        let payload = [PayloadPiece::Borrowed(b"odd"), PayloadPiece::Borrowed(b"even")];
        for envelope in envelopes() {
            let mut frame = envelope.tcp(&header(), &payload).frame(&payload).to_vec();
            let segment = TcpSegment::decode(&packet(&frame)).unwrap();
            assert_eq!((segment.header, segment.payload), (header(), &b"oddeven"[..]));
            assert_eq!(&frame[segment.payload_at..], b"oddeven");
            assert!(packet(&frame).has_valid_checksum());
            assert!((0..frame.len()).all(|len| EthernetFrame::decode(&frame[..len]).is_none()));
            *frame.last_mut().unwrap() ^= 4;
            assert!(!packet(&frame).has_valid_checksum());
        }
    }

    #[test]
    fn a_card_that_sums_the_segment_completes_an_offloaded_checksum() {
        let payload = [PayloadPiece::Borrowed(b"payload")];
        for envelope in envelopes() {
            let headers = envelope.tcp_offloaded(&header(), &payload, None);
            let (mut frame, at) = (headers.frame(&payload).to_vec(), usize::from(headers.offload.unwrap().tcp_at));
            let field = InternetChecksum::default().with(&frame[at..]).field();
            frame[at + CHECKSUM_AT..][..2].copy_from_slice(&field);
            assert_eq!(frame, envelope.tcp(&header(), &payload).frame(&payload).to_vec());
        }
    }

    #[test]
    fn the_connection_of_a_plain_frame_is_the_one_that_decoding_finds() {
        for envelope in envelopes() {
            let frame = envelope.tcp(&header(), &[]).frame(&[]).to_vec();
            assert_eq!(Flow::of_plain_frame(&frame).map(Recipient::Owner), Some(Recipient::of(&frame)));
            assert_eq!(Flow::of_plain_frame(&envelope.icmp(&Icmp::EchoRequest(&[0; 40]))), None);
        }
        for (what, at, byte) in [("options", 0, 0x46), ("more fragments", 6, 0x20), ("a later fragment", 7, 1)] {
            let mut frame = envelopes()[0].tcp(&header(), &[]).frame(&[]).to_vec();
            frame[ETHERNET_HEADER + at] = byte;
            assert_eq!(Flow::of_plain_frame(&frame), None, "{what}");
        }
    }

    #[test]
    fn too_big_goes_to_the_owner_of_the_quoted_connection() {
        for envelope in envelopes() {
            let sent = envelope.tcp(&header(), &[]).frame(&[]).to_vec();
            let quoted = &sent[ETHERNET_HEADER + envelope.vlan.map_or(0, |_| VLAN_TAG)..];
            let frame = envelope.icmp(&Icmp::TooBig { mtu: 1280, quoted });
            assert!(packet(&frame).has_valid_checksum());
            let flow = Flow { local: (envelope.source, 9092).into(), remote: (envelope.destination, 40_000).into() };
            assert_eq!(Recipient::of(&frame), Recipient::Owner(flow));
        }
    }

    #[test]
    fn neighbor_discovery_goes_to_every_core() {
        let (envelope, target) = (envelopes()[1], "fd00::9".parse().unwrap());
        let mac = Some(envelope.source_mac);
        for message in [
            Icmp::NeighborSolicitation { target, source_mac: mac },
            Icmp::NeighborAdvertisement { target, mac, is_solicited: true, overrides: false },
            Icmp::ListenerQuery,
        ] {
            let frame = envelope.icmp(&message);
            assert_eq!((Icmp::decode(&packet(&frame)), Recipient::of(&frame)), (Some(message), Recipient::EveryCore));
            assert!(packet(&frame).has_valid_checksum());
        }
    }
}
