//! The timeouts of one connection. They share one timer, which fires at the earliest of them or before.

use crate::limits::{FINISHED_PEER_TIME_MAX, FRAME_TIME_MAX};
use crate::outputs::Timer;
use base::{Monotonic, TimerToken, TimerWheel};
use net::StreamId;
use std::time::Duration;

/// In the order in which they apply if several are due at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timeout {
    /// A Produce on the direct path stops waiting for replicas.
    Produce,
    /// The throttle time is over.
    Mute,
    Frame,
    Idle,
    /// The client sends no more and waits for the control plane. Nearly always it is gone.
    LastResponse,
}

#[derive(Debug)]
pub struct Timeouts {
    stream: StreamId,
    last_active: Monotonic,
    /// When the first byte of the current, incomplete frame came.
    frame_since: Option<Monotonic>,
    /// Bytes of that frame, when the idle time was last checked.
    frame_bytes: usize,
    /// Since when it is known that the client will send no more. Some of what it sent may still be unread.
    peer_finishing_since: Option<Monotonic>,
    muted_until: Option<Monotonic>,
    /// The timer, and when it fires.
    timer: Option<(TimerToken, Monotonic)>,
}

impl Timeouts {
    pub fn new(now: Monotonic, stream: StreamId) -> Timeouts {
        Timeouts {
            stream,
            last_active: now,
            frame_since: None,
            frame_bytes: 0,
            peer_finishing_since: None,
            muted_until: None,
            timer: None,
        }
    }

    pub fn on_activity(&mut self, now: Monotonic) {
        self.last_active = now;
    }

    pub fn on_peer_finishing(&mut self, now: Monotonic) {
        self.peer_finishing_since.get_or_insert(now);
    }

    pub fn is_peer_finishing(&self) -> bool {
        self.peer_finishing_since.is_some()
    }

    /// A part of a frame is here, and the rest has to come in time. Nearly always the timer fires early enough already,
    /// so a request costs a comparison only.
    #[inline]
    pub fn note_frame_part(&mut self, now: Monotonic, timers: &mut TimerWheel<Timer>) {
        if self.frame_since.is_none() {
            self.frame_since = Some(now);
            self.arm(now + FRAME_TIME_MAX, timers);
        }
    }

    /// So many bytes of the frame are here. Returns whether that is news.
    pub fn note_filled(&mut self, bytes: usize) -> bool {
        std::mem::replace(&mut self.frame_bytes, bytes) != bytes
    }

    pub fn stop_frame(&mut self) {
        self.frame_since = None;
    }

    pub fn frame_since(&self) -> Option<Monotonic> {
        self.frame_since
    }

    pub fn mute(&mut self, until: Monotonic, timers: &mut TimerWheel<Timer>) {
        self.muted_until = self.muted_until.max(Some(until));
        self.arm(until, timers);
    }

    /// Has the timer end a mute at once.
    pub fn cut_mute_short(&mut self, timers: &mut TimerWheel<Timer>) {
        if self.muted_until.take().is_some() {
            self.mute(Monotonic::ZERO, timers);
        }
    }

    pub fn end_mute(&mut self, now: Monotonic) {
        self.muted_until = None;
        self.last_active = now;
    }

    pub fn is_muted(&self) -> bool {
        self.muted_until.is_some()
    }

    /// A muted client is not idle, unless it has closed its side.
    fn may_be_idle(&self) -> bool {
        !self.is_muted() || self.is_peer_finishing()
    }

    /// Makes the timer fire at this time at the latest.
    pub fn arm(&mut self, at: Monotonic, timers: &mut TimerWheel<Timer>) {
        if self.timer.is_some_and(|(_, armed)| armed <= at) {
            return;
        }
        let token = timers.insert(at, Timer::Connection(self.stream));
        if let Some((later, _)) = self.timer.replace((token, at)) {
            timers.cancel(later);
        }
    }

    pub fn on_fired(&mut self) {
        self.timer = None;
    }

    pub fn cancel(&mut self, timers: &mut TimerWheel<Timer>) {
        if let Some((token, _)) = self.timer.take() {
            timers.cancel(token);
        }
    }

    /// As in Kafka, connections.max.idle.ms also applies while a request waits, so that a client that vanished does not
    /// keep its socket.
    pub fn next(
        &self,
        idle_max_ms: i64,
        forwarded_since: Option<Monotonic>,
        produce_deadline: Option<Monotonic>,
    ) -> Option<(Monotonic, Timeout)> {
        let produce = produce_deadline.map(|at| (at, Timeout::Produce));
        let mute = self.muted_until.map(|at| (at, Timeout::Mute));
        let frame = self.frame_since.map(|since| (since + FRAME_TIME_MAX, Timeout::Frame));
        let idle_max = u64::try_from(idle_max_ms).ok().map(Duration::from_millis).filter(|_| self.may_be_idle());
        let idle = idle_max.map(|max| (self.last_active + max, Timeout::Idle));
        let last_response = self.peer_finishing_since.and_then(|finishing| {
            Some((forwarded_since?.max(finishing) + FINISHED_PEER_TIME_MAX, Timeout::LastResponse))
        });
        [produce, mute, frame, idle, last_response].into_iter().flatten().min()
    }
}
