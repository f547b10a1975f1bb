//! The headers of Ethernet, LACP, ARP, IPv4, IPv6, ICMP and TCP.

use crate::depth::reached;
use crate::memory::without_allocation;
use packet::{
    Arp, ETHERNET_HEADER, Envelope, EthernetFrame, EthernetPayload, Flow, Icmp, InternetChecksum, IpPacket, IpProtocol,
    LacpEnd, Lacpdu, Mac, PayloadPiece, Recipient, Seq, SlowMessage, TcpFlags, TcpHeader, TcpOptions, TcpSegment,
    Timestamps, VLAN_TAG,
};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(crate) const NODE_MAC: Mac = Mac([2, 0, 0, 0, 0, 2]);
pub(crate) const PEER_MAC: Mac = Mac([2, 0, 0, 0, 0, 9]);
pub(crate) const NODE_PORT: u16 = 9092;
pub(crate) const PEER_PORT: u16 = 40000;
const NODE_V4: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);
const PEER_V4: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 9);
const NODE_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 2);
const PEER_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 9);

/// The addresses of a frame from the peer to the node.
pub(crate) fn to_node(is_ipv6: bool) -> Envelope {
    let (source, destination): (IpAddr, IpAddr) =
        if is_ipv6 { (PEER_V6.into(), NODE_V6.into()) } else { (PEER_V4.into(), NODE_V4.into()) };
    Envelope { source_mac: PEER_MAC, destination_mac: NODE_MAC, vlan: None, source, destination }
}

pub(crate) fn tcp_frame(envelope: &Envelope, header: &TcpHeader, payload: &[u8]) -> Vec<u8> {
    let payload = [PayloadPiece::Borrowed(payload)];
    envelope.tcp(header, &payload).frame(&payload).to_vec()
}

pub(crate) fn ip_packet(frame: &[u8]) -> Option<IpPacket<'_>> {
    match EthernetFrame::decode(frame)?.payload {
        EthernetPayload::Ip(packet) => Some(packet),
        _ => None,
    }
}

/// Makes the checksums of a mutated frame valid, so that the frame gets past them.
pub(crate) fn mend_checksums(frame: &mut [u8]) {
    let at = ETHERNET_HEADER + if frame.get(12..14) == Some(&[0x81, 0]) { VLAN_TAG } else { 0 };
    let header_len = frame.get(at).map_or(0, |first| 4 * usize::from(first & 15));
    if frame.get(at - 2..at) == Some(&[8, 0]) {
        put_checksum(frame, at..at + header_len, 10, InternetChecksum::default());
    }
    let Some(packet) = ip_packet(frame) else { return };
    let (IpPacket { source, destination, protocol, payload_at, .. }, len) = (packet, packet.payload.len());
    let pseudo_header = InternetChecksum::of_pseudo_header(source, destination, protocol.0, len);
    let start = if protocol == IpProtocol::ICMP { InternetChecksum::default() } else { pseudo_header };
    put_checksum(frame, payload_at..payload_at + len, if protocol == IpProtocol::TCP { 16 } else { 2 }, start);
}

fn put_checksum(frame: &mut [u8], covered: std::ops::Range<usize>, field: usize, start: InternetChecksum) {
    if let Some(bytes) = frame.get_mut(covered).filter(|bytes| bytes.len() >= field + 2) {
        bytes[field..field + 2].fill(0);
        let sum = start.with(bytes).field();
        bytes[field..field + 2].copy_from_slice(&sum);
    }
}

/// A frame, as it is and with valid checksums.
pub fn ethernet_frame(data: &[u8]) {
    if let Some(message) = without_allocation(|| SlowMessage::decode(data)) {
        assert_eq!(SlowMessage::decode(&message.frame(PEER_MAC)), Some(message));
        reached();
    }
    let mut mended = data.to_vec();
    mend_checksums(&mut mended);
    for bytes in [data, &mended] {
        let (frame, recipient) = without_allocation(|| (EthernetFrame::decode(bytes), Recipient::of(bytes)));
        let Some(frame) = frame else { continue };
        match frame.payload {
            EthernetPayload::Arp(arp) => {
                let again = arp.frame(frame.destination, frame.vlan);
                let again = EthernetFrame::decode(&again).expect("an encoded frame is valid");
                assert!(matches!(again.payload, EthernetPayload::Arp(same) if same == arp) && again.vlan == frame.vlan);
                assert_eq!(recipient, Recipient::EveryCore);
                reached();
            }
            EthernetPayload::Ip(packet) => check_packet(bytes, &frame, &packet, recipient),
            EthernetPayload::Other => {}
        }
    }
}

