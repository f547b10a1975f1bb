//! The requests of this core to the tier process, and all frames that wait for the socket.
//!
//! Each request gets exactly one reply, and never within the function that asks: the answer of the tier process, or an
//! error when its deadline has passed or the connection is lost.

use crate::tokens::ReadOwner;
use arena::BufferRef;
use base::{Monotonic, PartitionId, SortedMap, SortedSet};
use std::collections::VecDeque;
use std::time::Duration;
use tier_link::{CoreToTier, LocalAnswer, LocalError, RemoteAnswer, RemoteError, RemoteRequest};

/// The time for a request that no setting limits.
pub(crate) const CALL_TIME_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A message to the tier process, and the record batches that follow it.
#[derive(Debug)]
pub struct TierFrame {
    pub message: CoreToTier,
    pub payload: Vec<BufferRef>,
}

/// Names a request of the tier process. Its ids hold only for one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocalRequestId {
    connection: u64,
    id: u64,
}

/// Who gets a reply.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Caller {
    Read(ReadOwner),
    ReadAhead,
    Follower,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallError {
    Remote(RemoteError),
    TimedOut,
}

impl CallError {
    /// An answer that does not fit its request.
    pub(crate) const MALFORMED: CallError = CallError::Remote(RemoteError::Damaged);

    /// Whether a later try may succeed.
    pub(crate) fn is_transient(self) -> bool {
        !matches!(self, CallError::Remote(RemoteError::NoSegment | RemoteError::Damaged))
    }
}

/// An answer with its payload.
pub(crate) type Reply = Result<(RemoteAnswer, BufferRef), CallError>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct CallLimit {
    pub deadline: Monotonic,
    /// The request is repeated after a transient error, until the deadline.
    pub retries: bool,
}

impl CallLimit {
    pub(crate) fn once(deadline: Monotonic) -> CallLimit {
        CallLimit { deadline, retries: false }
    }

    pub(crate) fn with_retries(deadline: Monotonic) -> CallLimit {
        CallLimit { deadline, retries: true }
    }
}

#[derive(Debug)]
pub(crate) struct TierRequest {
    pub partition: PartitionId,
    pub request: RemoteRequest,
    pub limit: CallLimit,
}

#[derive(Debug)]
struct OpenCall {
    caller: Caller,
    request: TierRequest,
    /// The tier process owes an answer.
    is_sent: bool,
    /// When `take_failed` looks at the call.
    due: Monotonic,
}

#[derive(Debug, Default)]
pub(crate) struct TierCalls {
    is_connected: bool,
    /// Changes with each connection.
    connection: u64,
    last_id: u64,
    open: SortedMap<u64, OpenCall>,
    by_due: SortedSet<(Monotonic, u64)>,
    frames: VecDeque<TierFrame>,
}

impl TierCalls {
    /// Returns the id of the request. Call it through `Effects::ask_tier`, which arms the timer.
    pub(crate) fn ask(&mut self, now: Monotonic, caller: Caller, request: TierRequest) -> u64 {
        self.last_id += 1;
        self.send(now, self.last_id, OpenCall { caller, request, is_sent: false, due: now });
        self.last_id
    }

    pub(crate) fn local_request_id(&self, id: u64) -> LocalRequestId {
        LocalRequestId { connection: self.connection, id }
    }

    /// Answers a request of the tier process, unless its connection has ended.
    pub(crate) fn answer(
        &mut self,
        to: LocalRequestId,
        result: Result<LocalAnswer, LocalError>,
        payload: Vec<BufferRef>,
    ) {
        if to.connection == self.connection {
            self.frames.push_back(TierFrame { message: CoreToTier::Answer { id: to.id, result }, payload });
        }
    }

    pub(crate) fn take_frame(&mut self) -> Option<TierFrame> {
        self.frames.pop_front()
    }

    pub(crate) fn on_connection(&mut self, now: Monotonic, is_connected: bool) {
        self.is_connected = is_connected;
        self.connection += 1;
        self.frames.clear();
        self.by_due.clear();
        for (id, call) in std::mem::take(&mut self.open) {
            self.pause(now, id, call);
        }
    }

    /// Returns who gets the reply. None if the request was abandoned, or will be repeated.
    pub(crate) fn on_reply(&mut self, now: Monotonic, id: u64, reply: &Reply) -> Option<Caller> {
        let call = self.remove(id)?;
        if call.request.limit.retries && reply.as_ref().is_err_and(|error| error.is_transient()) {
            self.pause(now, id, call);
            return None;
        }
        Some(call.caller)
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.by_due.first().map(|(due, _)| *due)
    }

    /// Repeats or ends the first call that is due. Returns its id and its caller if it has failed.
    pub(crate) fn take_failed(&mut self, now: Monotonic) -> Option<(u64, Caller, CallError)> {
        let (_, id) = *self.by_due.first().filter(|(due, _)| *due <= now)?;
        let call = self.remove(id).expect("only open calls are due");
        if call.is_sent {
            self.frames.push_back(TierFrame { message: CoreToTier::Abandon { id }, payload: Vec::new() });
        }
        if call.request.limit.deadline <= now {
            return Some((id, call.caller, CallError::TimedOut));
        }
        if !call.request.limit.retries {
            return Some((id, call.caller, CallError::Remote(RemoteError::Unavailable)));
        }
        self.send(now, id, call);
        None
    }

    fn send(&mut self, now: Monotonic, id: u64, call: OpenCall) {
        if !self.is_connected {
            return self.pause(now, id, call);
        }
        let TierRequest { partition, ref request, limit } = call.request;
        let message = CoreToTier::Request { id, partition, request: request.clone() };
        self.frames.push_back(TierFrame { message, payload: Vec::new() });
        self.insert(id, OpenCall { is_sent: true, due: limit.deadline, ..call });
    }

    /// A try has failed. A call without retries is due at once.
    fn pause(&mut self, now: Monotonic, id: u64, call: OpenCall) {
        let CallLimit { deadline, retries } = call.request.limit;
        let due = if retries { deadline.min(now + RETRY_PAUSE) } else { now };
        self.insert(id, OpenCall { is_sent: false, due, ..call });
    }

    fn insert(&mut self, id: u64, call: OpenCall) {
        self.by_due.insert((call.due, id));
        self.open.insert(id, call);
    }

    fn remove(&mut self, id: u64) -> Option<OpenCall> {
        self.open.remove(&id).inspect(|call| _ = self.by_due.remove(&(call.due, id)))
    }
}
