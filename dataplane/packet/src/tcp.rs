//! The TCP header (RFC 9293, section 3.1) with the options of RFC 7323 and RFC 2018.

use crate::ip::{IpPacket, IpProtocol, u16_at, u32_at};
use crate::sequence::Seq;
use std::fmt;
use std::ops::BitOr;

/// Bytes of a header without options.
pub const TCP_HEADER: usize = 20;
pub(crate) const TCP_HEADER_MAX: usize = 60;
pub(crate) const CHECKSUM_AT: usize = 16;

const END_OF_OPTIONS: u8 = 0;
const NO_OPERATION: u8 = 1;
const MSS: u8 = 2;
const WINDOW_SCALE: u8 = 3;
const SACK_PERMITTED: u8 = 4;
const SACK: u8 = 5;
const TIMESTAMPS: u8 = 8;

/// The control bits.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct TcpFlags(pub u8);

impl TcpFlags {
    pub const FIN: TcpFlags = TcpFlags(1);
    pub const SYN: TcpFlags = TcpFlags(2);
    pub const RST: TcpFlags = TcpFlags(4);
    pub const PSH: TcpFlags = TcpFlags(8);
    pub const ACK: TcpFlags = TcpFlags(16);

    /// Whether one of these bits is set.
    pub fn has(self, flags: TcpFlags) -> bool {
        self.0 & flags.0 != 0
    }
}

impl BitOr for TcpFlags {
    type Output = TcpFlags;

    fn bitor(self, other: TcpFlags) -> TcpFlags {
        TcpFlags(self.0 | other.0)
    }
}

/// As tcpdump prints them.
impl fmt::Debug for TcpFlags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let set = "FSRP.UEW".chars().enumerate().filter(|(bit, _)| self.0 >> bit & 1 == 1);
        write!(f, "[{}]", set.map(|(_, letter)| letter).collect::<String>())
    }
}

/// TSval and TSecr (RFC 7323, section 3.2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timestamps {
    pub value: u32,
    pub echo: u32,
}

/// The left and right edges of up to four blocks (RFC 2018, section 3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SackBlocks {
    blocks: [(Seq, Seq); 4],
    count: u8,
}

impl SackBlocks {
    #[inline]
    pub fn as_slice(&self) -> &[(Seq, Seq)] {
        &self.blocks[..usize::from(self.count)]
    }
}

