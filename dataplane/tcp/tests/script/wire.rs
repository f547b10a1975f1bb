//! Turns fields into frames, and frames into fields. This code shares nothing with `dataplane/packet`, so a mistake
//! there cannot hide itself.

use super::text::{Fields, Outcome, number};
use std::net::{IpAddr, Ipv6Addr};

/// The subject's TCP port.
pub const SUBJECT_PORT: u16 = 9092;

/// The fields that `encode` reads.
pub const ENCODED: &str = "kind from to from_mac to_mac vlan pad cut hops version ip_header ip_len ip_options ip_checksum \
    fragment extension checksum port to_port seq ack len win mss ws sackok ts echo sack options offset reserved urgent \
    target mac solicited override mtu";
/// The fields that a frame of the subject can have.
pub const DECODED: &str = "kind from to from_mac to_mac vlan hops size df port from_port seq ack len win psh ecn mss ws \
    sackok ts echo sack isn_step target mac solicited override";

/// A name, with its IPv4 address and its IPv6 address.
const HOSTS: [(&str, &str, &str); 10] = [
    ("subject", "10.0.0.2", "fd00::2"),
    ("peer", "10.0.0.9", "fd00::9"),
    ("gateway", "10.0.0.1", "fd00::1"),
    ("other", "10.0.0.119", "fd00::77"),
    ("remote", "192.0.2.7", "2001:db8::7"),
    ("none", "0.0.0.0", "::"),
    ("all", "224.0.0.1", "ff02::1"),
    ("broadcast", "10.0.0.255", "ff02::1"),
    ("subject-group", "224.0.0.2", "ff02::1:ff00:2"),
    ("peer-group", "224.0.0.9", "ff02::1:ff00:9"),
];
const MACS: [(&str, [u8; 6]); 9] = [
    ("subject", [2, 0, 0, 0, 0, 2]),
    ("peer", [2, 0, 0, 0, 0, 9]),
    ("gateway", [2, 0, 0, 0, 0, 1]),
    ("other", [2, 0, 0, 0, 0, 0x77]),
    ("none", [0; 6]),
    ("broadcast", [0xff; 6]),
    ("all", [0x33, 0x33, 0, 0, 0, 1]),
    ("subject-group", [0x33, 0x33, 0xff, 0, 0, 2]),
    ("peer-group", [0x33, 0x33, 0xff, 0, 0, 9]),
];
/// The letters of TCP's flags, as tcpdump prints them.
const FLAGS: [(char, u8); 8] = [('S', 2), ('F', 1), ('R', 4), ('P', 8), ('U', 32), ('E', 64), ('W', 128), ('.', 16)];
const ARP_START: [u8; 7] = [0, 1, 8, 0, 6, 4, 0];
const PING_ID: [u8; 4] = [0x12, 0x34, 0, 7];
const TCP: u8 = 6;

pub fn host(name: &str, is_ipv6: bool) -> IpAddr {
    let (_, v4, v6) = HOSTS.iter().find(|host| host.0 == name).unwrap_or_else(|| panic!("there is no host {name}"));
    if is_ipv6 { v6 } else { v4 }.parse().unwrap()
}

pub fn mac(name: &str) -> [u8; 6] {
    MACS.iter().find(|mac| mac.0 == name).unwrap_or_else(|| panic!("there is no MAC address {name}")).1
}

