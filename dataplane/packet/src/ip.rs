//! The headers of IPv4 (RFC 791) and IPv6 (RFC 8200).

use crate::checksum::InternetChecksum;
use std::net::IpAddr;

pub(crate) const ETHERTYPE_IPV4: u16 = 0x0800;
pub(crate) const ETHERTYPE_IPV6: u16 = 0x86dd;
pub(crate) const IPV4_HEADER: usize = 20;
pub(crate) const IPV6_HEADER: usize = 40;
/// The first byte of a header: its version, and its length in words.
pub(crate) const IPV4_WITHOUT_OPTIONS: u8 = 0x45;
/// The flag "more fragments", and the offset of the fragment.
pub(crate) const FRAGMENT_BITS: u16 = 0x3fff;

/// The extension headers of IPv6.
pub(crate) const HOP_BY_HOP_OPTIONS: u8 = 0;
const ROUTING: u8 = 43;
const FRAGMENT: u8 = 44;
const DESTINATION_OPTIONS: u8 = 60;
/// The only option of an extension header that has no length.
const PAD_1: u8 = 0;

/// The number of the protocol that an IP packet carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpProtocol(pub u8);

impl IpProtocol {
    pub const ICMP: IpProtocol = IpProtocol(1);
    pub const TCP: IpProtocol = IpProtocol(6);
    pub const ICMP_V6: IpProtocol = IpProtocol(58);
}

/// Bytes of a header without options, for the version of this address.
pub fn ip_header_len(address: IpAddr) -> usize {
    if address.is_ipv4() { IPV4_HEADER } else { IPV6_HEADER }
}

#[derive(Clone, Copy, Debug)]
pub struct IpPacket<'a> {
    pub source: IpAddr,
    pub destination: IpAddr,
    pub protocol: IpProtocol,
    /// The time to live of IPv4.
    pub hop_limit: u8,
    /// Without options, extension headers, and the padding of the frame.
    pub payload: &'a [u8],
    /// Where the payload begins in the frame.
    pub payload_at: usize,
}

impl IpPacket<'_> {
    /// `at` is the position of `bytes` in their frame.
    #[inline(always)]
    pub(crate) fn decode_v4(bytes: &[u8], at: usize) -> Option<IpPacket<'_>> {
        let fixed = bytes.first_chunk::<IPV4_HEADER>()?;
        let (header_len, len) = (usize::from(fixed[0] & 15) * 4, usize::from(u16_at(fixed, 2)?));
        let (header, payload) = bytes.get(..len)?.split_at_checked(header_len)?;
        let is_whole = u16_at(fixed, 6)? & FRAGMENT_BITS == 0;
        let is_valid = fixed[0] >> 4 == 4 && header_len >= IPV4_HEADER;
        // The usual header has a constant length, so its sum needs no loop.
        let empty = InternetChecksum::default();
        let sum = if header_len == IPV4_HEADER { empty.with(fixed) } else { empty.with(header) };
        (is_whole && is_valid && sum.is_valid()).then_some(IpPacket {
            source: array_at::<4>(fixed, 12)?.into(),
            destination: array_at::<4>(fixed, 16)?.into(),
            protocol: IpProtocol(fixed[9]),
            hop_limit: fixed[8],
            payload,
            payload_at: at + header_len,
        })
    }

    /// `at` is the position of `bytes` in their frame.
    pub(crate) fn decode_v6(bytes: &[u8], at: usize) -> Option<IpPacket<'_>> {
        let (fixed, rest) = bytes.split_first_chunk::<IPV6_HEADER>()?;
        let len = usize::from(u16_at(fixed, 4)?);
        let (mut next, mut payload) = (fixed[6], rest.get(..len)?);
        while matches!(next, HOP_BY_HOP_OPTIONS | ROUTING | DESTINATION_OPTIONS) {
            let [following, units, _, segments_left] = *payload.first_chunk()?;
            let (header, rest) = payload.split_at_checked(8 + 8 * usize::from(units))?;
            let may_skip = if next == ROUTING { segments_left == 0 } else { may_skip_options(&header[2..]) };
            if !may_skip {
                return None;
            }
            (next, payload) = (following, rest);
        }
        (fixed[0] >> 4 == 6 && next != FRAGMENT).then_some(IpPacket {
            source: array_at::<16>(fixed, 8)?.into(),
            destination: array_at::<16>(fixed, 24)?.into(),
            protocol: IpProtocol(next),
            hop_limit: fixed[7],
            payload,
            payload_at: at + IPV6_HEADER + len - payload.len(),
        })
    }

    /// Whether the checksum of TCP, ICMP or ICMPv6 in the payload is right.
    pub fn has_valid_checksum(&self) -> bool {
        let start = match self.protocol {
            IpProtocol::ICMP => InternetChecksum::default(),
            IpProtocol(other) => {
                InternetChecksum::of_pseudo_header(self.source, self.destination, other, self.payload.len())
            }
        };
        start.with(self.payload).is_valid()
    }
}

/// Whether the options of an extension header are well-formed, and a host that does not know them may go on. The two
/// high bits of an option's type say that (RFC 8200, section 4.2).
fn may_skip_options(mut options: &[u8]) -> bool {
    loop {
        options = match options {
            [] => return true,
            [PAD_1, rest @ ..] => rest,
            [kind, len, rest @ ..] if kind >> 6 == 0 && usize::from(*len) <= rest.len() => &rest[usize::from(*len)..],
            _ => return false,
        };
    }
}

#[inline]
pub(crate) fn array_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

#[inline]
pub(crate) fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    array_at(bytes, at).map(u16::from_be_bytes)
}

#[inline]
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    array_at(bytes, at).map(u32::from_be_bytes)
}
