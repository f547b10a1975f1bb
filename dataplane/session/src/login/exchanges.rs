//! The logins of a core that are under way: their bytes, their timers, and the limit on their memory.

use crate::connection::client::Client;
use crate::limits::{CLIENT_LOGIN_TIME_MAX, FIRST_LOGIN_FRAME_TIME_MAX, LOGIN_BYTES_MIN, LOGINS_BYTES_MAX};
use crate::login::job_queue::JobQueue;
use crate::login::open_request::OpenRequest;
use crate::outputs::Timer;
use arena::BufferRef;
use base::{IdMap, ListenerId, Monotonic, SortedMap, TimerToken, TimerWheel};
use net::StreamId;
use sasl::{Refusal, ServerJob, ServerStep, Strangers};

/// What a login waits for.
#[derive(Debug, Default)]
pub enum Wait {
    #[default]
    Frame,
    /// Its job is queued under this number, or runs.
    Job(JobQueue, u64),
    /// The timer, to take this step.
    Retry(ServerStep),
    /// The timer, to tell the client.
    Delay(Refusal),
}

#[derive(Debug)]
pub struct Exchange {
    pub wait: Wait,
    /// For the whole login.
    pub deadline: Monotonic,
    /// For the answer to the last frame. `None` before the first frame.
    pub step_deadline: Option<Monotonic>,
    pub request: Option<OpenRequest>,
    timer: TimerToken,
    /// Copied out of the receive memory, so that strangers cannot keep any of it.
    unread: Vec<u8>,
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
    /// The first logins, so a flood displaces neither a re-authentication nor a follower on another listener. Frames
    /// that were read still count towards their weight, because a login keeps parts of them.
    strangers: SortedMap<ListenerId, Strangers<StreamId>>,
    queued_jobs: SortedMap<(JobQueue, u64), (StreamId, ServerJob)>,
    last_job: u64,
}

impl Exchanges {
    pub fn contains(&self, stream: StreamId) -> bool {
        self.by_stream.contains_key(&stream)
    }

    pub fn get(&mut self, stream: StreamId) -> Option<&mut Exchange> {
        self.by_stream.get_mut(&stream).map(Box::as_mut)
    }

    pub fn begin(&mut self, now: Monotonic, stream: StreamId, timers: &mut TimerWheel<Timer>) {
        debug_assert!(!self.contains(stream));
        let deadline = now + CLIENT_LOGIN_TIME_MAX;
        let timer = timers.insert(now + FIRST_LOGIN_FRAME_TIME_MAX, Timer::Login(stream));
        let exchange =
            Exchange { wait: Wait::Frame, deadline, step_deadline: None, request: None, timer, unread: Vec::new() };
        self.by_stream.insert(stream, Box::new(exchange));
    }

    pub fn add_stranger(&mut self, stream: StreamId, client: &Client) {
        self.strangers.entry(client.listener).or_default().add(stream, client.ip(), LOGIN_BYTES_MIN);
    }

    pub fn end(&mut self, stream: StreamId, timers: &mut TimerWheel<Timer>) -> Option<Exchange> {
        let exchange = *self.by_stream.remove(&stream)?;
        timers.cancel(exchange.timer);
        self.strangers.values_mut().for_each(|strangers| strangers.remove(stream));
        if let Wait::Job(queue, number) = exchange.wait {
            self.queued_jobs.remove(&(queue, number));
        }
        debug_assert!(!self.by_stream.is_empty() || self.queued_jobs.is_empty());
        Some(exchange)
    }

    /// Drops the bytes if the login has failed.
    pub fn receive(&mut self, stream: StreamId, bytes: &BufferRef) {
        let Some(exchange) = self.by_stream.get_mut(&stream) else { return };
        if matches!(exchange.wait, Wait::Delay(_)) {
            return;
        }
        exchange.unread.extend_from_slice(bytes);
        self.strangers.values_mut().for_each(|strangers| strangers.reweigh(stream, |weight| weight + bytes.len()));
    }

    /// The login that has to end, because all together take too much memory.
    pub fn displaced(&self) -> Option<StreamId> {
        self.strangers.values().find_map(|strangers| strangers.displaced(LOGINS_BYTES_MAX))
    }

    /// Replaces what the login waits for, and its timer.
    pub fn wait_until(&mut self, stream: StreamId, wait: Wait, at: Monotonic, timers: &mut TimerWheel<Timer>) {
        let Some(exchange) = self.by_stream.get_mut(&stream) else { return };
        debug_assert!(matches!(exchange.wait, Wait::Frame));
        timers.cancel(exchange.timer);
        exchange.timer = timers.insert(at, Timer::Login(stream));
        // Bytes that are refused must not displace other logins.
        if matches!(wait, Wait::Delay(_)) {
            exchange.unread = Vec::new();
            self.strangers.values_mut().for_each(|strangers| strangers.reweigh(stream, |_| LOGIN_BYTES_MIN));
        }
        exchange.wait = wait;
    }

    pub fn queue_job(&mut self, stream: StreamId, queue: JobQueue, job: ServerJob) {
        let Some(exchange) = self.by_stream.get_mut(&stream) else { return };
        self.last_job += 1;
        exchange.wait = Wait::Job(queue, self.last_job);
        self.queued_jobs.insert((queue, self.last_job), (stream, job));
    }

    pub fn next_job(&mut self, queue: JobQueue) -> Option<(StreamId, ServerJob)> {
        let (&oldest, _) = self.queued_jobs.range((queue, 0)..=(queue, u64::MAX)).next()?;
        self.queued_jobs.remove(&oldest)
    }
}