/// Takes the first four blocks.
impl FromIterator<(Seq, Seq)> for SackBlocks {
    fn from_iter<I: IntoIterator<Item = (Seq, Seq)>>(blocks: I) -> SackBlocks {
        let mut taken = SackBlocks::default();
        for (place, block) in taken.blocks.iter_mut().zip(blocks) {
            *place = block;
            taken.count += 1;
        }
        taken
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TcpOptions {
    pub mss: Option<u16>,
    pub window_scale: Option<u8>,
    pub sack_permitted: bool,
    pub timestamps: Option<Timestamps>,
    /// The encoder leaves out the last blocks if they do not fit.
    pub sack: SackBlocks,
}

impl TcpOptions {
    /// Skips unknown options and options with a wrong length. An impossible length ends the list, as in Linux.
    #[inline(always)]
    fn decode(mut bytes: &[u8]) -> TcpOptions {
        let mut options = TcpOptions::default();
        // Nearly all segments have only timestamps, in the layout of RFC 7323, appendix A.
        if let [NO_OPERATION, NO_OPERATION, TIMESTAMPS, 10, words @ ..] = bytes
            && let ([value, echo], []) = words.as_chunks()
        {
            options.timestamps =
                Some(Timestamps { value: u32::from_be_bytes(*value), echo: u32::from_be_bytes(*echo) });
            return options;
        }
        while let [kind, rest @ ..] = bytes {
            if *kind == NO_OPERATION {
                bytes = rest;
                continue;
            }
            let len = rest.first().map_or(0, |len| usize::from(*len));
            let Some(value) = bytes.get(2..len).filter(|_| *kind != END_OF_OPTIONS) else { break };
            let word = |at| u32_at(value, at).unwrap_or_default();
            match (*kind, value) {
                (MSS, [high, low]) => options.mss = Some(u16::from_be_bytes([*high, *low])),
                (WINDOW_SCALE, [shift]) => options.window_scale = Some(*shift),
                (SACK_PERMITTED, []) => options.sack_permitted = true,
                (TIMESTAMPS, _) if value.len() == 8 => {
                    options.timestamps = Some(Timestamps { value: word(0), echo: word(4) });
                }
                (SACK, _) if value.len().is_multiple_of(8) => {
                    options.sack = (0..value.len()).step_by(8).map(|at| (Seq(word(at)), Seq(word(at + 4)))).collect();
                }
                _ => {}
            }
            bytes = &bytes[len..];
        }
        options
    }

    /// Bytes of the options without SACK blocks, and how many blocks fit behind them.
    fn layout(&self) -> (usize, usize) {
        let words = usize::from(self.mss.is_some())
            + usize::from(self.window_scale.is_some())
            + if self.timestamps.is_some() { 3 } else { usize::from(self.sack_permitted) };
        (4 * words, self.sack.as_slice().len().min((TCP_HEADER_MAX - TCP_HEADER - 4 * words - 4) / 8))
    }

    /// Bytes that the options take in a header.
    pub fn encoded_len(&self) -> usize {
        match self.layout() {
            (len, 0) => len,
            (len, blocks) => len + 4 + 8 * blocks,
        }
    }

    #[inline]
    fn encode(&self, mut put: impl FnMut([u8; 4])) {
        if let Some([high, low]) = self.mss.map(u16::to_be_bytes) {
            put([MSS, 4, high, low]);
        }
        let [first, second] = if self.sack_permitted { [SACK_PERMITTED, 2] } else { [NO_OPERATION; 2] };
        if let Some(Timestamps { value, echo }) = self.timestamps {
            put([first, second, TIMESTAMPS, 10]);
            put(value.to_be_bytes());
            put(echo.to_be_bytes());
        } else if self.sack_permitted {
            put([NO_OPERATION, NO_OPERATION, first, second]);
        }
        if let Some(shift) = self.window_scale {
            put([NO_OPERATION, WINDOW_SCALE, 3, shift]);
        }
        if let (_, blocks @ 1..) = self.layout() {
            put([NO_OPERATION, NO_OPERATION, SACK, 2 + 8 * blocks as u8]);
            for (left, right) in &self.sack.as_slice()[..blocks] {
                put(left.0.to_be_bytes());
                put(right.0.to_be_bytes());
            }
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TcpHeader {
    pub source_port: u16,
    pub destination_port: u16,
    pub seq: Seq,
    pub ack: Seq,
    pub flags: TcpFlags,
    /// Not scaled.
    pub window: u16,
    pub options: TcpOptions,
}

impl TcpHeader {
    /// Fills the bytes, which have the length of the header. The checksum is zero.
    #[inline]
    pub(crate) fn encode(&self, bytes: &mut [u8]) {
        let data_offset = (bytes.len() as u8 / 4) << 4;
        let mut words = bytes.as_chunks_mut::<4>().0.iter_mut();
        let mut put = |word| *words.next().expect("the bytes have the length of the header") = word;
        put((u32::from(self.source_port) << 16 | u32::from(self.destination_port)).to_be_bytes());
        put(self.seq.0.to_be_bytes());
        put(self.ack.0.to_be_bytes());
        put([data_offset, self.flags.0, (self.window >> 8) as u8, self.window as u8]);
        put([0; 4]);
        self.options.encode(put);
    }
}

/// A received segment.
#[derive(Clone, Copy, Debug)]
pub struct TcpSegment<'a> {
    pub header: TcpHeader,
    pub payload: &'a [u8],
    /// Where the payload begins in the frame.
    pub payload_at: usize,
}

impl<'a> TcpSegment<'a> {
    /// None if the packet has another protocol or a malformed header. Does not look at the checksum.
    #[inline(always)]
    pub fn decode(packet: &IpPacket<'a>) -> Option<TcpSegment<'a>> {
        let fixed = packet.payload.first_chunk::<TCP_HEADER>().filter(|_| packet.protocol == IpProtocol::TCP)?;
        let len = usize::from(fixed[12] >> 4) * 4;
        let header = TcpHeader {
            source_port: u16_at(fixed, 0)?,
            destination_port: u16_at(fixed, 2)?,
            seq: Seq(u32_at(fixed, 4)?),
            ack: Seq(u32_at(fixed, 8)?),
            flags: TcpFlags(fixed[13]),
            window: u16_at(fixed, 14)?,
            options: TcpOptions::decode(packet.payload.get(TCP_HEADER..len)?),
        };
        Some(TcpSegment { header, payload: &packet.payload[len..], payload_at: packet.payload_at + len })
    }

    /// SEG.LEN: the sequence numbers that the segment takes, with those of SYN and FIN.
    pub fn sequence_len(&self) -> u64 {
        let flags = self.header.flags;
        self.payload.len() as u64 + u64::from(flags.has(TcpFlags::SYN)) + u64::from(flags.has(TcpFlags::FIN))
    }
}
