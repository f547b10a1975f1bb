//! Records all changes that a run makes to its device. `Recording<N>` wraps any device.
//!
//! Killing a process does not show what a power cut would do, because the page cache survives. From a recording, tests
//! rebuild every state that a power cut at any moment could have left (`CrashImages`), and open it. Only tests use this
//! module: the recorder keeps everything in memory.

mod events;
mod images;
#[cfg(test)]
mod tests;

pub use events::{EventKind, RecordedEvent, RecordedOperation, RecordedRun};
pub use images::{CrashImage, CrashImages, ImageOptions};

use crate::check::range_of;
use crate::medium::written;
use base::{Monotonic, Now};
use nvme_plan::{Completion, DeviceError, DeviceRequest, Geometry, Namespace, Operation, Promise, Token};
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

/// Collects the events of all queues of a namespace in one order. Clones refer to the same recording.
#[derive(Clone)]
pub struct Recorder(Rc<RefCell<RecordedRun>>);

impl Recorder {
    /// `blocks` is the size of the namespace when the recording starts.
    pub fn new(blocks: u64) -> Recorder {
        Recorder(Rc::new(RefCell::new(RecordedRun { blocks, events: Vec::new() })))
    }

    /// Adds a number that the test chooses, for example to mark what was acknowledged up to here.
    pub fn mark(&self, now: Now, mark: u64) {
        self.record(now, EventKind::Mark(mark));
    }

    /// Returns the events so far.
    pub fn recorded(&self) -> RecordedRun {
        self.0.borrow().clone()
    }

    /// Returns the index of the event.
    fn record(&self, now: Now, kind: EventKind) -> usize {
        let events = &mut self.0.borrow_mut().events;
        events.push(RecordedEvent { time: now.monotonic, kind });
        events.len() - 1
    }
}

/// A device whose changes are recorded.
pub struct Recording<N> {
    namespace: N,
    recorder: Recorder,
    /// For each change in flight, the index of the event that submitted it.
    submitted: HashMap<Token, usize>,
}

impl<N: Namespace> Recording<N> {
    pub fn new(namespace: N, recorder: Recorder) -> Recording<N> {
        Recording { namespace, recorder, submitted: HashMap::new() }
    }

    pub fn namespace(&self) -> &N {
        &self.namespace
    }
}

/// Returns the operation for the recording. Reads and evictions change nothing, so they are not recorded.
fn recorded(operation: &Operation) -> Option<RecordedOperation> {
    let (range, promise) = match operation {
        Operation::Read { .. } | Operation::Evict { .. } => return None,
        Operation::Flush => return Some(RecordedOperation::Flush),
        Operation::Grow { range } => return Some(RecordedOperation::Grow { range: *range }),
        Operation::Write { promise, .. } => (range_of(operation)?, *promise),
        Operation::WriteZeroes { range } | Operation::Trim { range } => (*range, Promise::Accepted),
    };
    Some(RecordedOperation::Write { range, promise, contents: written(operation) })
}

impl<N: Namespace> Namespace for Recording<N> {
    fn geometry(&self) -> &Geometry {
        self.namespace.geometry()
    }

    fn room_to_grow(&self) -> Option<u64> {
        self.namespace.room_to_grow()
    }

    fn submit(&mut self, now: Now, request: DeviceRequest) -> Result<(), DeviceRequest> {
        let (token, operation) = (request.token, recorded(&request.operation));
        self.namespace.submit(now, request)?;
        if let Some(operation) = operation {
            let index = self.recorder.record(now, EventKind::Submitted(operation));
            let twice = self.submitted.insert(token, index);
            assert!(twice.is_none(), "{token:?} is in flight twice");
        }
        Ok(())
    }

    fn poll(&mut self, now: Now, budget: usize, completions: &mut Vec<Completion>) -> usize {
        let first = completions.len();
        let taken = self.namespace.poll(now, budget, completions);
        for completion in &completions[first..] {
            let Some(submitted) = self.submitted.remove(&completion.token) else { continue };
            // A write that timed out may still be carried out at any time, so it stays in flight.
            if completion.result != Err(DeviceError::TimedOut) {
                self.recorder.record(now, EventKind::Completed { submitted, ok: completion.result.is_ok() });
            }
        }
        taken
    }

    fn in_flight(&self) -> usize {
        self.namespace.in_flight()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        self.namespace.next_deadline()
    }

    fn announce_sleep(&mut self, sleeping: bool) {
        self.namespace.announce_sleep(sleeping);
    }
}
