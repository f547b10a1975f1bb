//! The port `dpdk` on one core: what it sends without a copy, and how it gets that memory back.

use crate::bond::queue::Member;
use crate::dpdk::device::{ChainLimits, DpdkDevice};
use crate::dpdk::health::PortHealth;
use crate::dpdk::probe::{FILLERS, Probe};
use crate::dpdk::stall_guard::StallGuard;
use crate::interface::{Port, PortCounts, PortFacts, PortLoss};
use base::Monotonic;
use dpdk_sys::{CardMemory, DpdkError, EthernetQueue, ExternalPieces, IdleQueue};
use packet::{Burst, OutgoingFrame, ReceivedFrame, Transmit};
use std::sync::Arc;
use std::time::Duration;

/// Bytes of the shortest piece that the card reads in place. A shorter one is cheaper to copy.
pub(crate) const EXTERNAL_MIN: usize = 2 << 10;
/// Bytes of payload that a queue may refer to. Beyond that, it copies. A card without a link never gives them back.
const HELD_MAX: usize = 4 << 20;
/// A queue that holds pieces asks its driver this often for those that the card has sent.
const CLEANING_INTERVAL: Duration = Duration::from_millis(1);
/// A busy queue also asks after so many bytes of further pieces.
const CLEANING_BYTES: u64 = 512 << 10;
/// A queue that still holds pieces after this many such requests since its last frame sends fillers.
const CLEANINGS_BEFORE_FILLERS: u32 = 10;
/// The ethertype of Ethernet's loopback test. Routers send such frames to themselves to keep a link alive.
const ETHERTYPE_LOOPBACK: u16 = 0x9000;
/// Bytes of the shortest Ethernet frame without its CRC.
const FRAME_MIN: usize = 60;

/// What the queues of a port share.
#[derive(Clone, Debug)]
pub(crate) struct SharedDevice {
    pub(crate) device: DpdkDevice,
    pub(crate) memory: Arc<CardMemory>,
    pub(crate) health: Arc<PortHealth>,
}

/// A queue pair that no thread uses.
#[derive(Debug)]
pub(crate) struct DpdkSeed {
    pub(crate) queue: IdleQueue,
    pub(crate) shared: SharedDevice,
    pub(crate) is_first: bool,
}

impl DpdkSeed {
    /// Gives the queue to the calling core.
    pub(crate) fn attach(self) -> Result<DpdkQueue, DpdkError> {
        Ok(DpdkQueue::new(self.queue.attach()?, self.shared, self.is_first))
    }

    /// Gives the queue to a thread that will give it back.
    pub(crate) fn lend(self) -> DpdkQueue {
        DpdkQueue::new(self.queue.lend(), self.shared, self.is_first)
    }
}

pub(crate) struct DpdkQueue {
    queue: EthernetQueue,
    shared: SharedDevice,
    /// This queue counts the missed frames of the port.
    is_first: bool,
    /// The device is a member of a bond, and does not carry its frames now.
    is_standby: bool,
    /// Frames are staged that the driver has not taken yet.
    has_staged: bool,
    /// `send` has found no room since the last flush.
    was_full: bool,
    guard: StallGuard,
    /// Only a card has one.
    probe: Option<Probe>,
    /// When the driver is asked next for the pieces that it holds, and how often it was asked since the last frame.
    clean_at: Monotonic,
    cleanings: u32,
    /// The queue's count of external bytes when the driver was last asked.
    cleaned_bytes: u64,
    counts: PortCounts,
}

impl DpdkQueue {
    fn new(queue: EthernetQueue, shared: SharedDevice, is_first: bool) -> DpdkQueue {
        let family = shared.device.family;
        DpdkQueue {
            probe: shared.device.is_card.then(|| Probe::new(family.transmit_ring, is_first && family.hides_reset)),
            queue,
            shared,
            is_first,
            is_standby: false,
            has_staged: false,
            was_full: false,
            guard: StallGuard::default(),
            clean_at: Monotonic::ZERO,
            cleanings: 0,
            cleaned_bytes: 0,
            counts: PortCounts::default(),
        }
    }

    pub(crate) fn give_back(self) -> DpdkSeed {
        DpdkSeed { queue: self.queue.give_back(), shared: self.shared, is_first: self.is_first }
    }

