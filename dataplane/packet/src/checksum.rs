//! The checksum of IPv4, ICMP and TCP (RFC 1071).

use crate::address::as_v6;
use checksum::word_sum;
use std::net::IpAddr;

/// From this length on, the vectors of `word_sum` repay its call.
const LONG: usize = 128;

/// The sum of bytes that come in pieces of any length.
#[derive(Clone, Copy, Debug, Default)]
pub struct InternetChecksum {
    /// A sum of little-endian words. The byte order does not matter if the result is stored in the same order.
    sum: u64,
    /// An odd number of bytes was added, so the next byte is the second one of a word.
    is_odd: bool,
}

impl InternetChecksum {
    /// The sum of the pseudo-header (RFC 9293, section 3.1; RFC 8200, section 8.1).
    #[inline]
    pub fn of_pseudo_header(source: IpAddr, destination: IpAddr, protocol: u8, len: usize) -> InternetChecksum {
        let addresses = match (source, destination) {
            (IpAddr::V4(source), IpAddr::V4(destination)) => words(&source.octets()) + words(&destination.octets()),
            _ => words(&as_v6(source).octets()) + words(&as_v6(destination).octets()),
        };
        InternetChecksum { sum: addresses, is_odd: false }.with_protocol_and_length(protocol, len)
    }

    /// Adds what a pseudo-header has besides its addresses.
    #[inline]
    pub(crate) fn with_protocol_and_length(self, protocol: u8, len: usize) -> InternetChecksum {
        debug_assert!(!self.is_odd);
        let rest = u64::from((len as u32).swap_bytes()) + (u64::from(protocol) << 8);
        InternetChecksum { sum: self.sum + rest, is_odd: false }
    }

    #[inline]
    pub fn with(self, bytes: &[u8]) -> InternetChecksum {
        let sum = fold(if bytes.len() < LONG { words(bytes) } else { many_words(bytes) });
        let sum = if self.is_odd { sum.swap_bytes() } else { sum };
        InternetChecksum { sum: self.sum + u64::from(sum), is_odd: self.is_odd ^ (bytes.len() % 2 == 1) }
    }

    /// The two bytes for the checksum field.
    pub fn field(self) -> [u8; 2] {
        (!fold(self.sum)).to_le_bytes()
    }

    /// The two bytes for the checksum field, if a card adds the remaining bytes.
    pub(crate) fn partial_field(self) -> [u8; 2] {
        fold(self.sum).to_le_bytes()
    }

    /// Whether the bytes, which include their checksum field, are undamaged.
    pub fn is_valid(self) -> bool {
        fold(self.sum) == u16::MAX
    }
}

/// Sums words of 32 bits.
#[inline]
fn words(bytes: &[u8]) -> u64 {
    let (whole, rest) = bytes.as_chunks::<4>();
    let last = rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
    whole.iter().fold(last, |sum, word| sum.wrapping_add(u64::from(u32::from_le_bytes(*word))))
}

#[inline]
fn many_words(bytes: &[u8]) -> u64 {
    let (pairs, rest) = bytes.as_chunks();
    word_sum(pairs) + words(rest)
}

#[inline]
fn fold(sum: u64) -> u16 {
    let (sum, carry) = (sum as u32).overflowing_add((sum >> 32) as u32);
    let sum = sum + u32::from(carry);
    let (sum, carry) = (sum as u16).overflowing_add((sum >> 16) as u16);
    sum + u16::from(carry)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_bytes_have_the_sum_of_their_short_pieces() {
        let bytes: Vec<u8> = (0..3 * LONG).map(|at| (at * 151) as u8).collect();
        for len in 0..bytes.len() {
            let pieces = bytes[..len].chunks(7).fold(InternetChecksum::default(), InternetChecksum::with);
            assert_eq!(InternetChecksum::default().with(&bytes[..len]).field(), pieces.field(), "{len}");
        }
    }

    #[test]
    fn the_example_of_rfc_1071_has_the_same_sum_wherever_it_is_cut() {
        let bytes = [0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7];
        for first in 0..=8 {
            for second in first..=8 {
                let pieces = [&bytes[..first], &bytes[first..second], &bytes[second..]];
                let sum = pieces.into_iter().fold(InternetChecksum::default(), InternetChecksum::with);
                assert_eq!(sum.partial_field(), [0xdd, 0xf2]);
                assert!(sum.with(&sum.field()).is_valid() && !sum.is_valid());
            }
        }
    }
}