/// What was decoded lies where the decoder says, and is the same after it was encoded and decoded again.
fn check_packet(bytes: &[u8], frame: &EthernetFrame<'_>, packet: &IpPacket<'_>, recipient: Recipient) {
    assert!(bytes[packet.payload_at..].starts_with(packet.payload));
    let (segment, message, _) =
        without_allocation(|| (TcpSegment::decode(packet), Icmp::decode(packet), packet.has_valid_checksum()));
    let IpPacket { source, destination, .. } = *packet;
    let envelope = Envelope {
        source_mac: frame.source,
        destination_mac: frame.destination,
        vlan: frame.vlan,
        source,
        destination,
    };
    // The encoder pads options, so the longest packets would become too long.
    if packet.payload.len() > 65_000 {
        return;
    }
    if let Some(segment) = segment {
        assert!(bytes[segment.payload_at..].starts_with(segment.payload));
        assert_eq!(Some(recipient), Flow::of_received(packet).map(Recipient::Owner));
        let encoded = tcp_frame(&envelope, &segment.header, segment.payload);
        let packet = ip_packet(&encoded).filter(IpPacket::has_valid_checksum).expect("an encoded frame is valid");
        let mut again = TcpSegment::decode(&packet).expect("an encoded segment is valid");
        assert!(segment.header.options.sack.as_slice().starts_with(again.header.options.sack.as_slice()));
        again.header.options.sack = segment.header.options.sack;
        assert_eq!((again.header, again.payload), (segment.header, segment.payload));
        reached();
    }
    if let Some(message) = message {
        without_allocation(|| message.quoted_segment());
        let encoded = envelope.icmp(&message);
        let packet = ip_packet(&encoded).filter(IpPacket::has_valid_checksum).expect("an encoded frame is valid");
        assert_eq!(Icmp::decode(&packet), Some(message));
        reached();
    }
}

/// A frame of each kind, with and without a VLAN tag.
pub fn ethernet_frame_seeds() -> Vec<Vec<u8>> {
    let end = LacpEnd { system: PEER_MAC, key: 1, port: 2, ..LacpEnd::default() };
    let slow = [SlowMessage::Lacp(Lacpdu { actor: end, partner: end }), SlowMessage::Marker([7; 12])];
    let slow = slow.map(|message| message.frame(PEER_MAC).to_vec());
    [None, Some(100)].into_iter().flat_map(frames_of_each_kind).chain(slow).collect()
}

pub(crate) fn frames_of_each_kind(vlan: Option<u16>) -> Vec<Vec<u8>> {
    let arp =
        |is_request, sender| Arp { is_request, sender_mac: PEER_MAC, sender, target_mac: NODE_MAC, target: NODE_V4 };
    let arps = [arp(true, PEER_V4), arp(false, PEER_V4), arp(true, NODE_V4)];
    let mut frames: Vec<Vec<u8>> = arps.iter().map(|arp| arp.frame(NODE_MAC, vlan)).collect();
    let timestamps = Some(Timestamps { value: 7, echo: 9 });
    let syn =
        TcpOptions { mss: Some(1460), window_scale: Some(7), sack_permitted: true, timestamps, ..Default::default() };
    let sack = (1..4).map(|block| (Seq(2000 * block), Seq(2000 * block + 1000))).collect();
    let ack = TcpOptions { timestamps, sack, ..Default::default() };
    let plain = TcpHeader { source_port: PEER_PORT, destination_port: NODE_PORT, window: 9000, ..Default::default() };
    for is_ipv6 in [false, true] {
        let envelope = Envelope { vlan, ..to_node(is_ipv6) };
        frames.push(tcp_frame(
            &envelope,
            &TcpHeader { flags: TcpFlags::SYN, options: syn, source_port: 7, ..plain },
            &[],
        ));
        frames.push(tcp_frame(&envelope, &TcpHeader { flags: TcpFlags::ACK, options: ack, ..plain }, b"some data"));
        let back = Envelope { source: envelope.destination, destination: envelope.source, vlan: None, ..envelope };
        let quoted = tcp_frame(&back, &TcpHeader { source_port: NODE_PORT, destination_port: PEER_PORT, ..plain }, &[]);
        let too_big = Icmp::TooBig { mtu: 1300, quoted: &quoted[ETHERNET_HEADER..] };
        let messages = [Icmp::EchoRequest(b"id12 and data"), Icmp::EchoReply(b"id12"), too_big];
        frames.extend(messages.iter().map(|message| envelope.icmp(message)));
    }
    let mac = Some(PEER_MAC);
    let advertisement = |target| Icmp::NeighborAdvertisement { target, mac, is_solicited: false, overrides: true };
    let solicitation = Icmp::NeighborSolicitation { target: NODE_V6, source_mac: mac };
    let messages = [solicitation, advertisement(PEER_V6), advertisement(NODE_V6), Icmp::ListenerQuery];
    frames.extend(messages.iter().map(|message| Envelope { vlan, ..to_node(true) }.icmp(message)));
    frames
}