    fn clean(&mut self) {
        self.queue.clean();
        self.cleaned_bytes = self.queue.external_bytes();
    }

    fn transmit(&mut self, now: Monotonic) {
        self.has_staged = self.queue.transmit() > 0;
        let is_blocked = std::mem::take(&mut self.was_full) || self.has_staged;
        if !is_blocked || !self.shared.health.is_link_up() {
            self.guard.reset();
        } else if self.guard.has_stalled(now, self.queue.taken()) {
            self.shared.health.report(PortLoss::Stalled);
        }
    }

    /// Many drivers free finished frames only while they send further ones. A filler is a frame from this port to this
    /// port, so the switch drops it.
    fn send_fillers(&mut self) {
        let mut mac = self.shared.device.facts.mac.0;
        if self.is_standby {
            // The switch learns from the source of a filler. This is another address, which no manufacturer assigns.
            mac[0] = (mac[0] | 2) ^ 4;
        }
        let mut filler = [0; FRAME_MIN];
        filler[..12].copy_from_slice([mac, mac].as_flattened());
        filler[12..14].copy_from_slice(&ETHERTYPE_LOOPBACK.to_be_bytes());
        for _ in 0..FILLERS {
            self.queue.stage(&OutgoingFrame::whole(&filler), ExternalPieces::default(), &self.shared.memory);
        }
        self.has_staged = self.queue.transmit() > 0;
    }
}

/// The pieces that the card reads in place: long ones in registered memory, with at most `room` bytes together. None
/// if the card would not take the chain of buffers.
fn external_pieces(
    frame: &OutgoingFrame<'_>,
    limits: ChainLimits,
    memory: &CardMemory,
    mut room: usize,
) -> ExternalPieces {
    let external = ExternalPieces::select(frame, |bytes| {
        let is_external = (EXTERNAL_MIN..=room).contains(&bytes.len()) && memory.contains(bytes);
        room -= if is_external { bytes.len() } else { 0 };
        is_external
    });
    if external == ExternalPieces::default() {
        return external;
    }
    let buffers = external.buffers(frame, limits.buffer_bytes);
    let fits = match frame.offload.and_then(|offload| offload.segment_size) {
        None => buffers <= limits.frame_buffers,
        Some(size) => {
            // At worst, a frame has the headers, a part of a piece at each end, and a copy between any two pieces.
            let frame_buffers = 4 + 2 * (usize::from(size) / EXTERNAL_MIN);
            buffers <= limits.segment_buffers && buffers.min(frame_buffers) <= limits.frame_buffers
        }
    };
    if fits { external } else { ExternalPieces::default() }
}

impl Burst for DpdkQueue {
    fn count(&self) -> usize {
        self.queue.count()
    }

    fn frame(&self, index: usize) -> ReceivedFrame<'_> {
        self.queue.frame(index)
    }
}

impl Transmit for DpdkQueue {
    fn send(&mut self, frame: &OutgoingFrame<'_>) -> bool {
        if self.queue.external_bytes() - self.cleaned_bytes >= CLEANING_BYTES {
            self.clean();
        }
        let room = HELD_MAX - self.queue.held_bytes();
        let external = external_pieces(frame, self.shared.device.limits, &self.shared.memory, room);
        if !self.queue.stage(frame, external, &self.shared.memory) {
            self.was_full = true;
            return false;
        }
        (self.has_staged, self.cleanings) = (true, 0);
        self.counts.sent += 1;
        self.counts.segmented += u64::from(frame.offload.is_some_and(|offload| offload.segment_size.is_some()));
        true
    }
}

impl Port for DpdkQueue {
    fn facts(&self) -> PortFacts {
        self.shared.device.facts
    }

    fn receive(&mut self, _: Monotonic, budget: usize) -> usize {
        let count = self.queue.receive(budget);
        self.counts.received += count as u64;
        count
    }

    fn release(&mut self) {
        self.queue.release();
    }

