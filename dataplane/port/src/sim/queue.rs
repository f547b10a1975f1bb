//! One queue pair of a simulated card.

use super::offload::complete;
use super::wire::{Arrival, SimCard, Wire, fits};
use crate::interface::{Port, PortCounts, PortFacts};
use arena::BufferRef;
use base::Monotonic;
use packet::{Burst, OutgoingFrame, PayloadPiece, ReceivedFrame, Transmit};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

pub(super) struct SimQueue {
    wire: Rc<RefCell<Wire>>,
    card: SimCard,
    id: usize,
    index: usize,
    /// The receive ring. It begins with the `burst` frames that were given out.
    arrived: VecDeque<Arrival>,
    burst: usize,
    /// For each call of `send` since the last `flush`: the frames for the wire, and the shared payload.
    unsent: Vec<(Vec<Vec<u8>>, Vec<BufferRef>)>,
    /// The rest of the transmit ring: when each place becomes free, and its shared payload.
    unreleased: VecDeque<(Monotonic, Vec<BufferRef>)>,
    held_bytes: usize,
    counts: PortCounts,
}

impl SimQueue {
    pub(super) fn new(wire: Rc<RefCell<Wire>>, card: SimCard, id: usize, index: usize) -> SimQueue {
        let (arrived, unsent, unreleased, counts) = Default::default();
        SimQueue { wire, card, id, index, arrived, burst: 0, unsent, unreleased, held_bytes: 0, counts }
    }
}

fn bytes_of(buffers: &[BufferRef]) -> usize {
    buffers.iter().map(|buffer| buffer.len()).sum()
}

impl Burst for SimQueue {
    fn count(&self) -> usize {
        self.burst
    }

    fn frame(&self, index: usize) -> ReceivedFrame<'_> {
        assert!(index < self.burst, "frame {index} of a burst of {}", self.burst);
        let Arrival { bytes, is_intact } = &self.arrived[index];
        ReceivedFrame { bytes, is_checked: *is_intact && self.card.offloads.checksum }
    }
}

impl Transmit for SimQueue {
    fn send(&mut self, frame: &OutgoingFrame<'_>) -> bool {
        if self.unsent.len() + self.unreleased.len() >= self.card.transmit_ring {
            return false;
        }
        let frames = complete(frame, self.card.offloads);
        assert!(frames.iter().all(|frame| fits(frame, self.card.mtu)), "each frame fits the MTU");
        let shared = frame.payload.iter().filter_map(|piece| match piece {
            PayloadPiece::Shared(buffer, range) => Some(buffer.slice(range.clone())),
            PayloadPiece::Borrowed(_) => None,
        });
        let shared: Vec<BufferRef> = shared.collect();
        self.held_bytes += bytes_of(&shared);
        self.counts.sent += 1;
        self.counts.segmented += u64::from(frames.len() > 1);
        self.counts.external_bytes += bytes_of(&shared) as u64;
        self.unsent.push((frames, shared));
        true
    }
}

impl Port for SimQueue {
    fn facts(&self) -> PortFacts {
        PortFacts { mac: self.card.mac, mtu: self.card.mtu, offloads: self.card.offloads }
    }

    fn receive(&mut self, now: Monotonic, budget: usize) -> usize {
        assert_eq!(self.burst, 0, "the last burst was released");
        while let Some(arrival) = self.wire.borrow_mut().take_arrival(now, self.id, self.index) {
            if self.arrived.len() < self.card.receive_ring {
                self.arrived.push_back(arrival);
            } else {
                self.counts.missed += 1;
            }
        }
        self.burst = self.arrived.len().min(budget);
        self.counts.received += self.burst as u64;
        self.burst
    }

    fn release(&mut self) {
        self.arrived.drain(..std::mem::take(&mut self.burst));
    }

    fn flush(&mut self, now: Monotonic) {
        let mut wire = self.wire.borrow_mut();
        for (frames, shared) in self.unsent.drain(..) {
            let left_at = frames.iter().fold(now, |_, frame| wire.carry(now, self.id, frame));
            self.unreleased.push_back((left_at + self.card.release_delay, shared));
        }
        while let Some((_, shared)) = self.unreleased.pop_front_if(|(at, _)| *at <= now) {
            self.held_bytes -= bytes_of(&shared);
        }
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        if self.arrived.len() > self.burst || !self.unsent.is_empty() {
            return Some(Monotonic::ZERO);
        }
        let release = self.unreleased.front().map(|(at, _)| *at);
        self.wire.borrow().next_arrival(self.id, self.index).into_iter().chain(release).min()
    }

    fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    fn is_link_up(&mut self) -> bool {
        self.wire.borrow().is_link_up(self.id)
    }

    fn counts(&self) -> PortCounts {
        self.counts
    }
}
