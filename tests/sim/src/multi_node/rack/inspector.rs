//! Looks at each frame between two brokers. It applies the cuts, and counts retransmissions.

use super::addresses::node_with;
use crate::multi_node::cuts::{Cuts, Way, begins_request};
use crate::multi_node::fabric::{BROKER_PORT, Host};
use crate::port_network::segment_in;
use base::{Monotonic, SortedMap};
use packet::{EthernetFrame, Seq, TcpFlags, TcpSegment};
use workloads::Situations;

pub const FRAMES: &str = "frames between the ports of brokers";
pub const CUT_FRAMES: &str = "frames that a cut has stopped";
pub const RETRANSMISSIONS: &str = "segments that a broker has sent again";

#[derive(Default)]
pub(super) struct Inspector {
    /// The end of what each direction of a connection has sent, by its hosts and TCP ports.
    ends: SortedMap<([Host; 2], [u16; 2]), Seq>,
    frames: u64,
    cut_frames: u64,
    retransmissions: u64,
}

impl Inspector {
    /// The fabric has applied the cuts to the frames of a router. A broadcast passes every cut.
    pub(super) fn passes(&mut self, now: Monotonic, frame: &[u8], cuts: &Cuts) -> bool {
        let nodes = EthernetFrame::decode(frame).and_then(|it| node_with(it.source).zip(node_with(it.destination)));
        let Some((from, to)) = nodes else { return true };
        let segment = segment_in(frame).map(|(_, segment)| segment);
        let is_from_dialer = segment.as_ref().is_some_and(|segment| segment.header.destination_port == BROKER_PORT);
        let way = Way { from: Host::Node(from), to: Host::Node(to), port: BROKER_PORT, is_from_dialer };
        let mut is_cut = cuts.block(now, way);
        if let Some(segment) = &segment {
            self.count_segment(way, segment);
            is_cut |= is_from_dialer && cuts.stalled_api.is_some_and(|api| begins_request(segment.payload, api));
        }
        self.frames += 1;
        self.cut_frames += u64::from(is_cut);
        !is_cut
    }

    fn count_segment(&mut self, way: Way, TcpSegment { header, payload, .. }: &TcpSegment<'_>) {
        let direction = ([way.from, way.to], [header.source_port, header.destination_port]);
        if header.flags.has(TcpFlags::SYN) {
            self.ends.remove(&direction);
        } else if !payload.is_empty() {
            let end = self.ends.entry(direction).or_insert(header.seq);
            if end.after(header.seq) > 0 {
                self.retransmissions += 1;
            } else {
                *end = header.seq + payload.len() as u64;
            }
        }
    }

    pub(super) fn situations(&self) -> Situations {
        let mut situations = Situations::default();
        situations.raise(FRAMES, self.frames);
        situations.raise(CUT_FRAMES, self.cut_frames);
        situations.raise(RETRANSMISSIONS, self.retransmissions);
        situations
    }
}
