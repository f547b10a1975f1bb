//! What a port and the TCP stack give each other.

use arena::BufferRef;
use std::ops::Range;

/// What a port does in place of the CPU when it sends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offloads {
    /// The port completes TCP checksums.
    pub checksum: bool,
    /// The port cuts a long TCP segment into frames. This needs `checksum`.
    pub segmentation: bool,
}

/// A whole Ethernet frame without its CRC.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedFrame<'a> {
    pub bytes: &'a [u8],
    /// The port vouches for the TCP checksum. The field itself may be incomplete if the sender is on the same host.
    pub is_checked: bool,
}

/// The frames that a port has received at once.
pub trait Burst {
    /// The number of frames.
    fn count(&self) -> usize;

    /// Panics unless `index` is below `count`.
    fn frame(&self, index: usize) -> ReceivedFrame<'_>;
}

impl Burst for [Vec<u8>] {
    fn count(&self) -> usize {
        self.len()
    }

    fn frame(&self, index: usize) -> ReceivedFrame<'_> {
        ReceivedFrame { bytes: &self[index], is_checked: false }
    }
}

/// A part of a frame's payload.
#[derive(Clone, Debug)]
pub enum PayloadPiece<'a> {
    /// The port has to copy these bytes.
    Borrowed(&'a [u8]),
    /// The port may keep a reference to this range of the buffer until the card has sent it.
    Shared(&'a BufferRef, Range<usize>),
}

impl PayloadPiece<'_> {
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        match self {
            PayloadPiece::Borrowed(bytes) => bytes,
            PayloadPiece::Shared(buffer, range) => &buffer[range.clone()],
        }
    }
}

/// What the port has to do for a TCP segment. The checksum field holds the sum of the pseudo-header, with the length of
/// the whole segment, as in virtio. The checksum of the IPv4 header is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TcpOffload {
    /// Where the IP header begins in the frame.
    pub ip_at: u8,
    /// Where the TCP header begins. It ends with `OutgoingFrame::headers`.
    pub tcp_at: u8,
    pub is_ipv6: bool,
    /// The payload bytes of each frame, if the port has to cut the segment.
    pub segment_size: Option<u16>,
}

/// A frame to send: its headers, and then its payload.
#[derive(Clone, Copy, Debug)]
pub struct OutgoingFrame<'a> {
    pub headers: &'a [u8],
    /// At most `OutgoingFrame::PIECES_MAX`. None of them is empty.
    pub payload: &'a [PayloadPiece<'a>],
    /// Only if the port has said that it can do this.
    pub offload: Option<TcpOffload>,
}

impl OutgoingFrame<'_> {
    /// Pieces of one frame's payload.
    pub const PIECES_MAX: usize = 32;

    /// A frame that is complete in one piece.
    pub fn whole(bytes: &[u8]) -> OutgoingFrame<'_> {
        OutgoingFrame { headers: bytes, payload: &[], offload: None }
    }

    /// The headers, and then each piece of the payload.
    #[inline]
    pub fn parts(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(self.headers).chain(self.payload.iter().map(PayloadPiece::bytes))
    }

    /// A copy of the frame in one piece.
    pub fn to_vec(&self) -> Vec<u8> {
        self.parts().collect::<Vec<_>>().concat()
    }
}

/// Takes frames to send.
pub trait Transmit {
    /// Returns false, and takes nothing, if there is no room for the frame now. The caller tries again in a later turn.
    fn send(&mut self, frame: &OutgoingFrame<'_>) -> bool;
}

impl Transmit for Vec<Vec<u8>> {
    fn send(&mut self, frame: &OutgoingFrame<'_>) -> bool {
        self.push(frame.to_vec());
        true
    }
}
