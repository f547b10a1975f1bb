//! Puts segments into frames, with the offloads that the port has.

use crate::options::StackOptions;
use packet::{Envelope, Flow, Mac, Offloads, PayloadPiece, TcpFlags, TcpHeader, TcpSegment, Transmit};
use std::collections::VecDeque;

/// Payload bytes of a frame that the port cuts into segments. With its headers it stays below 64 KiB.
const SEGMENTATION_BYTES_MAX: u64 = 65_000;
/// Drivers limit how many segments they make of one frame, and refuse very short ones.
const SEGMENTS_PER_FRAME_MAX: u64 = 64;
const SEGMENTATION_MSS_MIN: u64 = 256;
/// Replies without a connection that may wait for the port. Further ones are dropped, and their peers try again.
const REPLIES_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct SegmentWriter {
    mac: Mac,
    vlan: Option<u16>,
    offloads: Offloads,
    /// Segments that no connection sends again: resets, and the answers with SYN cookies.
    replies: VecDeque<(Flow, Mac, TcpHeader)>,
    are_replies_late: bool,
}

impl SegmentWriter {
    pub(crate) fn new(options: &StackOptions) -> SegmentWriter {
        SegmentWriter {
            mac: options.mac,
            vlan: options.vlan,
            offloads: options.offloads,
            replies: VecDeque::new(),
            are_replies_late: false,
        }
    }

    /// Segments that one frame may have.
    #[inline]
    pub(crate) fn segments_max(&self, mss: u64) -> u64 {
        let is_cut = self.offloads.segmentation && mss >= SEGMENTATION_MSS_MIN;
        if is_cut { (SEGMENTATION_BYTES_MAX / mss).clamp(1, SEGMENTS_PER_FRAME_MAX) } else { 1 }
    }

    /// Sets the ports of the header and sends the frame. With `segment_size`, the port cuts it. Returns false if the
    /// port is full.
    #[inline(always)]
    pub(crate) fn write(
        &self,
        port: &mut (impl Transmit + ?Sized),
        (flow, next_hop): (&Flow, Mac),
        mut header: TcpHeader,
        payload: &[PayloadPiece<'_>],
        segment_size: Option<u16>,
    ) -> bool {
        (header.source_port, header.destination_port) = (flow.local.port(), flow.remote.port());
        let (source, destination) = (flow.local.ip(), flow.remote.ip());
        let envelope =
            Envelope { source_mac: self.mac, destination_mac: next_hop, vlan: self.vlan, source, destination };
        let headers = if self.offloads.checksum {
            envelope.tcp_offloaded(&header, payload, segment_size)
        } else {
            envelope.tcp(&header, payload)
        };
        port.send(&headers.frame(payload))
    }

    pub(crate) fn reply(&mut self, flow: Flow, next_hop: Mac, header: TcpHeader) {
        if self.replies.len() < REPLIES_MAX {
            self.replies.push_back((flow, next_hop, header));
        }
    }

    pub(crate) fn has_replies(&self) -> bool {
        !self.replies.is_empty()
    }

    pub(crate) fn transmit_replies(&mut self, port: &mut (impl Transmit + ?Sized)) {
        while self.transmit_reply(port) {}
        self.are_replies_late = self.has_replies();
    }

    /// If the port had no room for the replies last time, one of them goes first. So a port that is always full still
    /// sends them.
    pub(crate) fn transmit_late_reply(&mut self, port: &mut (impl Transmit + ?Sized)) {
        if self.are_replies_late {
            self.transmit_reply(port);
        }
    }

    fn transmit_reply(&mut self, port: &mut (impl Transmit + ?Sized)) -> bool {
        let Some((flow, next_hop, header)) = self.replies.front() else { return false };
        self.write(port, (flow, *next_hop), *header, &[], None) && self.replies.pop_front().is_some()
    }
}

/// The reset that answers a segment which belongs to no connection (RFC 9293, section 3.10.7.1).
pub(crate) fn reset_for(segment: &TcpSegment<'_>) -> TcpHeader {
    let header = &segment.header;
    if header.flags.has(TcpFlags::ACK) {
        TcpHeader { seq: header.ack, flags: TcpFlags::RST, ..TcpHeader::default() }
    } else {
        let ack = header.seq + segment.sequence_len();
        TcpHeader { ack, flags: TcpFlags::RST | TcpFlags::ACK, ..TcpHeader::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use packet::OutgoingFrame;

    /// Takes so many more frames.
    struct Room(usize);

    impl Transmit for Room {
        fn send(&mut self, _: &OutgoingFrame<'_>) -> bool {
            self.0.checked_sub(1).map(|left| self.0 = left).is_some()
        }
    }

    #[test]
    fn a_reply_goes_first_only_after_it_has_found_the_port_full() {
        let (mac, replies) = (Mac::default(), VecDeque::new());
        let mut writer =
            SegmentWriter { mac, vlan: None, offloads: Offloads::default(), replies, are_replies_late: false };
        let flow = Flow { local: "10.0.0.1:1".parse().unwrap(), remote: "10.0.0.2:2".parse().unwrap() };
        (0..3).for_each(|_| writer.reply(flow, mac, TcpHeader::default()));
        let left = [0; 2].map(|_| {
            writer.transmit_late_reply(&mut Room(9));
            writer.transmit_replies(&mut Room(0));
            writer.replies.len()
        });
        assert_eq!(left, [3, 2]);
    }
}
