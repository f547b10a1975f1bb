//! Joins the segments of a burst that continue each other (`packet::SegmentRun`).
//!
//! The first segment of a run goes through all of TCP. The headers of the others say nothing new, so only their payload
//! is added to the connection. No frame waits for a later one, and any frame that does not fit goes through TCP alone.
//!
//! Invariant: joining leaves a connection in the state in which the single segments would have left it.

use crate::connection_table::{ConnectionTable, Tcb};
use crate::report::ConnectionId;
use arrayvec::ArrayVec;
use packet::{Flow, ReceivedFrame, SegmentRun, TcpSegment};

/// Runs that one burst can begin. A burst of `net` has no more frames than that.
const RUNS_MAX: usize = 64;
const SLOTS: usize = 1 << u8::BITS;
/// No run has this index.
const NO_RUN: u8 = u8::MAX;
/// 2^16 divided by the golden ratio.
const MULTIPLIER: u16 = 0x9e37;

/// The runs of one burst.
pub(crate) struct Runs<'a> {
    begun: ArrayVec<(ConnectionId, SegmentRun<'a>), RUNS_MAX>,
    /// The index of each open run, by a hash of the peer's TCP port. So a frame is compared with one run at most.
    /// Connections with the same hash end each other's runs.
    open: [u8; SLOTS],
}

#[inline]
fn slot_of(remote_port: u16) -> usize {
    usize::from(remote_port.wrapping_mul(MULTIPLIER) >> u8::BITS)
}

impl<'a> Runs<'a> {
    #[inline]
    pub(crate) fn new() -> Runs<'a> {
        Runs { begun: ArrayVec::new(), open: [NO_RUN; SLOTS] }
    }

    /// `Connection::can_join_after` holds for the segment, which lies in `frame`.
    #[inline]
    pub(crate) fn begin(&mut self, id: ConnectionId, frame: &'a [u8], segment: &TcpSegment<'_>) {
        let slot = &mut self.open[slot_of(segment.header.source_port)];
        debug_assert_eq!(*slot, NO_RUN, "the segment has ended the last run");
        if let Some(run) = SegmentRun::begin(frame, segment).filter(|_| !self.begun.is_full()) {
            *slot = self.begun.len() as u8;
            self.begun.push((id, run));
        }
    }

    /// Call this whenever anything but `join` changes the connection.
    #[inline]
    pub(crate) fn end(&mut self, flow: &Flow) {
        self.open[slot_of(flow.remote.port())] = NO_RUN;
    }

    /// Returns whether a connection has taken the frame, which has this index in the burst. If not, the frame has to go
    /// through TCP alone, which ends the run of its connection.
    #[inline]
    pub(crate) fn join(&mut self, table: &mut ConnectionTable, index: usize, frame: ReceivedFrame<'_>) -> bool {
        if self.begun.is_empty() {
            return false;
        }
        let Some(port) = SegmentRun::source_port_of(frame.bytes) else { return false };
        let Some((id, run)) = self.begun.get_mut(usize::from(self.open[slot_of(port)])) else { return false };
        let Some(payload) = run.extend(frame) else { return false };
        let Some(Tcb::Connection(connection)) = table.change(*id).map(|entry| &mut entry.tcb) else {
            unreachable!("a connection stays until its burst has ended");
        };
        connection.join(index, payload)
    }
}
