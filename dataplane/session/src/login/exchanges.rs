//! The logins of a core that are under way: their bytes, their timers, and the limit on their memory.

use crate::limits::{LOGIN_BYTES_MIN, LOGINS_BYTES_MAX};
use crate::outputs::Timer;
use arena::BufferRef;
use base::{IdMap, Monotonic, TimerToken, TimerWheel};
use net::StreamId;
use sasl::{LOGIN_TIME_MAX, Refusal, ServerJob, ServerStep};
use std::collections::BTreeMap;

/// What a login waits for.
#[derive(Debug, Default)]
pub enum Wait {
    #[default]
    Frame,
    /// Its job is queued under this number, or runs.
    Job(u64),
    /// The timer, to take this step.
    Retry(ServerStep),
    /// The timer, to tell the client.
    Delay(Refusal),
}

#[derive(Debug)]
pub struct Exchange {
    pub wait: Wait,
    pub deadline: Monotonic,
    timer: TimerToken,
    /// Copied out of the receive memory, so that strangers cannot keep any of it.
    unread: Vec<u8>,
    /// Its place among the first logins. A re-authentication has none, so a flood does not displace it.
    place: Option<u64>,
    /// What it counts towards `LOGINS_BYTES_MAX`. Frames that were read still count, because the login keeps parts.
    weight: usize,
}

impl Exchange {
    pub fn unread_bytes(&self) -> usize {
        self.unread.len()
    }

    pub fn into_unread(self) -> Vec<u8> {
        self.unread
    }

    /// The next frame without its size. Fails with a size that is not allowed.
    pub fn take_frame(&mut self, bytes_max: usize) -> Result<Option<Vec<u8>>, i32> {
        let Some((size, rest)) = self.unread.split_first_chunk() else { return Ok(None) };
        let size = i32::from_be_bytes(*size);
        let bytes = usize::try_from(size).ok().filter(|bytes| *bytes <= bytes_max).ok_or(size)?;
        let Some((frame, rest)) = rest.split_at_checked(bytes) else { return Ok(None) };
        let frame = frame.to_vec();
        self.unread = rest.to_vec();
        Ok(Some(frame))
    }
}

#[derive(Debug, Default)]
pub struct Exchanges {
    by_stream: IdMap<StreamId, Box<Exchange>>,
    /// The oldest one first.
    first_logins: BTreeMap<u64, StreamId>,
    weight: usize,
    queued_jobs: BTreeMap<u64, (StreamId, ServerJob)>,
    /// Numbers places and jobs.
    last_number: u64,
}

impl Exchanges {
    pub fn contains(&self, stream: StreamId) -> bool {
        self.by_stream.contains_key(&stream)
    }

    pub fn get(&mut self, stream: StreamId) -> Option<&mut Exchange> {
        self.by_stream.get_mut(&stream).map(Box::as_mut)
    }

    pub fn begin(&mut self, now: Monotonic, stream: StreamId, is_first: bool, timers: &mut TimerWheel<Timer>) {
        debug_assert!(!self.contains(stream));
        self.last_number += 1;
        let place = is_first.then_some(self.last_number);
        let weight = if is_first { LOGIN_BYTES_MIN } else { 0 };
        self.first_logins.extend(place.map(|place| (place, stream)));
        self.weight += weight;
        let deadline = now + LOGIN_TIME_MAX;
        let timer = timers.insert(deadline, Timer::Login(stream));
        let exchange = Exchange { wait: Wait::Frame, deadline, timer, unread: Vec::new(), place, weight };
        self.by_stream.insert(stream, Box::new(exchange));
    }

    pub fn end(&mut self, stream: StreamId, timers: &mut TimerWheel<Timer>) -> Option<Exchange> {
        let exchange = *self.by_stream.remove(&stream)?;
        timers.cancel(exchange.timer);
        self.weight -= exchange.weight;
        if let Some(place) = exchange.place {
            self.first_logins.remove(&place);
        }
        if let Wait::Job(number) = exchange.wait {
            self.queued_jobs.remove(&number);
        }
        debug_assert!(!self.by_stream.is_empty() || self.weight == 0 && self.queued_jobs.is_empty());
        Some(exchange)
    }

    /// Drops the bytes if the login has failed.
    pub fn receive(&mut self, stream: StreamId, bytes: &BufferRef) {
        let Some(exchange) = self.by_stream.get_mut(&stream) else { return };
        if matches!(exchange.wait, Wait::Delay(_)) {
            return;
        }
        exchange.unread.extend_from_slice(bytes);
        if exchange.place.is_some() {
            exchange.weight += bytes.len();
            self.weight += bytes.len();
        }
    }

    /// The login that has to end, because all together take too much memory.
    pub fn displaced(&self) -> Option<StreamId> {
        self.first_logins.values().next().copied().filter(|_| self.weight > LOGINS_BYTES_MAX)
    }

    /// Replaces what the login waits for, and its timer.
    pub fn wait_until(&mut self, stream: StreamId, wait: Wait, at: Monotonic, timers: &mut TimerWheel<Timer>) {
        let Some(exchange) = self.by_stream.get_mut(&stream) else { return };
        debug_assert!(matches!(exchange.wait, Wait::Frame));
        timers.cancel(exchange.timer);
        exchange.timer = timers.insert(at, Timer::Login(stream));
        // Large bytes that are refused at once must not displace other logins.
        if matches!(wait, Wait::Delay(_)) {
            exchange.unread = Vec::new();
            let freed = exchange.weight.saturating_sub(LOGIN_BYTES_MIN);
            exchange.weight -= freed;
            self.weight -= freed;
        }
        exchange.wait = wait;
    }

    pub fn queue_job(&mut self, stream: StreamId, job: ServerJob) {
        let Some(exchange) = self.by_stream.get_mut(&stream) else { return };
        self.last_number += 1;
        exchange.wait = Wait::Job(self.last_number);
        self.queued_jobs.insert(self.last_number, (stream, job));
    }

    pub fn next_job(&mut self) -> Option<(StreamId, ServerJob)> {
        self.queued_jobs.pop_first().map(|(_, job)| job)
    }
}