    fn flush(&mut self, now: Monotonic) {
        if self.has_staged || self.was_full {
            self.transmit(now);
        }
        let probes = self.probe.as_mut().is_some_and(|probe| probe.is_due(now, self.counts.sent));
        if probes && !self.has_staged && self.shared.health.is_link_up() {
            self.send_fillers();
        }
        if self.queue.held_bytes() > 0 && now >= self.clean_at {
            self.clean();
            self.clean_at = now + CLEANING_INTERVAL;
            self.cleanings = self.cleanings.saturating_add(1);
            if self.queue.held_bytes() > 0 && !self.has_staged && self.cleanings >= CLEANINGS_BEFORE_FILLERS {
                self.send_fillers();
            }
        }
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        // A member without a link may keep its staged frames for good.
        if self.has_staged && !self.is_standby {
            return Some(Monotonic::ZERO);
        }
        (self.queue.held_bytes() > 0).then_some(self.clean_at)
    }

    fn held_bytes(&self) -> usize {
        self.queue.held_bytes()
    }

    fn is_link_up(&mut self) -> bool {
        self.shared.health.is_link_up()
    }

    fn loss(&self) -> Option<PortLoss> {
        self.shared.health.loss()
    }

    fn counts(&self) -> PortCounts {
        let missed = if self.is_first { self.shared.health.missed() } else { 0 };
        PortCounts {
            missed,
            send_errors: self.queue.refused(),
            external_bytes: self.queue.external_bytes(),
            ..self.counts
        }
    }
}

impl Member for DpdkQueue {
    fn set_standby(&mut self, is_standby: bool) {
        self.is_standby = is_standby;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arena::{Arena, ArenaSize, BufferRef};
    use packet::{PayloadPiece, TcpOffload};

    const CARD: ChainLimits = ChainLimits { buffer_bytes: 2048, frame_buffers: 8, segment_buffers: 40 };

    /// Whether any piece is external, and the buffers of the frame. A negative length is not registered.
    fn plan(lengths: &[i32], segment_size: Option<u16>, limits: ChainLimits, room: usize) -> (bool, usize) {
        let memory = CardMemory::new(dpdk_sys::MemoryPlan::default());
        let size = ArenaSize { bytes: 1 << 20, oversized_max: 1 };
        let arena = Arena::for_device(base::CoreId(0), size, Some(memory.dma(None))).unwrap();
        let buffer = |len: &i32| {
            let bytes = vec![0; len.unsigned_abs() as usize];
            if *len < 0 { BufferRef::from_vec(bytes) } else { arena.copy(&bytes).unwrap() }
        };
        let buffers: Vec<BufferRef> = lengths.iter().map(buffer).collect();
        let payload: Vec<_> = buffers.iter().map(|buffer| PayloadPiece::Shared(buffer, 0..buffer.len())).collect();
        let offload = Some(TcpOffload { ip_at: 14, tcp_at: 34, is_ipv6: false, segment_size });
        let frame = OutgoingFrame { headers: &[0; 54], payload: &payload, offload };
        let external = external_pieces(&frame, limits, &memory, room);
        (external != ExternalPieces::default(), external.buffers(&frame, limits.buffer_bytes))
    }

    #[test]
    fn only_long_pieces_in_registered_memory_are_external() {
        let jumbo = ChainLimits { buffer_bytes: 9216, ..CARD };
        assert_eq!(plan(&[2048], None, jumbo, HELD_MAX), (true, 2));
        assert_eq!(plan(&[2047, -4000], None, jumbo, HELD_MAX), (false, 1));
        assert_eq!(plan(&[10, 3000, 10, 10, 3000], None, jumbo, HELD_MAX), (true, 4));
        assert_eq!(plan(&[3000, 3000, 10], None, jumbo, 5999), (true, 3));
    }

    #[test]
    fn a_chain_that_the_card_would_refuse_is_copied() {
        let single = ChainLimits { buffer_bytes: 3072, frame_buffers: 1, segment_buffers: 1 };
        assert_eq!(plan(&[2500], None, single, HELD_MAX), (false, 1));
        let mixed = [2048, 10].repeat(16);
        assert_eq!(plan(&mixed, Some(1448), CARD, HELD_MAX), (true, 33));
        assert_eq!(plan(&mixed, Some(1448), ChainLimits { segment_buffers: 32, ..CARD }, HELD_MAX), (false, 17));
        assert_eq!(plan(&mixed, Some(8948), ChainLimits { buffer_bytes: 9216, ..CARD }, HELD_MAX), (false, 4));
    }
}