fn host_bytes(name: &str, is_ipv6: bool) -> Vec<u8> {
    match host(name, is_ipv6) {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

fn host_name(bytes: &[u8]) -> String {
    let known = HOSTS.iter().find(|host| host_bytes(host.0, bytes.len() == 16) == bytes);
    let v6 = || <[u8; 16]>::try_from(bytes).ok().map(|bytes| Ipv6Addr::from(bytes).to_string());
    known.map(|host| host.0.to_owned()).or_else(v6).unwrap_or_else(|| format!("{bytes:?}"))
}

fn mac_name(bytes: &[u8]) -> String {
    MACS.iter().find(|mac| mac.1 == bytes).map_or_else(|| format!("{bytes:02x?}"), |mac| mac.0.to_owned())
}

/// The bytes that every stream has from this sequence number on. The first byte of a stream has the number 1.
pub fn stream_bytes(first: i64, len: usize) -> Vec<u8> {
    (first..).take(len).map(|seq| (seq.rem_euclid(251) + seq.div_euclid(251)) as u8).collect()
}

pub fn is_tcp(fields: &Fields) -> bool {
    !fields.kind().starts_with(|c: char| c.is_ascii_lowercase())
}

pub fn checksum(parts: &[&[u8]]) -> u16 {
    let word = |pair: &[u8]| u64::from(pair[0]) << 8 | u64::from(*pair.get(1).unwrap_or(&0));
    let sum: u64 = parts.concat().chunks(2).map(word).sum();
    !(((sum + 0xfffe) % 0xffff + 1) as u16)
}

/// `addresses` are the source and the destination. ICMP for IPv4 has no pseudo-header.
fn upper_checksum(addresses: &[u8], protocol: u8, bytes: &[u8]) -> u16 {
    let pseudo_header = [addresses, &[0, protocol], &(bytes.len() as u16).to_be_bytes()].concat();
    checksum(&[if protocol == 1 { &[] } else { &pseudo_header }, bytes])
}

fn hex(text: Option<&str>) -> Vec<u8> {
    let text = text.unwrap_or_default();
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

fn be16(value: i64) -> [u8; 2] {
    (value as u16).to_be_bytes()
}

fn be32(value: i64) -> [u8; 4] {
    (value as u32).to_be_bytes()
}

/// Builds a frame of the peer. Sequence numbers are absolute.
pub fn encode(fields: &Fields, payload: &[u8], is_ipv6: bool) -> Vec<u8> {
    let name = |field| fields.get(field).unwrap();
    let icmp = |message: &[u8]| ip_packet(fields, if is_ipv6 { 58 } else { 1 }, message, is_ipv6);
    let packet = match fields.kind() {
        kind @ ("arp-request" | "arp-reply") => {
            let operation = [if kind == "arp-request" { 1 } else { 2 }];
            let (sender, target) = (host_bytes(name("from"), false), host_bytes(name("target"), false));
            let target_mac = mac(if kind == "arp-request" { "none" } else { "subject" });
            [&ARP_START[..], &operation, &mac(name("from_mac")), &sender, &target_mac, &target].concat()
        }
        "ping" => icmp(&[&[if is_ipv6 { 128 } else { 8 }, 0, 0, 0], &PING_ID, payload].concat()),
        "too-big" => icmp(&too_big(fields, is_ipv6)),
        kind @ ("solicit" | "advert") => {
            let (message, option) = if kind == "solicit" { (135, 1) } else { (136, 2) };
            let flags = u8::from(fields.has("solicited")) << 6 | u8::from(fields.has("override")) << 5;
            let option = fields.get("mac").map(|name| [&[option, 1][..], &mac(name)].concat()).unwrap_or_default();
            let start = [message, 0, 0, 0, flags, 0, 0, 0];
            icmp(&[&start[..], &host_bytes(name("target"), true), &option, &hex(fields.get("options"))].concat())
        }
        _ => ip_packet(fields, TCP, &tcp_segment(fields, payload), is_ipv6),
    };
    let tag = fields.number("vlan").map(|id| [[0x81, 0], be16(id)].concat()).unwrap_or_default();
    let ip_ethertype = if is_ipv6 { 0x86dd } else { 0x0800 };
    let ethertype = be16(if fields.kind().starts_with("arp") { 0x0806 } else { ip_ethertype });
    let mut frame = [&mac(name("to_mac"))[..], &mac(name("from_mac")), &tag, &ethertype, &packet].concat();
    let change = fields.number("pad").unwrap_or(0) - fields.number("cut").unwrap_or(0);
    frame.resize((frame.len() as i64 + change) as usize, 0xee);
    frame
}

/// The gateway quotes the headers of a full-sized segment of the subject.
fn too_big(fields: &Fields, is_ipv6: bool) -> Vec<u8> {
    let mut quoted = Fields::parse(&format!("kind=. from=subject port={SUBJECT_PORT} win=1000"));
    for (name, outer) in [("to", "target"), ("to_port", "port"), ("seq", "seq")] {
        quoted.set(name, fields.get(outer).unwrap());
    }
    let packet = ip_packet(&quoted, TCP, &tcp_segment(&quoted, &[0; 1440]), is_ipv6);
    let start = if is_ipv6 { [2, 0, 0, 0] } else { [3, 4, 0, 0] };
    [&start, &be32(fields.number("mtu").unwrap()), &packet[..if is_ipv6 { 200 } else { 28 }]].concat()
}

fn ip_packet(fields: &Fields, protocol: u8, payload: &[u8], is_ipv6: bool) -> Vec<u8> {
    let value = |name, default| fields.number(name).unwrap_or(default);
    let addresses = ["from", "to"].map(|name| host_bytes(fields.get(name).unwrap(), is_ipv6)).concat();
    let mut payload = payload.to_vec();
    let sum = upper_checksum(&addresses, protocol, &payload);
    let sum = fields.get("checksum").map_or(sum, |how| if how == "zero" { 0 } else { sum ^ 0x100 });
    let at = if protocol == TCP { 16 } else { 2 };
    payload[at..at + 2].copy_from_slice(&sum.to_be_bytes());
    let (hops, options) = (value("hops", 255) as u8, hex(fields.get("ip_options")));
    if is_ipv6 {
        let extension = if fields.has("extension") { [&[protocol, 0], &options[..]].concat() } else { Vec::new() };
        let len = be16(value("ip_len", (extension.len() + payload.len()) as i64));
        let next = value("extension", protocol.into()) as u8;
        let start = [(value("version", 6) << 4) as u8, 0, 0, 0, len[0], len[1], next, hops];
        return [&start[..], &addresses, &extension, &payload].concat();
    }
    let first = (value("version", 4) << 4 | value("ip_header", 5 + options.len() as i64 / 4)) as u8;
    let len = be16(value("ip_len", (20 + options.len() + payload.len()) as i64));
    let start = [[first, 0], len, [0, 1], be16(value("fragment", 0x4000)), [hops, protocol], [0, 0]].concat();
    let mut header = [start, addresses, options].concat();
    let sum = checksum(&[&header]) ^ u16::from(fields.has("ip_checksum"));
    header[10..12].copy_from_slice(&sum.to_be_bytes());
    [header, payload].concat()
}

fn tcp_segment(fields: &Fields, payload: &[u8]) -> Vec<u8> {
    let value = |name| fields.number(name).unwrap_or(0);
    let mut options = hex(fields.get("options"));
    let mut option = |name, kind, body: &[u8]| {
        if fields.has(name) {
            options.extend([&[kind, 2 + body.len() as u8], body].concat());
        }
    };
    option("mss", 2, &be16(value("mss")));
    option("ws", 3, &[value("ws") as u8]);
    option("sackok", 4, &[]);
    option("ts", 8, &[be32(value("ts")), be32(value("echo"))].concat());
    let edges = fields.get("sack").into_iter().flat_map(|blocks| blocks.split([':', ',']));
    option("sack", 5, &edges.flat_map(|edge| be32(number(edge))).collect::<Vec<u8>>());
    options.resize(options.len().next_multiple_of(4), 0);
    let flags = FLAGS.iter().filter(|(letter, _)| fields.kind().contains(*letter)).map(|(_, bit)| bit).sum();
    let offset = fields.number("offset").unwrap_or(5 + options.len() as i64 / 4);
    let ports = [be16(value("port")), be16(value("to_port"))].concat();
    let numbers = [be32(value("seq")), be32(value("ack"))].concat();
    let rest = [[(offset << 4 | value("reserved")) as u8, flags], be16(value("win")), [0, 0], be16(value("urgent"))];
    [&ports, &numbers, &rest.concat(), &options, payload].concat()
}

fn unsigned(bytes: &[u8]) -> usize {
    bytes.iter().fold(0, |value, byte| value << 8 | usize::from(*byte))
}

fn require(holds: bool, otherwise: &str) -> Outcome {
    if holds { Ok(()) } else { Err(format!("the subject sent a frame with {otherwise}")) }
}

/// Checks a frame of the subject, and returns its fields and its TCP payload. Sequence numbers are absolute.
pub fn decode(frame: &[u8]) -> Outcome<(Fields, &[u8])> {
    let mut fields = Fields::parse("kind=unknown");
    fields.set("to_mac", mac_name(&frame[..6]));
    fields.set("from_mac", mac_name(&frame[6..12]));
    let mut rest = &frame[12..];
    if rest.starts_with(&[0x81, 0]) {
        fields.set("vlan", unsigned(&rest[2..4]));
        rest = &rest[4..];
    }
    let (ethertype, packet) = rest.split_at(2);
    let (addresses, protocol, body) = match unsigned(ethertype) {
        0x0800 => {
            let (header, body) = packet[..unsigned(&packet[2..4])].split_at(4 * usize::from(packet[0] & 15));
            require(header[0] >> 4 == 4 && checksum(&[header]) == 0, "a bad IPv4 header")?;
            fields.extend(&Fields::parse(if header[6] & 0x40 == 0 { "" } else { "df" }));
            fields.set("hops", header[8]);
            fields.set("size", header.len() + body.len());
            (&header[12..20], header[9], body)
        }
        0x86dd => {
            let body = &packet[40..40 + unsigned(&packet[4..6])];
            require(packet[0] >> 4 == 6, "a bad IPv6 header")?;
            fields.set("hops", packet[7]);
            fields.set("size", 40 + body.len());
            let (protocol, body) = if packet[6] == 0 { (body[0], &body[8..]) } else { (packet[6], body) };
            (&packet[8..40], protocol, body)
        }
        _ => {
            require(ethertype == [8, 6] && packet.starts_with(&ARP_START), "an unknown protocol")?;
            fields.set("kind", if packet[7] == 1 { "arp-request" } else { "arp-reply" });
            fields.set("mac", mac_name(&packet[8..14]));
            fields.set("from", host_name(&packet[14..18]));
            fields.set("target", host_name(&packet[24..28]));
            return Ok((fields, &[]));
        }
    };
    fields.set("from", host_name(&addresses[..addresses.len() / 2]));
    fields.set("to", host_name(&addresses[addresses.len() / 2..]));
    require(upper_checksum(addresses, protocol, body) == 0, "a bad checksum")?;
    let payload = if protocol == TCP { decode_tcp(body, &mut fields)? } else { decode_icmp(body, &mut fields)? };
    Ok((fields, payload))
}

fn decode_icmp(message: &[u8], fields: &mut Fields) -> Outcome<&'static [u8]> {
    match message[0] {
        0 | 129 => {
            let data = &message[8..];
            require(message[4..8] == PING_ID && data == stream_bytes(0, data.len()), "a wrong echo")?;
            fields.set("kind", "pong");
            fields.set("len", data.len());
        }
        kind @ (135 | 136) => {
            fields.set("kind", if kind == 135 { "solicit" } else { "advert" });
            fields.set("target", host_name(&message[8..24]));
            for (name, _) in [("solicited", 0x40), ("override", 0x20)].iter().filter(|(_, bit)| message[4] & bit != 0) {
                fields.set(name, "");
            }
            if let Some(option) = message[24..].chunks(8).find(|option| option[..2] == [kind - 134, 1]) {
                fields.set("mac", mac_name(&option[2..]));
            }
        }
        143 => fields.set("kind", "report"),
        other => fields.set("kind", format!("icmp-{other}")),
    }
    Ok(&[])
}

fn decode_tcp<'a>(segment: &'a [u8], fields: &mut Fields) -> Outcome<&'a [u8]> {
    let (header, payload) = segment.split_at(4 * usize::from(segment[12] >> 4));
    require(header[12] & 15 == 0, "reserved bits")?;
    let letters: String = FLAGS.iter().filter(|(_, bit)| header[13] & bit != 0).map(|(letter, _)| letter).collect();
    fields.set("kind", letters.replace(['P', 'E', 'W'], ""));
    fields.extend(&Fields::parse(if letters.contains('P') { "psh" } else { "" }));
    fields.extend(&Fields::parse(if letters.contains(['E', 'W']) { "ecn" } else { "" }));
    for (name, at) in [("from_port", 0..2), ("port", 2..4), ("seq", 4..8), ("win", 14..16)] {
        fields.set(name, unsigned(&header[at]));
    }
    if letters.contains('.') {
        fields.set("ack", unsigned(&header[8..12]));
    }
    fields.set("len", payload.len());
    let mut options = &header[20..];
    while let [kind @ 1..=255, rest @ ..] = options {
        let len = if *kind == 1 { 1 } else { usize::from(rest[0]) };
        let body = options.get(2..len).unwrap_or_default();
        match (kind, len) {
            (1, _) => {}
            (2, 4) => fields.set("mss", unsigned(body)),
            (3, 3) => fields.set("ws", body[0]),
            (4, 2) => fields.set("sackok", ""),
            (5, 10 | 18 | 26 | 34) => {
                let block = |edges: &[u8]| format!("{}:{}", unsigned(&edges[..4]), unsigned(&edges[4..]));
                fields.set("sack", body.chunks(8).map(block).collect::<Vec<_>>().join(","));
            }
            (8, 10) => {
                fields.set("ts", unsigned(&body[..4]));
                fields.set("echo", unsigned(&body[4..]));
            }
            _ => require(false, "a malformed option")?,
        }
        options = &options[len..];
    }
    Ok(payload)
}
