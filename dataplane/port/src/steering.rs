//! Passes each received frame to the core that owns its connection.
//!
//! A frame that arrives on its owner's queue stays in the device's buffer. Any other frame is copied into the owner's
//! ring. Every frame's owner is calculated, also with RSS: a card may hash some frames, such as tagged ones, otherwise.

use crate::interface::{Port, PortCounts, PortFacts, PortLoss};
use crate::owners::Owners;
use base::Monotonic;
use crossbeam_queue::ArrayQueue;
use packet::{Burst, Flow, OutgoingFrame, ReceivedFrame, Recipient, Transmit};
use std::sync::Arc;

/// Bytes of the frames that may wait for one core, if all of them have the greatest length.
const RING_BYTES: usize = 8 << 20;

/// The copy of a frame.
#[derive(Debug)]
struct PassedFrame {
    bytes: Vec<u8>,
    is_checked: bool,
}

/// The frames for one core.
#[derive(Debug)]
struct Ring {
    frames: ArrayQueue<PassedFrame>,
    /// Buffers for further frames. A new one is allocated only when more frames wait than ever before.
    spare: ArrayQueue<Vec<u8>>,
}

/// What the queues of one port share.
#[derive(Debug)]
pub(crate) struct Steering {
    owners: Owners,
    rings: Vec<Ring>,
    frame_max: usize,
}

impl Steering {
    /// `frame_max` is the length of the longest frame that the port receives.
    pub(crate) fn new(owners: Owners, queues: usize, frame_max: usize) -> Arc<Steering> {
        let frames = RING_BYTES / frame_max;
        let ring = |_| Ring { frames: ArrayQueue::new(frames), spare: ArrayQueue::new(frames) };
        Arc::new(Steering { owners, rings: (0..queues).map(ring).collect(), frame_max })
    }

    /// Makes the port of a core from the device's queue with this index.
    pub(crate) fn port(self: &Arc<Steering>, index: usize, queue: impl Port + 'static) -> Box<dyn Port> {
        if self.rings.len() == 1 {
            return Box::new(queue);
        }
        let steering = Arc::clone(self);
        Box::new(Steered {
            queue,
            index,
            steering,
            taken: Vec::new(),
            kept: Vec::new(),
            last_owner: None,
            has_received: false,
            passed: 0,
            ring_drops: 0,
        })
    }

    /// Returns false if the ring is full.
    fn pass(&self, owner: usize, frame: ReceivedFrame<'_>) -> bool {
        let ring = &self.rings[owner];
        if ring.frames.is_full() {
            return false;
        }
        let mut bytes = ring.spare.pop().unwrap_or_else(|| Vec::with_capacity(self.frame_max));
        bytes.clear();
        bytes.extend_from_slice(frame.bytes);
        ring.frames.push(PassedFrame { bytes, is_checked: frame.is_checked }).is_ok()
    }
}

/// A burst consists of the frames in `taken`, and then those in `kept`.
struct Steered<Q> {
    queue: Q,
    index: usize,
    steering: Arc<Steering>,
    /// Frames from other cores.
    taken: Vec<PassedFrame>,
    /// The indexes of this core's frames in the burst of `queue`.
    kept: Vec<usize>,
    /// The connection of the last segment, and its owner. Segments of one connection often come in a row.
    last_owner: Option<(Flow, usize)>,
    /// The last burst of `queue` had frames, so more may wait, even if none of them was for this core.
    has_received: bool,
    passed: u64,
    ring_drops: u64,
}

impl<Q: Port> Steered<Q> {
    fn ring(&self) -> &Ring {
        &self.steering.rings[self.index]
    }

    fn steer(&mut self, index: usize) {
        let frame = self.queue.frame(index);
        // The owner's stack checks the frame, so an ordinary segment is not decoded here.
        match Flow::of_plain_frame(frame.bytes).map_or_else(|| Recipient::of(frame.bytes), Recipient::Owner) {
            Recipient::Owner(flow) => {
                let owner = match &self.last_owner {
                    Some((last, owner)) if *last == flow => *owner,
                    _ => self.last_owner.insert((flow, self.steering.owners.queue_of(&flow))).1,
                };
                if owner != self.index {
                    self.passed += 1;
                    self.ring_drops += u64::from(!self.steering.pass(owner, frame));
                    return;
                }
            }
            Recipient::EveryCore => {
                for other in (0..self.steering.rings.len()).filter(|other| *other != self.index) {
                    self.ring_drops += u64::from(!self.steering.pass(other, frame));
                }
            }
            Recipient::AnyCore => {}
        }
        self.kept.push(index);
    }
}

impl<Q: Port> Burst for Steered<Q> {
    fn count(&self) -> usize {
        self.taken.len() + self.kept.len()
    }

    fn frame(&self, index: usize) -> ReceivedFrame<'_> {
        match self.taken.get(index) {
            Some(frame) => ReceivedFrame { bytes: &frame.bytes, is_checked: frame.is_checked },
            None => self.queue.frame(self.kept[index - self.taken.len()]),
        }
    }
}

impl<Q: Port> Transmit for Steered<Q> {
    fn send(&mut self, frame: &OutgoingFrame<'_>) -> bool {
        self.queue.send(frame)
    }
}

impl<Q: Port> Port for Steered<Q> {
    fn facts(&self) -> PortFacts {
        self.queue.facts()
    }

    fn receive(&mut self, now: Monotonic, budget: usize) -> usize {
        assert_eq!(self.count(), 0, "the last burst was released");
        // The ring may use half of the budget, and what the device leaves.
        let reserved = self.ring().frames.len().min(budget.div_ceil(2));
        let count = self.queue.receive(now, budget - reserved);
        (0..count).for_each(|index| self.steer(index));
        self.has_received = count > 0;
        if self.kept.is_empty() {
            self.queue.release();
        }
        let frames = &self.steering.rings[self.index].frames;
        self.taken.extend(std::iter::from_fn(|| frames.pop()).take(budget - self.kept.len()));
        self.count()
    }

    fn release(&mut self) {
        self.queue.release();
        self.kept.clear();
        for frame in self.taken.drain(..) {
            // A buffer that finds no room is freed.
            let _ = self.steering.rings[self.index].spare.push(frame.bytes);
        }
    }

    fn flush(&mut self, now: Monotonic) {
        self.queue.flush(now);
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        let may_have_frames = self.has_received || !self.ring().frames.is_empty();
        if may_have_frames { Some(Monotonic::ZERO) } else { self.queue.next_deadline() }
    }

    fn held_bytes(&self) -> usize {
        self.queue.held_bytes()
    }

    fn is_link_up(&mut self) -> bool {
        self.queue.is_link_up()
    }

    fn counts(&self) -> PortCounts {
        PortCounts { passed: self.passed, ring_drops: self.ring_drops, ..self.queue.counts() }
    }

    fn loss(&self) -> Option<PortLoss> {
        self.queue.loss()
    }

    fn owns(&self, flow: &Flow) -> bool {
        self.steering.owners.queue_of(flow) == self.index
    }
}
