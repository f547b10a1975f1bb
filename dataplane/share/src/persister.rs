//! The reads and writes of one share partition, and the acknowledgements that wait for them.
//!
//! One read or write is under way at most. Changes that come meanwhile share the next write.

use crate::limits::{CALL_TIME_MAX, RETRY_PAUSE};
use base::Monotonic;
use handoff::{ShareConsumer, ShareError};
use std::sync::Arc;
use wire::ErrorCode;

#[derive(Debug)]
struct OpenCall {
    id: u64,
    is_write: bool,
    deadline: Monotonic,
    acknowledgers: Vec<Arc<ShareConsumer>>,
}

#[derive(Debug, Default)]
pub(crate) struct Persister {
    open: Option<OpenCall>,
    /// They wait for the next write.
    acknowledgers: Vec<Arc<ShareConsumer>>,
    paused_until: Monotonic,
}

impl Persister {
    pub(crate) fn await_write(&mut self, consumer: Arc<ShareConsumer>) {
        self.acknowledgers.push(consumer);
    }

    pub(crate) fn is_write_awaited(&self) -> bool {
        !self.acknowledgers.is_empty()
    }

    /// When the next call may begin. `None` while one is under way.
    pub(crate) fn free_at(&self) -> Option<Monotonic> {
        self.open.is_none().then_some(if self.is_write_awaited() { Monotonic::ZERO } else { self.paused_until })
    }

    pub(crate) fn open_call(&self) -> Option<u64> {
        self.open.as_ref().map(|call| call.id)
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.open.as_ref().is_some_and(|call| call.is_write)
    }

    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        self.open.as_ref().map(|call| call.deadline)
    }

    pub(crate) fn begin(&mut self, now: Monotonic, id: u64, is_write: bool) {
        assert!(self.open.is_none(), "one read or write is under way at most");
        let acknowledgers = if is_write { std::mem::take(&mut self.acknowledgers) } else { Vec::new() };
        self.open = Some(OpenCall { id, is_write, deadline: now + CALL_TIME_MAX, acknowledgers });
    }

    /// Returns who has waited for the call.
    pub(crate) fn end(&mut self) -> Vec<Arc<ShareConsumer>> {
        self.open.take().map_or_else(Vec::new, |call| call.acknowledgers)
    }

    pub(crate) fn pause(&mut self, now: Monotonic) {
        self.paused_until = now + RETRY_PAUSE;
    }

    /// All who wait for any write.
    pub(crate) fn into_acknowledgers(mut self) -> impl Iterator<Item = Arc<ShareConsumer>> {
        self.end().into_iter().chain(self.acknowledgers)
    }
}

/// What an error code of the share coordinator means for a share partition.
pub(crate) fn error_of_call(code: i16) -> ShareError {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch) => ShareError::Fenced,
        Some(
            ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NetworkException
            | ErrorCode::RequestTimedOut,
        ) => ShareError::CoordinatorAway,
        _ => ShareError::Refused(code),
    }
}
