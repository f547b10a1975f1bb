//! Recognizes the frames that continue a TCP segment, without decoding them.
//!
//! A *run* is a row of consecutive segments of one connection whose headers are equal, as for generic receive offload
//! (GRO) in Linux. Only these fields may differ: the length, the identification of IPv4, the sequence number, PSH and
//! the checksums.

use crate::checksum::InternetChecksum;
use crate::ethernet::{ETHERNET_HEADER, VLAN_TAG, ip_position};
use crate::exchange::ReceivedFrame;
use crate::ip::{ETHERTYPE_IPV4, IPV4_HEADER, IPV4_WITHOUT_OPTIONS, IPV6_HEADER, IpProtocol, u16_at, u32_at};
use crate::sequence::Seq;
use crate::tcp::{CHECKSUM_AT, TCP_HEADER, TcpFlags, TcpSegment};
use std::ops::Range;

/// So many bytes of two frames are compared at once. They cover a VLAN tag, IPv6 and TCP with timestamps. A shorter
/// frame is in no run.
const COMPARED: usize = 96;
/// Bytes of the timestamps with their padding. A frame of a run has options of this length, or none.
const TIMESTAMP_OPTION: usize = 12;

/// Where the fields are in their headers.
const IPV4_LENGTH_AT: usize = 2;
const IPV4_IDENTIFICATION_AT: usize = 4;
const IPV4_CHECKSUM_AT: usize = 10;
const IPV4_ADDRESSES_AT: usize = 12;
const IPV6_LENGTH_AT: usize = 4;
const IPV6_NEXT_HEADER_AT: usize = 6;
const IPV6_ADDRESSES_AT: usize = 8;
const SEQ_AT: usize = 4;
const FLAGS_AT: usize = 13;

/// Where the headers of a frame are.
#[derive(Debug)]
struct Layout {
    /// The bits that all frames of a run share.
    mask: [u8; COMPARED],
    is_ipv4: bool,
    ip_at: u8,
    /// Both IP addresses lie directly before the TCP header.
    addresses_at: u8,
    tcp_at: u8,
    payload_at: u8,
}

/// By whether a frame has a VLAN tag, whether it has IPv4, and whether it has TCP options.
static LAYOUTS: [[[Layout; 2]; 2]; 2] = [Layout::all(ETHERNET_HEADER), Layout::all(ETHERNET_HEADER + VLAN_TAG)];

impl Layout {
    const fn all(ip_at: usize) -> [[Layout; 2]; 2] {
        [
            [Layout::new(ip_at, false, 0), Layout::new(ip_at, false, TIMESTAMP_OPTION)],
            [Layout::new(ip_at, true, 0), Layout::new(ip_at, true, TIMESTAMP_OPTION)],
        ]
    }

    const fn new(ip_at: usize, is_ipv4: bool, options_len: usize) -> Layout {
        let addresses_at = ip_at + if is_ipv4 { IPV4_ADDRESSES_AT } else { IPV6_ADDRESSES_AT };
        let tcp_at = tcp_position(ip_at, is_ipv4);
        let payload_at = tcp_at + TCP_HEADER + options_len;
        assert!(payload_at < COMPARED, "each frame of a run has payload");
        let mut mask = [u8::MAX; COMPARED];
        if is_ipv4 {
            clear(&mut mask, ip_at + IPV4_LENGTH_AT, 2);
            clear(&mut mask, ip_at + IPV4_IDENTIFICATION_AT, 2);
            clear(&mut mask, ip_at + IPV4_CHECKSUM_AT, 2);
        } else {
            clear(&mut mask, ip_at + IPV6_LENGTH_AT, 2);
        }
        clear(&mut mask, tcp_at + SEQ_AT, 4);
        mask[tcp_at + FLAGS_AT] = !TcpFlags::PSH.0;
        clear(&mut mask, tcp_at + CHECKSUM_AT, 2);
        clear(&mut mask, payload_at, COMPARED - payload_at);
        Layout {
            mask,
            is_ipv4,
            ip_at: ip_at as u8,
            addresses_at: addresses_at as u8,
            tcp_at: tcp_at as u8,
            payload_at: payload_at as u8,
        }
    }
}

const fn clear(mask: &mut [u8; COMPARED], at: usize, len: usize) {
    let mut index = at;
    while index < at + len {
        mask[index] = 0;
        index += 1;
    }
}

