//! A port that copies chosen frames while a tool captures. Otherwise it only passes calls on.

use crate::order::{Inbox, Order};
use crate::pcap::{RECORD_HEADER, SNAP_LENGTH_MAX, append_record};
use crate::protocol::ConnectionFilter;
use base::Monotonic;
use packet::{Burst, Flow, OutgoingFrame, ReceivedFrame, Recipient, Transmit};
use port::{Port, PortCounts, PortFacts, PortLoss};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Bytes of pcap records in one page.
const PAGE_BYTES: usize = 2 * SNAP_LENGTH_MAX;
/// Pages that can wait for the tool, 8 MiB in all. Each hook fills one more.
const WAITING_PAGES: usize = 32;
/// A page that is not full goes to a waiting tool after this time.
const PAGE_AGE_MAX: Duration = Duration::from_millis(10);

pub(crate) type CaptureOrder = Order<Capture, u8>;

/// What to capture, and the counts of the hooks that have finished.
pub(crate) struct Capture {
    filter: ConnectionFilter,
    snap_length: usize,
    /// The time since 1970 at which the monotonic clock was zero.
    clock_origin: Duration,
    captured: AtomicU64,
    dropped: AtomicU64,
}

impl Capture {
    pub(crate) fn order(
        filter: ConnectionFilter,
        snap_length: usize,
        clock_origin: Duration,
        hooks: usize,
    ) -> Arc<CaptureOrder> {
        let (captured, dropped) = Default::default();
        Order::new(Capture { filter, snap_length, clock_origin, captured, dropped }, WAITING_PAGES + hooks, PAGE_BYTES)
    }

    /// Frames that were captured, and frames that were dropped.
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.captured.load(Ordering::Relaxed), self.dropped.load(Ordering::Relaxed))
    }

    fn wants(&self, flow: Option<Flow>) -> bool {
        flow.map_or(self.filter == ConnectionFilter::default(), |flow| self.filter.matches(flow))
    }
}

/// Lets the server capture one core's frames of one port.
pub struct CaptureHook {
    inbox: Inbox<CaptureOrder>,
    /// Every core receives a copy of ARP and Neighbor Discovery. Only one of them records it.
    records_shared_frames: bool,
}

impl CaptureHook {
    pub(crate) fn new(inbox: Inbox<CaptureOrder>, records_shared_frames: bool) -> CaptureHook {
        CaptureHook { inbox, records_shared_frames }
    }

    pub fn around(self, port: Box<dyn Port>) -> Box<dyn Port> {
        Box::new(CapturedPort { port, hook: self, recorder: None })
    }
}

/// One hook's part of a running capture.
struct Recorder {
    order: Arc<CaptureOrder>,
    page: Option<Vec<u8>>,
    page_began: Monotonic,
    /// All frames of a turn have its time.
    now: Monotonic,
    captured: u64,
    dropped: u64,
}

impl Recorder {
    fn record<'a>(&mut self, len: usize, parts: impl Iterator<Item = &'a [u8]>) {
        let kept = len.min(self.order.request().snap_length);
        if self.page.as_ref().is_none_or(|page| page.len() + RECORD_HEADER + kept > PAGE_BYTES) {
            self.hand_in();
            (self.page, self.page_began) = (self.order.take_empty(), self.now);
        }
        let Some(page) = &mut self.page else {
            self.dropped += 1;
            return;
        };
        append_record(page, self.order.request().clock_origin + self.now.since(Monotonic::ZERO), (kept, len), parts);
        self.captured += 1;
    }

    fn on_time(&mut self, now: Monotonic) {
        self.now = now;
        // While the tool is behind, a page is of more use here.
        if now.since(self.page_began) >= PAGE_AGE_MAX && !self.order.has_full() {
            self.hand_in();
        }
    }

    fn hand_in(&mut self) {
        if let Some(page) = self.page.take() {
            self.order.hand_in(page);
        }
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.hand_in();
        self.order.request().captured.fetch_add(self.captured, Ordering::Relaxed);
        self.order.request().dropped.fetch_add(self.dropped, Ordering::Relaxed);
    }
}

struct CapturedPort {
    port: Box<dyn Port>,
    hook: CaptureHook,
    recorder: Option<Recorder>,
}

impl CapturedPort {
    #[cold]
    fn record_burst(&mut self, now: Monotonic) {
        if let Some(order) = self.hook.inbox.take() {
            self.recorder = Some(Recorder { order, page: None, page_began: now, now, captured: 0, dropped: 0 });
        }
        self.recorder.take_if(|recorder| recorder.order.is_cancelled());
        let Some(recorder) = &mut self.recorder else { return };
        recorder.on_time(now);
        for frame in (0..self.port.count()).map(|index| self.port.frame(index).bytes) {
            let flow = match Recipient::of(frame) {
                Recipient::Owner(flow) => Some(flow),
                Recipient::EveryCore if !self.hook.records_shared_frames => continue,
                Recipient::EveryCore | Recipient::AnyCore => None,
            };
            if recorder.order.request().wants(flow) {
                recorder.record(frame.len(), std::iter::once(frame));
            }
        }
    }
}

impl Burst for CapturedPort {
    fn count(&self) -> usize {
        self.port.count()
    }

    fn frame(&self, index: usize) -> ReceivedFrame<'_> {
        self.port.frame(index)
    }
}

impl Transmit for CapturedPort {
    #[inline]
    fn send(&mut self, frame: &OutgoingFrame<'_>) -> bool {
        let Some(recorder) = &mut self.recorder else { return self.port.send(frame) };
        let is_taken = self.port.send(frame);
        if is_taken && recorder.order.request().wants(Flow::of_sent(frame.headers)) {
            recorder.record(frame.parts().map(<[u8]>::len).sum(), frame.parts());
        }
        is_taken
    }
}

impl Port for CapturedPort {
    fn facts(&self) -> PortFacts {
        self.port.facts()
    }

    fn receive(&mut self, now: Monotonic, budget: usize) -> usize {
        let count = self.port.receive(now, budget);
        if self.recorder.is_some() || !self.hook.inbox.is_empty() {
            self.record_burst(now);
        }
        count
    }

    fn release(&mut self) {
        self.port.release();
    }

    fn flush(&mut self, now: Monotonic) {
        self.port.flush(now);
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.port.next_deadline()
    }

    fn held_bytes(&self) -> usize {
        self.port.held_bytes()
    }

    fn is_link_up(&mut self) -> bool {
        self.port.is_link_up()
    }

    fn counts(&self) -> PortCounts {
        self.port.counts()
    }

    fn loss(&self) -> Option<PortLoss> {
        self.port.loss()
    }

    fn owns(&self, flow: &Flow) -> bool {
        self.port.owns(flow)
    }
}