#[inline]
const fn tcp_position(ip_at: usize, is_ipv4: bool) -> usize {
    ip_at + if is_ipv4 { IPV4_HEADER } else { IPV6_HEADER }
}

/// What the next frame of a run has to look like.
#[derive(Clone, Debug)]
pub struct SegmentRun<'a> {
    first: &'a [u8; COMPARED],
    layout: &'static Layout,
    next: Seq,
}

impl<'a> SegmentRun<'a> {
    /// Whether the segment is plain data of which more is likely to follow. A sender sets PSH when it has no more.
    #[inline]
    pub fn may_begin_with(segment: &TcpSegment<'_>) -> bool {
        let header = &segment.header;
        header.flags == TcpFlags::ACK && !segment.payload.is_empty() && header.options.sack.as_slice().is_empty()
    }

    /// `segment` was decoded from `frame`. None if the frame is short or padded, or has IP options, extension headers or
    /// unusual TCP options.
    #[inline]
    pub fn begin(frame: &'a [u8], segment: &TcpSegment<'_>) -> Option<SegmentRun<'a>> {
        debug_assert!(SegmentRun::may_begin_with(segment));
        let first = frame.first_chunk::<COMPARED>()?;
        let (ethertype, ip_at) = ip_position(first)?;
        let is_ipv4 = ethertype == ETHERTYPE_IPV4;
        let is_plain = match is_ipv4 {
            true => first[ip_at] == IPV4_WITHOUT_OPTIONS,
            false => IpProtocol(first[ip_at + IPV6_NEXT_HEADER_AT]) == IpProtocol::TCP,
        };
        let has_options = segment.payload_at > tcp_position(ip_at, is_ipv4) + TCP_HEADER;
        let layout = &LAYOUTS[usize::from(ip_at > ETHERNET_HEADER)][usize::from(is_ipv4)][usize::from(has_options)];
        let is_padded = segment.payload_at + segment.payload.len() < frame.len();
        let fits = is_plain && !is_padded && segment.payload_at == layout.payload_at.into();
        fits.then_some(SegmentRun { first, layout, next: segment.header.seq + segment.payload.len() as u64 })
    }

    /// The source TCP port of a frame that continues some run. For other frames, the result means nothing.
    #[inline]
    pub fn source_port_of(frame: &[u8]) -> Option<u16> {
        let start = frame.first_chunk::<COMPARED>()?;
        let (ethertype, ip_at) = ip_position(start)?;
        u16_at(start, tcp_position(ip_at, ethertype == ETHERTYPE_IPV4))
    }

    /// Adds the frame if it continues the run and is undamaged. Returns where its payload is, which is not empty.
    #[inline]
    pub fn extend(&mut self, frame: ReceivedFrame<'_>) -> Option<Range<usize>> {
        let start = frame.bytes.first_chunk::<COMPARED>()?;
        if u32_at(start, usize::from(self.layout.tcp_at) + SEQ_AT)? != self.next.0 {
            return None;
        }
        let payload = usize::from(self.layout.payload_at)..frame.bytes.len();
        if !self.has_same_headers(start) || !self.has_valid_ip_header(frame.bytes) {
            return None;
        }
        if !frame.is_checked && !self.has_valid_tcp_checksum(frame.bytes) {
            return None;
        }
        self.next = self.next + payload.len() as u64;
        Some(payload)
    }

    #[inline]
    fn has_same_headers(&self, start: &[u8; COMPARED]) -> bool {
        let word = |bytes: &[u8; COMPARED], index: usize| u64::from_ne_bytes(bytes.as_chunks().0[index]);
        let changes = |index| (word(start, index) ^ word(self.first, index)) & word(&self.layout.mask, index);
        (0..COMPARED / size_of::<u64>()).fold(0, |all, index| all | changes(index)) == 0
    }

    /// Whether the packet ends with the frame, and the checksum of IPv4 is right.
    #[inline]
    fn has_valid_ip_header(&self, frame: &[u8]) -> bool {
        let packet = &frame[self.layout.ip_at.into()..];
        let length = |at| u16_at(packet, at).map(usize::from);
        if self.layout.is_ipv4 {
            InternetChecksum::default().with(&packet[..IPV4_HEADER]).is_valid()
                && length(IPV4_LENGTH_AT) == Some(packet.len())
        } else {
            length(IPV6_LENGTH_AT) == Some(packet.len() - IPV6_HEADER)
        }
    }

    #[inline]
    fn has_valid_tcp_checksum(&self, frame: &[u8]) -> bool {
        let len = frame.len() - usize::from(self.layout.tcp_at);
        let sum = InternetChecksum::default().with_protocol_and_length(IpProtocol::TCP.0, len);
        sum.with(&frame[self.layout.addresses_at.into()..]).is_valid()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::*;

    const LEN: usize = 151;

    /// Two consecutive frames for each layout. The sequence numbers wrap between them.
    fn pairs() -> impl Iterator<Item = [Vec<u8>; 2]> {
        (0..8).map(|kind| {
            let addresses = if kind & 1 == 0 { ["10.0.0.1", "10.0.0.2"] } else { ["fd00::1", "fd00::2"] };
            let [source, destination] = addresses.map(|address| address.parse().unwrap());
            let vlan = (kind & 2 == 0).then_some(7);
            let envelope =
                Envelope { source_mac: Mac([2; 6]), destination_mac: Mac([4; 6]), vlan, source, destination };
            let options = TcpOptions { timestamps: (kind & 4 == 0).then(Timestamps::default), ..TcpOptions::default() };
            let payload = [PayloadPiece::Borrowed(&[9; LEN])];
            [Seq(u32::MAX), Seq(u32::MAX) + LEN as u64].map(|seq| {
                let header = TcpHeader { source_port: 77, seq, flags: TcpFlags::ACK, options, ..TcpHeader::default() };
                envelope.tcp(&header, &payload).frame(&payload).to_vec()
            })
        })
    }

    fn run_of(frame: &[u8]) -> SegmentRun<'_> {
        let EthernetPayload::Ip(packet) = EthernetFrame::decode(frame).unwrap().payload else { panic!("not IP") };
        SegmentRun::begin(frame, &TcpSegment::decode(&packet).unwrap()).unwrap()
    }

    fn joins(first: &[u8], bytes: &[u8], is_checked: bool) -> bool {
        run_of(first).extend(ReceivedFrame { bytes, is_checked }).is_some()
    }

    /// The frame with each single bit changed, with the position and the value of that bit.
    fn changes(frame: &[u8]) -> impl Iterator<Item = (usize, u8, Vec<u8>)> {
        (0..frame.len()).flat_map(|at| (0..8).map(move |shift| (at, 1 << shift))).map(|(at, bit)| {
            let mut changed = frame.to_vec();
            changed[at] ^= bit;
            (at, bit, changed)
        })
    }

    #[test]
    fn the_next_segment_joins_once() {
        for [first, second] in pairs() {
            let mut run = run_of(&first);
            let frame = ReceivedFrame { bytes: &second, is_checked: false };
            assert_eq!(SegmentRun::source_port_of(&second), Some(77));
            assert_eq!(run.extend(frame), Some(second.len() - LEN..second.len()));
            assert_eq!(run.extend(frame), None);
        }
    }

    #[test]
    fn no_damaged_cut_or_padded_frame_joins() {
        for [first, second] in pairs() {
            assert!(changes(&second).all(|(_, _, changed)| !joins(&first, &changed, false)));
            assert!((0..second.len()).all(|len| !joins(&first, &second[..len], true)));
            assert!(!joins(&first, &[&second[..], &[0]].concat(), true));
        }
    }

    #[test]
    fn only_push_the_identification_and_the_checksums_may_differ() {
        for [first, second] in pairs() {
            let layout = run_of(&first).layout;
            let [ip, tcp] = [layout.ip_at, layout.tcp_at].map(usize::from);
            for (at, bit, mut changed) in changes(&second) {
                if layout.is_ipv4 {
                    changed[ip + 10..ip + 12].fill(0);
                    let field = InternetChecksum::default().with(&changed[ip..tcp]).field();
                    changed[ip + 10..ip + 12].copy_from_slice(&field);
                }
                let is_free_in_ip = layout.is_ipv4 && [ip + 4, ip + 5, ip + 10, ip + 11].contains(&at);
                let is_free_in_tcp = [tcp + 16, tcp + 17].contains(&at) || (at == tcp + 13 && bit == TcpFlags::PSH.0);
                let may_differ = is_free_in_ip || is_free_in_tcp || at >= second.len() - LEN;
                assert_eq!(joins(&first, &changed, true), may_differ, "bit {bit} of byte {at}, {layout:?}");
            }
        }
    }
}
